package scheduler

// Summoner is the former name of [Prestarter].
//
// Deprecated: Use [Prestarter].
type Summoner = Prestarter

// Gatherer is the former name of [BatchLauncher].
//
// Deprecated: Use [BatchLauncher].
type Gatherer = BatchLauncher

// PingTeller is the former name of [StreamingPinger].
//
// Deprecated: Use [StreamingPinger].
type PingTeller = StreamingPinger

// Informer is the former name of [LaunchErrorSource].
//
// Deprecated: Use [LaunchErrorSource].
type Informer = LaunchErrorSource

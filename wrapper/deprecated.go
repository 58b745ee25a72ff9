package wrapper

// Succession is the former name of [Handover].
//
// Deprecated: Use [Handover].
type Succession = Handover

// Gateways is the former name of [GatewayCache].
//
// Deprecated: Use [GatewayCache].
type Gateways = GatewayCache

// Minion is the former name of [MinionTracker].
//
// Deprecated: Use [MinionTracker].
type Minion = MinionTracker

// Parts is the former name of [Dependencies].
//
// Deprecated: Use [Dependencies].
type Parts = Dependencies

// About is the former name of [HostInfo].
//
// Deprecated: Use [HostInfo].
type About = HostInfo

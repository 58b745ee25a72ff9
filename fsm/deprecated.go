package fsm

// Knowledge is the former name of [Capabilities].
//
// Deprecated: Use [Capabilities].
type Knowledge = Capabilities

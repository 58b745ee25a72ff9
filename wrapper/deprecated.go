package wrapper

// Succession is the former name of [Handover].
//
// Deprecated: Use [Handover].
type Succession = Handover

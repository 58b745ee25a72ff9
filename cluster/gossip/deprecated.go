package gossip

// About is the former name of [NodeMetadata].
//
// Deprecated: Use [NodeMetadata].
type About = NodeMetadata

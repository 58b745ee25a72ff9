package server

// Visit is the former name of [PageRequest].
//
// Deprecated: Use [PageRequest].
type Visit = PageRequest

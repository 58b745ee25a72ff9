package search

// History is the former name of [RunHistory].
//
// Deprecated: Use [RunHistory].
type History = RunHistory

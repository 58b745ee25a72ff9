package app

// Seams is the former name of [Hooks].
//
// Deprecated: Use [Hooks].
type Seams = Hooks

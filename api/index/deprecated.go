package index

import "github.com/syscollective/saltpeter"

// WentWrong is the former name of [IsFailure].
//
// Deprecated: Use [IsFailure].
func WentWrong(s saltpeter.TargetState) bool {
	return IsFailure(s)
}

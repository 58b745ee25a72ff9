package salt

import "github.com/syscollective/saltpeter"

// Played is the former name of [LocalMachines].
//
// Deprecated: Use [LocalMachines].
func Played(set *saltpeter.Settings) []string {
	return LocalMachines(set)
}

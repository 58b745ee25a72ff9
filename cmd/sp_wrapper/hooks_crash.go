//go:build crashpoints

package main

import "github.com/syscollective/saltpeter/integration/crash/wrapperseams"

// init installs the hooks that let the crash tests kill the wrapper at chosen points.
func init() { addTestHooks = wrapperseams.Install }

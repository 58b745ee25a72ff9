//go:build crashpoints

package main

import (
	"github.com/syscollective/saltpeter/app"
	"github.com/syscollective/saltpeter/integration/crash/seams"
)

// installTestHooks adds crash points to the node's components. These are named places at which a test can crash the
// process.
func installTestHooks(o *app.Options) error { return seams.Install(o) }

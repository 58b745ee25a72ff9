//go:build crashpoints

package main

import (
	"github.com/syscollective/saltpeter/app"
	"github.com/syscollective/saltpeter/integration/crash/seams"
)

// installTestHooks wraps the node's components with crash points.
func installTestHooks(o *app.Options) error { return seams.Install(o) }

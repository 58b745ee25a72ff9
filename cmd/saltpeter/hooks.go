//go:build !crashpoints

package main

import "github.com/syscollective/saltpeter/app"

// installTestHooks does nothing in a release build. A build with the crashpoints tag uses it to wrap the node's
// components.
func installTestHooks(*app.Options) error { return nil }

//go:build !crashpoints

package main

import "github.com/syscollective/saltpeter/app"

// installTestHooks does nothing in a release build. With the crashpoints build tag, it lets tests crash the node at
// chosen places (see hooks_crash.go).
func installTestHooks(*app.Options) error { return nil }

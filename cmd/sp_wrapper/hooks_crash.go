//go:build crashpoints

package main

import "github.com/syscollective/saltpeter/integration/crash/wrapperseams"

func init() { compose = wrapperseams.Install }

// Package buildinfo reports the version and build time of the running binary. It starts no goroutines.
package buildinfo

import (
	"runtime/debug"
	"strings"
)

// version is set by the linker: -X github.com/syscollective/saltpeter/internal/buildinfo.version=1.2.3
var version string

// Version returns the version of this build, without a leading "v". It prefers the version set by the linker, and falls
// back to the module version that Go recorded, such as 1.2.3, or 1.2.4-0.20261222081129-78eab0a1b2c3 between releases.
// It returns "devel" if neither is known.
func Version() string {
	v := version
	if info, ok := debug.ReadBuildInfo(); v == "" && ok && info.Main.Version != "(devel)" {
		v = info.Main.Version
	}
	if v == "" {
		return "devel"
	}
	return strings.TrimPrefix(v, "v")
}

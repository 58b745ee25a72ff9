// Package buildinfo reports the version and build time of the running binary. It starts no goroutines.
package buildinfo

import (
	"runtime/debug"
	"strings"
)

// version is set by the linker: -X github.com/syscollective/saltpeter/internal/buildinfo.version=1.2.3
var version string

// Version returns the version of this build without a leading "v", such as 1.2.3. It returns "devel" if the version is
// unknown.
func Version() string {
	v := version
	if v == "" {
		v = moduleVersion()
	}
	if v == "" {
		return "devel"
	}
	return strings.TrimPrefix(v, "v")
}

// moduleVersion returns the module version that Go recorded in the binary, or "" if there is none. Between releases, it
// looks like v1.2.4-0.20261222081129-78eab0a1b2c3.
func moduleVersion() string {
	info, ok := debug.ReadBuildInfo()
	if !ok || info.Main.Version == "(devel)" {
		return ""
	}
	return info.Main.Version
}

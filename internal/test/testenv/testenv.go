// Package testenv checks what a test needs from the host, such as root or Python.
//
// A plain "go test" skips a test whose requirement is missing. With the build tag "system" the test fails instead, so
// that CI can't skip it unnoticed. "make test-system" finds the packages whose tests import testenv by itself.
package testenv

import (
	"os"
	"os/exec"
	"testing"
)

// strict is set by the build tag "system".
var strict bool

// Missing ends a test that can't run on this host. requirement completes the sentence "This test needs…".
func Missing(t testing.TB, requirement string) {
	t.Helper()
	if strict {
		t.Fatalf("this test needs %s", requirement)
	}
	t.Skipf("this test needs %s", requirement)
}

// RequireRoot ends the test unless it runs as root.
func RequireRoot(t testing.TB) {
	t.Helper()
	if os.Geteuid() != 0 {
		Missing(t, "root")
	}
}

// RequireProgram returns the path of a program on the PATH or in /usr/sbin. It ends the test if there is none.
func RequireProgram(t testing.TB, name string) string {
	t.Helper()
	for _, candidate := range []string{name, "/usr/sbin/" + name} {
		if path, err := exec.LookPath(candidate); err == nil {
			return path
		}
	}
	Missing(t, "the program "+name)
	return ""
}

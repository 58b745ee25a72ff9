// Package testenv checks what a test needs from the host, such as root or Python. It starts no goroutines.
//
// A plain "go test" skips a test whose requirement is missing. With the build tag "system" the test fails instead, so
// that CI can't skip it unnoticed. "make test-system" automatically finds the packages whose tests import testenv.
package testenv

import (
	"os"
	"os/exec"
	"testing"
)

// strict makes a missing requirement fail the test instead of skipping it. The build tag "system" sets it.
var strict bool

// SkipOrFail skips a test because this host lacks a requirement, such as "root". With the build tag "system", it fails
// the test instead.
func SkipOrFail(t testing.TB, requirement string) {
	t.Helper()
	if strict {
		t.Fatalf("this test needs %s", requirement)
	}
	t.Skipf("this test needs %s", requirement)
}

// RequireSystemTier skips the test without the build tag "system". It is for tests whose result depends on the host,
// such as budgets and details of the kernel.
func RequireSystemTier(t testing.TB) {
	t.Helper()
	if !strict {
		t.Skip("make test-system runs this")
	}
}

// HasRoot reports whether tests may use root's privileges. That needs the build tag "system", because root lacks some
// of them in a container.
func HasRoot() bool { return strict && os.Geteuid() == 0 }

// RequireRoot skips the test without the build tag "system". With the tag, the test fails unless it runs as root.
func RequireRoot(t testing.TB) {
	t.Helper()
	if !HasRoot() {
		SkipOrFail(t, "root, and make test-system")
	}
}

// RequireProgram returns the path of the named program, searching PATH and /usr/sbin. It skips the test if the program
// is not installed. When the build tag "system" is set, it fails the test instead.
func RequireProgram(t testing.TB, name string) string {
	t.Helper()
	for _, candidate := range []string{name, "/usr/sbin/" + name} {
		if path, err := exec.LookPath(candidate); err == nil {
			return path
		}
	}
	SkipOrFail(t, "the program "+name)
	return ""
}

// Seeds returns how many random cases a test should run: few in a plain "go test", and many with the build tag
// "system".
func Seeds(few, many uint64) uint64 {
	if strict {
		return many
	}
	return few
}

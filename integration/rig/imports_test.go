package rig

import (
	"os/exec"
	"strings"
	"testing"
)

// The checker must compute its results independently, so it must not import product code, least of all the code that
// evaluates schedules.
func TestRigImportsNoProductCode(t *testing.T) {
	out, err := exec.Command("go", "list", "-deps", ".").Output()
	if err != nil {
		t.Fatal(err)
	}
	selfCount := 0
	for pkg := range strings.FieldsSeq(string(out)) {
		if strings.Contains(pkg, "/saltpeter/internal/test/") {
			continue // this package is test code too
		}
		switch {
		case strings.HasSuffix(pkg, "/integration/rig"):
			selfCount++
		case strings.Contains(pkg, "syscollective/saltpeter"), strings.Contains(pkg, "gronx"):
			t.Errorf("the checker's package imports %s", pkg)
		}
	}
	if selfCount != 1 {
		t.Fatal("the rig package was not listed exactly once")
	}
}

package archtest

import (
	"bytes"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	_ "github.com/syscollective/saltpeter/app" // invalidates the cached test result when fsm or its importers change
	"github.com/syscollective/saltpeter/internal/test/testenv"
	"github.com/syscollective/saltpeter/internal/test/typecheck"
)

func TestClientPackagesCompileOnMacOS(t *testing.T) {
	testenv.RequireSystemTier(t)

	if err := typecheck.Check("darwin", nil, modulePath+"/cmd/spctl", modulePath+"/api/..."); err != nil {
		t.Error(err)
	}
}

// A package compiles every generic type that the types and inlined functions of its imports lead to. See
// fsm/ordered.go for how to hide a tree.
func TestImportersDoNotCompileTrees(t *testing.T) {
	const module = "github.com/syscollective/saltpeter/"
	const format = `{{.ImportPath}}{{"\t"}}{{.Export}}{{range .Imports}}{{"\t"}}{{.}}{{end}}`
	list, err := exec.Command("go", "list", "-export", "-deps", "-f", format, module+"cmd/saltpeter").Output()
	if err != nil {
		t.Fatal(err)
	}

	for line := range strings.Lines(string(list)) {
		fields := strings.Split(strings.TrimSpace(line), "\t")
		if !strings.HasPrefix(line, module) {
			continue
		}
		compiled, err := os.ReadFile(fields[1])
		if err != nil {
			t.Fatal(err)
		}
		hasTrees := bytes.Contains(compiled, []byte("]).nodeRebalance"))
		if importsTrees := slices.Contains(fields, "github.com/tidwall/btree"); hasTrees != importsTrees {
			t.Errorf("%s: compiles B-trees = %t, but imports them = %t", fields[0], hasTrees, importsTrees)
		}
	}
}

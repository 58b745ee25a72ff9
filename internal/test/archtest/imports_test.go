// Package archtest tests the repository itself: the direction of imports, calls that are forbidden everywhere, and the
// consistency of the documents with the code.
package archtest

import (
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

const modulePath = "github.com/syscollective/saltpeter"

// floors lists the top folders from the bottom up. ARCHITECTURE.md shows the same tree.
var floors = [][]string{
	{"internal"},
	{"api", "cluster", "config", "docs", "fsm", "saltclient", "scheduler", "sinks", "wrapper", "wsgateway"},
	{"ui"},
	{"app"},
	{"cmd", "integration"},
}

func topFolder(pkg string) string {
	top, _, _ := strings.Cut(pkg, "/")
	return top
}

func isBelow(pkg, dir string) bool { return strings.HasPrefix(pkg+"/", dir+"/") }

// floorOf returns the index of a package's floor, or -1. The helpers of tests may import anything.
func floorOf(pkg string) int {
	if isBelow(pkg, "internal/test") || strings.HasSuffix(pkg, "test") {
		return len(floors) - 1
	}
	return slices.IndexFunc(floors, func(floor []string) bool { return slices.Contains(floor, topFolder(pkg)) })
}

// forEachImport visits what the files in and below dir import from this module. It leaves out tests.
func forEachImport(t *testing.T, dir string, visit func(pkg, imported string)) {
	t.Helper()
	visited := false
	forEachGoFile(t, func(pkg, path string) {
		if (dir == "" || isBelow(pkg, dir)) && !strings.HasSuffix(path, "_test.go") {
			for _, imported := range moduleImports(t, path) {
				visited = true
				visit(pkg, imported)
			}
		}
	})
	if !visited {
		t.Fatalf("found no imports in %q", dir)
	}
}

// So components don't import each other either. Package app connects them.
func TestPackagesImportOnlyOwnFolderAndLowerFloors(t *testing.T) {
	forEachImport(t, "", func(pkg, imported string) {
		floor, importedFloor := floorOf(pkg), floorOf(imported)
		isSibling := importedFloor == floor && topFolder(imported) == topFolder(pkg)
		isAllowed := importedFloor < floor || isSibling || floor == len(floors)-1
		if floor < 0 || !isAllowed {
			t.Errorf("%s imports %s, which is not on a lower floor", pkg, imported)
		}
	})
}

func TestClientAndWrapperLinkNoServer(t *testing.T) {
	for program, allowed := range map[string][]string{
		"cmd/spctl":      {"api", "api/client", "config", "docs"},
		"cmd/sp_wrapper": {"wrapper", "integration/crash/wrapperseams"}, // the latter only with a build tag
	} {
		t.Run(program, func(t *testing.T) {
			forEachImport(t, program, func(pkg, imported string) {
				if floorOf(imported) != 0 && !isBelow(imported, program) && !slices.Contains(allowed, imported) {
					t.Errorf("%s imports %s, want only libraries and %q", pkg, imported, allowed)
				}
			})
		})
	}
}

// What fsm imports is frozen with its rules, and the wrapper must stay small.
func TestStateMachineAndWrapperImportExactlyTheseLibraries(t *testing.T) {
	for dir, want := range map[string]string{
		"fsm": "model model/jobparams model/jsonkeys salt/saltstate storage/backup storage/entry storage/outlog " +
			"storage/spill sys/sets text/plain text/unicode15 text/units",
		"wrapper": "keys model salt/saltstate sys/accounts sys/bounded sys/dnscache sys/fileutil sys/sleep " +
			"text/plain wire",
	} {
		t.Run(dir, func(t *testing.T) {
			var got []string
			forEachImport(t, dir, func(_, imported string) {
				if !isBelow(imported, dir) {
					got = append(got, strings.TrimPrefix(imported, "internal/"))
				}
			})

			slices.Sort(got)
			if got = slices.Compact(got); !slices.Equal(got, strings.Fields(want)) {
				t.Errorf("imports = %s, want %s", got, want)
			}
		})
	}
}

// moduleImports returns the packages of this module that a file imports, without the module prefix.
func moduleImports(t *testing.T, path string) (imports []string) {
	t.Helper()
	f, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.ImportsOnly)
	if err != nil {
		t.Fatal(err)
	}
	for _, imp := range f.Imports {
		if imported, inModule := strings.CutPrefix(strings.Trim(imp.Path.Value, `"`), modulePath); inModule {
			imports = append(imports, strings.TrimPrefix(imported, "/"))
		}
	}
	return imports
}

func forEachGoFile(t *testing.T, visit func(dir, path string)) {
	t.Helper()
	err := filepath.WalkDir("../../..", func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if d.IsDir() && ((strings.HasPrefix(d.Name(), ".") && d.Name() != "..") || d.Name() == "testdata") {
			return filepath.SkipDir
		}
		if strings.HasSuffix(path, ".go") {
			rel, err := filepath.Rel("../../..", filepath.Dir(path))
			if err != nil {
				return err
			}
			visit(filepath.ToSlash(rel), path)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

// Time zone data can differ between hosts, so all code must load zones from the copy embedded in internal/model/zones.
func TestHostTimeZonesAreNotUsed(t *testing.T) {
	forEachGoFile(t, func(_, path string) {
		text, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		for _, forbidden := range []string{"time." + "LoadLocation(", `"time/` + `tzdata"`} {
			if !strings.HasSuffix(path, "_test.go") && strings.Contains(string(text), forbidden) {
				t.Errorf("%s uses %s; use internal/zones instead", path, forbidden)
			}
		}
	})
}

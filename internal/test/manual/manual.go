// Package manual keeps the generated tables and the sample output in the manual in sync with the code. Only tests use
// it. It starts no goroutines.
package manual

import (
	"flag"
	"fmt"
	"os"
	"strings"
	"testing"
)

// CheckTables fails the test if the generated tables in a documentation file are out of date. With the -update flag, it
// rewrites them instead.
//
// Each table is between two marker comments that carry its name. The opening marker also shows updateCommand, the
// command that regenerates the file.
func CheckTables(t testing.TB, path, updateCommand string, tables map[string]string) {
	t.Helper()
	original, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}

	page := string(original)
	for name, table := range tables {
		begin := fmt.Sprintf("<!-- %s: written by %s -->\n", name, updateCommand)
		end := fmt.Sprintf("<!-- end of %s -->", name)
		before, rest, hasBegin := strings.Cut(page, begin)
		_, after, hasEnd := strings.Cut(rest, end)
		if !hasBegin || !hasEnd {
			t.Fatalf("%s lacks the markers of %s:\n%s%s", path, name, begin, end)
		}
		page = before + begin + table + end + after
	}
	if page == string(original) {
		return
	}

	updateFlag := flag.Lookup("update") // nil unless the calling test's package defines it
	shouldUpdate := updateFlag != nil && updateFlag.Value.String() == "true"
	if !shouldUpdate {
		t.Errorf("%s differs from the code: run %s", path, updateCommand)
		return
	}
	if err := os.WriteFile(path, []byte(page), 0o644); err != nil {
		t.Fatal(err)
	}
}

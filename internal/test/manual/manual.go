// Package manual keeps the generated tables in the manual in sync with the code. Only tests use it. It starts no
// goroutines.
package manual

import (
	"flag"
	"fmt"
	"os"
	"strings"
	"testing"
)

// CheckTables checks that file has each of the tables between the markers with that table's name. If the test runs with
// -update, it rewrites the file instead. The command argument is the command that updates the file, which also appears
// in the markers.
func CheckTables(t testing.TB, file, command string, tables map[string]string) {
	t.Helper()
	update := flag.Lookup("update")
	original, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	page := string(original)
	for name, table := range tables {
		begin := fmt.Sprintf("<!-- %s: written by %s -->\n", name, command)
		end := fmt.Sprintf("<!-- end of %s -->", name)
		before, rest, hasBegin := strings.Cut(page, begin)
		_, after, hasEnd := strings.Cut(rest, end)
		if !hasBegin || !hasEnd {
			t.Fatalf("%s lacks the markers of %s:\n%s%s", file, name, begin, end)
		}
		page = before + begin + table + end + after
	}
	if page == string(original) {
		return
	}
	if update == nil || update.Value.String() != "true" {
		t.Errorf("%s differs from the code: run %s", file, command)
		return
	}
	if err := os.WriteFile(file, []byte(page), 0o644); err != nil {
		t.Fatal(err)
	}
}

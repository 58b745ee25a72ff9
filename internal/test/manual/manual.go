// Package manual holds tables in docs to the code that they are made from. Tests use it, nothing else.
package manual

import (
	"flag"
	"fmt"
	"os"
	"strings"
	"testing"
)

// Keep compares what stands between the markers of a file with the tables of these names, or writes it there if the test has the flag
// -update. The markers name the command that does so.
func Keep(t testing.TB, file, command string, tables map[string]string) {
	t.Helper()
	update := flag.Lookup("update")
	b, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	page := string(b)
	for name, table := range tables {
		begin, end := fmt.Sprintf("<!-- %s: written by %s -->\n", name, command), fmt.Sprintf("<!-- end of %s -->", name)
		before, rest, ok := strings.Cut(page, begin)
		_, after, ok2 := strings.Cut(rest, end)
		if !ok || !ok2 {
			t.Fatalf("%s lacks the markers of %s:\n%s%s", file, name, begin, end)
		}
		page = before + begin + table + end + after
	}
	switch {
	case page == string(b):
	case update != nil && update.Value.String() == "true":
		if err := os.WriteFile(file, []byte(page), 0o644); err != nil {
			t.Fatal(err)
		}
	default:
		t.Errorf("%s differs from the code: run %s", file, command)
	}
}

//go:build crashpoints

package seams

import (
	"os"
	"strings"
	"testing"

	"github.com/syscollective/saltpeter/fsm"
)

// Crash points are named after commands, so commandName must agree with codes.golden for every command code.
func TestCommandNameMatchesGoldenCodes(t *testing.T) {
	table, err := os.ReadFile("../../../fsm/testdata/codes.golden")
	if err != nil {
		t.Fatal(err)
	}
	lines := strings.Split(strings.TrimSpace(string(table)), "\n")
	if len(lines) != int(fsm.NewestCode) {
		t.Fatalf("the golden table has %d commands, want fsm.NewestCode", len(lines))
	}
	for i, line := range lines {
		if got, want := commandName([]byte{byte(i + 1)}), strings.Fields(line)[1]; got != want {
			t.Errorf("name of command %d = %s, want %s", i+1, got, want)
		}
	}
}

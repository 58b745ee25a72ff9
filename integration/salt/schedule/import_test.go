//go:build system

package schedule

import (
	"bytes"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/syscollective/saltpeter/config"
	"github.com/syscollective/saltpeter/internal/model"
)

// imported is what the import made of one entry.
type imported struct {
	jobs    []*model.Job
	leftOut string   // the reason, if the entry was left out
	notes   []string // the entry's own notes, and those about the whole import
}

func buildSpctl(t *testing.T) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "spctl")
	cmd := exec.CommandContext(t.Context(), "go", "build", "-o", path, "github.com/syscollective/saltpeter/cmd/spctl")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("build spctl: %v\n%s", err, out)
	}
	return path
}

// importPillars imports pillars that have one entry each. Both maps are keyed by the entry's name.
func importPillars(t *testing.T, spctl, zone string, pillars map[string]string) map[string]*imported {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), spctl, "import", "salt", "--timezone", zone)
	cmd.Dir = t.TempDir()
	results := make(map[string]*imported)
	for _, name := range slices.Sorted(maps.Keys(pillars)) {
		if err := os.WriteFile(filepath.Join(cmd.Dir, name), []byte(pillars[name]), 0o600); err != nil {
			t.Fatal(err)
		}
		cmd.Args = append(cmd.Args, name+"="+name) // the job's target leads back to the entry
		results[name] = &imported{}
	}
	var report bytes.Buffer
	cmd.Stderr = &report
	text, err := cmd.Output()
	if err != nil {
		t.Fatalf("spctl import salt: %v\n%s", err, &report)
	}
	loaded := config.Parse([]config.File{{Name: "jobs.yaml", Data: text}})
	if !loaded.OK() {
		t.Fatalf("the imported jobs are invalid: %s", loaded)
	}
	for _, job := range loaded.Jobs {
		results[job.Targets[0]].jobs = append(results[job.Targets[0]].jobs, job)
	}
	addReport(results, report.String())
	return results
}

func addReport(results map[string]*imported, report string) {
	for line := range strings.SplitSeq(report, "\n") {
		kind, rest, _ := strings.Cut(line, ": ")
		name, text, _ := strings.Cut(rest, ": ")
		text = strings.TrimPrefix(text, name+": ")
		switch result := results[name]; {
		case strings.HasPrefix(text, "neighbor: "):
			continue
		case result != nil && kind == "left out":
			result.leftOut = text
		case result != nil:
			result.notes = append(result.notes, text)
		case kind == "note":
			for _, other := range results {
				other.notes = append(other.notes, rest)
			}
		}
	}
}

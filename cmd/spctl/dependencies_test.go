package main

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/apitest"
)

func TestJobShowsPendingDependencies(t *testing.T) {
	j := &api.Job{
		AfterAll: []string{"copy", "dump", "scan"}, AfterMissing: []string{"dump", "scan"},
		Schedule: api.Schedule{Words: "after copy and dump and scan", Written: "never", Expr: "0 0 0 30 2 * *"},
	}
	if got, want := pendingDependenciesLine(j), "a success of dump and scan (already succeeded: copy)"; got != want {
		t.Errorf("pendingDependenciesLine = %q, want %q", got, want)
	}
	if got := scheduleText(&j.Schedule); got != j.Schedule.Words {
		t.Errorf("scheduleText = %q, want only the schedule's words", got)
	}
}

func TestExplainListsTriggeringJobs(t *testing.T) {
	dir := t.TempDir()
	const jobs = `
a: {schedule: never, targets: m, command: 'true'}
b: {schedule: never, targets: m, command: 'true'}
c: {after: [a, b], targets: m, command: 'true'}
`
	if err := os.WriteFile(filepath.Join(dir, "jobs.yaml"), []byte(jobs), 0o600); err != nil {
		t.Fatal(err)
	}
	code, out, errs := runSpctl(t.Context(), apitest.New(), "", nil, "jobs", "explain", "--job", "c", "--files", dir)
	if want := "it has no scheduled time, and starts after a and b\n"; code != 0 || out != want {
		t.Errorf("exit %d, stdout %q, stderr %q; want exit 0 and stdout %q", code, out, errs, want)
	}
}

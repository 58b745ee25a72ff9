package main

import (
	"strings"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/api/apitest"
	"github.com/syscollective/saltpeter/internal/model"
)

// newNodeWithDepartures returns a node on which web-3 has replaced web-2 in three jobs, and the last run of "backup".
func newNodeWithDepartures() (*apitest.Node, *model.Run) {
	n := apitest.New()
	var run *model.Run
	for _, job := range []string{"sync", "update", "backup"} {
		n.AddJob(job, func(j *model.JobStatus) { j.Job.TargetType = "grain" })
		for i, machine := range []string{"web-2", "web-3"} {
			run = n.AddRun(job, n.Now().Add(time.Duration(i-2)*time.Hour), machine)
			n.FinishTarget(run.Num, 0, model.OK, 0)
		}
	}
	return n, run
}

func TestCommandsNameMachinesThatLeftJobs(t *testing.T) {
	n, run := newNodeWithDepartures()
	tests := []struct{ line, want string }{
		{"runs show " + run.ID, `(?m)^Left +web-2\nJoined +web-3$`},
		{"why backup", `left the job with this run: web-2; see: .*\njoined the job with this run: web-3\n`},
		{"report", `\nMachines that left jobs: web-2 \(backup, sync and 1 more\)\n`},
		{"report -o wide", `web-2 \(backup, sync, update\)`},
		{"report -o json", `"left":\{"web-2":\["backup","sync","update"\]\}`},
	}
	for _, test := range tests {
		t.Run(test.line, func(t *testing.T) {
			code, out, errs := runSpctl(t.Context(), n, serve(t, n), nil, strings.Fields(test.line)...)

			if code != 0 {
				t.Errorf("exit code %d: %s", code, errs)
			}
			assertMatches(t, out, test.want)
		})
	}
}

func TestReportOmitsDeparturesOutsideItsFilters(t *testing.T) {
	n, _ := newNodeWithDepartures()
	for _, line := range []string{"report --since 30m", "report --group other"} {
		t.Run(line, func(t *testing.T) {
			if out := assertCommandPrints(t, n, line, 0, "starts ok"); strings.Contains(out, "web-2") {
				t.Errorf("the report names web-2:\n%s", out)
			}
		})
	}
}

func TestTargetsWarnOfMinionThatDisagreesWithMasters(t *testing.T) {
	n, url := serveWithFakeSalt(t)
	n.AddJob("billing", func(j *model.JobStatus) { j.Job.TargetType = "grain" })

	code, out, _ := runSpctl(t.Context(), n, url, nil, "jobs", "targets", "billing")

	if want := "! db07, at its last check: Salt disagrees"; code != 0 || !strings.Contains(out, want) {
		t.Errorf("exit code %d, want 0 and %q in:\n%s", code, want, out)
	}
}

package summary_test

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter/api/apitest"
	"github.com/syscollective/saltpeter/api/summary"
	"github.com/syscollective/saltpeter/internal/model"
)

// addRunPrinting adds a run in which all machines fail with the given output. SELF stands for each machine's name.
func addRunPrinting(n *apitest.Node, job string, age time.Duration, output string, machines ...string) *model.Run {
	r := n.AddRun(job, n.Now().Add(-age), machines...)
	for i, name := range machines {
		n.AppendOutput(r.Num, i, []byte(strings.ReplaceAll(output, "SELF", name)+"\n"))
		n.FinishTarget(r.Num, i, model.Failed, 1)
	}
	return r
}

func TestMessageNamingAFailedMachineIsOneGroupInARun(t *testing.T) {
	synctest.Test(t, testMessageNamingAFailedMachineIsOneGroupInARun)
}

func testMessageNamingAFailedMachineIsOneGroupInARun(t *testing.T) {
	for output, want := range map[string]string{
		"cannot reach db1":                  "cannot reach db1",
		"SELF: cannot reach db1":            "<machine>: cannot reach db1",
		"backup of SELF\ncannot reach db1":  "cannot reach db1",
		"trying db1\ncannot reach db1:5432": "cannot reach db1:5432",
		"cannot reach SELF":                 "cannot reach <machine>",
	} {
		n := apitest.New()
		n.AddJob("sync", nil)
		r := addRunPrinting(n, "sync", time.Hour, output, "db1", "db2", "web1")
		s := newSearchSummarizer(t, n)
		detail, err := s.Run(t.Context(), r.ID, "")
		if g := detail.Groups; err != nil || len(g) != 1 || g[0].Count != 3 || g[0].Line != want {
			t.Errorf("%q: groups = %+v, %v, want one with %q", output, g, err, want)
		}
		if names, err := s.MachinesInSameGroup(t.Context(), r.ID, "db1", ""); err != nil || len(names) != 3 {
			t.Errorf("%q: db1 is grouped with %q, %v, want all machines", output, names, err)
		}
		messages, err := s.GroupOutputLines(t.Context(), summary.Search{})
		if m := messages.Items; err != nil || len(m) != 1 || m[0].Machines != 3 || m[0].Runs != 1 || m[0].Text != want {
			t.Errorf("%q: messages = %+v, %v, want one with %q", output, m, err, want)
		}
	}
}

func TestMessageNamingAFailedMachineIsOneGroupAcrossRuns(t *testing.T) {
	synctest.Test(t, testMessageNamingAFailedMachineIsOneGroupAcrossRuns)
}

func testMessageNamingAFailedMachineIsOneGroupAcrossRuns(t *testing.T) {
	const line = "cannot reach db1"
	n := apitest.New()
	n.AddJob("sync", nil)
	addRunPrinting(n, "sync", 3*time.Hour, line, "db1")
	addRunPrinting(n, "sync", 2*time.Hour, line, "web1")
	newest := addRunPrinting(n, "sync", time.Hour, line, "db1")
	s := newSearchSummarizer(t, n)
	failed, err := s.FailedRuns(t.Context(), summary.RunQuery{})
	if g := failed.Groups; err != nil || len(g) != 1 || g[0].Line != line || g[0].Newest.ID != newest.ID {
		t.Errorf("failed runs = %+v, %v, want one group", g, err)
	}
	messages, err := s.GroupOutputLines(t.Context(), summary.Search{})
	if m := messages.Items; err != nil || len(m) != 1 || m[0].Runs != 3 || m[0].Text != line {
		t.Errorf("messages = %+v, %v, want one in 3 runs", m, err)
	}
}

func TestMessageNamingAFailedMachineIsOneProblemAcrossJobs(t *testing.T) {
	synctest.Test(t, testMessageNamingAFailedMachineIsOneProblemAcrossJobs)
}

func testMessageNamingAFailedMachineIsOneProblemAcrossJobs(t *testing.T) {
	const line = "cannot reach db1"
	n := apitest.New()
	for job, machine := range map[string]string{"dump": "db1", "sync": "web1"} {
		n.AddJob(job, nil)
		addRunPrinting(n, job, time.Hour, line, machine)
	}
	overview, err := newSearchSummarizer(t, n).Overview(t.Context(), "", time.Time{})
	if p := overview.Triage.Problems; err != nil || len(p) != 1 || p[0].Line != line || p[0].JobsWithLine != 2 {
		t.Errorf("problems = %+v, %v, want one for both jobs", p, err)
	}
}

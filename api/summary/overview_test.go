package summary_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter/api/apitest"
	"github.com/syscollective/saltpeter/internal/model"
)

func TestOverviewListsJobThatMatchesNoMachine(t *testing.T) {
	n := apitest.New()
	n.AddJob("sync", nil)
	for _, age := range []time.Duration{3 * time.Hour, 2 * time.Hour} {
		r := n.AddRun("sync", n.Now().Add(-age))
		n.EndRun(r.Num, model.RunNoTargets, "no machine matched")
		n.UpdateRun(r.Num, func(r *model.Run) { r.EndedMillis = r.ClaimedMillis })
	}
	overview, err := newSearchSummarizer(t, n).Overview(t.Context(), "", time.Time{})
	if err != nil || overview.Failures != 1 || len(overview.Triage.Problems) != 1 {
		t.Fatalf("got %+v, %v, want one problem", overview, err)
	}
	problem := overview.Triage.Problems[0]
	age := n.Now().Sub(problem.Since.Time()).Round(time.Hour)
	if problem.Line != "no machine matched" || age != 3*time.Hour || problem.Jobs[0].InARow != 2 {
		t.Errorf("got %+v, want the reason, and two failures in 3 hours", problem)
	}

	n.FinishTarget(n.AddRun("sync", n.Now(), "db1").Num, 0, model.OK, 0)
	overview, err = newSearchSummarizer(t, n).Overview(t.Context(), "", time.Time{})
	if err != nil || overview.Failures != 0 || len(overview.Recovered) != 1 {
		t.Errorf("after a success: got %+v, %v, want a recovered job", overview, err)
	}
}

func TestOverviewBlamesMachineOnlyWithEvidence(t *testing.T) {
	synctest.Test(t, testOverviewBlamesMachineOnlyWithEvidence)
}

func testOverviewBlamesMachineOnlyWithEvidence(t *testing.T) {
	// job fails on machine with the output, or is unreachable there. It succeeds on the machines in okOn.
	type job struct{ machine, output, okOn string }
	const unreachable = "(unreachable)"
	for name, tc := range map[string]struct {
		jobs []job
		want string // each problem's kind, machine and number of jobs
	}{
		"unrelated messages": {[]job{{"a", "no table", ""}, {"a", "bad password", ""}}, "job 1, job 1"},
		"no messages":        {[]job{{"a", "", ""}, {"a", "", ""}}, "job 1, job 1"},
		"same message":       {[]job{{"a", "disk full", ""}, {"a", "disk full", ""}}, "machinea 2"},
		"same message elsewhere": {
			[]job{{"a", "DNS error", ""}, {"a", "DNS error", ""}, {"b", "DNS error", ""}}, "message 3",
		},
		"success elsewhere":   {[]job{{"a", "no table", "b"}, {"a", "bad password", "c"}}, "machinea 2"},
		"one job is evidence": {[]job{{"a", "no table", "b"}, {"a", "bad password", ""}}, "job 1, job 1"},
		"unrelated job on a bad machine": {
			[]job{{"a", "disk full", "b"}, {"a", "disk full", ""}, {"a", "bad password", ""}}, "job 1, machinea 2",
		},
		"unreachable": {
			[]job{{"a", unreachable, ""}, {"a", unreachable, ""}, {"b", unreachable, ""}}, "job 1, machinea 2",
		},
	} {
		n := apitest.New()
		for i, j := range tc.jobs {
			n.AddJob(fmt.Sprint("job", i), nil)
			r := n.AddRun(fmt.Sprint("job", i), n.Now().Add(-time.Hour), strings.Fields(j.machine+" "+j.okOn)...)
			if j.okOn != "" {
				n.FinishTarget(r.Num, 1, model.OK, 0)
			}
			if j.output == unreachable {
				n.FinishTarget(r.Num, 0, model.Unreachable, 0)
				continue
			}
			n.AppendOutput(r.Num, 0, []byte(j.output+"\n"))
			n.FinishTarget(r.Num, 0, model.Failed, 1)
		}
		overview, err := newSearchSummarizer(t, n).Overview(t.Context(), "", time.Time{})
		var problems []string
		for _, p := range overview.Triage.Problems {
			problems = append(problems, fmt.Sprint(p.Kind, p.Machine, " ", len(p.Jobs)))
		}
		slices.Sort(problems)
		if got := strings.Join(problems, ", "); err != nil || got != tc.want {
			t.Errorf("%s: problems = %q, %v, want %q", name, got, err, tc.want)
		}
	}
}

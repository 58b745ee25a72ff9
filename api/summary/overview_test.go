package summary_test

import (
	"testing"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api/apitest"
)

func TestOverviewListsJobThatMatchesNoMachine(t *testing.T) {
	n := apitest.New()
	n.AddJob("sync", nil)
	for _, age := range []time.Duration{3 * time.Hour, 2 * time.Hour} {
		r := n.AddRun("sync", n.Now().Add(-age))
		n.EndRun(r.Num, saltpeter.RunNoTargets, "no machine matched")
		n.UpdateRun(r.Num, func(r *saltpeter.Run) { r.EndedMillis = r.ClaimedMillis })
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

	n.FinishTarget(n.AddRun("sync", n.Now(), "db1").Num, 0, saltpeter.OK, 0)
	overview, err = newSearchSummarizer(t, n).Overview(t.Context(), "", time.Time{})
	if err != nil || overview.Failures != 0 || len(overview.Recovered) != 1 {
		t.Errorf("after a success: got %+v, %v, want a recovered job", overview, err)
	}
}

package summary_test

import (
	"context"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/api/apitest"
	"github.com/syscollective/saltpeter/api/summary"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/text/grep"
)

func TestSaltStatesIgnoreRecordedReasons(t *testing.T) {
	n := apitest.New()
	n.AddStateRuns()
	before, _ := newSearchSummarizer(t, n).SaltStates(t.Context(), summary.SaltStateSearch{})
	r := n.AddRun("highstate", n.Now().Add(time.Second), "web-1")
	n.UpdateTarget(r.Num, 0, func(t *model.Target) {
		t.State = model.NotStarted
		t.Text = "failed file.managed motd: not a state"
	})
	n.EndRun(n.AddRun("highstate", n.Now().Add(time.Minute)).Num, model.RunLaunchFailed, "error: no master")
	after, err := newSearchSummarizer(t, n).SaltStates(t.Context(), summary.SaltStateSearch{})
	if err != nil || before.Total == 0 || after.Total != before.Total {
		t.Errorf("got %+v, %v, want only the %d states from the output", after.Items, err, before.Total)
	}
}

// oneStepScanner reports its progress only at the end, like a node that has all output in one file.
type oneStepScanner struct{ *apitest.Node }

func (n oneStepScanner) ScanOutput(ctx context.Context, request *grep.ScanRequest) (int, error) {
	silent := *request
	silent.OnProgress = func(uint64) bool { return true }
	damaged, err := n.Node.ScanOutput(ctx, &silent)
	request.OnProgress(request.MinRun - 1)
	return damaged, err
}

func TestSearchFindsReasonsInSeveralBatches(t *testing.T) {
	const runs = 700
	n := apitest.New()
	n.AddJob("sync", nil)
	for i := range runs {
		tick := n.Now().Add(time.Duration(i-runs) * time.Minute)
		// The two kinds of runs are listed separately, and their batches end at different runs.
		if i%3 == 0 {
			n.EndRun(n.AddRun("sync", tick).Num, model.RunLaunchFailed, "no answer")
			continue
		}
		n.UpdateTarget(n.AddRun("sync", tick, "db1").Num, 0, func(t *model.Target) {
			t.State = model.Unreachable
			t.Text = "no answer"
		})
	}
	for _, limit := range []int{runs, 250} {
		found, err := newSearchSummarizer(t, oneStepScanner{n}).Search(t.Context(),
			summary.Search{Text: "no answer", Limit: limit, LinesPerRun: 1})
		if err != nil || len(found.Items) != limit {
			t.Fatalf("found %d runs, %v, want %d", len(found.Items), err, limit)
		}
		for i, item := range found.Items {
			if want := uint64(runs - i); item.Run.Num != want || item.Matches != 1 {
				t.Fatalf("got run %d with %d matches, want run %d with one", item.Run.Num, item.Matches, want)
			}
		}
	}
}

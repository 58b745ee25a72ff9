package summary_test

import (
	"testing"
	"time"

	"github.com/syscollective/saltpeter/api/apitest"
	"github.com/syscollective/saltpeter/api/summary"
	"github.com/syscollective/saltpeter/internal/model"
)

func TestTimelineKeepsSkippedStartsOfRemovedJob(t *testing.T) {
	for name, runAge := range map[string]time.Duration{"run in the period": time.Hour, "older run": 48 * time.Hour} {
		n := apitest.New()
		n.AddJob("sync", nil)
		addFinishedRun(n, "sync", runAge, []string{"a"})
		last := n.Now().Add(-time.Minute).Unix()
		n.AddSkips("sync", model.Skip{Reason: model.SkipMissed, First: last - 120, Last: last, Count: 3})
		n.RemoveJob("sync")
		got, err := newSummarizer(t, n).Timeline(t.Context(), n.Now().Add(-24*time.Hour), n.Now(), summary.JobFilter{})
		if err != nil || got.Skipped != 3 || len(got.Events) != 1 || got.Events[0].N != 3 {
			t.Errorf("%s: %d skipped, events %+v, error %v; want one event of 3", name, got.Skipped, got.Events, err)
		}
	}
}

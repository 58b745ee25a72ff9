package summary

import (
	"testing"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
)

// While a job is failing, API clients expect last_end to be the failed run, unless a newer run on all machines was
// killed or had no machines.
func TestLastEndForAPIWhileJobFails(t *testing.T) {
	failed := &model.Run{Num: 1, ID: "failed", State: model.RunFailed}
	for _, tc := range []struct {
		last model.Run
		want string
	}{
		{model.Run{ID: "some killed", State: model.RunKilled, Machines: []string{"a"}}, "failed"},
		{model.Run{ID: "some ok", State: model.RunOK, Machines: []string{"a"}}, "failed"},
		{model.Run{ID: "killed", State: model.RunKilled}, "killed"},
		{model.Run{ID: "no machine", State: model.RunNoTargets}, "no machine"},
	} {
		if got := lastFinishedRunToReport(&model.JobStatus{LastRun: &tc.last, StatusRun: failed}); got.ID != tc.want {
			t.Errorf("after %s: %s, want %s", tc.last.ID, got.ID, tc.want)
		}
	}
}

func TestJobStateWhileFirstRunAwaitsRetry(t *testing.T) {
	job := newPlaceholderJob("dump", "")
	job.LastRun = &model.Run{State: model.RunFailed, Attempt: &model.Attempt{RetryMillis: 1}}
	s := New(Config{Now: time.Now}).SummarizerFor(emptyView{})
	if got := s.summarizeJob(job, nil).State; got != "failed" {
		t.Errorf("state = %q, want failed", got)
	}
}

// emptyView has no windows, skips or planned starts.
type emptyView struct{ View }

func (emptyView) Windows() []model.Window                   { return nil }
func (emptyView) LastSkips(string, int64, int) []model.Skip { return nil }
func (emptyView) PlannedStarts(string) []model.PlannedStart { return nil }

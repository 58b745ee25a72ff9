package summary

import (
	"testing"
	"time"

	"github.com/syscollective/saltpeter"
)

// While a job is failing, API clients expect last_end to be the failed run, unless a newer run on all machines was
// killed or had no machines.
func TestLastEndForAPIWhileJobFails(t *testing.T) {
	failed := &saltpeter.Run{Num: 1, ID: "failed", State: saltpeter.RunFailed}
	for _, tc := range []struct {
		last saltpeter.Run
		want string
	}{
		{saltpeter.Run{ID: "some killed", State: saltpeter.RunKilled, Machines: []string{"a"}}, "failed"},
		{saltpeter.Run{ID: "some ok", State: saltpeter.RunOK, Machines: []string{"a"}}, "failed"},
		{saltpeter.Run{ID: "killed", State: saltpeter.RunKilled}, "killed"},
		{saltpeter.Run{ID: "no machine", State: saltpeter.RunNoTargets}, "no machine"},
	} {
		if got := lastFinishedRunToReport(&saltpeter.JobStatus{LastRun: &tc.last, LastEnd: failed}); got.ID != tc.want {
			t.Errorf("after %s: %s, want %s", tc.last.ID, got.ID, tc.want)
		}
	}
}

func TestJobStateWhileFirstRunAwaitsRetry(t *testing.T) {
	job := newPlaceholderJob("dump", "")
	job.LastRun = &saltpeter.Run{State: saltpeter.RunFailed, Attempt: &saltpeter.Attempt{RetryMillis: 1}}
	s := New(Config{Now: time.Now}).SummarizerFor(emptyView{})
	if got := s.summarizeJob(job, nil).State; got != "failed" {
		t.Errorf("state = %q, want failed", got)
	}
}

// emptyView has no windows, skips or planned starts.
type emptyView struct{ View }

func (emptyView) Windows() []saltpeter.Window                   { return nil }
func (emptyView) LastSkips(string, int64, int) []saltpeter.Skip { return nil }
func (emptyView) PlannedStarts(string) []saltpeter.PlannedStart { return nil }

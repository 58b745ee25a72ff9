package history

import (
	"slices"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/cmd/saltpeter/internal/demo/sample"
	"github.com/syscollective/saltpeter/config"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/model/zones"
	"github.com/syscollective/saltpeter/internal/storage/outlog"
)

// playSample returns the state after the sample history that ends at the given local time.
func playSample(t *testing.T, zoneName, localTime string) *fsm.View {
	t.Helper()
	zone, err := zones.Load(zoneName)
	if err != nil {
		t.Fatal(err)
	}
	end, err := time.ParseInLocation(time.DateTime, localTime, zone)
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	if err := sample.WriteConfig(dir, sample.HostSettings{
		Zone: zoneName, Wrapper: "/wrapper", WrapperLogDir: "/log", ProgramDir: "/bin", WebhookURL: "http://127.0.0.1/",
	}); err != nil {
		t.Fatal(err)
	}
	files := config.Load(dir)
	if len(files.Diagnostics) > 0 {
		t.Fatalf("the sample configuration has problems:\n%s", files)
	}
	store := fsm.New(fsm.Options{FS: outlog.OS(), Dir: t.TempDir()})
	t.Cleanup(func() { _ = store.Close() })
	if err := simulateHistory(t.Context(), store, files, end); err != nil {
		t.Fatal(err)
	}
	return store.View()
}

func TestHistoryEndsInTheSameStateAtAnyTime(t *testing.T) {
	for name, end := range map[string]struct{ zone, time string }{
		"a chain is running, just after clocks went forward": {"Europe/Zurich", "2027-03-28 03:00:01"},
		"a retry would be pending":                           {"Asia/Kathmandu", "2027-01-01 10:07:30"},
		"a backup waits for its resource":                    {"Pacific/Kiritimati", "2027-07-05 02:05:00"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			view := playSample(t, end.zone, end.time)
			if _, nextRetry := view.DueRetries(0, 1); view.UnfinishedCount() > 0 || nextRetry != 0 {
				t.Errorf("unfinished runs = %d, next retry = %d; want none", view.UnfinishedCount(), nextRetry)
			}
			var failing []string
			view.Jobs("", func(job model.JobStatus) bool {
				if job.StatusRun == nil {
					t.Errorf("%s has never run", job.Job.Name)
				} else if job.StatusRun.State != model.RunOK {
					failing = append(failing, job.Job.Name)
				}
				return true
			})
			want := []string{"backup-orders", "check-disk-space", "highstate", "sync-partner-feed"}
			if !slices.Equal(failing, want) {
				t.Errorf("failing jobs = %v, want %v", failing, want)
			}
			view.UnreportedJobs(0, func(u fsm.UnreportedChanges) bool {
				if u.HasNewProblem || u.HasEndedProblem {
					t.Errorf("%s has changes that are not reported: %+v", u.Job, u)
				}
				return true
			})
			assertHasKindsOfRuns(t, view)
		})
	}
}

func assertHasKindsOfRuns(t *testing.T, view *fsm.View) {
	t.Helper()
	var runs []*model.Run
	view.Runs(0, func(r *model.Run) bool {
		runs = append(runs, new(*r))
		return true
	})
	for kind, matches := range map[string]func(*model.Run) bool{
		"successful retry": func(r *model.Run) bool {
			return r.Cause == model.CauseRetry && r.State == model.RunOK
		},
		"one-off command": func(r *model.Run) bool {
			return r.Cause == model.CauseExec && r.State == model.RunOK
		},
		"end of a chain": func(r *model.Run) bool {
			return r.Job == "send-sales-report" && r.Cause == model.CauseAfter
		},
		"complete rollout": func(r *model.Run) bool {
			return r.Parameters["VERSION"] != "" && len(r.Batches) == 3 && r.State == model.RunOK
		},
		"patch night": func(r *model.Run) bool {
			last, _ := view.FindTarget(r.Num, "web-06")
			return r.Job == "patch-rest" && r.State == model.RunOK && last.EndReason == model.ReasonRebooted
		},
		"stopped rollout": func(r *model.Run) bool {
			return r.Job == "deploy-shop" && r.Counts[model.NotStarted] == 4
		},
		"wait for a resource": func(r *model.Run) bool {
			return r.Job == "backup-uploads" && r.StartedMillis-r.ClaimedMillis > time.Minute.Milliseconds()
		},
	} {
		if !slices.ContainsFunc(runs, matches) {
			t.Errorf("the history has no %s", kind)
		}
	}
}

package ui

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/apitest"
)

func TestJobsInEveryState(t *testing.T) {
	for want, change := range map[string]func(*fleet, *saltpeter.JobStatus){
		"It has not run yet": func(_ *fleet, j *saltpeter.JobStatus) { j.Job.Name = "backup" },
		"Resume now": func(f *fleet, _ *saltpeter.JobStatus) {
			f.AddWindow(saltpeter.Window{Scope: saltpeter.ScopeJob, Name: "backup", Pause: true})
		},
		"In <a href=\"/ui/maintenance\">maintenance": func(f *fleet, _ *saltpeter.JobStatus) {
			f.AddWindow(saltpeter.Window{Scope: saltpeter.ScopeGroup, Name: "main"})
		},
		"It is running.":    func(f *fleet, _ *saltpeter.JobStatus) { f.run("backup", f.ago(time.Minute), "s") },
		"a disk is ordered": func(_ *fleet, j *saltpeter.JobStatus) { j.Known = &saltpeter.KnownFailure{Remark: "a disk is ordered"} },
		"<dd>up to twice, 5 min later, on the machines that failed<": func(_ *fleet, j *saltpeter.JobStatus) {
			j.Job.Retry = saltpeter.Retry{Times: 2, Delay: 5 * time.Minute}
		},
		"no further batch starts": func(_ *fleet, j *saltpeter.JobStatus) {
			j.Job.StopAfter, j.Job.Splay, j.Job.Overlap = saltpeter.Limit{Machines: 5}, 10*time.Minute, saltpeter.OverlapMachine
		},
		">ops</a>, starting with the 3rd failure in a row": func(_ *fleet, j *saltpeter.JobStatus) {
			j.Job.Notify, j.Job.NotifyAfter, j.Job.FinishWithin = []string{"ops"}, 3, 3*time.Hour
		},
		"https://hc.example/… is called": func(_ *fleet, j *saltpeter.JobStatus) { j.Job.HeartbeatURL = "https://hc.example/secret" },
		"heartbeat_url: https://hc.example/…": func(_ *fleet, j *saltpeter.JobStatus) {
			j.Job.Written = []byte(`{"heartbeat_url": "https://hc.example/secret", "command": "true"}`)
		},
		"Not retried: the next start came first.": func(f *fleet, _ *saltpeter.JobStatus) {
			f.run("backup", f.ago(time.Hour), "x", func(r *saltpeter.Run) { r.Attempt = &saltpeter.Attempt{Dropped: "the next start came first"} })
		},
		"Tried twice: earlier at": func(f *fleet, _ *saltpeter.JobStatus) {
			f.retried()
		},
	} {
		f := &fleet{Node: apitest.New()}
		f.AddJob("backup", func(j *saltpeter.JobStatus) {
			if want != "It has not run yet" {
				f.run("backup", f.ago(5*time.Hour), "ox")
			}
			change(f, j)
		})
		h := serve(t, f)
		for _, path := range []string{"/ui/jobs/backup", "/ui/jobs", "/ui/"} {
			w := get(t, h, path)
			if w.Code != http.StatusOK || path == "/ui/jobs/backup" && !strings.Contains(w.Body.String(), want) || strings.Contains(w.Body.String(), "secret") {
				t.Errorf("%s: status %d, want it to say %q", path, w.Code, want)
			}
		}
	}
}

// retried has a run that failed and was tried again, and gives the second one.
func (f *fleet) retried() *saltpeter.Run {
	first := f.run("backup", f.ago(2*time.Hour), "oox", func(r *saltpeter.Run) {
		r.Attempt = &saltpeter.Attempt{First: r.ID, Next: fmt.Sprint("backup_", f.ago(time.Hour).Unix())}
	})
	return f.run("backup", f.ago(time.Hour), "x", func(r *saltpeter.Run) {
		r.Cause, r.Parent, r.Attempt = saltpeter.CauseRetry, first.ID, &saltpeter.Attempt{Number: 1, First: first.ID, Before: saltpeter.Counts{saltpeter.OK: 2}}
	})
}

func TestRunsInEveryState(t *testing.T) {
	for want, outcomes := range map[string]string{
		"2 of 4 machines failed":       "ooxx",
		"It failed on its only":        "x",
		"Ok on its only machine":       "o",
		"Ok on both machines":          "oo",
		"Ok on all 7 machines":         "ooooooo",
		"Ok on 6 of 7 machines":        "oooooom",
		"Looking for its machines":     "",
		"Running on its only machine":  "s",
		"Running on 5 of 6 machines":   "osssww",
		"1 of 2 machines failed, 1 is": "xs",
		"the 2 machines where it failed or was killed: web-002 and web-003": "oxk",
	} {
		f := &fleet{Node: apitest.New()}
		f.AddJob("backup", nil)
		r := f.run("backup", f.ago(time.Hour), outcomes, func(r *saltpeter.Run) { r.Note, r.Text, r.Parent = "a note", "a text", "run-0" })
		f.sees(t, r, want)
	}
	for want, make := range map[string]func(*fleet) *saltpeter.Run{
		"No machine matched": func(f *fleet) *saltpeter.Run {
			r := f.run("backup", f.ago(time.Hour), "")
			f.End(r.Num, saltpeter.RunNoTargets, "nothing matched")
			return r
		},
		"It could not be started": func(f *fleet) *saltpeter.Run {
			r := f.run("backup", f.ago(time.Hour), "")
			f.End(r.Num, saltpeter.RunLaunchFailed, "no master answers")
			return r
		},
		"Killed by ops": func(f *fleet) *saltpeter.Run {
			return f.run("backup", f.ago(time.Hour), "kk", func(r *saltpeter.Run) { r.KilledBy = "ops" })
		},
		"This replaces the planned retry": func(f *fleet) *saltpeter.Run {
			return f.run("backup", f.ago(time.Hour), "x", func(r *saltpeter.Run) {
				r.Attempt = &saltpeter.Attempt{First: r.ID, RetryMillis: f.ago(-time.Minute).UnixMilli()}
			})
		},
		"2 of 3 machines are ok so far": (*fleet).retried,
	} {
		f := &fleet{Node: apitest.New()}
		f.AddJob("backup", nil)
		f.sees(t, make(f), want)
	}
}

// sees asks for the page of a run, which has to say something.
func (f *fleet) sees(t *testing.T, r *saltpeter.Run, want string) {
	t.Helper()
	if w := get(t, serve(t, f), "/ui/runs/"+r.ID); w.Code != http.StatusOK || !strings.Contains(w.Body.String(), want) {
		t.Errorf("status %d, want it to say %q", w.Code, want)
	}
}

// The page says who pushed, that files wait, and the way back.
func TestAPushedConfiguration(t *testing.T) {
	f := newFleet()
	if _, err := f.PushConfig(t.Context(), saltpeter.Actor{Name: "mira"}, api.ConfigPush{From: 7}); err != nil {
		t.Fatal(err)
	}
	page := get(t, serve(t, f), "/ui/cluster").Body.String()
	for _, want := range []string{"pushed by mira", "spctl config source files", "1 warning about the files of", "from the pushed ones: sp-2<"} {
		if !strings.Contains(page, want) {
			t.Errorf("the page lacks %q", want)
		}
	}
}

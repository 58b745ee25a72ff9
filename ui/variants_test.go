package ui

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/apitest"
	"github.com/syscollective/saltpeter/internal/model"
)

func TestJobPageRendersEveryState(t *testing.T) {
	for want, change := range map[string]func(*fakeFleet, *model.JobStatus){
		"It has not run yet": func(_ *fakeFleet, j *model.JobStatus) { j.Job.Name = "backup" },
		"Resume now": func(_ *fakeFleet, j *model.JobStatus) {
			j.Paused = &model.Window{Scope: model.ScopeJob, Name: "backup", Pause: true}
		},
		"In <a href=\"/ui/maintenance\">maintenance": func(f *fakeFleet, _ *model.JobStatus) {
			f.AddWindow(model.Window{Scope: model.ScopeGroup, Name: "main"})
		},
		"It is running.": func(f *fakeFleet, _ *model.JobStatus) { f.addRun("backup", f.ago(time.Minute), "s") },
		"a disk is ordered": func(_ *fakeFleet, j *model.JobStatus) {
			j.Known = &model.KnownFailure{Remark: "a disk is ordered"}
		},
		"<dd>up to twice, 5 min later, on the machines that failed<": func(_ *fakeFleet, j *model.JobStatus) {
			j.Job.Retry = model.Retry{Times: 2, Delay: 5 * time.Minute}
		},
		"<dt>Shell</dt><dd>pwsh": func(_ *fakeFleet, j *model.JobStatus) { j.Job.Shell = model.ShellPwsh },
		"no further batch starts": func(_ *fakeFleet, j *model.JobStatus) {
			j.Job.StopAfterFailures = model.MachineLimit{Machines: 5}
			j.Job.Splay = 10 * time.Minute
			j.Job.OverlapScope = model.OverlapMachine
		},
		">ops</a>, starting with the 3rd failure in a row": func(_ *fakeFleet, j *model.JobStatus) {
			j.Job.Notify = []string{"ops"}
			j.Job.NotifyAfter = 3
			j.Job.FinishWithin = 3 * time.Hour
		},
		`is sent to <a href="/ui/notifications">reports</a>`: func(_ *fakeFleet, j *model.JobStatus) {
			j.Job.NotifyOutput = []string{"reports"}
		},
		"https://hc.example/… is called": func(_ *fakeFleet, j *model.JobStatus) {
			j.Job.HeartbeatURL = "https://hc.example/secret"
		},
		"heartbeat_url: https://hc.example/…": func(_ *fakeFleet, j *model.JobStatus) {
			j.Job.AsWritten = []byte(`{"heartbeat_url": "https://hc.example/secret", "command": "true"}`)
		},
		"Not retried: the next start came first.": func(f *fakeFleet, _ *model.JobStatus) {
			f.addRun("backup", f.ago(time.Hour), "x", func(r *model.Run) {
				r.Attempt = &model.Attempt{DropReason: "the next start came first"}
			})
		},
		"Tried twice: earlier at": func(f *fakeFleet, _ *model.JobStatus) {
			f.addRetriedRun()
		},
	} {
		f := &fakeFleet{Node: apitest.New()}
		f.AddJob("backup", func(j *model.JobStatus) {
			if want != "It has not run yet" {
				f.addRun("backup", f.ago(5*time.Hour), "ox")
			}
			change(f, j)
		})
		h := newHandler(t, f)
		for _, path := range []string{"/ui/jobs/backup", "/ui/jobs", "/ui/"} {
			w := get(t, h, path)
			if w.Code != http.StatusOK || (path == "/ui/jobs/backup" && !strings.Contains(w.Body.String(), want)) ||
				strings.Contains(w.Body.String(), "secret") {
				t.Errorf("%s: status = %d, want 200 with %q and no secret", path, w.Code, want)
			}
		}
	}
}

// addRetriedRun adds a failed run and its retry, and returns the retry.
func (f *fakeFleet) addRetriedRun() *model.Run {
	first := f.addRun("backup", f.ago(2*time.Hour), "oox", func(r *model.Run) {
		r.Attempt = &model.Attempt{First: r.ID, Next: fmt.Sprint("backup_", f.ago(time.Hour).Unix())}
	})
	return f.addRun("backup", f.ago(time.Hour), "x", func(r *model.Run) {
		r.Cause = model.CauseRetry
		r.Parent = first.ID
		r.Attempt = &model.Attempt{Number: 1, First: first.ID, EarlierCounts: model.Counts{model.OK: 2}}
	})
}

func TestRunPageRendersEveryState(t *testing.T) {
	for want, outcomes := range map[string]string{
		"backup failed on 2 of 4 machines":                                  "ooxx",
		"backup failed on web-001<":                                         "x",
		"Start again on web-002 …":                                          "ox",
		"backup succeeded on web-001<":                                      "o",
		"backup succeeded on both machines":                                 "oo",
		"backup succeeded on all 7 machines":                                "ooooooo",
		"backup succeeded on 6 of 7 machines":                               "oooooom",
		"backup is looking for its machines":                                "",
		"backup is running on web-001<":                                     "s",
		"backup is running on 3 of 6 machines":                              "osssww",
		"backup is waiting to start on 2 of 3 machines":                     "oww",
		"backup failed on 1 of 2 machines, 1 is":                            "xs",
		"backup was not started on 1 of 2 machines":                         "on",
		"backup failed on 1 of 2 machines, 1 not started":                   "xn",
		"the 2 machines where it failed or was killed: web-002 and web-003": "oxk",
	} {
		f := &fakeFleet{Node: apitest.New()}
		f.AddJob("backup", nil)
		r := f.addRun("backup", f.ago(time.Hour), outcomes, func(r *model.Run) {
			r.Note = "a note"
			r.Text = "a text"
			r.Parent = "run-0"
		})
		f.assertRunPageContains(t, r, want)
	}
	for want, addRun := range map[string]func(*fakeFleet) *model.Run{
		"backup matched no machine": func(f *fakeFleet) *model.Run {
			r := f.addRun("backup", f.ago(time.Hour), "")
			f.EndRun(r.Num, model.RunNoTargets, "nothing matched")
			return r
		},
		"backup could not be started": func(f *fakeFleet) *model.Run {
			r := f.addRun("backup", f.ago(time.Hour), "")
			f.EndRun(r.Num, model.RunLaunchFailed, "no master answers")
			return r
		},
		"backup was killed by ops": func(f *fakeFleet) *model.Run {
			return f.addRun("backup", f.ago(time.Hour), "kk", func(r *model.Run) { r.KilledBy = "ops" })
		},
		"This replaces the planned retry": func(f *fakeFleet) *model.Run {
			return f.addRun("backup", f.ago(time.Hour), "x", func(r *model.Run) {
				r.Attempt = &model.Attempt{First: r.ID, RetryMillis: f.ago(-time.Minute).UnixMilli()}
			})
		},
		"2 of 3 machines are ok so far": (*fakeFleet).addRetriedRun,
	} {
		f := &fakeFleet{Node: apitest.New()}
		f.AddJob("backup", nil)
		f.assertRunPageContains(t, addRun(f), want)
	}
}

// assertRunPageContains checks that the page of r contains want.
func (f *fakeFleet) assertRunPageContains(t *testing.T, r *model.Run, want string) {
	t.Helper()
	w := get(t, newHandler(t, f), "/ui/runs/"+r.ID)
	if w.Code != http.StatusOK || !strings.Contains(w.Body.String(), want) {
		t.Errorf("status = %d, want 200 and a page containing %q", w.Code, want)
	}
}

// The page shows who pushed the configuration, that the files are ignored, and how to switch back to them.
func TestClusterPageShowsPushedConfiguration(t *testing.T) {
	f := newSampleFleet()
	if _, err := f.PushConfig(t.Context(), model.Actor{Name: "mira"}, api.ConfigPush{From: 7}); err != nil {
		t.Fatal(err)
	}
	page := get(t, newHandler(t, f), "/ui/cluster").Body.String()
	for _, want := range []string{
		"pushed by mira", "spctl config source files", "1 warning about the files of", "from the pushed ones: sp-2<",
	} {
		if !strings.Contains(page, want) {
			t.Errorf("the page does not contain %q", want)
		}
	}
}

func TestPagesEnforceLimitOnSearchText(t *testing.T) {
	h := newHandler(t, &fakeFleet{Node: apitest.New()})
	for _, path := range []string{"/ui/jobs", "/ui/machines", "/ui/timeline", "/ui/tonight"} {
		if w := get(t, h, path+"?q="+strings.Repeat("a", 1001)); w.Code != http.StatusBadRequest {
			t.Errorf("%s: status = %d, want 400", path, w.Code)
		}
	}
}

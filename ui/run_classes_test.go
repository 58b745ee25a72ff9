package ui

import (
	"html"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/apitest"
	"github.com/syscollective/saltpeter/internal/model"
)

// addEndedRun adds a run that ends in state after a minute. outcomes is as in addRun.
func (f *fakeFleet) addEndedRun(
	job string, started time.Time, outcomes string, state model.RunState, text string,
) *model.Run {
	r := f.addRun(job, started, outcomes)
	f.UpdateRun(r.Num, func(r *model.Run) {
		r.State = state
		r.Text = text
		r.EndedMillis = started.Add(time.Minute).UnixMilli()
		if state == model.RunKilled {
			r.KilledBy = "mira"
		}
	})
	return r
}

func TestPagesClassifyRunsAlike(t *testing.T) {
	type want struct {
		timeline, sparkline, bar, chart string
		isUnsuccessful                  bool
	}
	failed := want{"3 starts failed", "3 failed", "bad", "below the line: 3 failed", true}
	for name, test := range map[string]struct {
		outcomes string
		state    model.RunState
		cause    string
		want
	}{
		"ok": {"o", model.RunOK, "tick",
			want{"3 starts succeeded", "3 ok", "ok", "3 runs, 0 failed", false}},
		"failed":        {"x", model.RunFailed, "tick", failed},
		"launch failed": {"", model.RunLaunchFailed, "tick", failed},
		"no match":      {"", model.RunNoTargets, "tick", failed},
		"killed": {"k", model.RunKilled, "tick",
			want{"3 were killed", "3 killed", "killed", ">3 killed<", true}},
		"maintenance": {"m", model.RunNoTargets, "tick",
			want{"3 starts were skipped", "3 did not start", "skip", ">3 skipped<", false}},
		"all machines busy": {"b", model.RunNoTargets, "tick",
			want{"3 starts were skipped", "3 did not start", "skip", ">3 skipped<", false}},
		"empty catch-up": {"", model.RunNoTargets, model.CauseCatchUp,
			want{"nothing ran", "3 did not start", "skip", "0 runs, 0 failed", false}},
	} {
		t.Run(name, func(t *testing.T) {
			f := &fakeFleet{Node: apitest.New()}
			f.AddJob("backup", nil)
			for i := range 3 {
				r := f.addEndedRun("backup", f.ago(time.Duration(30-5*i)*time.Minute), test.outcomes, test.state, "why")
				f.UpdateRun(r.Num, func(r *model.Run) { r.Cause = test.cause })
			}
			h := newHandler(t, f)
			timeline := assertPageContains(t, h, "/ui/timeline", test.timeline)
			if test.state != model.RunOK {
				assertPageContains(t, h, "/ui/timeline", "0 starts succeeded")
				assertOmits(t, timeline, "had no failure")
			}
			assertPageContains(t, h, "/ui/jobs", "last 3 starts: "+test.sparkline+`"`)
			job := assertPageContains(t, h, "/ui/jobs/backup", `tabindex="-1" class="`+test.bar+`"`)
			if test.bar == "bad" && !strings.Contains(job, "three times</span> in a row") {
				t.Error("the job page does not collapse the failures into a series")
			}
			assertPageContains(t, h, "/ui/", test.chart)
			headline := "No run matches"
			if test.isUnsuccessful {
				headline = "3 runs"
			}
			assertPageContains(t, h, "/ui/runs?state=unsuccessful", "data-still>"+headline+"<")
			hasNote := strings.Contains(assertPageContains(t, h, "/ui/runs?state=failed"), "see all unsuccessful runs")
			if wantNote := test.isUnsuccessful && test.state != model.RunFailed; hasNote != wantNote {
				t.Errorf("state=failed has a note: %t, want %t", hasNote, wantNote)
			}
		})
	}
}

func TestRunsBlockedByMaintenanceAreListedAsSkipped(t *testing.T) {
	f := &fakeFleet{Node: apitest.New()}
	f.AddJob("backup", nil)
	for _, hours := range []time.Duration{30, 3, 2} {
		f.addEndedRun("backup", f.ago(hours*time.Hour), "m", model.RunNoTargets, "")
	}
	h := newHandler(t, f)
	assertInOrder(t, assertPageContains(t, h, "/ui/"), `id="skipped"`, ">backup</a> <small>2 starts,", "Ran nowhere")
	assertInOrder(t, assertPageContains(t, h, "/ui/timeline"), "Skipped starts", "2 starts: ", "ran nowhere",
		`id="lanes"`, `class="skip"`)
	assertPageContains(t, h, "/ui/jobs/backup", `y="76.0" width="16" height="8.0"`)

	for i := range 1501 {
		f.addEndedRun("backup", f.ago(time.Hour-time.Duration(i)*time.Second), "m", model.RunNoTargets, "")
	}
	assertPageContains(t, newHandler(t, f), "/ui/", "<small>at least 1,500 starts,")
}

// The overview reads 1,500 runs without machines for each job. Here the last of those has failed.
func TestSkippedCountIsLowerBoundWhenLastReadRunFailed(t *testing.T) {
	f := &fakeFleet{Node: apitest.New()}
	f.AddJob("backup", nil)
	f.addEndedRun("backup", f.ago(3*time.Hour), "m", model.RunNoTargets, "")
	f.EndRun(f.AddRun("backup", f.ago(2*time.Hour)).Num, model.RunNoTargets, "no machine matched")
	for i := range 1499 {
		f.addEndedRun("backup", f.ago(time.Hour-time.Duration(i)*time.Second), "m", model.RunNoTargets, "")
	}
	assertPageContains(t, newHandler(t, f), "/ui/", "<small>at least 1,499 starts,")
}

func TestLastNightLinkListsEveryKindOfFailure(t *testing.T) {
	synctest.Test(t, testLastNightLinkListsEveryKindOfFailure)
}

func testLastNightLinkListsEveryKindOfFailure(t *testing.T) {
	f := &fakeFleet{Node: apitest.New()}
	for _, job := range []string{"long", "nomatch", "nosalt", "stopped", "halted", "blocked", "retried"} {
		f.AddJob(job, nil)
	}
	evening, _ := (&page{zone: time.UTC, now: f.Now().UTC()}).lastNight()
	night := evening.Add(time.Hour)
	long := f.addEndedRun("long", evening.Add(-time.Hour), "x", model.RunFailed, "")
	f.UpdateRun(long.Num, func(r *model.Run) { r.EndedMillis = night.UnixMilli() })
	f.addEndedRun("nomatch", night, "", model.RunNoTargets, "no machine matches dbb-*")
	f.addEndedRun("nosalt", night, "", model.RunLaunchFailed, "no connection to the master")
	f.AppendOutput(f.addEndedRun("stopped", night, "xk", model.RunKilled, "").Num, 0, []byte("disk full\n"))
	f.addEndedRun("halted", night, "k", model.RunKilled, "")
	f.addEndedRun("blocked", night, "m", model.RunNoTargets, "under maintenance")
	first := f.addEndedRun("retried", night, "x", model.RunFailed, "")
	retry := f.addRun("retried", night.Add(time.Hour), "o")
	f.UpdateRun(first.Num, func(r *model.Run) { r.Attempt = &model.Attempt{First: first.ID, Next: retry.ID} })
	h := newHandler(t, f)
	link := regexp.MustCompile(`href="([^"]*)">What failed last night`).FindStringSubmatch(
		assertPageContains(t, h, "/ui/"))
	body := assertPageContains(t, h, html.UnescapeString(link[1]), "4 starts failed, and 1 was skipped", "1 was killed")
	failures, rest, _ := strings.Cut(body, `id="retried"`)
	assertInOrder(t, rest, ">retried</a>", "Skipped starts", ">blocked</a>")
	for _, want := range []string{">long</a>", "no machine matches dbb-*", "no connection to the master", "disk full"} {
		assertInOrder(t, failures, "Failed starts", want)
	}
	assertOmits(t, failures, ">blocked</a>", ">retried</a>", "0 machines")
}

func TestPagesCountSkippedMachines(t *testing.T) {
	for outcomes, state := range map[string]model.RunState{"omm": model.RunOK, "xmm": model.RunFailed} {
		f := &fakeFleet{Node: apitest.New()}
		f.AddJob("rollout", nil)
		r := f.addEndedRun("rollout", f.ago(time.Hour), outcomes, state, "")
		h := newHandler(t, f)
		for _, path := range []string{"/ui/runs", "/ui/runs/" + r.ID, "/ui/jobs/rollout"} {
			assertPageContains(t, h, path, "1 of 3 machines, 2 skipped")
		}
		assertPageContains(t, h, "/ui/jobs", " of 3, 2 skipped")
	}
}

func TestDroppedRunsAreListedWithTheirOwnText(t *testing.T) {
	f := &fakeFleet{Node: apitest.New()}
	f.AddJob("backup", nil)
	f.addEndedRun("backup", f.ago(2*time.Hour), "m", model.RunNoTargets, "paused by mira")
	f.addEndedRun("backup", f.ago(time.Hour), "m", model.RunNoTargets, "the job was removed")
	h := newHandler(t, f)
	for _, path := range []string{"/ui/", "/ui/timeline"} {
		body := assertPageContains(t, h, path, "nowhere: paused by mira", "nowhere: the job was removed")
		assertOmits(t, body, "in maintenance", ">maintenance<")
	}
	assertOmits(t, assertPageContains(t, h, "/ui/jobs/backup"), ">maintenance<")
}

func TestJobThatPicksOneMachineHasOthers(t *testing.T) {
	f := &fakeFleet{Node: apitest.New()}
	f.AddJob("backup", func(s *model.JobStatus) { s.Job.NumberOfTargets = 1 })
	f.addEndedRun("backup", f.ago(time.Hour), "x", model.RunFailed, "")
	h := newHandler(t, f)
	for _, path := range []string{"/ui/", "/ui/jobs/backup"} {
		assertOmits(t, assertPageContains(t, h, path, "on 1 machine"), "only machine")
	}
}

func TestTimeRangeHasOnePrecision(t *testing.T) {
	start := time.Date(2026, 11, 23, 11, 50, 0, 0, time.UTC)
	p := &page{zone: time.UTC, now: start}
	for want, offsets := range map[string][2]time.Duration{
		"11:50:05 to 11:50:35": {5 * time.Second, 35 * time.Second},
		"11:50:00 to 11:50:35": {0, 35 * time.Second},
		"11:50 to 11:51":       {5 * time.Second, time.Minute + time.Millisecond},
	} {
		if got := p.TimeRange(api.TimeOf(start.Add(offsets[0])), api.TimeOf(start.Add(offsets[1]))); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestHeadlineOfRetryThatInheritedItsFailure(t *testing.T) {
	f := &fakeFleet{Node: apitest.New()}
	f.AddJob("backup", nil)
	r := f.addEndedRun("backup", f.ago(time.Hour), "o", model.RunFailed, "1 of 2 machines ok, after a retry")
	assertPageContains(t, newHandler(t, f), "/ui/runs/"+r.ID, "a machine that failed earlier was not retried")
}

package ui

import (
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/api/apitest"
	"github.com/syscollective/saltpeter/internal/model"
)

// plannedID is the ID of the start that planDeploy plans for Tuesday 02:00 UTC.
const plannedID = "deploy_1795485600"

func newManualJobFleet() *fakeFleet {
	f := &fakeFleet{Node: apitest.New()}
	f.AddJob("deploy", func(s *model.JobStatus) {
		s.Job.Schedule.Year = "2020"
		s.Job.Parameters = map[string]string{"VERSION": ".*"}
	})
	return f
}

// planDeploy submits the Start form with a time, and with the given fields as pairs of name and value.
func planDeploy(t *testing.T, f *fakeFleet, fields ...string) {
	t.Helper()
	form := url.Values{"at": {"02:00"}, "set-VERSION": {"<i>1.4"}, "note": {"<b>hotfix"}}
	for i := 0; i < len(fields); i += 2 {
		form.Set(fields[i], fields[i+1])
	}
	w := post(newHandler(t, f), "/ui/jobs/deploy/start", form)
	if got := w.Header().Get("Location"); got != "/ui/runs/"+plannedID {
		t.Fatalf("status %d, redirect to %q, want the planned start's page\n%s", w.Code, got, w.Body)
	}
}

func TestPlannedStartIsShownWithUpcomingStarts(t *testing.T) {
	f := newManualJobFleet()
	f.AddWindow(model.Window{Scope: model.ScopeMachine, Name: "web2"})
	planDeploy(t, f, "on", "some", "machines", "web1 web2")
	h := newHandler(t, f)
	for _, path := range []string{"/ui/runs/" + plannedID, "/ui/jobs/deploy", "/ui/tonight", "/ui/"} {
		assertPageContains(t, h, path, "by anonymous", "web2", "VERSION=&lt;i&gt;1.4", "“&lt;b&gt;hotfix”")
	}
	assertPageContains(t, h, "/ui/runs/"+plannedID, "<h1>Planned for Tue 24 Nov 02:00 UTC", "because of maintenance")
	assertOmits(t, assertPageContains(t, h, "/ui/jobs/deploy", plannedID+`#kill">Cancel`, "in the time zone UTC"),
		"No start is scheduled")
	assertPageContains(t, h, "/ui/tonight", "1 job starts before")
	assertPageContains(t, h, "/ui/jobs", "Tue 02:00", "<small>planned")
	assertPageContains(t, h, "/ui/goto?q="+plannedID, "planned for Tue 02:00")
	assertPageContains(t, h, "/ui/maintenance?scope=all&for=1d", "first deploy at")
	assertOmits(t, assertPageContains(t, h, "/ui/maintenance?scope=all&for=1h"), "first deploy at")
}

func TestPlannedStartPageShowsWhatBecameOfIt(t *testing.T) {
	for want, change := range map[string]func(*fakeFleet){
		"without a run: canceled by anonymous": func(f *fakeFleet) {
			post(newHandler(t, f), "/ui/runs/"+plannedID+"/kill", nil)
		},
		"without a run: &lt;no leader": func(f *fakeFleet) { f.SkipPlannedStart(plannedID, "<no leader") },
		"</time>, started at":          func(f *fakeFleet) { f.RunPlannedStart(plannedID) },
	} {
		f := newManualJobFleet()
		planDeploy(t, f)
		change(f)
		assertOmits(t, assertPageContains(t, newHandler(t, f), "/ui/runs/"+plannedID, want), "Cancel the start")
	}
}

func TestRemovedJobKeepsItsPlannedStartsOnPages(t *testing.T) {
	f := newManualJobFleet()
	planDeploy(t, f)
	f.RemoveJob("deploy")
	h := newHandler(t, f)
	assertPageContains(t, h, "/ui/jobs/deploy", "<h1>deploy was removed", plannedID+"#kill")
	assertPageContains(t, h, "/ui/runs/"+plannedID, "the job was removed", "Cancel the start")
	assertPageContains(t, h, "/ui/tonight?q=depl", plannedID, "skipped: changed")
	assertOmits(t, assertPageContains(t, h, "/ui/tonight?q=other"), plannedID)
}

func TestTonightPredictsPlannedStarts(t *testing.T) {
	schedule := func(hour, minute string) func(*fakeFleet) {
		return func(f *fakeFleet) {
			f.AddJob("deploy", func(s *model.JobStatus) {
				s.Job.Schedule.Hour = hour
				s.Job.Schedule.Min = minute
				s.Job.Parameters = map[string]string{"VERSION": ".*"}
			})
			f.addSuccessfulRun("deploy", 6*time.Hour, time.Hour)
		}
	}
	window := func(isPause bool) func(*fakeFleet) {
		return func(f *fakeFleet) {
			f.AddWindow(model.Window{Scope: model.ScopeJob, Name: "deploy", Pause: isPause})
		}
	}
	for _, test := range []struct {
		name, wantSkip string
		change         func(*fakeFleet)
	}{
		{"paused", "", window(true)},
		{"in maintenance", "skipped: maintenance", window(false)},
		{"during a scheduled run", "skipped: overlap", schedule("1", "30")},
		{"of a frequent job", "", schedule("*", "*/5")},
	} {
		f := newManualJobFleet()
		planDeploy(t, f)
		test.change(f)
		page := assertPageContains(t, newHandler(t, f), "/ui/tonight", "planned by anonymous", test.wantSkip)
		if test.wantSkip == "" && strings.Contains(page, "skipped: ") {
			t.Errorf("%s: the start is shown as skipped", test.name)
		}
	}
}

func TestStartFormRejectsInvalidTime(t *testing.T) {
	for _, text := range []string{"soon", " ", "2026-01-01", "2027-10-31 02:30 Europe/Zurich"} {
		f := newManualJobFleet()
		w := post(newHandler(t, f), "/ui/jobs/deploy/start", url.Values{"at": {text}, "set-VERSION": {"1"}})
		if w.Code != http.StatusBadRequest || !strings.Contains(w.Body.String(), `name="at" value="`+text) {
			t.Errorf("at=%q: status = %d, want 400 with the time kept in the form", text, w.Code)
		}
		if job, _ := must(f.Read(t.Context(), true)).Job("deploy"); job.LastRun != nil {
			t.Errorf("at=%q: started a run", text)
		}
	}
}

func TestActivityListsPlanningAndCancelingOfStart(t *testing.T) {
	f := newManualJobFleet()
	f.AddEvents(model.Event{
		Type: model.EventStartPlanned, Millis: f.Now().UnixMilli(), Job: "deploy", Actor: "mira",
	})
	assertPageContains(t, newHandler(t, f), "/ui/activity?kind=start", "planned a start of")
	f.AddEvents(model.Event{
		Type: model.EventStartDropped, Millis: f.Now().UnixMilli(), Job: "deploy", Actor: "mira", Name: "tom",
	})
	assertPageContains(t, newHandler(t, f), "/ui/activity?kind=kill", "tom", "canceled a planned start of")
}

func TestPagesShowCatchingUp(t *testing.T) {
	f := &fakeFleet{Node: apitest.New()}
	f.AddJob("update", func(s *model.JobStatus) { s.Job.CatchUp = 20 * time.Hour })
	var machines []string
	for i := range 1200 {
		machines = append(machines, fmt.Sprintf("desk-%04d", i))
	}
	scheduled := f.AddRunAwaitingMachines("update", machines...)
	catchUp := f.AddCatchUpRun(scheduled, "desk-back")
	h := newHandler(t, f)
	path := "/ui/runs/" + scheduled.ID
	assertPageContains(t, h, "/ui/jobs/update", "1,200 machines to catch up", "back within 20 h", ", catching up")
	assertOmits(t, assertPageContains(t, h, path, "Stop waiting for 1,200 machines", "/ui/runs/"+catchUp.ID),
		"desk-0200")
	assertOmits(t, assertPageContains(t, h, "/ui/runs/"+catchUp.ID, `to catch up on <a href="`+path), "rerun of")

	post(h, path+"/kill", nil)
	h = newHandler(t, f)
	assertOmits(t, assertPageContains(t, h, path, "Further attempts were canceled by"), "Stop waiting", "Killed")
	assertOmits(t, assertPageContains(t, h, "/ui/runs", ">catch-up<"), ", killed by")
	assertPageContains(t, h, "/ui/activity", "canceled further attempts of")
}

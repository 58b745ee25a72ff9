package ui

import (
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
)

func withMachines(machines ...string) func(*model.Run) {
	return func(r *model.Run) { r.Machines = machines }
}

func TestStartFormRejectsNamesWithAnotherChoice(t *testing.T) {
	for _, choice := range []string{"all", "failed", "alike", "", "typo"} {
		f := newSampleFleet()
		f.AddJob("deploy", nil)
		last := f.addRun("deploy", f.ago(time.Hour), "oxo")
		form := url.Values{"on": {choice}, "machines": {"web-003"}, "parent": {last.ID}, "like": {"web-002"}}
		w := post(newHandler(t, f), "/ui/jobs/deploy/start", form)
		if w.Code != http.StatusBadRequest || !strings.Contains(w.Body.String(), ">web-003</textarea>") {
			t.Errorf("on=%s: status = %d, want 400 with the names kept in the form", choice, w.Code)
		}
		if job, _ := must(f.Read(t.Context(), true)).Job("deploy"); job.LastRun.ID != last.ID {
			t.Errorf("on=%s: started run %s, want no new run", choice, job.LastRun.ID)
		}
	}
}

func TestStartDialogCountsAllMachinesFromFullRun(t *testing.T) {
	f := newSampleFleet()
	f.AddJob("deploy", nil)
	f.addRun("deploy", f.ago(3*time.Hour), "x", withMachines("web-001"))
	assertOmits(t, assertPageContains(t, newHandler(t, f), "/ui/jobs/deploy", "Start on all its machines"),
		"1 last time", "its only machine")

	f.addRun("deploy", f.ago(2*time.Hour), "xxo")
	f.addRun("deploy", f.ago(time.Hour), "x", withMachines("web-001"))
	page := assertPageContains(t, newHandler(t, f), "/ui/jobs/deploy", "all its machines (3 last time)",
		`"on-all">Start on 3 machines<`,
		"the machine that failed last time: web-001<", `"on-failed">Start on 1 machine<`)
	assertOmits(t, page, "its only machine")
}

func TestMaintenanceFormRejectsNamesWithScopeAll(t *testing.T) {
	h := newHandler(t, newSampleFleet())
	const want = "Names are entered, but “Everything” is chosen"
	assertOmits(t, assertPageContains(t, h, "/ui/maintenance?scope=all&name=db07&for=2h", want, `value="db07"`),
		"Begin maintenance")
	w := post(h, "/ui/maintenance/begin", url.Values{"scope": {"all"}, "name": {"db07"}, "for": {"2h"}})
	if w.Code != http.StatusBadRequest {
		t.Errorf("status = %d, want 400", w.Code)
	}
}

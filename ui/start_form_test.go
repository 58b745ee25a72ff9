package ui

import (
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/syscollective/saltpeter"
)

func onlyOn(machines ...string) func(*saltpeter.Run) {
	return func(r *saltpeter.Run) { r.Machines = machines }
}

func TestStartRefusesNamesWithAnotherChoice(t *testing.T) {
	for _, on := range []string{"all", "failed", "alike", "", "typo"} {
		f := newFleet()
		f.AddJob("deploy", nil)
		last := f.run("deploy", f.ago(time.Hour), "oxo")
		form := url.Values{"on": {on}, "machines": {"web-003"}, "parent": {last.ID}, "like": {"web-002"}}
		w := post(serve(t, f), "/ui/jobs/deploy/start", form)
		if w.Code != http.StatusBadRequest || !strings.Contains(w.Body.String(), ">web-003</textarea>") {
			t.Errorf("on=%s: status %d, or the names were lost", on, w.Code)
		}
		if job, _ := must(f.Read(t.Context(), true)).Job("deploy"); job.LastRun.ID != last.ID {
			t.Errorf("on=%s: started %s", on, job.LastRun.ID)
		}
	}
}

func TestStartDialogCountsAllMachinesFromFullRun(t *testing.T) {
	f := newFleet()
	f.AddJob("deploy", nil)
	f.run("deploy", f.ago(3*time.Hour), "x", onlyOn("web-001"))
	omits(t, has(t, serve(t, f), "/ui/jobs/deploy", "Start on all its machines"), "1 last time", "its only machine")

	f.run("deploy", f.ago(2*time.Hour), "xxo")
	f.run("deploy", f.ago(time.Hour), "x", onlyOn("web-001"))
	page := has(t, serve(t, f), "/ui/jobs/deploy", "all its machines (3 last time)", `"on-all">Start on 3 machines<`,
		"the machine that failed last time: web-001<", `"on-failed">Start on 1 machine<`)
	omits(t, page, "its only machine")
}

func TestMaintenanceRefusesNamesWithEverything(t *testing.T) {
	h := serve(t, newFleet())
	const want = "Names are entered, but “Everything” is chosen"
	omits(t, has(t, h, "/ui/maintenance?scope=all&name=db07&for=2h", want, `value="db07"`), "Begin maintenance")
	w := post(h, "/ui/maintenance/begin", url.Values{"scope": {"all"}, "name": {"db07"}, "for": {"2h"}})
	if w.Code != http.StatusBadRequest {
		t.Errorf("status %d", w.Code)
	}
}

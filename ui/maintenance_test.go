package ui

import (
	"html"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/model"
)

func TestParseMaintenancePeriod(t *testing.T) {
	now := time.Date(2026, 12, 22, 23, 0, 0, 500_000, time.UTC)
	format := func(at api.Time) string {
		if at == 0 {
			return "-"
		}
		return at.Time().Format("Mon 15:04")
	}
	for _, test := range []struct{ from, end, want string }{
		{"", "2h", "- Wed 01:00"},
		{"now", "6am", "- Wed 06:00"},
		{"", "06:00 tomorrow", "- Wed 06:00"},
		{"22:00", "06:00", "- Wed 06:00"}, // the night has begun
		{"22:00", "2h", "Wed 22:00 Thu 00:00"},
		{"sat 10pm", "06:00", "Sat 22:00 Sun 06:00"},
		{"sat 22:00", "mon 06:00", "Sat 22:00 Mon 06:00"},
		{"2026-12-24 22:00 Asia/Tokyo", "23:00", "Thu 13:00 Thu 14:00"},
		{"tomorrow 08:00", "forever", "Wed 08:00 -"},
		{"today 08:00", "2h", "- Wed 01:00"},
		{"soon", "2h", "error"},
		{"2026-12-25 08:00", "2026-12-24 08:00", "error"},
		{"", "yesterday 08:00", "error"},
		{"22:00", "6", "error"},
	} {
		got := "error"
		if period, err := parseMaintenancePeriod(test.from, test.end, now, time.UTC); err == nil {
			got = format(period.From) + " " + format(period.Until)
		}
		if got != test.want {
			t.Errorf("from %q until %q = %s, want %s", test.from, test.end, got, test.want)
		}
	}
}

func TestMaintenanceFormPlansWindow(t *testing.T) {
	f := newNightlyFleet()
	form := url.Values{"scope": {"job"}, "name": {"poll"}, "from": {"22:00"}, "for": {"1h"}}
	assertPageContains(t, newHandler(t, f), "/ui/maintenance?"+form.Encode(), "12 starts will be skipped",
		"It begins on Mon 23 Nov 22:00 UTC and ends on Mon 23 Nov 23:00 UTC.", "Plan maintenance")
	if w := post(newHandler(t, f), "/ui/maintenance/begin", form); w.Code != http.StatusSeeOther {
		t.Fatalf("status = %d, want 303: %s", w.Code, w.Body)
	}
	assertPageContains(t, newHandler(t, f), "/ui/maintenance", "<h1>Nothing is paused or in maintenance</h1>",
		`Begins <time datetime="2026-11-23T22:00:00Z"`, "Cancel …", "It has not begun")
}

func TestMaintenanceButtonsRespectGroupsOfRole(t *testing.T) {
	disabledPattern := regexp.MustCompile(`(?s)/begin" disabled .*You may act only on db`)
	endDisabledPattern := regexp.MustCompile(`(?s)You may act only on db.*"end-0" disabled`)
	for _, test := range []struct {
		scope   model.Scope
		name    string
		allowed bool
	}{
		{model.ScopeGroup, "db", true},
		{model.ScopeJob, "dump", true},
		{model.ScopeGroup, "main", false},
		{model.ScopeGroup, "db, main", false},
		{model.ScopeGroup, "d*", false},
		{model.ScopeJob, "poll", false},
		{model.ScopeJob, "du*", false},
		{model.ScopeMachine, "web-001", false},
		{model.ScopeAll, "", false},
	} {
		f := newNightlyFleet()
		f.AddJob("dump", func(j *model.JobStatus) { j.Job.Group = "db" })
		f.AddWindow(model.Window{Scope: test.scope, Name: test.name, FromMillis: f.ago(time.Hour).UnixMilli()})
		token := f.createToken(t, model.RoleOperator, "db")
		path := buildURL("/ui/maintenance", "scope", test.scope.String(), "name", test.name, "for", "2h")
		page := get(t, newHandler(t, f), path, "Authorization", token).Body.String()
		assertInOrder(t, page, `popovertarget="end-0"`, "/ui/maintenance/begin")
		if disabledPattern.MatchString(page) == test.allowed || endDisabledPattern.MatchString(page) == test.allowed {
			t.Errorf("%s %q: want Begin and End enabled = %t", test.scope, test.name, test.allowed)
		}
	}
}

func (f *fakeFleet) addMachineWindow(name string, until time.Time) {
	f.AddWindow(model.Window{
		Scope: model.ScopeMachine, Name: name, IsPattern: model.IsPattern(name),
		FromMillis: f.ago(time.Hour).UnixMilli(), UntilMillis: until.UnixMilli(),
	})
}

func TestMaintenancePageCountsKnownMachinesOnce(t *testing.T) {
	f := newNightlyFleet()
	f.addRun("dump", f.ago(time.Hour), "ooooo")
	f.AddWindow(model.Window{Scope: model.ScopeGroup, Name: "main", FromMillis: f.ago(time.Hour).UnixMilli()})
	f.addMachineWindow("web-*", f.ago(-time.Hour))
	f.addMachineWindow("web-001", f.ago(-time.Hour))
	assertOmits(t, assertPageContains(t, newHandler(t, f), "/ui/maintenance"), "no known machine")
	f.addMachineWindow("web-1", f.ago(-time.Hour))
	assertPageContains(t, newHandler(t, f), "/ui/maintenance",
		"Also, 5 machines are in maintenance.", "no known machine has that name")
}

func TestMaintenanceFormPreviewsAgainAfterEdit(t *testing.T) {
	previewed := maintenanceDraft{Scope: "job", Name: "poll", For: "2h"}.PreviewFingerprint()
	for field, value := range map[string]string{"scope": "machine", "name": "dump", "from": "22:00", "for": ""} {
		f := newNightlyFleet()
		h := newHandler(t, f)
		form := url.Values{"scope": {"job"}, "name": {"poll"}, "for": {"2h"}, "previewed": {previewed}}
		form.Set(field, value)
		preview := strings.TrimSuffix(post(h, "/ui/maintenance/begin", form).Header().Get("Location"), "#begin")
		page := assertPageContains(t, h, preview, "Nothing has begun")
		assertPageContains(t, newHandler(t, f), "/ui/maintenance", "Maintenance and paused jobs are listed here")

		key := regexp.MustCompile(`name="previewed" value="(.*?)"`).FindStringSubmatch(page)[1]
		form.Set("previewed", html.UnescapeString(key))
		form.Set("anyway", "machine poll")
		form.Set("reason", "typed after the preview")
		post(h, "/ui/maintenance/begin", form)
		assertPageContains(t, newHandler(t, f), "/ui/maintenance", "typed after the preview")
	}
}

func TestGoToLeadsToMaintenanceOfAnyMachine(t *testing.T) {
	h := newHandler(t, newNightlyFleet())
	for query, machine := range map[string]string{
		"web-002": "web-002", "maintenance+web-002": "web-002", "maintenance+web-009": "web-009",
	} {
		link := "/ui/maintenance?name=" + machine + "&scope=machine"
		page := assertPageContains(t, h, "/ui/goto?q="+query)
		if n := strings.Count(page, `href="`+html.EscapeString(link)+`#begin"`); n != 1 {
			t.Errorf("%s: the page has %d links to %s, want 1", query, n, link)
		}
		assertPageContains(t, h, link, `formaction="/ui/maintenance/begin">Begin`)
	}
	assertOmits(t, assertPageContains(t, h, "/ui/goto?q=maintenance+dump"), "scope=machine")
}

func TestUpcomingStartsMarkMachinesInMaintenance(t *testing.T) {
	for _, test := range []struct{ name, note, button string }{
		{"web-001", "skips 1 machine in maintenance", "Start on 1 machine<"},
		{"web-*", "runs nowhere: 2 machines in maintenance", "Start on 0 machines<"},
	} {
		f := newNightlyFleet()
		f.addMachineWindow(test.name, f.ago(-48*time.Hour))
		h := newHandler(t, f)
		assertPageContains(t, h, "/ui/", test.note)
		assertPageContains(t, h, "/ui/tonight", ">"+test.note, "first start "+test.note)
		assertPageContains(t, h, "/ui/jobs/dump", "That start "+test.note, ">"+test.note+"</small>")
		assertPageContains(t, h, "/ui/jobs/dump", test.button, "in maintenance</span> and will be skipped")
	}
}

func TestUpcomingStartsIgnoreMaintenanceThatEndsEarlier(t *testing.T) {
	f := newNightlyFleet()
	f.addMachineWindow("web-*", f.ago(-time.Hour))
	assertOmits(t, assertPageContains(t, newHandler(t, f), "/ui/", `id="next"`), "runs nowhere")
}

func TestMaintenanceBeginsAfterOnlyItsLengthWasEdited(t *testing.T) {
	f := newNightlyFleet()
	previewed := maintenanceDraft{Scope: "job", Name: "poll", For: "2h"}.PreviewFingerprint()
	post(newHandler(t, f), "/ui/maintenance/begin",
		url.Values{"scope": {"job"}, "name": {"poll"}, "for": {"1h"}, "reason": {"shorter"}, "previewed": {previewed}})
	assertPageContains(t, newHandler(t, f), "/ui/maintenance", "shorter", "in 1 h")
}

package ui

import (
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter/api/apitest"
	"github.com/syscollective/saltpeter/internal/model"
)

// The clock of a fakeFleet is set to Monday, 23 November 2026, 07:05 UTC.

// addSuccessfulRun adds a run that succeeded on two machines and took the given length of time.
func (f *fakeFleet) addSuccessfulRun(job string, ago, length time.Duration) {
	r := f.addRun(job, f.ago(ago), "oo")
	f.UpdateRun(r.Num, func(r *model.Run) {
		r.StartedMillis, r.EndedMillis = f.ago(ago).UnixMilli(), f.ago(ago-length).UnixMilli()
	})
}

func newNightlyFleet() *fakeFleet {
	f := &fakeFleet{Node: apitest.New()}
	for name, at := range map[string][2]string{"dump": {"1", "30"}, "index": {"2", "10"}, "poll": {"*", "*/5"}} {
		f.AddJob(name, func(s *model.JobStatus) {
			s.Job.Schedule.Hour = at[0]
			s.Job.Schedule.Min = at[1]
			s.Job.Targets = []string{"web-*"}
			s.Job.Command = "pg_" + name
		})
	}
	f.addSuccessfulRun("dump", 6*time.Hour, time.Hour)
	f.addSuccessfulRun("index", 5*time.Hour, 11*time.Minute)
	f.addSuccessfulRun("poll", time.Hour, 7*time.Minute)
	return f
}

func TestPagesNameFollowersOfPausedJob(t *testing.T) {
	f := newNightlyFleet()
	for name, predecessor := range map[string]string{"verify": "dump", "archive": "verify"} {
		f.AddJob(name, func(s *model.JobStatus) {
			s.Job.Schedule.Year = "2020"
			s.Job.After = predecessor
		})
	}
	h := newHandler(t, f)
	assertInOrder(t, assertPageContains(t, h, "/ui/jobs/dump"), `id="pause"`, "holds up 2 jobs", "verify and archive")
	assertOmits(t, assertPageContains(t, h, "/ui/jobs/archive"), "holds up")
	f.AddWindow(model.Window{Scope: model.ScopeJob, Name: "dump", Pause: true, FromMillis: 1})
	assertInOrder(t, assertPageContains(t, newHandler(t, f), "/ui/tonight"), ">archive</a>", "run: dump is paused")
}

func TestTonightPageShowsPlan(t *testing.T) {
	f := newNightlyFleet()
	f.AddWindow(model.Window{
		Scope:      model.ScopeJob,
		Name:       "index",
		Planned:    true,
		FromMillis: f.ago(-30 * time.Hour).UnixMilli(),
		Reason:     "new disks",
	})
	h := newHandler(t, f)
	assertOmits(t, assertPageContains(t, h, "/ui/tonight", "<h1>3 jobs start before Tue 12:00</h1>",
		"<b>Tue 02:00</b>", "11 min", "1 job starts too often",
		"Takes about 7 min, so it will still be running at its next start. That start will be skipped.",
		"same time on web-001 and 1 more"), "new disks")
	assertPageContains(t, h, "/ui/tonight?from=02:00&to=03:00", "from Tue 02:00 to 03:00</h1>",
		`dump</a> <small>still running`)
	assertPageContains(t, h, "/ui/tonight?date=2026-11-24", "2 jobs start from Tue 18:00 to Wed 12:00",
		"skipped: maintenance", "new disks")
	assertPageContains(t, h, "/ui/tonight?date=2026-11-01", "That time has passed", "/ui/timeline?date=2026-11-01")
	assertPageContains(t, h, "/ui/timeline?date=2026-11-24", "3 jobs start from Tue 00:00 to Wed 00:00")
	assertOmits(t, assertPageContains(t, h, "/ui/jobs/index", "Tue 02:10"), "Wed 02:10")
	assertPageContains(t, h, "/ui/maintenance", "Active and planned", "new disks")
	// It is 02:05 in New York: tonight has begun, and last night isn't over.
	body := get(t, h, "/ui/tonight", "Cookie", "ui_zone=America%2FNew_York").Body.String()
	if !strings.Contains(body, "starts before 12:00</h1>") {
		t.Error("after midnight, tonight does not end at the next noon")
	}
	body = get(t, h, "/ui/timeline?show=night", "Cookie", "ui_zone=America%2FNew_York").Body.String()
	if !strings.Contains(body, "3 starts succeeded") {
		t.Error("after midnight, last night does not show the 3 runs of the night in progress")
	}
	for _, query := range []string{"date=soon", "from=25:00", "to=x", "to=2027-01-01"} {
		if w := get(t, h, "/ui/tonight?"+query); w.Code != http.StatusBadRequest {
			t.Errorf("%s: status = %d, want 400", query, w.Code)
		}
	}
}

func TestJobListSearchesCommandAndMachine(t *testing.T) {
	f := newNightlyFleet()
	f.AddJob("mail", func(s *model.JobStatus) { s.Job.Group, s.Job.Targets = "office", []string{"mail-*"} })
	f.AddJob("grain", func(s *model.JobStatus) { s.Job.TargetType, s.Job.Targets = "grain", []string{"os:Debian"} })
	f.addRun("grain", f.ago(time.Hour), "o")
	h := newHandler(t, f)
	for query, want := range map[string]string{
		"q=pg_dump":      "1 job found",
		"q=WEB-001":      "4 jobs found",
		"q=web-002":      "3 jobs found",
		"q=web-002+poll": "1 job found",
		"q=web-003":      "0 jobs found",
		"group=office":   "1 job in group office",
	} {
		assertPageContains(t, h, "/ui/jobs?"+query, "<h1>"+want+"</h1>")
	}
}

func TestTimelineReportsOmittedRuns(t *testing.T) { synctest.Test(t, testTimelineReportsOmittedRuns) }

func testTimelineReportsOmittedRuns(t *testing.T) {
	f := &fakeFleet{Node: apitest.New()}
	for i := range 210 {
		f.AddJob(fmt.Sprint("j", i), nil)
		f.addRun(fmt.Sprint("j", i), f.ago(20*time.Hour), "x")
	}
	f.AddJob("late", func(s *model.JobStatus) { s.Skipped, s.Job.Schedule.Hour = 1, "0,23" })
	midnight := f.Now().Truncate(24 * time.Hour).Unix()
	f.AddSkips("late", model.Skip{Reason: model.SkipMissed, First: midnight, Last: midnight, Count: 1})
	h := newHandler(t, f)
	assertOmits(t, assertPageContains(t, h, "/ui/timeline?date=2026-11-22", "omit 10 failed runs",
		"The chart leaves out 90 jobs"), "Skipped starts")
	// The script hides every element that has the ID of the connection banner.
	if n := strings.Count(assertPageContains(t, h, "/ui/timeline?date=2026-11-22"), `id="cut"`); n != 1 {
		t.Errorf("%d elements have the ID of the connection banner, want 1", n)
	}
	assertOmits(t, assertPageContains(t, h, "/ui/timeline?date=2026-11-23", "Skipped starts",
		"The chart leaves out 91 jobs"), "omit", "no start")
}

func TestMaintenanceFormAcceptsEndTime(t *testing.T) {
	h := newHandler(t, newNightlyFleet())
	const zurich = "ui_zone=Europe%2FZurich"
	body := get(t, h, "/ui/maintenance?name=web-*&for=tomorrow+06:00", "Cookie", zurich).Body.String()
	for _, want := range []string{
		"It covers 2 machines", "web-001 and web-002", "3 jobs, first poll",
		"It begins now and ends on Tue 24 Nov 06:00 CET",
		"Begin maintenance",
	} {
		if !strings.Contains(body, want) {
			t.Errorf("the preview does not contain %q", want)
		}
	}
	for text, want := range map[string]string{
		"6":               "could be a duration or a time",
		"yesterday 06:00": "is not in the future",
		"soon":            "is not a time",
		"0m":              "is not in the future",
	} {
		assertOmits(t, assertPageContains(t, h, "/ui/maintenance?name=web-*&for="+url.QueryEscape(text), want),
			"Begin maintenance")
	}
	post(h, "/ui/maintenance/begin", url.Values{
		"scope": {"machine"}, "name": {"web-*"}, "for": {"tomorrow 06:00 Europe/Zurich"},
	})
	assertPageContains(t, h, "/api/v1/maintenance", `"until":"2026-11-24T05:00:00.000Z"`)
}

func TestMaintenanceFormWarnsAboutUnmatchedNames(t *testing.T) {
	h := newHandler(t, newNightlyFleet())
	for query, want := range map[string]string{
		"name=wbe-*":             "No known machine matches wbe-*",
		"name=web-01":            "did you mean web-001",
		"name=main":              ">group main</a>?",
		"scope=group&name=mian*": "No group matches mian*",
		"scope=group&name=mian":  "Groups: main",
		"scope=job&name=dump,x*": "No job matches x*",
		"scope=job&name=web-*":   ">machine web-*</a>?",
	} {
		assertOmits(t, assertPageContains(t, h, "/ui/maintenance?"+query, want), "Begin maintenance")
	}
	assertPageContains(t, h, "/ui/maintenance?name=web-*,web-00*", "It covers 2 machines", "Begin maintenance")
	form := url.Values{"scope": {"machine"}, "name": {"wbe-*"}, "for": {"2h"}}
	preview := strings.TrimSuffix(post(h, "/ui/maintenance/begin", form).Header().Get("Location"), "#begin")
	assertPageContains(t, h, preview, "Begin anyway", `name="anyway" value="machine wbe-*"`)
	assertPageContains(t, h, "/api/v1/maintenance", `"items":[]`)
	form.Set("anyway", "machine wbe-*")
	post(h, "/ui/maintenance/begin", form)
	assertPageContains(t, h, "/api/v1/maintenance", `"name":"wbe-*"`)
}

func TestJobPageShowsTrend(t *testing.T) { synctest.Test(t, testJobPageShowsTrend) }

func testJobPageShowsTrend(t *testing.T) {
	f := &fakeFleet{Node: apitest.New()}
	f.AddJob("j", nil)
	for days := 32; days > 0; days-- {
		f.addSuccessfulRun("j", time.Duration(days)*24*time.Hour,
			map[bool]time.Duration{true: 3 * time.Minute, false: 11 * time.Minute}[days > 20])
	}
	for hours := 4; hours > 0; hours-- {
		r := f.addRun("j", f.ago(time.Duration(hours)*time.Hour), strings.Repeat("x", 200))
		f.AppendOutput(r.Num, 0, fmt.Appendf(nil, "locked by process %d\n", 4710+hours))
	}
	assertPageContains(t, newHandler(t, f), "/ui/jobs/j", "Takes 11 min, a month ago 3 min.", "Slower than before",
		"Sun 07:05 <small>24 h ago", "failed 4 times</span> in a row",
		"190 more machines", "and 195 more", `href="/ui/runs?job=j"`)
}

func TestTimelineLinksShowSamePeriodInEveryZone(t *testing.T) {
	f := &fakeFleet{Node: apitest.New()}
	f.AddJob("dump", nil)
	f.addRun("dump", time.Date(2026, 11, 21, 23, 30, 0, 0, time.UTC), "x")
	f.addRun("dump", time.Date(2026, 11, 22, 17, 30, 0, 0, time.UTC), "x")
	h := newHandler(t, f)
	const night = "/ui/timeline?since=2026-11-22T17%3A00%3A00Z&until=2026-11-23T07%3A00%3A00Z"
	const day = "/ui/timeline?date=2026-11-22&zone=Europe%2FZurich"
	page := get(t, h, "/ui/timeline", "Cookie", "ui_zone=Europe%2FZurich").Body.String()
	assertInOrder(t, page, `name="zone" value="Europe/Zurich"`, strings.ReplaceAll(night, "&", "&amp;"))
	for _, test := range []struct{ path, zone, want string }{
		{night, "Europe/Zurich", "Last night 1 start failed"},
		{night, "UTC", "From Sun 17:00 to today 07:00, 1 start failed"},
		{day, "Europe/Zurich", "On 22 November, 2 starts failed"},
		{day, "Asia/Tokyo", "From Sun 08:00 to today 08:00, 2 starts failed"},
	} {
		page := get(t, h, test.path, "Cookie", "ui_zone="+url.QueryEscape(test.zone)).Body.String()
		assertInOrder(t, page, "<h1>"+test.want+"</h1>")
	}
	f.clockOffset = 48 * time.Hour
	assertPageContains(t, newHandler(t, f), night, "From Sun 17:00 to Mon 07:00, 1 start failed")
	for _, query := range []string{
		"date=2026-11-22&zone=Mars", "since=2026-11-22T17:00:00Z", "since=x&until=y",
		"since=2026-11-22T17:00:00Z&until=2026-11-22T17:00:00Z",
		"since=2020-01-01T00:00:00Z&until=2026-01-01T00:00:00Z",
	} {
		if w := get(t, h, "/ui/timeline?"+query); w.Code != http.StatusBadRequest {
			t.Errorf("%s: status = %d, want 400", query, w.Code)
		}
	}
}

func TestTonightExpandsHoursInURL(t *testing.T) {
	f := &fakeFleet{Node: apitest.New()}
	for i := range maxUnfoldedStarts + 1 {
		f.AddJob(fmt.Sprint("j", i), func(s *model.JobStatus) { s.Job.Schedule.Hour = fmt.Sprint(1 + i%2) })
	}
	h := newHandler(t, f)
	assertOmits(t, assertPageContains(t, h, "/ui/tonight", `data-hour="2026-11-24T02:00:00Z"`), " open data-hour")
	page := assertPageContains(t, h, "/ui/tonight?hour=2026-11-24T02:00:00Z", ` open data-hour="2026-11-24T02`)
	assertOmits(t, page, ` open data-hour="2026-11-24T01`)
}

func TestTonightExpectsRecentDurations(t *testing.T) {
	page := assertPageContains(t, newHandler(t, newSlowingFleet()), "/ui/tonight")
	assertInOrder(t, page, ">dump</a>", ">40 min<", ">index</a>", ">7 min<")
}

func TestTimelineShowsKilledRuns(t *testing.T) {
	f := newNightlyFleet()
	killed := f.addRun("dump", f.ago(2*time.Hour), "k")
	f.UpdateRun(killed.Num, func(r *model.Run) { r.State = model.RunKilled })
	assertPageContains(t, newHandler(t, f), "/ui/timeline", "3 starts succeeded", "1 was killed",
		`<a href="/ui/runs/`+killed.ID+`" class="killed"`)
}

func TestTimelineDoesNotCountUnfinishedRunsAsSucceeded(t *testing.T) {
	f := newNightlyFleet()
	f.AddRun("dump", f.ago(time.Minute), "k")
	assertPageContains(t, newHandler(t, f), "/ui/timeline", "3 starts succeeded", "1 is in progress")
}

func TestLongTimelineIsLabeledWithDates(t *testing.T) {
	f := newNightlyFleet()
	f.addFailedRun("dump", time.Hour, "x", "no such table")
	page := assertPageContains(t, newHandler(t, f),
		"/ui/timeline?since=2026-10-25T00:00:00Z&until=2026-11-24T00:00:00Z")
	assertInOrder(t, page, ">25 Oct</text>", ">2 Nov</text>", ">18 Nov</text>")
}

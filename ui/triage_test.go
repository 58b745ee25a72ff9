package ui

import (
	"context"
	"fmt"
	"html"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/apitest"
	"github.com/syscollective/saltpeter/api/summary"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/model/zones"
)

// addFailedRun adds a run whose failed machines print line. A # in line is replaced with the machine's number.
func (f *fakeFleet) addFailedRun(job string, ago time.Duration, outcomes, line string) *model.Run {
	r := f.addRun(job, f.ago(ago), outcomes)
	for i, c := range outcomes {
		if c == 'x' {
			f.AppendOutput(r.Num, i, []byte(strings.ReplaceAll(line, "#", fmt.Sprint(i+1))+"\n"))
		}
	}
	return r
}

// newFailingFleet returns a fleet with a broken machine, two jobs that fail with similar messages, a job that fails on
// many machines, and two old failures, one of which has spread to another machine.
func newFailingFleet() *fakeFleet {
	f := &fakeFleet{Node: apitest.New()}
	for _, name := range []string{"load", "purge", "heartbeat", "fetch-a", "fetch-b", "update", "chronic", "fine"} {
		f.AddJob(name, nil)
	}
	f.addFailedRun("chronic", 50*time.Hour, "xxo", "no licence")
	f.addFailedRun("heartbeat", 49*time.Hour, "xooo", "no pong")
	f.addFailedRun("load", 30*time.Hour, "xoo", "long over")
	f.addRun("load", f.ago(26*time.Hour), "ooo")
	f.addFailedRun("load", 5*time.Hour, "oox", "read-only file system")
	f.addFailedRun("purge", 4*time.Hour, "ooxo", "read-only file system")
	f.addFailedRun("heartbeat", 3*time.Hour, "xoxo", "read-only file system")
	f.addFailedRun("fetch-a", 3*time.Hour, "xx", "mirror timed out after #0 s")
	f.addFailedRun("fetch-b", 2*time.Hour, "ox", "mirror timed out after 7 s")
	f.addFailedRun("update", 2*time.Hour, "xxxxxo", "pid #: checksum mismatch")
	f.addFailedRun("chronic", time.Hour, "xxo", "no licence")
	f.addRun("fine", f.ago(time.Hour), "ooo")
	return f
}

// assertInOrder checks that page contains the texts in the given order.
func assertInOrder(t *testing.T, page string, texts ...string) {
	t.Helper()
	for _, text := range texts {
		var found bool
		_, page, found = strings.Cut(page, text)
		if !found {
			t.Fatalf("%q is missing or out of order", text)
		}
	}
}

func TestOverviewGroupsNewFailuresByCause(t *testing.T) {
	synctest.Test(t, testOverviewGroupsNewFailuresByCause)
}

func testOverviewGroupsNewFailuresByCause(t *testing.T) {
	h := newHandler(t, newFailingFleet())
	assertInOrder(t, assertPageContains(t, h, "/ui/"), "<h1>3 new problems, affecting 6 jobs</h1>",
		"1 more job was already failing",
		">web-003</a> <small>3 jobs fail there,", "read-only file system",
		"scope=machine&amp;name=web-003", `id="j-heartbeat"`,
		"2 jobs <small>fail with", "similar messages", "mirror timed out after [",
		">update</a> <small>fails on 5 of 6 machines", "5 machines:</span> pid […]: checksum mismatch",
		`id="old"><summary><strong>1 older failure`, `id="j-chronic"`, "twice in a row")
	if strings.Contains(assertPageContains(t, h, "/ui/?new=week", "affecting 7 jobs"), `id="old"`) {
		t.Error("a failure from this week is listed as old")
	}
	night := regexp.MustCompile(`href="([^"]*)">What failed last night`).FindStringSubmatch(
		assertPageContains(t, h, "/ui/"))
	assertPageContains(t, h, html.UnescapeString(night[1]), "read-only file system", "checksum mismatch")
	assertPageContains(t, h, "/api/v1/overview?new_since=2020-01-01T00:00:00Z", `"new_jobs":7`)
	for _, path := range []string{
		"/ui/?new=year", "/api/v1/overview?new_since=soon", "/ui/failing?do=start", "/ui/failing?job=load",
		"/ui/machines?state=sad",
	} {
		if w := get(t, h, path); w.Code != http.StatusBadRequest {
			t.Errorf("%s: status = %d, want 400", path, w.Code)
		}
	}
}

// A job that runs every minute can fail more often in a day than the overview counts. Its failure must still be
// classified correctly as new or old.
func TestOverviewClassifiesFrequentFailures(t *testing.T) {
	for outcome, want := range map[string]string{
		"o": "<h1>1 new problem</h1>", "x": "<h1>No new failures, 1 job is still failing</h1>",
	} {
		f := &fakeFleet{Node: apitest.New()}
		f.AddJob("poll", nil)
		f.addRun("poll", f.ago(30*time.Hour), "x")
		f.addRun("poll", f.ago(10*time.Hour), outcome)
		for i := range 120 {
			f.addRun("poll", f.ago(time.Duration(130-i)*time.Minute), "x")
		}
		assertPageContains(t, newHandler(t, f), "/ui/", want)
	}
}

// A restore resets the failure count, and a run on a subset of the machines may fix a failure completely or only in
// part.
func TestOverviewDatesFailureAfterPartialRerun(t *testing.T) {
	for fixed, want := range map[string]string{"o": "<h1>No new failures", "oo": "<h1>1 new problem</h1>"} {
		f := &fakeFleet{Node: apitest.New()}
		f.AddJob("load", func(j *model.JobStatus) { j.FailureStreak = 1 })
		f.addRun("load", f.ago(50*time.Hour), "xxo")
		f.addRun("load", f.ago(40*time.Hour), fixed, func(r *model.Run) {
			r.Machines = []string{"web-001", "web-002"}[:len(fixed)]
		})
		f.addRun("load", f.ago(2*time.Hour), "xxo")
		f.addRun("load", f.ago(time.Hour), "xxo")
		assertPageContains(t, newHandler(t, f), "/ui/", want, "twice in a row")
	}
}

func TestSelectionRerunsJobsOnFailingMachines(t *testing.T) {
	f := newFailingFleet()
	// The job's other machines have succeeded since its last run.
	repair := f.AddRun("update", f.ago(time.Hour), "web-001", "web-003", "web-005")
	f.MakePartial(repair.Num)
	for i := range 3 {
		f.FinishTarget(repair.Num, i, model.OK, 0)
	}
	h := newHandler(t, f)
	assertPageContains(t, h, "/ui/", `form="selected" name="job" value="chronic"`, "fails on 2 of 6 machines",
		`href="/ui/failing?do=start&amp;job=update"`)
	assertPageContains(t, h, "/ui/failing?do=start&job=load&job=update&job=fine", "on web-003<",
		"on web-002 and web-004<", "Not failing: fine.")
	form := url.Values{"job": {"load", "update"}, "key": {"k"}}
	for range 2 {
		if w := post(h, "/ui/failing/start?group=main", form); w.Header().Get("Location") != "/ui/?group=main" {
			t.Fatalf("status = %d, want a redirect to /ui/?group=main: %s", w.Code, w.Body)
		}
	}
	runs := assertPageContains(t, h, "/api/v1/runs?state=unfinished", `"subset":["web-003"]`,
		`"subset":["web-002","web-004"]`)
	if n := strings.Count(runs, `"subset":[`); n != 2 {
		t.Errorf("submitting the form twice started %d runs, want 2 (one per job)", n)
	}
	w := post(h, "/ui/failing/start", url.Values{"job": {"fine", "purge"}, "key": {"l"}})
	if w.Code != http.StatusConflict || !strings.Contains(w.Body.String(), "Started 1 of 2 jobs, but not fine: ") {
		t.Errorf("status = %d, want 409 saying that 1 of 2 jobs started: %s", w.Code, w.Body)
	}
	post(h, "/ui/failing/known", url.Values{"job": {"fetch-a", "fetch-b"}, "remark": {"mirror <moves>"}})
	assertInOrder(t, assertPageContains(t, newHandler(t, f), "/ui/"), "<h1>2 new problems", "3 older failures",
		"2 known", "mirror &lt;moves&gt;")

	viewer := f.createToken(t, model.RoleViewer)
	page := get(t, newHandler(t, f), "/ui/", "Authorization", viewer).Body.String()
	if !strings.Contains(page, "2 new problems") || strings.Contains(page, "/ui/failing") ||
		strings.Contains(page, "checkbox") {
		t.Error("want a viewer's overview to show the problems without any actions")
	}
}

func TestOverviewMergesRepeatedSkips(t *testing.T) {
	f := &fakeFleet{Node: apitest.New()}
	f.AddJob("slow", func(j *model.JobStatus) { j.Skipped = 150 })
	for i := range 150 {
		at := f.ago(time.Duration(150-i) * time.Minute).Unix()
		f.AddSkips("slow", model.Skip{
			Reason: []model.SkipReason{model.SkipOverlap, model.SkipMissed}[i%2],
			First:  at,
			Last:   at,
			Count:  1,
			Detail: fmt.Sprint("slow_", at),
		})
	}
	page := assertPageContains(t, newHandler(t, f), "/ui/")
	if strings.Count(page, "<small>75 starts") != 2 || strings.Contains(page, "more-skipped") {
		t.Error("want 150 skips with two reasons merged into two rows")
	}
}

func TestLastNightIncludesTheNightInProgress(t *testing.T) {
	zurich := must(zones.Load("Europe/Zurich"))
	for _, hour := range []int{0, 3, 9, 23} {
		p := &page{zone: zurich, now: time.Date(2026, 3, 29, hour, 30, 0, 0, zurich)} // the clocks go forward
		if from, target := p.lastNight(); from.Format("2 15:04")+" "+target.Format("2 15:04") != "28 18:00 29 08:00" {
			t.Errorf("at %d:30, last night is %s to %s, want 18:00 on the 28th to 08:00 on the 29th",
				hour, from, target)
		}
	}
}

func TestMachinesPageListsIsolatedFailuresFirst(t *testing.T) {
	f := &fakeFleet{Node: apitest.New()}
	f.AddJob("chronic", nil)
	f.AddJob("load", nil)
	f.AddWindow(model.Window{Scope: model.ScopeMachine, Name: "web-001"})
	for i := range 25 {
		f.addRun("chronic", f.ago(time.Duration(30-i)*time.Hour), "xxxo")
	}
	f.addRun("load", f.ago(time.Hour), "ooox")
	h := newHandler(t, f)
	assertInOrder(t, assertPageContains(t, h, "/ui/machines"), "<h1>3 machines answer, 1 is in maintenance</h1>",
		`id="m-web-004"`, "1 run of 1 job", `id="m-web-001"`, "25 runs")
	assertPageContains(t, h, "/ui/machines?machine=web-004", `href="/ui/runs?machine=web-004"`,
		`href="/ui/runs?job=load&amp;machine=web-004"`)
	assertPageContains(t, h, "/ui/machines?q=004", "The only matching machine answers")
	assertPageContains(t, h, "/ui/machines?group=other", "No run in group other has failed")

	f.UpdateTarget(f.addRun("load", f.ago(time.Minute), "oooo").Num, 1,
		func(m *model.Target) { m.State = model.Lost })
	assertPageContains(t, newHandler(t, f), "/ui/machines", "<h1>1 of 4 machines does not answer</h1>",
		`No answer from <a href="/ui/machines?machine=web-002">`, "Silent 1")
}

func TestGroupIsAddedToAllLinksAndForms(t *testing.T) {
	synctest.Test(t, testGroupIsAddedToAllLinksAndForms)
}

func testGroupIsAddedToAllLinksAndForms(t *testing.T) {
	const group = `b&ü "ro#`
	f := newSampleFleet()
	f.AddJob("print", func(j *model.JobStatus) { j.Job.Group = group })
	f.addFailedRun("print", time.Hour, "x", `<a href="/ui/jobs">`)
	h := newHandler(t, f)
	links := regexp.MustCompile(`<(?:a [^>]*href|form [^>]*method="post" action)="(/ui/[^"]*)"`)
	forms := regexp.MustCompile(`(?s)<form ([^>]*)>(.*?)</form>`)
	for _, path := range slices.DeleteFunc(slices.Clone(allPages),
		func(path string) bool { return path == "/ui/login" }) {
		w := get(t, h, withGroupParam(path, group), "X-View", "1")
		for _, link := range links.FindAllStringSubmatch(w.Body.String(), -1) {
			// A job's page links to the job's own group, db.
			target := must(url.Parse(html.UnescapeString(link[1])))
			if !slices.Equal(target.Query()["group"], []string{group}) && target.Query().Get("group") != "db" {
				t.Errorf("%s links to %s, want the group in the query", path, target)
			}
		}
		for _, form := range forms.FindAllStringSubmatch(w.Body.String(), -1) {
			if !strings.Contains(form[1], `method="post"`) && strings.Count(form[2], `name="group"`) != 1 {
				t.Errorf("%s: the form %s does not send the group once", path, form[1])
			}
		}
		if w.Code != http.StatusOK || w.Header().Get("Set-Cookie") != "" {
			t.Errorf("%s: status = %d, cookie = %q, want 200 and no cookie", path, w.Code, w.Header().Get("Set-Cookie"))
		}
	}
	assertPageContains(t, h, withGroupParam("/ui/", group), `&lt;a href=&#34;/ui/jobs&#34;&gt;`,
		`Jobs <span class="state bad">1<`)
	assertPageContains(t, h, "/ui/jobs?group=db", "<h1>1 job in group db")
	page := get(t, h, "/ui/", "Cookie", "ui_group=db").Body.String()
	if !strings.Contains(page, "<h1>3 new problems</h1>") {
		t.Error("a cookie selected the group, want it ignored")
	}
	for selected, want := range map[string]string{"db": "/ui/jobs?q=a&group=db", "": "/ui/jobs?q=a"} {
		w := get(t, h, "/ui/group?group="+selected+"&back="+url.QueryEscape("/ui/jobs?group=old&q=a"))
		if target := w.Header().Get("Location"); target != want {
			t.Errorf("selecting %q redirects to the wrong URL: %s", selected, target)
		}
	}
}

func TestPageLinksToOtherNodes(t *testing.T) {
	f := newSampleFleet()
	f.SetStatus(func(s *summary.NodeStatus) {
		s.Members = append(s.Members, api.Member{Name: "sp-2", Address: "sp-2.example.org:8890"},
			api.Member{Name: "sp-3", Address: "[2001:db8::3]:8890"})
	})
	ctx := context.WithValue(t.Context(), http.LocalAddrContextKey, &net.TCPAddr{Port: 8888})
	w := httptest.NewRecorder()
	newHandler(t, f).ServeHTTP(w, httptest.NewRequestWithContext(ctx, http.MethodGet, "/ui/jobs?q=a", nil))
	assertInOrder(t, w.Body.String(), `id="cut"`,
		`on <a href="http://sp-2.example.org:8888/ui/jobs?q=a">sp-2</a> or `+
			`<a href="http://[2001:db8::3]:8888/ui/jobs?q=a">sp-3</a>.`)
}

func TestPagesFollowFailuresAcrossRuns(t *testing.T) {
	synctest.Test(t, testPagesFollowFailuresAcrossRuns)
}

func testPagesFollowFailuresAcrossRuns(t *testing.T) {
	f := newRolloutFleet()
	first := f.addFailedRun("update", time.Hour, "xxo", "disk # is full")
	rerun := f.addRun("update", f.ago(30*time.Minute), "o")
	f.UpdateRun(rerun.Num, func(r *model.Run) { r.Machines = []string{"web-001"} })
	failOnThird := func() {
		r := f.AddRun("update", f.ago(time.Minute), "web-003")
		f.MakePartial(r.Num)
		f.AppendOutput(r.Num, 0, []byte("no such package\n"))
		f.FinishTarget(r.Num, 0, model.Failed, 1)
	}
	failOnThird()
	h := newHandler(t, f)
	assertOmits(t, assertPageContains(t, h, "/ui/", "web-003:</span> no such package",
		`web-002:</span> disk 2 is full <a href="/ui/runs/`+pathEscape(first.ID)+`">`), "Messages of", "disk 1")
	assertPageContains(t, h, "/ui/jobs/update", ", but only on 1 machine.")

	for range 30 {
		failOnThird()
	}
	assertOmits(t, assertPageContains(t, newHandler(t, f), "/ui/", "web-002:</span> disk 2 is full"), "Messages of")
}

func TestPagesShowPendingRetry(t *testing.T) {
	f := &fakeFleet{Node: apitest.New()}
	for job, hour := range map[string]string{"daily": "3", "hourly": "*"} {
		f.AddJob(job, func(j *model.JobStatus) {
			j.Job.Schedule.Hour = hour
			j.Job.Group = job
		})
		f.UpdateRun(f.addRun(job, f.ago(time.Minute), "xx").Num, func(r *model.Run) {
			r.Attempt = &model.Attempt{RetryMillis: f.Now().Add(2 * time.Hour).UnixMilli()}
		})
	}
	h := newHandler(t, f)
	assertPageContains(t, h, "/ui/", "Waiting for a retry <small>2<", `<small class="state bad">failed on`)
	assertPageContains(t, h, "/ui/?group=daily", "Waiting for a retry <small>1<")
	assertPageContains(t, h, "/api/v1/summaries/plan?group=daily", `"retry_of"`)
	// The next run of the hourly job comes before its retry.
	assertOmits(t, assertPageContains(t, h, "/api/v1/summaries/plan?group=hourly"), `"retry_of"`)
	assertPageContains(t, h, "/ui/tonight?"+url.Values{
		"from": {f.Now().Format(time.RFC3339)}, "to": {f.Now().Add(3 * time.Hour).Format(time.RFC3339)},
	}.Encode(), "daily</a> <small>retry of <a")
}

func TestGoToFindsJobFilters(t *testing.T) {
	h := newHandler(t, newFailingFleet())
	for query, state := range map[string]string{"slower": "slower", "failing+jobs": "failing", "paused": "paused"} {
		assertPageContains(t, h, "/ui/goto?q="+query, `href="/ui/jobs?state=`+state+`"`)
	}
	assertOmits(t, assertPageContains(t, h, "/ui/goto?q=jobs"), "Jobs: ")
}

func TestOverviewHeadlineCountsPendingRetries(t *testing.T) {
	got := (&page{}).overviewHeadline(&api.Overview{Jobs: 3, RetryingCount: 1})
	if want := "1 failed run is waiting for a retry"; got != want {
		t.Errorf("headline = %q, want %q", got, want)
	}
}

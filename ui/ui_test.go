package ui

import (
	"bytes"
	"compress/gzip"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/url"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/apitest"
	"github.com/syscollective/saltpeter/api/summary"
	"github.com/syscollective/saltpeter/internal/model"
)

func get(t *testing.T, h http.Handler, path string, headers ...string) *httptest.ResponseRecorder {
	t.Helper()
	r := httptest.NewRequest(http.MethodGet, path, nil)
	r.Host = "localhost"
	for i := 0; i < len(headers); i += 2 {
		r.Header.Add(headers[i], headers[i+1])
	}
	w := httptest.NewRecorder()
	h.ServeHTTP(w, r)
	return w
}

func post(h http.Handler, path string, form url.Values) *httptest.ResponseRecorder {
	r := httptest.NewRequest(http.MethodPost, path, strings.NewReader(form.Encode()))
	r.Host = "localhost"
	r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	w := httptest.NewRecorder()
	h.ServeHTTP(w, r)
	return w
}

const failedRunID = "backup_databases_1795399500"

var allPages = []string{
	"/ui/", "/ui/jobs", "/ui/jobs/backup_databases", "/ui/runs/" + failedRunID, "/ui/timeline",
	"/ui/timeline?show=week", "/ui/timeline?show=night", "/ui/timeline?date=2026-11-22", "/ui/tonight",
	"/ui/machines?machine=db19", "/ui/maintenance?scope=group&name=db&for=2h", "/ui/notifications", "/ui/cluster",
	"/ui/login",
	"/ui/failing?do=start&job=backup_databases",
	"/ui/runs", "/ui/runs?q=space", "/ui/runs?q=space&view=list", "/ui/runs?view=messages", "/ui/activity",
	"/ui/goto?q=b", "/ui/runs/" + failedRunID + "/output", "/ui/runs/" + failedRunID + "?find=space",
}

func TestPageHeadlines(t *testing.T) {
	f := newSampleFleet()
	f.addRun("backup_databases", f.ago(time.Minute), "os")
	h := newHandler(t, f)
	for path, want := range map[string]string{
		"/ui/":                       "2 new problems",
		"/ui/?group=db":              "1 new problem in group db",
		"/ui/?group=nothing":         "No job is in group nothing",
		"/ui/jobs":                   "3 jobs, 2 are failing",
		"/ui/jobs/backup_databases":  "backup_databases",
		"/ui/runs/" + failedRunID:    "backup_databases failed on 2 of 3 machines",
		"/ui/timeline":               "In the last 24 hours, 2 starts failed, and 3 were skipped",
		"/ui/machines":               "1 of 7 machines does not answer",
		"/ui/maintenance":            "Machine server01 is in maintenance",
		"/ui/notifications":          "1 of 2 channels is failing",
		"/ui/cluster":                "Healthy: the cluster can lose 1 of 3 nodes",
		"/ui/login":                  "You are anonymous",
		"/ui/nowhere":                "Not found",
		"/ui/jobs/none":              "No job is named none",
		"/ui/timeline?date=tomorrow": "The request is not valid",
	} {
		body := get(t, h, path).Body.String()
		if got := regexp.MustCompile(`<h1>(.*?)</h1>`).FindStringSubmatch(body); got == nil || got[1] != want {
			t.Errorf("headline of %s = %q, want %q", path, got, want)
		}
	}
}

func TestOverviewWithoutLeaderShowsLastState(t *testing.T) {
	f := newSampleFleet()
	f.leaderSilence = 3 * time.Minute
	f.SetStatus(func(s *summary.NodeStatus) { s.Leader = "" })
	body := get(t, newHandler(t, f), "/ui/").Body.String()
	for _, want := range []string{
		"No job has started since 07:01", `role="alert"`, "3 min</time> old", "backup_databases",
		"knows, as of 07:01",
	} {
		if !strings.Contains(body, want) {
			t.Errorf("the page does not contain %q", want)
		}
	}
}

func TestOverviewWithoutJobsShowsInstructions(t *testing.T) {
	body := get(t, newHandler(t, &fakeFleet{Node: apitest.New()}), "/ui/").Body.String()
	if !strings.Contains(body, "No jobs yet") || !strings.Contains(body, "schedule:") {
		t.Error("the overview does not explain how to add a first job")
	}
}

// Text from users and machines must never be interpreted as markup, on any page.
func TestPagesEscapeUntrustedText(t *testing.T) {
	for _, evil := range []string{
		`<script>alert(1)</script>`, `"><img src=x onerror=alert(1)>`, `javascript:alert(1)`, "a\x1b[31mb\x07",
		"\u202Ereversed", "\xff\xfe", "'; alert(1); '", "{{.}}", "a/b?c#d%2e", "</pre></title><b>",
	} {
		f := newSampleFleet()
		f.AddJob(evil, nil)
		r := f.addRun(evil, f.ago(time.Hour), "x")
		f.AppendOutput(r.Num, 0, []byte(evil+"\n"))
		h, run := newHandler(t, f), "/ui/runs/"+pathEscape(r.ID)
		for _, path := range []string{
			"/ui/", "/ui/jobs", "/ui/jobs/" + pathEscape(evil), run, "/ui/timeline", "/ui/tonight", "/ui/notifications",
			"/ui/jobs?q=" + url.QueryEscape(evil), "/ui/?group=" + url.QueryEscape(evil),
			run + "?q=" + url.QueryEscape(evil), "/ui/maintenance?for=2h&scope=job&name=" + url.QueryEscape(evil),
			"/ui/login?back=" + url.QueryEscape(evil),
		} {
			w := get(t, h, path)
			if w.Code != http.StatusOK {
				t.Errorf("%s: status = %d for %q, want 200", path, w.Code, evil)
			}
			body := w.Body.String()
			for _, tag := range regexp.MustCompile(`<(script|img|b)\b[^>]*>`).FindAllString(body, -1) {
				if (tag != `<b>` && tag != `<b class="here">` &&
					!strings.HasPrefix(tag, `<script type="module" src="/ui/static/`)) ||
					(strings.Contains(evil, "<b>") && strings.Contains(body, "</pre></title>")) {
					t.Errorf("%s contains the unescaped tag %s from input %q", path, tag, evil)
				}
			}
			if regexp.MustCompile(`(href|src|action|style|on\w+)="?(javascript:|//)`).MatchString(body) ||
				strings.ContainsAny(body, "\x1b\x07\x01\x02") || strings.Contains(body, "\u202E") {
				t.Errorf("%s does not sanitize %q", path, evil)
			}
		}
	}
}

func TestPagesFollowContentSecurityPolicy(t *testing.T) {
	h := newHandler(t, newSampleFleet())
	for _, path := range allPages {
		w := get(t, h, path)
		policy := w.Header().Get("Content-Security-Policy")
		if !strings.HasPrefix(policy, "default-src 'none'") || strings.Contains(policy, "unsafe") ||
			!strings.Contains(policy, "frame-ancestors 'none'") {
			t.Errorf("%s: policy = %q, want default-src and frame-ancestors 'none', nothing unsafe", path, policy)
		}
		forbidden := regexp.MustCompile(`<style|\sstyle=|\son[a-z]+=|<script>|https?://`)
		page := regexp.MustCompile(`<a href="https:[^"]*"[^>]*>Manual</a>`).ReplaceAllString(w.Body.String(), "")
		if found := forbidden.FindString(page); found != "" {
			t.Errorf("%s contains %q, which the policy forbids", path, found)
		}
	}
}

func TestViewCacheServesManyRequests(t *testing.T) {
	synctest.Test(t, testViewCacheServesManyRequests)
}

func testViewCacheServesManyRequests(t *testing.T) {
	f := newSampleFleet()
	h := newHandler(t, f)
	first := get(t, h, "/ui/", "X-View", "1")
	for range 20 {
		get(t, h, "/ui/")
	}
	if n := f.pagesBuilt.Load(); n != 1 {
		t.Errorf("the view was rendered %d times, want 1", n)
	}
	second := get(t, h, "/ui/", "X-View", "1", "If-None-Match", first.Header().Get("Etag"))
	if second.Code != http.StatusNotModified || second.Body.Len() > 0 {
		t.Errorf("status of an unchanged view = %d, want 304 with no body", second.Code)
	}
	// The mere passing of time must not change a page's ETag.
	for _, path := range []string{
		"/ui/", "/ui/jobs", "/ui/jobs/backup_databases", "/ui/runs/" + failedRunID, "/ui/machines",
	} {
		f := newSampleFleet()
		oldTag := get(t, newHandler(t, f), path, "X-View", "1").Header().Get("Etag")
		f.clockOffset = 7 * time.Second
		newTag := get(t, newHandler(t, f), path, "X-View", "1").Header().Get("Etag")
		if oldTag != newTag || oldTag == "" {
			t.Errorf("the ETag of %s is empty or changed after 7s", path)
		}
	}
	viewer := f.createToken(t, model.RoleViewer)
	body := get(t, h, "/ui/jobs/backup_databases", "Authorization", viewer).Body.String()
	if !strings.Contains(body, "Needs the role operator; you are viewer") {
		t.Error("the page does not name the role that the viewer is missing")
	}
}

// The jobs are collected and sorted once, however many different searches there are.
func TestJobSearchesShareOneJobScan(t *testing.T) { synctest.Test(t, testJobSearchesShareOneJobScan) }

func testJobSearchesShareOneJobScan(t *testing.T) {
	f := newSampleFleet()
	h := newHandler(t, f)
	var wg sync.WaitGroup
	for i := range 20 {
		wg.Go(func() { get(t, h, "/ui/jobs?q="+strconv.Itoa(i)) })
	}
	wg.Wait()
	get(t, h, "/ui/")
	// Expect one scan each for the page headers, the lists, and the jobs that follow others.
	if built, scans := f.pagesBuilt.Load(), f.jobScans.Load(); built != 21 || scans > 3 {
		t.Errorf("built %d pages with %d job scans, want 21 with at most 3", built, scans)
	}
}

// Pages share a snapshot for a second. A link to a run that started after the snapshot must still work.
func TestRunPageFindsRunNewerThanSnapshot(t *testing.T) {
	f := newSampleFleet()
	h := newHandler(t, f)
	get(t, h, "/ui/")
	run := f.addRun("backup_databases", f.ago(0), "s")
	if w := get(t, h, "/ui/runs/"+run.ID); w.Code != http.StatusOK || !strings.Contains(w.Body.String(), "running on") {
		t.Errorf("page of a new run: status = %d, want 200 showing it as running", w.Code)
	}
}

func TestSnapshotLifetimeGrowsWithRenderTime(t *testing.T) {
	synctest.Test(t, testSnapshotLifetimeGrowsWithRenderTime)
}

func testSnapshotLifetimeGrowsWithRenderTime(t *testing.T) {
	for renderTime, want := range map[time.Duration]bool{
		0: true, 400 * time.Millisecond: true, 2 * time.Second: false,
	} {
		snap := &stateSnapshot{createdAt: time.Now().Add(-3 * time.Second), slowestRender: renderTime}
		snap.done = make(chan struct{})
		close(snap.done)
		snap.value = &summary.Summarizer{View: countingView{View: must(apitest.New().Read(t.Context(), true))}}
		if snap.isExpired(0) != want {
			t.Errorf("render time %s: isExpired after 3s = %v, want the opposite", renderTime, !want)
		}
	}
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// The next page must show the user's change, even if it comes from a node that has just cached that page.
func TestPageShowsOwnChangeImmediately(t *testing.T) {
	f := newSampleFleet()
	h := newHandler(t, f)
	index := get(t, h, "/ui/", "X-View", "1").Header().Get("X-Index")
	f.AddJob("fresh", nil)
	n, _ := strconv.Atoi(index)
	if !strings.Contains(get(t, h, "/ui/", "Cookie", "ui_seen="+strconv.Itoa(n+1)).Body.String(), ">fresh</a>") {
		t.Errorf("a page cached before the change was served")
	}
}

// G6 lets a page lag behind other users' changes for about a second.
func TestCachedPageExpiresAfterOneSecond(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newSampleFleet()
		h := newHandler(t, f)
		get(t, h, "/ui/")
		f.AddJob("fresh", nil)
		time.Sleep(time.Second)
		if !strings.Contains(get(t, h, "/ui/").Body.String(), ">fresh</a>") {
			t.Error("the page lacks a job that was added a second ago")
		}
	})
}

// Each form is submitted, and its effect is then checked through the API.
func TestFormsChangeState(t *testing.T) {
	const job = "/ui/jobs/rotate_certs"
	f := newSampleFleet()
	activeRun := f.addRun("rotate_certs", f.ago(time.Minute), "ss").ID
	for _, tc := range []struct {
		path              string
		form              url.Values
		wantLocation      string
		apiPath, wantJSON string
	}{
		{job + "/start", url.Values{"on": {"all"}, "note": {"hi"}, "key": {"k"}}, "/ui/runs/rotate_certs_1795417500",
			"runs/rotate_certs_1795417500", `"note":"hi"`},
		{"/ui/jobs/backup_databases/start", url.Values{"on": {"failed"}, "parent": {failedRunID}, "key": {"f"}},
			"/ui/runs/backup_databases_1795417500", "runs/backup_databases_1795417500",
			`"parent":"` + failedRunID + `","idempotency_key":"ui-`},
		{job + "/start", url.Values{"on": {"some"}, "machines": {" m1, m2\nm3 "}, "key": {"l"}},
			"/ui/runs/rotate_certs_1795417501", "runs/rotate_certs_1795417501", `"subset":["m1","m2","m3"]`},
		{job + "/resume", url.Values{"from": {fmt.Sprint(f.ago(time.Hour).UnixMilli())}}, job,
			"jobs/rotate_certs", `"paused":null`},
		{job + "/pause", url.Values{"for": {"8h"}, "reason": {"why"}}, job, "jobs/rotate_certs", `"until":"20`},
		{job + "/pause", url.Values{"for": {""}}, job, "jobs/rotate_certs", `"until":null`},
		{job + "/known", url.Values{"remark": {"disk ordered"}}, job, "summaries/jobs/rotate_certs",
			`"remark":"disk ordered"`},
		{"/ui/runs/" + activeRun + "/kill", url.Values{"machine": {"web-002"}}, "/ui/runs/" + activeRun,
			"runs/" + activeRun + "/machines/web-002", `"killing":true`},
		{"/ui/maintenance/begin", url.Values{"scope": {"group"}, "name": {"db"}, "for": {""}}, "/ui/maintenance",
			"maintenance/group/db", `"name":"db"`},
		{"/ui/maintenance/end", url.Values{"scope": {"group"}, "name": {"db"}}, "/ui/maintenance",
			"maintenance/group/db", `"items":[]`},
	} {
		h := newHandler(t, f)
		w := post(h, tc.path, tc.form)
		if w.Code != http.StatusSeeOther || w.Header().Get("Location") != tc.wantLocation {
			t.Errorf("%s %v: status = %d, Location = %q, want 303 to the case's location",
				tc.path, tc.form, w.Code, w.Header().Get("Location"))
		}
		if body := get(t, h, "/api/v1/"+tc.apiPath).Body.String(); !strings.Contains(body, tc.wantJSON) {
			t.Errorf("%s %v: %s does not contain %s: %s", tc.path, tc.form, tc.apiPath, tc.wantJSON, body)
		}
	}
	h, writes := newHandler(t, f), len(f.Actors())
	for path, form := range map[string]url.Values{
		job + "/start":          {"on": {"some"}},
		job + "/pause":          {"for": {"a while"}},
		"/ui/maintenance/begin": {"scope": {"group"}, "for": {"2h"}},
	} {
		if w := post(h, path, form); w.Code != http.StatusBadRequest || len(f.Actors()) > writes {
			t.Errorf("%s %v: status = %d, want 400 and no write", path, form, w.Code)
		}
	}
	w := post(h, "/ui/cluster/leader", url.Values{"to": {"sp-2"}})
	if w.Header().Get("Location") != "/ui/cluster" || f.transferredTo != "sp-2" {
		t.Errorf("leadership transferred to %q, want sp-2 and a redirect to /ui/cluster", f.transferredTo)
	}
	body := post(h, "/ui/machines?machine=db19", nil).Body.String()
	if !strings.Contains(body, "does not answer test.ping") {
		t.Error("the page does not say what is wrong with a machine")
	}
}

func TestSignIn(t *testing.T) {
	f := newSampleFleet()
	_, secret, _ := strings.Cut(f.createToken(t, model.RoleOperator), " ")
	h := newHandler(t, f)
	for back, wantLocation := range map[string]string{"/ui/jobs?q=a": "/ui/jobs?q=a", "//evil.example/ui/": "/ui/"} {
		w := post(h, "/ui/login", url.Values{"token": {" " + secret + "\n"}, "back": {back}})
		if w.Header().Get("Location") != wantLocation || !strings.Contains(w.Header().Get("Set-Cookie"), secret) {
			t.Errorf("status = %d, Location = %q, want the expected redirect and a token cookie",
				w.Code, w.Header().Get("Location"))
		}
	}
	body := get(t, h, "/ui/login", "Cookie", "saltpeter="+secret).Body.String()
	if !strings.Contains(body, "You are operator") {
		t.Error("the page does not say who is signed in")
	}
}

func TestNotificationsPageShowsUseOfOutputChannel(t *testing.T) {
	f := newSampleFleet()
	f.AddJob("quota", func(j *model.JobStatus) { j.Job.NotifyOutput = []string{"ops"} })
	assertPageContains(t, newHandler(t, f), "/ui/notifications", ">idle<", "Receives the output of quota.")
}

// Testing a channel shows the result from each node. Users who may not send a test see the reason.
func TestNotificationsPageTestsChannel(t *testing.T) {
	f := newSampleFleet()
	h := newHandler(t, f)
	w := post(h, "/ui/notifications", url.Values{"channel": {"ops"}})
	body := w.Body.String()
	if w.Code != http.StatusOK || !strings.Contains(body, "sp-1</span> sent it") ||
		!strings.Contains(body, "no such file") {
		t.Errorf("status = %d, want 200 showing both the sent and the failed test", w.Code)
	}
	if w := post(h, "/ui/notifications", nil); w.Code != http.StatusBadRequest {
		t.Errorf("without a channel: status = %d, want 400", w.Code)
	}
	viewer := f.createToken(t, model.RoleViewer)
	body = get(t, h, "/ui/notifications", "Authorization", viewer).Body.String()
	if !strings.Contains(body, "Needs the role operator") ||
		!strings.Contains(body, "hc-ping.com answers: not found") || strings.Count(body, " disabled") != 2 {
		t.Error("want a viewer to see the problem, the required role and 2 disabled buttons")
	}
	body = get(t, newHandler(t, &fakeFleet{Node: apitest.New()}), "/ui/notifications").Body.String()
	if !strings.Contains(body, "Notifications are not set up") || !strings.Contains(body, "saltpeter_notify:") {
		t.Error("without a channel, the page does not show setup instructions")
	}
}

func TestUnauthenticatedUserIsRedirectedToLogin(t *testing.T) {
	f := newSampleFleet()
	f.createToken(t, model.RoleViewer)
	w := get(t, newHandler(t, f), "/ui/jobs?q=a")
	if w.Header().Get("Location") != "/ui/login?back=%2Fui%2Fjobs%3Fq%3Da" {
		t.Errorf("redirected to %q, want the login page with a back parameter", w.Header().Get("Location"))
	}
	f.SetStatus(func(s *summary.NodeStatus) { s.NotMemberReason = "it waits" })
	w = get(t, newHandler(t, f), "/ui/")
	if w.Code != http.StatusServiceUnavailable || !strings.Contains(w.Body.String(), "spctl cluster init") {
		t.Errorf("status = %d, want 503 with a hint to run spctl cluster init", w.Code)
	}
}

func TestLegacyURLsRedirect(t *testing.T) {
	h := newHandler(t, newSampleFleet())
	for path, want := range map[string]string{"/": "/ui/", "/details/a%2Fb": "/ui/jobs/a%2Fb"} {
		if got := get(t, h, path, "Accept", "text/html").Header().Get("Location"); got != want {
			t.Errorf("%s redirects to the wrong URL: %q", path, got)
		}
	}
}

// newLargeFleet returns a fleet with 1,500 jobs, and one run with a large output.
func newLargeFleet() *fakeFleet {
	f := newSampleFleet()
	for i := range 1500 {
		name := fmt.Sprintf("job-%04d", i)
		f.AddJob(name, nil)
		f.addRun(name, f.ago(time.Hour), "o")
	}
	f.AppendOutput(2, 1, []byte(strings.Repeat("a line of output that is not very long\n", 100_000)))
	return f
}

func TestCompressedSizesStayWithinBudget(t *testing.T) {
	cssBytes, jsBytes := 0, 0
	for name, a := range assets {
		switch {
		case strings.HasSuffix(name, ".css"):
			cssBytes += len(a.gzipped())
		case strings.HasSuffix(name, ".js"):
			jsBytes += len(a.gzipped())
		}
	}
	if cssBytes > 11<<10 || jsBytes > 14<<10 || cssBytes == 0 || jsBytes == 0 {
		t.Errorf("CSS has %d bytes, JS %d, want both nonempty and at most 11 KiB and 14 KiB", cssBytes, jsBytes)
	}
	h := newHandler(t, newLargeFleet())
	for _, path := range allPages {
		w := get(t, h, path, "Accept-Encoding", "gzip")
		if w.Body.Len() > 300<<10 {
			t.Errorf("%s has %d bytes, want at most 300 KiB", path, w.Body.Len())
		}
		if w.Header().Get("Content-Encoding") == "gzip" {
			r, err := gzip.NewReader(bytes.NewReader(w.Body.Bytes()))
			if err != nil {
				t.Fatal(err)
			}
			if _, err := io.Copy(io.Discard, r); err != nil {
				t.Errorf("decompressing %s: %v", path, err)
			}
		}
	}
}

// A proxy may decode an escaped slash, which splits a job's name into two path segments.
func TestNotFoundPageHintsAtDecodedSlash(t *testing.T) {
	h := newHandler(t, newSampleFleet())
	for path, wantHint := range map[string]bool{"/ui/jobs/srv/backup": true, "/ui/nowhere": false} {
		w := get(t, h, path)
		if w.Code != http.StatusNotFound ||
			strings.Contains(w.Body.String(), "proxy_pass must not end with a slash") != wantHint {
			t.Errorf("%s: got %d %s, want 404, with the proxy hint only for a decoded slash", path, w.Code, w.Body)
		}
	}
}

// Errors from the API, such as a failed sign-in, look the same as the errors of pages.
func TestProblemPageRendersAPIError(t *testing.T) {
	w := httptest.NewRecorder()
	problem := api.NewErrorBody(model.Errorf(model.CodeForbidden, "<no>").WithHint("use $http_host"))
	ErrorPage(slog.New(slog.DiscardHandler))(w, httptest.NewRequest(http.MethodPost, "/ui/login", nil), problem)
	body := w.Body.String()
	if w.Code != http.StatusForbidden || !strings.Contains(body, "<h1>Forbidden</h1>") ||
		!strings.Contains(body, "&lt;no&gt;") || !strings.Contains(body, "use $http_host") ||
		w.Header().Get("Content-Security-Policy") == "" {
		t.Errorf("got %d %s, want a 403 page with the escaped error, its hint and a CSP header", w.Code, body)
	}
}

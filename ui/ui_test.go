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
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/apitest"
	"github.com/syscollective/saltpeter/api/summary"
)

func get(t *testing.T, h http.Handler, path string, headers ...string) *httptest.ResponseRecorder {
	t.Helper()
	r := httptest.NewRequest(http.MethodGet, path, nil)
	for i := 0; i < len(headers); i += 2 {
		r.Header.Add(headers[i], headers[i+1])
	}
	w := httptest.NewRecorder()
	h.ServeHTTP(w, r)
	return w
}

func post(h http.Handler, path string, form url.Values) *httptest.ResponseRecorder {
	r := httptest.NewRequest(http.MethodPost, path, strings.NewReader(form.Encode()))
	r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	w := httptest.NewRecorder()
	h.ServeHTTP(w, r)
	return w
}

const failedRun = "backup_databases_1795399500"

var allPages = []string{
	"/ui/", "/ui/jobs", "/ui/jobs/backup_databases", "/ui/runs/" + failedRun, "/ui/timeline", "/ui/timeline?show=week", "/ui/timeline?show=night", "/ui/timeline?date=2026-11-22", "/ui/tonight",
	"/ui/machines?machine=db19", "/ui/maintenance?scope=group&name=db&for=2h", "/ui/notifications", "/ui/cluster", "/ui/login",
	"/ui/failing?do=start&job=backup_databases",
	"/ui/runs", "/ui/runs?q=space", "/ui/runs?q=space&view=list", "/ui/runs?view=messages", "/ui/activity", "/ui/goto?q=b",
}

func TestHeadlines(t *testing.T) {
	f := newFleet()
	f.run("backup_databases", f.ago(time.Minute), "os")
	h := serve(t, f)
	for path, want := range map[string]string{
		"/ui/":                       "1 new problem",
		"/ui/?group=db":              "1 new problem in group db",
		"/ui/?group=nothing":         "No job is in group nothing",
		"/ui/jobs":                   "3 jobs, 1 is failing",
		"/ui/jobs/backup_databases":  "backup_databases",
		"/ui/runs/" + failedRun:      "2 of 3 machines failed",
		"/ui/timeline":               "In the last 24 hours, 1 run failed",
		"/ui/machines":               "1 of 7 machines does not answer",
		"/ui/maintenance":            "Machine server01 is in maintenance",
		"/ui/notifications":          "1 of 2 channels is failing",
		"/ui/cluster":                "Healthy: the cluster can lose 1 of 3 nodes",
		"/ui/login":                  "You are anonymous",
		"/ui/nowhere":                "Not found",
		"/ui/jobs/none":              "Not found",
		"/ui/timeline?date=tomorrow": "The request is not valid",
	} {
		body := get(t, h, path).Body.String()
		if got := regexp.MustCompile(`<h1>(.*?)</h1>`).FindStringSubmatch(body); got == nil || got[1] != want {
			t.Errorf("%s says %q, want %q", path, got, want)
		}
	}
}

func TestWithoutLeaderPagesSayItAndGoOn(t *testing.T) {
	f := newFleet()
	f.silent = 3 * time.Minute
	f.SetStatus(func(s *summary.NodeStatus) { s.Leader = "" })
	body := get(t, serve(t, f), "/ui/").Body.String()
	for _, want := range []string{"No job has started since 07:01", `role="alert"`, "3 min</time> old", "backup_databases"} {
		if !strings.Contains(body, want) {
			t.Errorf("the page lacks %q", want)
		}
	}
}

func TestFirstPageWithoutJobsSaysWhatToDo(t *testing.T) {
	if body := get(t, serve(t, &fleet{Node: apitest.New()}), "/ui/").Body.String(); !strings.Contains(body, "No jobs yet") || !strings.Contains(body, "schedule:") {
		t.Error("it does not")
	}
}

// What people and machines write must stay text wherever it stands.
func TestWhatIsWrittenStaysText(t *testing.T) {
	for _, evil := range []string{`<script>alert(1)</script>`, `"><img src=x onerror=alert(1)>`, `javascript:alert(1)`, "a\x1b[31mb\x07", "\u202Ereversed", "\xff\xfe", "'; alert(1); '", "{{.}}", "a/b?c#d%2e", "</pre></title><b>"} {
		f := newFleet()
		f.AddJob(evil, nil)
		r := f.run(evil, f.ago(time.Hour), "x")
		f.Print(r.Num, 0, []byte(evil+"\n"))
		h, run := serve(t, f), "/ui/runs/"+escape(r.ID)
		for _, path := range []string{"/ui/", "/ui/jobs", "/ui/jobs/" + escape(evil), run, "/ui/timeline", "/ui/tonight", "/ui/notifications", "/ui/jobs?q=" + url.QueryEscape(evil), "/ui/?group=" + url.QueryEscape(evil), run + "?q=" + url.QueryEscape(evil), "/ui/maintenance?for=2h&scope=job&name=" + url.QueryEscape(evil), "/ui/login?back=" + url.QueryEscape(evil)} {
			w := get(t, h, path)
			if w.Code != http.StatusOK {
				t.Errorf("%s: status %d for %q", path, w.Code, evil)
			}
			body := w.Body.String()
			for _, tag := range regexp.MustCompile(`<(script|img|b)\b[^>]*>`).FindAllString(body, -1) {
				if tag != `<b>` && tag != `<b class="here">` && !strings.HasPrefix(tag, `<script type="module" src="/ui/static/`) || strings.Contains(evil, "<b>") && strings.Contains(body, "</pre></title>") {
					t.Errorf("%s has %s from %q", path, tag, evil)
				}
			}
			if regexp.MustCompile(`(href|src|action|style|on\w+)="?(javascript:|//)`).MatchString(body) || strings.ContainsAny(body, "\x1b\x07\x01\x02") || strings.Contains(body, "\u202E") {
				t.Errorf("%s does not make %q harmless", path, evil)
			}
		}
	}
}

func TestPagesKeepToTheirPolicy(t *testing.T) {
	h := serve(t, newFleet())
	for _, path := range allPages {
		w := get(t, h, path)
		policy := w.Header().Get("Content-Security-Policy")
		if !strings.HasPrefix(policy, "default-src 'none'") || strings.Contains(policy, "unsafe") || !strings.Contains(policy, "frame-ancestors 'none'") {
			t.Errorf("%s: policy %q", path, policy)
		}
		if found := regexp.MustCompile(`<style|\sstyle=|\son[a-z]+=|<script>|https?://`).FindString(w.Body.String()); found != "" {
			t.Errorf("%s has %q", path, found)
		}
	}
}

func TestOneRenderingServesManyReaders(t *testing.T) {
	f := newFleet()
	h := serve(t, f)
	first := get(t, h, "/ui/", "X-View", "1")
	for range 20 {
		get(t, h, "/ui/")
	}
	if n := f.built.Load(); n != 1 {
		t.Errorf("it was rendered %d times", n)
	}
	if again := get(t, h, "/ui/", "X-View", "1", "If-None-Match", first.Header().Get("Etag")); again.Code != http.StatusNotModified || again.Body.Len() > 0 {
		t.Errorf("an unchanged view has status %d", again.Code)
	}
	// What only grows older is the same page.
	for _, path := range []string{"/ui/", "/ui/jobs", "/ui/jobs/backup_databases", "/ui/runs/" + failedRun, "/ui/machines"} {
		f := newFleet()
		a := get(t, serve(t, f), path, "X-View", "1").Header().Get("Etag")
		f.later = 7 * time.Second
		if b := get(t, serve(t, f), path, "X-View", "1").Header().Get("Etag"); a != b || a == "" {
			t.Errorf("%s is another one after some seconds", path)
		}
	}
	viewer := f.token(t, saltpeter.RoleViewer)
	if body := get(t, h, "/ui/jobs/backup_databases", "Authorization", viewer).Body.String(); !strings.Contains(body, "Needs the role operator; you are viewer") {
		t.Error("a viewer is not told what he lacks")
	}
}

// However many look for something else, the jobs are gathered and sorted once.
func TestSearchesShareTheJobs(t *testing.T) {
	f := newFleet()
	h := serve(t, f)
	var all sync.WaitGroup
	for i := range 20 {
		all.Go(func() { get(t, h, "/ui/jobs?q="+strconv.Itoa(i)) })
	}
	all.Wait()
	get(t, h, "/ui/")
	if built, listed := f.built.Load(), f.listed.Load(); built != 21 || listed > 2 { // for what stands around each page, and for the lists
		t.Errorf("%d pages looked %d times at all jobs", built, listed)
	}
}

// Pages share a state for a second. Who follows the address of a run that began since then sees it.
func TestTheNewestRunHasAPage(t *testing.T) {
	f := newFleet()
	h := serve(t, f)
	get(t, h, "/ui/")
	run := f.run("backup_databases", f.ago(0), "s")
	if w := get(t, h, "/ui/runs/"+run.ID); w.Code != http.StatusOK || !strings.Contains(w.Body.String(), "Running on") {
		t.Errorf("the page of a new run answers %d", w.Code)
	}
}

// Where pages take long, a state is shown for longer.
func TestAStateIsShownForAsLongAsItsPagesTook(t *testing.T) {
	for took, want := range map[time.Duration]bool{0: true, 400 * time.Millisecond: true, 2 * time.Second: false} {
		m := &moment{began: time.Now().Add(-3 * time.Second), took: took}
		m.done = make(chan struct{})
		close(m.done)
		m.it = &summary.Summarizer{View: listed{View: must(apitest.New().Read(t.Context(), true))}}
		if m.over(0) != want {
			t.Errorf("after 3 s, with pages that took %s: over %v", took, !want)
		}
	}
}

func must[T any](it T, err error) T {
	if err != nil {
		panic(err)
	}
	return it
}

// A change must be seen on the next page, also where that comes from a node that rendered it a moment ago.
func TestOwnChangeIsSeenAtOnce(t *testing.T) {
	f := newFleet()
	h := serve(t, f)
	index := get(t, h, "/ui/", "X-View", "1").Header().Get("X-Index")
	f.AddJob("fresh", nil)
	if n, _ := strconv.Atoi(index); !strings.Contains(get(t, h, "/ui/", "Cookie", "ui_seen="+strconv.Itoa(n+1)).Body.String(), ">fresh</a>") {
		t.Errorf("a page of before the change was shown again")
	}
}

// What forms do is seen where the API shows it.
func TestForms(t *testing.T) {
	const job = "/ui/jobs/rotate_certs"
	f := newFleet()
	going := f.run("rotate_certs", f.ago(time.Minute), "ss").ID
	for _, c := range []struct {
		path      string
		form      url.Values
		to        string
		see, says string
	}{
		{job + "/start", url.Values{"on": {"all"}, "note": {"hi"}, "key": {"k"}}, "/ui/runs/rotate_certs_1795417500", "runs/rotate_certs_1795417500", `"note":"hi"`},
		{"/ui/jobs/backup_databases/start", url.Values{"on": {"failed"}, "parent": {failedRun}, "key": {"f"}}, "/ui/runs/backup_databases_1795417500", "runs/backup_databases_1795417500", `"parent":"` + failedRun + `","idempotency_key":"ui-`},
		{job + "/start", url.Values{"on": {"some"}, "machines": {" m1, m2\nm3 "}, "key": {"l"}}, "/ui/runs/rotate_certs_1795417501", "runs/rotate_certs_1795417501", `"subset":["m1","m2","m3"]`},
		{job + "/resume", nil, job, "jobs/rotate_certs", `"paused":null`},
		{job + "/pause", url.Values{"for": {"8h"}, "reason": {"why"}}, job, "jobs/rotate_certs", `"until":"20`},
		{job + "/pause", url.Values{"for": {""}}, job, "jobs/rotate_certs", `"until":null`},
		{job + "/known", url.Values{"remark": {"disk ordered"}}, job, "summaries/jobs/rotate_certs", `"remark":"disk ordered"`},
		{"/ui/runs/" + going + "/kill", url.Values{"machine": {"web-002"}}, "/ui/runs/" + going, "runs/" + going + "/machines/web-002", `"killing":true`},
		{"/ui/maintenance/begin", url.Values{"scope": {"group"}, "name": {"db"}, "for": {""}}, "/ui/maintenance", "maintenance/group/db", `"name":"db"`},
		{"/ui/maintenance/end", url.Values{"scope": {"group"}, "name": {"db"}}, "/ui/maintenance", "maintenance/group/db", `"items":[]`},
	} {
		h := serve(t, f)
		w := post(h, c.path, c.form)
		if w.Code != http.StatusSeeOther || w.Header().Get("Location") != c.to {
			t.Errorf("%s %v: status %d to %q", c.path, c.form, w.Code, w.Header().Get("Location"))
		}
		if body := get(t, h, "/api/v1/"+c.see).Body.String(); !strings.Contains(body, c.says) {
			t.Errorf("%s %v: %s lacks %s: %s", c.path, c.form, c.see, c.says, body)
		}
	}
	h, wrote := serve(t, f), len(f.Actors())
	for path, form := range map[string]url.Values{
		job + "/start": {"on": {"some"}}, job + "/pause": {"for": {"a while"}}, "/ui/maintenance/begin": {"scope": {"group"}, "for": {"2h"}},
	} {
		if w := post(h, path, form); w.Code != http.StatusBadRequest || len(f.Actors()) > wrote {
			t.Errorf("%s %v: status %d", path, form, w.Code)
		}
	}
	if w := post(h, "/ui/cluster/leader", url.Values{"to": {"sp-2"}}); w.Header().Get("Location") != "/ui/cluster" || f.moved != "sp-2" {
		t.Errorf("the leadership went to %q", f.moved)
	}
	if body := post(h, "/ui/machines?machine=db19", nil).Body.String(); !strings.Contains(body, "does not answer test.ping") {
		t.Error("the page does not say what is wrong with a machine")
	}
}

func TestSignIn(t *testing.T) {
	f := newFleet()
	_, secret, _ := strings.Cut(f.token(t, saltpeter.RoleOperator), " ")
	h := serve(t, f)
	for back, to := range map[string]string{"/ui/jobs?q=a": "/ui/jobs?q=a", "//evil.example/ui/": "/ui/"} {
		w := post(h, "/ui/login", url.Values{"token": {" " + secret + "\n"}, "back": {back}})
		if w.Header().Get("Location") != to || !strings.Contains(w.Header().Get("Set-Cookie"), secret) {
			t.Errorf("status %d to %q", w.Code, w.Header().Get("Location"))
		}
	}
	if body := get(t, h, "/ui/login", "Cookie", "saltpeter="+secret).Body.String(); !strings.Contains(body, "You are operator") {
		t.Error("the page does not say who is signed in")
	}
}

// A test of a channel shows what became of it on each node. Who may not send one sees why.
func TestChannelsAreTestedFromThePage(t *testing.T) {
	f := newFleet()
	h := serve(t, f)
	w := post(h, "/ui/notifications", url.Values{"channel": {"ops"}})
	if body := w.Body.String(); w.Code != http.StatusOK || !strings.Contains(body, "sp-1</span> sent it") || !strings.Contains(body, "no such file") {
		t.Errorf("status %d", w.Code)
	}
	if w := post(h, "/ui/notifications", nil); w.Code != http.StatusBadRequest {
		t.Errorf("without a channel: status %d", w.Code)
	}
	viewer := f.token(t, saltpeter.RoleViewer)
	if body := get(t, h, "/ui/notifications", "Authorization", viewer).Body.String(); !strings.Contains(body, "Needs the role operator") || !strings.Contains(body, "hc-ping.com answers: not found") || strings.Count(body, " disabled") != 2 {
		t.Error("a viewer may send tests")
	}
	if body := get(t, serve(t, &fleet{Node: apitest.New()}), "/ui/notifications").Body.String(); !strings.Contains(body, "Notifications are not set up") || !strings.Contains(body, "saltpeter_notify:") {
		t.Error("without a channel the page does not say what to do")
	}
}

func TestWhoIsNotKnownSignsIn(t *testing.T) {
	f := newFleet()
	f.token(t, saltpeter.RoleViewer)
	if w := get(t, serve(t, f), "/ui/jobs?q=a"); w.Header().Get("Location") != "/ui/login?back=%2Fui%2Fjobs%3Fq%3Da" {
		t.Errorf("led to %q", w.Header().Get("Location"))
	}
	f.SetStatus(func(s *summary.NodeStatus) { s.Forming = "it waits" })
	if w := get(t, serve(t, f), "/ui/"); w.Code != http.StatusServiceUnavailable || !strings.Contains(w.Body.String(), "spctl cluster init") {
		t.Errorf("status %d", w.Code)
	}
}

func TestOldAddressesLeadToThePages(t *testing.T) {
	h := serve(t, newFleet())
	for path, want := range map[string]string{"/": "/ui/", "/details/a%2Fb": "/ui/jobs/a%2Fb"} {
		if got := get(t, h, path, "Accept", "text/html").Header().Get("Location"); got != want {
			t.Errorf("%s leads to %q", path, got)
		}
	}
}

// manyJobs is a fleet of 1,500 jobs, one of which has printed much.
func manyJobs() *fleet {
	f := newFleet()
	for i := range 1500 {
		name := fmt.Sprintf("job-%04d", i)
		f.AddJob(name, nil)
		f.run(name, f.ago(time.Hour), "o")
	}
	f.Print(2, 1, []byte(strings.Repeat("a line of output that is not very long\n", 100_000)))
	return f
}

// The budgets of what a browser loads, compressed.
func TestSizes(t *testing.T) {
	style, script := 0, 0
	for name, a := range assets {
		switch {
		case strings.HasSuffix(name, ".css"):
			style += len(a.zipped)
		case strings.HasSuffix(name, ".js"):
			script += len(a.zipped)
		}
	}
	if style > 10<<10 || script > 12<<10 || style == 0 || script == 0 {
		t.Errorf("the style sheet has %d bytes, the scripts %d", style, script)
	}
	h := serve(t, manyJobs())
	for _, path := range allPages {
		w := get(t, h, path, "Accept-Encoding", "gzip")
		if w.Body.Len() > 300<<10 {
			t.Errorf("%s has %d bytes", path, w.Body.Len())
		}
		if w.Header().Get("Content-Encoding") == "gzip" {
			r, err := gzip.NewReader(bytes.NewReader(w.Body.Bytes()))
			if err != nil {
				t.Fatal(err)
			}
			if _, err := io.Copy(io.Discard, r); err != nil {
				t.Errorf("%s: %v", path, err)
			}
		}
	}
}

// TestDecodedSlash: a proxy may have taken the name of a job apart.
func TestDecodedSlash(t *testing.T) {
	h := serve(t, newFleet())
	for path, hint := range map[string]bool{"/ui/jobs/srv/backup": true, "/ui/nowhere": false} {
		w := get(t, h, path)
		if w.Code != http.StatusNotFound || strings.Contains(w.Body.String(), "proxy_pass must not end with a slash") != hint {
			t.Errorf("%s: %d %s", path, w.Code, w.Body)
		}
	}
}

// TestProblemPage: what the API refuses outside the pages is told as they tell it.
func TestProblemPage(t *testing.T) {
	w := httptest.NewRecorder()
	problem := api.NewProblem(saltpeter.Errorf(saltpeter.CodeForbidden, "<no>").WithHint("use $http_host"))
	ProblemPage(slog.New(slog.DiscardHandler))(w, httptest.NewRequest(http.MethodPost, "/ui/login", nil), problem)
	body := w.Body.String()
	if w.Code != http.StatusForbidden || !strings.Contains(body, "<h1>Forbidden</h1>") || !strings.Contains(body, "&lt;no&gt;") || !strings.Contains(body, "use $http_host") || w.Header().Get("Content-Security-Policy") == "" {
		t.Errorf("%d %s", w.Code, body)
	}
}

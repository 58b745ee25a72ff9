package server_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/apitest"
	"github.com/syscollective/saltpeter/api/server"
	"github.com/syscollective/saltpeter/api/summary"
	"github.com/syscollective/saltpeter/internal/model"
)

// newServer returns a Server for the fake node n.
func newServer(t *testing.T, n *apitest.Node) *server.Server {
	t.Helper()
	s, err := server.New(server.Config{Node: n, Now: n.Now, Socket: "/run/saltpeter/admin.sock"})
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// doRequest sends one request to h and returns the response. Each header has the form "Name: value".
func doRequest(h http.Handler, method, target, body string, header ...string) *http.Response {
	r := httptest.NewRequest(method, target, strings.NewReader(body))
	r.Header.Set("X-Request-Id", "req-1")
	if body != "" {
		r.Header.Set("Content-Type", "application/json")
	}
	for _, line := range header {
		name, value, _ := strings.Cut(line, ": ")
		r.Header.Set(name, value)
	}
	w := httptest.NewRecorder()
	h.ServeHTTP(w, r)
	return w.Result()
}

func mustReadBody(t *testing.T, resp *http.Response) []byte {
	t.Helper()
	b, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func mustReadProblem(t *testing.T, resp *http.Response) api.ErrorBody {
	t.Helper()
	if got := resp.Header.Get("Content-Type"); got != "application/problem+json" {
		t.Errorf("content type = %q, want application/problem+json", got)
	}
	var p api.ErrorBody
	if err := json.Unmarshal(mustReadBody(t, resp), &p); err != nil {
		t.Fatal(err)
	}
	if p.Status != resp.StatusCode {
		t.Errorf("problem status = %d, want the response status %d", p.Status, resp.StatusCode)
	}
	return p
}

// TestGoldenResponses compares the JSON of every resource with a golden file.
func TestGoldenResponses(t *testing.T) {
	const job, run = "cache%2Fwarm%20%E2%98%83%20100%25", "cache%2Fwarm%20%E2%98%83%20100%25_1795417495"
	tests := []struct{ name, method, path, body string }{
		{"status", "GET", "status", ""},
		{"version", "GET", "version", ""},
		{"jobs", "GET", "jobs?limit=2", ""},
		{"jobs-group", "GET", "jobs?group=infra", ""},
		{"jobs-name", "GET", "jobs?name=*_certs", ""},
		{"job", "GET", "jobs/backup_databases", ""},
		{"job-odd-name", "GET", "jobs/" + job, ""},
		{"job-unknown", "GET", "jobs/nothing", ""},
		{"skips", "GET", "jobs/backup_databases/skips", ""},
		{"next", "GET", "jobs/backup_databases/next?n=3", ""},
		{"search", "GET", "search?q=no+SPACE&ignore_case", ""},
		{"search-empty", "GET", "search", ""},
		{"messages", "GET", "messages", ""},
		{"salt-states", "GET", "salt-states", ""},
		{"activity", "GET", "activity?limit=2", ""},
		{"activity-bad-kind", "GET", "activity?kind=dance", ""},
		{"names", "GET", "summaries/names?q=ba", ""},
		{"new-lines", "GET", "runs/backup_databases_1795399500/machines/db19/new-lines", ""},
		{"next-never", "GET", "jobs/rotate_certs/next", ""},
		{"runs", "GET", "runs", ""},
		{"runs-of-job", "GET", "runs?job=backup_databases&limit=1", ""},
		{"runs-failed", "GET", "runs?state=failed,no-targets", ""},
		{"runs-unfinished", "GET", "runs?state=unfinished", ""},
		{"runs-of-machine", "GET", "runs?machine=db19&outcome=failed", ""},
		{"resources-bad-cursor", "GET", "resources?cursor=x", ""},
		{"run-counts", "GET", "summaries/runs?job=backup*", ""},
		{"departures", "GET", "summaries/departures?since=2026-11-22T18:00:00Z", ""},
		{"failed-runs", "GET", "summaries/failed-runs?active_since=2026-11-22T18:00:00Z&last_attempts=true", ""},
		{"failures", "GET", "summaries/failures", ""},
		{"runs-unknown-job", "GET", "runs?job=nothing", ""},
		{"run", "GET", "runs/" + run, ""},
		{"machines", "GET", "runs/backup_databases_1795399500/machines", ""},
		{"machines-in-progress", "GET", "runs/" + run + "/machines", ""},
		{"machine", "GET", "runs/" + run + "/machines/web%2F1%20%C3%BC%252F", ""},
		{"machine-unknown", "GET", "runs/" + run + "/machines/web9", ""},
		{"output-json", "GET", "runs/backup_databases_1795399500/machines/db19/output?offset=5&limit=8", ""},
		{"output-binary", "GET",
			"runs/cache%2Fwarm%20%E2%98%83%20100%25_1795417490/machines/web%2F1%20%C3%BC%252F/output?format=json", ""},
		{"maintenance", "GET", "maintenance", ""},
		{"config-history", "GET", "config/history?limit=1", ""},
		{"config-reload", "POST", "config/reload", ""},
		{"explain", "POST", "schedule/explain",
			`{"expr":"0 2 13 * 5","timezone":"Europe/Bucharest","day_match":"or","after":"2026-11-23T00:00:00Z",` +
				`"n":2}`},
		{"explain-invalid", "POST", "schedule/explain", `{"expr":"*/60 * * * *"}`},
		{"start", "POST", "jobs/backup_databases/runs", `{"note":"again","machines":["db07"]}`},
		{"start-at", "POST", "jobs/backup_databases/runs",
			`{"at":"2026-11-24T03:00:00+01:00","note":"tonight","machines":["db07","server01"]}`},
		{"start-at-past", "POST", "jobs/backup_databases/runs", `{"at":"1970-01-01T00:00:00Z"}`},
		{"exec-at", "POST", "exec", `{"at":"2026-11-24T02:00:00Z"}`},
		{"kill", "POST", "runs/" + run + "/kill", ``},
		{"kill-machine", "POST", "runs/" + run + "/machines/web2/kill", `{}`},
		{"maintenance-on", "PUT", "maintenance/group/db", `{"for":"2h","reason":"SAN firmware"}`},
		{"maintenance-off", "DELETE", "maintenance/machine/server01", ""},
		{"pause", "POST", "jobs/backup_databases/pause", `{"reason":"SAN"}`},
		{"resume", "POST", "jobs/rotate_certs/resume?force=true", ""},
		{"body-problems", "POST", "jobs/backup_databases/runs", `{"note":7,"machine":"db07","machines":"x"}`},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := apitest.SampleNode()
				h := newServer(t, n).Handler(server.OriginNetwork)
				resp := doRequest(h, test.method, "/api/v1/"+test.path, test.body)
				var pretty bytes.Buffer
				if err := json.Indent(&pretty, mustReadBody(t, resp), "", "  "); err != nil {
					t.Fatal(err)
				}
				got := fmt.Sprintf("%s /api/v1/%s %s\n%d %s\n%s",
					test.method, test.path, test.body, resp.StatusCode, resp.Header.Get("Content-Type"), pretty.Bytes())
				apitest.AssertGolden(t, test.name+".golden", []byte(got))
			})
		})
	}
}

// declaredCodes returns the error codes that package model declares, by parsing its source.
func declaredCodes(t *testing.T) []model.ErrorCode {
	t.Helper()
	file, err := parser.ParseFile(token.NewFileSet(), "../../internal/model/error.go", nil, 0)
	if err != nil {
		t.Fatal(err)
	}
	var codes []model.ErrorCode
	ast.Inspect(file, func(n ast.Node) bool {
		spec, ok := n.(*ast.ValueSpec)
		if !ok || len(spec.Values) != 1 || !strings.HasPrefix(spec.Names[0].Name, "Code") {
			return true
		}
		text, err := strconv.Unquote(spec.Values[0].(*ast.BasicLit).Value)
		if err != nil {
			t.Fatal(err)
		}
		codes = append(codes, model.ErrorCode(text))
		return true
	})
	return codes
}

func TestErrorCodesMapToStatuses(t *testing.T) {
	codes := declaredCodes(t)
	if len(codes) < 10 {
		t.Fatalf("found only %d codes in package model", len(codes))
	}
	want := map[model.ErrorCode]int{
		"invalid":         400,
		"not-found":       404,
		"conflict":        409,
		"key-reused":      422,
		"unauthenticated": 401,
		"forbidden":       403,
		"too-large":       413,
		"too-many":        429,
		"no-leader":       503,
		"unavailable":     503,
		"timeout":         504,
		"invalid-config":  422,
		"internal":        500,
	}
	for _, code := range codes {
		n := apitest.SampleNode()
		n.InjectError(model.Errorf(code, "it went wrong").WithHint("mend it"))
		resp := doRequest(newServer(t, n).Handler(server.OriginNetwork), "GET", "/api/v1/jobs", "")
		p := mustReadProblem(t, resp)
		if resp.StatusCode != want[code] {
			t.Errorf("%s: status %d, want %d", code, resp.StatusCode, want[code])
		}
		if p.Code != code || p.Detail != "it went wrong" || p.Hint != "mend it" || p.Title == "" ||
			p.RequestID != "req-1" || p.Instance != "/api/v1/jobs" {
			t.Errorf("%s: problem = %+v, want the error's fields, request ID and path", code, p)
		}
		if p.Retryable != (resp.Header.Get("Retry-After") != "") {
			t.Errorf("%s: retryable = %v but Retry-After = %q, want both or neither",
				code, p.Retryable, resp.Header.Get("Retry-After"))
		}
		if decoded := p.Err(); decoded.Code != code || decoded.Message != "it went wrong" || decoded.Hint != "mend it" {
			t.Errorf("%s: decoded error = %+v, want the original code, message and hint", code, decoded)
		}
	}
}

// panickingNode panics in JobSource, before a response has started, and in its feed, in the middle of a response.
type panickingNode struct{ *apitest.Node }

func (panickingNode) JobSource(string, model.Digest) string { panic("no such thing") }
func (panickingNode) Events() summary.Feed                  { return panickingFeed{} }

type panickingFeed struct{ summary.Feed }

func (panickingFeed) Bounds() (first, next uint64) { return 1, 1 }
func (panickingFeed) Changed() <-chan struct{}     { panic("no such event") }

// A panic is logged with its stack, and is reported to the client if the response has not started yet.
func TestHandlerPanicIsReported(t *testing.T) {
	n := apitest.SampleNode()
	var log bytes.Buffer
	s, err := server.New(server.Config{Node: panickingNode{n}, Log: slog.New(slog.NewTextHandler(&log, nil))})
	if err != nil {
		t.Fatal(err)
	}
	h := s.Handler(server.OriginSocket)
	p := mustReadProblem(t, doRequest(h, "GET", "/api/v1/jobs/rotate_certs", ""))
	if p.Code != model.CodeInternal || p.RequestID != "req-1" {
		t.Errorf("problem = %+v, want CodeInternal with the request ID", p)
	}
	defer func() {
		if got := recover(); got != http.ErrAbortHandler { // this panic aborts the connection
			t.Errorf("stream panicked with %v, want http.ErrAbortHandler", got)
		}
		for _, part := range []string{"no such thing", "no such event", "request=req-1", "level=ERROR", "api_test.go"} {
			if !strings.Contains(log.String(), part) {
				t.Errorf("no %q in the log: %s", part, &log)
			}
		}
	}()
	doRequest(h, "GET", "/api/v1/events", "")
}

// After a timeout, a request that is not idempotent must not be marked retryable. Its hint is to check the outcome
// first.
func TestTimeoutIsRetryableOnlyIfIdempotent(t *testing.T) {
	n := apitest.SampleNode()
	n.InjectError(model.Errorf(model.CodeTimeout, "it went wrong"))
	h := newServer(t, n).Handler(server.OriginSocket)
	for _, test := range []struct {
		method, path, header string
		retry                bool
	}{
		{"GET", "jobs", "", true},
		{"POST", "jobs/backup_databases/runs", "", false},
		{"POST", "jobs/backup_databases/runs", "Idempotency-Key: k", true},
		{"POST", "tokens", "", false},
		{"DELETE", "maintenance/all", "", true},
	} {
		body := ""
		if test.path == "tokens" {
			body = `{"name":"x","role":"viewer"}`
		}
		resp := doRequest(h, test.method, "/api/v1/"+test.path, body, test.header)
		p := mustReadProblem(t, resp)
		if p.Code != model.CodeTimeout || p.Retryable != test.retry ||
			(resp.Header.Get("Retry-After") != "") != test.retry || (p.Hint == api.CheckBeforeRetryHint) == test.retry {
			t.Errorf("%s %s %s: problem = %+v, want a timeout, retryable only if idempotent",
				test.method, test.path, test.header, p)
		}
	}
}

func TestInternalErrorHidesDetails(t *testing.T) {
	n := apitest.SampleNode()
	n.InjectError(fmt.Errorf("open /var/lib/secret: %w", io.ErrUnexpectedEOF))
	resp := doRequest(newServer(t, n).Handler(server.OriginNetwork), "GET", "/api/v1/jobs", "")
	raw := mustReadBody(t, resp)
	if resp.StatusCode != 500 || bytes.Contains(raw, []byte("secret")) {
		t.Errorf("response = %d %s, want 500 without the error's details", resp.StatusCode, raw)
	}
}

// TestInvalidRequests checks the status and message for each kind of invalid request.
func TestInvalidRequests(t *testing.T) {
	long := strings.Repeat("x", 2000)
	tests := []struct {
		method, path, body string
		status             int
		wantDetail         string
	}{
		{"GET", "/api/v1/jobz", "", 404, "there is no /api/v1/jobz"},
		{"GET", "/nothing", "", 404, "there is no /nothing"},
		{"POST", "/api/v1/status", "", 405, "POST is not allowed on"},
		{"DELETE", "/api/v1/jobs/x", "", 405, "DELETE is not allowed on"},
		{"GET", "/api/v1/jobs?limit=0", "", 400, `parameter limit: "0" is not a whole number from 1`},
		{"GET", "/api/v1/jobs?limit=many", "", 400, "parameter limit"},
		{"GET", "/api/v1/jobs?limit=1&limit=2", "", 400, `parameter "limit" is given 2 times`},
		{"GET", "/api/v1/jobs?cursor=zzz", "", 400, `cursor "zzz" does not belong to this list`},
		{"GET", "/api/v1/runs?cursor=ajE", "", 400, "does not belong to this list"},
		{"GET", "/api/v1/runs?stat=failed", "", 400, `unknown parameter "stat"`},
		{"GET", "/api/v1/runs?state=broken", "", 400, `parameter state: "broken" is not a state: claimed, running`},
		{"GET", "/api/v1/runs?state=", "", 400, "parameter state"},
		{"GET", "/api/v1/runs?consistency=maybe", "", 400, "parameter consistency"},
		{"GET", "/api/v1/runs?job=%zz", "", 400, "query string"},
		{"GET", "/api/v1/runs/nothing", "", 404, `run "nothing" not found`},
		{"GET", "/api/v1/runs/nothing/machines", "", 404, `run "nothing" not found`},
		{"GET", "/api/v1/jobs/nothing/skips", "", 404, `job "nothing" not found`},
		{"GET", "/api/v1/jobs/backup_databases/next?n=100000", "", 400, "parameter n"},
		{"GET", "/api/v1/jobs/backup_databases/next?after=today", "", 400, "a time like 2026"},
		{"GET", "/api/v1/runs/backup_databases_1795399500/machines/db19/output?offset=-1", "", 400, "parameter offset"},
		{"GET", "/api/v1/runs/backup_databases_1795399500/machines/db19/output?format=xml", "", 400,
			"one of json, raw"},
		{"GET", "/api/v1/runs/backup_databases_1795399500/machines/db19/output?format=json&follow=1", "", 400,
			"raw or sse (required with follow)"},
		{"GET", "/api/v1/runs/backup_databases_1795399500/machines/db19/output?format=sse&limit=7", "", 400,
			"parameter limit"},
		{"GET", "/api/v1/runs/backup_databases_1795399500?wait=3600", "", 400, "parameter wait"},
		{"POST", "/api/v1/jobs/nothing/runs", "", 404, `job "nothing" not found`},
		{"POST", "/api/v1/jobs/backup_databases/runs", `{"note":`, 400, "the body is not valid JSON"},
		{"POST", "/api/v1/jobs/backup_databases/runs", `[]`, 400, "the body is not a JSON object"},
		{"POST", "/api/v1/jobs/backup_databases/runs", `{} {}`, 400, "the body is not valid JSON"},
		{"POST", "/api/v1/jobs/backup_databases/runs", `{"note":"` + long + `"}`, 400, "note has 2000 bytes"},
		{"POST", "/api/v1/jobs/backup_databases/runs", `{"note":"` + strings.Repeat(long, 600) + `"}`, 413,
			"more than 1048576 bytes"},
		{"POST", "/api/v1/jobs/backup_databases/runs", `{"machines":["a",""]}`, 400, "machines 1 is empty"},
		{"POST", "/api/v1/jobs/backup_databases/runs", `{"machines":["a\u0000"]}`, 400, "has a control character"},
		{"POST", "/api/v1/runs/backup_databases_1795399500/kill", "", 409, "the run is finished"},
		{"POST", "/api/v1/runs/backup_databases_1795399500/kill", `{"machines":["db99"]}`, 404,
			`machine "db99" is not in run`},
		{"POST", "/api/v1/runs/backup_databases_1795399500/kill", `{"machines":[]}`, 400, "machines is empty"},
		{"POST", "/api/v1/runs/backup_databases_1795399500/kill", `{"machines":null}`, 400, "machines is empty"},
		{"POST", "/api/v1/jobs/backup_databases/runs", `{"machines":[]}`, 400, "machines is empty"},
		{"POST", "/api/v1/jobs/backup_databases/runs", `{"machines":null}`, 400, "machines is empty"},
		{"PUT", "/api/v1/maintenance/all", `{}`, 400, "the duration is missing"},
		{"PUT", "/api/v1/maintenance/all", `{"for":60,"forever":true}`, 400,
			"the duration is missing or given more than once"},
		{"PUT", "/api/v1/maintenance/all", `{"for":"soon"}`, 400, "the body has invalid fields"},
		{"PUT", "/api/v1/maintenance/all", `{"for":-5}`, 400, "the body has invalid fields"},
		{"PUT", "/api/v1/maintenance/all", `{"until":"2020-01-01T00:00:00Z"}`, 400, "until is in the past"},
		{"PUT", "/api/v1/maintenance/all", `{"until":"2099-01-01T00:00:00Z"}`, 400, "more than ten years"},
		{"PUT", "/api/v1/maintenance/all/x", `{"forever":true}`, 400, "scope all has no name"},
		{"PUT", "/api/v1/maintenance/group", `{"forever":true}`, 400, "scope group needs a name"},
		{"PUT", "/api/v1/maintenance/planet/mars", `{"forever":true}`, 404, `there is no scope "planet"`},
		{"PUT", "/api/v1/maintenance/group/dbs", `{"forever":true}`, 404, `no job is in group "dbs"`},
		{"PUT", "/api/v1/maintenance/job/nothing", `{"forever":true}`, 404, `job "nothing" not found`},
		{"DELETE", "/api/v1/maintenance/all", `{"force":true}`, 400, "the body has invalid fields"},
		{"POST", "/api/v1/jobs/nothing/pause", "", 404, `job "nothing" not found`},
		{"POST", "/api/v1/jobs/nothing/resume", "", 404, `job "nothing" not found`},
		{"POST", "/api/v1/schedule/explain", `{"expr":"* * * * *","n":0}`, 400, "n is out of range"},
		{"POST", "/api/v1/schedule/explain", `{"expr":"* * * * *","day_match":"xor"}`, 400,
			"day_match is not a valid choice"},
		{"POST", "/api/v1/schedule/explain", `{"expr":"* * * * *","after":"noon"}`, 400, "the body has invalid fields"},
	}
	for _, test := range tests {
		n := apitest.SampleNode()
		resp := doRequest(newServer(t, n).Handler(server.OriginNetwork), test.method, test.path, test.body)
		p := mustReadProblem(t, resp)
		if resp.StatusCode != test.status || !strings.Contains(p.Detail, test.wantDetail) {
			t.Errorf("%s %s %.60s\n got %d %q (%v)\nwant %d %q",
				test.method, test.path, test.body, resp.StatusCode, p.Detail, p.Errors, test.status, test.wantDetail)
		}
		if (test.method == "GET" || test.status == 400) && len(n.Actors()) > 0 {
			t.Errorf("%s %s was rejected but made a write", test.method, test.path)
		}
	}
}

func TestHTTPMethodsAndContentTypes(t *testing.T) {
	h := newServer(t, apitest.SampleNode()).Handler(server.OriginNetwork)
	resp := doRequest(h, "OPTIONS", "/api/v1/maintenance/all", "")
	if got := resp.Header.Get("Allow"); resp.StatusCode != 204 || got != "DELETE, GET, HEAD, OPTIONS, PUT" {
		t.Errorf("OPTIONS: status %d, Allow %q, want 204 and all five methods", resp.StatusCode, got)
	}
	if resp := doRequest(h, "HEAD", "/api/v1/status", ""); resp.StatusCode != 200 {
		t.Errorf("HEAD: status = %d, want 200", resp.StatusCode)
	}
	resp = doRequest(h, "POST", "/api/v1/jobs/backup_databases/runs", "note=x",
		"Content-Type: application/x-www-form-urlencoded")
	if p := mustReadProblem(t, resp); resp.StatusCode != 415 || p.Code != model.CodeInvalid {
		t.Errorf("form body: got %d %+v, want 415 and CodeInvalid", resp.StatusCode, p)
	}
	resp = doRequest(h, "POST", "/api/v1/jobs/backup_databases/runs", "{}", "Sec-Fetch-Site: cross-site")
	if p := mustReadProblem(t, resp); resp.StatusCode != 403 || p.Code != model.CodeForbidden {
		t.Errorf("cross-origin request: got %d %+v, want 403 and CodeForbidden", resp.StatusCode, p)
	}
}

// TestPaginationIsStable pages through lists with every page size while runs are added. Each original item must appear
// exactly once.
func TestPaginationIsStable(t *testing.T) {
	for limit := 1; limit <= 6; limit++ {
		n := apitest.SampleNode()
		for i := range 3 {
			name := strconv.Itoa(i)
			n.AddWindow(model.Window{Scope: model.ScopeMachine, Name: name, FromMillis: n.Now().UnixMilli()})
			if _, err := n.PutToken(t.Context(), model.Actor{}, model.Token{Name: name}); err != nil {
				t.Fatal(err)
			}
		}
		h := newServer(t, n).Handler(server.OriginSocket)
		want := map[string]int{
			"runs":                        5,
			"jobs":                        3,
			"jobs/backup_databases/skips": 2,
			"runs/backup_databases_1795399500/machines": 3,
			"maintenance": 4,
			"tokens":      3,
		}
		for path, total := range want {
			seen := map[string]int{}
			pages := 0
			cursor := ""
			for {
				resp := doRequest(h, "GET",
					fmt.Sprintf("/api/v1/%s?limit=%d&cursor=%s", path, limit, url.QueryEscape(cursor)), "")
				var page api.Page[json.RawMessage]
				if err := json.Unmarshal(mustReadBody(t, resp), &page); err != nil {
					t.Fatal(err)
				}
				if len(page.Items) > limit {
					t.Fatalf("%s: page has %d items, want at most %d", path, len(page.Items), limit)
				}
				for _, raw := range page.Items {
					seen[string(raw)]++
				}
				if path == "runs" {
					n.AddRun("rotate_certs", n.Now())
				}
				pages++
				if page.NextCursor == "" || pages > 10 {
					break
				}
				cursor = page.NextCursor
			}
			if len(seen) != total {
				t.Errorf("%s with limit %d: %d items, want %d", path, limit, len(seen), total)
			}
			for item, times := range seen {
				if times != 1 {
					t.Errorf("%s with limit %d: got %d copies of %s, want 1", path, limit, times, item)
				}
			}
		}
	}
}

func TestIdempotencyKey(t *testing.T) {
	n := apitest.SampleNode()
	h := newServer(t, n).Handler(server.OriginSocket)
	const path = "/api/v1/jobs/backup_databases/runs"
	runID := func(resp *http.Response) string {
		var run api.Run
		if err := json.Unmarshal(mustReadBody(t, resp), &run); err != nil {
			t.Fatal(err)
		}
		return run.ID
	}
	first := doRequest(h, "POST", path, `{"note":"a"}`, "Idempotency-Key: k1")
	if got := first.Header.Get("Location"); got != "/api/v1/runs/backup_databases_1795417500" {
		t.Errorf("Location = %q, want the path of the new run", got)
	}
	firstID := runID(first)
	if again := runID(doRequest(h, "POST", path, `{"note":"a"}`, `Idempotency-Key: "k1"`)); again != firstID {
		t.Errorf("the same key started two runs: %s and %s", firstID, again)
	}
	if other := runID(doRequest(h, "POST", path, `{"note":"a"}`, "Idempotency-Key: k2")); other == firstID {
		t.Errorf("a different key returned the same run %s", other)
	}
	if resp := doRequest(h, "POST", path, `{"note":"b"}`, "Idempotency-Key: k1"); resp.StatusCode != 422 {
		t.Errorf("same key with a different note: status = %d, want 422", resp.StatusCode)
	}
	for _, bad := range []string{"two words", strings.Repeat("k", 256), "ü", `""`} {
		if resp := doRequest(h, "POST", path, "", "Idempotency-Key: "+bad); resp.StatusCode != 400 {
			t.Errorf("invalid key %.20q: status = %d, want 400", bad, resp.StatusCode)
		}
	}
}

func TestReadConsistencyWithoutLeader(t *testing.T) {
	n := apitest.SampleNode()
	n.InjectError(model.Errorf(model.CodeNoLeader, "no leader"))
	h := newServer(t, n).Handler(server.OriginSocket)
	resp := doRequest(h, "GET", "/api/v1/jobs", "")
	if resp.StatusCode != 503 || resp.Header.Get("X-Saltpeter-Known-Leader") != "false" {
		t.Errorf("strong read: got %d %v, want 503 and no known leader", resp.StatusCode, resp.Header)
	}
	resp = doRequest(h, "GET", "/api/v1/jobs?consistency=stale", "")
	if resp.StatusCode != 200 || resp.Header.Get("X-Saltpeter-Index") == "" {
		t.Errorf("stale read: got %d %v, want 200 with an index", resp.StatusCode, resp.Header)
	}
	var status api.Status
	if err := json.Unmarshal(mustReadBody(t, doRequest(h, "GET", "/api/v1/status", "")), &status); err != nil {
		t.Fatal(err)
	}
	if !status.Stale || status.Jobs.Total != 3 {
		t.Errorf("status without a leader = %+v, want stale with 3 jobs", status)
	}
}

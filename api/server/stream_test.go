package server_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/apitest"
	"github.com/syscollective/saltpeter/api/server"
	"github.com/syscollective/saltpeter/api/summary"
	"github.com/syscollective/saltpeter/internal/model"
)

// mustGet sends a GET request to a real server. Each header has the form "Name: value".
func mustGet(t *testing.T, url string, header ...string) *http.Response {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, url, nil)
	if err != nil {
		t.Fatal(err)
	}
	for _, line := range header {
		name, value, _ := strings.Cut(line, ": ")
		req.Header.Set(name, value)
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { resp.Body.Close() })
	return resp
}

// Each chunk must arrive unchanged before the next one is written, and the stream must end when the machine has a
// result.
func TestFollowOutput(t *testing.T) {
	n := apitest.New()
	n.AddJob("j", nil)
	run := n.AddRun("j", n.Now(), "m")
	srv := httptest.NewServer(newServer(t, n).Handler(server.OriginNetwork))
	defer srv.Close()
	n.StartTarget(run.Num, 0)
	resp := mustGet(t, srv.URL+"/api/v1/runs/"+run.ID+"/machines/m/output?format=raw&follow&offset=2")
	if got := resp.Header.Get("Content-Type"); got != "application/octet-stream" {
		t.Errorf("content type = %q, want application/octet-stream", got)
	}
	var want, got []byte
	for i := range 20 {
		chunk := bytes.Repeat([]byte{byte(i), 0xff, '\n'}, 1+i*5000)
		n.AppendOutput(run.Num, 0, chunk)
		want = append(want, chunk...)
		buf := make([]byte, len(want)-2-len(got))
		if _, err := io.ReadFull(resp.Body, buf); err != nil {
			t.Fatalf("piece %d: %v", i, err)
		}
		got = append(got, buf...)
	}
	n.AppendOutput(run.Num, 0, []byte("end"))
	n.FinishTarget(run.Num, 0, model.OK, 0)
	rest, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	got = append(got, rest...)
	if !bytes.Equal(got, append(want, "end"...)[2:]) {
		t.Errorf("got %d bytes that differ from the %d written", len(got), len(want))
	}
	if final := resp.Trailer.Get("X-Saltpeter-Output-Final"); final != "true" {
		t.Errorf("trailer = %q, want true", final)
	}
}

// A stream that ends at its limit is reported as final only if it reached the end of the finished output.
func TestFollowOutputWithLimit(t *testing.T) {
	n := apitest.New()
	n.AddJob("j", nil)
	run := n.AddRun("j", n.Now(), "m")
	n.AppendOutput(run.Num, 0, make([]byte, 100))
	h := newServer(t, n).Handler(server.OriginNetwork)
	path := "/api/v1/runs/" + run.ID + "/machines/m/output?format=raw&follow"
	final := func(query string) string {
		resp := doRequest(h, "GET", path+query, "")
		mustReadBody(t, resp)
		return resp.Trailer.Get("X-Saltpeter-Output-Final")
	}
	if got := final("&limit=100"); got != "false" {
		t.Errorf("all output so far of a running command: final = %s, want false", got)
	}
	n.FinishTarget(run.Num, 0, model.OK, 0)
	for query, want := range map[string]string{
		"&limit=20":           "false",
		"&offset=70&limit=20": "false",
		"&limit=100":          "true",
		"&offset=70&limit=40": "true",
		"":                    "true",
	} {
		if got := final(query); got != want {
			t.Errorf("%q: final %s, want %s", query, got, want)
		}
	}
}

func TestRawOutput(t *testing.T) {
	n := apitest.New()
	n.AddJob("j", nil)
	run := n.AddRun("j", n.Now(), "m")
	all := bytes.Repeat([]byte("0123456789abcdef\x00\xfe"), 20_000)
	n.AppendOutput(run.Num, 0, all)
	h := newServer(t, n).Handler(server.OriginNetwork)
	for _, test := range []struct {
		query    string
		from, to int
	}{
		{"", 0, len(all)},
		{"&offset=7", 7, len(all)},
		{"&offset=7&limit=3", 7, 10},
		{"&offset=70000&limit=100000", 70000, 170000},
		{"&offset=999999999", len(all), len(all)},
		{"&follow=0&limit=5", 0, 5},
	} {
		resp := doRequest(h, "GET", "/api/v1/runs/"+run.ID+"/machines/m/output?format=raw"+test.query, "")
		if got := mustReadBody(t, resp); !bytes.Equal(got, all[test.from:test.to]) {
			t.Errorf("%q: %d bytes, want [%d:%d]", test.query, len(got), test.from, test.to)
		}
		if got := resp.Header.Get("Content-Length"); got != fmt.Sprint(test.to-test.from) {
			t.Errorf("%q: Content-Length = %s, want the size of the range", test.query, got)
		}
		if resp.Header.Get("X-Saltpeter-Output-Final") != "false" {
			t.Errorf("%q: X-Saltpeter-Output-Final is not false", test.query)
		}
	}
}

// A stream beyond the limit is rejected, and a released slot can be used again.
func TestStreamLimit(t *testing.T) {
	n := apitest.New()
	n.AddJob("j", nil)
	run := n.AddRun("j", n.Now(), "m")
	s, err := server.New(server.Config{Node: n, MaxStreams: 1})
	if err != nil {
		t.Fatal(err)
	}
	srv := httptest.NewServer(s.Handler(server.OriginNetwork))
	defer srv.Close()
	url := srv.URL + "/api/v1/runs/" + run.ID + "/machines/m/output?format=raw&follow=true"
	first := mustGet(t, url)
	if p := mustReadProblem(t, mustGet(t, url)); p.Code != model.CodeTooMany {
		t.Errorf("second stream: problem = %+v, want CodeTooMany", p)
	}
	n.FinishTarget(run.Num, 0, model.OK, 0)
	if _, err := io.ReadAll(first.Body); err != nil {
		t.Fatal(err)
	}
	if resp := mustGet(t, url); resp.StatusCode != 200 {
		t.Errorf("after the first stream ended: status = %d, want 200", resp.StatusCode)
	}
}

// TestLongPollRun waits for changes of a run. It uses synctest, so the durations are exact.
func TestLongPollRun(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := apitest.New()
		n.AddJob("j", nil)
		run := n.AddRun("j", n.Now(), "m")
		s, err := server.New(server.Config{Node: n})
		if err != nil {
			t.Fatal(err)
		}
		h := s.Handler(server.OriginNetwork)
		tag := doRequest(h, "GET", "/api/v1/runs/"+run.ID, "").Header.Get("Etag")
		if tag == "" {
			t.Fatal("no ETag")
		}
		wait := func() (*http.Response, time.Duration) {
			before := time.Now()
			resp := doRequest(h, "GET", "/api/v1/runs/"+run.ID+"?wait=45", "", "If-None-Match: "+tag)
			return resp, time.Since(before)
		}
		if resp, elapsed := wait(); resp.StatusCode != 304 || elapsed != 45*time.Second {
			t.Errorf("unchanged run: status %d after %v, want 304 after 45s", resp.StatusCode, elapsed)
		}
		go func() {
			time.Sleep(5 * time.Second)
			n.AddJob("other", nil) // does not change the run
			time.Sleep(5 * time.Second)
			n.StartTarget(run.Num, 0)
		}()
		if resp, elapsed := wait(); resp.StatusCode != 200 || elapsed < 10*time.Second || elapsed > 11*time.Second {
			t.Errorf("changed run: status %d after %v, want 200 after 10s to 11s", resp.StatusCode, elapsed)
		}
	})
}

// On the unix socket, the caller is identified without a token, and a stream ends when the server stops.
func TestServeUnixSocket(t *testing.T) {
	n := apitest.New()
	n.Configure(func(s *model.Settings) { s.Auth = "token" })
	n.AddJob("j", nil)
	run := n.AddRun("j", n.Now(), "m")
	path := filepath.Join(t.TempDir(), "admin.sock")
	ln, err := net.Listen("unix", path)
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	served := make(chan error, 1)
	go func() { served <- newServer(t, n).Serve(ctx, ln, server.OriginSocket) }()
	httpClient := &http.Client{
		Transport: &http.Transport{DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "unix", path)
		}},
	}
	resp, err := httpClient.Post("http://node/api/v1/jobs/j/runs", "application/json", strings.NewReader("{}"))
	if err != nil {
		t.Fatal(err)
	}
	resp.Body.Close()
	if resp.StatusCode != 201 {
		t.Errorf("start over the socket: status = %d, want 201", resp.StatusCode)
	}
	want := fmt.Sprint("uid ", os.Getuid())
	if name, err := exec.Command("id", "-un").Output(); err == nil {
		want = strings.TrimSpace(string(name))
	}
	actor := n.Actors()[0]
	if actor.Name != want || actor.Origin != "unix socket" || actor.RequestID == "" {
		t.Errorf("actor = %+v, want %s", actor, want)
	}
	stream, err := httpClient.Get("http://node/api/v1/runs/" + run.ID + "/machines/m/output?format=raw&follow=true")
	if err != nil {
		t.Fatal(err)
	}
	defer stream.Body.Close()
	stop()
	if err := <-served; err != nil {
		t.Errorf("Serve = %v, want nil", err)
	}
	_, err = io.ReadAll(stream.Body)
	if final := stream.Trailer.Get("X-Saltpeter-Output-Final"); err == nil && final == "true" {
		t.Error("an interrupted stream is marked final")
	}
}

func TestServeReturnsListenerError(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	ln.Close()
	if err := newServer(t, apitest.New()).Serve(t.Context(), ln, server.OriginNetwork); !errors.Is(err, net.ErrClosed) {
		t.Errorf("Serve on a closed listener = %v, want net.ErrClosed", err)
	}
}

func TestAccessWithoutToken(t *testing.T) {
	const read, write = "GET /api/v1/status", "POST /api/v1/runs/x/kill"
	metrics := http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, "up 1\n") })
	tests := []struct {
		auth, apiRead string
		origin        server.Origin
		request       string
		status        int
	}{
		{"token", "token", server.OriginNetwork, read, 401},
		{"token", "token", server.OriginNetwork, write, 401},
		{"token", "token", server.OriginNetwork, "GET /metrics", 401},
		{"token", "token", server.OriginNetwork, "GET /healthz", 200},
		{"token", "token", server.OriginNetwork, "GET /readyz", 200},
		{"token", "token", server.OriginNetwork, "GET /leader", 200},
		{"token", "token", server.OriginSocket, read, 200},
		{"token", "token", server.OriginSocket, write, 404},
		{"token", "open", server.OriginNetwork, read, 200},
		{"token", "open", server.OriginNetwork, "GET /metrics", 200},
		{"token", "open", server.OriginNetwork, write, 401},
		{"none", "token", server.OriginNetwork, read, 200},
		{"none", "token", server.OriginNetwork, write, 404},
	}
	for _, test := range tests {
		n := apitest.New()
		n.Configure(func(s *model.Settings) { s.Auth, s.APIRead = test.auth, test.apiRead })
		s, err := server.New(server.Config{Node: n, Metrics: metrics, Socket: "/tmp/x.sock"})
		if err != nil {
			t.Fatal(err)
		}
		method, path, _ := strings.Cut(test.request, " ")
		resp := doRequest(s.Handler(test.origin), method, path, "")
		if resp.StatusCode != test.status {
			t.Errorf("%+v: unexpected status %d", test, resp.StatusCode)
		}
		if got := resp.Header.Get("X-Saltpeter-Auth"); (got == "none") != (test.auth == "none") {
			t.Errorf("%+v: X-Saltpeter-Auth = %q, want none only with auth none", test, got)
		}
		if resp.StatusCode != 401 {
			continue
		}
		if p := mustReadProblem(t, resp); p.Code != model.CodeUnauthenticated ||
			!strings.Contains(p.Hint, "unix:///tmp/x.sock") {
			t.Errorf("%+v: problem = %+v, want CodeUnauthenticated with a socket hint", test, p)
		}
		if len(n.Actors()) > 0 {
			t.Errorf("%+v: the rejected request made a write", test)
		}
	}
}

// A node that has just started does not know its access settings yet.
func TestAccessBeforeConfiguration(t *testing.T) {
	n := apitest.New()
	n.ClearConfig()
	s := newServer(t, n)
	p := mustReadProblem(t, doRequest(s.Handler(server.OriginNetwork), "GET", "/api/v1/jobs", ""))
	if p.Code != model.CodeUnavailable || !p.Retryable {
		t.Errorf("network: problem = %+v, want a retryable CodeUnavailable", p)
	}
	if resp := doRequest(s.Handler(server.OriginSocket), "GET", "/api/v1/jobs", ""); resp.StatusCode != 200 {
		t.Errorf("socket: status = %d, want 200", resp.StatusCode)
	}
	if resp := doRequest(s.Handler(server.OriginNetwork), "GET", "/readyz?verbose", ""); resp.StatusCode != 503 {
		t.Errorf("readyz: status = %d, want 503", resp.StatusCode)
	}
}

func TestHealthChecks(t *testing.T) {
	tests := []struct {
		name    string
		change  func(*summary.NodeStatus)
		path    string
		status  int
		content string
	}{
		{"well", func(*summary.NodeStatus) {}, "/healthz", 200, "ok\n"},
		{"leads", func(*summary.NodeStatus) {}, "/leader", 200, "ok\n"},
		{"fault", func(s *summary.NodeStatus) { s.Faults = []string{"the log store fails"} }, "/healthz", 503,
			"not ok\n"},
		{"fault is not ready", func(s *summary.NodeStatus) { s.Faults = []string{"the log store fails"} },
			"/readyz?verbose", 503, "not ok: the log store fails\n"},
		{"no leader is healthy", func(s *summary.NodeStatus) { s.Leader = "" }, "/healthz", 200, "ok\n"},
		{"no leader", func(s *summary.NodeStatus) { s.Leader = "" }, "/readyz?verbose", 503,
			"not ok: no leader is known\n"},
		{"no leader for a moment", func(s *summary.NodeStatus) { s.Leader = "" }, "/readyz?leaderless=10", 200, "ok\n"},
		{"reasons are not told unasked", func(s *summary.NodeStatus) { s.Leader = "" }, "/readyz", 503, "not ok\n"},
		{"lags", func(s *summary.NodeStatus) {
			s.UnreadyReasons = []string{"900 entries behind"}
		}, "/readyz?verbose=1", 503,
			"not ok: 900 entries behind\n"},
		{"follows", func(s *summary.NodeStatus) { s.Role, s.Leader = "follower", "sp-2" }, "/leader", 503, "not ok\n"},
		{"follows, and says so", func(s *summary.NodeStatus) { s.Role, s.Leader = "follower", "sp-2" },
			"/leader?verbose", 503, "not ok: this node is not the leader\n"},
		{"behind", func(s *summary.NodeStatus) { s.Commit, s.Applied = 2000, 999 }, "/readyz?verbose", 503,
			"not ok: 1001 entries are not applied yet (max_lag 1000)\n"},
		{"as far behind as may be", func(s *summary.NodeStatus) { s.Commit, s.Applied = 2000, 1000 }, "/readyz",
			200, "ok\n"},
		{"behind what was asked for", func(s *summary.NodeStatus) { s.Commit, s.Applied = 12, 10 },
			"/readyz?max_lag=1&verbose", 503, "not ok: 2 entries are not applied yet (max_lag 1)\n"},
		{"not behind what was asked for", func(s *summary.NodeStatus) { s.Commit, s.Applied = 12, 10 },
			"/readyz?max_lag=2", 200, "ok\n"},
	}
	for _, test := range tests {
		n := apitest.New()
		n.SetStatus(test.change)
		resp := doRequest(newServer(t, n).Handler(server.OriginNetwork), "GET", test.path, "")
		if got := string(mustReadBody(t, resp)); resp.StatusCode != test.status || got != test.content {
			t.Errorf("%s: %d %q, want %d %q", test.name, resp.StatusCode, got, test.status, test.content)
		}
	}
}

// Load balancers probe with HEAD, GET or OPTIONS, and without credentials.
func TestHealthMethods(t *testing.T) {
	n := apitest.New()
	h := newServer(t, n).Handler(server.OriginNetwork)
	for _, path := range []string{"/healthz", "/readyz", "/leader"} {
		for method, want := range map[string]int{"GET": 200, "HEAD": 200, "OPTIONS": 204, "POST": 405} {
			if resp := doRequest(h, method, path, ""); resp.StatusCode != want {
				t.Errorf("%s %s: %d, want %d", method, path, resp.StatusCode, want)
			}
		}
	}
	for _, path := range []string{"/readyz?max_lag=-1", "/readyz?max_lag=much", "/readyz?lag=3"} {
		if resp := doRequest(h, "GET", path, ""); resp.StatusCode != 400 {
			t.Errorf("%s: status = %d, want 400", path, resp.StatusCode)
		}
	}
}

// TestSpecialCharactersInNames sends unusual names through a real server and client. Names of jobs, runs and machines
// may contain anything except control characters.
func TestSpecialCharactersInNames(t *testing.T) {
	names := []string{
		"a/b", "/", "//", ".", "..", "../..", "a%2Fb", "%", "%zz", "a b", "a+b", "ünïcödé ☃", "a?b=c", "a#b", "a;b",
		"a:b", "a&b", `a"b'c\d`, "runs", "日本語", "+", "~",
	}
	n := apitest.New()
	srv := httptest.NewServer(newServer(t, n).Handler(server.OriginNetwork))
	defer srv.Close()
	for _, name := range names {
		n.AddJob(name, nil)
		run := n.AddRun(name, n.Now(), name)
		n.AppendOutput(run.Num, 0, []byte(name))
		base := srv.URL + "/api/v1/runs/" + api.PathEscape(run.ID) + "/machines/" + api.PathEscape(name)
		if resp := mustGet(t, base+"/output?format=raw"); resp.StatusCode != 200 ||
			string(mustReadBody(t, resp)) != name {
			t.Errorf("output of machine %q: status %d, want 200 and that machine's output", name, resp.StatusCode)
		}
		if resp := mustGet(t, srv.URL+"/api/v1/jobs/"+api.PathEscape(name)+"/skips"); resp.StatusCode != 200 {
			t.Errorf("skips of job %q: status = %d, want 200", name, resp.StatusCode)
		}
	}
}

package client_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/apitest"
	"github.com/syscollective/saltpeter/api/client"
	"github.com/syscollective/saltpeter/api/server"
	"github.com/syscollective/saltpeter/internal/model"
	_ "github.com/syscollective/saltpeter/internal/test/cleanenv"
	"github.com/syscollective/saltpeter/internal/test/vnet"
)

// startServer starts an API server for n and returns its URL. wrap is optional middleware.
func startServer(t *testing.T, n *apitest.Node, wrap func(http.Handler) http.Handler) string {
	t.Helper()
	srv := httptest.NewServer(newHandler(t, n, wrap))
	t.Cleanup(srv.Close)
	return srv.URL
}

// startServerInMemory is like startServer, but listens on a simulated host. Tests that count retries need it, because
// the client stops retrying after some seconds.
func startServerInMemory(t *testing.T, host *vnet.Host, n *apitest.Node, wrap func(http.Handler) http.Handler) string {
	t.Helper()
	ln, err := host.Listen(0)
	if err != nil {
		t.Fatal(err)
	}
	srv := &httptest.Server{Listener: ln, Config: &http.Server{Handler: newHandler(t, n, wrap)}}
	srv.Start()
	t.Cleanup(srv.Close)
	return srv.URL
}

func newClientInMemory(t *testing.T, host *vnet.Host, addrs ...string) *client.Client {
	t.Helper()
	dial := func(ctx context.Context, _, addr string) (net.Conn, error) { return host.Dial(ctx, addr) }
	return newClientWithConfig(t, client.Config{Dial: dial}, addrs...)
}

func newHandler(t *testing.T, n *apitest.Node, wrap func(http.Handler) http.Handler) http.Handler {
	t.Helper()
	s, err := server.New(server.Config{Node: n, Now: n.Now})
	if err != nil {
		t.Fatal(err)
	}
	h := s.Handler(server.OriginNetwork)
	if wrap != nil {
		h = wrap(h)
	}
	return h
}

// unusedAddr returns a local URL on which nothing listens.
func unusedAddr(t *testing.T) string {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	return "http://" + ln.Addr().String()
}

func newClient(t *testing.T, addrs ...string) *client.Client {
	t.Helper()
	return newClientWithConfig(t, client.Config{}, addrs...)
}

func newClientWithConfig(t *testing.T, cfg client.Config, addrs ...string) *client.Client {
	t.Helper()
	var err error
	if cfg.Addrs, err = client.ParseAddrs(strings.Join(addrs, ",")); err != nil {
		t.Fatal(err)
	}
	c, err := client.New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c
}

func TestClientFailsOverToNextAddress(t *testing.T) {
	n := apitest.SampleNode()
	c := newClient(t, unusedAddr(t), startServer(t, n, nil))
	status, err := c.Status(t.Context())
	if err != nil || status.Value.Node.Name != "sp-1" {
		t.Fatalf("Status().Node = %+v, %v, want sp-1", status.Value.Node, err)
	}
	if _, err := c.Start(t.Context(), client.Start{Job: "backup_databases"}); err != nil {
		t.Errorf("Start without a key did not fail over to the next address: %v", err)
	}
}

func TestRestoreSnapshotFailsOverToNextAddress(t *testing.T) {
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		backup, _ := io.ReadAll(r.Body)
		fmt.Fprintf(w, `{"cluster": %q}`, backup)
	}))
	defer node.Close()
	got, err := newClient(t, unusedAddr(t), node.URL).RestoreSnapshot(t.Context(), strings.NewReader("whole"),
		false, false)
	if err != nil || got.Value.IntoClusterID != "whole" {
		t.Errorf("the second node received %q, %v, want the whole snapshot", got.Value.IntoClusterID, err)
	}
}

// If these values were escaped, they would exceed the request size limit, and the error would not name them.
func TestRequestDoesNotEscapeHTML(t *testing.T) {
	n := apitest.New()
	n.AddJob("load", func(s *model.JobStatus) { s.Job.Parameters = map[string]string{"A": ".*", "B": ".*"} })
	value := strings.Repeat("<", 100_000)
	start := client.Start{Job: "load", Parameters: map[string]string{"A": value, "B": value}}
	_, err := newClient(t, startServer(t, n, nil)).Start(t.Context(), start)
	if !strings.Contains(fmt.Sprint(err), "parameters has 1200015 bytes when <") {
		t.Errorf("error = %v, want one that reports the size of the parameters", err)
	}
}

// A client that allows stale reads gets them while there is no leader, except when it waits for changes.
func TestStaleReadsWithoutLeader(t *testing.T) {
	n := apitest.SampleNode()
	n.InjectError(model.Errorf(model.CodeNoLeader, "no leader"))
	var calls atomic.Int64
	addr := startServer(t, n, interceptFirst(&calls, 0, nil))
	if _, err := newClient(t, addr).Jobs(t.Context(), nil, 0); model.CodeOf(err) != model.CodeNoLeader {
		t.Errorf("error without stale reads = %v, want CodeNoLeader", err)
	}
	// Two of the three nodes are down.
	c := newClientWithConfig(t, client.Config{AllowStale: true}, unusedAddr(t), addr, unusedAddr(t))
	run := "backup_databases_1795399500"
	if jobs, err := c.Jobs(t.Context(), nil, 0); err != nil || len(jobs.Items) != 3 || !c.LastReadWasStale() {
		t.Errorf("got %d jobs, stale %v, error %v, want 3 stale jobs", len(jobs.Items), c.LastReadWasStale(), err)
	}
	before := calls.Load()
	if _, err := c.Run(t.Context(), run); err != nil || calls.Load() != before+1 {
		t.Errorf("the next read made %d requests, error %v, want 1 request", calls.Load()-before, err)
	}
	if _, _, err := c.WaitRun(t.Context(), run, "", 0); model.CodeOf(err) != model.CodeNoLeader {
		t.Errorf("WaitRun error = %v, want CodeNoLeader", err)
	}
	n.InjectError(nil)
	if _, _, err := c.WaitRun(t.Context(), run, "", 0); err != nil || c.LastReadWasStale() {
		t.Errorf("with a leader again: stale = %v, error %v, want a fresh read", c.LastReadWasStale(), err)
	}
}

func TestSaveSnapshotIsStaleOnlyOnRequest(t *testing.T) {
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.FormValue("consistency") != "stale" {
			w.Header().Set("Content-Type", "application/problem+json")
			w.WriteHeader(http.StatusServiceUnavailable)
			io.WriteString(w, `{"code":"no-leader"}`)
		}
	}))
	defer srv.Close()
	c := newClientWithConfig(t, client.Config{AllowStale: true}, srv.URL)
	if err := c.SaveSnapshot(t.Context(), io.Discard, false, false); model.CodeOf(err) != model.CodeNoLeader {
		t.Errorf("SaveSnapshot without stale = %v, want CodeNoLeader", err)
	}
	if err := c.SaveSnapshot(t.Context(), io.Discard, false, true); err != nil {
		t.Errorf("SaveSnapshot with stale = %v, want nil", err)
	}
}

func TestUnreachableErrorNamesAddress(t *testing.T) {
	addr := unusedAddr(t)
	_, err := newClient(t, addr).Status(t.Context())
	e, ok := errors.AsType[*model.Error](err)
	if !ok || e.Code != model.CodeUnavailable || !strings.Contains(e.Hint, addr) {
		t.Errorf("error = %#v, want CodeUnavailable with the address in the hint", err)
	}
}

func TestSocketPermissionDeniedIsForbidden(t *testing.T) {
	path := filepath.Join(t.TempDir(), "s")
	ln, err := net.Listen("unix", path)
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	if err := os.Chmod(path, 0); err != nil {
		t.Fatal(err)
	}
	if os.Geteuid() == 0 { // root may open every socket
		if err := syscall.Setreuid(-1, 65534); err != nil {
			t.Skipf("root can't become another user here: %v", err)
		}
		defer syscall.Setreuid(-1, 0)
	}
	if _, err := newClient(t, "unix://"+path).Status(t.Context()); model.CodeOf(err) != model.CodeForbidden {
		t.Errorf("error = %v, want CodeForbidden", err)
	}
}

// interceptFirst returns middleware that counts requests in calls, and serves the first n with intercept.
func interceptFirst(calls *atomic.Int64, n int64, intercept http.HandlerFunc) func(http.Handler) http.Handler {
	return func(h http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if calls.Add(1) <= n {
				intercept(w, r)
				return
			}
			h.ServeHTTP(w, r)
		})
	}
}

func respondNoLeader(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Content-Type", "application/problem+json")
	w.WriteHeader(http.StatusServiceUnavailable)
	io.WriteString(w, `{"status":503,"code":"no-leader","detail":"no leader","retryable":true}`)
}

func hangUp(w http.ResponseWriter, _ *http.Request) {
	conn, _, err := http.NewResponseController(w).Hijack()
	if err == nil {
		conn.Close()
	}
}

// hangUpThenNoLeader returns a handler that drops the first connection, and responds "no leader" afterwards.
func hangUpThenNoLeader() http.HandlerFunc {
	var calls atomic.Int64
	return func(w http.ResponseWriter, r *http.Request) {
		if calls.Add(1) == 1 {
			hangUp(w, r)
			return
		}
		respondNoLeader(w, r)
	}
}

func respondBadGateway(w http.ResponseWriter, _ *http.Request) {
	http.Error(w, "<html>", http.StatusBadGateway)
}

// respondTruncated sends a shorter body than its Content-Length announces.
func respondTruncated(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Content-Length", "100")
	io.WriteString(w, `{"id":`)
	http.NewResponseController(w).Flush()
	hangUp(w, r)
}

// TestRetryPolicy checks which requests are retried after which failures, and how often. A change that may have been
// made must never be reported as not made.
func TestRetryPolicy(t *testing.T) {
	get := func(c *client.Client) error { _, err := c.Status(context.Background()); return err }
	startWithoutKey := func(c *client.Client) error {
		_, err := c.Start(context.Background(), client.Start{Job: "backup_databases"})
		return err
	}
	startWithKey := func(c *client.Client) error {
		_, err := c.Start(context.Background(), client.Start{Job: "backup_databases", IdempotencyKey: "k"})
		return err
	}
	transfer := func(c *client.Client) error {
		_, err := c.TransferLeader(context.Background(), "")
		return err
	}
	getUnknownJob := func(c *client.Client) error { _, err := c.Job(context.Background(), "nothing"); return err }
	tests := []struct {
		name        string
		call        func(*client.Client) error
		intercepted int64
		handler     http.HandlerFunc
		code        model.ErrorCode // "" means success
		calls       int64
	}{
		{"read, no leader for a moment", get, 1, respondNoLeader, "", 2},
		{"read, no leader", get, 100, respondNoLeader, model.CodeNoLeader, 3},
		{"read, cut off", get, 2, hangUp, "", 3},
		{"start with a key, cut off", startWithKey, 1, hangUp, "", 2},
		{"start with a key, cut off, then no leader", startWithKey, 100, hangUpThenNoLeader(),
			model.CodeTimeout, 3},
		{"start with a key, no leader", startWithKey, 100, respondNoLeader, model.CodeNoLeader, 3},
		{"start without a key, cut off", startWithoutKey, 1, hangUp, model.CodeTimeout, 1},
		{"start without a key, no leader", startWithoutKey, 1, respondNoLeader, model.CodeNoLeader, 1},
		{"start without a key, a proxy without an answer", startWithoutKey, 1, respondBadGateway,
			model.CodeTimeout, 1},
		{"start without a key, half an answer", startWithoutKey, 1, respondTruncated, model.CodeTimeout, 1},
		// NotFound, because the test server has no cluster.
		{"transfer, no leader for a moment", transfer, 2, respondNoLeader, model.CodeNotFound, 3},
		{"transfer, cut off", transfer, 1, hangUp, model.CodeTimeout, 1},
		{"transfer, a proxy without an answer", transfer, 1, respondBadGateway, model.CodeTimeout, 1},
		{"not found", getUnknownJob, 0, nil, model.CodeNotFound, 1},
		{"something else answers", get, 100, func(w http.ResponseWriter, _ *http.Request) {
			http.Error(w, "<html>", http.StatusNotFound)
		}, model.CodeInternal, 1},
		{"a proxy without a node", get, 100, respondBadGateway, model.CodeUnavailable, 3},
		{"not JSON", get, 100, func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, "hello") },
			model.CodeInternal, 1},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				var calls atomic.Int64
				host := vnet.New(1).Host("node")
				intercept := interceptFirst(&calls, test.intercepted, test.handler)
				addr := startServerInMemory(t, host, apitest.SampleNode(), intercept)

				err := test.call(newClientInMemory(t, host, addr))

				if (test.code == "" && err != nil) ||
					(test.code != "" && (err == nil || model.CodeOf(err) != test.code)) {
					t.Errorf("error = %v, want %s", err, test.code)
				}
				if calls.Load() != test.calls {
					t.Errorf("got %d requests, want %d", calls.Load(), test.calls)
				}
			})
		})
	}
}

func TestRequestEndsWithContext(t *testing.T) {
	var calls atomic.Int64
	hang := func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }
	c := newClient(t, startServer(t, apitest.SampleNode(), interceptFirst(&calls, 100, hang)))
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	if _, err := c.Status(ctx); model.CodeOf(err) != model.CodeTimeout {
		t.Errorf("error = %v, want %s", err, model.CodeTimeout)
	}
	ctx, cancel = context.WithCancel(t.Context())
	cancel()
	if _, err := c.Status(ctx); !errors.Is(err, context.Canceled) {
		t.Errorf("error = %v, want canceled", err)
	}
}

// If init failed over, a second node would create a second cluster that runs the same jobs. If leave failed over, the
// wrong node would leave.
func TestNodeSpecificRequestsDoNotFailOver(t *testing.T) {
	synctest.Test(t, testNodeSpecificRequestsDoNotFailOver)
}

func testNodeSpecificRequestsDoNotFailOver(t *testing.T) {
	var first, second atomic.Int64
	host := vnet.New(1).Host("node")
	silent := startServerInMemory(t, host, apitest.New(), interceptFirst(&first, 100, hangUp))
	next := startServerInMemory(t, host, apitest.New(),
		interceptFirst(&second, 100, func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, "{}") }))
	for _, addr := range []string{silent, "http://node:1"} {
		for name, call := range map[string]func(*client.Client) error{
			"init":  func(c *client.Client) error { _, err := c.InitCluster(t.Context()); return err },
			"leave": func(c *client.Client) error { _, err := c.LeaveCluster(t.Context(), false); return err },
		} {
			if err := call(newClientInMemory(t, host, addr, next)); err == nil || second.Load() != 0 {
				t.Errorf("%s at %s: error %v, %d requests to the next node, want an error and none",
					name, addr, err, second.Load())
			}
		}
	}
	if first.Load() != 4 {
		t.Errorf("the addressed node got %d requests, want 4", first.Load())
	}
}

// truncatingWriter closes the connection after a given number of response bytes.
type truncatingWriter struct {
	http.ResponseWriter
	remaining int
}

func (w *truncatingWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

func (w *truncatingWriter) Write(p []byte) (int, error) {
	if len(p) <= w.remaining {
		w.remaining -= len(p)
		return w.ResponseWriter.Write(p)
	}
	n, _ := w.ResponseWriter.Write(p[:w.remaining])
	rc := http.NewResponseController(w.ResponseWriter)
	rc.Flush()
	hangUp(w.ResponseWriter, nil)
	return n, io.ErrClosedPipe
}

// truncateResponses returns middleware that counts requests in calls, and cuts the first responses off at the given
// lengths.
func truncateResponses(calls *atomic.Int64, lengths ...int) func(http.Handler) http.Handler {
	return func(h http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if i := int(calls.Add(1)) - 1; i < len(lengths) {
				w = &truncatingWriter{w, lengths[i]}
			}
			h.ServeHTTP(w, r)
		})
	}
}

// The stream is cut at many positions. The client must still deliver each byte of the output exactly once.
func TestOutputResumesBrokenStream(t *testing.T) {
	for _, follow := range []bool{false, true} {
		n := apitest.New()
		n.AddJob("j", nil)
		run := n.AddRun("j", n.Now(), "m/☃")
		want := bytes.Repeat([]byte("0123456789\x00\xff"), 30_000)
		n.AppendOutput(run.Num, 0, want)
		n.FinishTarget(run.Num, 0, model.OK, 0)
		var calls atomic.Int64
		addr := startServer(t, n, truncateResponses(&calls, 0, 1, 7, 70_000, 3, 200_000))
		var got bytes.Buffer
		if err := newClient(t, addr).Output(t.Context(), run.ID, "m/☃", 0, follow, &got); err != nil {
			t.Fatalf("follow %v: %v", follow, err)
		}
		if !bytes.Equal(got.Bytes(), want) {
			t.Errorf("follow %v: %d bytes that differ from the %d written", follow, got.Len(), len(want))
		}
		if calls.Load() < 4 {
			t.Errorf("follow %v: got %d streams, want at least 4", follow, calls.Load())
		}
	}
}

func TestPiecesResumesBrokenStream(t *testing.T) {
	n := apitest.New()
	n.AddJob("j", nil)
	run := n.AddRun("j", n.Now(), "m")
	want := strings.Repeat("0123456789\n", 30_000)
	n.AppendOutput(run.Num, 0, []byte(want))
	n.FinishTarget(run.Num, 0, model.OK, 0)
	var calls atomic.Int64
	c := newClient(t, startServer(t, n, truncateResponses(&calls, 0, 1, 7, 70_000, 3, 200_000)))
	var got strings.Builder
	err := c.OutputPieces(t.Context(), run.ID, "m", true, func(raw json.RawMessage) error {
		var p api.OutputPiece
		if err := json.Unmarshal(raw, &p); err != nil {
			return err
		}
		got.WriteString(p.Data)
		return nil
	})
	if err != nil || got.String() != want || calls.Load() < 4 {
		t.Errorf("got %d of %d bytes in %d streams, error %v, want all in at least 4 streams",
			got.Len(), len(want), calls.Load(), err)
	}
}

type failingWriter struct{}

func (failingWriter) Write([]byte) (int, error) { return 0, errors.New("no space left") }

func TestOutputStopsOnWriteError(t *testing.T) {
	n := apitest.SampleNode()
	var calls atomic.Int64
	c := newClient(t, startServer(t, n, interceptFirst(&calls, 0, nil)))
	err := c.Output(t.Context(), "backup_databases_1795399500", "db07", 0, true, failingWriter{})
	if err == nil || !strings.Contains(err.Error(), "no space left") || calls.Load() != 1 {
		t.Errorf("error = %v after %d requests, want the write error after 1", err, calls.Load())
	}
}

func TestListFetchesAllPages(t *testing.T) {
	n := apitest.New()
	n.AddJob("j", nil)
	for range 2500 {
		n.AddRun("j", n.Now())
	}
	c := newClient(t, startServer(t, n, nil))
	all, err := c.Runs(t.Context(), url.Values{"job": {"j"}}, 0)
	if err != nil || len(all.Items) != 2500 || len(all.Raw) != 2500 || all.Next != "" {
		t.Errorf("got %d items, next %q, error %v, want 2500 and no cursor", len(all.Items), all.Next, err)
	}
	limited, err := c.Runs(t.Context(), nil, 1200)
	if err != nil || len(limited.Items) != 1200 || limited.Next == "" || limited.Items[1199].Num != 1301 {
		t.Errorf("got %d items, next %q, error %v, want the first 1200 and a cursor",
			len(limited.Items), limited.Next, err)
	}
}

func TestParseAddrs(t *testing.T) {
	good := map[string]string{
		"http://127.0.0.1:8888":               "http://127.0.0.1:8888",
		"http://127.0.0.1:8888/":              "http://127.0.0.1:8888",
		"127.0.0.1:8888":                      "http://127.0.0.1:8888",
		"http://[::1]:8888":                   "http://[::1]:8888",
		"https://sp.example/sub":              "https://sp.example/sub",
		"unix:///run/saltpeter/admin.sock":    "unix:///run/saltpeter/admin.sock",
		" http://a:1 , unix:///s ,,http://b ": "http://a:1 unix:///s http://b",
	}
	for list, want := range good {
		addrs, err := client.ParseAddrs(list)
		var texts []string
		for _, a := range addrs {
			texts = append(texts, a.String())
		}
		if got := strings.Join(texts, " "); err != nil || got != want {
			t.Errorf("ParseAddrs(%q) = %q, %v, want %q", list, got, err, want)
		}
	}
	for _, list := range []string{
		"", ",", "unix://relative", "unix://", "ftp://a", "http://", "http://a:b:c", "http://u:p@a", "http://a?x=1",
		"http://a#x", ":8888",
	} {
		if addrs, err := client.ParseAddrs(list); model.CodeOf(err) != model.CodeInvalid || err == nil {
			t.Errorf("ParseAddrs(%q) = %v, %v, want an error", list, addrs, err)
		}
	}
}

func TestTokenIsSentOnlyOverPrivateChannel(t *testing.T) {
	for list, isPrivate := range map[string]bool{
		"https://10.0.1.11:8888": true, "unix:///run/a.sock": true, "localhost": true, "127.0.0.2:1": true, "::1": true,
		"http://10.0.1.11:8888": false, "salt-1": false, "127.0.0.1.example.org": false, "localhost,salt-1": false,
	} {
		addrs, _ := client.ParseAddrs(list)
		_, withToken := client.New(client.Config{Addrs: addrs, Token: "t"})
		_, withoutToken := client.New(client.Config{Addrs: addrs})
		_, trusting := client.New(client.Config{Addrs: addrs, Token: "t", AllowTokenOverHTTP: true})

		if (withToken == nil) != isPrivate || withoutToken != nil || trusting != nil {
			t.Errorf("%s: %v with a token, %v without, %v with trust", list, withToken, withoutToken, trusting)
		}
	}
}

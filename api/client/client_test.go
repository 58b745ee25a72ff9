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
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/apitest"
	"github.com/syscollective/saltpeter/api/client"
	"github.com/syscollective/saltpeter/api/server"
)

// serve gives the address of a node; wrap may come between.
func serve(t *testing.T, n *apitest.Node, wrap func(http.Handler) http.Handler) string {
	t.Helper()
	s, err := server.New(server.Config{Node: n, Now: n.Now})
	if err != nil {
		t.Fatal(err)
	}
	h := s.Handler(server.OriginNetwork)
	if wrap != nil {
		h = wrap(h)
	}
	srv := httptest.NewServer(h)
	t.Cleanup(srv.Close)
	return srv.URL
}

// dead gives an address where nothing listens.
func dead(t *testing.T) string {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	return "http://" + ln.Addr().String()
}

func connect(t *testing.T, addrs ...string) *client.Client {
	t.Helper()
	return connectAs(t, client.Config{}, addrs...)
}

func connectAs(t *testing.T, cfg client.Config, addrs ...string) *client.Client {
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

func TestGoesOnToTheNextAddress(t *testing.T) {
	n := apitest.SampleNode()
	c := connect(t, dead(t), serve(t, n, nil))
	status, err := c.Status(t.Context())
	if err != nil || status.Value.Node.Name != "sp-1" {
		t.Fatalf("status = %+v, %v", status.Value.Node, err)
	}
	if _, err := c.Start(t.Context(), client.Start{Job: "backup_databases"}); err != nil {
		t.Errorf("start without a key, the first address dead: %v", err)
	}
}

func TestRestoreGoesOnToTheNextAddress(t *testing.T) {
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		backup, _ := io.ReadAll(r.Body)
		fmt.Fprintf(w, `{"cluster": %q}`, backup)
	}))
	defer node.Close()
	got, err := connect(t, dead(t), node.URL).RestoreSnapshot(t.Context(), strings.NewReader("whole"), false, false)
	if err != nil || got.Value.Cluster != "whole" {
		t.Errorf("the second node received %q, %v", got.Value.Cluster, err)
	}
}

// Escaped, these values would exceed the limit of a request, and the error would not name them.
func TestRequestDoesNotEscapeHTML(t *testing.T) {
	n := apitest.New()
	n.AddJob("load", func(s *saltpeter.JobStatus) { s.Job.Parameters = map[string]string{"A": ".*", "B": ".*"} })
	value := strings.Repeat("<", 100_000)
	start := client.Start{Job: "load", Parameters: map[string]string{"A": value, "B": value}}
	_, err := connect(t, serve(t, n, nil)).Start(t.Context(), start)
	if !strings.Contains(fmt.Sprint(err), "parameters has 1200015 bytes when <") {
		t.Errorf("got %v", err)
	}
}

// TestStaleWithoutALeader: who takes stale answers gets them while there is no leader, but not for what is followed.
func TestStaleWithoutALeader(t *testing.T) {
	n := apitest.SampleNode()
	n.Fail(saltpeter.Errorf(saltpeter.CodeNoLeader, "no leader"))
	var calls atomic.Int64
	addr := serve(t, n, count(&calls, 0, nil))
	if _, err := connect(t, addr).Jobs(t.Context(), nil, 0); saltpeter.CodeOf(err) != saltpeter.CodeNoLeader {
		t.Errorf("who does not take them: %v", err)
	}
	c := connectAs(t, client.Config{Stale: true}, dead(t), addr, dead(t)) // two of three are down
	run := "backup_databases_1795399500"
	if jobs, err := c.Jobs(t.Context(), nil, 0); err != nil || len(jobs.Items) != 3 || !c.Stale() {
		t.Errorf("%d jobs, stale %v, %v", len(jobs.Items), c.Stale(), err)
	}
	before := calls.Load()
	if _, err := c.Run(t.Context(), run); err != nil || calls.Load() != before+1 {
		t.Errorf("the next read took %d requests: %v", calls.Load()-before, err)
	}
	if _, _, err := c.WaitRun(t.Context(), run, "", 0); saltpeter.CodeOf(err) != saltpeter.CodeNoLeader {
		t.Errorf("a run that is followed: %v", err)
	}
	n.Fail(nil)
	if _, _, err := c.WaitRun(t.Context(), run, "", 0); err != nil || c.Stale() {
		t.Errorf("with a leader again: stale %v, %v", c.Stale(), err)
	}
}

func TestNoBackupIsStaleUnasked(t *testing.T) {
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.FormValue("consistency") != "stale" {
			w.Header().Set("Content-Type", "application/problem+json")
			w.WriteHeader(http.StatusServiceUnavailable)
			io.WriteString(w, `{"code":"no-leader"}`)
		}
	}))
	defer srv.Close()
	c := connectAs(t, client.Config{Stale: true}, srv.URL)
	if err := c.SaveSnapshot(t.Context(), io.Discard, false, false); saltpeter.CodeOf(err) != saltpeter.CodeNoLeader {
		t.Errorf("unasked: %v", err)
	}
	if err := c.SaveSnapshot(t.Context(), io.Discard, false, true); err != nil {
		t.Errorf("asked for: %v", err)
	}
}

func TestUnreachable(t *testing.T) {
	addr := dead(t)
	_, err := connect(t, addr).Status(t.Context())
	e, ok := errors.AsType[*saltpeter.Error](err)
	if !ok || e.Code != saltpeter.CodeUnavailable || !strings.Contains(e.Hint, addr) {
		t.Errorf("error = %#v", err)
	}
}

func TestSocketThatMayNotBeOpened(t *testing.T) {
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
			t.Fatal(err)
		}
		defer syscall.Setreuid(-1, 0)
	}
	if _, err := connect(t, "unix://"+path).Status(t.Context()); saltpeter.CodeOf(err) != saltpeter.CodeForbidden {
		t.Errorf("error = %v", err)
	}
}

// count counts requests, and answers the first few itself.
func count(calls *atomic.Int64, first int64, answer http.HandlerFunc) func(http.Handler) http.Handler {
	return func(h http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if calls.Add(1) <= first {
				answer(w, r)
				return
			}
			h.ServeHTTP(w, r)
		})
	}
}

func noLeader(w http.ResponseWriter, _ *http.Request) {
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

// cutOffFirst hangs up once and knows no leader from then on.
func cutOffFirst() http.HandlerFunc {
	var calls atomic.Int64
	return func(w http.ResponseWriter, r *http.Request) {
		if calls.Add(1) == 1 {
			hangUp(w, r)
			return
		}
		noLeader(w, r)
	}
}

func badGateway(w http.ResponseWriter, _ *http.Request) {
	http.Error(w, "<html>", http.StatusBadGateway)
}

// half promises more of an answer than comes.
func half(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Content-Length", "100")
	io.WriteString(w, `{"id":`)
	http.NewResponseController(w).Flush()
	hangUp(w, r)
}

// TestRepeats pins what is asked again after which failure, and how often a node is asked for it. A change that may have been made
// is never told as one that was not.
func TestRepeats(t *testing.T) {
	get := func(c *client.Client) error { _, err := c.Status(context.Background()); return err }
	startOnce := func(c *client.Client) error {
		_, err := c.Start(context.Background(), client.Start{Job: "backup_databases"})
		return err
	}
	startKey := func(c *client.Client) error {
		_, err := c.Start(context.Background(), client.Start{Job: "backup_databases", Key: "k"})
		return err
	}
	transfer := func(c *client.Client) error {
		_, err := c.TransferLeader(context.Background(), "")
		return err
	}
	unknown := func(c *client.Client) error { _, err := c.Job(context.Background(), "nothing"); return err }
	tests := []struct {
		name   string
		call   func(*client.Client) error
		first  int64
		answer http.HandlerFunc
		code   saltpeter.ErrorCode // "" = success
		calls  int64
	}{
		{"read, no leader for a moment", get, 1, noLeader, "", 2},
		{"read, no leader", get, 100, noLeader, saltpeter.CodeNoLeader, 3},
		{"read, cut off", get, 2, hangUp, "", 3},
		{"start with a key, cut off", startKey, 1, hangUp, "", 2},
		{"start with a key, cut off, then no leader", startKey, 100, cutOffFirst(), saltpeter.CodeTimeout, 3},
		{"start with a key, no leader", startKey, 100, noLeader, saltpeter.CodeNoLeader, 3},
		{"start without a key, cut off", startOnce, 1, hangUp, saltpeter.CodeTimeout, 1},
		{"start without a key, no leader", startOnce, 1, noLeader, saltpeter.CodeNoLeader, 1},
		{"start without a key, a proxy without an answer", startOnce, 1, badGateway, saltpeter.CodeTimeout, 1},
		{"start without a key, half an answer", startOnce, 1, half, saltpeter.CodeTimeout, 1},
		{"transfer, no leader for a moment", transfer, 2, noLeader, saltpeter.CodeNotFound, 3}, // the scene's node has no cluster
		{"transfer, cut off", transfer, 1, hangUp, saltpeter.CodeTimeout, 1},
		{"transfer, a proxy without an answer", transfer, 1, badGateway, saltpeter.CodeTimeout, 1},
		{"not found", unknown, 0, nil, saltpeter.CodeNotFound, 1},
		{"something else answers", get, 100, func(w http.ResponseWriter, _ *http.Request) { http.Error(w, "<html>", http.StatusNotFound) }, saltpeter.CodeInternal, 1},
		{"a proxy without a node", get, 100, badGateway, saltpeter.CodeUnavailable, 3},
		{"not JSON", get, 100, func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, "hello") }, saltpeter.CodeInternal, 1},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			t.Parallel()
			var calls atomic.Int64
			err := test.call(connect(t, serve(t, apitest.SampleNode(), count(&calls, test.first, test.answer))))
			if test.code == "" && err != nil || test.code != "" && (err == nil || saltpeter.CodeOf(err) != test.code) {
				t.Errorf("error = %v, want %s", err, test.code)
			}
			if calls.Load() != test.calls {
				t.Errorf("asked %d times, want %d", calls.Load(), test.calls)
			}
		})
	}
}

func TestGivesUp(t *testing.T) {
	var calls atomic.Int64
	hang := func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }
	c := connect(t, serve(t, apitest.SampleNode(), count(&calls, 100, hang)))
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	if _, err := c.Status(ctx); saltpeter.CodeOf(err) != saltpeter.CodeTimeout {
		t.Errorf("error = %v, want %s", err, saltpeter.CodeTimeout)
	}
	ctx, cancel = context.WithCancel(t.Context())
	cancel()
	if _, err := c.Status(ctx); !errors.Is(err, context.Canceled) {
		t.Errorf("error = %v, want canceled", err)
	}
}

// TestOneNodeIsAskedForWhatIsItsOwn: a cluster that a second node begins because the first gave no answer starts the same jobs, and
// the wrong node would leave.
func TestOneNodeIsAskedForWhatIsItsOwn(t *testing.T) {
	var first, second atomic.Int64
	silent := serve(t, apitest.New(), count(&first, 100, hangUp))
	next := serve(t, apitest.New(), count(&second, 100, func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, "{}") }))
	for _, addr := range []string{silent, dead(t)} {
		for what, ask := range map[string]func(*client.Client) error{
			"init":  func(c *client.Client) error { _, err := c.InitCluster(t.Context()); return err },
			"leave": func(c *client.Client) error { _, err := c.LeaveCluster(t.Context(), false); return err },
		} {
			if err := ask(connect(t, addr, next)); err == nil || second.Load() != 0 {
				t.Errorf("%s at %s: %v, the next node was asked %d times", what, addr, err, second.Load())
			}
		}
	}
	if first.Load() != 4 {
		t.Errorf("the node that it is about was asked %d times", first.Load())
	}
}

// cutter ends the connection after so many bytes of an answer.
type cutter struct {
	http.ResponseWriter
	left int
}

func (c *cutter) Unwrap() http.ResponseWriter { return c.ResponseWriter }

func (c *cutter) Write(p []byte) (int, error) {
	if len(p) <= c.left {
		c.left -= len(p)
		return c.ResponseWriter.Write(p)
	}
	n, _ := c.ResponseWriter.Write(p[:c.left])
	rc := http.NewResponseController(c.ResponseWriter)
	rc.Flush()
	hangUp(c.ResponseWriter, nil)
	return n, io.ErrClosedPipe
}

// cutAt counts requests, and ends the first answers after so many bytes.
func cutAt(calls *atomic.Int64, cuts ...int) func(http.Handler) http.Handler {
	return func(h http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if i := int(calls.Add(1)) - 1; i < len(cuts) {
				w = &cutter{w, cuts[i]}
			}
			h.ServeHTTP(w, r)
		})
	}
}

// TestOutputGoesOn cuts streams at many places; what arrives must be the whole output, each byte once.
func TestOutputGoesOn(t *testing.T) {
	for _, follow := range []bool{false, true} {
		n := apitest.New()
		n.AddJob("j", nil)
		run := n.AddRun("j", n.Now(), "m/☃")
		want := bytes.Repeat([]byte("0123456789\x00\xff"), 30_000)
		n.Print(run.Num, 0, want)
		n.Finish(run.Num, 0, saltpeter.OK, 0)
		var calls atomic.Int64
		addr := serve(t, n, cutAt(&calls, 0, 1, 7, 70_000, 3, 200_000))
		var got bytes.Buffer
		if err := connect(t, addr).Output(t.Context(), run.ID, "m/☃", 0, follow, &got); err != nil {
			t.Fatalf("follow %v: %v", follow, err)
		}
		if !bytes.Equal(got.Bytes(), want) {
			t.Errorf("follow %v: %d bytes that differ from the %d written", follow, got.Len(), len(want))
		}
		if calls.Load() < 4 {
			t.Errorf("follow %v: only %d streams: nothing was cut", follow, calls.Load())
		}
	}
}

// TestPiecesGoOn: the same, where pieces are followed.
func TestPiecesGoOn(t *testing.T) {
	n := apitest.New()
	n.AddJob("j", nil)
	run := n.AddRun("j", n.Now(), "m")
	want := strings.Repeat("0123456789\n", 30_000)
	n.Print(run.Num, 0, []byte(want))
	n.Finish(run.Num, 0, saltpeter.OK, 0)
	var calls atomic.Int64
	c := connect(t, serve(t, n, cutAt(&calls, 0, 1, 7, 70_000, 3, 200_000)))
	var got strings.Builder
	err := c.Pieces(t.Context(), run.ID, "m", true, func(raw json.RawMessage) error {
		var p api.OutputPiece
		if err := json.Unmarshal(raw, &p); err != nil {
			return err
		}
		got.WriteString(p.Data)
		return nil
	})
	if err != nil || got.String() != want || calls.Load() < 4 {
		t.Errorf("%d bytes of %d after %d streams, %v", got.Len(), len(want), calls.Load(), err)
	}
}

type full struct{}

func (full) Write([]byte) (int, error) { return 0, errors.New("no space left") }

func TestOutputStopsWhereItCanNotWrite(t *testing.T) {
	n := apitest.SampleNode()
	var calls atomic.Int64
	c := connect(t, serve(t, n, count(&calls, 0, nil)))
	err := c.Output(t.Context(), "backup_databases_1795399500", "db07", 0, true, full{})
	if err == nil || !strings.Contains(err.Error(), "no space left") || calls.Load() != 1 {
		t.Errorf("error %v after %d requests", err, calls.Load())
	}
}

func TestListsHaveAllPages(t *testing.T) {
	n := apitest.New()
	n.AddJob("j", nil)
	for range 2500 {
		n.AddRun("j", n.Now())
	}
	c := connect(t, serve(t, n, nil))
	all, err := c.Runs(t.Context(), url.Values{"job": {"j"}}, 0)
	if err != nil || len(all.Items) != 2500 || len(all.Raw) != 2500 || all.Next != "" {
		t.Errorf("%d items, next %q, %v", len(all.Items), all.Next, err)
	}
	some, err := c.Runs(t.Context(), nil, 1200)
	if err != nil || len(some.Items) != 1200 || some.Next == "" || some.Items[1199].Num != 1301 {
		t.Errorf("%d items, next %q, %v", len(some.Items), some.Next, err)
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
	for _, list := range []string{"", ",", "unix://relative", "unix://", "ftp://a", "http://", "http://a:b:c", "http://u:p@a", "http://a?x=1", "http://a#x", ":8888"} {
		if addrs, err := client.ParseAddrs(list); saltpeter.CodeOf(err) != saltpeter.CodeInvalid || err == nil {
			t.Errorf("ParseAddrs(%q) = %v, %v, want an error", list, addrs, err)
		}
	}
}

package pythonapi_test

import (
	"context"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
	"unicode/utf16"

	"github.com/coder/websocket"

	"github.com/syscollective/saltpeter/api/apitest"
	"github.com/syscollective/saltpeter/api/pythonapi"
	"github.com/syscollective/saltpeter/api/server"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/test/await"
	_ "github.com/syscollective/saltpeter/internal/test/cleanenv"
)

// fakeOldUI is a WebSocket client that processes messages in the same way as the Python Saltpeter's web UI.
type fakeOldUI struct {
	t  *testing.T
	ws *websocket.Conn

	mu        sync.Mutex
	config    map[string]any
	running   map[string][]string // machines by run
	listed    map[string]bool     // pairs of run and machine that a status has listed
	strict    bool                // forbids listing a machine twice; for runs that start after subscribing
	outputs   map[string][]uint16 // by machine, in UTF-16 like JavaScript strings
	details   map[string]any
	fullState map[string]any // the job state that version 3.1 reads
	timeline  map[string]any
	errs      []string
	updated   chan struct{}
}

func startServer(t *testing.T, n *apitest.Node) string {
	t.Helper()
	s, err := server.New(server.Config{Node: n, Now: n.Now})
	if err != nil {
		t.Fatal(err)
	}
	pythonapi.Mount(pythonapi.Config{Server: s, Version: "1.2.3", Built: n.Now(), Now: n.Now})
	srv := httptest.NewServer(s.Handler(server.OriginNetwork))
	t.Cleanup(srv.Close)
	return srv.URL
}

func connectOldUI(t *testing.T, url string, header http.Header) *fakeOldUI {
	t.Helper()
	ws, _, err := websocket.Dial(t.Context(), url+"/ws", &websocket.DialOptions{HTTPHeader: header})
	if err != nil {
		t.Fatal(err)
	}
	ws.SetReadLimit(16 << 20)
	u := &fakeOldUI{
		t: t, ws: ws, outputs: map[string][]uint16{}, listed: map[string]bool{}, updated: make(chan struct{}, 1),
	}
	done := make(chan struct{})
	ctx, cancel := context.WithCancel(context.Background())
	t.Cleanup(func() { cancel(); ws.CloseNow(); <-done })
	go func() {
		defer close(done)
		for {
			_, text, err := ws.Read(ctx)
			if err != nil {
				return
			}
			u.handleMessage(text)
			select {
			case u.updated <- struct{}{}:
			default:
			}
		}
	}()
	return u
}

// handleMessage updates the fake's state as the old UI would.
func (u *fakeOldUI) handleMessage(text []byte) {
	u.mu.Lock()
	defer u.mu.Unlock()
	var msg struct {
		Type, Cron, Machine, Chunk, Message string
		Config                              map[string]any
		Running                             map[string]struct{ Machines []string }
		Position                            int
		Data                                map[string]any
		Timeline                            map[string]any
	}
	if err := json.Unmarshal(text, &msg); err != nil {
		u.errs = append(u.errs, err.Error()+": "+string(text))
		return
	}
	switch msg.Type {
	case "config":
		u.config = msg.Config
	case "status":
		if u.config == nil {
			u.errs = append(u.errs, "a status before the configuration: the page loads again, for ever")
		}
		running := map[string][]string{}
		for id, r := range msg.Running {
			running[id] = r.Machines
			for _, machine := range r.Machines {
				if !contains(u.running[id], machine) {
					if u.listed[id+" "+machine] && (u.strict || len(u.outputs[machine]) > 0) {
						u.errs = append(u.errs, machine+" is back in "+id)
					}
					u.outputs[machine] = nil
				}
				u.listed[id+" "+machine] = true
			}
		}
		u.running = running
	case "output_chunk":
		if have := len(u.outputs[msg.Machine]); msg.Position < have {
			return // the old UI drops overlapping chunks
		}
		u.outputs[msg.Machine] = append(u.outputs[msg.Machine], utf16.Encode([]rune(msg.Chunk))...)
	case "details":
		u.details = msg.Data
	case "error":
		u.errs = append(u.errs, msg.Message)
	default:
		if msg.Timeline != nil {
			u.timeline = msg.Timeline
			return
		}
		var jobs map[string]map[string]any
		if json.Unmarshal(text, &jobs) == nil {
			for _, data := range jobs {
				u.fullState = data
			}
		}
	}
}

func contains(list []string, s string) bool {
	return slices.Contains(list, s)
}

func (u *fakeOldUI) send(message string) {
	u.t.Helper()
	if err := u.ws.Write(u.t.Context(), websocket.MessageText, []byte(message)); err != nil {
		u.t.Fatal(err)
	}
}

// waitFor waits until condition, which is called with u.mu held, returns true.
func (u *fakeOldUI) waitFor(description string, condition func() bool) {
	u.t.Helper()
	deadline := time.After(await.Limit)
	for {
		u.mu.Lock()
		ok, state := condition(), u.String()
		u.mu.Unlock()
		if ok {
			return
		}
		select {
		case <-u.updated:
		case <-deadline:
			u.t.Fatalf("timed out waiting for %s; state: %s", description, state)
		}
	}
}

func (u *fakeOldUI) String() string {
	text, _ := json.Marshal(map[string]any{
		"running": u.running, "details": u.details, "errors": u.errs, "whole": u.fullState,
	})
	return string(text)
}

func (u *fakeOldUI) output(machine string) string { return string(utf16.Decode(u.outputs[machine])) }

func TestSubscriptionStreamsOutputOfEachRun(t *testing.T) {
	n := apitest.New()
	n.AddJob("backup", nil)
	finished := n.AddRun("backup", n.Now().Add(-time.Hour), "web-1", "web-2")
	n.AppendOutput(finished.Num, 0, []byte("old 😀 one\n"))
	n.FinishTarget(finished.Num, 0, 0, 0)
	u := connectOldUI(t, startServer(t, n), nil)
	u.send("nonsense")
	u.send(`{"subscribe": 5, "ack": true}`)
	u.send(`{"subscribe": ["backup"]}`)
	u.waitFor("output of a run that is over", func() bool { return u.output("web-1") == "old 😀 one\n" })

	r := n.AddRun("backup", n.Now(), "web-1", "web-2")
	n.StartTarget(r.Num, 0)
	n.AppendOutput(r.Num, 0, []byte("caf\xc3"))
	u.waitFor("a new run in place of the old one", func() bool { return u.output("web-1") == "caf" })
	n.AppendOutput(r.Num, 0, []byte("\xa9 😀\n"+strings.Repeat("x", 200_000)))
	n.AppendOutput(r.Num, 1, []byte("row 1 dele"))
	n.AddOutputGap(r.Num, 1, 148)
	n.AppendOutput(r.Num, 1, []byte("9 deleted\n"))
	u.waitFor("everything once", func() bool {
		return u.output("web-1") == "café 😀\n"+strings.Repeat("x", 200_000) &&
			u.output("web-2") == "row 1 dele\n[148 bytes left out]\n9 deleted\n"
	})
	u.waitFor("details", func() bool {
		results, _ := u.details["results"].(map[string]any)
		result, _ := results["web-1"].(map[string]any)
		return result != nil && result["retcode"] == "" && result["endtime"] == ""
	})
	if len(u.errs) > 0 {
		t.Error(u.errs)
	}
}

// All connections share a status for a second. A status from before a run must not be sent after the run was announced,
// or the UI would lose the run's first lines.
func TestSubscriptionKeepsFirstLinesOfNewRun(t *testing.T) {
	n := apitest.New()
	n.AddJob("count", nil)
	u := connectOldUI(t, startServer(t, n), nil)
	u.send(`{"subscribe": ["count"]}`)
	u.waitFor("a status without runs", func() bool { u.strict = true; return u.running != nil && u.details != nil })
	for i := range 3 {
		r := n.AddRun("count", n.Now().Add(time.Duration(i)*time.Minute), "a", "b")
		n.StartTarget(r.Num, 0)
		n.AppendOutput(r.Num, 0, []byte("first\n"))
		u.waitFor("the first line", func() bool { return len(u.running[r.ID]) == 2 && u.output("a") == "first\n" })
		u.waitFor("when a machine that waits began", func() bool {
			results, _ := u.details["results"].(map[string]any)
			waiting, _ := results["b"].(map[string]any)
			return waiting != nil && waiting["starttime"] != ""
		})
		n.AppendOutput(r.Num, 0, []byte("last\n"))
		n.FinishTarget(r.Num, 0, model.OK, 0)
		n.FinishTarget(r.Num, 1, model.OK, 0)
		u.waitFor("the last line", func() bool { return u.output("a") == "first\nlast\n" && len(u.running[r.ID]) == 0 })
	}
	if len(u.errs) > 0 {
		t.Error(u.errs)
	}
}

func TestWebSocketStartsAndKillsRuns(t *testing.T) {
	n := apitest.New()
	n.AddJob("backup", nil)
	u := connectOldUI(t, startServer(t, n), nil)
	u.send(`{"run": "backup"}`)
	u.waitFor("the run", func() bool { return len(u.running) == 1 })
	n.AddRun("backup", n.Now().Add(time.Minute), "web-1")
	u.waitFor("both runs", func() bool { return len(u.running) == 2 })
	u.send(`{"killMachine": {"cron": "backup", "machine": "web-1", "job_instance": "backup_1795417560"}}`)
	u.send(`{"killCron": "nobody"}`)
	u.waitFor("what was refused", func() bool { return len(u.errs) == 1 && strings.Contains(u.errs[0], "nobody") })
	if a := n.Actors(); len(a) != 2 {
		t.Errorf("actors = %v, want 2", a)
	}
}

func TestWebSocketSupportsVersion31(t *testing.T) {
	n := apitest.New()
	n.AddJob("backup", nil)
	r := n.AddRun("backup", n.Now().Add(-time.Minute), "web-1")
	n.AppendOutput(r.Num, 0, []byte("hello"))
	n.FinishTarget(r.Num, 0, 0, 0)
	u := connectOldUI(t, startServer(t, n), nil)
	u.send(`{"subscribe": "backup"}`)
	u.waitFor("the output in one piece", func() bool {
		results, _ := u.fullState["results"].(map[string]any)
		result, _ := results["web-1"].(map[string]any)
		return result != nil && result["ret"] == "hello"
	})
	u.send(`{"getTimeline": {"start_date": "now-5m", "end_date": "now", "id": 7}}`)
	u.waitFor("the time line", func() bool { return u.timeline != nil && u.timeline["id"] == 7.0 })
}

func TestTimelineIncludesResultOfLongRun(t *testing.T) {
	n := apitest.New()
	n.AddJob("backup", nil)
	n.AddJob("report", nil)
	long := n.AddRun("backup", n.Now().Add(-5*time.Hour), "web-1")
	short := n.AddRun("report", n.Now().Add(-4*time.Hour), "web-1")
	n.UpdateTarget(short.Num, 0, func(target *model.Target) {
		target.State = model.OK
		target.EndedMillis = n.Now().Add(-3 * time.Hour).UnixMilli()
	})
	n.FinishTarget(long.Num, 0, model.OK, 0)

	u := connectOldUI(t, startServer(t, n), nil)
	u.send(`{"getTimeline": {"start_date": "now-5m", "end_date": "now"}}`)
	var events []any
	u.waitFor("the timeline", func() bool {
		events, _ = u.timeline["content"].([]any)
		return u.timeline != nil
	})
	if len(events) != 1 || events[0].(map[string]any)["job_instance"] != long.ID {
		t.Errorf("events = %v, want only the result of %s", events, long.ID)
	}
}

func TestWebSocketRejectsOtherOrigins(t *testing.T) {
	url := startServer(t, apitest.New())
	_, resp, err := websocket.Dial(t.Context(), url+"/ws", &websocket.DialOptions{
		HTTPHeader: http.Header{"Origin": {"https://evil.example"}},
	})
	if err == nil || resp.StatusCode != http.StatusForbidden {
		t.Errorf("response to another origin = %v, want 403", resp)
	}
	connectOldUI(t, url, http.Header{"Origin": {"http://127.0.0.1"}}) // nginx forwards the host without its port
}

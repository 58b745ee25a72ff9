//go:build system

package migration

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/coder/websocket"

	"github.com/syscollective/saltpeter/integration/rig"
)

// testHost is a host on which this implementation replaces the Python Saltpeter.
type testHost struct {
	t      *testing.T
	dir    string
	uiAddr string // address of the Python Saltpeter's web UI
	search *httptest.Server

	mu     sync.Mutex // guards starts
	starts []string   // starts of the job "tick" seen by the search server, as "old RUN" or "new RUN"
}

// TestMigrateFromPythonAndBack follows docs/migration.md to switch from the Python Saltpeter to a node on the same
// ports, and back again. A command started by the Python Saltpeter keeps running during the switch. The old web UI's
// protocol and the search documents must work before and after it.
func TestMigrateFromPythonAndBack(t *testing.T) {
	if os.Getenv("SWITCH_DAY") == "" {
		t.Skip("needs the Python Saltpeter: make integration")
	}
	h := &testHost{t: t, dir: t.TempDir()}
	h.search = httptest.NewServer(http.HandlerFunc(h.handleDocuments))
	defer h.search.Close()
	bin, err := rig.Build(t.TempDir(), "")
	if err != nil {
		t.Fatal(err)
	}
	python, sourceDir := installPythonSaltpeter(t)
	h.writePythonConfig(python)
	testdataDir, err := filepath.Abs("testdata")
	if err != nil {
		t.Fatal(err)
	}
	startPython := func() *process {
		return h.startDaemon("old.log", []string{"PYTHONPATH=" + testdataDir + ":" + sourceDir}, python, "-c",
			"from saltpeter.main import main; main()", "-c", filepath.Join(h.dir, "etc"))
	}

	pythonDaemon := startPython()
	h.waitFor("the old program's jobs in its web UI", func() error { return h.sendViaOldUI(`{"run":"busy"}`) })
	h.waitFor("a command of the old program", h.fileExists("began"))
	h.waitFor("documents of the old program", h.hasStartsBy("old"))
	if err := pythonDaemon.stop(); err != nil {
		t.Fatal(err)
	}

	h.writeFile("etc/wrapper.yaml",
		"saltpeter_config: {launcher: local, local_minions: [m1], auth: none, default_wrapper_path: "+bin.Wrapper+"}\n")
	node := h.startDaemon("new.log", nil, bin.Node,
		"-c", filepath.Join(h.dir, "etc"),
		"--data-dir", filepath.Join(h.dir, "data"),
		"--local-state", filepath.Join(h.dir, "machines"),
		"--socket", filepath.Join(h.dir, "socket"),
		"--node-port", h.freePort(),
		"--gossip-port", h.freePort())
	h.waitFor("the same jobs in the same web UI", func() error { return h.sendViaOldUI(`{"subscribe":["tick"]}`) })
	h.waitFor("documents of the new program", h.hasStartsBy("new"))
	h.writeFile("switched", "")
	h.waitFor("the old program's command to end by itself", h.fileExists("ended"))
	h.waitFor("its lock to be free", func() error {
		if _, err := os.Stat(filepath.Join(h.dir, "busy.lock")); err == nil {
			return fmt.Errorf("it is there")
		}
		return nil
	})
	if err := node.stop(); err != nil {
		t.Fatal(err)
	}

	h.writeFile("etc/wrapper.yaml", "saltpeter_config: {default_wrapper_path: "+h.dir+"/wrapper}\n")
	h.mu.Lock()
	h.starts = nil
	h.mu.Unlock()
	startPython()
	h.waitFor("documents of the old program again", h.hasStartsBy("old"))
}

// writePythonConfig writes the files of a typical installation of the Python Saltpeter.
func (h *testHost) writePythonConfig(python string) {
	uiPort, wrapperPort := h.freePort(), h.freePort()
	h.uiAddr = "127.0.0.1:" + uiPort
	h.writeFile("wrapper", "#!/bin/sh\nexec "+python+" -m saltpeter.wrapper\n")
	h.writeFile("etc/jobs.yaml", fmt.Sprintf(`
tick: {sec: '*/2', min: '*', hour: '*', dom: '*', mon: '*', dow: '*', `+
		`targets: m1, target_type: glob, command: echo hello}
busy: {min: 0, hour: 0, dom: 1, mon: 1, dow: '*', targets: m1, target_type: glob, lockfile: %[1]s/busy.lock,
       command: 'touch %[1]s/began; until [ -e %[1]s/switched ]; do echo line; sleep 1; done;
         touch %[1]s/ended'}
`, h.dir))
	h.writeFile("etc/settings.yaml", fmt.Sprintf(`saltpeter_config:
  logdir: %[1]s/log
  api_ws: true
  api_ws_bind_addr: 127.0.0.1
  api_ws_port: %[2]s
  machines_ws_bind_addr: 127.0.0.1
  machines_ws_port: %[3]s
  default_saltpeter_server_host: 127.0.0.1
  default_wrapper_logdir: %[1]s/log
  opensearch: %[4]s
`, h.dir, uiPort, wrapperPort, h.search.URL))
	h.writeFile("etc/wrapper.yaml", "saltpeter_config: {default_wrapper_path: "+h.dir+"/wrapper}\n")
	h.writeFile("log/.keep", "")
}

func (h *testHost) writeFile(name, text string) {
	h.t.Helper()
	path := filepath.Join(h.dir, name)
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		h.t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(text), 0o755); err != nil {
		h.t.Fatal(err)
	}
}

func (h *testHost) freePort() string {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		h.t.Fatal(err)
	}
	defer l.Close()
	_, port, _ := net.SplitHostPort(l.Addr().String())
	return port
}

func (h *testHost) waitFor(description string, check func() error) {
	h.t.Helper()
	if err := rig.Await(h.t.Context(), description, check); err != nil {
		oldLog, _ := os.ReadFile(filepath.Join(h.dir, "old.log"))
		newLog, _ := os.ReadFile(filepath.Join(h.dir, "new.log"))
		h.t.Fatalf("%v\nold program's log:\n%s\nnew program's log:\n%s",
			err, oldLog[max(0, len(oldLog)-3000):], newLog[max(0, len(newLog)-3000):])
	}
}

func (h *testHost) fileExists(name string) func() error {
	return func() error {
		_, err := os.Stat(filepath.Join(h.dir, name))
		return err
	}
}

// sendViaOldUI connects to the WebSocket of the old web UI and sends request. Like the UI, it first waits for the
// configuration and then for the status of the jobs.
func (h *testHost) sendViaOldUI(request string) error {
	ctx, cancel := context.WithTimeout(h.t.Context(), 10*time.Second) // the callers try again
	defer cancel()
	conn, _, err := websocket.Dial(ctx, "ws://"+h.uiAddr+"/ws", nil)
	if err != nil {
		return err
	}
	defer conn.CloseNow()
	conn.SetReadLimit(1 << 20)
	for jobs := 0; ; {
		_, text, err := conn.Read(ctx)
		if err != nil {
			return err
		}
		var msg struct {
			Type   string
			Config struct {
				Crons map[string]struct{ Command, Group string }
			}
		}
		if err := json.Unmarshal(text, &msg); err != nil {
			return err
		}
		switch {
		case msg.Type == "config":
			jobs = len(msg.Config.Crons)
		case msg.Type == "status" && jobs != 2:
			return fmt.Errorf("a state of %d jobs: the page reloads", jobs)
		case msg.Type == "status":
			return conn.Write(ctx, websocket.MessageText, []byte(request))
		}
	}
}

// handleDocuments is a fake OpenSearch server that accepts documents from both implementations. It records the starts
// of the job "tick".
func (h *testHost) handleDocuments(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return
	}
	writer := "old"
	lines := strings.Split(strings.TrimSpace(string(body)), "\n")
	items := []string{}
	if r.URL.Path == "/_bulk" {
		writer = "new"
	}
	for _, line := range lines {
		var doc struct {
			Job  string `json:"job_name"`
			Run  string `json:"job_instance"`
			Type string `json:"msg_type"`
		}
		if json.Unmarshal([]byte(line), &doc) != nil || doc.Job == "" {
			continue
		}
		items = append(items, `{"create":{"status":201}}`)
		if doc.Job == "tick" && doc.Type == "start" {
			h.mu.Lock()
			h.starts = append(h.starts, writer+" "+doc.Run)
			h.mu.Unlock()
		}
	}
	w.Header().Set("Content-Type", "application/json")
	_, _ = io.WriteString(w, `{"items":[`+strings.Join(items, ",")+`]}`)
}

// hasStartsBy returns a check that succeeds once wantProgram, "old" or "new", has started two runs. The check fails the
// test if both implementations started the same run.
func (h *testHost) hasStartsBy(wantProgram string) func() error {
	return func() error {
		h.mu.Lock()
		defer h.mu.Unlock()
		count, programByRun := 0, map[string]string{}
		for _, start := range h.starts {
			program, run, _ := strings.Cut(start, " ")
			if other := programByRun[run]; other != "" && other != program {
				h.t.Fatalf("both programs have started %s", run)
			}
			programByRun[run] = program
			if program == wantProgram {
				count++
			}
		}
		if count < 2 {
			return fmt.Errorf("%d starts by the %s program", count, wantProgram)
		}
		return nil
	}
}

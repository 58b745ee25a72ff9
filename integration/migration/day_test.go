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

// day is a host on which one program takes the other's place.
type day struct {
	t      *testing.T
	dir    string
	ui     string // address of the old web UI's port
	search *httptest.Server

	mu     sync.Mutex // guards starts
	starts []string   // runs of the job tick by their documents, each with who wrote it
}

// TestTheDayOfTheSwitch follows docs/migration.md to the new program and back, on the old one's ports, while a command of the old one runs, its web UI is
// open and its documents are read.
func TestTheDayOfTheSwitch(t *testing.T) {
	if os.Getenv("SWITCH_DAY") == "" {
		t.Skip("needs the Python Saltpeter: make integration")
	}
	d := &day{t: t, dir: t.TempDir()}
	d.search = httptest.NewServer(http.HandlerFunc(d.take))
	defer d.search.Close()
	bin, err := rig.Build(t.TempDir(), "")
	if err != nil {
		t.Fatal(err)
	}
	py, program := python(t)
	d.files(py)
	here, err := filepath.Abs("testdata")
	if err != nil {
		t.Fatal(err)
	}
	old := func() *process {
		return d.run("old.log", []string{"PYTHONPATH=" + here + ":" + program}, py, "-c", "from saltpeter.main import main; main()", "-c", filepath.Join(d.dir, "etc"))
	}

	before := old()
	d.until("the old program's jobs in its web UI", func() error { return d.open(`{"run":"busy"}`) })
	d.until("a command of the old program", d.has("began"))
	d.until("documents of the old program", d.startedBy("old"))
	if err := before.end(); err != nil {
		t.Fatal(err)
	}

	d.write("etc/wrapper.yaml", "saltpeter_config: {launcher: local, local_minions: [m1], auth: none, default_wrapper_path: "+bin.Wrapper+"}\n")
	after := d.run("new.log", nil, bin.Node, "-c", filepath.Join(d.dir, "etc"), "--data-dir", filepath.Join(d.dir, "data"), "--local-state", filepath.Join(d.dir, "machines"),
		"--socket", filepath.Join(d.dir, "socket"), "--node-port", d.port(), "--gossip-port", d.port())
	d.until("the same jobs in the same web UI", func() error { return d.open(`{"subscribe":["tick"]}`) })
	d.until("documents of the new program", d.startedBy("new"))
	d.until("the old program's command to end by itself", d.has("ended"))
	d.until("its lock to be free", func() error {
		if _, err := os.Stat(filepath.Join(d.dir, "busy.lock")); err == nil {
			return fmt.Errorf("it is there")
		}
		return nil
	})
	if err := after.end(); err != nil {
		t.Fatal(err)
	}

	d.write("etc/wrapper.yaml", "saltpeter_config: {default_wrapper_path: "+d.dir+"/wrapper}\n")
	d.mu.Lock()
	d.starts = nil
	d.mu.Unlock()
	old()
	d.until("documents of the old program again", d.startedBy("old"))
}

// files writes the old program's, as somebody has them.
func (d *day) files(py string) {
	ui, wrappers := d.port(), d.port()
	d.ui = "127.0.0.1:" + ui
	d.write("wrapper", "#!/bin/sh\nexec "+py+" -m saltpeter.wrapper\n")
	d.write("etc/jobs.yaml", fmt.Sprintf(`
tick: {sec: '*/2', min: '*', hour: '*', dom: '*', mon: '*', dow: '*', targets: m1, target_type: glob, command: echo hello}
busy: {min: 0, hour: 0, dom: 1, mon: 1, dow: '*', targets: m1, target_type: glob, lockfile: %[1]s/busy.lock,
       command: 'touch %[1]s/began; for i in $(seq 1 25); do echo line $i; sleep 1; done; touch %[1]s/ended'}
`, d.dir))
	d.write("etc/settings.yaml", fmt.Sprintf(`saltpeter_config:
  logdir: %[1]s/log
  api_ws: true
  api_ws_bind_addr: 127.0.0.1
  api_ws_port: %[2]s
  machines_ws_bind_addr: 127.0.0.1
  machines_ws_port: %[3]s
  default_saltpeter_server_host: 127.0.0.1
  default_wrapper_logdir: %[1]s/log
  opensearch: %[4]s
`, d.dir, ui, wrappers, d.search.URL))
	d.write("etc/wrapper.yaml", "saltpeter_config: {default_wrapper_path: "+d.dir+"/wrapper}\n")
	d.write("log/.keep", "")
}

func (d *day) write(name, text string) {
	d.t.Helper()
	path := filepath.Join(d.dir, name)
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		d.t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(text), 0o755); err != nil {
		d.t.Fatal(err)
	}
}

func (d *day) port() string {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		d.t.Fatal(err)
	}
	defer l.Close()
	_, port, _ := net.SplitHostPort(l.Addr().String())
	return port
}

func (d *day) until(what string, ask func() error) {
	d.t.Helper()
	if err := rig.WaitFor(d.t.Context(), 2*time.Minute, what, ask); err != nil {
		old, _ := os.ReadFile(filepath.Join(d.dir, "old.log"))
		now, _ := os.ReadFile(filepath.Join(d.dir, "new.log"))
		d.t.Fatalf("%v\n%s\n%s", err, old[max(0, len(old)-3000):], now[max(0, len(now)-3000):])
	}
}

func (d *day) has(name string) func() error {
	return func() error {
		_, err := os.Stat(filepath.Join(d.dir, name))
		return err
	}
}

// open opens the old web UI's connection, and says something once the jobs are there: the configuration first, then their state.
func (d *day) open(say string) error {
	ctx, cancel := context.WithTimeout(d.t.Context(), 10*time.Second)
	defer cancel()
	c, _, err := websocket.Dial(ctx, "ws://"+d.ui+"/ws", nil)
	if err != nil {
		return err
	}
	defer c.CloseNow()
	c.SetReadLimit(1 << 20)
	for jobs := 0; ; {
		_, text, err := c.Read(ctx)
		if err != nil {
			return err
		}
		var m struct {
			Type   string
			Config struct {
				Crons map[string]struct{ Command, Group string }
			}
		}
		if err := json.Unmarshal(text, &m); err != nil {
			return err
		}
		switch {
		case m.Type == "config":
			jobs = len(m.Config.Crons)
		case m.Type == "status" && jobs != 2:
			return fmt.Errorf("a state of %d jobs: the page reloads", jobs)
		case m.Type == "status":
			return c.Write(ctx, websocket.MessageText, []byte(say))
		}
	}
}

// take takes documents as OpenSearch does, of both programs.
func (d *day) take(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return
	}
	by, lines, items := "old", strings.Split(strings.TrimSpace(string(body)), "\n"), []string{}
	if r.URL.Path == "/_bulk" {
		by = "new"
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
			d.mu.Lock()
			d.starts = append(d.starts, by+" "+doc.Run)
			d.mu.Unlock()
		}
	}
	w.Header().Set("Content-Type", "application/json")
	_, _ = io.WriteString(w, `{"items":[`+strings.Join(items, ",")+`]}`)
}

// startedBy waits for two starts by a program, and holds that no run was started by both.
func (d *day) startedBy(who string) func() error {
	return func() error {
		d.mu.Lock()
		defer d.mu.Unlock()
		n, by := 0, map[string]string{}
		for _, s := range d.starts {
			program, run, _ := strings.Cut(s, " ")
			if other := by[run]; other != "" && other != program {
				d.t.Fatalf("both programs have started %s", run)
			}
			by[run] = program
			if program == who {
				n++
			}
		}
		if n < 2 {
			return fmt.Errorf("%d starts by the %s program", n, who)
		}
		return nil
	}
}

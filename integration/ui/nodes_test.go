//go:build system

package ui

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/integration/rig"
)

// jobs have something of everything that pages show.
const jobs = `
fine:
  schedule: '*/5 * * * * *'
  group: web
  targets: '*'
  command: 'echo "all is well on $SP_MACHINE_ID"'
broken:
  schedule: '*/5 * * * * *'
  group: db
  targets: 'm1,m2'
  target_type: list
  command: '[ "$SP_MACHINE_ID" = m1 ] || { echo "No space left on device" >&2; exit 2; }'
  notify: [chat, ops]
counting:
  schedule: never
  group: web
  targets: m1
  command: 'i=0; while [ $i -lt 500 ]; do i=$((i+1)); echo "line $i"; sleep 0.02; done'
patient:
  schedule: never
  group: web
  targets: '*'
  command: 'echo begun; sleep 300'
  parameters: {REASON: '[\w .-]*', COLOR: 'blue|green'}
  env: {REASON: '', COLOR: blue}
uneven:
  schedule: never
  group: web
  targets: '*'
  command: 'test $SP_MACHINE_ID != m2'
tried:
  schedule: never
  group: web
  targets: m1
  command: 'rmdir "$HERE" || { mkdir "$HERE"; exit 3; }' # every second time it is ok
  env: {HERE: '%s/tried'}
  retry: {times: 1, delay: 2s}
  notify: [ops]
  heartbeat_url: http://127.0.0.1:9/secret
"<script>alert(1)</script> & \"co\"":
  schedule: '*/5 * * * * *'
  group: "<b>db"
  targets: m3
  command: 'printf "\033[31m<script>alert(2)</script>\033[0m\007\377\n"'
saltpeter_notify:
  ops: {webhook: '%s'}
  chat: {webhook: '%s/broken'}
`

// receiver takes what people are told, but for what comes to /broken.
func receiver() *httptest.Server {
	return httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/broken" {
			http.Error(w, "the chat <b>is away", http.StatusBadGateway)
		}
	}))
}

var (
	shared  *rig.Cluster // that all tests look at
	chrome  *browser
	cleanUp []func()
)

func TestMain(m *testing.M) {
	code := m.Run()
	for _, f := range cleanUp {
		f()
	}
	os.Exit(code)
}

// nodes gives three nodes that work, with jobs. They are started once: to begin anew would take longer than to look at pages.
func nodes(t *testing.T) *rig.Cluster {
	t.Helper()
	if shared == nil {
		dir, err := os.MkdirTemp("", "sp-ui.")
		if err != nil {
			t.Fatal(err)
		}
		cleanUp = append(cleanUp, func() { _ = os.RemoveAll(dir) })
		bin, err := rig.Build(filepath.Join(dir, "bin"), "")
		if err != nil {
			t.Fatal(err)
		}
		c, err := rig.NewCluster(filepath.Join(dir, "c"), bin, 3, nil, "")
		if err != nil {
			t.Fatal(err)
		}
		told := receiver()
		cleanUp = append(cleanUp, told.Close)
		if err := os.WriteFile(filepath.Join(c.Dir, "config", "more.yaml"), fmt.Appendf(nil, jobs, dir, told.URL, told.URL), 0o644); err != nil {
			t.Fatal(err)
		}
		cleanUp = append([]func(){c.Kill}, cleanUp...)
		begin(t, c)
		shared = c
	}
	for _, n := range shared.Nodes { // a test may have killed one
		if !n.Alive() {
			if err := n.Start(); err != nil {
				t.Fatal(err)
			}
		}
	}
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	if err := shared.AllWork(ctx); err != nil {
		t.Fatal(err)
	}
	// What the test before has killed may take a moment to end, and a job that runs can't be started.
	for _, job := range []string{"patient", "counting", "tried"} {
		err := rig.WaitFor(ctx, time.Minute, "the last run of "+job+" to end", func() error {
			var left struct{ Items []rig.Run }
			if err := shared.Get(ctx, "/runs?state=unfinished&job="+job, &left); err != nil || len(left.Items) == 0 {
				return err
			}
			return fmt.Errorf("%s is %s", left.Items[0].ID, left.Items[0].State)
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	return shared
}

// begin makes the nodes a cluster whose jobs have run.
func begin(t *testing.T, c *rig.Cluster) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	for _, n := range c.Nodes {
		n.Args = append(n.Args, c.Joins()...)
		if err := n.Start(); err != nil {
			t.Fatal(err)
		}
	}
	if err := c.Nodes[0].Init(ctx); err != nil {
		t.Fatal(err)
	}
	err := rig.WaitFor(ctx, 2*time.Minute, "a job to have failed", func() error {
		var out struct {
			Failures int `json:"failures"`
		}
		if err := c.Get(ctx, "/overview", &out); err != nil || out.Failures > 0 {
			return err
		}
		return errors.New("nothing fails yet")
	})
	if err != nil {
		t.Fatal(err)
	}
}

func address(n *rig.Node, path string) string { return "http://" + n.Addr + ":8888" + path }

// start starts a manual run of a job and gives its run.
func start(t *testing.T, n *rig.Node, job string) string {
	t.Helper()
	answer, err := http.Post(address(n, "/api/v1/jobs/"+job+"/runs"), "application/json", strings.NewReader("{}"))
	if err != nil {
		t.Fatal(err)
	}
	defer answer.Body.Close()
	var run rig.Run
	if err := json.NewDecoder(answer.Body).Decode(&run); err != nil || run.ID == "" {
		t.Fatalf("start %s: %s, %v", job, answer.Status, err)
	}
	return run.ID
}

func kill(t *testing.T, n *rig.Node, run string) {
	t.Helper()
	answer, err := http.Post(address(n, "/api/v1/runs/"+run+"/kill"), "application/json", strings.NewReader("{}"))
	if err != nil {
		t.Fatal(err)
	}
	_ = answer.Body.Close()
}

// leader gives the node that leads, and one that doesn't.
func leader(t *testing.T, c *rig.Cluster) (leads, follows *rig.Node) {
	t.Helper()
	leads, err := c.Leader(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	for _, n := range c.Nodes {
		if n != leads {
			follows = n
		}
	}
	return leads, follows
}

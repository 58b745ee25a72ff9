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

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/integration/rig"
)

// jobsYAML defines jobs that together cover the features that the pages show. Its format arguments are a directory and,
// twice, the URL of the webhook server.
const jobsYAML = `
fine:
  schedule: '*/5 * * * * *'
  group: web
  targets: '*'
  command: 'echo "all is well on $SP_MACHINE_ID"'
broken:
  description: |
    Checks the <b>disks</b> of the database machines, and fails on every machine that has no space left for the dump.
    Owner: storage team (https://wiki.example/runbooks/databases/what_to_do_when_the_disk_of_a_machine_is_full).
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
  command: 'for i in $(seq 500); do printf "line "; sleep 0.02; echo $i; done' # updates may end within a line
verbose:
  schedule: never
  group: web
  targets: m1
  command: >-
    seq 6000 | sed -e 's/^/copied file /' -e '1200s/$/: bad checksum/' -e '4000s/$/: bad checksum/'
    -e '2500s|$|: <img src=x> \&amp; "co" </mark></pre>|'
rolling:
  schedule: never
  group: web
  targets: '*'
  batch_size: 1
  command: 'if [ $SP_MACHINE_ID = m2 ]; then sleep 4; echo "rebuilt the <b>index"; else echo "up to date"; fi'
backup:
  schedule: never
  group: web
  targets: m1
  command: sleep 6
report:
  schedule: never
  group: web
  targets: m3
  command: sleep 1
daily:
  schedule: '0 11 * * *' # Tonight always includes this time
  timezone: Europe/Zurich
  group: web
  targets: m2
  command: 'true'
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

// startWebhookServer starts a server that accepts notifications on every path except /broken.
func startWebhookServer() *httptest.Server {
	return httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/broken" {
			http.Error(w, "the chat <b>is away", http.StatusBadGateway)
		}
	}))
}

var (
	cachedCluster *rig.Cluster // shared by all tests
	cachedBrowser *browser
	cleanups      []func()
)

func TestMain(m *testing.M) {
	code := m.Run()
	for _, f := range cleanups {
		f()
	}
	os.Exit(code)
}

// sharedCluster returns a healthy three-node cluster with the jobs in jobsYAML. The cluster is started only once,
// because starting it takes longer than the tests do.
func sharedCluster(t *testing.T) *rig.Cluster {
	t.Helper()
	if cachedCluster == nil {
		dir, err := os.MkdirTemp("", "sp-ui.")
		if err != nil {
			t.Fatal(err)
		}
		cleanups = append(cleanups, func() { _ = os.RemoveAll(dir) })
		bin, err := rig.Build(filepath.Join(dir, "bin"), "")
		if err != nil {
			t.Fatal(err)
		}
		c, err := rig.NewCluster(filepath.Join(dir, "c"), bin, 3, nil, "")
		if err != nil {
			t.Fatal(err)
		}
		webhooks := startWebhookServer()
		cleanups = append(cleanups, webhooks.Close)
		jobs := fmt.Appendf(nil, jobsYAML, dir, webhooks.URL, webhooks.URL)
		if err := os.WriteFile(filepath.Join(c.Dir, "config", "more.yaml"), jobs, 0o644); err != nil {
			t.Fatal(err)
		}
		cleanups = append([]func(){c.Kill}, cleanups...)
		initCluster(t, c)
		cachedCluster = c
	}
	for _, n := range cachedCluster.Nodes { // an earlier test may have killed a node
		if !n.Alive() {
			if err := n.Start(); err != nil {
				t.Fatal(err)
			}
		}
	}
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	if err := cachedCluster.WaitHealthy(ctx); err != nil {
		t.Fatal(err)
	}
	// Runs that the previous test killed may take a moment to end, and a job can't be started while it is running.
	for _, job := range []string{"patient", "counting", "tried"} {
		err := rig.WaitFor(ctx, time.Minute, "the last run of "+job+" to end", func() error {
			var unfinished struct{ Items []rig.Run }
			err := cachedCluster.Get(ctx, "/runs?state=unfinished&job="+job, &unfinished)
			if err != nil || len(unfinished.Items) == 0 {
				return err
			}
			return fmt.Errorf("%s is %s", unfinished.Items[0].ID, unfinished.Items[0].State)
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	return cachedCluster
}

// initCluster starts the nodes, initializes the cluster and waits until a job has failed.
func initCluster(t *testing.T, c *rig.Cluster) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	for _, n := range c.Nodes {
		n.Args = append(n.Args, c.JoinArgs()...)
		if err := n.Start(); err != nil {
			t.Fatal(err)
		}
	}
	if err := c.Nodes[0].Init(ctx); err != nil {
		t.Fatal(err)
	}
	err := rig.WaitFor(ctx, 2*time.Minute, "a job to have failed", func() error {
		var overview struct {
			Failures int `json:"failures"`
		}
		if err := c.Get(ctx, "/overview", &overview); err != nil || overview.Failures > 0 {
			return err
		}
		return errors.New("nothing fails yet")
	})
	if err != nil {
		t.Fatal(err)
	}
}

func nodeURL(n *rig.Node, path string) string { return "http://" + n.Addr + ":8888" + path }

// startRun starts a manual run of job and returns the run's ID.
func startRun(t *testing.T, n *rig.Node, job string) string {
	t.Helper()
	resp, err := http.Post(nodeURL(n, "/api/v1/jobs/"+job+"/runs"), "application/json", strings.NewReader("{}"))
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	var run rig.Run
	if err := json.NewDecoder(resp.Body).Decode(&run); err != nil || run.ID == "" {
		t.Fatalf("start %s: %s, %v", job, resp.Status, err)
	}
	return run.ID
}

// waitForEnd waits until a run has ended.
func waitForEnd(t *testing.T, c *rig.Cluster, id string) api.Run {
	t.Helper()
	var run api.Run
	err := rig.WaitFor(t.Context(), pageTimeout, id+" to end", func() error {
		if err := c.Get(t.Context(), "/runs/"+id, &run); err != nil || run.Ended != 0 {
			return err
		}
		return fmt.Errorf("it is %s", run.State)
	})
	if err != nil {
		t.Fatal(err)
	}
	return run
}

// finishRun starts a manual run of job, and waits until it has ended.
func finishRun(t *testing.T, c *rig.Cluster, job string) api.Run {
	t.Helper()
	return waitForEnd(t, c, startRun(t, c.Nodes[0], job))
}

func killRun(t *testing.T, n *rig.Node, run string) {
	t.Helper()
	resp, err := http.Post(nodeURL(n, "/api/v1/runs/"+run+"/kill"), "application/json", strings.NewReader("{}"))
	if err != nil {
		t.Fatal(err)
	}
	_ = resp.Body.Close()
}

// leaderAndFollower returns the leader and one of the other nodes.
func leaderAndFollower(t *testing.T, c *rig.Cluster) (leader, follower *rig.Node) {
	t.Helper()
	leader, err := c.Leader(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	for _, n := range c.Nodes {
		if n != leader {
			follower = n
		}
	}
	return leader, follower
}

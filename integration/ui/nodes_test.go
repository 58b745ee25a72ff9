//go:build system

package ui

import (
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/integration/rig"
	"github.com/syscollective/saltpeter/internal/test/await"
)

// jobsYAML defines jobs that together cover the features that the pages show. Its format arguments are the cluster's
// directory and the URL of the webhook server. The jobs counting and backup can't end before releaseRun.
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
  command: | # updates may end within a line
    for i in $(seq 500); do
      printf "line "; sleep 0.01; echo $i
      until [ $i -lt 100 ] || [ -e "$RELEASED/$SP_JOB_INSTANCE" ]; do sleep 0.1; done
    done
  env: {RELEASED: '%[1]s'}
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
  command: 'until [ -e "$RELEASED/$SP_JOB_INSTANCE" ]; do sleep 0.1; done'
  env: {RELEASED: '%[1]s'}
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
  command: 'echo begun; sleep 3600'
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
  env: {HERE: '%[1]s/tried'}
  retry: {times: 1, delay: 2s}
  notify: [ops]
  heartbeat_url: http://127.0.0.1:9/secret
"<script>alert(1)</script> & \"co\"":
  schedule: '*/5 * * * * *'
  group: "<b>db"
  targets: m3
  command: 'printf "\033[31m<script>alert(2)</script>\033[0m\007\377\n"'
saltpeter_notify:
  ops: {webhook: '%[2]s'}
  chat: {webhook: '%[2]s/broken'}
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
		c, err := rig.NewCluster(filepath.Join(dir, "c"), bin, 3, nil, rig.GenerousTimeouts)
		if err != nil {
			t.Fatal(err)
		}
		webhooks := startWebhookServer()
		cleanups = append(cleanups, webhooks.Close)
		jobs := fmt.Appendf(nil, jobsYAML, c.Dir, webhooks.URL)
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
	ctx := t.Context()
	if err := cachedCluster.WaitHealthy(ctx); err != nil {
		t.Fatal(err)
	}
	// Runs that the previous test killed may take a moment to end, and a job can't be started while it is running.
	for _, job := range []string{"patient", "counting", "tried"} {
		err := rig.Await(ctx, "the last run of "+job+" to end", func() error {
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
	ctx := t.Context()
	for _, n := range c.Nodes {
		// A page without a leader closes its dialogs, so a slow host must not cause an election.
		n.Args = append(c.JoinArgs(), "--raft-multiplier", "10")
		if err := n.Start(); err != nil {
			t.Fatal(err)
		}
	}
	if err := c.Nodes[0].Init(ctx); err != nil {
		t.Fatal(err)
	}
	err := rig.Await(ctx, "a job to have failed", func() error {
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

// post sends a request without arguments to the API, and returns the response. It repeats the request while the cluster
// has no leader.
func post(t *testing.T, n *rig.Node, route string) (status int, body []byte) {
	t.Helper()
	key := rand.Text()
	await.NoError(t, "an answer to "+route, func() error {
		req, err := http.NewRequest(http.MethodPost, nodeURL(n, "/api/v1/"+route), strings.NewReader("{}"))
		if err != nil {
			return err
		}
		req.Header = http.Header{"Content-Type": {"application/json"}, "Idempotency-Key": {key}}
		resp, err := http.DefaultClient.Do(req)
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		status = resp.StatusCode
		body, err = io.ReadAll(resp.Body)
		if status == http.StatusServiceUnavailable || status == http.StatusGatewayTimeout {
			return fmt.Errorf("%s: %s", resp.Status, body)
		}
		return err
	})
	return status, body
}

// startRun starts a manual run of job and returns the run's ID.
func startRun(t *testing.T, n *rig.Node, job string) string {
	t.Helper()
	status, body := post(t, n, "jobs/"+job+"/runs")
	var run rig.Run
	if err := json.Unmarshal(body, &run); err != nil || run.ID == "" {
		t.Fatalf("start %s: status %d: %s", job, status, body)
	}
	return run.ID
}

// releaseRun lets a run of the job counting or backup go on to its end.
func releaseRun(t *testing.T, c *rig.Cluster, run string) {
	t.Helper()
	if err := os.WriteFile(filepath.Join(c.Dir, run), nil, 0o644); err != nil {
		t.Fatal(err)
	}
}

// waitForEnd waits until a run has ended.
func waitForEnd(t *testing.T, c *rig.Cluster, id string) api.Run {
	t.Helper()
	var run api.Run
	err := rig.Await(t.Context(), id+" to end", func() error {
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
	post(t, n, "runs/"+run+"/kill") // refused if the run has ended
}

// leaderAndFollower returns the leader and one of the other nodes.
func leaderAndFollower(t *testing.T, c *rig.Cluster) (leader, follower *rig.Node) {
	t.Helper()
	leader, err := c.WaitForLeader(t.Context())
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

//go:build system

package form

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"html"
	"io"
	"maps"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/test/await"
)

// Each of these jobs is started once, and ends in a different way. "tail -f" runs until it is killed.
const untidyJobsYAML = `
flaky: {group: asked, schedule: never, targets: m1, retry: {times: 2, delay: 1s},
  command: 'test -e DIR/flag || { touch DIR/flag; exit 1; }'}
broken: {group: asked, schedule: never, targets: '*', retry: {times: 2, delay: 1s},
  command: '[ $SP_MACHINE_ID != m2 ] || { echo "ERROR: disk full"; echo "backup failed"; exit 1; }'}
verify: {group: asked, after: broken, targets: m1, command: 'true'}
later: {group: asked, schedule: never, targets: m3, retry: {times: 1, delay: 2h}, command: exit 1}
stopped: {group: asked, schedule: never, targets: m3, command: tail -f DIR/empty}
partly: {group: asked, schedule: never, targets: '*', command: '[ $SP_MACHINE_ID != m2 ] || tail -f DIR/empty'}
replaced: {group: asked, schedule: never, targets: m1, overlap: replace, command: tail -f DIR/empty}
rollout: {group: asked, schedule: never, targets: '*', batch_size: 1, stop_after_failures: 1, command: exit 1}
nowhere: {group: asked, schedule: never, targets: 'no-such-*', command: 'true'}
db-dump: {group: asked, schedule: never, targets: m1, command: 'true'}
`

// startUntidyJobs returns a cluster in which the jobs of untidyJobsYAML have run, and the number of a follower.
func startUntidyJobs(t *testing.T) (tc *testCluster, follower int) {
	tc = newTestCluster(t)
	tc.writeExtraConfig(strings.ReplaceAll(untidyJobsYAML, "DIR", tc.dir))
	if err := os.WriteFile(tc.dir+"/empty", nil, 0o600); err != nil {
		t.Fatal(err)
	}
	leader := tc.formCluster()
	waitForRun := func(job string, condition func(*api.Run) bool) {
		tc.waitFor("the run of "+job, func(ctx context.Context) (bool, error) {
			got, err := tc.nodes[leader].Job(ctx, job)
			return err == nil && got.Value.LastRun != nil && condition(got.Value.LastRun), err
		})
	}
	hasCounts := func(ok, started int) func(*api.Run) bool {
		return func(r *api.Run) bool { return r.Counts["ok"] == ok && r.Counts["started"] == started }
	}

	for _, job := range []string{"flaky", "broken", "later", "stopped", "partly", "replaced", "rollout", "nowhere"} {
		tc.spctl(leader, 0, "start", job)
	}
	tc.spctl(leader, 0, "maintenance", "on", "--job", "db-*", "--for", "1h", "-y")
	waitForRun("stopped", hasCounts(0, 1))
	tc.spctl(leader, 0, "kill", "stopped", "-y")
	waitForRun("partly", hasCounts(2, 1))
	tc.spctl(leader, 0, "kill", "partly", "-m", "m2", "-y")
	waitForRun("replaced", hasCounts(0, 1))
	replacedAt := time.Now().Truncate(time.Millisecond)
	tc.spctl(leader, 0, "start", "replaced")
	waitForRun("replaced", func(r *api.Run) bool { return !r.Claimed.Time().Before(replacedAt) && hasCounts(0, 1)(r) })

	for job, class := range map[string]string{
		"flaky": api.ClassOK, "broken": api.ClassFailed, "later": api.ClassRetrying, "stopped": api.ClassKilled,
		"partly": api.ClassFailed, "rollout": api.ClassFailed, "nowhere": api.ClassFailed,
	} {
		waitForRun(job, func(r *api.Run) bool { return r.Class == class })
	}
	tc.stopNode(leader, syscall.SIGKILL)
	tc.startNode(leader)
	return tc, tc.waitHealthy(leader%3+1)%3 + 1
}

func TestViewsAgree(t *testing.T) {
	tc, node := startUntidyJobs(t)
	spctl := func(args ...string) string { return tc.spctl(node, 0, args...) }
	command := func(args ...string) func() string { return func() string { return spctl(args...) } }
	page := func(path string) func() string { return func() string { return tc.get(node, path) } }
	failing := []string{"broken", "nowhere", "partly", "replaced", "rollout"}

	t.Run("failing jobs", func(t *testing.T) {
		var overview api.Overview
		tc.getJSON(node, "overview", &overview)
		var onOverview, inMetrics []string
		for _, job := range overview.Failing {
			onOverview = append(onOverview, job.Name)
		}
		pattern := regexp.MustCompile(`saltpeter_job_failing\{job_name="(.*?)".* 1\n`)
		for _, match := range pattern.FindAllStringSubmatch(tc.get(node, "/metrics"), -1) {
			inMetrics = append(inMetrics, match[1])
		}
		names, _, _ := strings.Cut(spctl("jobs", "--failing", "-o", "name"), "!") // warnings follow

		for view, jobs := range map[string][]string{
			"spctl": strings.Fields(names), "overview": onOverview, "metrics": inMetrics,
		} {
			if slices.Sort(jobs); !slices.Equal(jobs, failing) {
				t.Errorf("%s lists %q, want %q", view, jobs, failing)
			}
		}
		for _, job := range failing {
			waitForText(t, page("/ui/jobs/"+job), "Mark as known …")
		}
	})

	t.Run("counts of starts", func(t *testing.T) {
		want := map[string]int{"ok": 1, "failed": 5, "killed": 1, "retrying": 1, "running": 1}
		var timeline api.Timeline
		tc.getJSON(node, "summaries/timeline?group=asked", &timeline)
		if !maps.Equal(timeline.Starts, want) {
			t.Errorf("the timeline counts %v, want %v", timeline.Starts, want)
		}
		waitForText(t, page("/ui/timeline?group=asked"), "5 starts failed")
		waitForText(t, command("report", "--group", "asked"),
			"1 start ok, 5 failed, 1 killed, 1 waiting for a retry, 1 still running; 1 job did not run")
	})

	t.Run("a retried start has all its machines", func(t *testing.T) {
		waitForText(t, command("report", "--group", "asked"), "failed on 1 of 3", "m2: ERROR: disk full")
		waitForText(t, command("jobs", "broken"), "failed on 1 of 3")
	})

	t.Run("a stopped chain", func(t *testing.T) {
		waitForText(t, command("report", "--group", "asked"), "verify")
		waitForText(t, command("why", "broken"), "verify")
		waitForText(t, page("/ui/"), "verify")
		waitForText(t, page("/ui/jobs/verify"), "Held back")
	})

	t.Run("a kill names its person", func(t *testing.T) {
		waitForText(t, command("activity", "--kind", "kill"), "partly", "m2", "stopped")
		waitForText(t, command("why", "partly"), "killed by ")
	})

	t.Run("maintenance by pattern", func(t *testing.T) {
		waitForText(t, command("why", "db-dump"), "maintenance")
		waitForText(t, command("jobs", "show", "db-dump"), "aintenance")
	})

	t.Run("a mark shows at once", func(t *testing.T) {
		spctl("jobs", "-o", "json") // fills the cache
		spctl("jobs", "known", "rollout", "ticket 7")
		if jobs := spctl("jobs", "-o", "json"); !strings.Contains(jobs, "ticket 7") {
			t.Errorf("the mark is missing from:\n%s", jobs)
		}
	})

	t.Run("a change names its job and keys", func(t *testing.T) {
		edited := strings.NewReplacer("DIR", tc.dir, "no-such-*", "other-*").Replace(untidyJobsYAML)
		tc.writeExtraConfig(edited)
		tc.waitFor("the change is active", func(ctx context.Context) (bool, error) {
			got, err := tc.nodes[node].Job(ctx, "nowhere")
			return err == nil && got.Value.Targets[0] == "other-*", err
		})
		waitForText(t, command("config", "history", "-o", "wide"), "nowhere changed (targets)")
		waitForText(t, command("activity", "--kind", "config", "-o", "wide"), "nowhere changed (targets)")
		waitForText(t, command("why", "nowhere"), "(targets)")
		waitForText(t, page("/ui/jobs/nowhere"), "(targets)")
	})
}

// waitForText reads a view until it has all the parts. A node omits details that take too long to collect.
func waitForText(t *testing.T, readView func() string, parts ...string) {
	t.Helper()
	await.NoError(t, "a view", func() error {
		text := html.UnescapeString(readView())
		for _, part := range parts {
			if !strings.Contains(text, part) {
				return fmt.Errorf("%q is missing from:\n%s", part, text)
			}
		}
		return nil
	})
}

// get returns the body of a page or route of node i. It repeats the request while the node is unavailable.
func (tc *testCluster) get(i int, path string) string {
	tc.t.Helper()
	var status int
	var body []byte
	await.NoError(tc.t, path, func() error {
		response, err := http.Get(fmt.Sprintf("http://%s:8888%s", tc.Nodes[i-1].Addr, path))
		if err != nil {
			return err
		}
		defer response.Body.Close()
		status = response.StatusCode
		body, err = io.ReadAll(response.Body)
		if status == http.StatusServiceUnavailable || status == http.StatusGatewayTimeout {
			return errors.New(response.Status)
		}
		return err
	})
	if status != http.StatusOK {
		tc.t.Fatalf("%s: status %d\n%s", path, status, body)
	}
	return string(body)
}

func (tc *testCluster) getJSON(i int, route string, out any) {
	tc.t.Helper()
	if err := json.Unmarshal([]byte(tc.get(i, "/api/v1/"+route)), out); err != nil {
		tc.t.Fatalf("%s: %v", route, err)
	}
}

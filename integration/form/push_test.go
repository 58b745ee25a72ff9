//go:build system

package form

import (
	"bytes"
	"context"
	"os"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"
)

// writePushDir creates a directory for "spctl config push" and returns its path. It holds the cluster's configuration
// plus one more job, saved with a byte order mark and CRLF line endings, as on Windows.
func (tc *testCluster) writePushDir(name, job string) (dir string) {
	tc.t.Helper()
	text, err := os.ReadFile(tc.dir + "/config/jobs.yaml")
	dir = tc.dir + "/" + name
	if err == nil {
		err = os.Mkdir(dir, 0o700)
	}
	text = append(text, job+": {schedule: never, targets: m1, command: hostname}\n"...)
	if err == nil {
		err = os.WriteFile(dir+"/jobs.yaml",
			append([]byte("\uFEFF"), bytes.ReplaceAll(text, []byte("\n"), []byte("\r\n"))...), 0o600)
	}
	if err != nil {
		tc.t.Fatal(err)
	}
	return dir
}

// assertSpctlPrints runs spctl against node i, checks that its output contains all of want, and returns the output.
func (tc *testCluster) assertSpctlPrints(i, wantCode int, args []string, want ...string) string {
	tc.t.Helper()
	got := tc.spctl(i, wantCode, args...)
	for _, text := range want {
		if !strings.Contains(got, text) {
			tc.t.Errorf("n%d: spctl %s: want %q\n%s", i, strings.Join(args, " "), text, got)
		}
	}
	return got
}

// TestConfigPushThroughFollower pushes a configuration through a follower. It must stay active when the leader dies
// immediately afterward, when a node restarts and when the nodes' own files change, until the operator switches back to
// those files. A job that is due every second must not miss a tick.
func TestConfigPushThroughFollower(t *testing.T) {
	tc := newTestCluster(t)
	tc.useLongTimeouts() // a repeated push would be outdated
	leader := tc.formCluster()
	from := time.Now()
	follower, other := leader%3+1, (leader+1)%3+1
	dir, lateDir := tc.writePushDir("mine", "fresh"), tc.writePushDir("late", "other")

	dryRunOutput := tc.assertSpctlPrints(follower, 0, []string{"config", "push", dir, "--dry-run"}, "+ fresh\n",
		"nothing was changed")
	base := regexp.MustCompile(`--from (\d+)`).FindStringSubmatch(dryRunOutput)
	if base == nil {
		t.Fatal(dryRunOutput)
	}
	tc.assertSpctlPrints(follower, 0, []string{"config", "push", dir, "--from", base[1]}, "is active, with 3 jobs")
	tc.stopNode(leader, syscall.SIGKILL)
	tc.waitFor("the next leader has it", func(ctx context.Context) (bool, error) {
		got, err := tc.nodes[other].Job(ctx, "fresh")
		return err == nil && got.Value.Command == "hostname", err
	})
	tc.assertSpctlPrints(other, 5, []string{"config", "push", lateDir, "--from", base[1]},
		"they would add other; remove fresh", "the changes since revision "+base[1]+": remove fresh")

	tc.writeExtraConfig("waits: {schedule: never, targets: m1, command: date}\n")
	tc.startNode(leader, tc.addr(1), tc.addr(2), tc.addr(3))
	tc.waitHealthy(leader)
	tc.assertSpctlPrints(leader, 8, []string{"config", "reload"},
		"the files are ignored until you run: spctl config source files", "add waits")
	tc.assertSpctlPrints(leader, 0, []string{"config", "source"}, "pushed by ",
		"files differ from the active configuration")
	tc.assertSpctlPrints(leader, 3, []string{"jobs", "show", "waits"})

	tc.assertSpctlPrints(other, 0, []string{"config", "source", "files", "--dry-run"}, "+ waits\n", "- fresh\n",
		"nothing was changed")
	tc.assertSpctlPrints(other, 0, []string{"config", "source", "files"}, " are active")
	tc.assertSpctlPrints(follower, 0, []string{"jobs", "show", "waits"}, "date")
	tc.assertSpctlPrints(follower, 3, []string{"jobs", "show", "fresh"})
	tc.assertSpctlPrints(follower, 0, []string{"config", "history"}, "(pushed)", "(by ")
	tc.waitForNextTick(follower)
	tc.assertOneRunPerTick(from)
}

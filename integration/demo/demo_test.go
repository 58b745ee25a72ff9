//go:build system

package demo

import (
	"encoding/json"
	"fmt"
	"os/exec"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/test/await"
)

// TestDemoTour does what a new user does, in one demo: it looks around, follows the tutorial and runs the printed
// commands. It then stops the demo with Ctrl-C while runs are active.
func TestDemoTour(t *testing.T) {
	t.Parallel()
	d := startDemo(t)
	d.waitUntilReady()
	checkInstructions(d)
	checkSampleHistory(d)
	followTutorial(d)
	runOwnJob(d)
	t.Run("OtherUser", func(t *testing.T) { checkOtherUserCanOnlyRead(t, d) })
	checkFailover(d)
	d.interrupt()
	d.assertExitCode(0)
	d.assertCleanedUp()
}

func checkInstructions(d *demo) {
	instructions, _, _ := strings.Cut(d.output(), "Ctrl-C stops the demo")
	assertContains(d.t, "the output", instructions, d.url+"/", "sample data")
	for line := range strings.Lines(instructions) {
		if utf8.RuneCountInString(line) > 80 {
			d.t.Errorf("line is too wide for a terminal: %s", line)
		}
	}
}

func checkSampleHistory(d *demo) {
	page := func(path string) func() string { return func() string { return d.get(path) } }
	command := func(line string) func() string { return func() string { return d.mustRunInShell(line) } }
	d.waitForText("the overview", page("/ui/"), "Sample data (shop)", "db-02", "migrate-uploads")
	// On an overloaded host, the burst of first runs can delay Raft's heartbeats enough to cause an election.
	d.waitFor("an overview without a warning", func() bool { return !strings.Contains(d.get("/ui/"), `id="notice"`) })
	d.waitForText("the states", command("spctl states -o wide"), "postgresql-conf", "nginx-conf")
	d.waitForText("the resources", command("spctl resources"), "backup-storage", "object-store")
	d.waitForText("the activity", page("/ui/activity"), "mara", "deploy-shop")
	d.waitForText("the setup", page("/ui/activity?person=demo-setup"), "ended maintenance", "highstate")
	var job api.JobDetail
	if err := json.Unmarshal([]byte(d.get("/api/v1/summaries/jobs/rebuild-search-index")), &job); err != nil ||
		job.Trend == nil || job.Trend.SlowerThan != "week" {
		d.t.Errorf("trend of rebuild-search-index = %+v, %v; want slower than a week ago", job.Trend, err)
	}
	// Tonight covers at least six hours, in any browser's zone and at any time.
	now := time.Now().UTC()
	var plan api.Plan
	path := fmt.Sprintf("/api/v1/summaries/plan?from=%s&to=%s",
		now.Format(time.RFC3339), now.Add(7*time.Hour).Format(time.RFC3339))
	if err := json.Unmarshal([]byte(d.get(path)), &plan); err != nil || plan.CollisionCount == 0 {
		d.t.Errorf("collisions in the next hours = %d, %v; want at least one", plan.CollisionCount, err)
	}
}

// followTutorial finds out why a job fails, fixes the cause, runs the job again and waits for the notification.
func followTutorial(d *demo) {
	d.waitForOutput("backup-orders failed on 1 of 3 machines: db-02")
	d.waitForOutput("highstate failed on 1 of 20 machines: db-02")
	d.waitForText("spctl why", func() string {
		why, _ := d.runInShell(d.printedCommand("spctl why"))
		return why
	}, "db-02", "No space left on device")
	assertContains(d.t, "the fix", d.mustRunInShell("spctl start clean-disk --follow"), "212 GB freed")
	mustRunWhenIdle(d, "spctl start backup-orders --follow")
	d.waitForOutput("backup-orders is ok again")

	mustRunWhenIdle(d, "spctl start highstate -m db-02 --follow")
}

// mustRunWhenIdle runs a command that starts a job, and repeats it while a scheduled run of the job is in the way.
func mustRunWhenIdle(d *demo, command string) {
	d.t.Helper()
	d.waitFor(command, func() bool {
		out, code := d.runInShell(command)
		if code != 0 && code != exitNoLeader && !strings.Contains(out, "still running") {
			d.t.Fatalf("%s: exit code %d, %s", command, code, out)
		}
		return code == 0
	})
}

func runOwnJob(d *demo) {
	d.mustRunPrinted("hi.yaml")
	assertContains(d.t, "the own job", d.mustRunPrinted("spctl start hi"), "web-01", "web-06")
}

// checkOtherUserCanOnlyRead uses the demo's address, a node's port and a node's socket as another local user.
func checkOtherUserCanOnlyRead(t *testing.T, d *demo) {
	if normalUser() == nil {
		t.Skip("only root can act as a second user")
	}
	demoDir := strings.TrimSpace(d.mustRunInShell(`echo "$SP_DEMO_DIR"`))
	spctl := func(address, args string) (string, error) {
		cmd := exec.Command(checkoutDir+"/bin/spctl", strings.Fields(args)...)
		cmd.Env = []string{"SPCTL_ADDR=" + address}
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: 65533, Gid: 65533}}
		out, err := cmd.CombinedOutput()
		return string(out), err
	}

	for _, address := range []string{d.url, strings.Replace(d.url, ".1:", ".11:", 1)} {
		await.NoError(t, "spctl jobs at "+address, func() error {
			if out, err := spctl(address, "jobs -o name"); err != nil {
				return fmt.Errorf("%w: %s", err, out)
			}
			return nil
		})
		for _, args := range []string{
			"exec -y web-01 -- id", "start deploy-shop VERSION=1.2.3 -y", "token create mine --role admin",
			"config reload", "snapshot save -",
		} {
			out, _ := spctl(address, args)
			assertContains(t, "spctl "+args+" at "+address, out, "needs a token")
		}
	}
	out, _ := spctl("unix://"+demoDir+"/n1.sock", "jobs")
	assertContains(t, "spctl on the socket", out, "permission denied")
}

// checkFailover kills the leader, and then the node behind the demo's address, while it follows a run.
func checkFailover(d *demo) {
	follow := d.startInBackground("spctl logs migrate-uploads --follow")
	follow.waitForOutput("files moved")
	var out string
	d.waitFor("a kill of the leader", func() bool { // kill-leader refuses while a node is slow to answer
		d.waitUntilHealthy()
		out, _ = d.runInShell(d.printedCommand("kill-leader"))
		return strings.Contains(out, "Killed the leader")
	})
	assertContains(d.t, "kill-leader", out, "took over")
	if second, code := d.runInShell("kill-leader"); code == 0 && !d.hasPrinted("has started again") {
		d.t.Fatalf("kill-leader killed a second node while the first was down: %s", second)
	}
	d.get("/ui/cluster")
	d.waitUntilHealthy()
	var status api.Status
	if err := json.Unmarshal([]byte(d.get("/api/v1/status")), &status); err != nil {
		d.t.Fatal(err)
	}
	serving := d.nodePIDs("--name " + status.Node.Name + " ")
	if len(serving) != 1 {
		d.t.Fatalf("processes of node %q = %v, want 1", status.Node.Name, serving)
	}
	d.signal(syscall.SIGKILL, serving...)
	d.waitFor("the node to exit", func() bool { return commandLine(serving[0]) == "" })
	d.get("/ui/")
	d.mustRunInShell("spctl start hi --follow")
	lines := strings.Count(follow.output(), "files moved")
	follow.waitFor("more output", func() bool { return strings.Count(follow.output(), "files moved") > lines+1 })
	for i, match := range regexp.MustCompile(`(\d+) of 60000`).FindAllStringSubmatch(follow.output(), -1) {
		if match[1] != fmt.Sprint(i*100) {
			d.t.Fatalf("followed output does not have every line once and in order:\n%s", follow.output())
		}
	}
	_ = syscall.Kill(-follow.cmd.Process.Pid, syscall.SIGKILL)
	follow.waitForExit()
}

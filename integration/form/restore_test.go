//go:build system

package form

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/client"
	"github.com/syscollective/saltpeter/internal/model"
)

func (tc *testCluster) spctlCommand(i int, args ...string) *exec.Cmd {
	addr := fmt.Sprintf("unix://%s/n%d.sock", tc.dir, i)
	return exec.Command(tc.Bin.CLI, append([]string{"--addr", addr}, args...)...)
}

// spctl runs spctl against node i and checks the exit code. It returns stdout followed by stderr. It repeats the
// command while the cluster has no leader, or is too slow for spctl.
func (tc *testCluster) spctl(i, wantCode int, args ...string) string {
	tc.t.Helper()
	const exitUnreachable, exitTimeout = 6, 7
	description := "spctl " + strings.Join(args, " ")
	if args[0] == "start" {
		args = append(slices.Clip(args), "--idempotency-key", rand.Text())
	}
	var text string
	var code int
	tc.waitFor(description, func(context.Context) (bool, error) {
		cmd := tc.spctlCommand(i, args...)
		var stderr bytes.Buffer
		cmd.Stderr = &stderr
		out, _ := cmd.Output() // the exit code is checked below
		text = string(out) + stderr.String()
		code = cmd.ProcessState.ExitCode()
		isTemporary := code != wantCode && (code == exitUnreachable || code == exitTimeout)
		return !isTemporary && !strings.Contains(text, "this is the node's local view"), errors.New(text)
	})
	if code != wantCode {
		tc.t.Fatalf("%s: exit %d, want %d\n%s", description, code, wantCode, text)
	}
	return text
}

// formCluster starts three nodes, initializes the cluster and waits until jobs run. It returns the leader's number.
func (tc *testCluster) formCluster() (leader int) {
	tc.t.Helper()
	for i := 1; i <= 3; i++ {
		tc.startNode(i, tc.addr(1), tc.addr(2), tc.addr(3))
	}
	tc.initCluster()
	leader = tc.waitHealthy(2)
	tc.waitForFirstTick()
	return leader
}

// TestSaveAndRestore restores a backup while one follower is down and a run in the backup is still running.
func TestSaveAndRestore(t *testing.T) {
	tc := newTestCluster(t)
	tc.useLongTimeouts() // a repeated restore would begin a third epoch
	leader := tc.formCluster()
	follower, down := leader%3+1, (leader+1)%3+1
	longRun, err := tc.nodes[follower].Start(t.Context(), client.Start{Job: "long", IdempotencyKey: "long"})
	if err != nil {
		t.Fatal(err)
	}
	run := longRun.Value.ID
	tc.waitForLongRunOutput(follower, run)
	file := tc.dir + "/sp.backup"
	if got := tc.spctl(follower, 0, "snapshot", "save", file, "--with-output"); !strings.Contains(got, "wrote "+file) {
		t.Errorf("save output = %s, want it to name the written file", got)
	}
	tc.spctl(follower, 5, "snapshot", "save", file) // fails because the file exists
	out := tc.spctl(follower, 0, "snapshot", "inspect", file)
	if !strings.Contains(out, "epoch 1") || !strings.Contains(out, "2 jobs") {
		t.Errorf("inspect output = %s, want \"epoch 1\" and \"2 jobs\"", out)
	}
	var laterRun client.Answer[api.Run]
	tc.waitFor("a run after the backup", func(ctx context.Context) (bool, error) {
		var err error
		laterRun, err = tc.nodes[follower].Start(ctx, client.Start{Job: "tick", IdempotencyKey: "after"})
		return err == nil, err
	})
	tc.stopNode(down, syscall.SIGKILL)

	out = tc.spctl(follower, 0, "snapshot", "restore", file, "--dry-run")
	if !strings.Contains(out, "Nothing was changed") {
		t.Errorf("dry run output = %s, want \"Nothing was changed\"", out)
	}
	if _, err := tc.nodes[leader].Run(t.Context(), laterRun.Value.ID); err != nil {
		t.Fatalf("the later run cannot be read after a dry run: %v", err)
	}
	tc.spctl(follower, 5, "snapshot", "restore", file) // fails because there is no terminal for the confirmation
	out = tc.spctl(follower, 0, "snapshot", "restore", file, "-y")
	if !strings.Contains(out, "restored on 2/3 nodes (epoch 2") {
		t.Errorf("restore output = %s, want 2/3 nodes restored in epoch 2", out)
	}
	if _, err := tc.nodes[leader].Run(t.Context(), laterRun.Value.ID); model.CodeOf(err) != model.CodeNotFound {
		t.Errorf("reading a run newer than the backup = %v, want CodeNotFound", err)
	}
	got, err := tc.nodes[leader].Run(t.Context(), run)
	if err != nil || got.Value.Ended == 0 {
		t.Fatalf("run in progress at the backup = %+v, %v, want it ended", got.Value, err)
	}
	tc.assertNoNewRuns(leader)
	tc.startNode(down, tc.addr(1), tc.addr(2), tc.addr(3))
	tc.waitHealthy(down)
	tc.waitForLateResults(run)
	tc.spctl(down, 0, "maintenance", "off", "--all")
	tc.waitForNextTick(down)
}

// waitForNextTick waits until node i has a run of the job "tick" that is due after now.
func (tc *testCluster) waitForNextTick(i int) {
	tc.t.Helper()
	now := time.Now()
	tc.waitFor("the next tick's run", func(ctx context.Context) (bool, error) {
		list, err := tc.nodes[i].Runs(ctx, url.Values{"job": {"tick"}}, 1)
		return len(list.Items) == 1 && list.Items[0].Scheduled.Time().After(now), err
	})
}

// waitForLongRunOutput waits until node i has some output from each machine of a run of the job "long".
func (tc *testCluster) waitForLongRunOutput(i int, run string) {
	tc.t.Helper()
	for _, machine := range []string{"m2", "m3"} {
		tc.waitFor("the output of "+machine, func(ctx context.Context) (bool, error) {
			output, err := tc.nodes[i].readOutput(ctx, run, machine)
			return len(output) > 100, err
		})
	}
}

// assertNoNewRuns checks that the job "tick" does not start during the maintenance window that follows a restore.
func (tc *testCluster) assertNoNewRuns(i int) {
	tc.t.Helper()
	newest := func() string {
		list, err := tc.nodes[i].Runs(tc.t.Context(), url.Values{"job": {"tick"}}, 1)
		if err != nil || len(list.Items) != 1 {
			tc.t.Fatal(list.Items, err)
		}
		return list.Items[0].ID
	}
	before, now := newest(), time.Now()
	tc.waitFor("a skipped tick", func(ctx context.Context) (bool, error) {
		skips, err := tc.nodes[i].Skips(ctx, "tick", 10)
		isNew := func(skip api.Skip) bool { return skip.Reason == "maintenance" && skip.Last.Time().After(now) }
		return slices.ContainsFunc(skips.Items, isNew) || newest() != before, err
	})
	if after := newest(); after != before {
		tc.t.Errorf("%s started under maintenance", after)
	}
}

// waitForLateResults ends the commands that were running during a restore, and waits for their results. Their output
// may have a gap, but must be the same on every node.
func (tc *testCluster) waitForLateResults(run string) {
	tc.t.Helper()
	tc.releaseLongRuns()
	for _, machine := range []string{"m2", "m3"} {
		var target api.Machine
		tc.waitFor("the late result of "+machine, func(ctx context.Context) (bool, error) {
			got, err := tc.nodes[1].Machine(ctx, run, machine)
			target = got.Value
			return err == nil && target.State == "ok", err
		})
		want := ""
		for i, n := range tc.nodes {
			output, err := n.readOutput(tc.t.Context(), run, machine)
			if err != nil {
				tc.t.Errorf("read output on n%d: %v", i, err)
			}
			want = cmp.Or(want, output)
			hasFirstLine := strings.HasPrefix(output, "line 1 of "+machine)
			hasLastLine := strings.HasSuffix(output, "line 80 of "+machine+"\n")
			if output != want || !hasFirstLine || !hasLastLine {
				tc.t.Errorf("output of %s on n%d = %q, want the expected text with its first and last lines",
					machine, i, output)
			}
		}
		text, _ := json.Marshal(target)
		tc.t.Logf("%s: %d bytes, %s", machine, len(want), text)
	}
}

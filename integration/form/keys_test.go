//go:build system

package form

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/syscollective/saltpeter/api/client"
	"github.com/syscollective/saltpeter/internal/keys"
)

// addGateJobs adds the job "gate", whose command runs until openGate is called, and the job "quick", which ends
// immediately. It returns the name of the first.
func (tc *testCluster) addGateJobs() (job string, openGate func()) {
	tc.t.Helper()
	file := tc.dir + "/gate"
	text := fmt.Sprintf(
		"gate:\n  schedule: '0 0 1 1 *'\n  targets: m2\n"+
			"  command: 'while [ ! -e %s ]; do echo waiting; sleep 0.2; done; echo through'\n"+
			"quick:\n  schedule: '0 0 1 1 *'\n  targets: m3\n  command: echo quick\n", file)
	if err := os.WriteFile(tc.dir+"/config/gate.yaml", []byte(text), 0o600); err != nil {
		tc.t.Fatal(err)
	}
	return "gate", func() {
		if err := os.WriteFile(file, nil, 0o600); err != nil {
			tc.t.Fatal(err)
		}
	}
}

// writeKeyFile writes a separate key file for node i. The first key in the list is the current one.
func (tc *testCluster) writeKeyFile(i int, keyList ...keys.Key) {
	tc.t.Helper()
	var text strings.Builder
	for _, k := range keyList {
		text.WriteString(k.Hex() + "\n")
	}
	tc.keyFiles[i] = fmt.Sprintf("%s/key%d", tc.dir, i)
	if err := os.WriteFile(tc.keyFiles[i], []byte(text.String()), 0o600); err != nil {
		tc.t.Fatal(err)
	}
}

// restartAllWithKeys restarts the nodes one by one with a new list of keys.
func (tc *testCluster) restartAllWithKeys(keyList ...keys.Key) {
	tc.t.Helper()
	for i := 1; i <= 3; i++ {
		tc.writeKeyFile(i, keyList...)
		tc.stopNode(i, syscall.SIGTERM)
		tc.startNode(i, tc.addr(1), tc.addr(2), tc.addr(3))
		tc.waitHealthy(i)
	}
}

// waitForSuccess waits for a run to end, and fails the test unless it succeeded.
func (tc *testCluster) waitForSuccess(run string) {
	tc.t.Helper()
	tc.waitFor("the end of "+run, func(ctx context.Context) (bool, error) {
		got, err := tc.nodes[2].Run(ctx, run)
		if err == nil && got.Value.Final() && got.Value.State != "ok" {
			tc.t.Fatalf("run %s ended as %s, want ok", run, got.Value.State)
		}
		return err == nil && got.Value.Final(), err
	})
}

// TestKeyRotationDuringRun rotates the cluster key while a run that was launched with the old key is still running. A
// node that drops the old key too early must exit with an error that names the run.
func TestKeyRotationDuringRun(t *testing.T) {
	tc := newTestCluster(t)
	job, openGate := tc.addGateJobs()
	oldKey, newKey := keys.Generate(), keys.Generate()
	for i := 1; i <= 3; i++ {
		tc.writeKeyFile(i, oldKey)
		tc.startNode(i, tc.addr(1), tc.addr(2), tc.addr(3))
	}
	tc.initCluster()
	tc.waitHealthy(2)
	var run string
	tc.waitFor("the configuration is active", func(ctx context.Context) (bool, error) {
		started, err := tc.nodes[3].Start(ctx, client.Start{Job: job, IdempotencyKey: "gate"})
		run = started.Value.ID
		return err == nil, err
	})
	tc.waitFor("the command runs", func(ctx context.Context) (bool, error) {
		out, err := tc.nodes[2].readOutput(ctx, run, "m2")
		return strings.HasPrefix(out, "waiting\n"), err
	})
	tc.restartAllWithKeys(oldKey, newKey)
	tc.restartAllWithKeys(newKey, oldKey)

	quickRun, err := tc.nodes[1].Start(t.Context(), client.Start{Job: "quick", IdempotencyKey: "under-new"})
	if err != nil {
		t.Fatal(err)
	}
	tc.assertExitsWithoutOldKey(1, run, newKey)
	tc.writeKeyFile(1, newKey, oldKey)
	tc.startNode(1, tc.addr(2))
	tc.waitHealthy(1)
	tc.waitForSuccess(quickRun.Value.ID)
	openGate()
	tc.waitForSuccess(run)
	out, err := tc.nodes[1].readOutput(t.Context(), run, "m2")
	if err != nil || !strings.HasSuffix(out, "waiting\nthrough\n") {
		t.Errorf("output = %q, %v, want it to end with the lines \"waiting\" and \"through\"", out, err)
	}
	tc.restartAllWithKeys(newKey)
	lastRun, err := tc.nodes[1].Start(t.Context(), client.Start{Job: job, IdempotencyKey: "after"})
	if err != nil {
		t.Fatal(err)
	}
	tc.waitForSuccess(lastRun.Value.ID)
}

// assertExitsWithoutOldKey restarts node i with only remainingKey, and checks that it exits with an error that names
// the run.
func (tc *testCluster) assertExitsWithoutOldKey(i int, run string, remainingKey keys.Key) {
	tc.t.Helper()
	tc.writeKeyFile(i, remainingKey)
	tc.stopNode(i, syscall.SIGTERM)
	tc.startNode(i, tc.addr(1), tc.addr(2), tc.addr(3))
	code := tc.waitForExit(i)
	text := tc.Nodes[i-1].Log()
	if code != 1 || !strings.Contains(text, "does not list the key") || !strings.Contains(text, run) {
		tc.t.Errorf("n%d exited with %d, want 1 and a log about the missing key and the run:\n%s",
			i, code, text[max(0, len(text)-2000):])
	}
}

// TestMemberMissesKeyRotation rotates the cluster key while one member is down. The other nodes must report the key
// mismatch instead of a dead node. The member must report that it needs the new key, and must work again once it has
// that key.
func TestMemberMissesKeyRotation(t *testing.T) {
	tc := newTestCluster(t)
	allAddrs := []string{tc.addr(1), tc.addr(2), tc.addr(3)}
	oldKey, newKey := keys.Generate(), keys.Generate()
	for i := 1; i <= 3; i++ {
		tc.writeKeyFile(i, oldKey)
		tc.startNode(i, allAddrs...)
	}
	tc.initCluster()
	tc.waitHealthy(2)
	tc.stopNode(3, syscall.SIGTERM)
	for _, keyList := range [][]keys.Key{{newKey, oldKey}, {newKey}} {
		tc.drainRuns(1)
		for i := 1; i <= 2; i++ {
			tc.stopNode(i, syscall.SIGTERM)
			tc.writeKeyFile(i, keyList...)
		}
		for i := 1; i <= 2; i++ {
			tc.startNode(i, allAddrs...)
		}
	}
	tc.startNode(3, allAddrs...)
	for i := 1; i <= 2; i++ {
		tc.waitFor(fmt.Sprintf("n%d to say why n3 is not there", i), func(ctx context.Context) (bool, error) {
			got, err := tc.nodes[i].Health(ctx)
			for _, c := range got.Value.Checks {
				const want = "answers, but it has none of this node's keys: " +
					"it was down while the cluster's key was rotated"
				if c.Node == "n3" && strings.Contains(c.Text, want) {
					return true, nil
				}
			}
			return false, cmp.Or(err, fmt.Errorf("%+v", got.Value.Checks))
		})
	}
	tc.waitFor("n3 to say what it lacks", func(ctx context.Context) (bool, error) {
		got, err := tc.nodes[3].Status(ctx)
		const want = "copy the key file from one of them, and restart this node"
		return strings.Contains(got.Value.NotMemberReason, want), cmp.Or(err, errors.New(got.Value.NotMemberReason))
	})
	tc.stopNode(3, syscall.SIGTERM)
	tc.keyFiles[3] = tc.keyFiles[1]
	tc.startNode(3, allAddrs...)
	tc.waitHealthy(3)
}

// drainRuns starts a cluster-wide maintenance window and waits until all runs have finished. A node refuses to start if
// it lacks the key of an unfinished run.
func (tc *testCluster) drainRuns(i int) {
	tc.t.Helper()
	tc.waitFor("a maintenance", func(ctx context.Context) (bool, error) {
		_, err := tc.nodes[i].MaintenanceOn(ctx, "all", "", client.WindowOptions{})
		return err == nil, err
	})
	tc.waitFor("the end of all runs", func(ctx context.Context) (bool, error) {
		got, err := tc.nodes[i].Runs(ctx, url.Values{"state": {"unfinished"}}, 1)
		return err == nil && len(got.Items) == 0, err
	})
}

//go:build system && upgrade

package form

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"strings"
	"testing"
	"time"
)

// laterJobYAML returns a job that is not due during a test, with the given additional key.
func laterJobYAML(key string) string {
	return "later: {schedule: '0 0 0 1 1 * 2099', targets: m1, command: 'true', " + key + "}\n"
}

// While n3 runs the released version, catch_up, notify_output and spctl start --at must be refused by name, and a
// description must not. The exception is that n3 itself, as the leader, only warns about keys that it doesn't know.
// Nothing may start, and everything must work after the last upgrade.
func TestUpgradeWhileNewKeysAndPlannedStartsAreRefused(t *testing.T) {
	tc := newReleasedCluster(t)
	receiver := httptest.NewServer(http.NotFoundHandler())
	defer receiver.Close()
	channels := "saltpeter_notify: {ops: {webhook: '" + receiver.URL + "'}}\n"
	if err := os.WriteFile(tc.dir+"/config/channels.yaml", []byte(channels), 0o600); err != nil {
		t.Fatal(err)
	}
	tc.formCluster()
	tc.restartWithBinary(1, "")
	tc.restartWithBinary(2, "")
	at := time.Now().Add(time.Hour).UTC().Format(time.RFC3339)
	for leader := 1; leader <= 3; leader++ {
		tc.makeLeader(leader)
		for asked := 1; asked <= 3; asked++ {
			tc.assertDescriptionAccepted(leader, asked)
			tc.assertKeyRefused(leader, asked, "catch_up", "1h")
			tc.assertKeyRefused(leader, asked, "notify_output", "[ops]")
			tc.assertPlannedStartRefused(leader, asked, at)
		}
	}

	tc.makeLeader(1)
	tc.reloadWithKey(1, 1, "catch_up: 1h, notify_output: [ops]") // refused until the upgrade
	tc.restartWithBinary(3, "")
	tc.waitFor("the new keys are active", func(ctx context.Context) (bool, error) {
		job, err := tc.nodes[3].Job(ctx, "later")
		return len(job.Value.NotifyOutput) == 1, err
	})
	tc.spctl(3, 0, "start", "later", "--at", at)
	if planned, err := tc.nodes[1].PlannedStarts(t.Context(), nil); err != nil || len(planned.Items) != 1 {
		t.Errorf("planned starts = %+v, %v; want only the one from after the upgrade", planned.Items, err)
	}
	if runs, err := tc.nodes[1].Runs(t.Context(), url.Values{"job": {"later"}}, 5); err != nil || len(runs.Items) > 0 {
		t.Errorf("runs = %+v, %v; want none", runs.Items, err)
	}
}

// makeLeader transfers leadership to node i, and waits until every node has that leader read its files.
func (tc *testCluster) makeLeader(i int) {
	tc.t.Helper()
	name := fmt.Sprintf("n%d", i)
	tc.waitFor(name+" leads", func(ctx context.Context) (bool, error) {
		if _, err := tc.nodes[i].TransferLeader(ctx, name); err != nil {
			return false, err
		}
		for _, n := range tc.nodes {
			if got, err := n.Reload(ctx, false); err != nil || got.Value.Node != name {
				return false, fmt.Errorf("the reload returns %+v, %w", got.Value, err)
			}
		}
		return true, nil
	})
}

// reloadWithKey writes laterJobYAML(key), and asks a node to have the leader activate it. It returns the problems as
// text, and whether the files became active.
func (tc *testCluster) reloadWithKey(leader, asked int, key string) (problems string, active bool) {
	tc.t.Helper()
	tc.writeExtraConfig(laterJobYAML(key))
	tc.waitFor(fmt.Sprintf("n%d has read %s", leader, key), func(ctx context.Context) (bool, error) {
		// Followers may have missed some of the rapid edits, so without force the files could count as outdated.
		got, err := tc.nodes[asked].Reload(ctx, true)
		if err == nil && got.Value.Node != fmt.Sprintf("n%d", leader) {
			tc.makeLeader(leader) // a busy host can cause an election
			return false, fmt.Errorf("%s leads", got.Value.Node)
		}
		problems = fmt.Sprint(got.Value.Problems)
		active = got.Value.InForce
		return err == nil, err
	})
	return problems, active
}

func (tc *testCluster) assertDescriptionAccepted(leader, asked int) {
	tc.t.Helper()
	description := fmt.Sprintf("asked n%d under n%d", asked, leader)
	if problems, active := tc.reloadWithKey(leader, asked, "description: "+description); !active {
		tc.t.Errorf("n%d leads, n%d is asked: a description is refused: %s", leader, asked, problems)
	}
	if leader == 3 {
		return // the released version ignores the key
	}
	if job, err := tc.nodes[1].Job(tc.t.Context(), "later"); err != nil || job.Value.Description != description {
		tc.t.Errorf("description = %q, %v; want %q", job.Value.Description, err, description)
	}
}

func (tc *testCluster) assertKeyRefused(leader, asked int, key, value string) {
	tc.t.Helper()
	problems, active := tc.reloadWithKey(leader, asked, key+": "+value)
	asExpected := !active && strings.Contains(problems, "node n3 ") && strings.Contains(problems, "know "+key+" yet")
	if leader == 3 {
		asExpected = strings.Contains(problems, key+" is not a key")
	}
	if !asExpected {
		tc.t.Errorf("n%d leads, n%d is asked: %s gives active %t and the problems %s",
			leader, asked, key, active, problems)
	}
}

func (tc *testCluster) assertPlannedStartRefused(leader, asked int, at string) {
	tc.t.Helper()
	got := tc.spctl(asked, 5, "start", "later", "--at", at)
	if !strings.Contains(got, "--at") || !strings.Contains(got, "upgrade") {
		tc.t.Errorf("n%d leads, n%d is asked: the refusal doesn't name --at and the upgrade: %s", leader, asked, got)
	}
}

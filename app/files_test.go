package app

import (
	"os"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/config"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/test/await"
)

// A reload through any node immediately reports the result for the leader's files: they became active, they have
// errors, or they are outdated.
func TestReload(t *testing.T) {
	withCluster(t, nil, func(tc *testCluster) {
		leader := tc.leader()
		var other *App
		for _, a := range tc.nodes {
			if a != leader {
				other = a
			}
		}
		time.Sleep(10 * time.Second)
		force := false
		reload := func(text string) api.FilesRead {
			t.Helper()
			tc.writeConfig(leader.membership.NodeID, text)
			start := time.Now()
			got, err := other.apiBackend.Reload(tc.t.Context(), model.Actor{Name: "ann"}, force)
			if elapsed := time.Since(start); err != nil || got.Node != leader.opts.Node.Name || elapsed > time.Second {
				t.Fatalf("Reload = %+v, %v after %s, want the leader's response within 1s", got, err, elapsed)
			}
			return got
		}
		const settings = "saltpeter_config: {launcher: local, auth: none}\n"
		const job = ": {schedule: '0 0 1 1 *', targets: m1, command: 'true'}\n"
		if got := reload(settings + "k" + job); !got.InForce || len(got.Problems) != 0 {
			t.Errorf("Reload of valid files = %+v, want active with no problems", got)
		}
		v, err := other.apiBackend.Read(tc.t.Context(), false)
		if err != nil {
			t.Fatal(err)
		}
		if history := v.Revisions(); len(history) != 2 || history[1].Added != 1 || history[1].Removed != 1 ||
			v.Revision().Number != 2 {
			t.Errorf("history = %+v, want revision 2 to add one job and remove one", history)
		} else if history[1].By != "ann" {
			t.Errorf("the reload is recorded for %q, want ann", history[1].By)
		}
		if got := reload(settings + "k: 1\nl: 2\n"); got.InForce || len(got.Problems) != 2 {
			t.Errorf("Reload of broken files = %+v, want inactive with 2 problems", got)
		}
		if got := leader.status().UnmergedDiagnostics; len(got) != 2 {
			t.Errorf("UnmergedProblems = %+v, want 2 problems", got)
		}
		if err := leader.node.TransferTo(tc.t.Context(), other.membership.NodeID); err != nil {
			t.Fatal(err)
		}
		time.Sleep(10 * time.Second)
		other = leader
		leader = tc.leader()
		if leader == other {
			t.Fatal("leadership was not transferred")
		}
		if got := reload(settings + "j" + job); got.InForce || len(got.Problems) != 1 ||
			got.Problems[0].Level != config.LevelWarning {
			t.Errorf("Reload of reverted files = %+v, want inactive with one warning", got)
		}
		force = true
		if got := reload(settings + "j" + job); !got.InForce || len(got.Problems) != 0 {
			t.Errorf("forced Reload of reverted files = %+v, want active with no problems", got)
		}
	})
}

// Only the replicated state knows that the job has a timeout, so this covers the way from there to the check for typos.
func TestReloadRefusesTypoInActiveKey(t *testing.T) {
	withCluster(t, nil, func(tc *testCluster) {
		leader := tc.leader()
		time.Sleep(10 * time.Second)
		for _, key := range []string{"timeout", "timout"} {
			tc.writeConfig(leader.membership.NodeID, "saltpeter_config: {launcher: local, auth: none}\n"+
				"k: {schedule: '0 0 1 1 *', targets: m1, command: 'true', "+key+": 5h}\n")
			const force = false
			got, err := leader.apiBackend.Reload(tc.t.Context(), model.Actor{Name: "ann"}, force)
			if want := key == "timeout"; err != nil || got.InForce != want {
				t.Fatalf("Reload with the key %s = %+v, %v, want InForce %t", key, got, err, want)
			}
		}
	})
}

// Files that were reverted while a standalone node was down become active, because no other node can have newer ones.
func TestRevertedFilesActivateOnStandaloneNode(t *testing.T) {
	o := Options{Node: mustNodeConfig(t, t.TempDir())}
	for _, job := range []string{"a", "b", "a"} {
		text := "saltpeter_config: {launcher: local, auth: none}\n" +
			job + ": {schedule: '0 0 1 1 *', targets: m1, command: 'true'}\n"
		if err := os.MkdirAll(o.Node.ConfigDir, 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(o.Node.ConfigDir+"/jobs.yaml", []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
		a, stop := startNode(t, o)
		await.True(t, "job "+job+" to be active", func() bool { _, ok := a.state.View().Job(job); return ok })
		stop()
	}
}

// In a cluster, reverted files become active once all nodes have them, even if each node got them while it was not the
// leader.
func TestRevertedFilesActivateOnceAllNodesHaveThem(t *testing.T) {
	withCluster(t, nil, func(tc *testCluster) {
		check := func(when, want string) {
			t.Helper()
			time.Sleep(10 * time.Second)
			if _, ok := tc.leader().state.View().Job(want); !ok {
				t.Errorf("%s: job %s is not active", when, want)
			}
		}
		check("at first", "j")
		tc.writeJob(tc.leader().membership.NodeID, "k")
		for _, name := range tc.followers() {
			tc.writeJob(name, "k")
		}
		check("changed", "k")
		for _, name := range tc.followers() {
			tc.writeJob(name, "j")
		}
		last := tc.leader().membership.NodeID
		time.Sleep(10 * time.Second)
		tc.stop(last)
		check("one node has it still", "k")
		tc.writeJob(last, "j")
		tc.start(last)
		check("taken back", "j")
	})
}

// If the leader dies right after activating new files, the next leader must not go back to its own older files.
func TestConfigSurvivesLeaderCrash(t *testing.T) {
	withCluster(t, nil, func(tc *testCluster) {
		time.Sleep(10 * time.Second)
		leader, other := tc.leader().membership.NodeID, tc.nodes[tc.followers()[0]]
		isActive := func() bool { _, ok := other.state.View().Job("k"); return ok }
		tc.writeJob(leader, "k")
		for range 1000 {
			if isActive() {
				break
			}
			time.Sleep(10 * time.Millisecond)
		}
		tc.kill(leader)
		time.Sleep(20 * time.Second)
		if !isActive() {
			t.Error("the new config is no longer active after the leader crashed")
		}
	})
}

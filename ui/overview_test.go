package ui

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/summary"
	"github.com/syscollective/saltpeter/internal/model"
)

// setNodes gives the cluster the nodes n1 to n3, whose states according to gossip are seen.
func (f *fakeFleet) setNodes(leader string, seen [3]string) {
	f.SetStatus(func(s *summary.NodeStatus) {
		s.Leader = leader
		s.Members = nil
		for i, name := range []string{"n1", "n2", "n3"} {
			s.Members = append(s.Members, api.Member{Name: name, Voter: true, GossipState: seen[i]})
		}
	})
}

func TestOverviewNamesDownNodesAndLeader(t *testing.T) {
	f := newSampleFleet()
	states := map[string]bool{}
	for _, test := range []struct {
		leader string
		seen   [3]string
		want   []string
	}{
		{"n1", [3]string{"alive", "alive", "alive"}, []string{"can lose 1 of 3 nodes", "The leader is n1."}},
		{"n2", [3]string{"alive", "alive", "alive"}, []string{"The leader is n2."}},
		{"n2", [3]string{"gone", "alive", "alive"}, []string{"<p>n1 is down.", "The leader is n2."}},
		{"", [3]string{"gone", "gone", "alive"}, []string{`href="/ui/cluster">n1 and n2 are down</a>`}},
	} {
		f.setNodes(test.leader, test.seen)
		h := newHandler(t, f)
		assertPageContains(t, h, "/ui/", test.want...)
		state := get(t, h, "/ui/", "X-View", "1").Header().Get("X-Cluster")
		if states[state] {
			t.Errorf("leader %q, nodes %v: X-Cluster = %q, as for another state", test.leader, test.seen, state)
		}
		states[state] = true
	}
}

// Gossip sees all three nodes, so only the members' own reports show that one of them is no reserve.
func TestOverviewCountsNoStuckNodeAsReserve(t *testing.T) {
	f := newSampleFleet()
	f.setNodes("n1", [3]string{"alive", "alive", "alive"})
	stateBefore := get(t, newHandler(t, f), "/ui/", "X-View", "1").Header().Get("X-Cluster")

	f.SetStatus(func(s *summary.NodeStatus) { s.Members[1].UnfitReason = "can't connect to n3" })

	h := newHandler(t, f)
	assertOmits(t, assertPageContains(t, h, "/ui/", "The cluster can't lose a node"), "is healthy")
	if state := get(t, h, "/ui/", "X-View", "1").Header().Get("X-Cluster"); state == stateBefore {
		t.Errorf("X-Cluster is still %q, so open pages would not refresh", state)
	}
}

func TestPagesShowConfigurationErrors(t *testing.T) {
	const healthy, notice = "The cluster is healthy and can lose 1 of 3", "Broken configuration"
	f := newSampleFleet() // its files have only a warning
	f.setNodes("n1", [3]string{"alive", "alive", "alive"})
	assertOmits(t, assertPageContains(t, newHandler(t, f), "/ui/", healthy), notice)
	stateBefore := get(t, newHandler(t, f), "/ui/", "X-View", "1").Header().Get("X-Cluster")

	f.SetStatus(func(s *summary.NodeStatus) {
		s.Diagnostics = []model.Diagnostic{{File: "db.yaml", Level: "error", Message: "unknown key"}}
	})
	h := newHandler(t, f)
	for _, path := range []string{"/ui/", "/ui/jobs", "/ui/jobs/backup_databases"} {
		page := assertPageContains(t, h, path, notice, "are not active", `href="/ui/cluster#config">See the error<`)
		assertOmits(t, page, healthy)
	}
	assertInOrder(t, assertPageContains(t, h, "/ui/cluster"), `id="config"`, "1 error")
	if get(t, h, "/ui/", "X-View", "1").Header().Get("X-Cluster") == stateBefore {
		t.Error("X-Cluster is unchanged, so an open page would not be refreshed")
	}
}

func TestOverviewOffersToKillRunningJob(t *testing.T) {
	f := newSampleFleet()
	kill := `href="/ui/runs/` + f.addRun("backup_databases", f.ago(time.Minute), "s").ID + `#kill">Kill …`
	assertPageContains(t, newHandler(t, f), "/ui/", kill)
	token := f.createToken(t, model.RoleViewer)
	page := get(t, newHandler(t, f), "/ui/", "Authorization", token).Body.String()
	assertInOrder(t, page, `id="running"`)
	assertOmits(t, page, kill)
}

func TestRunPageQuotesLogsCommand(t *testing.T) {
	for id, want := range map[string]string{
		"backup_1":      "spctl logs backup_1",
		"it's $(bad)_1": `spctl logs 'it'\''s $(bad)_1'`,
		"-x_1":          "spctl logs -- -x_1",
	} {
		data := &runData{Detail: &api.RunDetail{Run: api.Run{ID: id}}}
		if got := data.LogsCommand(); got != want {
			t.Errorf("LogsCommand() = %s, want %s", got, want)
		}
	}
}

func TestMachineProblemNamesJobAndLinksToFailedRuns(t *testing.T) {
	synctest.Test(t, testMachineProblemNamesJobAndLinksToFailedRuns)
}

func testMachineProblemNamesJobAndLinksToFailedRuns(t *testing.T) {
	f := newNightlyFleet()
	f.addFailedRun("index", 2*time.Minute, "xo", "no such table")
	run := f.addFailedRun("dump", time.Minute, "xo", "disk is full")
	h := newHandler(t, f)
	link := `href="/ui/runs/` + run.ID + `">`
	page := assertPageContains(t, h, "/ui/", "dump:</span> disk is full", link+"failed run of")
	assertOmits(t, page, `<details class="fold"`)
	assertPageContains(t, h, "/ui/jobs/dump", link+"See that run")
}

func TestPagesShowFailedChecksAndOverload(t *testing.T) {
	for want, change := range map[string]func(*summary.NodeStatus){
		"too much work": func(s *summary.NodeStatus) { s.Overload = "x" },
		"n2: 1 % of its disk is free": func(s *summary.NodeStatus) {
			s.FailedChecks = []api.Check{{Check: "disk", Node: "n2", Text: "1 % of its disk is free"}}
		},
	} {
		f := newSampleFleet()
		f.setNodes("n1", [3]string{"alive", "alive", "alive"})
		stateBefore := get(t, newHandler(t, f), "/ui/", "X-View", "1").Header().Get("X-Cluster")

		f.SetStatus(change)

		h := newHandler(t, f)
		assertOmits(t, assertPageContains(t, h, "/ui/", want), "is healthy")
		if state := get(t, h, "/ui/", "X-View", "1").Header().Get("X-Cluster"); state == stateBefore {
			t.Errorf("X-Cluster is still %q, so open pages would not refresh", state)
		}
	}
}

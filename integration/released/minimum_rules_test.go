package released

import (
	"context"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/syscollective/saltpeter/app/peer"
	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/test/await"
)

// The dead node's record names its old version for good. That holds back only the rules above the minimum.
func TestDataDirectoriesOpenWithoutDeadNode(t *testing.T) {
	forEachRelease(t, time.Hour, func(t *testing.T, dir string, record *Record) {
		backup, err := os.ReadFile(dir + "/backup")
		if err != nil {
			t.Fatal(err)
		}
		c := startCluster(t, dir, clusterSetup{deadNode: 1})
		c.token = record.Token

		c.request(2, http.MethodGet, "jobs", nil)

		c.assertEqualStates()
		c.assertAnswers(record.Answers, eventsPath)
		view := c.states[0].View()
		if voters, _ := view.VoterCount(); voters != NodeCount || view.HighestUsedCode() != fsm.MinimumCode {
			t.Errorf("%d voters are recorded, and the highest code is %d; want %d and %d",
				voters, view.HighestUsedCode(), NodeCount, fsm.MinimumCode)
		}

		// Backups from before and after the upgrade can be restored, and the removal lets the newest rules begin.
		for _, backup := range [][]byte{c.request(2, http.MethodGet, "snapshot", nil), backup} {
			c.request(2, http.MethodPut, "snapshot", backup)
		}
		c.request(2, http.MethodDelete, "cluster/members/"+NodeName(1)+"?force=true", nil)
		await.True(t, "the newest rules", func() bool {
			return c.states[0].View().RulesActive(fsm.NewestRules().Code())
		})
	})
}

// A running node of an older release would halt at the minimum rules. It gets the leadership instead, and the other
// nodes refuse requests and say why, until it is upgraded.
func TestUpgradedNodesWaitForRunningOldNode(t *testing.T) {
	const oldNode = 3
	withRelease(t, "24376b6", time.Hour, func(t *testing.T, dir string, record *Record) {
		var old oldProgram
		old.upgraded = make(chan struct{})
		adjust := func(number int, state *fsm.Store, cfg *cluster.Config) {
			if number == oldNode {
				old.imitate(state, cfg)
			}
		}
		c := startCluster(t, dir, clusterSetup{adjust: adjust})
		c.token = record.Token

		await.True(t, "the old node to lead", old.hasLed.Load)

		for _, method := range []string{http.MethodGet, http.MethodDelete} {
			if _, err := c.tryRequest(1, method, "maintenance", nil); err == nil {
				t.Errorf("an upgraded node has answered %s maintenance", method)
			}
		}
		status := c.request(1, http.MethodGet, "status?consistency=stale", nil)
		if !strings.Contains(string(status), "upgrade all other nodes") {
			t.Errorf("the status doesn't say what to do: %s", status)
		}
		if slices.ContainsFunc(c.states, func(s *fsm.Store) bool { return s.View().HasMinimumRules() }) {
			t.Fatal("the minimum rules are active while an old node runs")
		}

		close(old.upgraded)

		c.awaitHealthy()
		c.assertEqualStates()
		c.assertAnswers(record.Answers, eventsPath)
	})
}

// oldProgram makes one of today's nodes look like the release that has left its data, until upgraded is closed.
type oldProgram struct {
	upgraded chan struct{}
	hasLed   atomic.Bool
}

// imitate has the node report the version in its record, and activate no rules as the leader.
func (p *oldProgram) imitate(state *fsm.Store, cfg *cluster.Config) {
	lead, handle, id := cfg.Lead, cfg.PeerHandler, cfg.ID
	cfg.Lead = func(ctx context.Context, term uint64) error {
		p.hasLed.Store(true)
		select {
		case <-p.upgraded:
			return lead(ctx, term)
		case <-ctx.Done():
			return nil
		}
	}
	cfg.PeerHandler = func(ctx context.Context, kind byte, payload []byte) ([]byte, error) {
		answer, err := handle(ctx, kind, payload)
		var status peer.NodeStatus
		if err != nil || kind != peer.Status.Number || cbor.Unmarshal(answer, &status) != nil {
			return answer, err
		}
		for _, node := range state.View().Nodes() {
			if node.ID == id {
				status.Version = node.Version
			}
		}
		return cbor.Marshal(status)
	}
}

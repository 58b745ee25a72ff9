package health

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/syscollective/saltpeter/app/apptest"
	"github.com/syscollective/saltpeter/app/commit"
	"github.com/syscollective/saltpeter/app/peer"
	"github.com/syscollective/saltpeter/cluster"
)

// fakeCluster is a cluster of three voters in which this node, "a", has just become the leader.
type fakeCluster struct {
	ahead     map[string]time.Duration // clock offsets of the other nodes; unlisted nodes don't respond
	silentFor time.Duration            // no node responds until this much time has passed
	start     time.Time
	newLeader string // target of the leadership transfer, if any
	failures  int    // how many transfers fail first
}

func (*fakeCluster) Members() []cluster.Member {
	return []cluster.Member{
		{ID: "a", Self: true, Voter: true, Leader: true}, {ID: "b", Voter: true}, {ID: "c", Voter: true},
	}
}
func (*fakeCluster) Status() cluster.Status                  { return cluster.Status{} }
func (*fakeCluster) Barrier(context.Context) (uint64, error) { return 0, nil }
func (*fakeCluster) Call(context.Context, cluster.Priority, byte, any, func() ([]byte, error)) (any, error) {
	return nil, cluster.ErrNotLeader
}

func (c *fakeCluster) TransferTo(_ context.Context, id string) error {
	if c.failures > 0 {
		c.failures--
		return errors.New("no follower can take over")
	}
	c.newLeader = id
	return nil
}

func (c *fakeCluster) Ask(_ context.Context, id string, _ cluster.Priority, _ byte, _ []byte) ([]byte, error) {
	ahead, ok := c.ahead[id]
	if !ok || time.Since(c.start) < c.silentFor {
		return nil, errors.New("no answer")
	}
	return cbor.Marshal(peer.NodeStatus{WallNanos: time.Now().Add(ahead).UnixNano()})
}

// A new leader compares clocks before it decides anything. If its clock is more than 5s from the median of a majority,
// it transfers leadership to the node with the best clock. If no majority responds or agrees, the leader waits for at
// most 5s.
func TestClockCheckAtTakeover(t *testing.T) {
	s := time.Second
	for name, tt := range map[string]struct {
		fakeCluster
		wantDelay   time.Duration
		wantProblem bool
	}{
		"all agree":   {fakeCluster{ahead: map[string]time.Duration{"b": 0, "c": s}}, 0, false},
		"one is down": {fakeCluster{ahead: map[string]time.Duration{"b": 4 * s}}, 0, false},
		"its own is off": {fakeCluster{
			ahead: map[string]time.Duration{"b": 40 * s, "c": 41 * s}, newLeader: "b",
		}, 0, false},
		"the first transfer fails": {fakeCluster{
			ahead: map[string]time.Duration{"b": 40 * s, "c": 41 * s}, newLeader: "b", failures: 1,
		}, clockAgreementPollInterval, false},
		"nobody answers": {fakeCluster{}, clockAgreementTimeout, false},
		"they answer a little later": {fakeCluster{ahead: map[string]time.Duration{"b": 0, "c": 0}, silentFor: 2 * s},
			2 * s, false},
		"a late one says it is off": {fakeCluster{
			ahead: map[string]time.Duration{"b": -40 * s, "c": -40 * s}, silentFor: 2 * s, newLeader: "b",
		}, 2 * s, false},
		"no majority agrees": {fakeCluster{ahead: map[string]time.Duration{"b": 40 * s, "c": -40 * s}},
			clockAgreementTimeout, true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				fake := tt.fakeCluster
				fake.newLeader, fake.start = "", time.Now()
				peers := peer.NewClient(&fake, func() error { return nil })
				roster := commit.NodeDirectory{ID: "a", State: apptest.NewStore(t, nil).Store}
				clocks := &ClockSkewMonitor{
					Voters: Voters{Reports: NewNodeReportExchange(peers, &fake, time.Now), Roster: roster},
					Log:    slog.New(slog.DiscardHandler),
				}
				transferred := clocks.TransferIfSkewed(t.Context())
				if fake.newLeader != tt.newLeader || transferred != (tt.newLeader != "") ||
					time.Since(fake.start) != tt.wantDelay || (clocks.Warning() != "") != tt.wantProblem {
					t.Errorf("unexpected takeover result: new leader %q after %v, problem %q",
						fake.newLeader, time.Since(fake.start), clocks.Warning())
				}
			})
		})
	}
}

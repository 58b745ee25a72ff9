package app

import (
	"bytes"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/app/commit"
	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/model"
)

// assertCanLose checks that every running node reports the same reserve.
func (tc *testCluster) assertCanLose(want int) {
	tc.t.Helper()
	for name, a := range tc.nodes {
		if status, _ := a.members.Inspect(tc.t.Context()); status.CanLose != want || status.Healthy != (want > 0) {
			tc.t.Errorf("%s says that %d nodes may fail, and healthy is %t; want %d",
				name, status.CanLose, status.Healthy, want)
		}
	}
	if got := gatherMetrics(tc.t, tc.leader().registry)["saltpeter_cluster_can_lose"]; got != float64(want) {
		tc.t.Errorf("the metric is %v, want %d", got, want)
	}
}

func isStuck(m api.Member) bool { return m.UnfitReason != "" }

// The leader reaches both followers. But if it were lost, they could not elect a new one.
func TestFollowersThatCannotConnectAreNoReserve(t *testing.T) {
	withCluster(t, nil, func(tc *testCluster) {
		time.Sleep(time.Second)
		tc.assertCanLose(1)
		followers := tc.followers()

		tc.net.CutBoth(followers[0], followers[1])
		time.Sleep(20 * time.Second)

		tc.assertCanLose(0)
		time.Sleep(10 * time.Second)
		for name, a := range tc.nodes { // pages use this status, and don't ask the other nodes
			if members := a.status().Members; !slices.ContainsFunc(members, isStuck) {
				tc.t.Errorf("%s shows no stuck member: %+v", name, members)
			}
		}
		health, _ := tc.leader().members.Health(tc.t.Context())
		namesLink := func(c api.Check) bool {
			return c.Level == api.LevelFail && strings.Contains(c.Text, "has no reliable link to n-"+followers[1])
		}
		if !slices.ContainsFunc(health.Checks, namesLink) {
			tc.t.Errorf("health doesn't name the link: %+v", health.Checks)
		}

		tc.net.HealAll()
		time.Sleep(10 * time.Second)
		tc.assertCanLose(1)
		if members := tc.leader().status().Members; slices.ContainsFunc(members, isStuck) {
			tc.t.Errorf("after the repair, the members are %+v", members)
		}
	})
}

// No single cut lasts long enough to be a fault.
func TestFollowersWhoseLinkFlapsAreNoReserve(t *testing.T) {
	withCluster(t, nil, func(tc *testCluster) {
		followers := tc.followers()

		for range 4 {
			tc.net.CutBoth(followers[0], followers[1])
			time.Sleep(5 * time.Second)
			tc.net.HealAll()
			time.Sleep(time.Second)
		}

		tc.assertCanLose(0)
		time.Sleep(30 * time.Second)
		tc.assertCanLose(1)
	})
}

// The leader is near both followers, but neither of them could keep a lease with only the other.
func TestFollowersThatAreTooFarApartAreNoReserve(t *testing.T) {
	withCluster(t, nil, func(tc *testCluster) {
		followers := tc.followers()

		tc.net.SetDelay(followers[0], followers[1], 450*time.Millisecond)
		time.Sleep(20 * time.Second)

		tc.assertCanLose(0)
	})
}

func TestNodesThatAvoidLeadingHandOver(t *testing.T) {
	avoid := func(tc *testCluster) {
		tc.adjustOptions = func(name string, o *Options) { o.Node.AvoidLeading = name != "c" }
	}
	withCustomCluster(t, avoid, func(tc *testCluster) {
		tc.stop("c")
		time.Sleep(10 * time.Second)
		term := tc.leader().node.Status().Term
		time.Sleep(time.Minute)
		if got := tc.leader().node.Status().Term; got != term {
			tc.t.Errorf("without a better node, the term has gone from %d to %d", term, got)
		}

		tc.start("c")
		time.Sleep(20 * time.Second)

		if got := tc.leader().membership.NodeID; got != "c" {
			tc.t.Errorf("%s leads, want c", got)
		}
	})
}

// slowLog is a log store whose writes take time while isSlow is set.
type slowLog struct {
	raft.LogStore
	isSlow *atomic.Bool
}

func (l slowLog) StoreLogs(logs []*raft.Log) error {
	if l.isSlow.Load() {
		time.Sleep(1800 * time.Millisecond)
	}
	return l.LogStore.StoreLogs(logs)
}

func TestLeaderWithSlowDiskHandsOver(t *testing.T) {
	isSlow := map[string]*atomic.Bool{"a": {}, "b": {}, "c": {}}
	wrapLogs := func(tc *testCluster) {
		tc.adjustOptions = func(name string, o *Options) {
			o.Hooks.ClusterConfig = func(c *cluster.Config) {
				c.TLS = nil
				c.WrapLogStore = func(inner raft.LogStore) raft.LogStore { return slowLog{inner, isSlow[name]} }
			}
		}
	}
	withCustomCluster(t, wrapLogs, func(tc *testCluster) {
		slow := tc.leader().membership.NodeID

		isSlow[slow].Store(true)
		time.Sleep(time.Minute)

		if tc.leader().membership.NodeID == slow {
			tc.t.Errorf("%s still leads", slow)
		}
		tc.assertCanLose(0)
		isSlow[slow].Store(false)
		time.Sleep(2 * time.Second) // lets its last slow write finish
	})
}

// A node that has applied something else than the others keeps working, so only the hashes can show it.
func TestDoctorAndHealthNameNodeWhoseStateDiffers(t *testing.T) {
	var isBuggy atomic.Bool
	prepare := func(tc *testCluster) {
		tc.adjustOptions = func(name string, o *Options) {
			if name == "c" {
				o.Hooks.WrapFSM = func(store *fsm.Store) cluster.StateMachine { return misreadingFSM{store, &isBuggy} }
			}
		}
	}
	withCustomCluster(t, prepare, func(tc *testCluster) {
		ctx, node := tc.t.Context(), tc.nodes["a"]
		time.Sleep(5 * time.Second)
		before, _ := node.doctor.Diagnose(ctx, nil)

		isBuggy.Store(true)
		window := &fsm.SetWindow{Window: model.Window{Scope: model.ScopeAll, Reason: "original"}}
		_, err := commit.ProposeViaLeader[fsm.SetWindowResult](ctx, node.peers, model.Actor{}, window)
		if err != nil {
			tc.t.Fatal(err)
		}
		diagnosis, _ := node.doctor.Diagnose(ctx, nil)
		health, _ := tc.nodes["b"].members.Health(ctx)

		allAgree := func(c api.Check) bool { return strings.HasPrefix(c.Text, "n-a, n-b, n-c had the same state") }
		if !slices.ContainsFunc(before.Checks, allAgree) {
			tc.t.Errorf("at first, the doctor finds %+v, want equal states", before.Checks)
		}
		isOther := func(c api.Check) bool { return !strings.Contains(c.Text, "state differs") }
		for _, checks := range [][]api.Check{diagnosis.Checks, health.Checks} {
			odd := slices.DeleteFunc(checks, isOther)
			if len(odd) != 1 || odd[0].Node != "n-c" {
				tc.t.Errorf("differences = %+v, want one for n-c", odd)
			}
		}
	})
}

// misreadingFSM changes a word in each entry while isBuggy is true.
type misreadingFSM struct {
	*fsm.Store
	isBuggy *atomic.Bool
}

func (f misreadingFSM) Apply(log *raft.Log) any {
	read := *log
	if f.isBuggy.Load() {
		read.Data = bytes.ReplaceAll(log.Data, []byte("original"), []byte("mistaken"))
	}
	return f.Store.Apply(&read)
}

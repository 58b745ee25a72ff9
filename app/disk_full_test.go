package app

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
)

// A leader that is low on disk space accepts everything except output. Updates that are numbered after the deferred
// output are deferred too, so that the order is kept.
func TestLeaderDefersOutputWhenDiskIsFull(t *testing.T) {
	const diskSize = 100 << 30
	var free atomic.Uint64
	free.Store(diskSize)
	adjust := func(o *Options) { o.Hooks.DiskSpace = func() (uint64, uint64) { return free.Load(), diskSize } }
	withCustomLateNode(t, adjust, func(f *lateNodeFixture) {
		report := func(updates ...model.Update) model.ReportResponse {
			f.t.Helper()
			got, err := f.leader().ingest.Report(f.t.Context(), []model.Report{
				{Ref: f.activeRun, Nonce: nonceOf(f.activeRun), Updates: updates},
			})
			if err != nil {
				f.t.Fatal(err)
			}
			return got[0]
		}
		next := f.nextSeq
		output := model.Update{Kind: model.UpdateOutput, Seq: next, Data: []byte("x")}
		free.Store(1 << 20)
		time.Sleep(2 * time.Second)
		remark := model.Update{Kind: model.UpdateRemark, Text: "said once"}
		result := model.Update{Kind: model.UpdateResult, Seq: next + 1}
		if got := report(output, remark, result); !got.RetryLater || got.NextSeq != next || got.Done {
			f.t.Errorf("disk full: response = %+v, want the output and result deferred", got)
		}
		if got, _ := f.leader().state.View().Target(f.activeRun); got.Text != remark.Text {
			f.t.Errorf("text = %q, want the remark sent after the deferred output", got.Text)
		}
		free.Store(diskSize)
		time.Sleep(2 * time.Second)
		if got := report(output); got.RetryLater || got.NextSeq != next+1 {
			f.t.Errorf("with free space: response = %+v, want the output accepted", got)
		}
		free.Store(1 << 20)
		time.Sleep(2 * time.Second)
		if got := report(model.Update{Kind: model.UpdateResult, Seq: next + 1}); got.RetryLater || !got.Done {
			f.t.Errorf("disk full: response = %+v, want the result accepted", got)
		}
	})
}

// If only the leader is low on disk space, it transfers leadership to a node with free space and a correct clock. Jobs
// that write output can then still finish.
func TestLeaderStepsDownWhenDiskIsFull(t *testing.T) {
	const diskSize = 100 << 30
	free := map[string]*atomic.Uint64{}
	for _, name := range nodeNames {
		free[name] = new(atomic.Uint64)
		free[name].Store(diskSize)
	}
	adjust := func(o *Options) {
		nodeFree := free[o.NodeID]
		o.Hooks.DiskSpace = func() (uint64, uint64) { return nodeFree.Load(), diskSize }
	}
	withCustomLateNode(t, adjust, func(f *lateNodeFixture) {
		f.start(f.lateNode)
		oldLeader := f.leader()
		others := f.followers()
		free[others[1]].Store(diskSize / 2)
		// This node has the most free space, but its wrong clock would make it give up leadership again.
		f.setClockOffset(others[0], 8*time.Second)
		time.Sleep(10 * time.Second)
		free[oldLeader.membership.NodeID].Store(1 << 20)
		time.Sleep(5 * time.Second)
		newLeader := f.leader()
		if newLeader.membership.NodeID != others[1] {
			f.t.Fatalf("leader = %s, want %s", newLeader.membership.NodeID, others[1])
		}
		f.assertCanLose(0) // the old leader would accept no output if it had to lead again
		term := newLeader.node.Status().Term
		f.writeOutput(f.activeRun, 1000)
		f.report(f.activeRun, model.Update{Kind: model.UpdateResult, Seq: f.nextSeq})
		if got, _ := newLeader.state.View().Target(f.activeRun); got.State != model.OK {
			f.t.Errorf("target = %+v, want state OK", got)
		}

		free[others[1]].Store(1 << 20)
		time.Sleep(time.Minute)
		if st := newLeader.node.Status(); f.leader() != newLeader || st.Term != term {
			f.t.Errorf("leadership changed with all disks full: term = %d, want %d", st.Term, term)
		}
		faults := newLeader.apiBackend.Status(f.t.Context()).Faults
		if !strings.Contains(strings.Join(faults, "; "), "nearly full") {
			f.t.Errorf("faults = %q, want a nearly full disk", faults)
		}
		checks := oldLeader.apiBackend.Status(f.t.Context()).FailedChecks
		if !strings.Contains(fmt.Sprint(checks), "no node with free space") {
			f.t.Errorf("a follower's failed checks = %v, want the leader's disk", checks)
		}
		free[others[1]].Store(diskSize)
		time.Sleep(5 * time.Second)
		if faults := newLeader.apiBackend.Status(f.t.Context()).Faults; len(faults) > 0 {
			f.t.Errorf("faults after freeing space = %q, want none", faults)
		}
	})
}

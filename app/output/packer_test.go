package output

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter/app/apptest"
	"github.com/syscollective/saltpeter/app/commit"
	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/model"
)

// fakeLeadership applies proposals to a testNode. It encodes them first, so they must fit into a log entry.
type fakeLeadership struct {
	*testNode
	beforePropose func()
}

func (l fakeLeadership) Propose(ctx context.Context, prio cluster.Priority, c fsm.Command) (any, error) {
	b, err := fsm.Encode(fsm.Envelope{}, c)
	l.beforePropose()
	if err != nil {
		return nil, err
	}
	return l.Store.Propose(ctx, prio, b)
}

func outputOf(target int) string { return fmt.Sprintf("%3000d\n", target) }

// startRunWithOutput starts a run on the given number of machines, and reports some output for each.
func (n *testNode) startRunWithOutput(machines int) (refs []model.TargetRef) {
	n.t.Helper()
	run := n.View().NextRunNumber()
	n.MustApply(&fsm.StartRun{Request: model.StartRequest{Job: "slow", IdempotencyKey: fmt.Sprint(run)}})
	targets := &fsm.SetTargets{Run: run, ListID: "1", Last: true}
	for i := range machines {
		targets.Machines = append(targets.Machines, fmt.Sprint("m", i))
	}
	n.MustApply(targets)
	launch := n.MustApply(&fsm.LaunchBatch{Run: run}).(fsm.BatchLaunched).Launch
	for i, machine := range targets.Machines {
		ref := model.TargetRef{Run: run, Target: uint32(i)}
		n.MustApply(&fsm.StartTarget{
			Request: model.GrantRequest{
				Ref:        ref,
				Nonce:      model.Nonce{1},
				RequestNum: 1,
				Wrapper:    model.WrapperInfo{Launch: launch.ID, Machine: machine},
			},
		})
		n.report(ref, model.Update{Kind: model.UpdateOutput, Seq: 1, Data: []byte(outputOf(i))})
		refs = append(refs, ref)
	}
	return refs
}

func (n *testNode) finishTargets(refs []model.TargetRef) {
	for _, ref := range refs {
		n.report(ref, model.Update{Kind: model.UpdateResult, Seq: 2})
	}
}

func (n *testNode) markLost(ref model.TargetRef) {
	n.MustApply(&fsm.EndTargets{
		Run: ref.Run, Ends: []model.TargetEnd{{Target: ref.Target, From: model.Started, State: model.Lost}},
	})
}

func (n *testNode) reportLate(ref model.TargetRef) {
	n.report(ref, model.Update{Kind: model.UpdateOutput, Seq: 2, Data: []byte("late")},
		model.Update{Kind: model.UpdateResult, Seq: 3})
}

func (n *testNode) assertOutput(ref model.TargetRef, want string, gaps ...model.OutputGap) {
	n.t.Helper()
	r, err := NewStore(n.Store.Store, nil, n.changes).Open(n.t.Context(), ref)
	if err != nil {
		n.t.Fatal(err)
	}
	if got, err := io.ReadAll(io.NewSectionReader(r, 0, r.Size())); string(got) != want || err != nil ||
		!slices.Equal(r.Gaps(), gaps) {
		n.t.Errorf("%v has %d bytes, want %d, and the gaps %v: %v", ref, len(got), len(want), r.Gaps(), err)
	}
}

func TestGapsAreFoundAsOutputGrows(t *testing.T) {
	n := &testNode{apptest.NewStore(t, nil), t, commit.NewStateChangeNotifier()}
	n.Activate(apptest.NewJob("slow"))
	ref := n.startRunWithOutput(1)[0]
	text := outputOf(0)
	var gaps []model.OutputGap
	for seq := uint64(2); seq < 8; seq += 2 {
		n.assertOutput(ref, text, gaps...)
		n.report(ref, model.Update{Kind: model.UpdateSkip, Seq: seq, SkippedBytes: seq})
		gaps = append(gaps, model.OutputGap{Offset: int64(len(text)), Bytes: seq})
		n.assertOutput(ref, text, gaps...)
		n.report(ref, model.Update{Kind: model.UpdateOutput, Seq: seq + 1, Data: []byte("more")})
		text += "more"
	}
	n.assertOutput(ref, text, gaps...)
}

func TestPackerPacksOldAndNewRuns(t *testing.T) {
	// The clock in the bubble does not advance, so no round runs out of time.
	synctest.Test(t, func(t *testing.T) {
		n := &testNode{apptest.NewStore(t, nil), t, commit.NewStateChangeNotifier()}
		job := apptest.NewJob("slow")
		job.AllowOverlap = true
		n.Activate(job)
		// The first run's pack needs more than one log entry.
		old, slow := n.startRunWithOutput(120), n.startRunWithOutput(5)
		n.finishTargets(old)
		packer, leader := NewPacker(n.Store.Store, slog.New(slog.DiscardHandler)), fakeLeadership{n, func() {}}
		packAndAssertKeys := func(want int) {
			t.Helper()
			if err := packer.Pack(t.Context(), leader); err != nil || n.Output().Usage().Keys != want {
				t.Fatalf("%d keys, want %d: %v", n.Output().Usage().Keys, want, err)
			}
		}
		packAndAssertKeys(6)
		fresh := n.startRunWithOutput(3)
		n.finishTargets(fresh)
		packAndAssertKeys(7)
		n.finishTargets(slow[1:])
		n.markLost(slow[0])
		leader.beforePropose = func() { n.reportLate(slow[0]) }
		packAndAssertKeys(7)
		packAndAssertKeys(3)
		leader.beforePropose = func() { t.Error("Pack made a proposal with nothing left to pack") }
		packAndAssertKeys(3)
		if len(packer.newQueue)+len(packer.oldQueue) > 0 || packer.oldRunsBelow != 0 {
			t.Errorf("queues = %v and %v, oldRunsBelow = %d, want nothing left to check",
				packer.newQueue, packer.oldQueue, packer.oldRunsBelow)
		}
		for _, ref := range slices.Concat(old, slow[1:], fresh) {
			n.assertOutput(ref, outputOf(int(ref.Target)))
		}
		n.assertOutput(slow[0], outputOf(0)+"late")
	})
}

func TestReaderReportsDroppedOutput(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		defer synctest.Wait()
		defer cancel()
		n := newTestNode(t)
		n.Activate(apptest.NewJob("slow"))
		refs := n.startRunWithOutput(2)
		n.finishTargets(refs[:1])
		n.markLost(refs[1])
		n.MustApply(&fsm.Retain{MaxOutputBytes: 1, Disk: fsm.DiskLimit{Node: "a"}}) // a full disk spares no failed run
		n.reportLate(refs[1])
		gap := model.OutputGap{Bytes: uint64(len(outputOf(0))), Dropped: true}
		n.assertOutput(refs[0], "", gap)
		n.assertOutput(refs[1], "late", gap)
		log := n.startJobLogs(ctx, dir)()
		if strings.Count(log, "[3001 bytes deleted to make room for newer output]") != 3 ||
			strings.Count(log, "output]\nlate") != 1 || strings.Contains(log, "can't be read") {
			t.Errorf("job log:\n%s\nwant 3 deletion markers, the late output and no read error", log)
		}
	})
}

func TestShouldSnapshot(t *testing.T) {
	const mib = 1 << 20
	for _, tt := range []struct {
		retired, snapshot int64
		since             time.Duration
		lowOnSpace, want  bool
	}{
		{0, mib, 9 * time.Hour, true, false},
		{16 * mib, mib, time.Second, false, false},
		{16 * mib, mib, time.Minute, false, true},
		{16 * mib, 150 * mib, 30 * time.Minute, false, false},
		{16 * mib, 150 * mib, time.Hour, false, true},
		{16 * mib, 150 * mib, time.Second, true, true},
		{160 * mib, 150 * mib, time.Minute, false, true},
		{maxRetiredBytes, 500 * mib, time.Second, false, true}, // compaction is paused until the snapshot
	} {
		if got := shouldSnapshotToFreeSpace(tt.retired, tt.snapshot, tt.since, tt.lowOnSpace); got != tt.want {
			t.Errorf("%+v: shouldSnapshotToFreeSpace = %t, want the opposite", tt, got)
		}
	}
}

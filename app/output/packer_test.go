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

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/app/apptest"
	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/fsm"
)

// leading proposes to a node's state machine what fits into an entry.
type leading struct {
	*node
	before func() // each proposal
}

func (l leading) Propose(ctx context.Context, prio cluster.Priority, c fsm.Command) (any, error) {
	b, err := fsm.Encode(fsm.Envelope{}, c)
	if l.before(); err != nil {
		return nil, err
	}
	return l.Store.Propose(ctx, prio, b)
}

func textOf(target int) string { return fmt.Sprintf("%3000d\n", target) }

// printing begins a run in which each of so many machines has printed its text.
func (d *node) printing(machines int) (refs []saltpeter.TargetRef) {
	d.t.Helper()
	run := d.View().NextRun()
	d.Do(&fsm.StartRun{Request: saltpeter.StartRequest{Job: "slow", Key: fmt.Sprint(run)}})
	set := &fsm.SetTargets{Run: run, Attempt: "1", Last: true}
	for i := range machines {
		set.Machines = append(set.Machines, fmt.Sprint("m", i))
	}
	d.Do(set)
	l := d.Do(&fsm.LaunchBatch{Run: run}).(fsm.BatchLaunched).Launch
	for i, machine := range set.Machines {
		ref := saltpeter.TargetRef{Run: run, Target: uint32(i)}
		d.Do(&fsm.StartTarget{Ask: saltpeter.GrantRequest{Ref: ref, Nonce: saltpeter.Nonce{1}, Ask: 1, Sight: saltpeter.WrapperInfo{Launch: l.ID, Machine: machine}}})
		d.say(ref, saltpeter.Update{Kind: saltpeter.UpdateOutput, Seq: 1, Data: []byte(textOf(i))})
		refs = append(refs, ref)
	}
	return refs
}

func (d *node) end(refs []saltpeter.TargetRef) {
	for _, ref := range refs {
		d.say(ref, saltpeter.Update{Kind: saltpeter.UpdateResult, Seq: 2})
	}
}

func (d *node) lose(ref saltpeter.TargetRef) {
	d.Do(&fsm.EndTargets{Run: ref.Run, Ends: []saltpeter.TargetEnd{{Target: ref.Target, From: saltpeter.Started, State: saltpeter.Lost}}})
}

func (d *node) comeBack(ref saltpeter.TargetRef) {
	d.say(ref, saltpeter.Update{Kind: saltpeter.UpdateOutput, Seq: 2, Data: []byte("late")}, saltpeter.Update{Kind: saltpeter.UpdateResult, Seq: 3})
}

func (d *node) wantOutput(ref saltpeter.TargetRef, want string, gaps ...saltpeter.Gap) {
	d.t.Helper()
	r, err := NewStore(d.Store.Store, nil, d.changes).Open(d.t.Context(), ref)
	if err != nil {
		d.t.Fatal(err)
	}
	if got, err := io.ReadAll(io.NewSectionReader(r, 0, r.Size())); string(got) != want || err != nil || !slices.Equal(r.Gaps(), gaps) {
		d.t.Errorf("%v has %d bytes, want %d, and the gaps %v: %v", ref, len(got), len(want), r.Gaps(), err)
	}
}

func TestALeaderPacksOldAndNewRuns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // whose clock stands still: no round runs out of time
		d := newNode(t)
		job := apptest.Job("slow")
		job.AllowOverlap = true
		d.Activate(job)
		old, slow := d.printing(120), d.printing(5) // the first needs more than one entry
		d.end(old)
		p, lead := NewPacker(d.Store.Store, slog.New(slog.DiscardHandler)), leading{d, func() {}}
		round := func(keys int) {
			t.Helper()
			if err := p.Pack(t.Context(), lead); err != nil || d.Output().Usage().Keys != keys {
				t.Fatalf("%d keys, want %d: %v", d.Output().Usage().Keys, keys, err)
			}
		}
		round(125) // older members may not know packs
		d.Do(&fsm.Rules4{})
		round(6)
		fresh := d.printing(3)
		d.end(fresh)
		round(7)
		d.end(slow[1:])
		d.lose(slow[0])
		lead.before = func() { d.comeBack(slow[0]) }
		round(7)
		round(3)
		lead.before = func() { t.Error("a proposal with nothing left to pack") }
		if round(3); len(p.fresh)+len(p.old) > 0 || p.before != 0 {
			t.Errorf("runs %v and %v, and those below %d, are looked at again", p.fresh, p.old, p.before)
		}
		for _, ref := range slices.Concat(old, slow[1:], fresh) {
			d.wantOutput(ref, textOf(int(ref.Target)))
		}
		d.wantOutput(slow[0], textOf(0)+"late")
	})
}

func TestDroppedOutputReadsAsDropped(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		defer synctest.Wait()
		defer cancel()
		d := newNode(t)
		d.Activate(apptest.Job("slow"))
		d.Do(&fsm.Rules4{})
		refs := d.printing(2)
		d.end(refs[:1])
		d.lose(refs[1])
		d.Do(&fsm.Retain{Output: 1})
		d.comeBack(refs[1])
		gap := saltpeter.Gap{Bytes: uint64(len(textOf(0))), Dropped: true}
		d.wantOutput(refs[0], "", gap)
		d.wantOutput(refs[1], "late", gap)
		log := d.follow(ctx, dir)()
		if strings.Count(log, "[3001 bytes deleted to make room for newer output]") != 3 || strings.Count(log, "output]\nlate") != 1 || strings.Contains(log, "can't be read") {
			t.Errorf("the job's log:\n%s", log)
		}
	})
}

func TestLargeSnapshotsWaitForAsManyBytes(t *testing.T) {
	const mib = 1 << 20
	for _, c := range []struct {
		retired, snapshot int64
		since             time.Duration
		short, want       bool
	}{
		{0, mib, 9 * time.Hour, true, false},
		{16 * mib, mib, time.Second, false, false},
		{16 * mib, mib, time.Minute, false, true},
		{16 * mib, 150 * mib, 30 * time.Minute, false, false},
		{16 * mib, 150 * mib, time.Hour, false, true},
		{16 * mib, 150 * mib, time.Second, true, true},
		{160 * mib, 150 * mib, time.Minute, false, true},
		{mostRetired, 500 * mib, time.Second, false, true}, // compaction waits for it
	} {
		if got := worthASnapshot(c.retired, c.snapshot, c.since, c.short); got != c.want {
			t.Errorf("%+v: %t", c, got)
		}
	}
}

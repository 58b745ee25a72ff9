package fsm

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/backup"
	"github.com/syscollective/saltpeter/internal/outlog"
	"github.com/tidwall/btree"
)

// epochGap keeps the numbers of runs that the lost state had given, and wrappers still name, from being given again.
const epochGap = 1 << 32

// restoredText is what a target says that was unfinished in a state of another time.
const restoredText = "restored"

func (c *BeginEpoch) apply(a *applier) any {
	s := a.s
	if c.Epoch <= s.Epoch {
		return Done{}
	}
	s.Epoch = c.Epoch
	a.beginEpoch(c.Reason)
	return Done{}
}

// beginEpoch does what a new epoch means: nobody knows what happened between this state and now.
func (a *applier) beginEpoch(reason string) (ended int) {
	s := a.s
	s.LastRun += epochGap
	var nums []uint64
	s.unfinished.Scan(func(num uint64, _ struct{}) bool {
		nums = append(nums, num)
		return true
	})
	a.restored = true
	for _, num := range nums {
		ended += a.endRestored(s.mutRun(num))
	}
	a.dropRetries(restoredText)
	a.restored = false
	a.raiseMarks()
	s.setWindow(saltpeter.Window{Scope: saltpeter.ScopeAll, FromMillis: a.env.Millis, Actor: a.env.Actor, Reason: reason})
	a.changed.Plan, a.changed.Epoch = true, true
	a.event(saltpeter.Event{Type: saltpeter.EventEpochBegun, Actor: a.env.Actor, Text: reason})
	return ended
}

// endRestored ends what was unfinished in a state of another time.
func (a *applier) endRestored(r *run) (ended int) {
	for i := range r.size() {
		if !r.at(i).State.Final() {
			a.end(r, i, ending{state: saltpeter.Lost, text: restoredText, assumed: true})
			ended++
		}
	}
	if r.State == saltpeter.RunClaimed {
		r.Text = restoredText
		a.finish(r, saltpeter.RunLaunchFailed)
	}
	a.finishIfDone(r)
	return ended
}

// raiseMarks decides everything up to now: a restored state makes nothing up.
func (a *applier) raiseMarks() {
	var names []string
	a.s.jobs.Scan(func(name string, j *job) bool {
		if j.Mark < a.env.Tick() {
			names = append(names, name)
		}
		return true
	})
	for _, name := range names {
		a.s.mutJob(name).startAt(a.env.Tick())
	}
}

// outputKeyBit makes keys of output that came with a backup unlike any number of a run.
const outputKeyBit = 1 << 63

func (c *RestorePart) apply(a *applier) any {
	s, d := a.s, a.s.restoring
	if c.ID == "" || c.Part < 0 {
		return refuse(saltpeter.CodeInvalid, "a part of no restore")
	}
	switch {
	case d != nil && d.id == c.ID && c.Part < d.next, c.ID == s.restored.ID:
		return PartTaken{Next: c.Part + 1} // it is here, or active
	case c.Part == 0 && c.Epoch != 0 && c.Epoch != s.Epoch:
		return refuse(saltpeter.CodeConflict, "the record became another since this restore began").hint("look at what was restored, then begin again")
	case c.Part == 0:
		a.dropRestoring()
		d = &restoring{id: c.ID, keys: new(btree.Map[uint64, uint64])}
	case d == nil || d.id != c.ID || c.Part != d.next:
		return refuse(saltpeter.CodeConflict, "another restore began, or a part is missing").hint("begin again")
	}
	next := *d
	next.next, next.millis = next.next+1, a.env.Millis
	switch c.Kind {
	case backup.KindRecord:
		next.record = append(next.record, slices.Clone(c.Data))
	case backup.KindOutput:
		frames, err := backup.DecodeFrames(c.Data)
		if err != nil {
			return refuse(saltpeter.CodeInvalid, "part %d can't be read: %v", c.Part, err)
		}
		if !storable(frames) {
			return refuse(saltpeter.CodeInvalid, "part %d has frames that can't be stored", c.Part)
		}
		a.stage(&next, frames)
	default:
		return refuse(saltpeter.CodeInvalid, "a part of kind %d", c.Kind)
	}
	s.restoring = &next
	return PartTaken{Next: next.next}
}

// storable reports whether the store can hold frames.
func storable(frames []backup.Frame) bool {
	return !slices.ContainsFunc(frames, func(f backup.Frame) bool {
		return f.Seq == 0 || f.Seq >= saltpeter.MaxSeq || f.Skipped > saltpeter.MaxSkipped || len(f.Data) > outlog.MaxData
	})
}

// stage stores output of a state that is not active, under keys that nobody reads yet.
func (a *applier) stage(d *restoring, frames []backup.Frame) {
	for i := range frames {
		f := &frames[i]
		key, ok := d.keys.Get(f.Run)
		if !ok {
			a.s.OutputKeys++
			key = outputKeyBit | a.s.OutputKeys
			d.keys.Set(f.Run, key)
		}
		out := outlog.Frame{Seq: f.Seq, Kind: outlog.Data, AtMillis: f.AtMillis, Data: f.Data}
		if f.Skip {
			out = outlog.Frame{Seq: f.Seq, Kind: outlog.Skip, AtMillis: f.AtMillis, Skipped: f.Skipped}
		}
		a.out.appendOutput(outlog.Key{Run: key, Target: f.Target}, out)
	}
}

// dropRestoring forgets what an unfinished restore has brought.
func (a *applier) dropRestoring() {
	if a.s.restoring == nil {
		return
	}
	a.s.restoring.keys.Scan(func(_, key uint64) bool {
		a.out.dropOutput(key)
		return true
	})
	a.s.restoring = nil
}

func (c *Restore) apply(a *applier) any {
	s, d := a.s, a.s.restoring
	if c.ID != "" && c.ID == s.restored.ID {
		return s.restored.Restored
	}
	if d == nil || d.id != c.ID || d.next != c.Parts {
		return refuse(saltpeter.CodeConflict, "another restore began, or parts are missing").hint("begin again")
	}
	fresh, err := readChunks(d.record, s.runs.packing, a.out.working)
	if errors.Is(err, ErrNewer) { // to refuse here what newer members take would fork the replicated state
		err = fmt.Errorf("restore a backup: %w", err)
		a.out.halt(err)
		return err
	}
	if err != nil {
		a.dropRestoring()
		return refuse(saltpeter.CodeInvalid, "the backup can't be read: %v", err)
	}
	if fresh.ClusterID != s.ClusterID && !c.Foreign {
		a.dropRestoring()
		return refuse(saltpeter.CodeConflict, "the backup is of cluster %s, this is %s", fresh.ClusterID, s.ClusterID)
	}
	answer := Restored{Index: a.changed.Index, Epoch: max(s.Epoch, fresh.Epoch) + 1}
	answer.LeftOut = a.swap(fresh)
	a.delayAfterRestore()
	s.Epoch = answer.Epoch
	answer.Ended = a.beginEpoch("restored from a backup")
	s.restored = lastRestore{ID: c.ID, Restored: answer}
	return answer
}

// swap puts a restored state in the place of the present one. What belongs to this cluster and not to its jobs stays: its
// name, its nodes, the numbers of events and of what is given once. It tells how many bytes of output nobody has.
func (a *applier) swap(fresh *state) (leftOut uint64) {
	s := a.s
	a.dropPackDraft()
	old := *s
	used := make(map[uint64]bool) // keys of output that go on
	fresh.freeze().runs.Scan(func(r *run) bool {
		a.out.working()
		key, kept := old.restoring.keys.Get(r.Num)
		if was, _ := old.runs.Get(r.Num); !kept && fresh.ClusterID == old.ClusterID && sameOutput(r, was) {
			key, kept = was.OutputKey, true
			if was.InPack != r.InPack { // the store has it in the form that it has now
				fresh.setPacked(fresh.mutRun(r.Num), was.InPack, was.Framing)
			}
		}
		if key != r.OutputKey {
			fresh.mutRun(r.Num).OutputKey = key
		}
		if kept {
			used[cmp.Or(key, r.Num)] = true
		} else if r.takes() > 0 {
			lacking := fresh.mutRun(r.Num)
			leftOut += fresh.leaveOut(lacking)
			if old.follows(CodeRules5) || fresh.follows(CodeRules5) {
				lacking.OutputDropped, lacking.OutputNotRestored = true, true
			}
		}
		fresh.sweep()
		return true
	})
	old.runs.Scan(func(r *run) bool {
		a.out.working()
		if !used[r.storedAs()] && r.hasOutput() {
			a.out.dropOutput(r.storedAs())
		}
		if !r.State.Final() {
			a.changed.Runs = append(a.changed.Runs, r.Num)
		}
		return true
	})
	old.restoring.keys.Scan(func(_, key uint64) bool {
		if !used[key] {
			a.out.dropOutput(key)
		}
		return true
	})
	fresh.keepMarks(&old)
	fresh.gen = max(old.gen, fresh.gen) + 1 // nothing of it is shared with a view, and nothing that was made has this generation
	fresh.Index, fresh.ClusterID, fresh.nodes, fresh.FeedNext = old.Index, old.ClusterID, old.nodes, old.FeedNext
	fresh.LastRun, fresh.LastLaunch = max(old.LastRun, fresh.LastRun), max(old.LastLaunch, fresh.LastLaunch)
	fresh.Retained, fresh.RetainNext, fresh.Aged = old.Retained, "", old.Aged
	fresh.Early, fresh.Readers, fresh.Packing = old.Early, old.Readers, old.Packing
	fresh.use(old.Used)
	fresh.Told, fresh.Alerts, fresh.Disk = old.Told, old.Alerts, old.Disk
	fresh.tokens, fresh.LaunchKeys = old.tokens, old.LaunchKeys // a revoked token must not come back
	fresh.OutputKeys, fresh.Losses, fresh.restoring, fresh.configDraft = old.OutputKeys, old.Losses, nil, nil
	*s = *fresh
	return leftOut
}

// keepMarks keeps what was decided since the backup from being decided again, by a clock that went back or for a job that is
// added again. The state must not be shared.
func (s *state) keepMarks(old *state) {
	old.jobs.Scan(func(name string, was *job) bool {
		j, ok := s.jobs.Get(name)
		if !ok {
			j = &job{Name: name, Group: was.Group, Digest: was.Digest}
			s.jobs.Set(name, j)
			s.noteGone(j)
		}
		j.Mark = max(j.Mark, was.Mark)
		if j.Alert, j.Failures = nil, 0; j.Active { // people were told by this cluster, not by the backup
			j.Alert, j.Failures = was.Alert, was.Failures
		}
		return true
	})
}

// sameOutput reports whether the output of a finished run is what the store has for the present state's.
func sameOutput(r, now *run) bool {
	if now == nil || now.ID != r.ID || !r.State.Final() || r.Backs > 0 || now.size() != r.size() {
		return false
	}
	if r.packed != nil && now.packed != nil && bytes.Equal(r.packed.open().tail, now.packed.open().tail) {
		return true
	}
	for i := range r.size() {
		t, u := r.at(i), now.at(i)
		if t.NextSeq != u.NextSeq || t.Stored != u.Stored || t.LeftOut != u.LeftOut {
			return false
		}
	}
	return true
}

func (r *run) hasOutput() bool {
	if r.takes() > 0 {
		return true
	}
	if r.packed != nil {
		return r.packed.open().mask>>colLeftOut&1 != 0
	}
	for i := range r.size() {
		if r.at(i).LeftOut > 0 {
			return true
		}
	}
	return false
}

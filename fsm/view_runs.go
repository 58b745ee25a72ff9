package fsm

import (
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/storage/outlog"
)

// Run returns the run with the given number.
func (v *View) Run(num uint64) (*model.Run, bool) {
	r, ok := v.s.runs.Get(num)
	if !ok {
		return nil, false
	}
	return &r.Run, true
}

// RunByID returns the run with the given ID.
func (v *View) RunByID(id string) (*model.Run, bool) {
	r := v.s.runs.findByID(id)
	if r == nil {
		return nil, false
	}
	return &r.Run, true
}

// Runs calls yield for each run with a number less than beforeNum, newest first. If beforeNum is 0, it starts at the
// newest run.
func (v *View) Runs(beforeNum uint64, yield func(*model.Run) bool) {
	v.FindRuns(model.RunFilter{BeforeNum: beforeNum}, func(r *model.Run, _ *model.Target) bool {
		return yield(r)
	})
}

// RunsOfJob calls yield for each run of the named job with a number less than beforeNum, newest first. If beforeNum is
// 0, it starts at the newest run. The job may have been removed from the configuration.
func (v *View) RunsOfJob(name string, beforeNum uint64, yield func(*model.Run) bool) {
	if name == "" {
		return // a filter without a job would match all runs
	}
	v.FindRuns(model.RunFilter{Job: name, BeforeNum: beforeNum}, func(r *model.Run, _ *model.Target) bool {
		return yield(r)
	})
}

// UnfinishedRuns calls yield for each unfinished run, oldest first.
func (v *View) UnfinishedRuns(yield func(*model.Run) bool) {
	v.s.unfinished.Scan(func(num uint64, _ struct{}) bool {
		r, ok := v.Run(num)
		return !ok || yield(r)
	})
}

// ReconnectedRuns calls yield for each run that lost contact with a machine and later found the command still running
// there. The oldest run comes first. Such a run may already be marked as finished.
func (v *View) ReconnectedRuns(yield func(*model.Run) bool) {
	v.s.reconnectedRuns.Scan(func(num uint64, _ struct{}) bool {
		r, ok := v.Run(num)
		return !ok || yield(r)
	})
}

// DueRetries returns the run numbers of the retries that are due at nowMillis, up to the given limit. It also returns
// when the next retry after those is due, or 0 if there are no more.
func (v *View) DueRetries(nowMillis int64, limit int) (due []uint64, next int64) {
	return dueEntries(v.s.retriesByTime, nowMillis, limit)
}

// HasIdempotencyKey reports whether a manual run was started with this idempotency key. Since Rules6, a stored
// key begins with the [model.Actor.IdempotencyPrefix] of its caller.
func (v *View) HasIdempotencyKey(key string) bool {
	_, ok := v.s.startKeys.Get(key)
	return ok
}

// UnfinishedCount returns the number of unfinished runs.
func (v *View) UnfinishedCount() int { return v.s.unfinished.Len() }

// TargetCount returns the number of targets in all runs. A target is the part of a run on one machine.
func (v *View) TargetCount() int { return v.s.targetCount }

// Target returns the target that ref identifies.
func (v *View) Target(ref model.TargetRef) (model.Target, bool) {
	r, ok := v.s.runs.Get(ref.Run)
	if !ok || ref.Target >= r.numTargets() {
		return model.Target{}, false
	}
	return r.exportTarget(ref.Target), true
}

// FindTarget returns the given machine's target in run number num.
func (v *View) FindTarget(num uint64, machine string) (model.Target, bool) {
	r, ok := v.s.runs.Get(num)
	if !ok {
		return model.Target{}, false
	}
	i, ok := r.findMachine(machine)
	if !ok {
		return model.Target{}, false
	}
	return r.exportTarget(i), true
}

// TargetsOf calls yield for each target of a run in order, starting at firstIndex.
func (v *View) TargetsOf(num uint64, firstIndex uint32, yield func(model.Target) bool) {
	r, ok := v.s.runs.Get(num)
	if !ok {
		return
	}
	for i := firstIndex; i < r.numTargets(); i++ {
		if !yield(r.exportTarget(i)) {
			return
		}
	}
}

// TargetsOfLaunchOnMachine returns the target that belongs to the given launch and machine, as a slice with one
// element. It returns nil if there is no such target.
func (v *View) TargetsOfLaunchOnMachine(id model.LaunchID, machine string) []model.Target {
	r := v.s.runs.findByLaunch(id)
	if r == nil {
		return nil
	}
	t, ok := v.FindTarget(r.Num, machine)
	if !ok || t.Launch != id {
		return nil
	}
	return []model.Target{t}
}

// OutputKey returns the key of a target's output in the output store, or false if the run doesn't exist.
func (v *View) OutputKey(ref model.TargetRef) (outlog.Key, bool) {
	r, ok := v.s.runs.Get(ref.Run)
	if !ok {
		return outlog.Key{}, false
	}
	return outlog.Key{Run: r.outputStoreKey(), Target: ref.Target}, true
}

// exportTarget returns target i as a model.Target.
func (r *run) exportTarget(i uint32) model.Target {
	t := r.targetAt(i)
	out := model.Target{
		Ref:                r.targetRef(i),
		Machine:            t.machineName(),
		State:              t.State,
		Code:               int(t.Code),
		Signal:             int(t.Signal),
		Text:               t.Text,
		EndReason:          t.endReason(),
		Assumed:            t.hasFlag(flagAssumed),
		AssumptionReplaced: t.hasFlag(flagReplaced),
		Reconnected:        t.hasFlag(flagReconnected),
		HasDuplicateHost:   t.hasFlag(flagTwoHosts),
		Killing:            t.hasFlag(flagKilling),
		HasWrapperResult:   t.hasFlag(flagDone),
		GrantedMillis:      t.GrantedMillis,
		StartedMillis:      t.StartedMillis,
		EndedMillis:        t.EndedMillis,
		NextSeq:            t.NextSeq,
		StoredBytes:        t.StoredBytes,
		LeftOutBytes:       t.TruncatedBytes,
		Reboot:             r.rebootOf(i),
	}

	info := t.host.Value()
	out.BootID = info.bootID
	out.Host = info.host
	out.WrapperVersion = info.version
	if t.nonce != nil {
		out.Nonce = *t.nonce
		out.HasGrantHolder = true // a wrapper has the permission to start, and has not sent its result yet
	}
	if t.Batch >= 0 { // the target has been launched
		b := r.Batches[t.Batch]
		out.Launch = b.Launch
		out.LaunchedMillis = b.Millis
	}
	return out
}

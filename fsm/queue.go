package fsm

import (
	"fmt"
	"slices"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/model/jobparams"
)

// Normally a start is skipped while an earlier run of the job is active. With "overlap: wait" or "overlap: replace"
// (Job.OverlapAction), the new run is queued instead. It waits for the earlier runs to end, and with "replace" it kills
// them.
//
// A queued run is an ordinary run that stays in its first state, RunClaimed: it has a scheduled time and can be killed.
// The run that it waits for is not stored, but derived from the active runs. Each job has at most one queued run.
//
// Jobs and runs refer to a job definition by its digest. A run's Digest differs from its job's if the job was edited
// after the run was created.

// canQueueBehind reports whether a new run of j may wait for the blocker instead of being skipped. The job must be
// configured to queue, and must not have a queued run already. Nothing waits for a lost machine.
func (s *state) canQueueBehind(blocker overlapBlocker, j *job, def *model.Job) bool {
	if def.OverlapAction == "" || def.AllowOverlap || blocker.isLost {
		return false
	}
	hasQueuedRun := false
	s.eachActiveRun(j.Name, func(r *run) bool {
		hasQueuedRun = r.State == model.RunClaimed && s.blockingRun(r) != nil
		return !hasQueuedRun
	})
	return !hasQueuedRun
}

// blockingRun returns the oldest run that the queued run r is waiting for, or nil if r is not waiting.
func (s *state) blockingRun(r *run) (blocker *run) {
	if !s.mayWaitInQueue(r) {
		return nil
	}

	s.eachActiveRun(r.Job, func(earlier *run) bool {
		if earlier.Num >= r.Num {
			return false // runs come oldest first, so no earlier run is left
		}
		if s.mustWaitFor(r, earlier) {
			blocker = earlier
		}
		return blocker == nil
	})
	return blocker
}

// mustWaitFor reports whether an earlier, active run of the same job keeps the queued run r from starting.
func (s *state) mustWaitFor(r, earlier *run) bool {
	machines := s.overlapScope(r) // where r must not overlap with other runs; empty means everywhere
	if !earlier.mayRunOnAny(machines) {
		return false
	}
	// With "overlap: replace", r kills the earlier commands on these machines, and waits only until they have ended.
	// Before Rules5, it kills them on all machines, and waits for the whole run.
	if s.replacesOnlyOnSharedMachines(r) {
		return earlier.blocksReplacementOn(machines)
	}
	return true
}

// mayWaitInQueue reports whether the run r can be queued behind an earlier run of the same job. It returns false if r
// has already started.
func (s *state) mayWaitInQueue(r *run) bool {
	if r.State != model.RunClaimed || s.definitionOfRun(r).OverlapAction == "" {
		return false
	}
	// A retry skips busy machines instead of waiting. If it waited, it would undo the newer run's work there. In
	// clusters that haven't activated Rules5, retries wait too.
	skipsBusyMachines := r.retryNumber() > 0 && s.rulesActive(prefersNewerRunsToRetries)
	return !skipsBusyMachines
}

// mayRunOnAny reports whether r may be running on one of the given machines. An empty list means all machines.
func (r *run) mayRunOnAny(machines []string) bool {
	// r.Machines holds the names that were requested, if any. The targets are the machines that r has matched.
	machinesUnknown := len(r.Machines) == 0 && r.numTargets() == 0 // r may yet match any machine
	if len(machines) == 0 || machinesUnknown {
		return true
	}
	return slices.ContainsFunc(machines, func(name string) bool {
		_, isTarget := r.findMachine(name)
		return isTarget || slices.Contains(r.Machines, name)
	})
}

// releaseQueuedRuns lets queued runs start if endedRun was the last run that they were waiting for.
func (a *applier) releaseQueuedRuns(endedRun *run) {
	a.wakeQueuedRuns(endedRun)

	var released []uint64
	a.s.eachActiveRun(endedRun.Job, func(other *run) bool {
		if a.s.wasWaitingOnlyFor(other, endedRun) {
			released = append(released, other.Num)
		}
		return true
	})

	j := a.s.mutableJob(endedRun.Job)
	if j == nil || a.changingEpoch { // changingEpoch: a restore or recovery is ending the unfinished runs
		return
	}
	// The job may have changed while the runs were waiting.
	for _, num := range released {
		a.refreshQueuedRunDefinition(j, a.s.mutableRun(num))
	}
}

// wasWaitingOnlyFor reports whether r was queued behind endedRun, and now has no other run to wait for.
func (s *state) wasWaitingOnlyFor(r, endedRun *run) bool {
	if r.Num <= endedRun.Num || !s.mayWaitInQueue(r) {
		return false
	}
	// A run with "overlap: replace" waits for single commands, not for whole runs. See killCommandsBeingReplaced.
	if s.replacesOnlyOnSharedMachines(r) {
		return false
	}
	return endedRun.mayRunOnAny(s.overlapScope(r)) && s.blockingRun(r) == nil
}

// wakeQueuedRuns tells the leader to recheck any queued runs that may be waiting for run r.
func (a *applier) wakeQueuedRuns(r *run) {
	if a.s.definitionOfRun(r).AllowOverlap && !a.s.mayHaveQueuedRun(r.Job) {
		return // with allow_overlap there may be thousands of active runs, and none is queued
	}
	a.s.eachActiveRun(r.Job, func(other *run) bool {
		if other.Num > r.Num && other.State == model.RunClaimed {
			a.markRunChanged(other.Num)
		}
		return true
	})
}

// mayHaveQueuedRun reports whether the named job queues overlapping runs, or has a run from a time when it did.
func (s *state) mayHaveQueuedRun(job string) bool {
	j, ok := s.jobs.Get(job)
	if !ok {
		return false
	}
	queued, isStored := s.runs.Get(j.NewestQueuedRun)
	return (isStored && s.mayWaitInQueue(queued)) ||
		(j.Active && s.definitionByDigest(j.Digest).job.OverlapAction != "")
}

// refreshQueuedRunDefinition switches the queued run r to its job's current definition, and returns true. If r can no
// longer start, it ends r and returns false.
func (a *applier) refreshQueuedRunDefinition(j *job, r *run) bool {
	a.markRunChanged(r.Num)
	if reason := a.waitingRunCancelReason(j, r); reason != "" {
		a.cancelWaitingTargets(r, reason)
		return false
	}
	if reason := a.s.describeParameterMismatch(j, r); reason != "" {
		a.s.setRunEndReason(r, model.ReasonJobChanged, reason)
		a.finishRun(r, model.RunLaunchFailed)
		return false
	}

	if r.Digest != j.Digest {
		a.s.addDefinitionRef(r.Digest, -1)
		a.s.addDefinitionRef(j.Digest, +1)
		r.Digest = j.Digest
		r.Group = j.Group
		r.draft = nil // any machines collected so far were matched by the old definition
	}
	return true
}

// describeParameterMismatch returns why r's parameters are invalid for the job's current definition, or "" if they are
// valid.
func (s *state) describeParameterMismatch(j *job, r *run) string {
	// Clusters that haven't activated Rules5 don't check the parameters again.
	if !s.rulesActive(rechecksParameters) || r.Digest == j.Digest {
		return ""
	}
	problem := jobparams.Check(s.definitionByDigest(j.Digest).job, r.Parameters)
	if problem == nil {
		return ""
	}
	return fmt.Sprintf(parametersChangedFormat, problem.Message)
}

// parametersChangedFormat formats the message for a run whose parameters are no longer valid. It truncates the
// validation error, which may quote a long value.
const parametersChangedFormat = "the job's parameters have changed: %.300s"

// waitingRunCancelReason returns why the waiting run r should no longer start, or "" if it still should.
func (a *applier) waitingRunCancelReason(j *job, r *run) string {
	s := a.s
	if reason := s.describeObstacles(s.findObstacles(j, r.Cause, activeAt(a.env.Millis))); reason != "" {
		return reason
	}
	if r.Cause == model.CauseCatchUp && !s.isCatchUpRunStillNeeded(r) {
		return "catching up has ended"
	}
	if r.retryNumber() == 0 {
		def := s.definitionOfRun(r)
		if blocker := s.findLostBlocker(j, def, s.overlapScope(r), a.env.Millis); blocker.isLost {
			return s.describeLostBlocker(blocker)
		}
	}
	return ""
}

// BlockingRun returns the earlier run that is blocking a queued run, or nil if there is none. num is the number of the
// queued run.
func (v *View) BlockingRun(num uint64) *model.Run {
	r, ok := v.s.runs.Get(num)
	if !ok {
		return nil
	}
	if blocker := v.s.blockingRun(r); blocker != nil {
		return &blocker.Run
	}
	return nil
}

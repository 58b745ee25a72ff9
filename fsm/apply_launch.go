package fsm

import "github.com/syscollective/saltpeter/internal/model"

// A run starts on its machines (targets) in batches. Applying a launch picks the next batch from the waiting targets,
// records it under a new launch ID, and returns the request that the leader then sends through Salt. Normally that
// request starts a wrapper on each machine, and the wrapper asks for permission to run the command (see
// apply_start.go).

// launchMethod says how the machines of a batch run the job's command.
type launchMethod int

const (
	// launchWithWrapper starts a wrapper on each machine. The wrapper must ask for permission to run the command.
	launchWithWrapper launchMethod = iota
	// launchWithoutWrapper lets Salt run the command directly. The machines get permission to start as soon as the
	// command is launched.
	launchWithoutWrapper
)

func (c *LaunchBatch) apply(a *applier) any { return a.launchBatch(c.Run, c.Batch, launchWithWrapper) }

func (c *ExecuteBatch) apply(a *applier) any {
	return a.launchBatch(c.Run, c.Batch, launchWithoutWrapper)
}

// launchBatch launches a run's next batch of machines. It returns a BatchLaunched, which is empty if there is nothing
// to launch, or a *Refusal.
func (a *applier) launchBatch(run uint64, batch int, method launchMethod) any {
	s := a.s
	r := s.mutableRun(run)
	switch {
	case r == nil:
		return rejectMissingRun(run)
	case batch >= 0 && batch < len(r.Batches): // a repeated command
		r.decodeTargetsInPlace() // a run that finished long ago may be packed, and its batches then list no targets
		return BatchLaunched{Launch: launchRequestForBatch(r, batch)}
	case r.State != model.RunRunning:
		return BatchLaunched{}
	case batch != len(r.Batches) || !s.canLaunchNextBatch(r):
		return newRefusal(model.CodeConflict, "batch %d of %s is not next", batch, r.ID)
	}

	// Find the targets that may start now. A job's splay setting delays the start on each machine.
	isFirstBatch := batch == 0
	a.releaseTargetsPastSplayDelay(r)
	if !isFirstBatch || (s.definitionOfRun(r).Reboot != nil && s.countMachinesLeftDown(r) > 0) {
		a.enforceStopAfterFailures(r) // ends all waiting targets if too many have failed
	}
	if !isFirstBatch && s.usesStarts() {
		a.stopRunOfAbsentJob(r)
	}
	awaitsResources := isFirstBatch && len(s.resourcesOf(r)) > 0 // maintenance drops such a run without a failure
	if w := a.s.findStoppingWindow(r, a.env.Millis); w != nil && r.Counts[model.Waiting] > 0 && !awaitsResources {
		a.stopRollout(r, w)
	}
	picked := a.pickNextBatchTargets(r)
	if len(picked) == 0 {
		// If the run was canceled, r.Text already says why. Otherwise only maintenance skips a waiting target.
		allSkipped := r.Counts.Skipped() == r.Counts.Total()
		if isFirstBatch && allSkipped && r.Text == "" && s.rulesActive(recordsEndReasons) {
			r.Text = "its machines came under maintenance while they waited"
		}
		a.finishRunIfDone(r)
		return BatchLaunched{}
	}

	// A launch ID is the current time in microseconds, raised if necessary to keep the IDs increasing.
	s.LastLaunch = max(s.LastLaunch+1, model.LaunchID(a.env.Millis*1000))
	s.runs.byLaunch.Set(int64(s.LastLaunch), r.Num)
	// Read-only views of the state share this slice. Appending is safe, because the new element is beyond their length.
	r.Batches = append(r.Batches, model.RunBatch{Launch: s.LastLaunch, Millis: a.env.Millis, Targets: picked})

	for _, i := range picked {
		t := a.setTargetState(r, i, model.Launched)
		t.Batch = int32(batch)
		if method == launchWithoutWrapper {
			a.grantWithoutWrapper(r, i)
		}
		a.emitTargetEvent(r, i, model.Event{Type: model.EventMachineStarted})
	}
	if r.StartedMillis == 0 {
		r.StartedMillis = a.env.Millis
	}
	return BatchLaunched{Launch: launchRequestForBatch(r, batch)}
}

// grantWithoutWrapper gives target i permission to start its command right away. Normally the wrapper on the machine
// asks for this permission, but some jobs run without a wrapper.
func (a *applier) grantWithoutWrapper(r *run, i uint32) {
	t := a.setTargetState(r, i, model.Granted)
	nonce := model.WrapperlessNonce(r.Batches[t.Batch].Launch)
	t.nonce = &nonce
	t.GrantedMillis = a.env.Millis
}

// pickNextBatchTargets chooses the run's next batch of machines to launch, and returns their target indexes. It also
// marks a machine as skipped if the command must not start there, for example because of maintenance. If the whole run
// is canceled, it skips every waiting machine and may store the reason in r.Text.
func (a *applier) pickNextBatchTargets(r *run) []uint32 {
	remaining := int(r.numTargets() - r.launchCursor) // no target before r.launchCursor is waiting
	picked := make([]uint32, 0, max(0, min(r.BatchSize, remaining)))
	slots := a.s.resourceSlotBudgetFor(r)

	// Consider only the targets whose splay delay is over, which come first. A canceled run must end all its targets.
	cancelReason := a.recordCancelReasonAfterWait(r)
	end := r.numTargetsPastSplayDelay()
	if cancelReason != "" {
		end = r.numTargets()
	}

	anyStillWaiting := false
	for i := r.launchCursor; i < end && len(picked) < r.BatchSize; i++ {
		if t := r.targetAt(i); t.State == model.Waiting {
			skipReason := a.targetSkipReason(t, cancelReason)
			switch {
			case skipReason != "":
				a.skipTarget(r, i, skipReason)
			case slots.describeLostSlot(t.machineName()) != "":
				a.endTargetAsDown(r, i, slots.describeLostSlot(t.machineName()))
			case slots.hasSlotFor(t.machineName(), len(picked)):
				if !a.endTargetIfRebooting(r, i) {
					picked = append(picked, i)
				}
			case a.s.mustGoBeforeLaterTargets(r, t):
				return picked
			default: // a shared resource has no free slot for this target
				anyStillWaiting = true
			}
		}
		// The cursor stops at the first target that keeps waiting, so that the next batch considers it again.
		if !anyStillWaiting {
			r.launchCursor = i + 1
		}
	}
	return picked
}

// mustGoBeforeLaterTargets reports whether the rest of r waits while its target t lacks a resource slot. That is so if
// r has batches, and t's place is no accident: r names its machines, or t's last turn in a rollout has failed.
func (s *state) mustGoBeforeLaterTargets(r *run, t *target) bool {
	if s.definitionOfRun(r).Batch.Size == 0 || !s.keepsOrderOfBatches() {
		return false
	}
	j, _ := s.jobs.Get(r.Job)
	return len(r.Machines) > 0 || j.hasUnfinishedReboot(t.machineName())
}

// recordCancelReasonAfterWait returns the reason to cancel a run that has waited for a shared resource, or "" if the
// run may still start. For example, the job may have been removed during the wait. The reason is also stored in r.Text.
// From Rules10 on, the method ends the run's waiting targets itself, unless the reason is a maintenance or a pause.
func (a *applier) recordCancelReasonAfterWait(r *run) string {
	// Only runs that use resources are checked, and only before their first launch.
	if len(a.s.resourcesOf(r)) == 0 || len(r.Batches) > 0 {
		return ""
	}

	reason := a.waitingRunCancelReason(a.s.mutableJob(r.Job), r)
	// Nodes that predate Rules5 don't store the reason, and all nodes must reach the same state.
	if reason != "" && a.s.rulesActive(recordsEndReasons) {
		r.Text = reason
	}
	obstacles := a.s.findObstacles(a.s.mutableJob(r.Job), r.Cause, activeAt(a.env.Millis))
	isInMaintenance := obstacles.window != nil && !obstacles.removed // or paused
	if reason != "" && !isInMaintenance && a.s.cancelsWaitingRunsAsWhole() {
		if r.retryNumber() == 0 { // a retry that doesn't run leaves its start failed
			r.EndReason = model.ReasonCanceled
		}
		a.cancelTargetsNotLaunched(r, reason)
	}
	return reason
}

// wasCanceledWhileWaiting reports whether r had machines, but was canceled before its first launch. Such a run counts
// as skipped, and says nothing about its machines.
func (r *run) wasCanceledWhileWaiting() bool {
	return r.EndReason == model.ReasonCanceled && r.Counts[model.NotStarted] > 0
}

// targetSkipReason returns the reason to skip a machine that is waiting to start, or "" if it may start. A machine is
// skipped if the run was canceled (runCancelReason is not empty) or if the machine is under maintenance.
func (a *applier) targetSkipReason(t *target, runCancelReason string) string {
	if runCancelReason != "" {
		return runCancelReason
	}
	if w := a.s.windows.activeForMachine(t.machineName(), a.env.Millis); w != nil {
		return describeWindow(w)
	}
	return ""
}

// skipTarget ends the run's i-th target without launching it. The target must still be waiting to launch.
//
// The target normally ends as InMaintenance. If the run is retrying a failure on that machine, the target ends as
// NotStarted instead, so that the machine still counts as failed.
func (a *applier) skipTarget(r *run, i uint32, reason string) {
	r.AllSelected = false // the run no longer covers every machine that the job matches
	state := a.s.stateForSkippedTarget(r, r.targetAt(i).machineName(), model.InMaintenance)
	a.endTarget(r, i, targetResult{state: state, text: reason})
}

// launchRequestForBatch returns the request that starts the given batch of r on its machines.
func launchRequestForBatch(r *run, batch int) *model.Launch {
	b := r.Batches[batch]
	runHasAllMatched := r.AllSelected && len(r.Machines) == 0 // r.Machines, if set, limits the run to those machines
	batchIsWholeRun := len(b.Targets) == int(r.numTargets())
	launch := &model.Launch{
		ID:         b.Launch,
		Run:        r.Num,
		RunID:      r.ID,
		Job:        r.Job,
		Targets:    b.Targets,
		Variables:  r.Variables(),
		AllMatched: runHasAllMatched && batchIsWholeRun,
	}
	for _, i := range b.Targets {
		launch.Machines = append(launch.Machines, r.targetAt(i).machineName())
	}
	return launch
}

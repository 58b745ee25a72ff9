package scheduler

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/sys/sleep"
)

// A new run is in the state RunClaimed, and has no machines yet. Its first step is to find the machines that the job
// matches, put them in order, and commit the list to the Raft log. The machines are then called the run's targets.

// resolveTargets gets the run's machines from the launcher and records them as targets. It ends the run if no machine
// matches, or if the launcher keeps failing.
func (r *runController) resolveTargets(
	ctx context.Context, run *model.Run, job *model.Job,
) (controllerStepResult, error) {
	// A run that picks some of its machines, or splits them into batches, needs to know which machines are up.
	settings := r.leader.state.View().Settings()
	hasRequestedMachines := len(run.Machines) > 0 // for example in a manual run or a retry
	picksMachines := job.NumberOfTargets > 0 && !hasRequestedMachines
	needUp := picksMachines || job.Batch.Size > 0
	machines, err := r.matchMachines(ctx, settings, run, job, needUp)
	if err == nil && !hasRequestedMachines && r.hasSoleMachineLeft(ctx, job, machines) {
		machines, err = r.leader.resolveUnprepared(ctx, settings, job, run.Machines, needUp)
	}
	if err == nil && needUp {
		machines = r.settleCandidates(ctx, job, machines, picksMachines)
	}
	var left []string
	if err == nil {
		left = r.findDepartedMachines(ctx, run, job, machines)
		done := r.leader.admitNewRun(ctx, r.num)
		defer done()
	}

	// Matching takes a while. Its result, even an error, matters only if the run still needs targets.
	current, ok := r.readRun()
	if !ok || current.State != model.RunClaimed {
		return stepAgain, nil // the run was killed in the meantime
	}
	switch {
	case ctx.Err() != nil:
		return stepDone, nil //nolint:nilerr // losing the leadership is not an error of the run
	case err != nil:
		return stepAgain, r.handleResolveError(ctx, settings, run, err)
	case len(machines)+len(left) == 0:
		err = r.leader.state.EndRun(ctx, r.num, model.RunNoTargets, noMachinesMatchedMessage(run, job))
		return stepAgain, r.checkTargetsWereSet(err)
	}

	// The order of the list decides which machines go first.
	switch {
	case hasRequestedMachines:
		// Keep the requested order. A retry lists the failed machines before the machines that never had a turn.
		sortMachinesInGivenOrder(machines, run.Machines)
	case needUp || r.lastMachinesMayMissTurn(job):
		// Shuffle, so that the same machines don't come last every time.
		rand.Shuffle(len(machines), func(i, j int) { machines[i], machines[j] = machines[j], machines[i] })
		machines = trimCandidateMachines(r.leader.state.View(), run, job, machines, r.leader.options.WallClock())
	}
	return stepAgain, r.commitTargets(ctx, run, job, machines, left)
}

// handleResolveError handles a failure to get the run's machines from the launcher. It either sleeps until the next
// attempt is due, or gives up and ends the run.
func (r *runController) handleResolveError(
	ctx context.Context, settings *model.Settings, run *model.Run, resolveErr error,
) error {
	// Retries go on for ResolveRetry, counted from when this leader first saw the run.
	retryTimeLeft := r.firstSeen + settings.ResolveRetry - r.leader.clock.now()
	// Even a permanent error is retried once, because the Salt master may have been reloading its files.
	retryable := r.resolveFailures == 0 || !isPermanentError(resolveErr)
	if retryable && retryTimeLeft > 0 {
		r.resolveFailures++
		r.leader.log.Log(ctx, failureLogLevel(r.resolveFailures), "resolve targets", "run", run.ID, "err", resolveErr)
		sleep.For(ctx, min(retryDelay(r.resolveFailures, r.num), retryTimeLeft))
		return nil
	}

	text := "resolve targets: " + truncatedErrorText(resolveErr)
	err := r.leader.state.EndRun(ctx, r.num, model.RunLaunchFailed, text)
	return r.checkTargetsWereSet(err)
}

// commitTargets records the machines as the run's targets. If possible, it also launches the first batch. left is the
// result of findDepartedMachines.
func (r *runController) commitTargets(
	ctx context.Context, run *model.Run, job *model.Job, machines []model.ResolvedMachine, left []string,
) error {
	// Skip the step that takes over targets from an earlier leader. The run is new, so it has none.
	r.watchingInherited = true

	if len(left) == 0 && canLaunchImmediately(r.leader.state.View(), run, job) {
		launch, err := r.leader.state.SetTargetsAndLaunch(ctx, r.num, machines)
		if launch != nil {
			r.startPublishing(ctx, launch, job)
		}
		return r.checkTargetsWereSet(err)
	}

	var err error
	if len(left) > 0 {
		err = r.leader.state.SetTargetsAfterDepartures(ctx, r.num, machines, left)
	} else {
		err = r.leader.state.SetTargets(ctx, r.num, machines)
	}
	if err == nil && job.OverlapAction == model.QueueReplace {
		// With "overlap: replace", the list may only have been used to kill an earlier run's commands. The run then
		// still has no targets, which is not an error. It is resolved again later.
		return nil
	}
	return r.checkTargetsWereSet(err)
}

// checkTargetsWereSet checks the outcome of a Raft proposal that sets the run's targets or ends the run. It returns an
// error if the proposal had no effect. proposalErr is the proposal's own error, if any.
func (r *runController) checkTargetsWereSet(proposalErr error) error {
	view := r.leader.state.View()

	// A run that is queued behind another run can't get targets, so a conflict is expected. The run can become queued
	// during the proposal, when a lost machine of the other run reconnects.
	isQueued := view.BlockingRun(r.num) != nil // Held returns the run that blocks this one
	expectedConflict := isQueued && model.CodeOf(proposalErr) == model.CodeConflict
	if proposalErr != nil && !expectedConflict {
		return proposalErr
	}

	// This error makes the controller back off, instead of querying the launcher in a tight loop.
	current, ok := view.Run(r.num)
	stillWithoutTargets := ok && current.State == model.RunClaimed
	if stillWithoutTargets && !isQueued {
		return errors.New("run is still without targets after they were set")
	}
	return nil
}

// canLaunchImmediately reports whether the run's first batch can be launched as soon as its machines are known.
func canLaunchImmediately(view View, run *model.Run, job *model.Job) bool {
	if !job.UseWrapper {
		return false // such jobs go through launchWithoutWrappers
	}
	// A start delay, a deadline, a run to replace or a limited resource must be checked before the launch.
	deadline, _ := view.StartDeadline(run.Num)
	return job.Splay == 0 &&
		deadline == 0 &&
		job.OverlapAction != model.QueueReplace &&
		len(view.ResourcesOfRun(run.Num)) == 0
}

// spareCandidates is how many extra machines are kept as candidates when a job sets number_of_targets. A spare takes
// the place of a candidate that enters maintenance just before the final choice.
const spareCandidates = 64

// trimCandidateMachines shortens a shuffled list of machines, so that each run doesn't write the whole fleet to the
// Raft log. It applies only to jobs that run on a few of their machines (number_of_targets). Trimming does not change
// which machines are picked.
func trimCandidateMachines(
	view View, run *model.Run, job *model.Job, machines []model.ResolvedMachine, now time.Time,
) []model.ResolvedMachine {
	limit := job.NumberOfTargets + spareCandidates
	if job.NumberOfTargets == 0 || len(machines) <= limit {
		return machines
	}
	isRetry := run.Attempt != nil && run.Attempt.Number > 0
	if isRetry || job.Reboot != nil {
		return machines // such a run prefers certain machines, which must stay in the list
	}
	status, _ := view.Job(run.Job)
	if status.ActiveRuns > 1 && !job.AllowOverlap {
		return machines // another run of the job may be using some of the machines
	}

	// Keep the first machines that are up, and some that are down.
	var kept []model.ResolvedMachine
	up, down := 0, 0
	nowMillis := now.UnixMilli()
	for _, m := range machines {
		inMaintenance := view.MachineMaintenance(m.Machine, nowMillis) != ""
		switch {
		case inMaintenance:
			// The machine can't be picked, but the run records it.
			kept = append(kept, m)
		case m.Up && up < limit:
			up++
			kept = append(kept, m)
		case !m.Up && down < spareCandidates:
			down++
			kept = append(kept, m)
		}
	}
	if up < job.NumberOfTargets {
		return machines // too few machines are up
	}
	return kept
}

// lastMachinesMayMissTurn reports whether the run could end while some of its machines are still waiting for a limited
// resource. The job settings "overlap: replace" and "start_within" can end a run that early.
func (r *runController) lastMachinesMayMissTurn(job *model.Job) bool {
	canEndEarly := job.OverlapAction == model.QueueReplace || job.StartWithin > 0
	return canEndEarly && len(r.leader.state.View().ResourcesOfRun(r.num)) > 0
}

// sortMachinesInGivenOrder sorts machines into the order of the given list of names.
func sortMachinesInGivenOrder(machines []model.ResolvedMachine, names []string) {
	position := make(map[string]int, len(names))
	for i, name := range names {
		position[name] = i
	}
	slices.SortStableFunc(machines, func(a, b model.ResolvedMachine) int {
		return position[a.Machine] - position[b.Machine]
	})
}

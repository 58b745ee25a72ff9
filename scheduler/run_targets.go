package scheduler

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/sleep"
)

// resolveTargets gets the run's machines from the launcher and records them as targets. It ends the run if no machine
// matches, or if the launcher keeps failing.
func (r *runController) resolveTargets(
	ctx context.Context, run *saltpeter.Run, job *saltpeter.Job,
) (controllerStepResult, error) {
	settings := r.leader.state.View().Settings()
	picksSubset := (job.NumberOfTargets > 0 && len(run.Machines) == 0) || job.Batch.Size > 0
	machines, err := r.matchMachines(ctx, settings, run, job, picksSubset)
	if current, ok := r.leader.state.View().Run(r.num); !ok || current.State != saltpeter.RunClaimed {
		return stepAgain, nil // the run was killed in the meantime
	}
	retryTimeLeft := r.firstSeen + settings.ResolveRetry - r.leader.clock.now()
	// Even a permanent error is retried once, because the master may have been reloading its files.
	retryable := r.resolveFailures == 0 || !isPermanentError(err)
	switch {
	case ctx.Err() != nil:
		return stepDone, nil //nolint:nilerr // losing the leadership is not an error of the run
	case err != nil && retryTimeLeft > 0 && retryable:
		r.resolveFailures++
		r.leader.log.Log(ctx, failureLogLevel(r.resolveFailures), "resolve targets", "run", run.ID, "err", err)
		sleep.For(ctx, min(retryDelay(r.resolveFailures, r.num), retryTimeLeft))
		return stepAgain, nil
	case err != nil:
		err = r.leader.state.EndRun(ctx, r.num, saltpeter.RunLaunchFailed, "resolve targets: "+truncatedErrorText(err))
		return stepAgain, r.checkTargetsWereSet(err)
	case len(machines) == 0:
		err = r.leader.state.EndRun(ctx, r.num, saltpeter.RunNoTargets, noMachinesMatchedMessage(run, job))
		return stepAgain, r.checkTargetsWereSet(err)
	}
	switch {
	case len(run.Machines) > 0:
		// Keep the requested order. A retry lists the failed machines before the machines that never had a turn.
		sortMachinesInGivenOrder(machines, run.Machines)
	case picksSubset || (canRunEndBeforeAllStart(job) && len(r.leader.state.View().UsesOf(r.num)) > 0):
		// Shuffle, so that the same machines don't miss their turn every time.
		rand.Shuffle(len(machines), func(i, j int) { machines[i], machines[j] = machines[j], machines[i] })
		machines = trimCandidateMachines(r.leader.state.View(), run, job, machines, r.leader.options.Wall())
	}
	r.watchingInherited = true // nothing has been launched, so nothing is inherited
	if canLaunchImmediately(r.leader.state.View(), run, job) {
		launch, err := r.leader.state.SetTargetsAndLaunch(ctx, r.num, machines)
		if launch != nil {
			r.startPublishing(ctx, launch, job)
		}
		return stepAgain, r.checkTargetsWereSet(err)
	}
	err = r.leader.state.SetTargets(ctx, r.num, machines)
	if err == nil && job.Queue == saltpeter.QueueReplace {
		// If the list was only used to kill an earlier run's commands, the run stays claimed and is resolved again.
		return stepAgain, nil
	}
	return stepAgain, r.checkTargetsWereSet(err)
}

// canLaunchImmediately reports whether the run's first batch can be launched as soon as its machines are known. It
// returns false if a delay, a deadline or a resource must be checked first. It also returns false for jobs that run
// without a wrapper.
func canLaunchImmediately(view View, run *saltpeter.Run, job *saltpeter.Job) bool {
	deadline, _ := view.StartBy(run.Num)
	return job.UseWrapper && job.Splay == 0 && deadline == 0 && job.Queue != saltpeter.QueueReplace &&
		len(view.UsesOf(run.Num)) == 0
}

// spareCandidates is the number of extra candidate machines for a job with the number_of_targets setting. A spare is
// used if a machine enters maintenance just before the run's targets are selected.
const spareCandidates = 64

// trimCandidateMachines shortens the list of candidate machines for a job with the number_of_targets setting. This
// avoids writing the whole fleet to the Raft log for every run. The list must already be shuffled. Shortening does not
// change which targets are selected. Machines under maintenance are kept, because the run records them.
//
// The list stays complete in three cases:
//   - Too few machines are available.
//   - Another run may be using some of the machines.
//   - The run is a retry, which prefers certain machines.
func trimCandidateMachines(
	view View, run *saltpeter.Run, job *saltpeter.Job, machines []saltpeter.ResolvedMachine, now time.Time,
) []saltpeter.ResolvedMachine {
	limit := job.NumberOfTargets + spareCandidates
	isRetry := run.Attempt != nil && run.Attempt.Number > 0
	if job.NumberOfTargets == 0 || len(machines) <= limit || isRetry {
		return machines
	}
	if status, _ := view.Job(run.Job); status.Active > 1 && !job.AllowOverlap {
		return machines
	}
	var kept []saltpeter.ResolvedMachine
	up, down := 0, 0
	nowMillis := now.UnixMilli()
	for _, m := range machines {
		switch {
		case view.KeptFrom(m.Machine, nowMillis) != "": // always kept, but not available
		case m.Up && up < limit:
			up++
		case !m.Up && down < spareCandidates:
			down++
		default:
			continue
		}
		kept = append(kept, m)
	}
	if up < job.NumberOfTargets {
		return machines
	}
	return kept
}

// canRunEndBeforeAllStart reports whether a run of the job can end before all its machines have started. The job keys
// "overlap: replace" and "start_within" allow that.
func canRunEndBeforeAllStart(job *saltpeter.Job) bool {
	return job.Queue == saltpeter.QueueReplace || job.StartWithin > 0
}

// sortMachinesInGivenOrder sorts machines into the order of the given list of names.
func sortMachinesInGivenOrder(machines []saltpeter.ResolvedMachine, names []string) {
	position := make(map[string]int, len(names))
	for i, name := range names {
		position[name] = i
	}
	slices.SortStableFunc(machines, func(a, b saltpeter.ResolvedMachine) int {
		return position[a.Machine] - position[b.Machine]
	})
}

// checkTargetsWereSet verifies that a proposal to set the run's targets took effect. proposalErr is the proposal's
// error, if any. A run that is still in the state RunClaimed is also an error. Errors make the caller back off instead
// of querying the launcher in a tight loop.
//
// A run that is waiting for another run passes the check.
func (r *runController) checkTargetsWereSet(proposalErr error) error {
	view := r.leader.state.View()
	// The run can become blocked during the proposal, when a lost machine of another run reconnects.
	blocked := view.Held(r.num) != nil
	expectedConflict := blocked && saltpeter.CodeOf(proposalErr) == saltpeter.CodeConflict
	if proposalErr != nil && !expectedConflict {
		return proposalErr
	}
	if current, ok := view.Run(r.num); ok && current.State == saltpeter.RunClaimed && !blocked {
		return errors.New("run is still without targets after they were set")
	}
	return nil
}

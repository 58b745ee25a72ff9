package scheduler

import (
	"context"
	"slices"

	"github.com/syscollective/saltpeter"
)

// departureRecorder is implemented by a [ReplicatedState] that ends the failures of machines which have left a job.
type departureRecorder interface {
	// FailedMachines returns the machines whose departure the run should record.
	FailedMachines(run *saltpeter.Run) []string
	// SetTargetsAfterDepartures is like SetTargets, but machines may be empty. left must not be.
	SetTargetsAfterDepartures(
		ctx context.Context, run uint64, machines []saltpeter.ResolvedMachine, left []string,
	) error
}

// departedMachinesError is returned by a launcher if machines have left their job since its run began.
type departedMachinesError interface {
	error
	// Departed maps each of them to an explanation.
	Departed() map[string]string
}

// findDepartedMachines returns the failed machines that a job no longer matches, for a run on named machines. matched
// holds those named machines that it does match.
func (r *runController) findDepartedMachines(
	ctx context.Context, run *saltpeter.Run, job *saltpeter.Job, matched []saltpeter.ResolvedMachine,
) []string {
	recorder, ok := r.leader.state.(departureRecorder)
	if !ok || len(run.Machines) == 0 {
		return nil
	}
	failed := withoutMatched(recorder.FailedMachines(run), matched)
	if len(failed) == 0 {
		return nil
	}

	var noSubset []string
	settings := r.leader.state.View().Settings()
	all, err := r.leader.resolveMachinesViaLauncher(ctx, settings, job, noSubset, withoutUpCheck)
	if err != nil || len(all) == 0 { // targets that match nothing are more likely a mistake
		return nil
	}
	return withoutMatched(failed, all)
}

func withoutMatched(names []string, matched []saltpeter.ResolvedMachine) []string {
	isMatched := make(map[string]bool, len(matched))
	for _, m := range matched {
		isMatched[m.Machine] = true
	}
	return slices.DeleteFunc(names, func(name string) bool { return isMatched[name] })
}

package scheduler

import (
	"context"
	"slices"

	"github.com/syscollective/saltpeter/internal/model"
)

// findDepartedMachines returns the failed machines that a job no longer matches, for a run on named machines. matched
// holds those named machines that it does match.
func (r *runController) findDepartedMachines(
	ctx context.Context, run *model.Run, job *model.Job, matched []model.ResolvedMachine,
) []string {
	if len(run.Machines) == 0 {
		return nil
	}
	failed := withoutMatched(r.leader.state.FailedMachines(run), matched)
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

func withoutMatched(names []string, matched []model.ResolvedMachine) []string {
	isMatched := make(map[string]bool, len(matched))
	for _, m := range matched {
		isMatched[m.Machine] = true
	}
	return slices.DeleteFunc(names, func(name string) bool { return isMatched[name] })
}

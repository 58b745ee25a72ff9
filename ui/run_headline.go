package ui

import (
	"github.com/syscollective/saltpeter/api/summary"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/text/failure"
)

// headline summarizes the run in one sentence, such as "backup failed on db07".
//
// The fields r.Failed, r.Unfinished and r.Ignored are numbers of machines. Ignored machines were unreachable, but don't
// count as failed. The map r.Detail.Run.Counts has the number of machines in each state, and their "total".
func (r *runData) headline() string {
	subject := r.Detail.Run.Job
	if r.IsOneOffCommand() {
		subject = "The command"
	}
	return subject + " " + r.describeState() + unreachableSuffix(r.Ignored)
}

// describeState returns the part of the run's headline that follows the job's name, such as "is running on db07".
func (r *runData) describeState() string {
	run := &r.Detail.Run
	hasMachines := run.Counts["total"] > 0
	wasCanceled := run.EndReason == model.ReasonCanceled.String()
	switch {
	// The run ended without running its command anywhere.
	case run.State == "no-targets" && (hasMachines || wasCanceled):
		return "ran on no machine"
	case run.State == "no-targets":
		return "matched no machine"
	case run.State == "launch-failed":
		return "could not be started"

	// The run has yet to launch its machines, or the rest of them.
	case r.AllUnfinishedAreWaiting() && r.Detail.BlockingRun != "":
		return "is waiting for its previous run to end"
	case r.AllUnfinishedAreWaiting():
		return "is waiting for " + r.Detail.WaitsFor
	case !hasMachines && !r.Final:
		return "is looking for its machines"

	// The run has launched machines. Bad news comes first.
	case run.State == "killed":
		return r.describeKill()
	case r.examples.stoppedCount > 0 && r.examples.stoppedCount >= r.Failed:
		return "was stopped by maintenance; " + formatNumber(run.Counts["ok"]) + " of " +
			formatCount(run.Counts["total"], "machine is", "machines are") + " done"
	case r.Failed > 0 && r.Unfinished > 0:
		return r.describeFailure() + ", " + formatCount(r.Unfinished, "is", "are") + " not finished"
	case r.Failed > 0 || run.State == "failed":
		return r.describeFailure()
	case r.Unfinished > 0:
		return r.describeUnfinished()
	default:
		return "succeeded on " + r.describeMachines(run.Counts["ok"]) + skippedSuffix(run.FailureCounts().Skipped)
	}
}

// describeUnfinished returns the end of the headline for a run with unfinished machines and no failures.
func (r *runData) describeUnfinished() string {
	running := r.Unfinished - r.Detail.Run.Counts["waiting"]
	if rebooting := r.Detail.Run.Rebooting; running > 0 && running == len(rebooting) {
		return "is rebooting " + nameOrCountMachines(rebooting[0].Machine, running)
	}
	if running > 0 {
		return "is running on " + r.describeMachines(running)
	}
	return "is waiting to start on " + r.describeMachines(r.Unfinished)
}

// describeKill returns the end of a killed run's headline, such as "was killed by alice". If only some machines were
// killed, it adds how many.
func (r *runData) describeKill() string {
	text := "was killed by " + r.Detail.Run.KilledBy
	counts := r.Detail.Run.FailureCounts()
	if counts.Killed > 0 && counts.Killed < counts.Total {
		text += " " + describeFailureCounts(counts)
	}
	return text
}

// describeFailure returns the part of a failed run's headline that follows the job's name, such as "failed on 2 of 5
// machines". Machines that never started the command are mentioned separately.
func (r *runData) describeFailure() string {
	counts := r.Detail.Run.FailureCounts()
	failed, notStarted := counts.Failed, counts.NotStarted
	switch {
	case failed == 0 && notStarted == 0: // only a retry can fail although none of its machines did
		return "failed, because a machine that failed earlier was not retried"
	case failed == 0:
		return "was not started on " + r.describeMachines(notStarted)
	case r.examples.canceledCount > 0:
		return "failed on " + nameOrCountMachines(r.examples.failed, failed) + " and was stopped; " +
			formatCount(notStarted, "machine was", "machines were") + " not started"
	case notStarted > 0:
		return "failed " + describeFailureCounts(counts)
	default:
		return "failed on " + r.describeMachines(failed) + skippedSuffix(counts.Skipped)
	}
}

// describeMachines formats a number of machines relative to the run's total, such as "2 of 5 machines" or "all 5
// machines". For a run's only machine, it returns the name.
func (r *runData) describeMachines(count int) string {
	total := r.Detail.Run.Counts["total"]
	switch {
	case count != total:
		return formatNumber(count) + " of " + formatCount(total, "machine", "machines")
	case total == 1:
		return r.examples.first
	case total == 2:
		return "both machines"
	default:
		return "all " + formatNumber(total) + " machines"
	}
}

// FailedMachinesText describes how many of the run's machines failed, such as "on 2 of 5 machines". The text is meant
// to follow a word such as "failed".
func (r *runData) FailedMachinesText() string {
	return describeFailureCounts(r.Detail.Run.FailureCounts())
}

// nameOrCountMachines returns name if count is 1, and otherwise a text such as "3 machines".
func nameOrCountMachines(name string, count int) string {
	if count == 1 && name != "" {
		return name
	}
	return formatCount(count, "machine", "machines")
}

// headlineMachineNames holds a few machine names for a run's headline. With them, the headline can say "failed on db07"
// instead of "failed on 1 machine". It is the type of runData.examples.
type headlineMachineNames struct {
	first  string // the run's first machine
	failed string // a machine that failed, other than by not starting
	// canceledCount is the number of machines that never started because the run was stopped.
	canceledCount int
	// stoppedCount is the number of machines that failed only because maintenance stopped the rollout.
	stoppedCount int
}

// findHeadlineMachineNames picks the machines to name as examples in the run's headline. It ignores the page's filters.
func findHeadlineMachineNames(v summary.View, r *model.Run) (examples headlineMachineNames) {
	v.TargetStates(r.Num, func(target uint32, machine string, state model.TargetState) bool {
		if target == 0 {
			examples.first = machine
		}
		if r.CountsAsFailure(state) && state != model.NotStarted {
			examples.failed = machine
		}
		return true
	})

	isStoppedRollout := r.EndReason == model.ReasonRolloutStopped
	if r.Counts[model.NotStarted] == 0 && !isStoppedRollout {
		return examples
	}
	// Only the details of a machine say why it was not started. They are slower to read than the outcomes.
	const firstTarget = 0
	v.TargetsOf(r.Num, firstTarget, func(t model.Target) bool {
		if failure.WasCanceledBeforeStart(&t) {
			examples.canceledCount++
		}
		if isStoppedRollout && (failure.WasCanceledBeforeStart(&t) || t.EndReason == model.ReasonRolloutStopped) {
			examples.stoppedCount++
		}
		return true
	})
	return examples
}

package fsm

import (
	"fmt"

	"github.com/syscollective/saltpeter/internal/model"
)

// A job that runs in batches can set stop_after_failures. Once that many machines have failed, the run launches no more
// machines. Commands that are already running continue.

// enforceStopAfterFailures checks whether the run has reached the job's stop_after_failures limit. If so, it cancels
// the run on all machines that are still waiting to start.
func (a *applier) enforceStopAfterFailures(r *run) {
	if reason := a.s.describeReachedFailureLimit(r); reason != "" {
		a.cancelTargetsNotLaunched(r, reason)
	}
}

// describeReachedFailureLimit returns why r stops, or "" if it is below its stop_after_failures limit.
func (s *state) describeReachedFailureLimit(r *run) string {
	def := s.definitionOfRun(r)
	failed, total := r.failedAndTotalMachines(def)
	if def.Reboot != nil {
		failed += s.countMachinesLeftDown(r)
	}
	if !def.StopAfterFailures.Reached(failed, total) {
		return ""
	}
	return fmt.Sprintf("the run has stopped after failures on %d of %d machines (stop_after_failures: %s)",
		failed, total, def.StopAfterFailures)
}

// cancelTargetsNotLaunched ends the targets of r that still wait for their batch.
func (a *applier) cancelTargetsNotLaunched(r *run, reason string) {
	// No target before launchCursor is waiting.
	for ; r.launchCursor < r.numTargets(); r.launchCursor++ {
		if r.targetAt(r.launchCursor).State == model.Waiting {
			a.endTarget(r, r.launchCursor, notStartedResult(model.ReasonCanceled, reason))
		}
	}
}

// failedAndTotalMachines returns the two numbers needed to check the job's stop_after_failures setting: the number of
// failed machines in the run, and the total number of machines that take part.
func (r *run) failedAndTotalMachines(def *model.Job) (failed, total int) {
	counts := &r.Counts
	total = counts.Total() - counts.Skipped()
	if r.wasCanceledWhileWaiting() {
		return 0, total
	}
	notOK := counts.Counted() - int(counts[model.OK])

	// No unreachable machine counts if the job tolerates that many. The same holds for a catch-up run, which only runs
	// on machines that were unreachable before.
	unreachable := int(counts[model.Unreachable])
	tolerated := def.MaxUnreachable.CompareRatio(unreachable, total) <= 0
	if tolerated || r.Cause == model.CauseCatchUp {
		return notOK - unreachable, total
	}

	// Otherwise leave out only the machines that were known to be down before the first launch.
	return notOK - r.DownAtStart, total
}

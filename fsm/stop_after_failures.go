package fsm

import (
	"fmt"

	"github.com/syscollective/saltpeter"
)

// enforceStopAfterFailures ends all waiting targets of r if the run has reached the job's stop_after_failures limit.
func (a *applier) enforceStopAfterFailures(r *run) {
	def := a.s.definitionByDigest(r.Digest).job
	failed, total := r.countsForFailureLimit(def)
	if !def.StopAfter.Reached(failed, total) {
		return
	}
	reason := fmt.Sprintf("the run has stopped after failures on %d of %d machines (stop_after_failures: %s)",
		failed, total, def.StopAfter)
	for ; r.launchCursor < r.numTargets(); r.launchCursor++ {
		if r.targetAt(r.launchCursor).State == saltpeter.Waiting {
			a.endTarget(r, r.launchCursor, notStartedResult(saltpeter.ReasonCanceled, reason))
		}
	}
}

// countsForFailureLimit returns the two numbers that are checked against the job's stop_after_failures setting: how
// many of r's machines count as failed, and how many machines take part in r.
func (r *run) countsForFailureLimit(def *saltpeter.Job) (failed, total int) {
	counts := &r.Counts
	failed = counts.Counted() - int(counts[saltpeter.OK]) - r.DownAtStart
	total = counts.Total() - counts.Skipped()
	unreachable := int(counts[saltpeter.Unreachable])
	if def.Unreachable.CompareRatio(unreachable, total) <= 0 || r.Cause == saltpeter.CauseCatchUp {
		failed -= unreachable - r.DownAtStart
	}
	return failed, total
}

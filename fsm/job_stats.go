package fsm

import (
	"slices"

	"github.com/syscollective/saltpeter/internal/model"
)

// Each job stores when it last succeeded, and how long its last run took. The values remain after old runs are deleted,
// and reading them needs no search of the history. They mostly come from full runs: runs that do all of the job's work,
// unlike runs on a few named machines.
//
// A run's Counts field holds the number of its machines in each state. A retry covers only some machines, so
// CumulativeCounts adds the others, with their results from earlier attempts.

// succeededAsFullRun reports whether r succeeded and did all of its job's work.
func (s *state) succeededAsFullRun(r *run) bool {
	// r must not have skipped a busy machine (Overlapping), because an earlier run may be stuck on that machine.
	return r.State == model.RunOK && s.isFullRunOfJob(r) && r.CumulativeCounts()[model.Overlapping] == 0
}

// representativeDurationMillis returns the time from r's first launch to its end, in milliseconds. It returns 0 only if
// r does not show how long the job normally takes, for example because r was killed.
func (s *state) representativeDurationMillis(r *run) int64 {
	if r.State != model.RunOK && r.State != model.RunFailed {
		return 0
	}
	if !r.commandEndedOnAnyMachine() {
		return 0
	}

	// The run must have covered all of the job's machines.
	allAttempts := r.CumulativeCounts()
	isPartialRetry := allAttempts.Counted() > r.Counts.Counted() // Counted omits unfinished and skipped machines
	leftOutMachines := r.Counts[model.Overlapping]+r.Counts[model.Lost] > 0 || s.wasStoppedByFailureLimit(r)
	if isPartialRetry || leftOutMachines || !s.isFullRunOfJob(r) {
		return 0
	}
	return max(r.EndedMillis-r.StartedMillis, 1) // 0 would mean that there is no duration
}

// commandEndedOnAnyMachine reports whether the command has succeeded, failed or timed out on at least one of the run's
// machines.
func (r *run) commandEndedOnAnyMachine() bool {
	return r.Counts[model.OK]+r.Counts[model.Failed]+r.Counts[model.TimedOut] > 0
}

// rebuildJobStats computes each job's last success and last duration from its recent runs. It is needed when the state
// comes from an older version that did not store them, after an upgrade or a restore.
func (s *state) rebuildJobStats() {
	for _, name := range slices.All(s.jobs.Keys()) {
		j := s.mutableJob(name)
		successMillis, durationMillis := s.findLastSuccessAndDuration(j)
		j.LastSuccessMillis = max(j.LastSuccessMillis, successMillis)
		j.LastDurationMillis = durationMillis
	}
}

// findLastSuccessAndDuration returns when the job last succeeded, and how long its last full run took. A result is 0 if
// the job's recent history doesn't provide it.
func (s *state) findLastSuccessAndDuration(j *job) (successMillis, durationMillis int64) {
	// Search the recent runs, newest first. Then try the last successful run (LastOK), however old it is.
	candidates := slices.Concat([]uint64{j.LastOK}, j.recentRunNumbers())
	for _, num := range slices.Backward(candidates) {
		r, ok := s.runs.Get(num)
		if !ok {
			continue
		}

		// If a run on only some machines has started the dependent jobs (SuccessPropagated), then the job recovered
		// with it.
		recovered := r.SuccessPropagated && !s.isFullRunOfJob(r)
		if successMillis == 0 && (recovered || s.succeededAsFullRun(r)) {
			successMillis = r.EndedMillis
		}
		if durationMillis == 0 {
			durationMillis = s.representativeDurationMillis(r)
		}
		if successMillis != 0 && durationMillis != 0 {
			break
		}
	}
	return successMillis, durationMillis
}

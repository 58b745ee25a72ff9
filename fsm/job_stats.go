package fsm

import (
	"cmp"
	"slices"

	"github.com/syscollective/saltpeter"
)

// This file maintains job.LastSuccessMillis and job.LastDurationMillis. They are stored with the job, so that they
// outlive the runs that retention deletes, and so that reading them needs no search of the history.

// updateJobStats updates the time of j's last success and the duration of its last run, from the finished run r. It
// does nothing until the cluster has upgraded to Rules5.
//
// justFinished is false if r finished earlier and has changed since. recovered is true if r makes the job healthy.
func (a *applier) updateJobStats(j *job, r *run, justFinished, recovered bool) {
	// A run that is ended by a restore or recovery has an arbitrary end time.
	if !a.s.rulesActive(CodeRules5) || a.changingEpoch {
		return
	}
	if justFinished {
		j.LastDurationMillis = cmp.Or(a.s.fullRunDurationMillis(r), j.LastDurationMillis)
	}
	// A late result must not replace a newer success. A run that has just finished always does, so that a time from a
	// clock that was ahead does not stay.
	isNewest := justFinished || r.EndedMillis > j.LastSuccessMillis
	recovered = recovered && r.Counts[saltpeter.Overlapping] == 0
	succeeded := a.s.succeededAsFullRun(r) && !a.s.hasFailedSiblingCatchUp(r)
	if isNewest && (recovered || succeeded) {
		j.LastSuccessMillis = r.EndedMillis
	}
}

// succeededAsFullRun reports whether r succeeded and covered the whole job (see isFullRunOfJob). It returns false if r
// skipped a busy machine, because an earlier run may be stuck on that machine.
func (s *state) succeededAsFullRun(r *run) bool {
	return r.State == saltpeter.RunOK && s.isFullRunOfJob(r) && r.CumulativeCounts()[saltpeter.Overlapping] == 0
}

// fullRunDurationMillis returns the time from r's first launch to its end, in milliseconds and at least 1. It returns 0
// if that time says nothing about how long the job takes, because:
//
//   - r is unfinished or was killed
//   - r ran on only some of the job's machines, or lost a machine
//   - none of r's commands ran to its end or to its timeout
func (s *state) fullRunDurationMillis(r *run) int64 {
	if r.State != saltpeter.RunOK && r.State != saltpeter.RunFailed {
		return 0
	}
	commandEnded := r.Counts[saltpeter.OK]+r.Counts[saltpeter.Failed]+r.Counts[saltpeter.TimedOut] > 0
	tally := r.CumulativeCounts()
	isPartialRetry := tally.Counted() > r.Counts.Counted()
	leftOutMachines := r.Counts[saltpeter.Overlapping]+r.Counts[saltpeter.Lost] > 0 || s.wasStoppedEarly(r)
	if !commandEnded || isPartialRetry || !s.isFullRunOfJob(r) || leftOutMachines {
		return 0
	}
	return max(r.EndedMillis-r.StartedMillis, 1)
}

// rebuildJobStats computes each job's last success and last duration from its recent runs. It is called when the
// cluster upgrades to Rules5, which introduces them, and when it restores an older backup.
func (s *state) rebuildJobStats() {
	for _, name := range slices.All(s.jobs.Keys()) {
		j := s.mutableJob(name)
		successMillis, durationMillis := s.findLastSuccessAndDuration(j)
		j.LastSuccessMillis = max(j.LastSuccessMillis, successMillis)
		j.LastDurationMillis = durationMillis
	}
}

// findLastSuccessAndDuration searches j's recent runs for the time of its last success, and for the duration of its
// last full run. It returns 0 for a value that it can't find.
func (s *state) findLastSuccessAndDuration(j *job) (successMillis, durationMillis int64) {
	recent := j.Runs[max(0, len(j.Runs)-maxLookBackRuns):]
	// The last successful run is a candidate however old it is.
	for _, num := range slices.Backward(slices.Concat([]uint64{j.LastOK}, recent)) {
		r, ok := s.runs.Get(num)
		if !ok {
			continue
		}
		// A run on only some machines has Followed set if the job recovered with it.
		recovered := r.Followed && !s.isFullRunOfJob(r)
		if recovered || s.succeededAsFullRun(r) {
			successMillis = cmp.Or(successMillis, r.EndedMillis)
		}
		durationMillis = cmp.Or(durationMillis, s.fullRunDurationMillis(r))
		if successMillis != 0 && durationMillis != 0 {
			break
		}
	}
	return successMillis, durationMillis
}

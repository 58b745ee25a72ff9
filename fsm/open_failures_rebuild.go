package fsm

import (
	"cmp"
	"slices"

	"github.com/syscollective/saltpeter"
)

// rebuildOpenFailures computes each job's unresolved failures by replaying the job's recent runs.
func (s *state) rebuildOpenFailures() {
	s.openFailures = newOpenFailures()

	// Collect the names first, because mutableJob modifies s.jobs.
	var names []string
	s.jobs.Scan(func(name string, _ *job) bool {
		names = append(names, name)
		return true
	})
	for _, name := range names {
		s.rebuildFailuresOfJob(s.mutableJob(name))
	}
}

func (s *state) rebuildFailuresOfJob(j *job) {
	view := &View{s}
	if shown := view.runShownAsJobStatus(j); shown != nil {
		j.StatusRun = shown.Num
	}

	firstNum := s.firstRunForFailureRebuild(j)
	for _, num := range j.Runs {
		if num < firstNum {
			continue
		}
		if r, ok := s.runs.Get(num); ok {
			s.rebuildFailuresFromRun(r)
		}
	}

	// A missed start has no run to replay, but its alert shows that it happened.
	if j.Alert != nil && j.Alert.Kind == saltpeter.AlertMissed {
		s.recordMissedStart(j.Name)
	}

	// If failures remain, the job's status must show them.
	if newest := s.newestFailedRun(j.Name); newest != 0 {
		j.StatusRun = newest
		j.FailureStreak = max(j.FailureStreak, 1)
	}
}

// firstRunForFailureRebuild returns the run number at which to start replaying j's history, to rebuild its unresolved
// failures. It picks the older of these two runs:
//
//   - the first attempt of the job's latest success or final failure
//   - the job's oldest active run
func (s *state) firstRunForFailureRebuild(j *job) (from uint64) {
	for _, num := range slices.Backward(j.Runs) {
		r, ok := s.runs.Get(num)
		if !ok || !r.State.Final() || r.TriedAgain() {
			continue
		}
		if r.State != saltpeter.RunOK && !runFailed(r) {
			continue
		}
		from = num
		if r.Attempt != nil {
			from = cmp.Or(s.runs.runNumByID(r.Attempt.First), from)
		}
		break
	}
	s.activeRuns.Ascend(jobRunKey{job: j.Name}, func(key jobRunKey) bool {
		if key.job == j.Name {
			from = min(from, key.num)
		}
		return false
	})
	return from
}

// rebuildFailuresFromRun updates the job's unresolved per-machine failures from the results of r. The Rules3 upgrade
// introduces failure tracking, and uses this function to process the runs that already exist.
func (s *state) rebuildFailuresFromRun(r *run) {
	if r.Attempt != nil && r.Attempt.Number > 0 {
		if previous := s.runs.findByID(r.Parent); previous != nil {
			s.reassignFailuresToRetry(previous, r)
		}
	}
	for i := range r.numTargets() {
		s.updateFailuresFromTarget(r, r.targetAt(i))
	}
	if r.State.Final() {
		s.updateFailuresFromRun(r)
	}
}

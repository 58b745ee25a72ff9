package fsm

import (
	"cmp"
	"slices"

	"github.com/syscollective/saltpeter/internal/model"
)

// The state tracks the machines on which each job has failed and not succeeded since (see legacy_open_failures.go).
// That tracking began with Rules3. When a cluster activates those rules, it has runs but no recorded failures, so this
// file derives the failures from the runs. A job's Runs field lists their numbers, oldest first.

// rebuildOpenFailures recomputes the machines on which each job is still failing, by replaying the job's recent runs.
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
	if j.Alert != nil && j.Alert.Kind == model.AlertMissed {
		s.recordMissedStart(j.Name)
	}

	// If failures remain, the job's status must show them.
	if newest := s.newestFailedRun(j.Name); newest != 0 {
		j.StatusRun = newest
		j.FailureStreak = max(j.FailureStreak, 1)
	}
}

// firstRunForFailureRebuild returns the number of the oldest run that is needed to recompute where the job is still
// failing. The caller replays the job's history from that run on.
func (s *state) firstRunForFailureRebuild(j *job) (from uint64) {
	// Find the job's latest success or final failure, and start at its first attempt.
	for _, num := range slices.Backward(j.Runs) {
		r, ok := s.runs.Get(num)
		if !ok || !r.State.Final() || r.HasRetry() {
			continue
		}
		if r.State != model.RunOK && !countsAsJobFailure(r) {
			continue
		}
		from = num
		if r.Attempt != nil {
			// Attempt.First is the ID of the first attempt. If that run was deleted, start at r.
			from = cmp.Or(s.runs.runNumByID(r.Attempt.First), from)
		}
		break
	}

	// Start earlier if the job has an older run that is still active. The first entry is its oldest active run.
	s.activeRuns.Ascend(jobRunKey{job: j.Name}, func(key jobRunKey) bool {
		if key.job == j.Name {
			from = min(from, key.num)
		}
		return false
	})
	return from
}

// rebuildFailuresFromRun replays the results of r to update the open failures of r's job.
func (s *state) rebuildFailuresFromRun(r *run) {
	// A retry first takes over the failures of the previous attempt.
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

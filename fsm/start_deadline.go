package fsm

import (
	"fmt"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/text/units"
)

// A run can be held up, for example by a queue or an outage. A job's start_within setting limits how long after the
// scheduled time its machines may still start. A job can also set a splay, which delays each machine on purpose to
// spread the load. The deadline is extended by that delay.

// StartDeadline returns the latest time at which a run's machines may start, in Unix milliseconds, or 0 if there is no
// deadline. reason is the text to record for machines that miss the deadline.
func (v *View) StartDeadline(num uint64) (millis int64, reason string) {
	r, ok := v.s.runs.Get(num)
	if !ok || r.State.Final() {
		return 0, ""
	}
	millis = v.s.startDeadlineWithSplay(r)
	if millis == 0 {
		return 0, ""
	}
	return millis, v.s.describeMissedStartDeadline(r)
}

// startDeadline returns the latest time at which r's machines may start, in Unix milliseconds, or 0 if the job does not
// set start_within. For a retry, the time counts from when the first attempt was due.
func (s *state) startDeadline(r *run) int64 {
	within := s.definitionForStartDeadline(r).StartWithin
	if within <= 0 {
		return 0
	}
	return s.scheduledMillis(r) + within.Milliseconds()
}

// definitionForStartDeadline returns the version of the job whose start_within setting applies to r. A queued run uses
// the job's current definition. Any other run uses the definition that is recorded in the run.
func (s *state) definitionForStartDeadline(r *run) *model.Job {
	j, ok := s.jobs.Get(r.Job)
	isConfigured := ok && j.Active
	// Clusters that haven't activated Rules5 always use the run's own definition.
	if isConfigured && s.rulesActive(usesCurrentStartWithin) && s.blockingRun(r) != nil { // r is queued
		return s.definitionByDigest(j.Digest).job
	}
	return s.definitionOfRun(r)
}

// startDeadlineWithSplay is like startDeadline, but extends the deadline by the job's splay. The splay is a deliberate
// delay that staggers the machines. It returns 0 if there is no deadline.
func (s *state) startDeadlineWithSplay(r *run) int64 {
	millis := s.startDeadline(r)
	if millis == 0 {
		return 0
	}
	// Each batch of machines waits for the splay anew.
	splayMillis := s.definitionOfRun(r).Splay.Milliseconds()
	return millis + r.numBatchesBegun()*splayMillis
}

// numBatchesBegun returns how many of the run's batches have begun. A batch has begun even if all of its machines are
// still waiting for their start delay (splay) to pass.
func (r *run) numBatchesBegun() int64 {
	if r.Splay == nil {
		return int64(len(r.Batches))
	}

	// The leader launches each machine after its own delay, so one batch can have many entries in r.Batches. Count the
	// batches from the target index at which the current one ends.
	size := int64(max(r.BatchSize, 1))
	batches := (int64(r.Splay.BatchEnd) + size - 1) / size // rounded up
	return max(batches, 1)
}

func (s *state) describeMissedStartDeadline(r *run) string {
	within := units.FormatDuration(s.definitionForStartDeadline(r).StartWithin)

	hasDueTime := r.dueSecond() != 0 // the run was scheduled, or planned in advance
	createdTooLate := hasDueTime && r.ClaimedMillis >= s.startDeadline(r)
	// Clusters that haven't activated Rules5 have no separate text for a run that was created after its deadline.
	if createdTooLate && s.rulesActive(usesRevisedWording) {
		return fmt.Sprintf("no leader was ready to start it within %s (start_within)", within)
	}
	return fmt.Sprintf("its turn did not come within %s (start_within)", within)
}

// launchGraceMillis extends the start_within deadline, so that a last-moment launch has time to reach its machine.
const launchGraceMillis = 5000

// reasonTooLateToStart returns an explanation if the run's machines have missed their deadline for starting, for
// example because of an outage. It returns "" if there is still time.
func (s *state) reasonTooLateToStart(r *run, nowMillis int64) string {
	// Clusters that haven't activated Rules5 let a launched machine start at any time.
	if !s.rulesActive(refusesLateGrants) {
		return ""
	}

	deadline := s.startDeadlineWithSplay(r)
	if deadline == 0 || nowMillis <= deadline+launchGraceMillis {
		return ""
	}
	within := units.FormatDuration(s.definitionForStartDeadline(r).StartWithin)
	return fmt.Sprintf("the machine did not reach a leader within %s (start_within)", within)
}

package fsm

import (
	"fmt"

	"github.com/syscollective/saltpeter/internal/model"
)

// runOutcome is the outcome of a run whose targets have all ended.
type runOutcome struct {
	state   model.RunState
	ignored int    // number of unreachable machines that don't count
	text    string // summary for users, if the job has thresholds or the run is a retry
}

// decideFinalRunState returns the final state of a run whose targets have all ended. The caller must store that state.
// The function also stores the details of the outcome in r.Ignored and r.Text.
func (a *applier) decideFinalRunState(r *run) model.RunState {
	job := a.s.definitionOfRun(r)
	if a.s.usesStarts() && !r.State.Final() {
		r.UnreachableAfterFailure = a.s.countUnreachableAfterFailure(r)
	}
	outcome := r.computeOutcome(job)
	if a.s.usesStarts() && outcome.state == model.RunKilled && r.EndReason == model.ReasonReplaced {
		// The machines that the next start has killed are failures, which the job's thresholds may tolerate.
		if byCounts := r.computeOutcomeByCounts(job); byCounts.state == model.RunOK {
			outcome = byCounts
		}
	}
	r.IgnoredUnreachable = outcome.ignored
	if a.s.usesStarts() && (r.EndReason == 0 || r.EndReason == model.ReasonAlreadyFailed) {
		r.EndReason = 0 // a late result may have changed it
		if outcome.state == model.RunKilled && r.hadFailedBeforeKill(job) {
			r.EndReason = model.ReasonAlreadyFailed
		}
	}

	needsExplanation := hasThresholds(job) || r.retryNumber() > 0 || outcome.ignored > 0
	if needsExplanation && outcome.state != model.RunNoTargets {
		r.Text = outcome.text
	}
	return outcome.state
}

// countUnreachableAfterFailure returns the number of machines that r did not reach, and on which an earlier attempt's
// command has failed. The start must not contain r's own results yet.
func (s *state) countUnreachableAfterFailure(r *run) (count int) {
	j, _ := s.jobs.Get(r.Job)
	st := j.startOf(r.Num)
	for i := range r.numTargets() {
		if t := r.targetAt(i); st != nil && t.State == model.Unreachable {
			m := st.resultOn(t.machineName())
			count += boolToInt(m != nil && m.ranCommand())
		}
	}
	return count
}

// computeOutcome decides whether r has succeeded or failed. All of its targets must have ended.
func (r *run) computeOutcome(job *model.Job) runOutcome {
	wasKilled := r.KilledBy != "" && (r.Counts[model.Killed] > 0 || r.numTargets() == 0)
	if wasKilled {
		return runOutcome{state: model.RunKilled}
	}
	return r.computeOutcomeByCounts(job)
}

// computeOutcomeByCounts is like computeOutcome, but treats killed machines like other failed ones.
func (r *run) computeOutcomeByCounts(job *model.Job) runOutcome {
	if r.Counts.Counted() == 0 || r.wasCanceledWhileWaiting() { // there are no machines, or all were skipped
		return runOutcome{state: model.RunNoTargets}
	}

	// For a retry, these counts include the results of the earlier attempts.
	counts := r.CumulativeCounts()
	counted := counts.Counted() // the machines that were not skipped
	succeeded := int(counts[model.OK])
	unreachable := int(counts[model.Unreachable]) - r.UnreachableAfterFailure

	var outcome runOutcome
	switch {
	case r.Cause == model.CauseCatchUp && unreachable > 0:
		// A catch-up run starts the job late on machines that were unreachable at the scheduled time. If they are
		// unreachable again, they don't count, because the scheduled run has already counted them.
		outcome = outcomeIgnoringUnreachable(job, succeeded, unreachable, counted)
	case hasThresholds(job):
		outcome = outcomeByThresholds(job, succeeded, unreachable, counted)
	case succeeded == counted:
		outcome.state = model.RunOK
	default:
		outcome.state = model.RunFailed
	}

	if retries := r.retryNumber(); retries > 0 {
		if outcome.text == "" {
			outcome.text = fmt.Sprintf("%d of %d machines ok", succeeded, counted)
		}
		outcome.text += formatRetryCountSuffix(retries)
	}
	return outcome
}

// hadFailedBeforeKill reports whether a killed run fails even if the machines that the kill stopped count as ok.
func (r *run) hadFailedBeforeKill(job *model.Job) bool {
	if r.retryNumber() > 0 {
		return true
	}
	succeeded := int(r.Counts[model.OK])
	for i := range r.numTargets() {
		succeeded += boolToInt(r.wasStoppedByUser(r.targetAt(i)))
	}
	counted, unreachable := r.Counts.Counted(), int(r.Counts[model.Unreachable])
	return succeeded < counted && outcomeByThresholds(job, succeeded, unreachable, counted).state != model.RunOK
}

func formatRetryCountSuffix(n int) string {
	if n == 1 {
		return ", after a retry"
	}
	return fmt.Sprintf(", after %d retries", n)
}

// outcomeIgnoringUnreachable computes a run's outcome as if the job tolerated any number of unreachable machines.
func outcomeIgnoringUnreachable(job *model.Job, succeeded, unreachable, counted int) runOutcome {
	if unreachable == counted {
		return runOutcome{state: model.RunNoTargets, ignored: unreachable}
	}
	tolerant := model.Job{MaxUnreachable: model.FullShare, MinSuccess: job.MinSuccess}
	return outcomeByThresholds(&tolerant, succeeded, unreachable, counted)
}

// hasThresholds reports whether the job sets a "success" or "unreachable" threshold, which lets a run succeed even if
// some machines don't.
func hasThresholds(job *model.Job) bool { return job.MaxUnreachable != 0 || job.MinSuccess != 0 }

// outcomeByThresholds computes a run's outcome by comparing its machine counts with the job's "unreachable" and
// "success" thresholds. The "counted" argument is the number of machines in the run that were not skipped.
func outcomeByThresholds(job *model.Job, succeeded, unreachable, counted int) runOutcome {
	if unreachable == counted { // a run that reached no machine never succeeds
		return runOutcome{state: model.RunFailed, text: "no machine was reached"}
	}

	// Up to the "unreachable" threshold, unreachable machines are ignored. Above it, they all count as failed. That
	// alone doesn't fail the run, so setting the threshold never makes an outcome worse.
	outcome := runOutcome{state: model.RunOK}
	// The condition is unreachable/counted <= threshold.
	toleratesUnreachable := job.MaxUnreachable.CompareRatio(unreachable, counted) <= 0
	if toleratesUnreachable {
		outcome.ignored = unreachable
	}

	// Describe the result for users, as in "7 of 10 machines ok, 2 unreachable; 90% needed".
	if succeeded < counted {
		outcome.text = fmt.Sprintf("%d of %d machines ok", succeeded, counted)
	}
	switch {
	case outcome.ignored > 0:
		outcome.text += fmt.Sprintf(", %d unreachable (not counted)", unreachable)
	case unreachable > 0:
		outcome.text += fmt.Sprintf(", %d unreachable", unreachable)
		if job.MaxUnreachable > 0 {
			outcome.text += fmt.Sprintf(" (more than %s: counted)", job.MaxUnreachable)
		}
	}

	// The "success" threshold is the share of the remaining machines that must succeed. By default, all of them must.
	needed := job.MinSuccess
	if needed == 0 {
		needed = model.FullShare
	}
	tooFewSucceeded := needed.CompareRatio(succeeded, counted-outcome.ignored) < 0
	if tooFewSucceeded {
		outcome.state = model.RunFailed
		outcome.text += fmt.Sprintf("; %s needed", needed)
	}
	return outcome
}

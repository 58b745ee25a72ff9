package fsm

import (
	"cmp"
	"fmt"

	"github.com/syscollective/saltpeter"
)

// runOutcome is the outcome of a run whose targets have all ended.
type runOutcome struct {
	state   saltpeter.RunState
	ignored int    // number of unreachable machines that don't count
	text    string // summary for users, if the job has thresholds or the run is a retry
}

// decideFinalRunState computes the outcome of a run whose targets have all ended, and returns the run's final state.
// The caller must set that state. decideFinalRunState itself sets r.Ignored, the number of unreachable machines that
// don't count, and may set the explanation in r.Text.
func (a *applier) decideFinalRunState(r *run) saltpeter.RunState {
	job := a.s.definitionByDigest(r.Digest).job
	outcome := r.computeOutcome(job)
	r.Ignored = outcome.ignored
	if (hasThresholds(job) || r.retryNumber() > 0 || r.Ignored > 0) && outcome.state != saltpeter.RunNoTargets {
		r.Text = outcome.text
	}
	return outcome.state
}

// computeOutcome returns the outcome of r according to the job's thresholds. All targets must have ended.
func (r *run) computeOutcome(job *saltpeter.Job) runOutcome {
	tally := r.CumulativeCounts()
	counted := tally.Counted()
	succeeded := int(tally[saltpeter.OK])
	outcome := runOutcome{state: saltpeter.RunFailed}
	switch {
	case r.KilledBy != "" && (r.Counts[saltpeter.Killed] > 0 || r.numTargets() == 0):
		return runOutcome{state: saltpeter.RunKilled}
	case r.Counts.Counted() == 0:
		return runOutcome{state: saltpeter.RunNoTargets}
	case r.Cause == saltpeter.CauseCatchUp && tally[saltpeter.Unreachable] > 0:
		outcome = outcomeIgnoringUnreachable(job, succeeded, int(tally[saltpeter.Unreachable]), counted)
	case hasThresholds(job):
		outcome = outcomeByThresholds(job, succeeded, int(tally[saltpeter.Unreachable]), counted)
	case counted == succeeded:
		outcome.state = saltpeter.RunOK
	}
	if n := r.retryNumber(); n > 0 {
		outcome.text = cmp.Or(outcome.text, fmt.Sprintf("%d of %d machines ok", succeeded, counted)) +
			formatRetryCountSuffix(n)
	}
	return outcome
}

func formatRetryCountSuffix(n int) string {
	if n == 1 {
		return ", after a retry"
	}
	return fmt.Sprintf(", after %d retries", n)
}

// outcomeIgnoringUnreachable returns the outcome of a catch-up run in which some machines were unreachable again. Those
// machines don't count as failures, because the scheduled run has already counted them.
func outcomeIgnoringUnreachable(job *saltpeter.Job, succeeded, unreachable, counted int) runOutcome {
	if unreachable == counted {
		return runOutcome{state: saltpeter.RunNoTargets, ignored: unreachable}
	}
	tolerant := saltpeter.Job{Unreachable: saltpeter.FullShare, Success: job.Success}
	return outcomeByThresholds(&tolerant, succeeded, unreachable, counted)
}

// hasThresholds reports whether the job sets a "success" or "unreachable" threshold, which lets a run succeed even if
// some machines don't.
func hasThresholds(job *saltpeter.Job) bool { return job.Unreachable != 0 || job.Success != 0 }

// outcomeByThresholds computes a run's outcome from its machine counts and the job's two thresholds:
//
//   - "unreachable": up to this share, unreachable machines are ignored. If there are more, they all count as failed.
//   - "success": this share of the counted machines must succeed.
//
// Exceeding "unreachable" does not by itself fail the run, so adding that threshold never makes an outcome worse.
func outcomeByThresholds(job *saltpeter.Job, succeeded, unreachable, counted int) runOutcome {
	if unreachable == counted { // a run that reached no machine never succeeds
		return runOutcome{state: saltpeter.RunFailed, text: "no machine was reached"}
	}
	outcome := runOutcome{state: saltpeter.RunOK}
	if job.Unreachable.CompareRatio(unreachable, counted) <= 0 {
		outcome.ignored = unreachable
	}
	if succeeded < counted {
		outcome.text = fmt.Sprintf("%d of %d machines ok", succeeded, counted)
	}
	switch {
	case outcome.ignored > 0:
		outcome.text += fmt.Sprintf(", %d unreachable (not counted)", unreachable)
	case unreachable > 0:
		outcome.text += fmt.Sprintf(", %d unreachable", unreachable)
		if job.Unreachable > 0 {
			outcome.text += fmt.Sprintf(" (more than %s: counted)", job.Unreachable)
		}
	}
	needed := job.Success
	if needed == 0 {
		needed = saltpeter.FullShare
	}
	if needed.CompareRatio(succeeded, counted-outcome.ignored) < 0 {
		outcome.state = saltpeter.RunFailed
		outcome.text += fmt.Sprintf("; %s needed", needed)
	}
	return outcome
}

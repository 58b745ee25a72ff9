package fsm

import (
	"slices"

	"github.com/syscollective/saltpeter"
)

// This file derives a job's status and alert from its open failures, which open_failures.go maintains.

// updateJobHealth updates j's status, failure streak and alert from the outcome of the run r, and starts dependent
// jobs. It is used once the cluster has upgraded to Rules3.
//
//   - justFinished is true if r has just finished, and false if r's outcome or retry changed later.
//   - alreadyFailed is true if r was a failure before this change.
//   - recovered is true if r makes the job healthy.
func (a *applier) updateJobHealth(j *job, r *run, justFinished, alreadyFailed, recovered bool) {
	s := a.s
	statusRun, _ := s.runs.Get(j.StatusRun)
	event := saltpeter.Event{Run: r.ID, Ref: saltpeter.TargetRef{Run: r.Num}, Text: r.Text}
	isLastAttempt := !r.TriedAgain() // if a retry follows, the retry decides
	switch {
	case recovered:
		j.StatusRun = r.Num
		if r.State != saltpeter.RunOK && j.LastOK != 0 {
			j.StatusRun = j.LastOK
		}
		j.FailureStreak = 0
		a.clearKnownFailure(j, "")
		if j.Active {
			a.updateAlertAfterSuccess(j, r, event)
		}
		a.cancelJobRetries(j.Name, nothingToRetryText)
	case isLastAttempt && s.hasConfirmedFailure(j.Name, 0):
		if newest := s.newestFailedRun(j.Name); newest != 0 {
			j.StatusRun = newest
		}
		if j.Active && s.hasConfirmedFailure(j.Name, r.Num) {
			a.recordFailureAndAlert(j, r, alreadyFailed, event)
			a.triggerOnFailureJobsOnce(r)
		}
	case isLastAttempt:
		// The job has no confirmed failure, but r is not a recovery either.
		isNewWholeRun := justFinished && s.isFullRunOfJob(r)
		improvesStatus := statusRun == nil || (r.State == saltpeter.RunOK && statusRun.State != saltpeter.RunOK)
		if isNewWholeRun || improvesStatus {
			j.StatusRun = r.Num
		}
		canEndAlert := j.Alert == nil || (j.Alert.Kind == saltpeter.AlertLate && s.inSameRetryChain(r, j.Alert.Run))
		// A success on only some machines can still raise or end an alert about lateness.
		if j.Active && canEndAlert && r.State == saltpeter.RunOK {
			a.updateAlertAfterSuccess(j, r, event)
		}
	}
	if newer, ok := s.runs.Get(j.LastOK); ok && s.rulesActive(CodeRules5) && newer.Num > r.Num && newer.Followed {
		recovered = false // the newer run has cleared r's failures and started the dependent jobs
	}
	a.updateJobStats(j, r, justFinished, recovered)
	isDecisive := justFinished || j.Runs[len(j.Runs)-1] == r.Num
	// A success of the whole job starts the dependent jobs even if other failures are open by now.
	wholeJobSucceeded := isDecisive && r.State == saltpeter.RunOK && s.isFullRunOfJob(r) && !r.TriedAgain()
	if recovered || (wholeJobSucceeded && !s.hasFailedSiblingCatchUp(r)) {
		a.triggerOnSuccessJobs(r)
	}
}

// hasRecovered reports whether the finished run r makes j healthy. For that, r must have succeeded at least in part,
// and all failures that counted against j must be resolved.
func (a *applier) hasRecovered(j *job, r *run) bool {
	tally := r.CumulativeCounts()
	// A partly failed run counts too, because other runs may have cleared its failures.
	succeeded := r.State == saltpeter.RunOK || (r.State == saltpeter.RunFailed && tally[saltpeter.OK] > 0)
	return succeeded && !a.changingEpoch && !r.TriedAgain() && !a.s.hasConfirmedFailure(j.Name, 0)
}

// isFailingOrAwaitingRetry reports whether j is failing, or has a run with a scheduled retry.
func (s *state) isFailingOrAwaitingRetry(j *job) bool {
	return j.FailureStreak > 0 || len(s.runsAwaitingRetry(j.Name)) > 0
}

// hasUnresolvedFullRunFailure reports whether j has yet to recover from a failure of its newest full run. The job has
// recovered once a later run succeeds and triggers the dependent jobs. Before the Rules5 upgrade, the result is always
// false.
func (s *state) hasUnresolvedFullRunFailure(j *job) bool {
	// Checking j.FailureStreak would not be enough: it misses a failure that a manual run has taken over.
	if !s.rulesActive(CodeRules5) {
		return false
	}
	for _, num := range slices.Backward(j.Runs[max(0, len(j.Runs)-maxLookBackRuns):]) {
		r, _ := s.runs.Get(num)
		if r.Followed || s.isFullRunOfJob(r) {
			// An ok retry has started no jobs if a catch-up run had failed (see hasFailedSiblingCatchUp).
			mayAwaitCatchUp := r.State == saltpeter.RunOK && r.retryNumber() > 0 && j.CatchUp != nil
			return !r.Followed && (runFailed(r) || mayAwaitCatchUp)
		}
	}
	return false
}

package fsm

import (
	"slices"

	"github.com/syscollective/saltpeter/internal/model"
)

// Before Rules6, a job is failing while it has a confirmed failure: a machine that failed in a failed run, and has not
// succeeded since (see legacy_open_failures.go). This file turns that into the job's status, which is the run that job
// listings show, and into its alert. It also starts the dependent jobs.
//
// A full run is a run that does all of its job's work, unlike a run on a few named machines. A catch-up run starts
// the job late on machines that were unreachable in a scheduled run. It is a sibling of that run's retries.
//
// A job that was removed from the configuration keeps its state, with Active false. Its alert is not updated here.

// outcomeChange describes how the outcome of a run has just changed.
type outcomeChange struct {
	// justFinished is true if the run has just finished. It is false if the run finished earlier, and has now received
	// a late result or a kill, or has lost its retry.
	justFinished bool
	// alreadyFailed is true if the run counted as a failure before this change.
	alreadyFailed bool
	// recovered is true if the run makes its job healthy.
	recovered bool
}

// updateJobHealth updates j's status, alert and statistics from the outcome of the run r. It also starts the jobs that
// depend on j's success or failure.
func (a *applier) updateJobHealth(j *job, r *run, change outcomeChange) {
	s := a.s
	event := model.Event{Run: r.ID, Ref: model.TargetRef{Run: r.Num}, Text: r.Text}
	isLastAttempt := !r.HasRetry() // if a retry is scheduled or has started, the retry decides
	switch {
	case change.recovered:
		a.markJobHealthy(j, r, event)
	case isLastAttempt && s.hasConfirmedFailure(j.Name, anyRun):
		a.markJobFailing(j, r, change, event)
	case isLastAttempt:
		a.updateStatusWithoutRecovery(j, r, change, event)
	}

	// The recovery may already belong to a newer run. The statistics and the dependent jobs must not get it twice.
	if s.isSupersededByNewerSuccess(j, r) {
		change.recovered = false
	}
	a.updateJobStats(j, r, change)

	// A successful full run starts the dependent jobs even if other failures are open by now. After a late change, that
	// holds only for the job's newest run.
	isCurrent := change.justFinished || j.isNewestRun(r)
	fullRunSucceeded := isCurrent && r.State == model.RunOK && s.isFullRunOfJob(r) && !r.HasRetry()
	// A retry's success is not enough if a catch-up run failed, because the retry left out those machines.
	if change.recovered || (fullRunSucceeded && !s.hasFailedSiblingCatchUp(r)) {
		a.triggerOnSuccessJobs(r)
	}
}

// isSupersededByNewerSuccess reports whether a successful run newer than r has already triggered the jobs that depend
// on j.
func (s *state) isSupersededByNewerSuccess(j *job, r *run) bool {
	lastOK, found := s.runs.Get(j.LastOK)
	if !found {
		return false
	}
	startedDependents := lastOK.SuccessPropagated
	// Clusters that haven't activated Rules5 don't check this.
	return lastOK.Num > r.Num && startedDependents && s.rulesActive(CodeRules5)
}

// markJobHealthy records that a job is no longer failing, now that the run r has finished. It updates the job's alert
// and cancels the job's retries.
func (a *applier) markJobHealthy(j *job, r *run, event model.Event) {
	j.StatusRun = r.Num
	// r may have failed on machines that other runs have fixed since. Show the last success then.
	if r.State != model.RunOK && j.LastOK != 0 {
		j.StatusRun = j.LastOK
	}

	j.FailureStreak = 0
	const noActor = ""
	a.clearKnownFailure(j, noActor) // a user may have marked the failure as known
	if j.Active {
		a.updateAlertAfterSuccess(j, r, event)
	}
	a.cancelJobRetries(j.Name, nothingToRetryText)
}

// markJobFailing updates the job's status to reflect its newest failed run. If r is one of the reasons that the job is
// failing, it also raises an alert and triggers the on-failure jobs.
func (a *applier) markJobFailing(j *job, r *run, change outcomeChange, event model.Event) {
	if newest := a.s.newestFailedRun(j.Name); newest != 0 {
		j.StatusRun = newest
	}
	if j.Active && a.s.hasConfirmedFailure(j.Name, r.Num) {
		a.recordFailureAndAlert(j, r, change.alreadyFailed, event)
		a.triggerOnFailureJobsOnce(r)
	}
}

// updateStatusWithoutRecovery updates a job's status after a run that counts as neither a failure nor a recovery. An
// example is a successful run on a few machines of a job that was already healthy.
func (a *applier) updateStatusWithoutRecovery(j *job, r *run, change outcomeChange, event model.Event) {
	s := a.s
	succeeded := r.State == model.RunOK

	statusRun, _ := s.runs.Get(j.StatusRun)
	isNewFullRun := change.justFinished && s.isFullRunOfJob(r)
	improvesStatus := statusRun == nil || (succeeded && statusRun.State != model.RunOK)
	if isNewFullRun || improvesStatus {
		j.StatusRun = r.Num
	}

	// A success on only some machines can still raise or end an alert about its own lateness.
	hasOwnLateAlert := j.Alert != nil && j.Alert.Kind == model.AlertLate && s.inSameRetryChain(r, j.Alert.Run)
	mayChangeAlert := j.Alert == nil || hasOwnLateAlert
	if j.Active && succeeded && mayChangeAlert {
		a.updateAlertAfterSuccess(j, r, event)
	}
}

// hasRecovered reports whether the job is healthy now that the given run has finished. The job is healthy if the run
// succeeded at least in part, and no machine still counts as failing.
func (a *applier) hasRecovered(j *job, r *run) bool {
	// A run that a restore of the cluster (a change of epoch) ends proves nothing. If r has a retry, the retry decides.
	if a.changingEpoch || r.HasRetry() {
		return false
	}

	// A partly failed run counts too, because other runs may have cleared its failures.
	counts := r.CumulativeCounts()
	partlySucceeded := r.State == model.RunFailed && counts[model.OK] > 0
	succeeded := r.State == model.RunOK || partlySucceeded
	return succeeded && !a.s.hasConfirmedFailure(j.Name, anyRun)
}

// isFailingOrAwaitingRetry reports whether j is failing, or has a run with a scheduled retry.
func (s *state) isFailingOrAwaitingRetry(j *job) bool {
	return j.FailureStreak > 0 || len(s.runsAwaitingRetry(j.Name)) > 0
}

// hasUnresolvedFullRunFailure reports whether the job has yet to recover from a failure of its last full run. A full
// run does all of the job's work, unlike a run on a few hand-picked machines.
func (s *state) hasUnresolvedFullRunFailure(j *job) bool {
	// Clusters that haven't activated Rules5 rely on j.FailureStreak, which misses a failure that a manual run has
	// taken over.
	if !s.rulesActive(CodeRules5) {
		return false
	}

	for _, num := range slices.Backward(j.recentRunNumbers()) {
		r, _ := s.runs.Get(num)
		if r.SuccessPropagated {
			return false // r has started the dependent jobs, so the job has recovered
		}
		if s.isFullRunOfJob(r) {
			// A successful retry may have left out a machine that failed in a catch-up run. The job is then still
			// failing. j.CatchUp is nil unless the job has waited for unreachable machines.
			mayAwaitCatchUp := r.State == model.RunOK && r.retryNumber() > 0 && j.CatchUp != nil
			return countsAsJobFailure(r) || mayAwaitCatchUp
		}
	}
	return false
}

// countsAsRecovery reports whether a run that has just finished shows that its job is healthy. The result can be true
// even if the job was not failing before.
func (a *applier) countsAsRecovery(j *job, r *run) bool {
	succeededWithNoFailureLeft := a.hasRecovered(j, r)
	if !succeededWithNoFailureLeft {
		return false
	}
	// A run on only some machines counts only if there was a failure to recover from.
	return a.s.isFullRunOfJob(r) || a.s.isFailingOrAwaitingRetry(j) || a.s.hasUnresolvedFullRunFailure(j)
}

// updateJobStats uses the finished run r to update two values of j: the time of its last success, and the duration of
// its last run.
func (a *applier) updateJobStats(j *job, r *run, change outcomeChange) {
	// Clusters that haven't activated Rules5 don't store these values.
	if !a.s.rulesActive(CodeRules5) {
		return
	}
	// A run that is ended by a restore or recovery has an arbitrary end time.
	if a.changingEpoch {
		return
	}

	if change.justFinished {
		if duration := a.s.representativeDurationMillis(r); duration != 0 {
			j.LastDurationMillis = duration
		}
	}

	// A late result must not replace a newer success. But a run that has just finished always replaces the stored time,
	// because that time may come from a clock that was ahead.
	isNewest := change.justFinished || r.EndedMillis > j.LastSuccessMillis
	skippedBusyMachine := r.Counts[model.Overlapping] > 0
	// Even a run on only some machines counts as a success if it has made the job healthy (change.recovered).
	recovered := change.recovered && !skippedBusyMachine
	succeeded := a.s.succeededAsFullRun(r) && !a.s.hasFailedSiblingCatchUp(r)
	if isNewest && (recovered || succeeded) {
		j.LastSuccessMillis = r.EndedMillis
	}
}

// triggerOnSuccessJobs starts the jobs that are configured to run after r's job succeeds. It does so at most once per
// run. The caller decides whether r counts as a success.
func (a *applier) triggerOnSuccessJobs(r *run) {
	dependents := a.s.dependents.onSuccess[r.Job]

	// Clusters that haven't activated Rules3 also require that r succeeded on the whole job. They don't accept a run
	// that only fixed the job's remaining failures.
	if !a.s.rulesActive(CodeRules3) {
		// A run covers the whole job if it is not limited to certain machines, or if it retries such a run.
		wholeJob := len(r.Machines) == 0 || (r.Attempt != nil && r.Attempt.OriginalCoveredAll)
		succeeded := r.State == model.RunOK && wholeJob && !r.HasRetry()
		if !succeeded || len(dependents) == 0 {
			return
		}
	}

	// r.Followed records that r has already triggered its dependent jobs. Runs that are ended by a restore or recovery
	// (a change of epoch) trigger nothing.
	if r.SuccessPropagated || a.changingEpoch {
		return
	}
	r.SuccessPropagated = true
	a.startJobsAfterSuccess(r)
}

// finishRunLegacy judges the job j, which may be nil, after its run r has finished.
func (a *applier) finishRunLegacy(j *job, r *run) {
	recovered := j != nil && a.countsAsRecovery(j, r)
	event := a.announceFinishedRun(r)

	// Clusters that haven't activated Rules3 don't track failures per machine, and judge the job by this run alone.
	if !a.s.rulesActive(CodeRules3) || j == nil {
		a.emitRunEvent(r, event)
		a.clearKnownFailureIfOK(r)
		const alreadyFailed = false
		a.updateJobAlertLegacy(r, alreadyFailed)
		a.triggerOnSuccessJobs(r)
		return
	}

	// Success says whether the job as a whole counts as successful after this run.
	event.Success = "no"
	if recovered {
		event.Success = "yes"
	}
	a.emitRunEvent(r, event)
	a.updateJobHealth(j, r, outcomeChange{justFinished: true, recovered: recovered})
}

// updateJobAfterCanceledRetryLegacy updates the job's status and alert, now that the failure of r is final.
func (a *applier) updateJobAfterCanceledRetryLegacy(r *run) {
	j := a.s.mutableJob(r.Job)
	if j != nil && a.s.rulesActive(CodeRules3) {
		a.updateJobHealth(j, r, outcomeChange{justFinished: false})
		return
	}
	// Clusters that haven't activated the rules version Rules3 update only the alert.
	const alreadyFailed = false
	a.updateJobAlertLegacy(r, alreadyFailed)
}

// recomputeOutcomeLegacy is recomputeOutcome before Rules6.
func (a *applier) recomputeOutcomeLegacy(r *run) {
	// Clusters that haven't activated Rules3 don't track failures per machine, and judge the job by this run alone.
	tracksFailures := a.s.rulesActive(CodeRules3)
	alreadyFailed := countsAsJobFailure(r)
	if tracksFailures {
		alreadyFailed = a.s.hasConfirmedFailure(r.Job, r.Num)
	}

	r.State = a.decideFinalRunState(r) // also updates r.Text and r.Ignored
	j := a.s.mutableJob(r.Job)
	if j != nil {
		j.recordLatestOutcome(r)
	}
	a.s.updateFailuresFromRun(r)

	// Check this first, because canceling the retry can change the answer.
	wasFailing := j != nil && a.s.isFailingOrAwaitingRetry(j)
	if r.State == model.RunOK && r.awaitsRetry() {
		a.cancelRetry(r, a.s.wordingForClusterVersion(lateSuccessText))
	}

	if !tracksFailures || j == nil {
		a.clearKnownFailureIfOK(r)
		a.updateJobAlertLegacy(r, alreadyFailed)
		if j != nil && j.isNewestRun(r) { // otherwise a newer run decides
			a.triggerOnSuccessJobs(r)
		}
		return
	}

	recovered := wasFailing && a.hasRecovered(j, r)
	a.updateJobHealth(j, r, outcomeChange{alreadyFailed: alreadyFailed, recovered: recovered})
}

// isNewestRun reports whether r is the last run that j has created. j must have at least one run.
func (j *job) isNewestRun(r *run) bool { return j.Runs[len(j.Runs)-1] == r.Num }

// countsAsJobFailure is like FailsJob, but includes a run on named machines that matched none.
func countsAsJobFailure(r *run) bool { return r.FailsJob() || r.MatchedNoMachine() }

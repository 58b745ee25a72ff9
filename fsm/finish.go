package fsm

import (
	"cmp"

	"github.com/syscollective/saltpeter"
)

// finishRunIfDone finishes r if all of its targets have ended. Otherwise it wakes any batches and queued runs that can
// now proceed. It must be called after ending targets of r.
func (a *applier) finishRunIfDone(r *run) {
	if r.State != saltpeter.RunRunning {
		return
	}
	if r.Counts.Unfinished() == 0 {
		a.finishRun(r, a.decideFinalRunState(r))
		return
	}
	a.releaseTargetsPastSplayDelay(r)
	a.wakeQueuedRuns(r)
}

// finishRun puts r into a final state. It then plans a retry, updates the job's health, and starts dependent jobs and
// queued runs.
func (a *applier) finishRun(r *run, state saltpeter.RunState) {
	s := a.s
	// Drop the machine index. Lookups in finished runs are rare, and the maps for a million targets would take 31 MiB.
	r.State = state
	r.draft = nil
	r.byMachine = nil
	r.Splay, r.ReplaceAttempt = nil, ""
	r.EndedMillis = a.env.Millis
	s.unfinished.Delete(r.Num)
	s.trackActiveRun(r)
	s.runs.indexFinishedRun(r)
	s.updateAssumedResultIndex(r)
	s.updateFleetResourceQueues(r)
	if r.numTargets() > 0 {
		a.wakePerMachineResourceQueues(r, "")
	} else {
		s.emptyRuns++
	}
	defer a.releaseQueuedRuns(r)
	j := s.mutableJob(r.Job)
	recovered := false
	if j != nil {
		if !r.isActive() {
			j.ActiveRuns--
		}
		if !s.rulesActive(CodeRules3) {
			j.StatusRun = r.Num
		}
		s.updateFailuresFromRun(r)
		j.recordLatestOutcome(r)
		a.scheduleRetry(j, r)
		a.recordNoRetryReason(j, r)
		a.updateCatchUpMachines(j, r)
		if r.awaitsRetry() && s.isFullRunOfJob(r) {
			s.forgetDependencySuccess(j.Name)
		}
		if a.hasRecovered(j, r) {
			// A run on only some machines counts as a recovery only if there was a failure to recover from.
			recovered = s.isFullRunOfJob(r) || s.isFailingOrAwaitingRetry(j) || s.hasUnresolvedFullRunFailure(j)
		}
	}
	if state == saltpeter.RunNoTargets {
		r.Text = cmp.Or(r.Text, s.describeWhyNoMachineRan(r))
		a.emitRunEvent(r, saltpeter.Event{Type: saltpeter.EventNoTargets, Text: r.Text})
	}
	a.markRunChanged(r.Num)
	a.emitRunOutputEvent(r)
	a.notifyIfPlannedRunSkippedMachines(r)
	tally := r.CumulativeCounts()
	event := saltpeter.Event{Type: saltpeter.EventRunFinished, State: state.String(), Text: r.Text,
		Code: boolToInt(state != saltpeter.RunOK), OK: int(tally[saltpeter.OK]), Counted: tally.Counted() - r.Ignored}
	if r.awaitsRetry() {
		event.RetryMillis = r.Attempt.RetryMillis
	}
	if s.rulesActive(CodeRules3) && j != nil {
		event.Success = "no"
		if recovered {
			event.Success = "yes"
		}
		a.emitRunEvent(r, event)
		a.updateJobHealth(j, r, true, false, recovered)
		return
	}
	a.emitRunEvent(r, event)
	a.clearKnownFailureIfOK(r)
	a.updateJobAlertLegacy(r, false)
	a.triggerOnSuccessJobs(r)
}

func (s *state) describeWhyNoMachineRan(r *run) string {
	allUnmatched := r.Counts[saltpeter.Unmatched] == r.numTargets()
	pickedMachines := r.Selected > 0 && s.targetLimit(r, s.definitionByDigest(r.Digest).job) > 0
	switch {
	case r.numTargets() == 0:
		return "no machine matched"
	case allUnmatched && r.Selected == 0 && s.rulesActive(CodeRules5):
		return "the job's targets no longer match its machines"
	case allUnmatched:
		return s.wordingForClusterVersion(noneMatchedOwnDataText)
	case r.Counts[saltpeter.Unreachable] > 0:
		return "the machines to catch up on were unreachable again"
	case r.Counts[saltpeter.Unmatched] > 0:
		return "no machine that matched could take part"
	case r.Counts[saltpeter.InMaintenance] == 0:
		return "the job still runs on every machine that matched"
	case pickedMachines && s.rulesActive(CodeRules5):
		return "every machine that was picked has entered maintenance"
	case r.Counts[saltpeter.Overlapping] > 0:
		return "every machine that matched is under maintenance, or the job still runs there"
	default:
		return "every machine that matched is under maintenance"
	}
}

// recomputeOutcome updates the outcome of a finished run after a late result or a late kill.
func (a *applier) recomputeOutcome(r *run) {
	alreadyFailed := runFailed(r)
	if a.s.rulesActive(CodeRules3) {
		alreadyFailed = a.s.hasConfirmedFailure(r.Job, r.Num)
	}
	r.State = a.decideFinalRunState(r)
	j := a.s.mutableJob(r.Job)
	if j != nil {
		j.recordLatestOutcome(r)
	}
	a.s.updateFailuresFromRun(r)
	wasFailing := j != nil && a.s.isFailingOrAwaitingRetry(j)
	if r.State == saltpeter.RunOK && r.awaitsRetry() {
		a.cancelRetry(r, a.s.wordingForClusterVersion(lateSuccessText))
	}
	if a.s.rulesActive(CodeRules3) && j != nil {
		a.updateJobHealth(j, r, false, alreadyFailed, wasFailing && a.hasRecovered(j, r))
		return
	}
	a.clearKnownFailureIfOK(r)
	a.updateJobAlertLegacy(r, alreadyFailed)
	if j != nil && j.Runs[len(j.Runs)-1] == r.Num { // otherwise a newer run decides
		a.triggerOnSuccessJobs(r)
	}
}

// recordLatestOutcome records r as the job's newest success or newest failure, unless the job has a newer one.
// Retention deletes those two runs last.
func (j *job) recordLatestOutcome(r *run) {
	switch {
	case r.State == saltpeter.RunOK:
		j.LastOK = max(j.LastOK, r.Num)
		if j.LastFail == r.Num {
			j.LastFail = 0
		}
	default:
		j.LastFail = max(j.LastFail, r.Num)
		if j.LastOK == r.Num {
			j.LastOK = 0
		}
	}
}

func boolToInt(b bool) int {
	if b {
		return 1
	}
	return 0
}

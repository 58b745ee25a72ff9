package fsm

import (
	"cmp"

	"github.com/syscollective/saltpeter/internal/model"
)

// A run finishes when all of its targets have ended. That decides the run's outcome, and whether it is retried. A
// machine that was assumed lost can still report its result afterwards, and the outcome is then computed again. What
// follows for the job is decided in settle.go.

// finishRunIfDone finishes r if all of its targets have ended. Call it after ending any of r's targets.
func (a *applier) finishRunIfDone(r *run) {
	if r.State != model.RunRunning {
		return
	}
	if r.Counts.Unfinished() == 0 {
		a.finishRun(r, a.decideFinalRunState(r))
		return
	}

	// The run continues, but its next batch or a queued run may have been waiting for the targets that ended.
	a.releaseTargetsPastSplayDelay(r)
	a.wakeQueuedRuns(r)
}

// finishRun puts r into a final state. It then records the results in its start, plans a retry, and starts queued runs.
func (a *applier) finishRun(r *run, state model.RunState) {
	s := a.s
	a.markRunFinished(r, state)
	defer a.releaseQueuedRuns(r) // the last step on both return paths

	j := s.mutableJob(r.Job) // nil if there is no such job
	if j != nil {
		a.updateJobAfterRun(j, r)
	}
	if !s.usesStarts() {
		a.finishRunLegacy(j, r)
		return
	}
	r.SaltStateLines = nil // the start has them now
	event := a.announceFinishedRun(r)
	event.Success = model.SuccessDecidedLater
	a.emitRunEvent(r, event)
}

// announceFinishedRun emits the events that precede the one about r's end, and returns that one.
func (a *applier) announceFinishedRun(r *run) model.Event {
	if r.State == model.RunNoTargets {
		r.Text = cmp.Or(r.Text, a.s.describeWhyNoMachineRan(r))
		a.emitRunEvent(r, model.Event{Type: model.EventNoTargets, Text: r.Text})
	}
	a.markRunChanged(r.Num)
	a.emitRunOutputEvent(r)
	a.notifyIfPlannedRunSkippedMachines(r)
	return newRunFinishedEvent(r, r.State)
}

// markRunFinished sets r's final state and end time, and updates the indexes and resource queues that refer to r.
func (a *applier) markRunFinished(r *run, state model.RunState) {
	r.EndedMillis = a.env.Millis
	if r.State == model.RunRunning && a.s.usesReportedDurations() {
		r.EndedMillis = min(r.EndedMillis, r.lastTargetEndMillis()) // the results may have had to wait
	}
	r.State = state

	// Drop the data that only an unfinished run needs.
	r.draft = nil
	r.Splay = nil
	r.ReplaceAttempt = ""
	r.byMachine = nil // lookups in finished runs are rare, and these maps take 31 MiB per million targets

	s := a.s
	s.unfinished.Delete(r.Num)
	s.updateActiveRunIndex(r)
	s.runs.indexFinishedRun(r)
	s.updateAssumedResultIndex(r)
	s.updateFleetResourceQueues(r)
	if r.numTargets() > 0 {
		const allMachines = ""
		a.wakePerMachineResourceQueues(r, allMachines)
	} else {
		s.emptyRuns++ // the history_targets limit counts such a run as one target
	}
}

func (r *run) lastTargetEndMillis() int64 {
	last := r.ClaimedMillis
	for i := range r.numTargets() {
		last = max(last, r.targetAt(i).EndedMillis)
	}
	return last
}

// updateJobAfterRun records the outcome of a finished run in the run's job. It also plans any follow-up runs, to retry
// failed machines or to catch up on unreachable ones.
func (a *applier) updateJobAfterRun(j *job, r *run) {
	s := a.s
	// A finished run stays active while a lost machine that has reconnected still runs the command.
	if !r.isActive() {
		j.ActiveRuns--
	}
	// Clusters that haven't activated Rules3 show the run that finished last as the job's status.
	if !s.rulesActive(choosesStatusRun) {
		j.StatusRun = r.Num
	}
	if s.usesStarts() {
		a.recordFinishedAttempt(j, r)
	} else {
		s.updateFailuresFromRun(r)
	}
	j.recordLatestOutcome(r)

	a.scheduleRetry(j, r)
	a.recordNoRetryReason(j, r)
	a.updateCatchUpMachines(j, r)
	if r.awaitsRetry() && s.isFullRunOfJob(r) {
		s.forgetDependencySuccess(j.Name)
	}
}

func newRunFinishedEvent(r *run, state model.RunState) model.Event {
	counts := r.CumulativeCounts()
	event := model.Event{
		Type:    model.EventRunFinished,
		State:   state.String(),
		Text:    r.Text,
		Code:    boolToInt(state != model.RunOK),
		OKCount: int(counts[model.OK]),
		Counted: counts.Counted() - r.IgnoredUnreachable,
	}
	if r.awaitsRetry() {
		event.RetryMillis = r.Attempt.RetryMillis
	}
	return event
}

// describeWhyNoMachineRan returns a message for users that explains why r's command did not run on any machine.
func (s *state) describeWhyNoMachineRan(r *run) string {
	allUnmatched := r.Counts[model.Unmatched] == r.numTargets()
	// Selected is the number of machines that were picked to run the command. A limit comes from number_of_targets.
	pickedWithLimit := r.Selected > 0 && s.targetLimit(r, s.definitionOfRun(r)) > 0

	switch {
	case r.numTargets() == 0:
		return "no machine matched"
	case allUnmatched && r.Selected == 0 && s.rulesActive(usesRevisedWording):
		return "the job's targets no longer match its machines"
	case allUnmatched:
		return s.wordingForClusterVersion(noneMatchedOwnDataText)
	case r.Counts[model.Unreachable] > 0:
		return "the machines to catch up on were unreachable again"
	case r.Counts[model.Unmatched] > 0:
		return "no machine that matched could take part"
	case r.Counts[model.InMaintenance] == 0: // overlap is the only other reason to skip a machine
		return "the job still runs on every machine that matched"
	case pickedWithLimit && s.rulesActive(usesRevisedWording):
		return "every machine that was picked has entered maintenance"
	case r.Counts[model.Overlapping] > 0:
		return "every machine that matched is under maintenance, or the job still runs there"
	default:
		return "every machine that matched is under maintenance"
	}
}

// recomputeOutcome updates the outcome of the finished run r, after a result or a kill request has arrived late.
func (a *applier) recomputeOutcome(r *run) {
	if !a.s.usesStarts() {
		a.recomputeOutcomeLegacy(r)
		return
	}
	r.State = a.decideFinalRunState(r) // also updates r.Text and r.Ignored
	if r.State == model.RunOK && r.awaitsRetry() {
		a.cancelRetry(r, lateSuccessText.current)
	}
	if j := a.s.mutableJob(r.Job); j != nil {
		j.recordLatestOutcome(r)
		a.markJobChanged(j, r)
		// If a newer start has taken its place, a success triggers nothing any more. It is still a success.
		if j.startOf(r.Num) == nil && a.s.succeededAsFullRun(r) {
			j.LastSuccessMillis = max(j.LastSuccessMillis, r.EndedMillis)
		}
	}
}

// recordLatestOutcome records r as the job's newest success or newest failure, unless the job has a newer one. These
// two runs are the last to be deleted when the job's history is trimmed.
func (j *job) recordLatestOutcome(r *run) {
	// A late result can change r's outcome, so r may have been recorded as the opposite before.
	if r.State == model.RunOK {
		j.LastOK = max(j.LastOK, r.Num)
		if j.LastFail == r.Num {
			j.LastFail = 0
		}
	} else {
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

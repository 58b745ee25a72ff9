package fsm

import (
	"slices"

	"github.com/syscollective/saltpeter/internal/model"
)

// Commands only record facts about starts, and mark their jobs as changed. After each command, settle decides what
// follows for those jobs: which problems are open, and which other jobs start.

// changedJob is a job that must be settled after the current command.
type changedJob struct {
	name string
	// run is the number of the run that changed, or 0 if something else did.
	run uint64
}

// markJobChanged has j settled after the current command. r is the run that changed, or nil.
func (a *applier) markJobChanged(j *job, r *run) {
	changed := changedJob{name: j.Name}
	if r != nil {
		changed.run = r.Num
	}
	if n := len(a.changedJobs); n == 0 || a.changedJobs[n-1] != changed {
		a.changedJobs = append(a.changedJobs, changed)
	}
}

// settleChangedJobs settles the marked jobs, including those that are marked along the way.
func (a *applier) settleChangedJobs() {
	for len(a.changedJobs) > 0 {
		changed := a.changedJobs[0]
		a.changedJobs = a.changedJobs[1:]
		if j := a.s.mutableJob(changed.name); j != nil {
			a.settle(j, changed.run)
		}
	}
}

// trigger is the success or failure of a start, which other jobs may depend on.
type trigger struct {
	run       uint64 // the run that decided it
	succeeded bool
}

// settle updates j's problems, status and dependent jobs from its starts. changedRun is the number of the run
// that made this necessary, or 0.
func (a *applier) settle(j *job, changedRun uint64) {
	if !j.Active {
		a.cancelJobRetries(j.Name, jobRemovedText.current)
	}

	j.unshareStarts()
	var triggers []trigger
	for i := range j.Starts {
		triggers = append(triggers, a.settleStart(j, &j.Starts[i], changedRun)...)
	}
	j.Starts = slices.DeleteFunc(j.Starts, func(st start) bool { return !a.needsStart(j, &st) })
	j.pruneNewerResults()
	a.s.pruneBlockers(j)

	a.settleProblems(j)
	a.s.updateStatusRun(j)
	for _, t := range triggers {
		a.fireTrigger(j, t)
	}
}

// settleStart applies the effects of a start's outcome, unless an attempt is unfinished or a retry is still needed.
func (a *applier) settleStart(j *job, st *start, changedRun uint64) (triggers []trigger) {
	if st.Running || (st.HasSucceeded && !st.Open) {
		return nil
	}
	last, ok := a.s.runs.Get(st.lastAttempt())
	if !ok {
		return nil
	}
	outcome := j.outcomeOf(st, a.s.definitionOfRun(last))
	if last.awaitsRetry() {
		st.Open = true
		if outcome.failed {
			return nil
		}
		a.cancelRetry(a.s.mutableRun(last.Num), nothingToRetryText)
		last, _ = a.s.runs.Get(last.Num)
	}

	// A repair is credited to the run that made it.
	decidingRun := last
	if repair, ok := a.s.runs.Get(changedRun); ok && repair.State.Final() && (outcome.repaired || !st.Open) {
		decidingRun = repair
	}

	// A newer whole start has triggers of its own, so nothing completes an older one afterwards.
	isObsolete := st.Superseded && (outcome.repaired || !st.Open)
	if st.Open {
		st.Open = false
		a.s.showStartAsStatus(j, st, last)
		a.settleLateness(j, st, last, &outcome)
		defer j.stopAwaitingStart(st, last) // after a success has ended them, while they are still held back
		if outcome.failed && a.recordFailedStart(j, st, last, &outcome) {
			triggers = append(triggers, trigger{run: last.Num})
		}
	}
	isNewSuccess := outcome.succeeded && !st.HasSucceeded && !isObsolete
	if isNewSuccess && a.recordSuccessfulStart(j, st, decidingRun, &outcome) {
		triggers = append(triggers, trigger{run: decidingRun.Num, succeeded: true})
	}
	return triggers
}

// recordFailedStart opens the problems of a start that has failed. It reports whether to start the after_failure jobs.
func (a *applier) recordFailedStart(j *job, st *start, last *run, outcome *startOutcome) (isFirstFailure bool) {
	a.openFailuresOfStart(j, st, last, outcome)
	if st.HasFailed {
		return false
	}
	j.FailureStreak += boolToInt(!st.isCountedAsFailed())
	st.HasFailed = true

	// Catching up belongs to the scheduled start, which triggers at most once.
	if scheduled := j.startOf(st.CatchesUp); scheduled != nil {
		if scheduled.HasFailed {
			return false
		}
		scheduled.HasFailed = true
	}
	return true
}

// recordSuccessfulStart ends the problems that a successful start ends. It reports whether the start is a complete
// success of the job. If it isn't yet, it may become one later.
func (a *applier) recordSuccessfulStart(j *job, st *start, decidingRun *run, outcome *startOutcome) (isComplete bool) {
	a.endProblemsAfterSuccess(j, st, decidingRun)
	if st.Whole && (outcome.undone || j.skippedFailingMachine(st)) {
		return false
	}

	st.HasSucceeded = true
	if !st.Whole {
		return false
	}
	if !st.Superseded || !a.s.ordersStreakByStart() {
		j.FailureStreak = 0
	}
	if !outcome.skippedBusy { // an earlier run may be stuck on a busy machine
		j.LastSuccessMillis = decidingRun.EndedMillis
	}
	return true
}

// skippedFailingMachine reports whether st left out a busy machine on which the job still fails.
func (j *job) skippedFailingMachine(st *start) bool {
	return slices.ContainsFunc(st.Machines, func(m machineResult) bool {
		if !m.isBusy() {
			return false
		}
		p := j.findProblem(problemFailed, m.Machine)
		return p != nil && p.isOpen()
	})
}

// fireTrigger starts the jobs that depend on the outcome of one of j's starts, and has the heartbeat sent.
func (a *applier) fireTrigger(j *job, t trigger) {
	if !j.Active {
		return
	}
	r := a.s.mutableRun(t.run)
	if !t.succeeded {
		a.triggerOnFailureJobsOnce(r)
		return
	}

	if r.SuccessPropagated {
		return // one run can complete two overlapping starts
	}
	r.SuccessPropagated = true
	if a.s.definitionByDigest(j.Digest).job.HeartbeatURL != "" {
		a.emitRunEvent(r, model.Event{Type: model.EventJobSucceeded})
	}
	a.startJobsAfterSuccess(r)
}

// needsStart reports whether something may still follow from the start.
func (a *applier) needsStart(j *job, st *start) bool {
	if st.Running {
		return true
	}
	last, ok := a.s.runs.Get(st.lastAttempt())
	switch {
	case !ok:
		return false
	case st.Open || a.s.hasLostCommand(j, st, a.env.Millis):
		return true
	case st.Superseded || !j.Active:
		return false
	}

	mayBeRepaired := (st.Whole || st.Late) && !st.HasSucceeded && st.Excused == 0 &&
		len(st.Machines)+st.Succeeded > 0 && last.State != model.RunNoTargets
	awaitsCatchUp := j.CatchUp != nil && j.CatchUp.Run == st.number()
	awaitsLateResult := last.assumedCount > 0
	return mayBeRepaired || awaitsCatchUp || awaitsLateResult
}

// showStartAsStatus shows the last run of a start that has just ended as the job's status. A start on a few machines
// is shown only if it is better news than the present status.
func (s *state) showStartAsStatus(j *job, st *start, last *run) {
	status, hasStatus := s.runs.Get(j.StatusRun)
	isImprovement := hasStatus && status.State != model.RunOK && last.State == model.RunOK
	if !hasStatus || st.Whole || isImprovement {
		j.StatusRun = last.Num
	}
}

// updateStatusRun makes the job's status agree with its problems. While the job fails, the status is the newest run
// with an open failure. After that, it is no run that has been repaired.
func (s *state) updateStatusRun(j *job) {
	var newestFailed uint64
	for i := range j.Problems {
		if p := &j.Problems[i]; p.Kind == problemFailed && p.isOpen() {
			newestFailed = max(newestFailed, p.Run)
		}
	}
	if newestFailed != 0 {
		if r, ok := s.runs.Get(newestFailed); ok && r.Job == j.Name && (r.State.Final() || !s.opensFailuresEarly()) {
			j.StatusRun = newestFailed
		}
		return
	}

	status, ok := s.runs.Get(j.StatusRun)
	if ok && status.FailsJob() && j.LastOK > s.firstAttemptOf(status).Num {
		j.StatusRun = j.LastOK
	}
}

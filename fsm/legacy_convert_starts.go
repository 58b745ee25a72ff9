package fsm

import (
	"slices"

	"github.com/syscollective/saltpeter/internal/model"
)

// This file converts a state when Rules6 is activated, before which it has neither starts nor problems, and completes
// the problems when Rules7 is.

// rebuildStart adds the record of the start whose last attempt is r, and returns it for modification.
func (s *state) rebuildStart(j *job, r *run) *start {
	st := s.newStart(j, s.firstAttemptOf(r))
	st.Attempts = nil
	s.eachAttempt(r, func(attempt *run) bool {
		st.Attempts = append(st.Attempts, attempt.Num)
		st.HasFailed = st.HasFailed || attempt.OnFailureStarted
		st.HasSucceeded = st.HasSucceeded || attempt.SuccessPropagated
		if attempt.State.Final() {
			s.addResultsOfAttempt(&st, attempt)
		}
		return true
	})
	st.Running = !r.State.Final()
	st.Open = st.Running || r.awaitsRetry()
	return j.addStart(st)
}

// convertToStarts builds each job's starts and problems from what the older rules stored.
func (s *state) convertToStarts() {
	for _, name := range slices.All(s.jobs.Keys()) {
		j := s.mutableJob(name)
		j.SuccessDurationMillis = j.LastDurationMillis
		s.convertRunsToStarts(j)
		if j.Active {
			s.convertFailuresToProblems(j)
		}
		s.updateUnreportedIndex(j)
		s.markRemovedJobForPruning(j) // see RunCommand.apply
	}
	s.openFailures = newOpenFailures()
}

// convertRunsToStarts records the job's open starts, and its newest whole start if that can still be repaired.
func (s *state) convertRunsToStarts(j *job) {
	lastAttempts := s.runsAwaitingRetry(j.Name)
	s.eachActiveRun(j.Name, func(r *run) bool {
		if !r.State.Final() && r.Cause != model.CauseExec {
			lastAttempts = append(lastAttempts, r.Num)
		}
		return true
	})
	for _, num := range slices.Backward(j.recentRunNumbers()) {
		r, _ := s.runs.Get(num)
		if !j.Active || r.SuccessPropagated {
			break
		}
		if r.State.Final() && s.isFullRunOfJob(r) { // it supersedes the older ones, even while it is being retried
			if !r.HasRetry() && s.hasConfirmedFailure(j.Name, anyRun) {
				lastAttempts = append(lastAttempts, num)
			}
			break
		}
	}

	for _, num := range lastAttempts {
		r, _ := s.runs.Get(num)
		st := s.rebuildStart(j, r)
		st.HasFailed = st.HasFailed || !st.Open
		st.Late = j.Alert != nil && j.Alert.Kind == model.AlertLate && s.inSameRetryChain(r, j.Alert.Run)
		s.convertNewerResults(j, st, r)
		// If a finished start has no failure left, the older rules have already decided what follows from it.
		if !st.Open && !j.outcomeOf(st, s.definitionOfRun(r)).failed {
			st.Superseded = true
		}
	}
}

// convertNewerResults records the failures of a start that other runs have fixed or taken over. r is its last attempt.
func (s *state) convertNewerResults(j *job, st *start, r *run) {
	results := st.Machines
	if !r.State.Final() {
		withRunning := *st
		s.addResultsOfAttempt(&withRunning, r)
		results = withRunning.Machines
	}

	var fixed, takenOver []machineResult
	for i := range results {
		m := &results[i]
		failure, isOpen := s.openFailures.Get(openFailure{Job: j.Name, Machine: m.Machine})
		switch {
		case m.isBusy() || m.Machine == noMachine:
		case !isOpen:
			fixed = append(fixed, machineResult{Machine: m.Machine, State: model.OK})
		case failure.ConfirmedRun > r.Num:
			takenOver = append(takenOver, *m)
		}
	}
	// Which start did it is not known, only that it was a newer one.
	newer := &start{Attempts: []uint64{st.number() + 1}, Defaults: true}
	j.mergeNewerResults(newer, slices.Concat(fixed, takenOver))
}

// convertFailuresToProblems turns the job's confirmed failures and its alert into problems. An open alert counts as
// the report of all of them, so that the upgrade repeats no message.
func (s *state) convertFailuresToProblems(j *job) {
	template := problem{Streak: j.FailureStreak, Marked: j.KnownFailure != nil, Millis: anyTime}
	if j.Alert != nil {
		j.Reports.AlertGroup = j.Group
		template.Reportable = true
		template.Reported = true
	} else {
		template.Reportable = j.FailureStreak >= s.definitionByDigest(j.Digest).job.NotifyAfter
	}

	var problems []problem
	targetIndexes := make(map[uint64]map[string]uint32) // by run and machine
	for _, failure := range s.openFailuresOf(j.Name) {
		r, hasRun := s.runs.Get(failure.ConfirmedRun)
		isBeingRetried := hasRun && (r.HasRetry() || !r.State.Final())
		if failure.ConfirmedRun == 0 || (isBeingRetried && j.FailureStreak == 0) {
			continue
		}

		p := template
		p.machineResult = machineResult{Machine: failure.Machine, State: model.NotStarted}
		p.Start = failure.ConfirmedRun
		switch {
		case hasRun:
			if targetIndexes[r.Num] == nil {
				targetIndexes[r.Num] = r.targetIndexesByMachine()
			}
			if i, isTarget := targetIndexes[r.Num][failure.Machine]; isTarget {
				p.machineResult = r.machineResultAt(i)
			}
			s.attributeProblemToRun(&p, r)
		case failure.Machine == noMachine: // a missed start has a run number, but no run
			p.Kind = problemMissed
			p.Text = model.SkipMissed.String()
			p.DueSecond = j.lastSkip.First
			p.Count = 1
		}
		problems = append(problems, p)
	}

	// An alert without a failure is about lateness, or has lost its failure in a restore.
	if j.Alert != nil && (j.Alert.Kind == model.AlertLate || len(problems) == 0) {
		p := template
		if r := s.runs.findByID(j.Alert.Run); r != nil {
			s.attributeProblemToRun(&p, r)
			p.DueSecond = s.scheduledMillis(r) / 1000
		}
		p.Text = j.Alert.Text
		if j.Alert.Kind == model.AlertLate {
			p.Kind = problemLate
		}
		problems = append(problems, p)
	}
	j.putProblems(problems...)
	if len(problems) == 0 {
		j.KnownFailure = nil
	}
}

// convertFailuresOfManualJobs lets a success with any parameters end the open failures of jobs that only users start.
func (s *state) convertFailuresOfManualJobs() {
	isAutomatic := func(num uint64) bool {
		r, _ := s.runs.Get(num)
		return !r.isManual() && r.retryNumber() == 0
	}
	for _, name := range slices.All(s.jobs.Keys()) {
		j := s.mutableJob(name)
		if len(j.Problems) == 0 || len(j.Runs) == 0 || slices.ContainsFunc(j.recentRunNumbers(), isAutomatic) {
			continue
		}
		for i, p := range slices.All(j.mutableProblems()) {
			j.Problems[i].Defaults = p.Defaults && p.Kind != problemFailed
		}
	}
}

// convertMarks records which of the open alerts have been marked as known.
func (s *state) convertMarks() {
	for _, name := range slices.All(s.jobs.Keys()) {
		j := s.mutableJob(name)
		j.Reports.WasMarked = j.Alert != nil && j.hasOnlyKnownProblems()
	}
}

func (s *state) attributeProblemToRun(p *problem, r *run) {
	counts := r.CumulativeCounts()
	p.Start = s.firstAttemptOf(r).Num
	p.Run = r.Num
	p.RunID = r.ID
	p.Text = r.Text
	p.Count = counts.Counted() - r.IgnoredUnreachable
	p.Defaults = s.usesDefaultParameters(r)
	p.OnlyOff = p.State == model.Unreachable
}

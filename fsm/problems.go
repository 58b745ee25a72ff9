package fsm

import (
	"cmp"
	"slices"
	"strings"

	"github.com/syscollective/saltpeter/internal/model"
)

// A problem is one thing that is wrong with a job, on one machine or as a whole. This file opens and ends the problems
// of failed starts. The other problems_*.go files have the other kinds, and notify the channels.
// docs/notifications.md states the rules.

// problemKind is the kind of a problem. The values are stored, and a job's problems are sorted by them.
type problemKind uint8

const (
	problemFailed  problemKind = iota // a start failed on the machine
	problemBlocked                    // a run hangs on the machine, or is lost there and blocks starts
	problemMissed                     // no node made a start in time
	problemLate                       // a start has exceeded finish_within
	numProblemKinds
)

// alertKind returns the kind under which users see the problem.
func (k problemKind) alertKind() model.AlertKind {
	switch k {
	case problemFailed:
		return model.AlertFailed
	case problemLate:
		return model.AlertLate
	default:
		return model.AlertMissed
	}
}

// problem is identified within its job by Kind and Machine. It is kept after its end, until that has been reported.
type problem struct {
	machineResult
	Kind problemKind `cbor:"10,keyasint,omitempty"`
	// Start is the number of the newest start with this problem. The results of older starts don't affect it.
	Start uint64 `cbor:"11,keyasint,omitempty"`
	// Run and RunID identify that start's last attempt.
	Run   uint64 `cbor:"12,keyasint,omitempty"`
	RunID string `cbor:"13,keyasint,omitempty"`
	Text  string `cbor:"14,keyasint,omitempty"`
	// Count is the number of machines that counted in the failed start, or the number of starts that were not made.
	Count int `cbor:"15,keyasint,omitempty"`
	// DueSecond is when the late start was due, or the first start that was not made.
	DueSecond int64 `cbor:"16,keyasint,omitempty"`
	// Millis is when the problem became reportable. Maintenance that began later doesn't hold it back.
	Millis int64 `cbor:"17,keyasint,omitempty"`

	// Streak counts the starts in a row that had this problem.
	Streak int `cbor:"18,keyasint,omitempty"`
	// Defaults is true if one of them needs the default parameters, and OnlyOff if the machine was off in all of them.
	Defaults bool `cbor:"19,keyasint,omitempty"`
	OnlyOff  bool `cbor:"20,keyasint,omitempty"`
	// Partial is true if the start was for only some of the job's machines.
	Partial bool `cbor:"21,keyasint,omitempty"`

	// Reportable is true once the problem has lasted long enough to be reported (notify_after).
	Reportable bool `cbor:"22,keyasint,omitempty"`
	// Reported is true if the job's channels know of the problem.
	Reported bool `cbor:"23,keyasint,omitempty"`
	// Improved is true if fewer Salt states fail than were reported.
	Improved bool `cbor:"24,keyasint,omitempty"`
	// Marked is true if the problem was open when a user marked the job as known. MarkedSaltStates holds the states
	// that failed then, and still do.
	Marked           bool     `cbor:"25,keyasint,omitempty"`
	MarkedSaltStates []uint32 `cbor:"26,keyasint,omitempty"`
	// End says why the problem has ended. It is 0 while the problem is open.
	End model.ProblemEnd `cbor:"27,keyasint,omitempty"`

	// Stage is the furthest that the starts with this failure got. It is 0 for a failure from before Rules7.
	Stage failureStage `cbor:"28,keyasint,omitempty"`
	// Planned is true if a planned start has had this failure since it was last reported.
	Planned bool `cbor:"29,keyasint,omitempty"`
	// News is the [model.ProblemReport.LastAdditionID] of the report that added the problem to the alert.
	News uint64 `cbor:"30,keyasint,omitempty"`
	// AwaitsStartUntil is the time in Unix milliseconds until which a resumed failure waits for the next start, or 0.
	AwaitsStartUntil int64 `cbor:"31,keyasint,omitempty"`
	// Silent is true for the hang of a start that is late. Its lateness is the only message.
	Silent bool `cbor:"32,keyasint,omitempty"`
	// StoppedJob names the predecessor whose maintenance has prevented the missed start, and holds back its report.
	StoppedJob string `cbor:"33,keyasint,omitempty"`
}

// failureStage says how far a start got on a machine before it failed there. A failure at a later stage is news.
type failureStage uint8

const (
	stageSpared failureStage = iota + 1
	stageDown
	stageNotStarted
	stageCommand
)

func (m *machineResult) stage() failureStage {
	switch {
	case m.Canceled:
		return stageSpared
	case m.State == model.Unreachable || m.State == model.Lost:
		return stageDown
	case m.State == model.NotStarted:
		return stageNotStarted
	default:
		return stageCommand
	}
}

// advanceStage records the stage of the failure m, which follows earlier. It reports whether that makes p news again.
func (p *problem) advanceStage(earlier *problem, m *machineResult) (isNews bool) {
	p.Stage = m.stage()
	if earlier == nil {
		return false
	}
	before := cmp.Or(earlier.Stage, stageCommand)
	hadOneResult := earlier.OnlyOff || earlier.Canceled || earlier.Streak == 1
	if earlier.Stage == 0 && hadOneResult && earlier.Machine == m.Machine {
		before = earlier.stage()
	}
	if p.Stage <= before {
		p.Stage = before
		return false
	}
	p.Reported = false
	p.Marked = false
	return true
}

func (p *problem) isOpen() bool { return p.End == 0 }

// isKnown reports whether a user's mark covers all of the problem.
func (p *problem) isKnown() bool { return p.Marked && len(p.MarkedSaltStates) == len(p.SaltStates) }

func compareProblems(a, b problem) int {
	return cmp.Or(cmp.Compare(a.Kind, b.Kind), strings.Compare(a.Machine, b.Machine))
}

// findProblem returns a problem of the job for reading only, or nil. The problem may have ended.
func (j *job) findProblem(kind problemKind, machine string) *problem {
	key := problem{Kind: kind, Machine: machine}
	i, found := slices.BinarySearchFunc(j.Problems, key, compareProblems)
	if !found {
		return nil
	}
	return &j.Problems[i]
}

// mutableProblems returns j.Problems, whose elements the caller may then modify.
func (j *job) mutableProblems() []problem {
	if j.problemsGen != j.gen {
		j.Problems = slices.Clone(j.Problems)
		j.problemsGen = j.gen
	}
	return j.Problems
}

func (j *job) hasOpenProblem(matches func(*problem) bool) bool {
	for i := range j.Problems {
		if p := &j.Problems[i]; p.isOpen() && matches(p) {
			return true
		}
	}
	return false
}

func anyProblem(*problem) bool { return true }

// continueProblem returns the record for another occurrence of a problem. earlier is its previous record, or nil.
func (a *applier) continueProblem(j *job, earlier *problem) problem {
	if earlier != nil && earlier.isOpen() {
		return *earlier
	}
	j.Reports.ChangedMillis = a.env.Millis
	p := problem{Millis: a.env.Millis, OnlyOff: true}
	if earlier != nil { // its end was never reported
		p.Reportable = earlier.Reportable
		p.Reported = earlier.Reported
		p.SaltStates = earlier.SaltStates
		p.News = earlier.News
	}
	return p
}

// putProblems adds the problems to the job, in place of those with the same kind and machine.
func (j *job) putProblems(problems ...problem) {
	j.Problems = mergeSorted(j.Problems, problems, compareProblems)
	j.problemsGen = j.gen
}

// openFailuresOfStart opens a problem for each machine on which a failed start counts as failed.
func (a *applier) openFailuresOfStart(j *job, st *start, last *run, outcome *startOutcome) {
	a.resumeFailures(j, 0, func(p *problem) bool {
		m := st.resultOn(p.Machine)
		return m != nil && j.countsAsFailure(st, m, outcome) && !st.hasFailedEarlyOn(p.Machine)
	})

	// With number_of_targets, the job has one problem, whichever machines failed last.
	var shared *problem
	if a.s.replacesAllResults(last) {
		shared = j.takeFailuresUpTo(st.number())
	}

	var opened []problem
	for i := range st.Machines {
		m := &st.Machines[i]
		if !j.countsAsFailure(st, m, outcome) {
			continue
		}
		earlier := cmp.Or(j.findProblem(problemFailed, m.Machine), shared)
		isRepeat := st.hasFailedEarlyOn(m.Machine)
		if isRepeat && (earlier == nil || !earlier.isOpen()) {
			continue
		}
		p := a.continueProblem(j, earlier)
		isStoppedAgain := p.Reported && last.EndReason == model.ReasonRolloutStopped
		if !p.Reportable || !earlier.isOpen() || isStoppedAgain {
			p.Millis = st.FirstEndMillis
		}
		a.uncoverFailedTurn(&p, last, m)
		p.Defaults = p.Defaults || st.needsDefaults()
		p.OnlyOff = p.OnlyOff && m.State == model.Unreachable
		p.Streak += boolToInt(p.Start != st.number() && !isRepeat)
		if st.Planned && !isRepeat { // nobody watches it, and no further start will follow
			p.Reportable = true
			p.Reported = false
			p.Planned = a.s.tracksNews()
		}
		if p.Start <= st.number() {
			p.AwaitsStartUntil = 0
			p.Partial = !st.Whole && a.s.tracksNews()
			if a.s.tracksNews() && p.advanceStage(earlier, m) {
				j.Reports.ChangedMillis = a.env.Millis
			}
			if p.setResult(m) {
				j.Reports.ChangedMillis = a.env.Millis
			}
			p.Start = st.number()
			p.Run = last.Num
			p.RunID = last.ID
			p.Text = last.Text
			p.Count = outcome.counted
		}
		opened = append(opened, p)
	}
	j.putProblems(opened...)
}

// countsAsFailure reports whether the result m of a failed start is a problem.
func (j *job) countsAsFailure(st *start, m *machineResult, outcome *startOutcome) bool {
	isTolerated := m.State == model.Unreachable && outcome.toleratesOff
	return !m.isBusy() && !isTolerated && !j.isRepaired(st, m.Machine)
}

// takeFailuresUpTo removes the failures of starts up to the given number. It returns one of them, if possible an open
// one, or nil if there were none.
func (j *job) takeFailuresUpTo(number uint64) (taken *problem) {
	j.Problems = slices.DeleteFunc(j.mutableProblems(), func(p problem) bool {
		isTaken := p.Kind == problemFailed && p.Start <= number
		if isTaken && (taken == nil || !taken.isOpen()) {
			taken = &p
		}
		if isTaken {
			taken.Stage = max(taken.Stage, p.Stage)
		}
		return isTaken
	})
	return taken
}

// setResult stores the newest failure on the problem's machine. It reports whether that changes the problem: other Salt
// states fail than before, or the command has failed on a machine that had only been spared.
func (p *problem) setResult(m *machineResult) (changed bool) {
	if m.Canceled && !p.Canceled && p.Machine == m.Machine && p.Run != 0 {
		return false // being spared says nothing about the earlier failure
	}
	wasOnlySpared := p.Canceled && !m.Canceled
	before := p.SaltStates
	p.machineResult = *m
	if !listsAllFailedStates(m.SaltStates) { // the states that failed before may still do so
		p.SaltStates = unionOfSorted(before, m.SaltStates)
	}

	remaining := len(intersectionOfSorted(before, p.SaltStates))
	hasNewState := remaining < len(p.SaltStates)
	hasFixedState := remaining < len(before)
	p.Reported = p.Reported && !hasNewState && !wasOnlySpared
	p.Marked = p.Marked && !wasOnlySpared
	p.Improved = p.Reported && (p.Improved || hasFixedState)
	p.MarkedSaltStates = intersectionOfSorted(p.MarkedSaltStates, p.SaltStates)
	return hasNewState || hasFixedState || wasOnlySpared
}

// endProblems ends each open or suspended problem for which decide returns a reason. r is the run that ends them, or
// nil.
func (a *applier) endProblems(j *job, r *run, decide func(*problem) model.ProblemEnd) {
	suspended := slices.DeleteFunc(slices.Clone(j.Suspended), func(p problem) bool {
		end := decide(&p)
		return end != 0 && end != model.ProblemSuspended
	})
	for i := range j.Problems {
		if !j.Problems[i].isOpen() {
			continue
		}
		end := decide(&j.Problems[i])
		if end == 0 {
			continue
		}

		// A problem that was held back until its end is never reported.
		p := &j.mutableProblems()[i]
		if end == model.ProblemSuspended {
			suspended = append(suspended, *p)
		}
		p.Reportable = p.Reportable && !a.s.isHeldBack(j, p, a.env.Millis)
		p.End = end
		j.Reports.ChangedMillis = a.env.Millis
		j.Reports.EndedBy = endingRun{}
		if r != nil {
			j.Reports.EndedBy = endingRun{Num: r.Num, ID: r.ID, Text: r.Text}
		}
	}
	slices.SortFunc(suspended, compareProblems)
	j.Suspended = suspended
}

// canBeEndedBy reports whether the results of the start can end the problem.
func (p *problem) canBeEndedBy(st *start) bool {
	return p.Start <= st.number() && (st.Defaults || !p.Defaults)
}

// endProblemsAfterAttempt ends the problems that the finished run r shows to be over, whatever its outcome.
func (a *applier) endProblemsAfterAttempt(j *job, st *start, r *run) {
	if (!j.hasOpenProblem(anyProblem) && len(j.Suspended) == 0) || r.numTargets() == 0 {
		return
	}
	targets := make(map[string]*target, r.numTargets())
	for i := range r.numTargets() {
		t := r.targetAt(i)
		targets[t.machineName()] = t
	}
	picksMachines := a.s.replacesAllResults(r)
	hasAllTargets := len(r.requestedMachines()) == 0 && !picksMachines
	startedJob := st.Whole && r.Counts.Counted() > 0
	endInMaintenance := a.s.endOfFailuresInMaintenance(j, r, targets)

	a.endProblems(j, r, func(p *problem) model.ProblemEnd {
		t := targets[p.Machine]
		switch {
		case p.Kind == problemLate || p.Start > st.number():
			return 0
		case p.Kind == problemBlocked:
			isFree := len(r.requestedMachines()) == 0 // a run that names other machines has only avoided the obstacle
			if t != nil {
				isFree = t.State != model.Overlapping
			}
			return fixedIf(startedJob && p.Start < st.number() && isFree && !a.s.hangsOn(j, p.Machine))
		case p.Kind == problemFailed && picksMachines:
			// The outcome of the start decides, but a killed start may have none.
			hasSucceeded := t != nil && t.State == model.OK && p.canBeEndedBy(st)
			return fixedIf(hasSucceeded && r.State == model.RunKilled && a.s.endsFailuresInKilledRuns())
		case p.Machine == noMachine:
			return fixedIf(startedJob && r.State != model.RunKilled && p.canBeEndedBy(st))
		case t != nil && t.State == model.OK:
			return fixedIf(p.canBeEndedBy(st))
		case !hasAllTargets:
			return 0
		case t == nil || t.State == model.Unmatched:
			return model.ProblemNotTargeted
		case !startedJob: // a run that ran nowhere is no recovery
			return 0
		case t.State == model.InMaintenance && a.isInMaintenance(t):
			return endInMaintenance // a canceled run's targets have this state too
		default:
			return 0
		}
	})
}

func fixedIf(isFixed bool) model.ProblemEnd {
	if isFixed {
		return model.ProblemFixed
	}
	return 0
}

// endProblemsAfterSuccess ends the problems that are over because the start st has succeeded, by the run r.
func (a *applier) endProblemsAfterSuccess(j *job, st *start, r *run) {
	picksMachines := a.s.definitionOfRun(r).NumberOfTargets > 0 && (st.Whole || !r.Partial) // r may be a repair
	a.endLatenessAfterSuccess(j, st, r)
	a.endProblems(j, r, func(p *problem) model.ProblemEnd {
		switch {
		case p.Kind == problemBlocked:
			return fixedIf(p.Start == st.number() && !a.s.hangsOn(j, p.Machine))
		case p.Kind != problemFailed || !p.canBeEndedBy(st):
			return 0
		case picksMachines:
			return fixedIf(st.Whole || p.Machine != noMachine)
		}

		m := st.resultOn(p.Machine)
		if !st.Whole || m == nil {
			return 0
		}
		if st.Manual && j.isRepaired(st, p.Machine) {
			return 0 // the repair would have ended the problem, if it had had the parameters that the problem needs
		}
		// A busy machine has no result to tolerate. It may even be dead, with an earlier run waiting for its answer.
		if m.isBusy() || (m.State == model.Unreachable && !p.OnlyOff) {
			return 0
		}
		return model.ProblemTolerated
	})
}

// updateProblemAfterLateResult ends or corrects a machine's failure, after the real result of the run r has arrived.
func (a *applier) updateProblemAfterLateResult(j *job, st *start, r *run, result *machineResult) {
	p := j.findProblem(problemFailed, result.Machine)
	switch {
	case result.State == model.OK:
		a.endProblems(j, r, func(p *problem) model.ProblemEnd {
			return fixedIf(p.Kind == problemFailed && p.Machine == result.Machine && p.canBeEndedBy(st))
		})
	case p != nil && p.Ref == result.Ref:
		corrected := *p
		hasRebooted := r.targetAt(result.Ref.Target).hasFlag(flagRebooted) // then it has only been down
		hasFailed := (result.State == model.Failed && !hasRebooted) || result.State == model.TimedOut
		if hasFailed && p.isOpen() && a.s.tracksNews() && corrected.advanceStage(p, result) {
			j.Reports.ChangedMillis = a.env.Millis
		}
		corrected.setResult(result)
		j.putProblems(corrected)
	}
}

// settleProblems decides which of j's problems are to be reported, and forgets those that are over.
func (a *applier) settleProblems(j *job) {
	if len(j.Problems)+len(j.Suspended) == 0 && j.Alert == nil && j.KnownFailure == nil && j.FailureStreak == 0 {
		return
	}

	// A removed job won't fail again, so its failures don't wait for notify_after.
	notifyAfter := 0
	if j.Active {
		notifyAfter = a.s.definitionByDigest(j.Digest).job.NotifyAfter
	}
	problems := j.mutableProblems()
	for i := range problems {
		if p := &problems[i]; p.isOpen() && !p.Silent && max(p.Streak, j.FailureStreak) >= notifyAfter {
			p.Reportable = true
		}
	}
	if !j.Active {
		a.endProblems(j, nil, func(*problem) model.ProblemEnd { return model.ProblemJobRemoved })
	}

	hasAudience := len(a.s.channelsOfJob(j)) > 0
	j.Problems = slices.DeleteFunc(j.Problems, func(p problem) bool {
		mustBeReported := p.Reported || (p.Reportable && hasAudience)
		return !p.isOpen() && !mustBeReported
	})

	isFailing := j.hasOpenProblem(func(p *problem) bool { return p.Kind == problemFailed || p.Kind == problemMissed })
	if !isFailing && !j.isRetrying() {
		j.FailureStreak = 0
	}
	hasSuspendedMark := slices.ContainsFunc(j.Suspended, func(p problem) bool { return p.Marked })
	if !hasSuspendedMark && !j.hasOpenProblem(func(p *problem) bool { return p.Marked }) {
		const noActor = ""
		a.clearKnownFailure(j, noActor)
	}
	a.s.updateUnreportedIndex(j)
}

package untidy

import (
	"fmt"
	"slices"
	"time"
)

// This file finds the problems that a job certainly had. Each of them must be reported.

// problem is something that was certainly wrong during a period.
type problem struct {
	period
	kind    string // "failed", "missed", "late" or "blocked"
	machine string // wholeJob if any message of the kind will do
	// arose runs from the first sign of the problem to the time at which it became certain.
	arose period
	// isReportable is false if notify_after may be holding the problem back.
	isReportable bool
	// wasSpared is true if a canceled run has left the machine out. Messages only count such machines.
	wasSpared bool
	// awaitsStart is the time after maintenance in which the problem may wait for the job's next start.
	awaitsStart []period
	source      string
}

func (p *problem) String() string {
	return fmt.Sprintf("%s: %s on %s since %s", p.source, p.kind, p.machine, formatInstant(p.from))
}

func (j *jobChecker) certainProblems() []*problem {
	if j.problems == nil {
		j.problems = slices.Concat([]*problem{}, j.failures(), j.failuresOfUnfinishedRuns(), j.resumedFailures(),
			j.missedStarts(), j.lateStarts(), j.blockedStarts(), j.startsBlockedByLostMachines())
	}
	return j.problems
}

func (j *jobChecker) failures() (problems []*problem) {
	for _, s := range j.starts {
		decided := j.decidedBy(s)
		if decided == never || !j.isChecked(s) {
			continue
		}
		for _, r := range j.certainFailures(s, decided) {
			// docs/notifications.md: "A failure ends when the job succeeds on that machine again, when the machine has
			// left the job, or when you remove the job."
			if removed := j.removalAfter(r.at); r.at < removed && removed < s.last().ended {
				continue // it may have been a problem already, which the removal has ended
			}
			p := &problem{
				period: period{decided, j.endOfCertainty(s, r, decided)}, kind: "failed", machine: r.machine,
				arose: period{s.first().began, decided}, source: s.String(),
				wasSpared:    j.wasEverSpared(r.machine),
				isReportable: j.isPastNotifyAfter(s, r.machine, decided),
			}
			// docs/notifications.md: "With number_of_targets, the failures of all full starts count as one
			// problem."
			if s.first().keys.numberOfTargets > 0 {
				p.machine = wholeJob
			}
			problems = append(problems, p)
		}
	}
	return problems
}

// failuresOfUnfinishedRuns finds the failures that are certain although other machines are still running.
// docs/notifications.md: "Once a start can no longer succeed, the message waits at most a minute for the other
// machines. Further failures of that start follow hourly, or when it ends."
func (j *jobChecker) failuresOfUnfinishedRuns() (problems []*problem) {
	for _, s := range j.starts {
		a := s.last()
		life := period{s.first().began, a.ended}
		isUncertain := func(keys *jobKeys) bool { return keys.retries >= len(s.attempts) || keys.isRemoved }
		if life.from < j.checkedFrom || j.anyKeys(life, isUncertain) {
			continue
		}

		wait := time.Duration(min(len(s.attempts)-1, 1)) * time.Hour
		for _, r := range a.results {
			if r.outcome.isFailure() {
				problems = append(problems, j.earlyFailure(s, r, j.deadline(j.deadline(r.at)+wait))...)
				wait = time.Hour
			}
		}
	}
	return problems
}

// earlyFailure returns the problem that the result r is from the given time on, if r alone makes its start fail.
func (j *jobChecker) earlyFailure(s *start, r result, from instant) []*problem {
	a := s.last()
	isTolerable := a.keys.successPercent < 100 && (tally{ok: len(s.first().matched) - 1, failed: 1}).isSuccess(&a.keys)
	isCertain := r.outcome == failed || (r.outcome == off && a.keys.unreachablePercent == 0 && s.cause != "catch-up")
	to := min(a.ended, a.killedAt, j.mayEndAt(s, r))
	if isTolerable || !isCertain || to <= j.deadline(from) || a.keys.numberOfTargets > 0 {
		return nil
	}
	// docs/notifications.md: "The notification then waits until three starts in a row have failed or been missed."
	waits := func(keys *jobKeys) bool { return keys.notifyAfter > 1 }
	return []*problem{{
		period: period{from, to}, kind: "failed", machine: r.machine, arose: period{s.first().began, from},
		source: "the unfinished " + a.id, isReportable: !j.anyKeys(period{a.began, to}, waits),
		wasSpared: j.wasEverSpared(r.machine),
	}}
}

// suspensions finds the failures that nothing but their machine's maintenance has interrupted. The period of each lasts
// from then until the failure may really have ended.
func (j *jobChecker) suspensions() []*problem {
	isLenient := func(keys *jobKeys) bool {
		return keys.successPercent < 100 || keys.unreachablePercent > 0 || keys.numberOfTargets > 0
	}
	if j.suspended != nil || j.anyKeys(period{0, never}, isLenient) {
		return j.suspended
	}
	j.suspended = []*problem{}
	for _, s := range j.starts {
		decided := j.decidedBy(s)
		if decided == never || s.first().began < j.checkedFrom {
			continue
		}
		for _, r := range j.certainFailures(s, decided) {
			during := period{j.mayEndAt(s, r), min(j.mayEndForGoodAt(s, r), j.removalAfter(decided))}
			if during.from < during.to && r.outcome != lost {
				j.suspended = append(j.suspended, &problem{
					period: during, kind: "failed", machine: r.machine, arose: period{s.first().began, decided},
					source: "the suspended " + s.String(), wasSpared: j.wasEverSpared(r.machine),
					isReportable: j.isPastNotifyAfter(s, r.machine, decided),
				})
			}
		}
	}
	return j.suspended
}

// resumedFailures finds the suspended failures whose machines are back from maintenance.
func (j *jobChecker) resumedFailures() (problems []*problem) {
	for _, suspended := range j.suspensions() {
		p := *suspended
		for _, w := range j.windows {
			switch {
			case w.machine != p.machine:
			case w.from <= p.from:
				p.from = max(p.from, j.deadline(w.to))
			default:
				p.to = min(p.to, w.from)
			}
		}
		p.arose.to = p.from
		// docs/notifications.md: "If a start is due within an hour, the report waits for its result."
		if every := j.keysAt(p.from).every; every > 0 {
			if next := p.from.Truncate(every) + every; next-p.from <= time.Hour {
				p.awaitsStart = []period{{p.from, next + time.Hour}}
			} else if p.from%every <= 2*grace {
				p.awaitsStart = []period{{p.from, p.from + time.Hour}}
			}
		}
		if j.deadline(p.from) < p.to {
			problems = append(problems, &p)
		}
	}
	return problems
}

func (j *jobChecker) wasEverSpared(machine string) bool {
	for _, s := range j.starts {
		for _, r := range s.results {
			if r.machine == machine && r.outcome == spared {
				return true
			}
		}
	}
	return false
}

// isChecked reports whether the rules under test are responsible for the start's failures. They are not if older rules
// had a chance to forget them.
func (j *jobChecker) isChecked(s *start) bool {
	isBeforeUpgrade := func(t instant) bool { return t >= s.first().began && t < j.checkedFrom }
	hasNextStart := s.index+1 < len(j.starts) && j.starts[s.index+1].first().began < j.checkedFrom
	return !hasNextStart && !j.wasExcused(s) && !slices.ContainsFunc(j.actions, isBeforeUpgrade) &&
		!slices.ContainsFunc(j.restores, isBeforeUpgrade)
}

// wasExcused reports whether older rules may have excused a failure of s, because its machine was off in the retry.
func (j *jobChecker) wasExcused(s *start) bool {
	return len(s.attempts) > 1 && s.last().ended < j.checkedFrom && s.last().hasOutcome(off)
}

// endOfCertainty returns the time until which the failure r, which is certain at from, stays certain.
func (j *jobChecker) endOfCertainty(s *start, r result, from instant) instant {
	end := min(j.mayEndAt(s, r), j.removalAfter(from)+1)
	// A late result, or the end of another failure, can put the start within what the job tolerates.
	var moments []instant
	for _, other := range s.resultsAt(from) {
		if other.outcome.isFailure() {
			moments = append(moments, j.mayEndAt(s, other))
		}
	}
	for _, later := range s.results {
		moments = append(moments, later.at)
	}
	for _, t := range moments {
		isOnMachine := func(other result) bool { return other.machine == r.machine }
		if t > from && t < end && !slices.ContainsFunc(j.certainFailures(s, t), isOnMachine) {
			end = t
		}
	}
	return end
}

func (j *jobChecker) missedStarts() (problems []*problem) {
	for _, at := range j.missed {
		// docs/notifications.md: "The notification then waits until three starts in a row have failed or been missed."
		p := &problem{
			period: period{at, never}, kind: "missed", machine: wholeJob, source: "a start without a leader",
			arose: period{at, at}, isReportable: j.keysAt(at).notifyAfter <= 1,
		}
		for _, outage := range j.outages {
			if outage.contains(at - grace) {
				p.arose.from = outage.from
			}
		}
		for _, s := range j.starts {
			if s.last().ended > at {
				p.to = min(p.to, s.first().ended)
			}
		}
		// docs/stopping.md: "Maintenance of a job, a group or everything prevents new starts"
		// docs/stopping.md: "A paused job starts neither on schedule nor after another job."
		if at >= j.checkedFrom && !j.isUnderWindow(p.arose) {
			problems = append(problems, p)
		}
	}
	return problems
}

func (j *jobChecker) lateStarts() (problems []*problem) {
	for _, s := range j.starts {
		limit := s.first().keys.finishWithin
		if limit == 0 || s.due < j.checkedFrom {
			continue
		}
		for _, a := range s.attempts {
			from := j.deadline(max(s.due+limit, a.began, min(a.matchedAt, a.ended)))
			if to := min(a.ended, a.killedAt); from < to {
				problems = append(problems, &problem{
					period: period{from, to}, kind: "late", machine: wholeJob, source: s.String(),
					arose: period{s.due + limit, from}, isReportable: true,
				})
			}
		}
	}
	return problems
}

// blockedStarts finds three starts in a row that were skipped, wholly or on a machine, behind one long command.
// It leaves out jobs with finish_within.
// docs/notifications.md: "Without that key, a run hangs if it has taken twice as long as the job's longest recent run,
// and has blocked three starts."
func (j *jobChecker) blockedStarts() (problems []*problem) {
	for _, s := range j.starts {
		for _, a := range s.attempts {
			for _, machine := range a.matched {
				if p := j.startsBlockedBy(a, machine); p != nil {
					problems = append(problems, p)
				}
			}
		}
	}
	return problems
}

func (j *jobChecker) startsBlockedBy(a *attempt, machine string) *problem {
	command := a.commands[machine]
	if command == nil || a.keys.finishWithin > 0 {
		return nil
	}
	running := period{max(command.from, j.checkedFrom), min(command.to, a.ended, a.killedAt)}
	for _, r := range a.results {
		if r.machine == machine {
			running.to = min(running.to, r.at)
		}
	}

	for i := range j.versions {
		if keys := &j.versions[i]; keys.since > a.began && !slices.Contains(keys.targets, machine) {
			running.to = min(running.to, keys.since) // the next starts don't need the machine
		}
	}

	var skips []instant
	for _, t := range j.ticks {
		if !running.contains(t.at) {
			continue
		}
		at, isSkipped := t.at, t.start == nil
		if t.start != nil {
			r := t.start.resultsAt(t.start.first().matchedAt)[machine]
			at, isSkipped = r.at, r.outcome == busy
		}
		if !isSkipped || t.at-command.from < 2*j.longestRunBefore(j.deadline(at)) {
			skips = nil
			continue
		}
		skips = append(skips, at)
		if len(skips) == 3 && j.deadline(at) < running.to && !j.isUnderWindow(period{skips[0], at}) {
			return &problem{
				period: period{j.deadline(at), running.to}, kind: "blocked", machine: wholeJob, source: a.id,
				arose: period{command.from, j.deadline(at)}, isReportable: true,
			}
		}
	}
	return nil
}

// startsBlockedByLostMachines finds the starts that were skipped while nothing but a lost command was in their way.
func (j *jobChecker) startsBlockedByLostMachines() (problems []*problem) {
	for _, t := range j.ticks {
		if t.lostCommand == nil || t.at < j.checkedFrom || j.isUnderWindow(period{t.at - 3*grace, t.at}) {
			continue
		}
		p := &problem{
			period: period{t.at, t.lostCommand.to}, kind: "blocked", machine: wholeJob, source: "a lost machine",
			arose: period{t.lostCommand.from, t.at}, isReportable: true,
		}
		for _, s := range j.starts {
			if s.last().ended > t.at {
				p.to = min(p.to, s.first().ended)
			}
		}
		problems = append(problems, p)
	}
	return problems
}

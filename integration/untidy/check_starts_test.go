package untidy

import "slices"

// checkRetries checks that no retry begins a command on a machine where a newer start has succeeded.
func (j *jobChecker) checkRetries() {
	for _, s := range j.starts {
		for _, retry := range s.attempts[1:] {
			for _, newer := range j.starts[s.index+1:] {
				for _, r := range newer.results {
					command := retry.commands[r.machine]
					isStale := r.outcome == succeeded && command != nil && r.at < command.from
					if isStale && r.at >= j.checkedFrom {
						j.object(ruleRetryNotStale, command.from, "%s, a retry of %s, ran on %s after %s",
							retry.id, s, r.machine, newer)
					}
				}
			}
		}
	}
}

// checkFollower checks the starts that this job's outcomes caused in another job.
func (j *jobChecker) checkFollower(follower *jobHistory) {
	triggered := slices.DeleteFunc(slices.Clone(follower.starts), func(s *start) bool { return s.cause != "after" })
	switch j.name {
	case follower.versions[0].after:
		j.checkAfter(follower, triggered)
	case follower.versions[0].afterFailure:
		j.checkAfterFailure(follower, triggered)
	}
}

func (j *jobChecker) startOfRun(id string) *start {
	for _, s := range j.starts {
		if slices.ContainsFunc(s.attempts, func(a *attempt) bool { return a.id == id }) {
			return s
		}
	}
	return nil
}

// checkAfter pairs each triggered start with a success of its own, and then looks for successes that are left over.
func (j *jobChecker) checkAfter(follower *jobHistory, triggered []*start) {
	paired := map[*start]bool{}
	for _, next := range triggered {
		at := next.first().began
		// The run that SP_AFTER names is part of the successful start, or has repaired it.
		candidates := slices.Clone(j.starts)
		slices.Reverse(candidates)
		named := j.startOfRun(next.afterRun)
		if named != nil && named.isFull() && len(named.last().commands) > 0 {
			// A start that skipped a busy machine may have been waiting for that run.
			candidates = slices.DeleteFunc(candidates, func(s *start) bool { return !s.skippedBusyMachine() })
			candidates = slices.Insert(candidates, 0, named)
		}

		i := slices.IndexFunc(candidates, func(s *start) bool { return !paired[s] && j.mayBeCompleteAt(s, at) })
		if i < 0 {
			j.object(ruleAfterOnly, at, "%s started after %s, which completed no start", next, next.afterRun)
			continue
		}
		paired[candidates[i]] = true
	}

	for _, s := range j.starts {
		due, isCertain := j.certainlyCompleteDuring(s)
		// docs/stopping.md: "A run that you kill counts as neither ok nor failed"
		isOver := paired[s] || s.wasKilledBy(due.to)
		if !isCertain || isOver || j.mayBeUndoneBy(s, due.to) || !j.mustStart(follower, s, due) {
			continue
		}
		// docs/promises.md: "If one run completes two overlapping starts, they count as one success."
		isInTime := func(next *start) bool { return due.contains(next.first().began) }
		if s.isCertainSuccess(due.from) || !slices.ContainsFunc(triggered, isInTime) {
			j.object(ruleAfterStarts, due.from, "%s has succeeded, but %s did not start", s, follower.name)
		}
	}
}

// mustStart reports whether nothing can have kept the follower from starting during due, because of start s.
// docs/concepts.md: "A start is skipped if it isn't allowed at that moment, for example during maintenance or while the
// previous run is unfinished."
// docs/stopping.md: "A paused job starts neither on schedule nor after another job."
func (j *jobChecker) mustStart(follower *jobHistory, s *start, due period) bool {
	life := period{s.first().began, due.to}
	followerChecker := jobChecker{history: j.history, jobHistory: follower}
	isInterrupted := slices.ContainsFunc(j.restores, life.contains) || j.wasRemovedDuring(life)
	return !isInterrupted && due.to < j.end && j.isChecked(s) && follower.versions[0].overlap == "allow" &&
		!follower.wasRemovedDuring(due) && !followerChecker.isUnderWindow(due)
}

// mayBeCompleteAt reports whether s may be a full start that has succeeded at t, counting its repairs.
// docs/chains.md: "As soon as backup is no longer failing on any machine, verify starts."
func (j *jobChecker) mayBeCompleteAt(s *start, t instant) bool {
	if !s.mayBeFull() || s.first().ended > t || s.isRunningAt(t) || s.last().began > t {
		return false
	}
	// A restore abandons the start, except under older rules.
	// docs/recovery.md: "Their starts aren't retried, and start no other job."
	if slices.ContainsFunc(j.restores, period{max(s.first().began, j.checkedFrom), t}.contains) {
		return false
	}
	for _, r := range s.first().results {
		if r.outcome == stopped && r.at <= t {
			return false
		}
	}
	isRepaired := func(r result) bool { return j.mayBeRepairedAt(s, r.machine) <= t || j.hasLeft(s, r.machine, t) }
	return s.mayBeSuccess(t, isRepaired) && !j.isCertainlyUndoneAt(s, t)
}

// hasLeft reports whether a machine of s had left the job by t, while no newer full start had a success anywhere.
// docs/notifications.md: "A failure ends when the job succeeds on that machine again, when the machine has left the
// job"
func (j *jobChecker) hasLeft(s *start, machine string, t instant) bool {
	supersedes := func(newer *start) bool {
		return newer.isFull() && newer.first().ended <= t && newer.first().hasOutcome(succeeded)
	}
	return machine != wholeJob && !slices.Contains(j.keysAt(t).targets, machine) &&
		!slices.ContainsFunc(j.starts[s.index+1:], supersedes)
}

// isCertainlyUndoneAt reports whether the only start after s had failed by t on a machine where s had succeeded, in a
// job that tolerates no failure.
func (j *jobChecker) isCertainlyUndoneAt(s *start, t instant) bool {
	newer := slices.DeleteFunc(slices.Clone(j.starts[s.index+1:]), func(n *start) bool { return n.first().began > t })
	isTolerant := func(keys *jobKeys) bool { return keys.successPercent < 100 }
	if len(newer) != 1 || newer[0].mayBeFull() || newer[0].last().ended >= t ||
		newer[0].first().began < j.checkedFrom || j.anyKeys(period{s.first().began, t}, isTolerant) {
		return false
	}
	for machine, r := range newer[0].resultsAt(t) {
		hasRun := newer[0].last().commands[machine] != nil
		if r.outcome == failed && hasRun && s.resultsAt(t)[machine].outcome == succeeded {
			return true
		}
	}
	return false
}

// mayBeUndoneBy reports whether a partial start after s had begun a command by t that did not succeed.
// For the jobs that follow s, fsm/DESIGN.md: "While a newer partial start has failed where it had succeeded, they wait
// for the repair."
func (j *jobChecker) mayBeUndoneBy(s *start, t instant) bool {
	for _, newer := range j.starts[s.index+1:] {
		for a, r := range newer.results {
			if !newer.isFull() && r.at <= t && r.outcome != succeeded && a.commands[r.machine] != nil {
				return true
			}
		}
	}
	return false
}

// mayBeRepairedAt returns when a partial start first succeeded on a machine where s had not.
func (j *jobChecker) mayBeRepairedAt(s *start, machine string) instant {
	repaired := never
	isAnyMachine := machine == wholeJob || s.first().keys.numberOfTargets > 0
	for _, other := range j.starts[s.index+1:] {
		if other.isFull() || (other.hasParameters && s.needsDefaults()) {
			continue
		}
		for _, r := range other.results {
			if r.outcome == succeeded && (isAnyMachine || r.machine == machine) {
				repaired = min(repaired, r.at)
			}
		}
	}
	return repaired
}

// certainlyCompleteDuring returns the period in which s certainly became a complete success, if it did.
func (j *jobChecker) certainlyCompleteDuring(s *start) (due period, isCertain bool) {
	ended := s.last().ended
	if !s.isFull() || ended == never {
		return period{}, false
	}
	if s.isCertainSuccess(ended) {
		return period{ended, j.deadline(j.decidedBy(s))}, true
	}

	// Otherwise, the next starts must be flawless repairs that begin when s is over, and cover all of its failures.
	failures := j.certainFailures(s, ended)
	for _, r := range s.resultsAt(ended) {
		if r.outcome != succeeded && (!slices.Contains(failures, r) || r.outcome == lost) {
			return period{}, false
		}
	}
	if len(failures) == 0 || s.hasParameters || s.first().keys.numberOfTargets > 0 {
		return period{}, false
	}
	over := j.decidedBy(s)
	for _, repair := range j.starts[s.index+1:] {
		isOvertaken := repair.index+1 < len(j.starts) && j.starts[repair.index+1].first().began < repair.last().ended
		isPlainRepair := !repair.isFull() && !repair.hasParameters && repair.isFlawless()
		if !isPlainRepair || repair.first().began < over || isOvertaken {
			break
		}
		over = repair.last().ended
		failures = slices.DeleteFunc(failures, func(r result) bool { return repair.first().commands[r.machine] != nil })
		if len(failures) == 0 {
			return period{over, j.deadline(over)}, true
		}
		if j.mayBeCompleteAt(s, over) {
			break // the job tolerates the remaining failures
		}
	}
	return period{}, false
}

func (j *jobChecker) checkAfterFailure(follower *jobHistory, triggered []*start) {
	paired := map[*start]bool{}
	for _, next := range triggered {
		at := next.first().began
		s := j.startOfRun(next.afterRun)
		switch {
		case s == nil && !slices.Contains(j.missed, at):
			j.object(ruleAfterFailure, at, "%s started, although no start had failed or was missed", next)
		case s == nil:
		case paired[s]:
			j.object(ruleAfterFailure, at, "%s is the second start after %s", next, s)
		case s.isRunningAt(at) || (s.last().began > at && !s.hasLateResultBy(s.last().began)):
			j.object(ruleAfterFailure, at, "%s started before %s was over", next, s)
		case s.isCertainSuccess(at):
			j.object(ruleAfterFailure, at, "%s started after %s, which has succeeded", next, s)
		}
		paired[s] = true
	}

	for _, s := range j.starts {
		decided := j.decidedBy(s)
		if paired[s] || !s.isFull() || decided == never || len(j.certainFailures(s, decided)) == 0 {
			continue
		}
		due := period{s.last().ended, j.deadline(decided)}
		if j.mustStart(follower, s, due) {
			j.object(ruleAfterFailure, due.from, "%s has failed, but %s did not start", s, follower.name)
		}
	}
}

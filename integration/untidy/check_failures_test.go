package untidy

import (
	"maps"
	"slices"
	"time"
)

// This file works out what is certain about a job's starts and failures. Where the manual leaves room, a start is
// neither certainly failed nor certainly ok, and a failure "may end" at the first moment at which any reading ends it.

// jobChecker checks one job.
type jobChecker struct {
	*history
	*jobHistory
	problems   []*problem // caches certainProblems
	suspended  []*problem // caches suspensions
	violations []violation
}

// resultsAt returns each machine's result in the start at time t. A retry that didn't get to a machine leaves its
// earlier result.
func (s *start) resultsAt(t instant) map[string]result {
	byMachine := map[string]result{}
	for _, a := range s.attempts {
		if a != s.first() && a.matchedAt <= t {
			delete(byMachine, wholeJob)
		}
		for _, r := range a.results {
			earlier, hasEarlier := byMachine[r.machine]
			ranEarlier := earlier.outcome == succeeded || earlier.outcome == failed || earlier.outcome == lost
			keepsEarlier := r.outcome == stopped || r.outcome == interrupted || r.outcome == busy ||
				r.outcome == spared || (ranEarlier && (r.outcome == off || r.outcome == notStarted))
			isRetryWithoutMachines := r.machine == wholeJob && len(byMachine) > 0
			if r.at <= t && !(hasEarlier && keepsEarlier) && !isRetryWithoutMachines {
				byMachine[r.machine] = r
			}
		}
	}
	return byMachine
}

// tally counts the machines of a start.
type tally struct{ ok, off, failed int }

// isSuccess applies the keys success and unreachable.
// docs/states.md: "Every machine must succeed, unless the job sets success or unreachable."
func (c tally) isSuccess(keys *jobKeys) bool {
	counted := c.ok + c.off + c.failed
	if c.off*100 <= keys.unreachablePercent*counted {
		counted -= c.off
	}
	return c.ok > 0 && c.ok*100 >= keys.successPercent*counted
}

// mayBeSuccess reports whether the start can count as a success at t, if the machines that isExcused selects count in
// its favor.
func (s *start) mayBeSuccess(t instant, isExcused func(result) bool) bool {
	var count tally
	excused := 0
	for _, r := range s.resultsAt(t) {
		switch {
		case r.outcome == succeeded:
			count.ok++
		case r.outcome == busy && isExcused(r): // a newer start can do the work that this one left out
			excused++
		case r.outcome.isSkip():
		case isExcused(r):
			excused++
		case r.outcome == off:
			count.off++
		default:
			count.failed++
		}
	}
	count.ok += excused

	return slices.ContainsFunc(s.attempts, func(a *attempt) bool {
		if a.keys.numberOfTargets == 0 || len(s.attempts) == 1 {
			return count.isSuccess(&a.keys)
		}
		// Other machines have stood in for the failed ones, so only as many count as in the first run.
		// docs/retries.md: "With number_of_targets, a retry picks another machine if there is one."
		places := 0
		for _, r := range s.resultsAt(s.first().ended) {
			if !r.outcome.isSkip() {
				places++
			}
		}
		open := max(min(places, a.keys.numberOfTargets)-count.ok, 0)
		withOff := tally{ok: count.ok, off: min(open, count.off), failed: max(open-count.off, 0)}
		return tally{ok: count.ok, failed: open}.isSuccess(&a.keys) || withOff.isSuccess(&a.keys)
	})
}

// isCertainSuccess reports whether the start's own runs had made it a success at t.
func (s *start) isCertainSuccess(t instant) bool {
	var count tally
	for _, r := range s.resultsAt(t) {
		switch r.outcome {
		case succeeded:
			count.ok++
		case off:
			if s.hasCommandFailedOn(r.machine) {
				return false // being off in the retry doesn't excuse that
			}
			count.off++
		case inMaintenance:
		case failed, lost, notStarted, spared:
			count.failed++
		default:
			return false
		}
	}
	return !slices.ContainsFunc(s.attempts, func(a *attempt) bool { return !count.isSuccess(&a.keys) })
}

func (s *start) hasCommandFailedOn(machine string) bool {
	for _, r := range s.results {
		if r.machine == machine && (r.outcome == failed || r.outcome == lost) {
			return true
		}
	}
	return false
}

// mayEndAt returns the earliest time at which the failure r of start s may have ended, or have been suspended.
// docs/notifications.md: "Once a full start has skipped that machine, its failure is suspended"
func (j *jobChecker) mayEndAt(s *start, r result) instant {
	end := j.mayEndForGoodAt(s, r)
	for _, other := range j.starts[s.index:] {
		if other.first().began > end {
			break
		}
		for _, next := range other.results {
			isLater := other != s || next.at > r.at
			if next.outcome == inMaintenance && next.machine == r.machine && isLater && other.mayBeFull() {
				end = min(end, next.at)
			}
		}
	}
	return end
}

// mayEndForGoodAt returns the earliest time at which the failure r of start s may have ended.
// docs/notifications.md: "A failure ends when the job succeeds on that machine again, when the machine has left the
// job"
func (j *jobChecker) mayEndForGoodAt(s *start, r result) instant {
	end := never
	// docs/notifications.md: "With number_of_targets, the failures of all full starts count as one problem."
	picksMachines := s.first().keys.numberOfTargets > 0
	isAnyMachine := picksMachines || r.machine == wholeJob
	for _, other := range j.starts[s.index:] {
		if other.first().began > end {
			break
		}
		hasOtherParameters := other.hasParameters && s.needsDefaults()
		for a, next := range other.results {
			isLater := other != s || next.at > r.at
			isSuccess := next.outcome == succeeded && (isAnyMachine || next.machine == r.machine)
			if isLater && isSuccess && !hasOtherParameters {
				end = min(end, next.at)
			}
			if next.machine != r.machine || !isLater {
				continue
			}
			isStoppedLater := other == s && a == s.first() && next.outcome == stopped
			if next.outcome == notTargeted || isStoppedLater {
				end = min(end, next.at)
			}
		}
		if other != s && other.mayBeFull() {
			end = min(end, j.fullStartMayEndAt(other, r, isAnyMachine))
		}
	}
	return end
}

// fullStartMayEndAt returns the earliest time at which a newer full start may end the failure r without a success on
// its machine.
// docs/notifications.md: "If the job allows some failures, as with success: 90%, its next successful full start ends
// them all."
func (j *jobChecker) fullStartMayEndAt(full *start, r result, isAnyMachine bool) instant {
	for _, a := range full.attempts {
		if a.matchedAt != never && r.machine != wholeJob && !slices.Contains(a.keys.targets, r.machine) {
			return a.matchedAt
		}
		if a.matchedAt != never && r.machine == wholeJob {
			// docs/notifications.md: "A failure to launch ends once a full start has machines."
			return a.matchedAt
		}
	}

	for _, t := range j.momentsOfChange(full) {
		next, hasResult := full.resultsAt(t)[r.machine]
		wasNotTried := !hasResult || next.outcome == stopped || next.outcome == busy || next.outcome == inMaintenance
		isInconclusive := wasNotTried || (next.outcome == off && r.outcome != off)
		if isInconclusive && !isAnyMachine {
			continue
		}
		if full.mayBeSuccess(t, func(other result) bool { return j.hasNewerSuccess(full, other.machine, t) }) {
			return t
		}
	}
	return never
}

// momentsOfChange returns the times at which the start may have turned into a success, in order.
func (j *jobChecker) momentsOfChange(s *start) (moments []instant) {
	ended := s.first().ended
	if ended == never {
		return nil
	}
	for _, a := range s.attempts {
		if a.ended != never {
			moments = append(moments, a.ended)
		}
	}
	if keys := &s.last().keys; keys.successPercent < 100 || keys.unreachablePercent > 0 {
		superseded := never // once a newer full start has ended
		for _, other := range j.starts[s.index:] {
			if other.first().began > superseded {
				break
			}
			if other != s && other.isFull() && other.first().began > j.decidedBy(s) {
				superseded = min(superseded, other.first().ended)
				continue
			}
			for _, r := range other.results {
				if r.outcome == succeeded && r.at > ended {
					moments = append(moments, r.at)
				}
			}
			if other.last().ended != never && other.last().ended > ended {
				moments = append(moments, other.last().ended)
			}
		}
	}
	slices.Sort(moments)
	return moments
}

// hasNewerSuccess reports whether a start after s had succeeded on the machine by t.
// docs/states.md: "A later success on a machine repairs the failure there."
func (j *jobChecker) hasNewerSuccess(s *start, machine string, t instant) bool {
	isAnyMachine := machine == wholeJob || s.first().keys.numberOfTargets > 0
	for _, other := range j.starts[s.index+1:] {
		if other.first().began > t {
			break
		}
		for _, r := range other.results {
			if r.outcome == succeeded && r.at <= t && (isAnyMachine || r.machine == machine) {
				return true
			}
		}
	}
	return false
}

// certainFailures returns the failures of s that are certainly open at t, sorted by machine. It returns none unless the
// start had certainly failed by then. A retry may still follow.
func (j *jobChecker) certainFailures(s *start, t instant) (failures []result) {
	if s.first().ended > t {
		return nil
	}
	byMachine := s.resultsAt(t)
	// For a catch-up run, docs/retries.md: "You aren't notified if a machine stays off."
	mayIgnoreOff := s.cause == "catch-up" || j.mayIgnoreOff(s, t)
	for _, machine := range slices.Sorted(maps.Keys(byMachine)) {
		r := byMachine[machine]
		// docs/recovery.md: "If a command is still running, its real result appears in the run later, except after
		// --foreign. The late result sends no message"
		isAbandoned := slices.ContainsFunc(j.restores, period{s.first().began, r.at}.contains)
		if r.outcome.isFailure() && !(r.outcome == off && mayIgnoreOff) && !isAbandoned && j.mayEndAt(s, r) > t {
			failures = append(failures, r)
		}
	}
	if len(failures) == 0 {
		return nil
	}

	isExcused := func(r result) bool {
		return !slices.Contains(failures, r) && (r.outcome != busy || j.hasNewerSuccess(s, r.machine, t))
	}
	if s.mayBeSuccess(t, isExcused) || s.mayBeSuccess(s.first().ended, func(result) bool { return false }) {
		return nil
	}
	return failures
}

// mayIgnoreOff reports whether the machines that were off in s may be within the share that the job ignores at t.
// docs/states.md: "With unreachable: 2%, up to 2% of the machines may be down."
func (j *jobChecker) mayIgnoreOff(s *start, t instant) bool {
	offCount, counted := 0, 0
	for _, r := range s.resultsAt(t) {
		if r.outcome == off && !j.hasNewerSuccess(s, r.machine, t) {
			offCount++
		}
		if !r.outcome.isSkip() || r.outcome == busy {
			counted++
		}
	}
	return slices.ContainsFunc(s.attempts, func(a *attempt) bool {
		return a.keys.unreachablePercent > 0 && offCount*100 <= a.keys.unreachablePercent*counted
	})
}

// removalAfter returns the first time from t on at which the job is not in the configuration.
func (j *jobChecker) removalAfter(t instant) instant {
	if j.keysAt(t).isRemoved {
		return t
	}
	for i := range j.versions {
		if keys := &j.versions[i]; keys.isRemoved && keys.since > t {
			return keys.since
		}
	}
	return never
}

// decidedBy returns the time by which the start is certainly over: its last run has ended, and no retry can be waiting.
// docs/concepts.md: "The start has failed only if db-2 still fails in the last retry."
func (j *jobChecker) decidedBy(s *start) instant {
	last := s.last()
	hasRetriesLeft := func(keys *jobKeys) bool { return keys.retries >= len(s.attempts) }
	if last.ended == never {
		return never
	}

	lastResult := last.ended
	mayRetry := false
	for _, r := range s.results {
		mayRetry = mayRetry || (r.outcome != succeeded && !r.outcome.isSkip())
	}
	if !mayRetry || !(hasRetriesLeft(&last.keys) || hasRetriesLeft(j.keysAt(last.ended))) {
		return lastResult
	}
	if last.killedAt != never {
		return min(max(lastResult, last.killedAt), j.removalAfter(lastResult))
	}

	// The retry waits for its delay and for a leader.
	// docs/retries.md: "A retry waits while a catch-up run of its start is running on one of its machines."
	decided := j.deadline(lastResult + max(last.keys.retryDelay, j.keysAt(last.ended).retryDelay))
	for _, other := range j.starts {
		if other != s && other.cause == "catch-up" && other.first().began <= decided {
			decided = min(max(decided, j.deadline(other.last().ended)), never)
		}
	}
	return min(decided, j.removalAfter(lastResult))
}

// isPastNotifyAfter reports whether the machine, or the job, has certainly failed often enough in a row with start s.
// docs/notifications.md: "The notification then waits until three starts in a row have failed or been missed."
func (j *jobChecker) isPastNotifyAfter(s *start, machine string, t instant) bool {
	needed := s.first().keys.notifyAfter
	j.anyKeys(period{s.first().began, j.deadline(t)}, func(keys *jobKeys) bool {
		needed = max(needed, keys.notifyAfter)
		return false
	})
	if needed <= 1 {
		return true
	}

	// A newer start that has ended sooner may have made the job recover, which restarts the job's count.
	isJobStreak := !j.hasNewerSuccess(s, wholeJob, t)
	onMachine, ofJob := 0, 0
	later := never
	for _, earlier := range slices.Backward(j.starts[:s.index+1]) {
		decided := j.decidedBy(earlier)
		isInOrder := decided <= min(t, later) && decided >= j.checkedFrom && !earlier.hasParameters
		if !isInOrder || j.wasRemovedDuring(period{earlier.first().began, t}) {
			break
		}
		later = earlier.first().began

		isOnMachine := func(r result) bool { return r.machine == machine }
		if slices.ContainsFunc(j.certainFailures(earlier, t), isOnMachine) {
			onMachine++
		}
		isJobStreak = isJobStreak && earlier.isFull() && !earlier.hasLateResultBy(t) &&
			len(j.certainFailures(earlier, decided)) > 0
		if isJobStreak {
			ofJob++
		}
		if max(onMachine, ofJob) >= needed {
			return true
		}
	}
	return false
}

// certainlyEndsAt returns the time by which a failure on the machine in start s has certainly ended.
// docs/states.md: "Only a run with the default parameters repairs a scheduled start."
// docs/notifications.md: "Updates and recoveries wait for any retry."
func (j *jobChecker) certainlyEndsAt(s *start, r result) instant {
	for _, other := range j.starts[s.index+1:] {
		if other.hasParameters {
			continue
		}
		next, hasResult := other.resultsAt(never)[r.machine]
		wasAbandoned := other.first().began < j.checkedFrom && other.first().hasOutcome(interrupted)
		if hasResult && next.outcome == succeeded && !wasAbandoned {
			return max(j.decidedBy(other), j.decidedBy(s), r.at)
		}
	}
	return never
}

// mayFailDuring reports whether the job may have had a failure on the machine at some time in p.
func (j *jobChecker) mayFailDuring(machine string, p period) bool {
	for _, s := range j.starts {
		for _, r := range s.results {
			isBad := r.machine == machine && r.outcome != succeeded && r.outcome != inMaintenance
			if isBad && r.at <= p.to && j.certainlyEndsAt(s, r) >= p.from {
				return true
			}
		}
	}
	return false
}

// longestRunBefore returns an upper limit for the longest of the runs before t that count as usual. After a first
// success, one run that took far longer than all others is not usual, whether or not it was reported.
// docs/notifications.md: "One unusually long run doesn't count."
func (j *jobChecker) longestRunBefore(t instant) time.Duration {
	var longest, second, outlier time.Duration
	firstSuccess := never
	for _, s := range j.starts {
		for _, a := range s.attempts {
			if a.ended > t || (a.wasCutShort && !a.hasOutcome(lost) && a.began >= j.checkedFrom) {
				continue
			}
			second = max(second, min(longest, a.ended-a.began))
			if a.ended-a.began > longest {
				longest = a.ended - a.began
				outlier = 0
				if a.began > max(firstSuccess, j.checkedFrom) {
					outlier = a.longestCommand()
				}
			}
		}
		if s.isFlawless() {
			firstSuccess = min(firstSuccess, s.first().ended)
		}
	}
	if outlier > 3*second {
		return second
	}
	return longest
}

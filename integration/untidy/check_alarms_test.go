package untidy

import (
	"slices"
	"time"
)

// This file checks the other direction: each message must have a problem, and must be news.

// checkAlarms checks that each machine that a message names has failed, and that no message repeats the one before.
func (j *jobChecker) checkAlarms(channel string) {
	var previous message
	var announced []string // an update can also name failures that are still held back, and that are reported later
	var since instant      // when the channel last got a message, apart from those that came together with this one
	for _, m := range j.messagesTo(channel) {
		if previous.at < m.at {
			since = previous.at
		}
		// An update is about what still fails. Other messages also report failures that have ended in the meantime.
		// fsm/DESIGN.md: "A problem that has ended stays until that is reported"
		during := period{since, m.at}
		if m.Update {
			during.from = m.at
		}
		for _, machine := range m.FailedOn {
			if !j.mayFailDuring(machine, during) {
				j.object(ruleTrueAlarm, m.at, "%s got %q, but %s doesn't fail", channel, m.Title, machine)
			}
		}
		isNews := func(machine string) bool { return !slices.Contains(announced, machine) }
		if !slices.ContainsFunc(m.FailedOn, isNews) && j.isRepeat(&previous, &m) {
			j.object(ruleBounded, m.at, "%s got %q again", channel, m.Title)
		}
		hasEnded := func(machine string) bool { return slices.Contains(m.EndedOn, machine) }
		announced = slices.DeleteFunc(slices.Clone(announced), hasEnded)
		if m.Over || (!m.Update && m.Kind == "failed") {
			announced = m.FailedOn
		}
		previous = m
	}
}

// isRepeat reports whether m reports the same failures as previous, although nothing has changed in between.
func (j *jobChecker) isRepeat(previous, m *message) bool {
	machines := slices.Sorted(slices.Values(m.FailedOn))
	isSame := len(machines) > 0 && slices.Equal(machines, slices.Sorted(slices.Values(previous.FailedOn)))
	// docs/notifications.md: "If only some problems end, the channels get an update that names the machines that still
	// fail."
	// docs/notifications.md: "it counts as unsteady, and you get only summaries"
	if !isSame || m.NotStarted > 0 || m.Update || m.Unsteady || previous.Unsteady {
		return false
	}
	between := period{previous.at, m.at}
	// docs/stopping.md: "When the mark expires or is removed, the problems that are still open are reported again."
	isMarkEnd := func(mark *period) bool { return between.contains(mark.to) }
	// For a suspended failure, docs/notifications.md: "it is set aside, and reported again after the maintenance"
	isWindowEnd := func(w *window) bool { return j.deadline(w.to) >= m.at && between.contains(w.to) }
	// docs/notifications.md: "A channel that you add gets the open problems."
	lacksChannel := func(keys *jobKeys) bool { return !slices.Contains(keys.channels, m.channel) }
	if j.anyKeys(between, lacksChannel) || slices.ContainsFunc(j.marks, isMarkEnd) ||
		slices.ContainsFunc(j.windows, isWindowEnd) {
		return false
	}
	for _, machine := range machines {
		isOpenThroughout := func(p *problem) bool {
			return p.kind == "failed" && p.machine == machine && p.from <= between.from && p.to > between.to
		}
		if !slices.ContainsFunc(j.certainProblems(), isOpenThroughout) || j.mayWorsen(machine, between) {
			return false
		}
	}
	return true
}

// checkMessageCount checks how many messages the job causes in a short and in a long period. Each action of an operator
// may add a problem and its recovery.
func (j *jobChecker) checkMessageCount(channel string) {
	limits := []struct {
		within   time.Duration
		messages int
	}{{time.Hour, 12}, {6 * time.Hour, 30}}
	messages := j.messagesTo(channel)
	for _, limit := range limits {
		for i, first := range messages {
			during := period{first.at, first.at + limit.within}
			allowed := limit.messages
			for _, t := range j.actions {
				if during.contains(t) {
					allowed += 2
				}
			}
			if i+allowed < len(messages) && during.contains(messages[i+allowed].at) {
				j.object(ruleBounded, first.at, "%s got more than %d messages in %s", channel, allowed, limit.within)
			}
		}
	}
}

// mayWorsen reports whether a failure on the machine may have become news again during p, because a start got further
// there than the failed ones before it: to a machine that had been spared, or to the command on one that had been down.
// docs/notifications.md: "A failure that gets worse is reported again, as when a machine that was down fails the
// command."
func (j *jobChecker) mayWorsen(machine string, p period) bool {
	progress := map[outcome]int{spared: 1, off: 2, lost: 2, interrupted: 2, notStarted: 3, failed: 4}
	least, most := progress[failed], 0
	for _, s := range j.starts {
		for _, r := range s.results {
			if (machine != wholeJob && r.machine != machine) || progress[r.outcome] == 0 || r.at > p.to {
				continue
			}
			if j.decidedBy(s) >= p.from || s.last().hasOutcome(lost) { // a late result can open the start again
				most = max(most, progress[r.outcome])
			}
			if j.certainlyEndsAt(s, r) >= p.from {
				least = min(least, progress[r.outcome])
			}
		}
	}
	return most > least
}

// checkCause checks that what a message reports has happened. checkAlarms checks the machines that it names.
func (j *jobChecker) checkCause(m *message) {
	s := j.startOfRun(m.Run)
	switch {
	case m.Over || m.reportsNoProblem() || (s != nil && s.first().began < j.checkedFrom):
	case s == nil:
		if m.Kind != "missed" || len(j.outages) == 0 || j.outages[0].from > m.at {
			j.object(ruleTrueAlarm, m.at, "%q names no run, and no start was missed", m.Title)
		}
	case m.Kind == "missed":
		j.checkHang(m, s.attempts[slices.IndexFunc(s.attempts, func(a *attempt) bool { return a.id == m.Run })])
	case m.Kind == "late":
		end := min(m.at, j.decidedBy(s))
		if s.hasLateResultBy(m.at) { // it may have caused another retry
			end = m.at
		}
		if limit := s.first().keys.finishWithin; limit == 0 || end-s.due < limit {
			j.object(ruleTrueAlarm, m.at, "%q, but the start was on time", m.Title)
		}
	default:
		j.checkFailureIsCertain(m, s)
		j.checkNotifyAfter(m, s)
	}
}

// checkFailureIsCertain checks that a start which is reported as failed could no longer succeed by itself.
func (j *jobChecker) checkFailureIsCertain(m *message, s *start) {
	a := s.last()
	// docs/notifications.md: "An edit, or the late result of a lost machine, can still cause a retry after the
	// message."
	isEdited := j.keysAt(a.ended).since > s.first().began
	if a.ended <= m.at || isEdited || s.hasLateResultBy(a.began) {
		return
	}
	if a.began > m.at || (s.isCertainSuccess(a.ended) && a.ended != never) {
		j.object(ruleTrueAlarm, m.at, "%q, but %s could still succeed", m.Title, s)
	}
}

// checkNotifyAfter counts the starts that may have failed since the job was last certainly healthy.
func (j *jobChecker) checkNotifyAfter(m *message, s *start) {
	wasUnsteady := slices.ContainsFunc(j.messages, func(o message) bool { return o.Unsteady && o.at <= m.at })
	since := instant(0)
	for _, earlier := range j.starts[:s.index] {
		life := period{earlier.first().began, j.deadline(earlier.last().ended)}
		isSuccess := earlier.isFull() && !earlier.hasParameters && earlier.isFlawless()
		if isSuccess && !wasUnsteady && j.isCalm(earlier, life) {
			since = life.from
		}
	}
	streak := period{since, m.at}
	// An outage can add missed starts.
	// docs/notifications.md: "The notification then waits until three starts in a row have failed or been missed."
	if m.Update || since < j.checkedFrom || slices.ContainsFunc(j.outages, streak.overlaps) {
		return
	}

	count := 0
	for _, other := range j.starts {
		if streak.contains(other.first().began) && !other.isFlawless() {
			count++
		}
	}
	if !j.anyKeys(streak, func(keys *jobKeys) bool { return keys.notifyAfter <= count || keys.isRemoved }) {
		j.object(ruleNotifyAfter, m.at, "%q after only %d failed starts", m.Title, count)
	}
}

// checkHang checks a message which says that the run a blocks its job.
func (j *jobChecker) checkHang(m *message, a *attempt) {
	// For a lost machine, docs/channels.md: "a start was missed or blocked, or a run hangs"
	// After a restore, docs/recovery.md: "You get a message that those commands are lost"
	if a.hasOutcome(lost) || a.hasOutcome(interrupted) {
		return
	}
	elapsed, usual := min(m.at, a.ended)-a.began, j.usualDurationBefore(a.began)
	isOnlyLate := a.keys.finishWithin > 0 && !m.Update && !j.wasRemovedDuring(period{a.began, m.at})
	if isOnlyLate || !j.mayHang(a) || elapsed < 2*usual {
		j.object(ruleTrueHang, m.at, "%q after %s, although runs have taken %s and finish_within is %s",
			m.Title, elapsed, usual, a.keys.finishWithin)
	}
}

// mayHang reports whether the run may have blocked three starts.
func (j *jobChecker) mayHang(a *attempt) bool {
	life := period{a.began, a.ended}
	count := 0
	for _, t := range j.ticks {
		if t.start == nil && life.contains(t.at) {
			count++
		}
	}
	for _, s := range j.starts {
		for _, other := range s.attempts {
			if life.contains(other.matchedAt) && other.hasOutcome(busy) {
				count++
			}
		}
	}
	return count >= 3 || a.keys.every == 0 // the history lacks the skipped starts of a follower
}

// usualDurationBefore returns a lower limit for the longest of the runs before t that count as usual. The longest
// may not count, unless it was the job's first, and no other ended before it.
// docs/notifications.md: "One unusually long run doesn't count."
func (j *jobChecker) usualDurationBefore(t instant) (usual time.Duration) {
	var longest time.Duration
	for _, s := range j.starts {
		for _, a := range s.attempts {
			isOdd := func(r result) bool { return r.outcome != succeeded && r.outcome != failed }
			if a.began < j.checkedFrom || a.ended >= t || a.wasCutShort || slices.ContainsFunc(a.results, isOdd) {
				continue
			}
			duration := a.longestCommand()
			endedEarlier := func(other *start) bool { return other.first().ended < a.ended }
			isFirstSuccess := s == j.starts[0] && s.isFlawless() && !slices.ContainsFunc(j.starts, endedEarlier)
			if !isFirstSuccess {
				usual = max(usual, min(duration, longest))
				longest = max(longest, duration)
			} else {
				usual = max(usual, duration)
			}
		}
	}
	return usual
}

func (a *attempt) longestCommand() (duration time.Duration) {
	for _, command := range a.commands {
		duration = max(duration, min(command.to, a.ended)-command.from)
	}
	return duration
}

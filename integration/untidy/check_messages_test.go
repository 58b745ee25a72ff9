package untidy

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// rule names a part of G9, or of the agreement between the views.
type rule string

const (
	ruleReported      rule = "every problem is reported"
	ruleTrueRecovery  rule = "no recovery while a problem is open"
	ruleRecoverySent  rule = "the recovery is sent"
	ruleTrueAlarm     rule = "only problems are reported"
	ruleTrueHang      rule = "only unusually long runs hang"
	ruleNotifyAfter   rule = "no message before notify_after"
	ruleSuspended     rule = "maintenance is no recovery"
	ruleBounded       rule = "the number of messages is bounded"
	ruleAfterStarts   rule = "after starts for each success"
	ruleAfterOnly     rule = "after starts only for a success"
	ruleAfterFailure  rule = "after_failure starts once for each failure"
	ruleRetryNotStale rule = "no retry where a newer start has succeeded"
	ruleSameAnswer    rule = "all views give the same answer"
	ruleTrueAnswer    rule = "the answers are true"
)

type violation struct {
	rule rule
	job  string
	at   instant
	text string
}

func (v violation) String() string {
	return fmt.Sprintf("%s: %s at %s: %s", v.rule, v.job, formatInstant(v.at), v.text)
}

// findViolations returns the first violation of each rule by each job.
func findViolations(h *history) (violations []violation) {
	for _, job := range h.jobs {
		j := &jobChecker{history: h, jobHistory: job}
		for _, channel := range j.channels() {
			for _, p := range j.certainProblems() {
				j.checkReported(p, channel)
			}
			j.checkRecoveries(channel)
			j.checkRecoverySent(channel)
			j.checkAlarms(channel)
			j.checkMessageCount(channel)
		}
		for i := range j.messages {
			j.checkCause(&j.messages[i])
		}
		j.checkRetries()
		for i := range j.answers {
			j.checkAnswer(&j.answers[i])
		}
		for _, follower := range h.jobs {
			j.checkFollower(follower)
		}
		violations = append(violations, j.violations...)
	}
	return violations
}

func (j *jobChecker) object(broken rule, at instant, format string, args ...any) {
	isRepeat := slices.ContainsFunc(j.violations, func(v violation) bool { return v.rule == broken })
	// fsm/DESIGN.md: "each change of behavior waits for a command that activates it"
	if at >= j.checkedFrom && !isRepeat {
		j.violations = append(j.violations, violation{broken, j.name, at, fmt.Sprintf(format, args...)})
	}
}

func (j *jobChecker) channels() (all []string) {
	for i := range j.versions {
		all = append(all, j.versions[i].channels...)
	}
	slices.Sort(all)
	return slices.Compact(all)
}

func (j *jobChecker) messagesTo(channel string) []message {
	return slices.DeleteFunc(slices.Clone(j.messages), func(m message) bool { return m.channel != channel })
}

func (j *jobChecker) covers(w *window) bool {
	return w.machine == "" && (w.job == "" || w.job == j.name)
}

func (j *jobChecker) isUnderWindow(p period) bool {
	return slices.ContainsFunc(j.windows, func(w *window) bool { return j.covers(w) && w.overlaps(p) })
}

// holds returns the periods during which maintenance or a mark may hold the problem back.
func (j *jobChecker) holds(p *problem) (holds []period) {
	// docs/notifications.md: "A problem that begins while its job or machine is under maintenance is reported when the
	// maintenance ends, if it is still open."
	// That includes a newer failure that takes this one's place.
	arisings := []period{{p.arose.from, max(p.arose.to, j.checkedFrom)}} // older rules kept no times
	for _, s := range j.starts {
		for _, r := range s.results {
			if r.outcome.isFailure() && r.at > p.from && (p.machine == wholeJob || r.machine == p.machine) {
				arisings = append(arisings, period{r.at, j.decidedBy(s)})
			}
		}
	}
	for _, mark := range j.marks { // the problem arises again when its mark ends
		arisings = append(arisings, period{mark.to, mark.to})
	}
	var windows []period
	for _, w := range j.windows {
		if (j.covers(w) && !w.isPause) || (w.machine != "" && (p.machine == wholeJob || w.machine == p.machine)) {
			if slices.ContainsFunc(arisings, w.overlaps) || slices.ContainsFunc(windows, w.overlaps) {
				windows = append(windows, w.period)
			}
		}
	}

	// For a mark, docs/stopping.md: "silence a failure that you know of"
	// docs/stopping.md: "When the mark expires or is removed, the problems that are still open are reported again."
	for _, mark := range j.marks {
		markedAt := max(mark.from, j.checkedFrom) // a mark of older rules covers whatever fails at the upgrade
		if p.machine == wholeJob || j.mayFailDuring(p.machine, period{markedAt, markedAt}) {
			if !j.hasEndedBetween(p.machine, period{markedAt, p.arose.from}) {
				holds = append(holds, *mark)
			}
		}
	}
	return slices.Concat(holds, windows, p.awaitsStart)
}

// hasEndedBetween reports whether all failures on the machine certainly ended during p.
func (j *jobChecker) hasEndedBetween(machine string, p period) bool {
	return machine != wholeJob && p.from < p.to && !j.mayFailDuring(machine, period{p.to, p.to})
}

// mentions reports whether the message says that the job has the problem.
func (m *message) mentions(p *problem) bool {
	isBlocked := strings.Contains(m.Title, "blocked")
	switch {
	case m.Over || m.reportsNoProblem():
		return false
	case p.kind == "blocked" || p.kind == "late": // both are about a run that doesn't end
		return isBlocked || m.Kind == "late"
	case p.kind == "failed" && p.machine != wholeJob:
		// For not_started, docs/channels.md: "The number of machines that a stopped rollout didn't reach"
		return m.Kind == "failed" && (slices.Contains(m.FailedOn, p.machine) || (p.wasSpared && m.NotStarted > 0))
	default:
		return m.Kind == p.kind && !isBlocked
	}
}

// reportsNoProblem reports whether the message says that the job has no problem, without being a recovery.
func (m *message) reportsNoProblem() bool { return strings.HasSuffix(m.Title, "at the moment") }

// retracts reports whether a reader of the message would think that the problem has ended.
func (m *message) retracts(p *problem) bool {
	return m.Over || m.reportsNoProblem() || (p.kind == "failed" && slices.Contains(m.EndedOn, p.machine))
}

// knows reports whether the channel's messages up to t say that the job has the problem.
func (j *jobChecker) knows(messages []message, p *problem, t instant) bool {
	for _, m := range slices.Backward(messages) {
		// An alert that was open at the upgrade counts for whatever was wrong then.
		isOldAlert := m.at < j.checkedFrom && !m.Over && j.wasWrongAtUpgrade(p)
		switch {
		case m.at > t:
		case m.mentions(p) || isOldAlert:
			return true
		case m.retracts(p):
			return false
		}
	}
	return false
}

func (j *jobChecker) wasWrongAtUpgrade(p *problem) bool {
	return p.machine == wholeJob || j.mayFailDuring(p.machine, period{j.checkedFrom, j.checkedFrom})
}

// nextSummaryBy returns when the pause of a job that is unsteady at t ends at the latest. For a steady job, that is t.
// docs/notifications.md: "you get only summaries. They come at intervals that grow from 15 minutes to 4 hours."
func (j *jobChecker) nextSummaryBy(t instant) instant {
	const firstPause, longestPause = 15 * time.Minute, 4 * time.Hour
	var pause time.Duration
	var last instant
	for _, m := range j.messages {
		switch {
		case m.at > t:
		case m.Over || strings.Contains(m.Reason, "each change is reported again"):
			pause = 0
		case m.Unsteady && m.at > last:
			pause = min(max(2*pause, firstPause), longestPause)
			last = m.at
		}
	}
	if pause == 0 {
		return t
	}
	return max(t, last+pause)
}

// checkReported checks that the channel is notified of the problem, and is not left thinking that it has ended.
func (j *jobChecker) checkReported(p *problem, channel string) {
	if !p.isReportable {
		return
	}
	messages := j.messagesTo(channel)
	moments := []instant{max(p.from, j.checkedFrom)}
	for _, m := range messages {
		if m.retracts(p) && !j.keysAt(m.at).isRemoved {
			moments = append(moments, m.at)
		}
	}
	for i := range j.versions {
		moments = append(moments, j.versions[i].since)
	}

	for _, t := range moments {
		if t >= moments[0] && t < p.to && !j.knows(messages, p, t) {
			j.checkMentioned(p, channel, t, "")
		}
	}
	for _, mark := range j.marks {
		// The mark must have covered the problem, and no other mark may have replaced it.
		isReplaced := slices.ContainsFunc(j.marks, func(other *period) bool { return other.from == mark.to })
		coversProblem := mark.from > max(p.from, j.checkedFrom) && mark.to < p.to && !j.mayWorsen(p.machine, *mark)
		if p.kind == "failed" && coversProblem && !isReplaced {
			j.checkMentioned(p, channel, mark.to, " after its mark ended")
		}
	}
}

// heldUntil returns the first time from t on at which no rule holds the problem back.
func (j *jobChecker) heldUntil(p *problem, t instant) instant {
	holds := j.holds(p)
	for t < j.end {
		t = j.nextSummaryBy(t)
		isHolding := func(hold period) bool { return hold.to > t && hold.from <= j.deadline(t) }
		i := slices.IndexFunc(holds, isHolding)
		if i < 0 {
			break
		}
		t = holds[i].to
	}
	return t
}

// checkMentioned checks that a message about the problem follows soon after t, or as soon as nothing holds it back.
func (j *jobChecker) checkMentioned(p *problem, channel string, t instant, occasion string) {
	due := j.heldUntil(p, t)
	deadline := j.deadline(due)

	// A problem is reported even if it ends before a leader has looked, unless a rule held it back until then.
	// After maintenance, docs/notifications.md: "is reported when the maintenance ends, if it is still open"
	mayHaveEnded := p.to <= deadline && (due > t || t > p.from)
	// For the key notify, docs/jobs.md: "the channels that are told of the job's problems"
	lacksChannel := j.anyKeys(period{min(t, p.arose.to), deadline}, func(keys *jobKeys) bool {
		return keys.since >= t && !slices.Contains(keys.channels, channel)
	})
	if deadline > j.end || mayHaveEnded || lacksChannel || !slices.Contains(j.keysAt(t).channels, channel) {
		return
	}
	// A removed job's failures are reported once, unless a rule holds them back. Then they end.
	// docs/notifications.md: "A failure ends when the job succeeds on that machine again, when the machine has left the
	// job, or when you remove the job."
	mustBeReported := p.kind == "failed" && t == p.from && due == t && j.keysAt(t).since <= p.arose.to
	if j.wasRemovedDuring(period{p.arose.from, deadline}) && !mustBeReported {
		return
	}

	// A start that may have been waiting for a retry can have been reported earlier.
	from := t
	if t == p.from {
		from = p.arose.from
	}
	isReport := func(m message) bool { return m.at >= from && m.at <= deadline && m.mentions(p) }
	if !slices.ContainsFunc(j.messagesTo(channel), isReport) {
		j.object(ruleReported, t, "%s was not notified%s by %s: %s", channel, occasion, formatInstant(deadline), p)
	}
}

// checkRecoveries checks that the job had no open problem whenever the channel got a recovery.
func (j *jobChecker) checkRecoveries(channel string) {
	for _, m := range j.messagesTo(channel) {
		if !m.Over || !slices.Contains(j.keysAt(m.at).channels, channel) {
			continue
		}
		for _, p := range j.certainProblems() {
			// docs/notifications.md: "A failure ends when the job succeeds on that machine again, when the machine has
			// left the job, or when you remove the job."
			if p.from < m.at && m.at < p.to && !j.wasRemovedDuring(period{p.arose.from, m.at}) {
				j.object(ruleTrueRecovery, m.at, "%s got %q despite %s", channel, m.Title, p)
			}
		}
		for _, p := range j.suspensions() {
			// For suspended, docs/channels.md: "the job has not been repaired, but its failing machines are under
			// maintenance"
			if p.contains(m.at) && !strings.Contains(m.Title, "suspended") {
				j.object(ruleSuspended, m.at, "%s got %q despite %s", channel, m.Title, p)
			}
		}
		for _, s := range j.starts {
			isBeingRetried := len(s.attempts) > 1 && s.last().ended > m.at && j.isChecked(s)
			if !isBeingRetried || j.wasRemovedDuring(period{s.first().began, m.at}) {
				continue
			}
			if failures := j.certainFailures(s, m.at); len(failures) > 0 && len(j.certainFailures(s, m.at+grace)) > 0 {
				j.object(ruleTrueRecovery, m.at, "%s got %q while %s was being retried on %s",
					channel, m.Title, s, failures[0].machine)
			}
		}
	}
}

// checkRecoverySent checks that the channel's alert ends once the job has succeeded everywhere, and stays that way.
func (j *jobChecker) checkRecoverySent(channel string) {
	messages := j.messagesTo(channel)
	for _, s := range j.starts {
		ended := s.last().ended
		if !s.isFull() || s.hasParameters || !s.isFlawless() || s.first().began < j.checkedFrom {
			continue
		}
		deadline := j.deadline(ended)
		// docs/notifications.md: "The job is steady again after an hour without a new failure or recovery. Only then
		// are you told that it has recovered."
		isSummary := func(m message) bool { return m.Unsteady && m.at <= deadline }
		if slices.ContainsFunc(j.messages, isSummary) {
			deadline = j.deadline(deadline + time.Hour)
		}
		if deadline > j.end || !j.isCalm(s, period{s.first().began, deadline}) {
			continue
		}

		isLater := func(m message) bool { return m.at > deadline }
		earlier := slices.DeleteFunc(slices.Clone(messages), isLater)
		if len(earlier) == 0 || !slices.Contains(j.keysAt(ended).channels, channel) {
			continue
		}
		// Older rules forgot a channel that had left the job.
		// fsm/DESIGN.md: "each change of behavior waits for a command that activates it"
		last := earlier[len(earlier)-1]
		hasLeft := func(keys *jobKeys) bool { return !slices.Contains(keys.channels, channel) }
		wasForgotten := last.at < j.checkedFrom && j.anyKeys(period{last.at, j.checkedFrom}, hasLeft)
		// For a removed job's failure, docs/stopping.md: "the job's channels get that as their last message"
		wasLastMessage := strings.Contains(last.Reason, "no retry or recovery follows")
		if !last.Over && !wasForgotten && !wasLastMessage {
			j.object(ruleRecoverySent, ended, "%s succeeded everywhere, but at %s the last message to %s is still %q",
				s, formatInstant(deadline), channel, last.Title)
		}
	}
}

// isFlawless reports whether the start's only run succeeded in time on all of its machines.
func (s *start) isFlawless() bool {
	a := s.first()
	isLate := a.keys.finishWithin > 0 && a.ended-s.due >= a.keys.finishWithin
	isFlaw := func(r result) bool { return r.outcome != succeeded }
	return a.ended != never && len(a.results) > 0 && !slices.ContainsFunc(a.results, isFlaw) &&
		a.killedAt == never && !isLate
}

// isCalm reports whether nothing but flawless starts happened to the job during p, which begins with s.
func (j *jobChecker) isCalm(s *start, p period) bool {
	for _, other := range j.starts {
		lastNews := j.decidedBy(other)
		for _, a := range other.attempts {
			for _, command := range a.commands {
				lastNews = max(lastNews, command.to)
			}
		}
		isCalm := other.isFlawless() && !j.mayHang(other.first())
		if other != s && p.overlaps(period{other.first().began, lastNews}) && !isCalm {
			return false
		}
	}
	isDuring := func(t instant) bool { return t > p.from && t <= p.to }
	isHeld := func(w *window) bool { return w.overlaps(p) && (w.job == "" || w.job == j.name) }
	return !slices.ContainsFunc(j.missed, isDuring) && !slices.ContainsFunc(j.actions, isDuring) &&
		!slices.ContainsFunc(j.windows, isHeld)
}

package wrapper

import (
	"time"

	"github.com/syscollective/saltpeter/internal/model"
)

// A wrapper keeps asking for permission to start a command (the grant) only for a limited time, the start window. The
// window counts down only while the wrapper is connected to a healthy node, which is one that responds and is in
// contact with the leader. In total, it lasts at most maxStartRequestPeriod.
//
// A wrapper that gives up must decline any grant that it has not used. Otherwise the cluster would keep showing the
// command as possibly running.

// enforceStartDeadlines gives up on runs that have waited too long for permission to start.
func (s *Session) enforceStartDeadlines() {
	// s.healthyTime is the clock for all start windows. s.current is the connection to a node, or nil.
	if s.current != nil && !s.current.unhealthy(s.now) {
		s.healthyTime += s.now.Sub(s.healthyTimeUpdatedAt)
	}
	s.healthyTimeUpdatedAt = s.now

	// Until a node has listed the runs, the start window from the command line applies to the whole launch. A
	// standby wrapper has no such window, because it waits for future launches.
	if !s.gotRuns && s.standby == nil {
		remaining := s.opts.StartWindow - s.healthyTime
		if s.isStartWindowOver(s.startedAt, remaining) {
			s.windowExpired = true
		}
		s.wakeNoLaterThan(s.now.Add(remaining))
		s.wakeNoLaterThan(s.startedAt.Add(maxStartRequestPeriod))
	}

	for _, run := range s.runs {
		awaitsGrant := run.phase <= phaseRequesting // new, waiting for the job's lock, or asking
		if awaitsGrant {
			s.enforceRunStartDeadline(run)
		}
	}
}

// enforceRunStartDeadline gives up on the given run if the time allowed for starting its command has expired. Otherwise
// it schedules the next check.
func (s *Session) enforceRunStartDeadline(run *localRun) {
	used := s.healthyTime - run.healthyTimeAtOpen
	remaining := run.window - used
	if s.isStartWindowOver(run.windowOpenedAt, remaining) {
		s.giveUpStartingRun(run)
		return
	}

	// A disconnected wrapper gives up early if its Salt minion was renamed. The nodes may never accept the old name
	// again, and the wrappers under the new name need the job's lock.
	if s.current == nil && s.deps.Minion != nil {
		if s.minionNameIfRenamed() != "" {
			run.requestPending = false // don't wait for the response
			s.giveUpStartingRun(run)
			return
		}
		s.wakeNoLaterThan(s.now.Add(time.Second)) // check the name again
	}

	s.wakeNoLaterThan(s.now.Add(remaining))
	s.wakeNoLaterThan(run.windowOpenedAt.Add(maxStartRequestPeriod))
}

// isStartWindowOver reports whether the wrapper must stop trying to start a command. It must stop if no time remains,
// if maxStartRequestPeriod has passed since openedAt, or if it has received a stop signal.
func (s *Session) isStartWindowOver(openedAt time.Time, remaining time.Duration) bool {
	return s.stopRequested || s.now.Sub(openedAt) >= maxStartRequestPeriod || remaining <= 0
}

// giveUpStartingRun stops asking the cluster for permission to start a run. If the last request is still unanswered,
// the method only sets a timer to wait for the answer. The caller must call the method again when the timer fires.
func (s *Session) giveUpStartingRun(run *localRun) {
	if !run.windowExpired {
		run.windowExpired = true
		run.windowExpiredAt = s.now
	}

	// The response to a pending request may be a late grant, which the wrapper must decline. Wait as long as that grant
	// would be valid. Wait at least catchUpTime.
	deadline := run.lastRequestAt.Add(model.MaxExecWithin)
	if minDeadline := run.windowExpiredAt.Add(catchUpTime); deadline.Before(minDeadline) {
		deadline = minDeadline
	}
	if run.requestPending && s.now.Before(deadline) {
		s.wakeNoLaterThan(deadline)
		return
	}

	s.log.Info("not started: the start window has expired", "run", run.assignment.Run)
	switch {
	case run.granted: // a grant arrived, but could not be used
		// Decline explicitly, because otherwise the cluster can only assume a result from the wrapper's silence.
		s.reportCommandNotStarted(run, ErrTooLate.Error())
		s.scheduleResumeMessage(run)
	case len(run.requestTimes) > 0: // the wrapper has asked at least once
		s.askIfStartWasGranted(run)
	default:
		run.finish()
	}
}

// askIfStartWasGranted releases the job's lock, and asks the leader whether the run was given permission to start. The
// wrapper may not know, because the leader's original response could have been lost, or delayed for hours by an outage.
func (s *Session) askIfStartWasGranted(run *localRun) {
	run.releaseJobLock()
	run.phase = phaseGrantUnknown
	run.finalAt = s.now // when this phase began
	s.scheduleResumeMessage(run)
}

// scheduleResumeMessage schedules a message that asks the connected node how to continue the run. It does nothing if
// that node is already accepting updates for the run.
func (s *Session) scheduleResumeMessage(run *localRun) {
	attached := s.current.findAttachedRun(run) // also nil if there is no connection
	if attached == nil {
		return // the next connection sends resume messages anyway
	}
	if attached.acceptsUpdates {
		return // the node needs no resume message
	}
	attached.resumeAt = s.now
	s.wakeNoLaterThan(s.now)
}

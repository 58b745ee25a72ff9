package wrapper

import (
	"context"
	"crypto/sha256"
	"errors"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/syscollective/saltpeter/internal/wire"
)

// An ordinary wrapper is started for one launch, which is the cluster's request to run jobs on a machine. A standby
// wrapper is started ahead of time. It stays connected and receives launches as messages, which saves the time to start
// and connect.
//
// A standby wrapper stops accepting launches when it is idle, is asked to stop, or has handed over to a new process
// (its successor). It is then draining: it finishes the runs that it has, and exits.
//
// The session's loop calls this file's periodic checks whenever it wakes. A check that is not due yet calls
// wakeNoLaterThan, so that the loop wakes in time for it.

const (
	// standbyIdleTimeout is how long a standby wrapper waits for a launch before it exits.
	standbyIdleTimeout = 5 * time.Minute
	// standbyStayTimeout is how long an idle standby wrapper keeps running after a node has asked it to stay.
	standbyStayTimeout = time.Hour
	// maxStandbyRuns is how many runs a long-lived wrapper handles before a new process replaces it. The limit exists
	// because a wrapper's memory use grows over time.
	maxStandbyRuns = 200
	// longCommandThreshold is how long a command can run before its standby wrapper starts a replacement wrapper. Later
	// runs go to the replacement, so they are unaffected if someone kills the old wrapper.
	longCommandThreshold = 10 * time.Second
	// binaryCheckInterval is how often a standby wrapper checks whether its binary was replaced on disk.
	binaryCheckInterval = 5 * time.Second
	// handoverRetryDelay is the time between two attempts to start a successor.
	handoverRetryDelay = time.Minute
	// drainAckTimeout is how long a draining wrapper waits for its node to confirm that no more launches will come.
	drainAckTimeout = 5 * time.Second
	// orphanCheckInterval is the minimum time between two searches for commands that have outlived their wrappers.
	orphanCheckInterval = time.Second
	// maxRunsPerConn is how many runs a standby wrapper handles before it reconnects. Runs are numbered per connection,
	// and the number must fit in a fixed-size field of each output message. The limit uses half of that field's range.
	maxRunsPerConn = 1 << 15
)

// standbyState holds the extra session state of a standby wrapper. A standby wrapper stays connected between runs.
type standbyState struct {
	startBootTime    time.Duration // CLOCK_BOOTTIME when the session started
	idleSince        time.Time     // when the last launch or renewal arrived, or else when the session started
	stayUntil        time.Time     // a node has asked the wrapper not to exit before this time
	isAskedToStay    bool          // the latest heartbeat asked for that, because no master could start another wrapper
	runCount         int           // runs accepted so far
	binaryCheckedAt  time.Time
	orphansCheckedAt time.Time

	handoverSpread    time.Duration // the node asks for a random delay of up to this long before a handover
	isHandoverDelayed bool          // nextHandoverAt is the end of that delay
	handoverPending   bool          // a successor is being started
	nextHandoverAt    time.Time     // earliest time for the next handover attempt
	draining          bool          // no more launches are accepted
	drainingSince     time.Time
}

// standbyLinkState tracks whether a standby wrapper is offering to accept launches on one connection to a node.
type standbyLinkState struct {
	registered bool // the wrapper has offered to accept launches on this connection
	drainSent  bool // the wrapper has withdrawn that offer
	drainAcked bool // the node has confirmed the withdrawal, so no launch is in flight
}

// acceptsLaunches reports whether this wrapper is on standby and still accepts new runs. It is safe to call on a nil
// receiver, which stands for an ordinary wrapper.
func (s *standbyState) acceptsLaunches() bool { return s != nil && !s.draining }

// onHeartbeatResponse records how long the node wants the wrapper to keep running.
func (s *standbyState) onHeartbeatResponse(msg *wire.Message, now time.Time) {
	s.handoverSpread = time.Duration(msg.HandoverSpreadMS) * time.Millisecond
	s.isAskedToStay = msg.KeepStandby
	if msg.KeepStandby {
		s.stayUntil = now.Add(standbyStayTimeout)
	}
	if msg.ResetIdleTimeout {
		s.idleSince = now
	}
}

// initStandby initializes a standby wrapper's state. It delays the first dial at random, so that wrappers that were
// started together don't all connect at once.
func (s *Session) initStandby() {
	if s.standby == nil {
		return
	}
	s.standby.startBootTime = s.deps.TimeSinceBoot()
	s.standby.idleSince = s.startedAt
	if s.opts.MaxDialDelay > 0 {
		s.nextDialAt = s.startedAt.Add(rand.N(s.opts.MaxDialDelay))
	}
}

// standbyHelloMessage returns the message that authenticates a pre-started wrapper on a new connection. The message
// also says whether the wrapper still accepts new runs. The method saves that flag in l.registered.
func (s *Session) standbyHelloMessage(l *gatewayLink) *wire.Message {
	msg := s.newMessageWithWrapperIdentity(wire.TypeStandby)
	l.registered = s.standby.acceptsLaunches()
	msg.StandbyKey = s.opts.StandbyKey // the launcher's key that selects which launches this wrapper gets
	msg.StartedAfterBootMS = s.standby.startBootTime.Milliseconds()
	msg.Done = !l.registered // Done means that the wrapper accepts no more launches

	s.addIdentityProof(msg,
		wire.StandbyTranscript(s.opts.Cluster, s.opts.Machine, l.challenge.Challenge, l.ChannelBinding()))
	return msg
}

// onStandbyAccepted resumes the wrapper's unfinished runs, once a node has accepted the new connection l.
func (s *Session) onStandbyAccepted(l *gatewayLink) {
	// If this wrapper is a successor, tell the old wrapper that it can stop accepting launches.
	if s.deps.Handover != nil {
		s.deps.Handover.NotifyReady()
	}
	for _, run := range s.runs {
		if l.findAttachedRun(run) == nil && run.needsReporting() {
			s.attachRunToStartOrResume(l, run)
		}
	}
}

// onLaunchMessage accepts the new runs that a node has sent to this standby wrapper.
func (s *Session) onLaunchMessage(l *gatewayLink, msg *wire.Message) {
	standby := s.standby
	if standby == nil || s.stopRequested {
		return
	}

	// If the Salt minion was renamed, leave the launch to the wrappers that use its new name.
	if newName := s.minionNameIfRenamed(); newName != "" {
		if !standby.draining {
			s.stopAcceptingLaunches("the minion was renamed to " + newName)
		}
		return
	}

	if s.now.Sub(standby.orphansCheckedAt) >= orphanCheckInterval {
		s.orphanWarning = s.describeOrphanedCommands()
		standby.orphansCheckedAt = s.now
	}

	standby.idleSince = s.now
	for _, assignment := range msg.Runs {
		run := s.findOrAddRun(assignment, msg.Launch)
		if l.findAttachedRun(run) == nil {
			standby.runCount++
			s.attachRunToStartOrResume(l, run)
		}
	}
	if l.nextRunNumber >= maxRunsPerConn {
		s.dropLink(l, "the connection has run out of run numbers")
	}
}

// minionNameIfRenamed returns the minion's new name if the minion was renamed after this wrapper started. Otherwise it
// returns "".
func (s *Session) minionNameIfRenamed() string {
	if s.deps.Minion == nil {
		return ""
	}
	return s.deps.Minion.NewName()
}

// messageWithRunIdentity returns a copy of msg with the fields that identify the run. Use it for messages that are sent
// before the run has permission to start.
func (s *Session) messageWithRunIdentity(attached *runConnectionState, msg wire.Message) *wire.Message {
	msg.Run = attached.number
	if s.standby == nil {
		return &msg
	}

	// A standby wrapper serves many launches, so the run's number on this connection is not enough.
	run := attached.run
	nonce := sha256.Sum256(run.secret[:]) // a later resume message reveals the secret, to prove who sent this one
	msg.Launch = run.launch
	msg.RunNum = run.assignment.RunNum
	msg.Target = run.assignment.Target
	msg.Nonce = nonce[:]
	if msg.Type == wire.TypeStart {
		msg.Text = s.orphanWarning
	}
	return &msg
}

// doDueStandbyWork does the periodic housekeeping of a standby wrapper. It removes finished runs, and decides whether
// to stop accepting launches or to start a successor.
func (s *Session) doDueStandbyWork(ctx context.Context) {
	standby := s.standby
	if standby == nil {
		return
	}
	s.removeFinishedRuns()
	if standby.draining {
		return
	}

	idleDeadline := standby.idleSince.Add(standbyIdleTimeout)
	if standby.stayUntil.After(idleDeadline) {
		idleDeadline = standby.stayUntil
	}
	switch {
	case s.stopRequested, s.helloRejected:
		s.stopAcceptingLaunches("stop requested, or rejected by the gateway")
	case s.hasMinionReloaded && !standby.isAskedToStay:
		s.stopAcceptingLaunches("the minion has reloaded its grains or pillar")
	case !s.now.Before(idleDeadline):
		s.stopAcceptingLaunches("nothing was launched for a while")
	default:
		s.wakeNoLaterThan(idleDeadline)
		s.maybeStartSuccessorWrapper(ctx)
	}
}

// removeFinishedRuns removes finished runs, so that a long-lived standby wrapper does not accumulate them. Later
// messages about those runs are ignored.
func (s *Session) removeFinishedRuns() {
	isDone := func(run *localRun) bool { return run.phase == phaseDone }
	if !slices.ContainsFunc(s.runs, isDone) {
		return
	}
	s.runs = slices.DeleteFunc(s.runs, isDone)
	for _, l := range []*gatewayLink{s.current, s.candidate} {
		if l != nil {
			l.runs = slices.DeleteFunc(l.runs, func(attached *runConnectionState) bool { return isDone(attached.run) })
		}
	}
	// Runs can only shorten the shared heartbeat interval, so reset it when none is left.
	if len(s.runs) == 0 {
		s.heartbeatInterval = defaultHeartbeatInterval
	}
}

// stopAcceptingLaunches makes the wrapper refuse new work. The wrapper still finishes the runs that it has already
// accepted.
func (s *Session) stopAcceptingLaunches(reason string) {
	s.log.Info("no longer accepting launches", "why", reason)
	s.standby.draining = true
	s.standby.drainingSince = s.now
}

// maybeSendDrainNotice tells the gateway to send no more launches, if the wrapper is draining. It sends this notice at
// most once per connection.
func (s *Session) maybeSendDrainNotice(l *gatewayLink) {
	draining := s.standby != nil && s.standby.draining
	if draining && l.registered && !l.drainSent {
		l.drainSent = true
		l.enqueueRequest(&wire.Message{Type: wire.TypeStandby, Done: true}, s.now)
	}
}

// noMoreLaunchesExpected reports whether the wrapper can assume that no more launches will arrive. The wrapper must
// have stopped accepting launches, and must have waited for any that were already on their way.
func (s *Session) noMoreLaunchesExpected() bool {
	standby := s.standby
	switch {
	case !standby.draining:
		return false
	case s.current == nil, !s.current.registered, s.current.drainAcked:
		return true
	}

	// The node has not confirmed the withdrawal, so it may just have sent a launch. Wait, but not forever.
	deadline := standby.drainingSince.Add(drainAckTimeout)
	s.wakeNoLaterThan(deadline)
	return !s.now.Before(deadline)
}

// maybeStartSuccessorWrapper starts a new standby wrapper in the background, if it is time to replace this one. The
// session's loop later calls onSuccessorStartResult with the outcome.
func (s *Session) maybeStartSuccessorWrapper(ctx context.Context) {
	standby := s.standby
	if s.deps.Handover == nil || standby.handoverPending {
		return
	}
	if s.now.Before(standby.nextHandoverAt) {
		s.wakeNoLaterThan(standby.nextHandoverAt)
		return
	}
	reason := s.reasonToReplaceWrapper()
	// The reasons tend to apply to a whole fleet at once.
	standby.isHandoverDelayed = reason != "" && !standby.isHandoverDelayed && standby.handoverSpread > 0
	if standby.isHandoverDelayed {
		standby.nextHandoverAt = s.now.Add(rand.N(standby.handoverSpread))
		standby.binaryCheckedAt = time.Time{}
		s.wakeNoLaterThan(standby.nextHandoverAt)
	}
	if reason == "" || standby.isHandoverDelayed {
		return
	}

	s.log.Info("handing over to a new standby wrapper", "why", reason)
	standby.handoverPending = true
	s.wg.Go(func() {
		err := s.deps.Handover.Start(ctx)
		select {
		case s.events <- sessionEvent{kind: eventHandover, err: err}:
		case <-ctx.Done():
		}
	})
}

// reasonToReplaceWrapper returns the reason why a new wrapper process should replace this one, or "" if there is no
// need yet. It also schedules the next check.
func (s *Session) reasonToReplaceWrapper() string {
	standby := s.standby
	if standby.runCount >= maxStandbyRuns {
		return "the run limit was reached"
	}

	for _, run := range s.runs {
		if run.phase != phaseRunning {
			continue
		}
		longAt := run.startedAt.Add(longCommandThreshold)
		if !s.now.Before(longAt) {
			return "a command has been running for a long time"
		}
		s.wakeNoLaterThan(longAt)
	}

	if nextCheck := standby.binaryCheckedAt.Add(binaryCheckInterval); s.now.Before(nextCheck) {
		s.wakeNoLaterThan(nextCheck)
		return ""
	}
	standby.binaryCheckedAt = s.now
	s.wakeNoLaterThan(s.now.Add(binaryCheckInterval))
	if s.deps.Handover.IsBinaryReplaced() { // the binary on disk differs from the running one
		return "the program was replaced"
	}
	return ""
}

// onSuccessorStartResult handles the result of starting a successor. After a temporary failure, this wrapper keeps
// accepting launches and tries again later.
func (s *Session) onSuccessorStartResult(err error) {
	standby := s.standby
	standby.handoverPending = false
	standby.nextHandoverAt = s.now.Add(handoverRetryDelay)
	if standby.draining {
		return
	}
	switch {
	case err == nil:
		s.stopAcceptingLaunches("a new standby wrapper has taken over")
	case errors.Is(err, ErrNoSuccessor): // the binary on disk can't run as a standby wrapper
		s.stopAcceptingLaunches(err.Error())
	default:
		s.log.Warn("failed to start a new standby wrapper", "err", err)
	}
}

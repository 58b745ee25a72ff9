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

const (
	standbyIdleTimeout = 5 * time.Minute // a standby wrapper exits after this long without a launch
	standbyStayTimeout = time.Hour       // how long a node's request to stay overrides standbyIdleTimeout
	maxStandbyRuns     = 200             // hand over after this many runs, because memory use grows
	// longCommandThreshold is the running time after which a command counts as long. A standby wrapper with a long
	// command starts a new wrapper to take over future launches. Those launches are then safe if someone kills the old
	// wrapper.
	longCommandThreshold = 10 * time.Second
	binaryCheckInterval  = 5 * time.Second // between checks whether the binary was replaced
	handoverRetryDelay   = time.Minute     // after a successor failed to start
	drainAckTimeout      = 5 * time.Second // for a node to confirm that it sends no more launches
	orphanCheckInterval  = time.Second     // launches within this time share one read of the journal
	maxTargetsPerConn    = 1 << 15         // counted since the connection opened; frames can encode twice as many
)

// standbyState is the additional state of a standby wrapper's session. A nil *standbyState accepts no launches.
type standbyState struct {
	startBootTime    time.Duration // CLOCK_BOOTTIME when the session started
	lastLaunchAt     time.Time     // initially the session's start
	stayUntil        time.Time     // a node has asked the wrapper not to exit before this time
	runCount         int           // runs accepted so far
	binaryCheckedAt  time.Time
	orphansCheckedAt time.Time

	handoverPending bool      // a successor is being started
	nextHandoverAt  time.Time // earliest time for the next handover attempt
	draining        bool      // no more launches are accepted
	drainingSince   time.Time
}

// standbyLinkState is the state of a standby wrapper on one connection.
type standbyLinkState struct {
	registered bool // the wrapper has offered to accept launches on this connection
	drainSent  bool // the wrapper has withdrawn that offer
	drainAcked bool // the node has confirmed the withdrawal, so no launch is in flight
}

// acceptsLaunches reports whether the wrapper is a standby wrapper that still accepts launches. The receiver is nil for
// all other wrappers.
func (s *standbyState) acceptsLaunches() bool { return s != nil && !s.draining }

// initStandby initializes a standby wrapper's state. It delays the first dial at random, so that wrappers that were
// started together don't all connect at once.
func (s *Session) initStandby() {
	if s.standby == nil {
		return
	}
	s.standby.startBootTime = s.deps.Boot()
	s.standby.lastLaunchAt = s.startedAt
	if s.opts.Spread > 0 {
		s.nextDialAt = s.startedAt.Add(rand.N(s.opts.Spread))
	}
}

// standbyHelloMessage returns a standby wrapper's first message on a connection (wire.TypeWait). It records whether the
// wrapper still accepts launches, both in the message and in l.registered.
func (s *Session) standbyHelloMessage(l *gatewayLink) *wire.Message {
	msg := s.newMessageWithWrapperIdentity(wire.TypeWait)
	l.registered = s.standby.acceptsLaunches()
	msg.Place = s.opts.Place
	msg.SinceMS = s.standby.startBootTime.Milliseconds()
	msg.Done = !l.registered
	s.addIdentityProof(msg, wire.StandbyTranscript(s.opts.Cluster, s.opts.Machine, l.challenge.Challenge, l.Exporter()))
	return msg
}

// onStandbyAccepted is called when a node has accepted this standby wrapper. It signals readiness to the wrapper being
// replaced, if any. It then attaches the unfinished runs to the connection, so that they can start or resume.
func (s *Session) onStandbyAccepted(l *gatewayLink) {
	if s.deps.Succession != nil {
		s.deps.Succession.Ready()
	}
	for _, run := range s.runs {
		if l.findAttachedRun(run) == nil && run.needsReporting() {
			s.attachRunToStartOrResume(l, run)
		}
	}
}

// onLaunchMessage adds the runs of a launch that a node has sent to this standby wrapper.
func (s *Session) onLaunchMessage(l *gatewayLink, msg *wire.Message) {
	standby := s.standby
	if standby == nil || s.stopRequested {
		return
	}
	// The wrappers that run under the minion's new name handle its launches.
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
	standby.lastLaunchAt = s.now
	for _, entry := range msg.Runs {
		run := s.findOrAddRun(entry, msg.Launch)
		if l.findAttachedRun(run) == nil {
			standby.runCount++
			s.attachRunToStartOrResume(l, run)
		}
	}
	if l.nextRunNumber >= maxTargetsPerConn {
		s.dropLink(l, "the connection has run out of run numbers")
	}
}

// minionNameIfRenamed returns the minion's new name if the minion was renamed after this wrapper started. Otherwise it
// returns "".
func (s *Session) minionNameIfRenamed() string {
	if s.deps.Minion == nil {
		return ""
	}
	return s.deps.Minion.Renamed()
}

// messageWithRunIdentity returns a copy of msg with the fields that identify the run. Use it until the run has
// permission to start.
//
// For an ordinary wrapper, the run's number on this connection is enough. A standby wrapper serves many launches, so it
// adds the launch ID, run number, target index and nonce. The nonce is the hash of the run's secret.
func (s *Session) messageWithRunIdentity(attached *runConnectionState, msg wire.Message) *wire.Message {
	msg.Run = attached.number
	if s.standby == nil {
		return &msg
	}
	run := attached.run
	nonce := sha256.Sum256(run.secret[:])
	msg.Launch = run.launch
	msg.RunNum = run.entry.RunNum
	msg.Target = run.entry.Target
	msg.Nonce = nonce[:]
	if msg.Type == wire.TypeStart {
		msg.Text = s.orphanWarning
	}
	return &msg
}

// doDueStandbyWork does a standby wrapper's periodic housekeeping. It removes finished runs. When the time has come, it
// also stops accepting launches or starts a replacement wrapper.
func (s *Session) doDueStandbyWork(ctx context.Context) {
	standby := s.standby
	if standby == nil {
		return
	}
	s.removeFinishedRuns()
	if standby.draining {
		return
	}
	idleDeadline := standby.lastLaunchAt.Add(standbyIdleTimeout)
	if standby.stayUntil.After(idleDeadline) {
		idleDeadline = standby.stayUntil
	}
	switch {
	case s.stopRequested, s.helloRejected:
		s.stopAcceptingLaunches("stop requested, or rejected by the gateway")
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
	if len(s.runs) == 0 {
		s.heartbeatInterval = defaultHeartbeatInterval
	}
}

// stopAcceptingLaunches makes a standby wrapper start draining: it takes no new launches, but the runs that it has
// already accepted continue to their end.
func (s *Session) stopAcceptingLaunches(reason string) {
	s.log.Info("no longer accepting launches", "why", reason)
	s.standby.draining = true
	s.standby.drainingSince = s.now
}

// maybeSendDrainNotice notifies the node, once per connection, if this standby wrapper has stopped accepting launches.
func (s *Session) maybeSendDrainNotice(l *gatewayLink) {
	draining := s.standby != nil && s.standby.draining
	if draining && l.registered && !l.drainSent {
		l.drainSent = true
		l.enqueueRequest(&wire.Message{Type: wire.TypeWait, Done: true}, s.now)
	}
}

// noMoreLaunchesExpected reports whether a standby wrapper has received its last launch.
//
// After the wrapper stops accepting launches, one may still be in transit. So a wrapper that is registered with a node
// first waits for the node to confirm the stop. The wait lasts at most drainAckTimeout.
func (s *Session) noMoreLaunchesExpected() bool {
	standby := s.standby
	switch {
	case !standby.draining:
		return false
	case s.current == nil, !s.current.registered, s.current.drainAcked:
		return true
	}
	deadline := standby.drainingSince.Add(drainAckTimeout)
	s.wakeNoLaterThan(deadline)
	return !s.now.Before(deadline)
}

// maybeStartSuccessorWrapper starts a new standby wrapper in the background if this one is due to be replaced. The
// result reaches the session's loop as an eventHandover.
func (s *Session) maybeStartSuccessorWrapper(ctx context.Context) {
	standby := s.standby
	if s.deps.Succession == nil || standby.handoverPending {
		return
	}
	if s.now.Before(standby.nextHandoverAt) {
		s.wakeNoLaterThan(standby.nextHandoverAt)
		return
	}
	reason := s.reasonToReplaceWrapper()
	if reason == "" {
		return
	}
	s.log.Info("handing over to a new standby wrapper", "why", reason)
	standby.handoverPending = true
	s.wg.Go(func() {
		err := s.deps.Succession.Start(ctx)
		select {
		case s.events <- sessionEvent{kind: eventHandover, err: err}:
		case <-ctx.Done():
		}
	})
}

// reasonToReplaceWrapper returns why this standby wrapper should be replaced by a new process, or "" if it can keep
// accepting launches.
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
	if s.deps.Succession.Replaced() {
		return "the program was replaced"
	}
	return ""
}

// onSuccessorStartResult handles the result of starting a successor, the standby wrapper that is to replace this one.
// After a temporary failure, this wrapper keeps accepting launches and tries again later.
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
	case errors.Is(err, ErrNoSuccessor):
		s.stopAcceptingLaunches(err.Error())
	default:
		s.log.Warn("failed to start a new standby wrapper", "err", err)
	}
}

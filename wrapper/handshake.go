package wrapper

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/wire"
)

// This file implements the start of a connection to a gateway, which is the part of a cluster node that serves
// wrappers. The gateway speaks first, with a challenge. The wrapper then identifies itself in one of two ways:
//   - A hello message authenticates the machine. The wrapper needs it to learn its runs, and to ask for permission to
//     start them.
//   - A resume message presents the secret of one run that the wrapper already has, and asks how to continue that run.

// beginHandshake introduces the wrapper to the gateway on a new connection. It sends a hello message if the wrapper may
// still need permission to start a command. Otherwise it asks to resume each unfinished run.
func (s *Session) beginHandshake(l *gatewayLink) {
	// A standby wrapper is started ahead of time and waits for launches. A gateway may have that turned off.
	isStandby := s.standby != nil
	gatewaySupportsStandby := l.challenge.AcceptsStandby
	if !s.helloRejected && s.needsHelloMessage() && (!isStandby || gatewaySupportsStandby) {
		l.helloPending = true
		l.enqueueRequest(s.helloMessage(l), s.now)
		return
	}
	for _, run := range s.runs {
		s.attachRunAndScheduleResume(l, run)
	}
}

// needsHelloMessage reports whether a new connection must open with a hello message. That is the case while the wrapper
// expects more runs, or has a run that is still trying to start.
func (s *Session) needsHelloMessage() bool {
	if s.expectsMoreRuns() {
		return true
	}
	return slices.ContainsFunc(s.runs, func(run *localRun) bool {
		switch run.phase {
		case phaseNew, phaseAwaitLock, phaseRequesting, phaseLockFailed:
			return true
		}
		return false
	})
}

// helloMessage returns the message with which the wrapper authenticates itself on connection l.
func (s *Session) helloMessage(l *gatewayLink) *wire.Message {
	if s.standby != nil {
		return s.standbyHelloMessage(l)
	}

	msg := s.newMessageWithWrapperIdentity(wire.TypeHello)
	msg.Launch = s.opts.Launch
	msg.Nonce = s.nonce[:]
	msg.Token = s.opts.Token
	msg.Text = s.orphanWarning

	transcript := wire.HandshakeTranscript(
		s.opts.Cluster, s.opts.Launch, s.opts.Machine, s.nonce[:], l.challenge.Challenge, l.ChannelBinding())
	s.addIdentityProof(msg, transcript)
	return msg
}

// addIdentityProof signs the handshake's data (the transcript) with the machine's key, and adds the signature to msg.
// It does nothing if the machine has no key.
func (s *Session) addIdentityProof(msg *wire.Message, transcript []byte) {
	if s.opts.ProveIdentity == nil {
		return
	}
	var err error
	if msg.Proof, err = s.opts.ProveIdentity(transcript); err != nil {
		// The message is sent anyway, so that the gateway rejects it and shows the problem.
		s.log.Error("failed to sign the identity proof", "err", err)
	}
}

// describeOrphanedCommands returns a warning that lists up to ten commands that have outlived their wrappers, or "" if
// there are none.
func (s *Session) describeOrphanedCommands() string {
	entries, err := s.deps.Journal.Orphans()
	if err != nil {
		s.log.Warn("journal is not readable", "err", err)
		return ""
	}
	if len(entries) == 0 {
		return ""
	}

	const maxListed = 10
	if len(entries) > maxListed {
		entries = entries[:maxListed]
	}
	var descriptions []string
	for _, entry := range entries {
		descriptions = append(descriptions, fmt.Sprintf("%s (PID %d)", entry.Run, entry.PID))
	}
	return "command may still be running: " + strings.Join(descriptions, ", ")
}

// onHelloResponse handles the gateway's acceptance of the wrapper's hello message. The response lists the runs that may
// now ask for permission to start.
func (s *Session) onHelloResponse(l *gatewayLink, msg *wire.Message) {
	if !l.helloPending {
		// A gateway sends the same type of message to confirm that a standby wrapper has stopped accepting launches.
		if l.drainSent {
			l.drainAcked = true
		}
		return
	}

	l.helloPending = false
	s.gotRuns = true
	s.markLinkAccepted(l)
	s.cacheGatewayURLsFromLaunch()
	if s.standby != nil {
		s.onStandbyAccepted(l)
		return
	}

	for _, assignment := range msg.Runs {
		s.attachRunToStartOrResume(l, s.findOrAddRun(assignment, s.opts.Launch))
	}
	// For any run that the response omits, ask the cluster how to continue.
	for _, run := range s.runs {
		if l.findAttachedRun(run) == nil {
			s.attachRunAndScheduleResume(l, run)
		}
	}
}

// onHelloRefused handles a gateway's rejection of the wrapper's hello message. After a temporary rejection, the session
// tries another gateway. After a final one, it stops sending hello messages.
func (s *Session) onHelloRefused(l *gatewayLink, msg *wire.Message) {
	s.log.Warn("hello refused", "url", l.url, "why", msg.Text, "final", msg.Final)
	if !msg.Final {
		s.rejectionCounts[l.url]++
		s.dropLink(l, "refused: "+msg.Text)
		return
	}
	// The node may have been recovered by mistake, while the others continue. So each other node gets one try.
	if msg.Text == wire.TokenRefused && !slices.Contains(s.tokenRefusedBy, l.url) {
		s.tokenRefusedBy = append(s.tokenRefusedBy, l.url)
		if len(s.tokenRefusedBy) < len(s.urls) {
			s.dropLink(l, "refused: "+msg.Text)
			return
		}
	}

	l.helloPending = false
	l.registered = false // a standby wrapper's offer to accept launches was rejected too
	s.helloRejected = true

	// Drop the runs that never asked for permission to start. Ask the cluster about the others, because their
	// permission may already have been granted.
	anyResumed := false
	for _, run := range s.runs {
		neverAsked := len(run.requestTimes) == 0
		if neverAsked {
			run.finish()
			continue
		}
		anyResumed = true
		s.attachRunAndScheduleResume(l, run)
	}
	s.gotRuns = true // stop waiting for a list of runs
	if anyResumed {
		s.markLinkAccepted(l)
	}
}

// attachRunToStartOrResume adds a run to the given gateway connection, and schedules the run's next request. A new run
// asks the cluster for permission to start. A run that may already have permission asks how to resume.
func (s *Session) attachRunToStartOrResume(l *gatewayLink, run *localRun) {
	attached := &runConnectionState{run: run, mayRequest: true}
	mayHavePermission := run.phase >= phaseGrantUnknown // the phases are in the order in which a run reaches them
	if mayHavePermission && run.needsReporting() {
		attached.resumeAt = s.now // send a resume message at once
	} else if run.phase == phaseRequesting {
		// Don't wait for the response to a request that was sent on an earlier connection.
		run.requestPending = false
		run.nextRequestAt = s.now
	}
	l.attachRun(attached)
}

// attachRunAndScheduleResume adds the run to the connection and schedules a resume message. It does nothing if the run
// has nothing left to report.
func (s *Session) attachRunAndScheduleResume(l *gatewayLink, run *localRun) {
	if !run.needsReporting() {
		return
	}
	l.attachRun(&runConnectionState{run: run, resumeAt: s.now})
}

// resumeMessage returns the message that asks the cluster how to continue a run. The message contains the run's secret,
// which proves that this is the same wrapper as before.
func (s *Session) resumeMessage(attached *runConnectionState) *wire.Message {
	msg := s.newMessageWithWrapperIdentity(wire.TypeResume)
	msg.Run = attached.number
	msg.Secret = attached.run.secret[:]
	msg.Launch = attached.run.launch
	msg.RunNum = attached.run.assignment.RunNum
	msg.Target = attached.run.assignment.Target
	return msg
}

// newMessageWithWrapperIdentity returns a message of the given type, with the fields that identify this wrapper and its
// machine.
func (s *Session) newMessageWithWrapperIdentity(kind wire.Type) *wire.Message {
	return &wire.Message{
		Type:           kind,
		Version:        wire.Version,
		Machine:        s.opts.Machine,
		BootID:         s.hostInfo.BootID,
		PID1Start:      cmp.Or(s.hostInfo.InitStartTime, model.UnknownPID1Start),
		Host:           s.hostInfo.Host,
		WrapperVersion: s.hostInfo.WrapperVersion,
	}
}

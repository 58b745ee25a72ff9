package wrapper

import (
	"cmp"
	"context"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/syscollective/saltpeter/internal/wire"
)

// This file keeps a session connected to the gateway of one cluster node. The connection in use is s.current. If it is
// lost, the session dials again with backoff.
//
// If the node stops responding or loses contact with the leader, the session keeps the connection but also dials the
// other nodes. The new connection is s.candidate, and replaces s.current once its node has accepted the wrapper.

// minStableConnAge is how long a connection must last to count as stable. When a stable connection is lost, the dial
// backoff starts over.
const minStableConnAge = 5 * time.Second

// stalledQueueLength is the number of queued messages at which a connection counts as stalled. No more heartbeats are
// queued then, because they would only pile up.
const stalledQueueLength = 16

// maxLeaderlessDialDelay applies when the wrapper is connected to a node that has no leader. The wrapper waits at most
// this long between attempts to dial another node. The delay is long enough for an election to finish, but too short
// for the cluster to consider the run lost.
const maxLeaderlessDialDelay = 40 * time.Second

// maybeDial dials in the background if there is no connection, or if the connected node is unhealthy. The result
// arrives on s.dialResults.
func (s *Session) maybeDial(ctx context.Context) {
	if s.candidate != nil && s.now.Sub(s.candidate.openedAt) > unhealthyAfter {
		s.dropLink(s.candidate, "no answer")
	}
	switch {
	case s.dialing || s.candidate != nil || s.nothingToReport():
		return
	case s.current != nil && !s.current.unhealthy(s.now):
		if !s.current.awaitingSince.IsZero() {
			// Check again when the pending response becomes overdue.
			s.wakeNoLaterThan(s.current.awaitingSince.Add(unhealthyAfter + time.Millisecond))
		}
		return
	case s.now.Before(s.nextDialAt):
		s.wakeNoLaterThan(s.nextDialAt)
		return
	}

	// If no gateway answered the last time, other wrappers on this machine may know newer addresses.
	if s.current == nil && s.dialAttempts > 0 {
		s.loadCachedGatewayURLs()
	}

	urls := s.dialOrder()
	validate := s.challengeValidator()
	stagger := dialStagger
	if (s.standby != nil && !s.gotRuns) || s.hasDialFailed {
		stagger = slowDialStagger
	}
	s.dialing = true
	s.wg.Go(func() {
		winner, err := dialFirstUsable(ctx, s.deps.Dialer, urls, stagger, validate)
		select {
		case s.dialResults <- dialResult{winner, err}:
		case <-ctx.Done():
			if err == nil {
				winner.link.Close()
			}
		}
	})
}

// nothingToReport reports whether the session no longer needs a connection: it expects no more runs, and has nothing
// left to send about the ones it has.
func (s *Session) nothingToReport() bool {
	return !s.expectsMoreRuns() && !slices.ContainsFunc(s.runs, (*localRun).needsReporting)
}

// expectsMoreRuns reports whether a gateway may still assign runs to this wrapper.
func (s *Session) expectsMoreRuns() bool {
	return !s.gotRuns || s.standby.acceptsLaunches()
}

// dialOrder returns the gateway URLs in the order in which to dial them.
func (s *Session) dialOrder() []string {
	// Start from a random order, to spread the wrappers of a large launch over the nodes.
	urls := shuffledURLs(s.urls)
	if len(s.tokenRefusedBy) < len(urls) && !s.hasDialFailed {
		urls = slices.DeleteFunc(urls, func(url string) bool { return slices.Contains(s.tokenRefusedBy, url) })
	}

	// Nodes that have rejected this wrapper less often come first. Among equals, the launch's preferred URLs do.
	preferredURLs := s.opts.PreferredURLs
	preferenceRank := func(url string) int {
		if slices.Contains(preferredURLs, url) {
			return 0
		}
		return 1
	}
	slices.SortStableFunc(urls, func(a, b string) int {
		byRejections := cmp.Compare(s.rejectionCounts[a], s.rejectionCounts[b])
		byPreference := cmp.Compare(preferenceRank(a), preferenceRank(b))
		return cmp.Or(byRejections, byPreference)
	})

	// The connected node comes last, because the dial is meant to replace it.
	if s.current != nil {
		if i := slices.Index(urls, s.current.url); i >= 0 {
			urls = slices.Delete(urls, i, i+1)
			urls = append(urls, s.current.url)
		}
	}
	return urls
}

// challengeValidator returns a function that checks a gateway's first message, the challenge, and returns an error if
// this session can't use that gateway.
func (s *Session) challengeValidator() func(*wire.Message) error {
	// The function runs in other goroutines, so it must not read the session's state.
	cluster := s.opts.Cluster
	needsStandbySupport := s.standby.acceptsLaunches() && len(s.runs) == 0
	isReplacement := s.current != nil

	return func(challenge *wire.Message) error {
		supportsStandby := challenge.AcceptsStandby
		if needsStandbySupport && !supportsStandby {
			return errNoStandbySupport
		}
		if err := validateChallenge(challenge, cluster); err != nil {
			return err
		}
		if isReplacement && !reportsLeaderContact(challenge) {
			return errNoLeaderContact
		}
		return nil
	}
}

// onDialResult handles the result of a background dial. A disconnected session uses the new connection at once. A
// connected session keeps it as a possible replacement.
func (s *Session) onDialResult(ctx context.Context, result dialResult) {
	s.dialing = false
	s.hasDialFailed = result.err != nil
	if result.err != nil {
		s.onDialFailed(result.err)
		return
	}

	l := &gatewayLink{
		Link:      result.link,
		url:       result.url,
		challenge: result.challenge,
		outgoing:  make(chan outboundMessage),
		openedAt:  s.now,
		hasLeader: reportsLeaderContact(result.challenge),
	}
	if s.current == nil {
		s.current = l
	} else {
		s.candidate = l
	}
	l.start(ctx, s)
	s.beginHandshake(l)
}

// onDialFailed schedules the next dial after no gateway was usable.
func (s *Session) onDialFailed(err error) {
	// The nodes may be unreachable for hours, so log only when dialAttempts is 0, 1, 2, 4, 8 and so on.
	isPowerOfTwo := s.dialAttempts&(s.dialAttempts-1) == 0
	if isPowerOfTwo {
		s.log.Warn("no gateway answers", "tries", s.dialAttempts+1, "err", err)
	}
	s.scheduleRedial()

	// If the connected node responds, it only lacks a leader. An election usually fixes that, so wait longer.
	if s.current != nil && !s.current.unresponsive(s.now) {
		s.nextDialAt = s.now.Add(maxLeaderlessDialDelay/2 + rand.N(maxLeaderlessDialDelay/2))
	}
}

// maxBackoffWithLaunch is the number of attempts for which dialBackoff returns at most a second.
const maxBackoffWithLaunch = 2

// scheduleRedial sets the time of the next dial, and advances the backoff.
func (s *Session) scheduleRedial() {
	attempts := s.dialAttempts
	// A standby wrapper may hold a job's lock for a launch that another wrapper has served. It must learn that before
	// the job's next run gives up on the lock.
	awaitsGrant := func(run *localRun) bool { return run.phase <= phaseRequesting }
	if s.standby != nil && slices.ContainsFunc(s.runs, awaitsGrant) {
		attempts = min(attempts, maxBackoffWithLaunch)
	}
	delay := dialBackoff(attempts)
	if s.current != nil {
		delay *= 3 // replacing a connection is less urgent than having none
	}
	s.nextDialAt = s.now.Add(delay)
	s.dialAttempts++
}

// markLinkAccepted records that the node on connection l has accepted this wrapper. If l was opened to replace the
// current connection, the session switches to l and closes the old one.
func (s *Session) markLinkAccepted(l *gatewayLink) {
	l.accepted = true
	if l == s.candidate {
		old := s.current
		s.current = l
		s.candidate = nil
		s.dropLink(old, "another node is closer to the leader")
	}
}

// dropLink closes the gateway connection l, which may be nil. The session then switches to its replacement connection
// if one is open, or schedules a new dial.
func (s *Session) dropLink(l *gatewayLink, reason string) {
	if l == nil {
		return
	}
	s.log.Info("dropping the connection", "url", l.url, "why", reason)
	l.cancel()
	l.Close()

	if l.accepted && s.now.Sub(l.openedAt) > minStableConnAge {
		s.dialAttempts = 0
	}
	switch l {
	case s.candidate:
		s.candidate = nil
		s.scheduleRedial()
	case s.current:
		s.current = s.candidate
		s.candidate = nil
		if s.current == nil {
			s.scheduleRedial()
		}
	}
}

// sendDueMessages queues the control messages that are due on connection l, such as retries and heartbeats. l may be
// nil.
func (s *Session) sendDueMessages(l *gatewayLink) {
	if l == nil {
		return
	}

	// Repeat the hello message, if the node asked for a retry.
	if !l.helloRetryAt.IsZero() {
		if s.now.Before(l.helloRetryAt) {
			s.wakeNoLaterThan(l.helloRetryAt)
		} else {
			l.helloRetryAt = time.Time{}
			l.enqueueRequest(s.helloMessage(l), s.now)
		}
	}

	// Send the resume messages, which ask the cluster how to continue a run.
	for _, attached := range l.runs {
		if attached.resumeAt.IsZero() {
			continue
		}
		if s.now.Before(attached.resumeAt) {
			s.wakeNoLaterThan(attached.resumeAt)
			continue
		}
		attached.resumeAt = time.Time{}
		attached.resumePending = true
		l.enqueueRequest(s.resumeMessage(attached), s.now)
	}

	s.maybeSendDrainNotice(l)

	// Heartbeats start as soon as the connection opens, because the response shows whether the node is still in contact
	// with the leader.
	s.sendHeartbeatIfDue(l)
}

// setHeartbeatInterval changes the time between heartbeats. A change triggers an immediate heartbeat, which announces
// the new interval to the node.
func (s *Session) setHeartbeatInterval(interval time.Duration) {
	if s.standby != nil {
		// Runs with different settings share a standby wrapper's connection, so the shortest interval applies.
		interval = min(interval, s.heartbeatInterval)
	}
	interval = max(interval, minRetryDelay)
	if interval == s.heartbeatInterval {
		return
	}

	s.heartbeatInterval = interval
	for _, l := range []*gatewayLink{s.current, s.candidate} {
		if l != nil {
			l.lastHeartbeat = time.Time{} // makes the next heartbeat due now
		}
	}
}

func (s *Session) sendHeartbeatIfDue(l *gatewayLink) {
	if due := l.lastHeartbeat.Add(s.heartbeatInterval); s.now.Before(due) {
		s.wakeNoLaterThan(due)
		return
	}

	l.lastHeartbeat = s.now
	l.heartbeatCount++
	if len(l.controlQueue) < stalledQueueLength {
		l.enqueueRequest(&wire.Message{
			Type: wire.TypeBeat, BeatNum: l.heartbeatCount, AfterMS: s.heartbeatInterval.Milliseconds(), CanCheck: true,
			Running: l.runningOrdinals(),
		}, s.now)
	}
	s.wakeNoLaterThan(s.now.Add(s.heartbeatInterval))
}

// runningOrdinals returns the numbers of the connection's runs whose commands are being prepared or are running.
func (l *gatewayLink) runningOrdinals() (ordinals []int) {
	for _, attached := range l.runs {
		if phase := attached.run.phase; phase == phasePreparing || phase == phaseRunning {
			ordinals = append(ordinals, attached.number)
		}
	}
	return ordinals
}

package wrapper

import (
	"cmp"
	"context"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/syscollective/saltpeter/internal/wire"
)

// minStableConnAge is how long a connection must last to count as stable. When a stable connection is lost, the dial
// backoff starts over.
const minStableConnAge = 5 * time.Second

// maxLeaderlessDialDelay is the longest delay between attempts to find a better node, while the connected node responds
// but has lost contact with the leader.
//
// Once a leader is elected, most wrappers hear of it from the node that they are connected to. The remaining wrappers
// find another node before the cluster assumes that their targets are lost.
const maxLeaderlessDialDelay = 40 * time.Second

// link is a session's state for one gateway connection: the items waiting to be sent, and what the node has reported.
type link struct {
	Link
	url          string
	challenge    *wire.Message
	cancel       context.CancelFunc
	outgoing     chan outboundItem // unbuffered; read by the writer goroutine
	nextItem     *outboundItem     // built, but not yet passed to the writer
	controlQueue []*wire.Message

	helloPending     bool // hello was sent and has no response yet
	helloRetryAt     time.Time
	accepted         bool // the node accepted a hello or resume
	openedAt         time.Time
	leaderAge        time.Duration // reported time since the node's last leader contact; negative if never
	awaitingSince    time.Time     // when the wait for a response began; zero if none is pending
	lastHeartbeat    time.Time
	heartbeatCount   uint64
	targets          []*targetConn // sorted by ordinal
	nextOrdinal      int           // number for the next attached target; also the count of those so far
	standbyLinkState               // used only by a standby wrapper
}

// targetConn is the protocol state of one target on one connection.
type targetConn struct {
	ordinal        int // identifies the target in messages on this connection
	target         *target
	mayRequest     bool // start requests may be sent, as when the response to hello lists the run
	acceptsUpdates bool // the node knows that this wrapper is the grant holder
	resumeAt       time.Time
	resumePending  bool // resume was sent and has no response yet

	nextSeq  uint64 // sequence number of the next frame to send
	ackedSeq uint64 // this node has acknowledged all lower sequence numbers

	startedSent, softTimeoutSent, warningSent, finalSent bool
}

// outboundItem is a control message or an output frame that waits to be sent to a gateway. It is a frame if msg is nil.
type outboundItem struct {
	msg   *wire.Message
	frame wire.Frame
}

// inboundItem is a message that was received on a gateway connection, or the error that ended the connection.
type inboundItem struct {
	link *link
	msg  *wire.Message
	err  error
}

// start starts the link's reader and writer goroutines. They exit when ctx is done or the connection fails.
func (l *link) start(ctx context.Context, s *Session) {
	ctx, l.cancel = context.WithCancel(ctx)
	deliver := func(in inboundItem) bool {
		select {
		case s.inbound <- in:
			return in.err == nil
		case <-ctx.Done():
			return false
		}
	}
	s.wg.Go(func() {
		for {
			msg, err := l.Recv(ctx)
			if !deliver(inboundItem{l, msg, err}) {
				return
			}
		}
	})
	s.wg.Go(func() {
		for {
			var err error
			select {
			case item := <-l.outgoing:
				if item.msg != nil {
					err = l.Send(ctx, item.msg)
				} else {
					err = l.SendFrame(ctx, &item.frame)
				}
			case <-ctx.Done():
				return
			}
			if err != nil {
				deliver(inboundItem{l, nil, err})
				return
			}
		}
	})
}

// nextItemToSend returns the channel of the link's writer goroutine, and the next item to send on that channel. The
// channel is nil if there is nothing to send. Control messages go first. Target updates are included only if session is
// not nil.
func (l *link) nextItemToSend(session *Session) (chan<- outboundItem, outboundItem) {
	if l == nil {
		return nil, outboundItem{}
	}
	if l.nextItem == nil && len(l.controlQueue) > 0 {
		l.nextItem = &outboundItem{msg: l.controlQueue[0]}
		l.controlQueue = l.controlQueue[1:]
	}
	if l.nextItem == nil && session != nil {
		l.nextItem = session.nextUpdate(l)
	}
	if l.nextItem == nil {
		return nil, outboundItem{}
	}
	return l.outgoing, *l.nextItem
}

// enqueueRequest queues a control message to which the gateway must respond.
func (l *link) enqueueRequest(msg *wire.Message, now time.Time) {
	l.controlQueue = append(l.controlQueue, msg)
	if l.awaitingSince.IsZero() {
		l.awaitingSince = now
	}
}

// unhealthy reports whether the node has stopped responding or has lost contact with the leader. If so, the session
// tries other nodes.
func (l *link) unhealthy(now time.Time) bool {
	return l.leaderAge < 0 || l.leaderAge > unhealthyAfter || l.unresponsive(now)
}

func (l *link) unresponsive(now time.Time) bool {
	return !l.awaitingSince.IsZero() && now.Sub(l.awaitingSince) > unhealthyAfter
}

// connByTarget returns the state of t on this connection, or nil if t is not attached to it. l may be nil.
func (l *link) connByTarget(t *target) *targetConn {
	if l == nil {
		return nil
	}
	for _, conn := range l.targets {
		if conn.target == t {
			return conn
		}
	}
	return nil
}

// connByOrdinal returns the state of the target that has the given number (ordinal) on this connection, or nil if that
// target is no longer attached.
func (l *link) connByOrdinal(ordinal int) *targetConn {
	i, ok := slices.BinarySearchFunc(l.targets, ordinal, func(conn *targetConn, ordinal int) int {
		return cmp.Compare(conn.ordinal, ordinal)
	})
	if !ok {
		return nil
	}
	return l.targets[i]
}

// attachTarget adds a target to the connection and assigns it the next ordinal, the number that identifies it in
// messages.
func (l *link) attachTarget(conn *targetConn) {
	conn.ordinal = l.nextOrdinal
	l.nextOrdinal++
	l.targets = append(l.targets, conn)
}

// maybeDial dials in the background if there is no connection, or if the current one is unhealthy. The result arrives
// on s.dialResults.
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
	if s.current == nil && s.dialAttempts > 0 {
		s.loadCachedGatewayURLs()
	}
	urls, validate := s.planDial()
	s.dialing = true
	s.wg.Go(func() {
		winner, err := dialFirstUsable(ctx, s.deps.Dialer, urls, validate)
		select {
		case s.dialResults <- dialResult{winner, err}:
		case <-ctx.Done():
			if err == nil {
				winner.link.Close()
			}
		}
	})
}

// nothingToReport reports whether the session no longer needs a connection: it expects no more runs, and every target
// is either done or unknown to the cluster.
func (s *Session) nothingToReport() bool {
	return s.gotRuns && !s.standby.acceptsLaunches() && !slices.ContainsFunc(s.targets, (*target).needsReporting)
}

// planDial returns the gateway URLs in the order in which to dial them, and a function that validates a gateway's
// challenge message.
//
// The launch's preferred URLs come first, nodes that turned this wrapper away come later, and the current node comes
// last. The order is otherwise random, so that the wrappers of a large launch don't all connect to one node.
//
// If the session already has a connection, the function accepts only a node that is in contact with the leader.
func (s *Session) planDial() ([]string, func(*wire.Message) error) {
	urls := shuffled(s.urls)
	rank := func(url string) int {
		if slices.Contains(s.opts.First, url) {
			return 0
		}
		return 1
	}
	slices.SortStableFunc(urls, func(a, b string) int {
		return cmp.Or(cmp.Compare(s.rejectionCounts[a], s.rejectionCounts[b]), rank(a)-rank(b))
	})
	cluster := s.opts.Cluster
	needsStandby := s.standby.acceptsLaunches() && len(s.targets) == 0
	validate := func(msg *wire.Message) error {
		if needsStandby && !msg.Waits {
			return errNoStandbySupport
		}
		return validateChallenge(msg, cluster)
	}
	if s.current == nil {
		return urls, validate
	}
	if i := slices.Index(urls, s.current.url); i >= 0 {
		urls = append(slices.Delete(urls, i, i+1), s.current.url)
	}
	return urls, func(msg *wire.Message) error { return cmp.Or(validate(msg), requireLeaderContact(msg)) }
}

// updateGatewayURLs replaces the previously reported gateway URLs with the comma-separated list that a node has just
// sent. The URLs from the command line are always kept, because one of them may be a stable address that always leads
// to some node.
func (s *Session) updateGatewayURLs(list string) {
	reported, err := parseURLs(list)
	if err != nil {
		s.log.Warn("ignoring a node's list of gateways", "err", err)
		return
	}
	s.cacheGatewayURLs(reported)
	s.urls, _ = dedupURLs(slices.Concat(s.opts.URLs, reported))
}

// onDialed handles the result of maybeDial. If the session has no connection, the new one is used. Otherwise the new
// connection becomes s.candidate, a possible replacement for the one in use.
func (s *Session) onDialed(ctx context.Context, result dialResult) {
	s.dialing = false
	if result.err != nil {
		// Log only at powers of two, because the nodes may be unreachable for hours.
		if s.dialAttempts&(s.dialAttempts-1) == 0 {
			s.log.Warn("no gateway answers", "tries", s.dialAttempts+1, "err", result.err)
		}
		s.scheduleRedial()
		if s.current != nil && !s.current.unresponsive(s.now) {
			s.nextDialAt = s.now.Add(maxLeaderlessDialDelay/2 + rand.N(maxLeaderlessDialDelay/2))
		}
		return
	}
	l := &link{
		Link:      result.link,
		url:       result.url,
		challenge: result.challenge,
		outgoing:  make(chan outboundItem),
		openedAt:  s.now,
		leaderAge: parseLeaderAge(result.challenge),
	}
	if s.current == nil {
		s.current = l
	} else {
		s.candidate = l
	}
	l.start(ctx, s)
	s.beginHandshake(l)
}

// scheduleRedial sets the time of the next dial, and advances the backoff. The delay is longer while a connection still
// exists, because replacing it is less urgent.
func (s *Session) scheduleRedial() {
	delay := dialBackoff(s.dialAttempts)
	if s.current != nil {
		delay *= 3
	}
	s.nextDialAt = s.now.Add(delay)
	s.dialAttempts++
}

// beginHandshake starts the protocol on a new connection. It sends a hello message if the wrapper may still need to
// request a start. Otherwise it schedules a resume message for each target.
func (s *Session) beginHandshake(l *link) {
	nodeSupportsMode := s.standby == nil || l.challenge.Waits
	if !s.helloRejected && s.needsHello() && nodeSupportsMode {
		l.helloPending = true
		l.enqueueRequest(s.helloMessage(l), s.now)
		return
	}
	for _, t := range s.targets {
		s.attachForResume(l, t)
	}
}

// needsHello reports whether the wrapper still expects runs, or has a target that is still trying to start.
func (s *Session) needsHello() bool {
	if !s.gotRuns || s.standby.acceptsLaunches() {
		return true
	}
	return slices.ContainsFunc(s.targets, func(t *target) bool {
		return t.phase == phaseNew || t.phase == phaseAwaitLock || t.phase == phaseRequesting ||
			t.phase == phaseLockFailed
	})
}

// attachForResume attaches t to the connection and schedules its resume message. It skips targets that have nothing
// more to report.
func (s *Session) attachForResume(l *link, t *target) {
	if !t.needsReporting() {
		return
	}
	l.attachTarget(&targetConn{target: t, resumeAt: s.now})
}

// sendDueMessages queues the messages that are due on a connection: a repeated hello, resume messages, a standby
// wrapper's notice that it accepts no more launches, and the heartbeat.
func (s *Session) sendDueMessages(l *link) {
	if l == nil {
		return
	}
	if !l.helloRetryAt.IsZero() {
		if s.now.Before(l.helloRetryAt) {
			s.wakeNoLaterThan(l.helloRetryAt)
		} else {
			l.helloRetryAt = time.Time{}
			l.enqueueRequest(s.helloMessage(l), s.now)
		}
	}
	for _, conn := range l.targets {
		if conn.resumeAt.IsZero() {
			continue
		}
		if s.now.Before(conn.resumeAt) {
			s.wakeNoLaterThan(conn.resumeAt)
			continue
		}
		conn.resumeAt = time.Time{}
		conn.resumePending = true
		msg := s.newIdentifiedMessage(wire.TypeResume)
		msg.Run = conn.ordinal
		msg.Secret = conn.target.secret[:]
		msg.Launch = conn.target.launch
		msg.RunNum = conn.target.entry.RunNum
		msg.Target = conn.target.entry.Target
		l.enqueueRequest(msg, s.now)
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
	for _, l := range []*link{s.current, s.candidate} {
		if l != nil {
			l.lastHeartbeat = time.Time{}
		}
	}
}

func (s *Session) sendHeartbeatIfDue(l *link) {
	if due := l.lastHeartbeat.Add(s.heartbeatInterval); s.now.Before(due) {
		s.wakeNoLaterThan(due)
		return
	}
	l.lastHeartbeat = s.now
	l.heartbeatCount++
	// Don't pile up heartbeats on a stalled connection.
	if len(l.controlQueue) < 16 {
		msg := &wire.Message{Type: wire.TypeBeat, N: l.heartbeatCount, AfterMS: s.heartbeatInterval.Milliseconds()}
		l.enqueueRequest(msg, s.now)
	}
	s.wakeNoLaterThan(s.now.Add(s.heartbeatInterval))
}

// markLinkAccepted records that the node on connection l has accepted this wrapper. If l was opened as a replacement
// (s.candidate), the session switches to l and closes the old connection.
func (s *Session) markLinkAccepted(l *link) {
	l.accepted = true
	if l == s.candidate {
		old := s.current
		s.current = l
		s.candidate = nil
		s.dropLink(old, "another node is closer to the leader")
	}
}

// dropLink closes a gateway connection, which may be nil. If that connection was in use, the session switches to its
// replacement, s.candidate. Another dial is scheduled if no connection is left, or if the replacement itself was
// closed.
func (s *Session) dropLink(l *link, reason string) {
	if l == nil {
		return
	}
	s.log.Info("connection given up", "url", l.url, "why", reason)
	if l.cancel != nil {
		l.cancel()
	}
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

// parseLeaderAge returns how long ago the node that sent msg last had contact with the leader. The result is negative
// if the node never had contact.
func parseLeaderAge(msg *wire.Message) time.Duration {
	if msg.LeaderAge == nil || *msg.LeaderAge < 0 {
		return -1
	}
	return time.Duration(*msg.LeaderAge) * time.Millisecond
}

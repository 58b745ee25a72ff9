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

// maxLeaderlessDialDelay is the longest delay between dials to other nodes while the connected node responds but has no
// leader.
//
// The delay can be long, because most nodes regain a leader after an election. It is still short enough to leave an
// isolated node before the cluster assumes that the run is lost.
const maxLeaderlessDialDelay = 40 * time.Second

// gatewayLink is a session's state for one connection to a node's gateway. It holds the messages that are waiting to be
// sent, and what the node has reported, such as its last contact with the leader.
type gatewayLink struct {
	Link
	url          string
	challenge    *wire.Message
	cancel       context.CancelFunc
	outgoing     chan outboundMessage // unbuffered; read by the writer goroutine
	nextItem     *outboundMessage     // built, but not yet passed to the writer
	controlQueue []*wire.Message

	helloPending     bool // hello was sent and has no response yet
	helloRetryAt     time.Time
	accepted         bool // the node accepted a hello or resume
	openedAt         time.Time
	leaderAge        time.Duration // reported time since the node's last leader contact; negative if never
	awaitingSince    time.Time     // when the wait for a response began; zero if none is pending
	lastHeartbeat    time.Time
	heartbeatCount   uint64
	runs             []*runConnectionState // sorted by number
	nextRunNumber    int                   // number for the next attached run; also the count of those so far
	standbyLinkState                       // used only by a standby wrapper
}

// runConnectionState is the protocol state of one run on one gateway connection.
type runConnectionState struct {
	number         int // identifies the run in messages on this connection
	run            *localRun
	mayRequest     bool // start requests may be sent, as when the response to hello lists the run
	acceptsUpdates bool // the node knows that this wrapper is the grant holder
	resumeAt       time.Time
	resumePending  bool // resume was sent and has no response yet

	nextSeq  uint64 // sequence number of the next frame to send
	ackedSeq uint64 // this node has acknowledged all lower sequence numbers

	startedSent, softTimeoutSent, warningSent, finalSent bool
}

// outboundMessage is a control message or an output frame that is waiting to be sent to a gateway. It holds a frame if
// the msg field is nil.
type outboundMessage struct {
	msg   *wire.Message
	frame wire.Frame
}

// inboundMessage is a message that was received on a gateway connection, or the error that ended the connection.
type inboundMessage struct {
	link *gatewayLink
	msg  *wire.Message
	err  error
}

// start starts the link's reader and writer goroutines. They exit when ctx is done or the connection fails.
func (l *gatewayLink) start(ctx context.Context, s *Session) {
	ctx, l.cancel = context.WithCancel(ctx)
	deliver := func(in inboundMessage) bool {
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
			if !deliver(inboundMessage{l, msg, err}) {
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
				deliver(inboundMessage{l, nil, err})
				return
			}
		}
	})
}

// nextMessageToSend returns the channel to the writer goroutine, and the next message or frame to send on that channel.
// The channel is nil if there is nothing to send.
//
// Queued control messages go first, and then the updates of the session's runs. If session is nil, no new updates are
// taken.
func (l *gatewayLink) nextMessageToSend(session *Session) (chan<- outboundMessage, outboundMessage) {
	if l == nil {
		return nil, outboundMessage{}
	}
	if l.nextItem == nil && len(l.controlQueue) > 0 {
		l.nextItem = &outboundMessage{msg: l.controlQueue[0]}
		l.controlQueue = l.controlQueue[1:]
	}
	if l.nextItem == nil && session != nil {
		l.nextItem = session.nextUpdateFromAnyRun(l)
	}
	if l.nextItem == nil {
		return nil, outboundMessage{}
	}
	return l.outgoing, *l.nextItem
}

// enqueueRequest queues a control message to which the gateway must respond.
func (l *gatewayLink) enqueueRequest(msg *wire.Message, now time.Time) {
	l.controlQueue = append(l.controlQueue, msg)
	if l.awaitingSince.IsZero() {
		l.awaitingSince = now
	}
}

// unhealthy reports whether the node has stopped responding or has lost contact with the leader. If so, the session
// tries other nodes.
func (l *gatewayLink) unhealthy(now time.Time) bool {
	return l.leaderAge < 0 || l.leaderAge > unhealthyAfter || l.unresponsive(now)
}

func (l *gatewayLink) unresponsive(now time.Time) bool {
	return !l.awaitingSince.IsZero() && now.Sub(l.awaitingSince) > unhealthyAfter
}

// findAttachedRun returns the run's protocol state on this connection, or nil if the run is not attached to it. The
// receiver may be nil.
func (l *gatewayLink) findAttachedRun(run *localRun) *runConnectionState {
	if l == nil {
		return nil
	}
	for _, attached := range l.runs {
		if attached.run == run {
			return attached
		}
	}
	return nil
}

// attachedRunByNumber returns the run that has the given number on this connection, or nil if that run is no longer
// attached.
func (l *gatewayLink) attachedRunByNumber(number int) *runConnectionState {
	i, ok := slices.BinarySearchFunc(l.runs, number, func(attached *runConnectionState, number int) int {
		return cmp.Compare(attached.number, number)
	})
	if !ok {
		return nil
	}
	return l.runs[i]
}

// attachRun adds a run to the connection, and assigns it the next number. Messages on this connection identify the run
// by that number.
func (l *gatewayLink) attachRun(attached *runConnectionState) {
	attached.number = l.nextRunNumber
	l.nextRunNumber++
	l.runs = append(l.runs, attached)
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
	urls, validate := s.dialOrderAndValidator()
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

// nothingToReport reports whether the session no longer needs a connection. That is the case if it expects no more
// runs, and each of its runs is either done or unknown to the cluster.
func (s *Session) nothingToReport() bool {
	return s.gotRuns && !s.standby.acceptsLaunches() && !slices.ContainsFunc(s.runs, (*localRun).needsReporting)
}

// dialOrderAndValidator returns the gateway URLs in dialing order, and a validator for a gateway's first message. When
// replacing a connection, the validator also requires that the new node is in contact with the leader.
//
// The order follows these rules, most important first:
//   - The currently connected node comes last.
//   - Nodes that have rejected this wrapper less often come first.
//   - The launch's preferred URLs come first.
//   - Ties are random, to spread the wrappers of a large launch over the nodes.
func (s *Session) dialOrderAndValidator() ([]string, func(*wire.Message) error) {
	urls := shuffledURLs(s.urls)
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
	needsStandby := s.standby.acceptsLaunches() && len(s.runs) == 0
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

// updateGatewayURLs replaces the gateway URLs learned from nodes with a new comma-separated list. It always keeps the
// URLs from the command line, because one of them may be a stable address that always leads to some node.
func (s *Session) updateGatewayURLs(list string) {
	reported, err := parseURLs(list)
	if err != nil {
		s.log.Warn("ignoring a node's list of gateways", "err", err)
		return
	}
	s.cacheGatewayURLs(reported)
	s.urls, _ = dedupURLs(slices.Concat(s.opts.URLs, reported))
}

// onDialResult handles the result of a background dial. A disconnected session uses the new connection at once. A
// connected session keeps it as a possible replacement.
func (s *Session) onDialResult(ctx context.Context, result dialResult) {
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
	l := &gatewayLink{
		Link:      result.link,
		url:       result.url,
		challenge: result.challenge,
		outgoing:  make(chan outboundMessage),
		openedAt:  s.now,
		leaderAge: timeSinceLeaderContact(result.challenge),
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

// beginHandshake starts the protocol on a new connection. If the wrapper may still need permission to start a command,
// it sends a hello message. Otherwise it schedules a resume message for each run, so that the wrapper can continue to
// send that run's updates.
func (s *Session) beginHandshake(l *gatewayLink) {
	nodeSupportsMode := s.standby == nil || l.challenge.Waits
	if !s.helloRejected && s.needsHelloMessage() && nodeSupportsMode {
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
	if !s.gotRuns || s.standby.acceptsLaunches() {
		return true
	}
	return slices.ContainsFunc(s.runs, func(run *localRun) bool {
		return run.phase == phaseNew || run.phase == phaseAwaitLock || run.phase == phaseRequesting ||
			run.phase == phaseLockFailed
	})
}

// attachRunAndScheduleResume adds the run to the connection and schedules a resume message, which asks the node how to
// continue the run. It skips a run that has nothing more to report.
func (s *Session) attachRunAndScheduleResume(l *gatewayLink, run *localRun) {
	if !run.needsReporting() {
		return
	}
	l.attachRun(&runConnectionState{run: run, resumeAt: s.now})
}

// sendDueMessages queues the messages that are due on a connection. These are a hello retry, resume messages, the
// heartbeat, and a standby wrapper's notice that it accepts no more launches.
func (s *Session) sendDueMessages(l *gatewayLink) {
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
		msg := s.newMessageWithWrapperIdentity(wire.TypeResume)
		msg.Run = attached.number
		msg.Secret = attached.run.secret[:]
		msg.Launch = attached.run.launch
		msg.RunNum = attached.run.entry.RunNum
		msg.Target = attached.run.entry.Target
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
	for _, l := range []*gatewayLink{s.current, s.candidate} {
		if l != nil {
			l.lastHeartbeat = time.Time{}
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
	// Don't pile up heartbeats on a stalled connection.
	if len(l.controlQueue) < 16 {
		msg := &wire.Message{Type: wire.TypeBeat, N: l.heartbeatCount, AfterMS: s.heartbeatInterval.Milliseconds()}
		l.enqueueRequest(msg, s.now)
	}
	s.wakeNoLaterThan(s.now.Add(s.heartbeatInterval))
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

// dropLink closes the gateway connection l, which may be nil. If l was in use and a replacement connection is open, the
// session switches to the replacement. Otherwise it schedules a new dial.
func (s *Session) dropLink(l *gatewayLink, reason string) {
	if l == nil {
		return
	}
	s.log.Info("dropping the connection", "url", l.url, "why", reason)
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

// timeSinceLeaderContact returns how long ago the node that sent msg last had contact with the leader. The result is
// negative if the node never had contact.
func timeSinceLeaderContact(msg *wire.Message) time.Duration {
	if msg.LeaderAge == nil || *msg.LeaderAge < 0 {
		return -1
	}
	return time.Duration(*msg.LeaderAge) * time.Millisecond
}

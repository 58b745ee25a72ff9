package wrapper

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/syscollective/saltpeter/internal/wire"
)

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
	s.wg.Go(func() { l.readLoop(ctx, s.inbound) })
	s.wg.Go(func() { l.writeLoop(ctx, s.inbound) })
}

// readLoop passes each received message to inbound, and finally the error that ends the connection.
func (l *gatewayLink) readLoop(ctx context.Context, inbound chan<- inboundMessage) {
	for {
		msg, err := l.Recv(ctx)
		select {
		case inbound <- inboundMessage{link: l, msg: msg, err: err}:
		case <-ctx.Done():
			return
		}
		if err != nil {
			return
		}
	}
}

// writeLoop sends the messages from l.outgoing. If a send fails, it passes the error to inbound and returns.
func (l *gatewayLink) writeLoop(ctx context.Context, inbound chan<- inboundMessage) {
	var err error
	for err == nil {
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
	}

	select {
	case inbound <- inboundMessage{link: l, err: err}:
	case <-ctx.Done():
	}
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
	lostLeader := l.leaderAge < 0 || l.leaderAge > unhealthyAfter
	return lostLeader || l.unresponsive(now)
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

// noLeaderContact stands in for the time since a node's last contact with the leader, if the node never had contact.
const noLeaderContact time.Duration = -1

// timeSinceLeaderContact returns how long ago the node that sent msg last had contact with the leader, or
// noLeaderContact.
func timeSinceLeaderContact(msg *wire.Message) time.Duration {
	if msg.LeaderAge == nil || *msg.LeaderAge < 0 {
		return noLeaderContact
	}
	return time.Duration(*msg.LeaderAge) * time.Millisecond
}

package wrapper

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/syscollective/saltpeter/internal/wire"
)

// gatewayLink is a session's state for one connection to a cluster node's gateway. It holds the messages that are
// waiting to be sent, and what the node has reported, such as its contact with the leader.
type gatewayLink struct {
	Link
	url       string
	challenge *wire.Message      // the gateway's first message
	ctx       context.Context    //nolint:containedctx // ends when the connection is dropped
	cancel    context.CancelFunc // stops the reader and writer goroutines

	outgoing     chan outboundMessage // unbuffered; read by the writer goroutine
	nextItem     *outboundMessage     // the next message to send, until the writer takes it
	controlQueue []*wire.Message      // control messages that wait behind nextItem

	helloPending   bool      // the opening hello message was sent and has no response yet
	helloRetryAt   time.Time // when to send hello again; zero if no retry is scheduled
	accepted       bool      // the node has accepted this wrapper
	openedAt       time.Time
	hasLeader      bool      // the node's last report showed recent contact with the leader
	awaitingSince  time.Time // when the wait for a response began; zero if none is pending
	lastHeartbeat  time.Time
	heartbeatCount uint64
	isChecking     bool // the node has asked for a check of the gateways, which is not over yet

	// runs are the runs that are attached to this connection, sorted by number. Messages identify a run by its number,
	// which is valid only on this connection.
	runs          []*runConnectionState
	nextRunNumber int // the number that the next attached run gets

	standbyLinkState // used only by a standby wrapper
}

// runConnectionState is the protocol state of one run on one gateway connection.
type runConnectionState struct {
	number         int // identifies the run in messages on this connection
	run            *localRun
	mayRequest     bool // the node accepts requests for permission to start this run
	acceptsUpdates bool // the node knows that this wrapper got the permission, so it accepts the run's updates

	// A resume message asks the cluster how to continue the run, for example after a reconnect.
	resumeAt      time.Time // when to send it; zero if none is scheduled
	resumePending bool      // it was sent and has no response yet

	nextSeq  uint64 // sequence number of the next frame to send
	ackedSeq uint64 // this node has acknowledged all lower sequence numbers
	window   uint64 // how many sequence numbers may be unacknowledged

	// Each of these records that a message about the run was already sent on this connection.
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
	l.ctx = ctx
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

// unhealthy reports whether the node has stopped responding or has lost contact with the leader.
func (l *gatewayLink) unhealthy(now time.Time) bool {
	return !l.hasLeader || l.unresponsive(now)
}

// unresponsive reports whether the wrapper has been waiting for a response for longer than unhealthyAfter.
func (l *gatewayLink) unresponsive(now time.Time) bool {
	return !l.awaitingSince.IsZero() && now.Sub(l.awaitingSince) > unhealthyAfter
}

// findAttachedRun returns the run's state on this connection. It returns nil if attachRun has not added the run, or if
// l is nil.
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

// attachedRunByNumber returns the state of the run that has the given number on this connection, or nil if there is no
// such run.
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
	attached.window = cmp.Or(l.challenge.AckWindow, maxUnackedFrames)
	l.nextRunNumber++
	l.runs = append(l.runs, attached)
}

// reportsLeaderContact reports whether the sender of msg has had recent contact with the leader. A negative age means
// that it has none.
func reportsLeaderContact(msg *wire.Message) bool {
	return msg.LeaderAge != nil && *msg.LeaderAge >= 0 && *msg.LeaderAge <= unhealthyAfter.Milliseconds()
}

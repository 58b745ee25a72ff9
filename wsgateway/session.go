package wsgateway

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"net"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/coder/websocket"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/wire"
)

// maxUnauthenticatedBytes limits the size of a message until the peer has authenticated. A hello with token and proof
// is about 2 KiB.
const maxUnauthenticatedBytes = 16 << 10

// session is one wrapper's connection. Fields declared before mu belong to the reader goroutine, and fields declared
// after it are guarded by mu. At most one writer goroutine runs at a time (see writer.go).
type session struct {
	gateway *Gateway
	ws      *websocket.Conn
	// conn is the connection under ws. It is used to set deadlines, because a context per message would double the cost
	// of the WebSocket library.
	conn net.Conn

	challenge     [32]byte
	wrapper       *wrapperIdentity       // nil until a hello has been verified
	runsSent      bool                   // the gateway has responded to hello or wait with a runs message
	helloRejected bool                   // no further hello is accepted on this connection
	standby       *standbyWrapperSession // nil unless the peer is a standby wrapper
	// authenticated is true once the peer has proved its identity or resumed as a grant holder. From then on, the read
	// timeout counts from its last message.
	authenticated     bool
	deadlineSetAt     time.Time
	heartbeatInterval time.Duration // as announced by the peer
	limiter           tokenBucket
	failedResumes     int // resumes without the grant holder's secret

	done            chan struct{} // closed by shutdown
	updatesReleased chan struct{} // capacity 1; signals that updates were committed or dropped

	mu             sync.Mutex
	targets        []*sessionTargetState // sorted by ordinal
	outbox         [][]byte
	lastBeat       uint64
	beatDue        bool
	urls           string // the gateway URLs that the peer has, or gets with the next heartbeat response
	urlsDue        bool
	writing        bool // a writer goroutine is running or about to start
	closeErr       *closeError
	unackedUpdates int
	unackedBytes   int64
}

// wrapperIdentity describes a wrapper in requests to the leader. The nonce field is the hash of the wrapper's secret,
// and identifies the wrapper when it asks to start a command.
type wrapperIdentity struct {
	info  saltpeter.WrapperInfo
	nonce saltpeter.Nonce
}

// matches reports whether other has the same launch, machine and nonce.
func (w *wrapperIdentity) matches(other *wrapperIdentity) bool {
	return w.info.Launch == other.info.Launch && w.info.Machine == other.info.Machine && w.nonce == other.nonce
}

// closeError is the reason for closing a session. Handlers return it as an error, and the writer sends it to the peer
// in the close frame.
type closeError struct {
	code     websocket.StatusCode
	reason   string // a constant of at most 123 bytes
	connLost bool   // the connection is unusable, so nothing more is sent
}

func (e *closeError) Error() string { return e.reason }

var (
	errShuttingDown = &closeError{
		code:   websocket.StatusGoingAway,
		reason: "this node is stopping: try another node",
	}
	errStateReset = &closeError{
		code:   websocket.StatusGoingAway,
		reason: "the cluster state was replaced: reconnect",
	}
	errPeerClosed = &closeError{
		code:     websocket.StatusNormalClosure,
		reason:   "closed by the peer",
		connLost: true,
	}
	errPeerNotReading = &closeError{
		code:     websocket.StatusPolicyViolation,
		reason:   "messages are not read",
		connLost: true,
	}
	errIdleTimeout = &closeError{
		code:   websocket.StatusPolicyViolation,
		reason: "silent for too long",
	}
	errBackpressureTimeout = &closeError{
		code:   websocket.StatusTryAgainLater,
		reason: "updates are queued for too long: try another node",
	}
	errSuperseded = &closeError{
		code:   websocket.StatusNormalClosure,
		reason: "a newer session has taken over",
	}
	errTooManySessions = &closeError{
		code:   websocket.StatusTryAgainLater,
		reason: "too many sessions of this machine",
	}
)

// newProtocolViolation returns an error that closes the session for violating the protocol. reason must be a constant.
func newProtocolViolation(reason string) *closeError {
	return &closeError{code: websocket.StatusPolicyViolation, reason: reason}
}

func newMalformedMessageError(reason string) *closeError {
	return &closeError{code: websocket.StatusInvalidFramePayloadData, reason: reason}
}

func newSession(g *Gateway, conn net.Conn) *session {
	return &session{gateway: g, conn: conn, done: make(chan struct{}), updatesReleased: make(chan struct{}, 1)}
}

// run reads and handles messages until the session ends. Requests to the leader use ctx.
//
// Reads use readCtx, which is never canceled, because a cancelable context has a cost for every message. A read is
// interrupted by a deadline or by closing the connection instead.
func (s *session) run(ctx, readCtx context.Context) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	err := s.sendChallenge()
	for err == nil {
		if err = s.waitUntilReadyToRead(); err == nil {
			err = s.readMessage(ctx, readCtx)
		}
	}
	closeErr, ok := errors.AsType[*closeError](err)
	if !ok {
		closeErr = s.classifyReadError(err)
	}
	s.shutdown(closeErr)
	if s.standby != nil {
		cancel() // abort the standby wrapper's outstanding requests
		s.standby.stop()
	}
	s.unregister()
}

// classifyReadError returns the close reason that corresponds to a read error.
func (s *session) classifyReadError(err error) *closeError {
	switch {
	case errors.Is(err, os.ErrDeadlineExceeded):
		return errIdleTimeout
	case errors.Is(err, websocket.ErrMessageTooBig):
		return &closeError{code: websocket.StatusMessageTooBig, reason: "message too big"}
	}
	return errPeerClosed
}

// unregister removes the session and its targets from the gateway. Updates that are still pending get one more attempt
// to reach the leader, and are dropped if that fails.
func (s *session) unregister() {
	s.mu.Lock()
	targets := slices.Clone(s.targets)
	for _, target := range targets {
		target.sessionEnded = true
	}
	s.mu.Unlock()
	s.gateway.unregisterSession(s, s.verifiedMachineName(), targets)
}

// verifiedMachineName returns the machine name that the peer has proved, or "" if it has not proved one.
func (s *session) verifiedMachineName() string {
	switch {
	case s.wrapper != nil:
		return s.wrapper.info.Machine
	case s.standby != nil:
		return s.standby.info.Machine
	}
	return ""
}

// sendChallenge sends the connection's first message, which holds the random bytes that the wrapper must sign. It also
// sets the session's initial limits on message size and rate. The peer must then authenticate within the timeout
// Limits.Hello.
func (s *session) sendChallenge() error {
	s.ws.SetReadLimit(maxUnauthenticatedBytes)
	_, _ = rand.Read(s.challenge[:]) // never fails
	s.limiter = tokenBucket{tokens: s.gateway.limits.Burst, updatedAt: time.Now()}
	if err := s.resetAuthDeadline(); err != nil {
		return err
	}
	return s.send(&wire.Message{
		Type:      wire.TypeChallenge,
		Versions:  []int{wire.Version},
		Cluster:   s.gateway.cfg.Cluster,
		Node:      s.gateway.cfg.Node,
		Challenge: s.challenge[:],
		LeaderAge: s.gateway.millisSinceLeaderContact(),
		Waits:     s.gateway.standbyEnabled(),
	})
}

// resetAuthDeadline restarts the time that the peer has to authenticate. It does nothing if the peer is already
// authenticated.
func (s *session) resetAuthDeadline() error {
	if s.authenticated {
		return nil
	}
	if err := s.conn.SetReadDeadline(time.Now().Add(s.gateway.limits.Hello)); err != nil {
		return errPeerClosed
	}
	return nil
}

// markAuthenticated removes the limits that apply to unauthenticated peers.
func (s *session) markAuthenticated() {
	s.authenticated = true
	s.ws.SetReadLimit(wire.MaxBytesToGateway)
}

// waitUntilReadyToRead blocks while the session has too many uncommitted updates, and then extends the read deadline.
func (s *session) waitUntilReadyToRead() error {
	if s.hasTooManyUnackedUpdates() {
		if err := s.waitForFewerUnackedUpdates(); err != nil {
			return err
		}
	}
	now := time.Now()
	idleTimeout := max(s.gateway.limits.Idle, 3*s.heartbeatInterval)
	// Setting a deadline costs a timer operation, so do it only after a quarter of the timeout has passed.
	if s.authenticated && now.Sub(s.deadlineSetAt) > idleTimeout/4 {
		s.deadlineSetAt = now
		if err := s.conn.SetReadDeadline(now.Add(idleTimeout)); err != nil {
			return errPeerClosed
		}
	}
	return nil
}

func (s *session) hasTooManyUnackedUpdates() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.unackedUpdates > s.gateway.limits.SessionUpdates || s.unackedBytes > s.gateway.limits.SessionBytes
}

func (s *session) waitForFewerUnackedUpdates() error {
	s.gateway.metrics.backpressureWaits.Inc()
	timeout := time.NewTimer(s.gateway.limits.Idle)
	defer timeout.Stop()
	for s.hasTooManyUnackedUpdates() {
		select {
		case <-s.updatesReleased:
		case <-s.done:
			return errPeerClosed
		case <-timeout.C:
			return errBackpressureTimeout
		}
	}
	return nil
}

// readMessage reads one message and handles it.
func (s *session) readMessage(ctx, readCtx context.Context) error {
	kind, r, err := s.ws.Reader(readCtx)
	if err != nil {
		return err
	}
	buf, _ := s.gateway.readBuffers.Get().(*bytes.Buffer)
	defer s.gateway.readBuffers.Put(buf)
	buf.Reset()
	if _, err = buf.ReadFrom(r); err != nil {
		return err
	}
	s.standby.recordMessageArrival()
	if err := s.throttle(1 + float64(buf.Len())/1024); err != nil {
		return err
	}
	if kind == websocket.MessageBinary {
		return s.handleOutputFrame(ctx, buf.Bytes())
	}
	msg, err := wire.Decode(buf.Bytes())
	if err != nil {
		return newMalformedMessageError("message is not understood")
	}
	return s.handleMessage(ctx, msg)
}

// throttle charges the given cost to the session's rate limit, and sleeps if the limit is exceeded. The peer
// experiences the sleep as backpressure.
func (s *session) throttle(cost float64) error {
	wait := s.limiter.reserve(time.Now(), cost, s.gateway.limits.Rate, s.gateway.limits.Burst)
	if wait <= 0 {
		return nil
	}
	s.gateway.metrics.rateLimitWaits.Inc()
	select {
	case <-time.After(wait):
		return nil
	case <-s.done:
		return errPeerClosed
	}
}

// shouldAnswerPing reports whether to respond to a WebSocket ping. Pings above the rate limit are ignored, so that a
// peer that does not read cannot force the gateway to write. Wrappers themselves send heartbeat messages instead of
// pings.
//
// The WebSocket library calls this method on the goroutine that is reading.
func (s *session) shouldAnswerPing(context.Context, []byte) bool {
	select {
	case <-s.done:
		// During the closing handshake the writer goroutine reads, and it must not touch the reader's limiter.
		return false
	default:
		return s.limiter.reserve(time.Now(), 1, s.gateway.limits.Rate, s.gateway.limits.Burst) <= 0
	}
}

// tokenBucket is a rate limiter whose balance may become negative.
type tokenBucket struct {
	tokens    float64
	updatedAt time.Time
}

// reserve subtracts cost from the bucket's balance, and returns the time until the balance is no longer negative.
func (b *tokenBucket) reserve(now time.Time, cost, rate, burst float64) time.Duration {
	b.tokens = min(burst, b.tokens+now.Sub(b.updatedAt).Seconds()*rate) - cost
	b.updatedAt = now
	if b.tokens >= 0 {
		return 0
	}
	return time.Duration(-b.tokens / rate * float64(time.Second))
}

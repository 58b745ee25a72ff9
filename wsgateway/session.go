package wsgateway

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"net"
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

func newSession(g *Gateway, conn net.Conn) *session {
	return &session{gateway: g, conn: conn, done: make(chan struct{}), updatesReleased: make(chan struct{}, 1)}
}

// run is the session's reader goroutine. It handles messages until the session ends, and then cleans up. Requests to
// the leader use ctx. Reads use readCtx, which is never canceled.
func (s *session) run(ctx, readCtx context.Context) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	err := s.readLoop(ctx, readCtx)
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

// readLoop sends the challenge, and then handles the peer's messages. It returns the error that ends the session.
func (s *session) readLoop(ctx, readCtx context.Context) error {
	if err := s.sendChallenge(); err != nil {
		return err
	}
	for {
		if err := s.waitUntilReadyToRead(); err != nil {
			return err
		}
		if err := s.readMessage(ctx, readCtx); err != nil {
			return err
		}
	}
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

	if s.standby != nil {
		s.standby.recordMessageArrival()
	}
	cost := 1 + float64(buf.Len())/1024 // one unit per message, plus one per KiB
	if err := s.throttle(cost); err != nil {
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

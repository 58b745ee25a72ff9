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

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/wire"
)

// A session begins with a challenge from the gateway: random bytes that the wrapper signs to prove its machine's
// identity. Until the wrapper has authenticated, it has a short deadline and may send only small messages.
//
// One goroutine, the reader, then reads and handles the wrapper's messages. It stops reading while too many of the
// wrapper's updates (such as output) are waiting to be committed. A separate goroutine writes; see writer.go.

// maxUnauthenticatedBytes limits the size of a message until the peer has authenticated. A wrapper's first message
// is about 2 KiB.
const maxUnauthenticatedBytes = 16 << 10

// session is one wrapper's connection. The fields before mu belong to the goroutine that reads from the connection. mu
// guards the fields that follow it.
type session struct {
	gateway *Gateway
	ws      *websocket.Conn
	// conn is the network connection under ws. The session sets deadlines on it directly, because a context with a
	// timeout would double the cost of each message.
	conn net.Conn

	challenge     [32]byte
	wrapper       *wrapperIdentity       // nil until the wrapper's "hello" message has been verified
	runsSent      bool                   // the gateway has accepted the opening message and responded with "runs"
	helloRejected bool                   // the opening message was rejected, and may not be repeated
	standby       *standbyWrapperSession // nil unless the peer is a standby wrapper, which waits for launches
	// authenticated is true once the peer has proved its machine's identity, or has resumed a run with the right
	// secret. From then on, the read timeout counts from its last message.
	authenticated     bool
	deadlineSetAt     time.Time     // when the read deadline was last extended
	heartbeatInterval time.Duration // the time between the peer's heartbeats, as it announced
	limiter           tokenBucket   // limits the rate of the peer's messages
	failedResumes     int           // the number of resume requests that didn't have the right secret
	resumedMachine    string        // the machine of the run that the peer has resumed, according to the leader
	checksLeft        int           // the attempts that remain of a check of the gateways, or 0

	done            chan struct{} // closed by shutdown
	updatesReleased chan struct{} // capacity 1; signals that updates were committed or dropped
	requestSlots    chan struct{} // one slot per request that runs in the background
	requests        sync.WaitGroup

	mu             sync.Mutex
	targets        []*sessionTargetState // the wrapper's runs, sorted by their number on this session
	outbox         [][]byte              // encoded messages that are waiting to be written
	lastBeat       uint64                // the number of the peer's latest heartbeat
	beatDue        bool                  // the latest heartbeat still needs a response
	urls           string                // the gateway URLs that the peer has, or is about to get
	urlsDue        bool                  // the next heartbeat response must include urls
	writing        bool                  // a writer goroutine is running or about to start
	closeErr       *closeError           // why the session is closing, or nil if it isn't
	unackedUpdates int                   // the number of updates that are waiting to be committed
	unackedBytes   int64                 // the total size of those updates
}

// wrapperIdentity identifies a wrapper in requests to the leader.
type wrapperIdentity struct {
	info  model.WrapperInfo
	nonce model.Nonce // the hash of a secret that only this wrapper knows
}

// matches reports whether other has the same launch, machine and nonce.
func (w *wrapperIdentity) matches(other *wrapperIdentity) bool {
	return w.info.Launch == other.info.Launch && w.info.Machine == other.info.Machine && w.nonce == other.nonce
}

func newSession(g *Gateway, conn net.Conn) *session {
	return &session{
		gateway:         g,
		conn:            conn,
		done:            make(chan struct{}),
		updatesReleased: make(chan struct{}, 1),
		requestSlots:    make(chan struct{}, maxConcurrentRequests),
	}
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
		s.standby.stopAcceptingLaunches()
	}
	cancel() // abort the outstanding requests
	s.requests.Wait()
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

// unregister removes the session and its targets from the gateway. Their pending updates get one more attempt to reach
// the leader, and are dropped if that fails.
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
// applies the limits for a peer that has not authenticated yet.
func (s *session) sendChallenge() error {
	s.ws.SetReadLimit(maxUnauthenticatedBytes)
	_, _ = rand.Read(s.challenge[:]) // never fails
	s.limiter = tokenBucket{tokens: s.gateway.limits.Burst, updatedAt: time.Now()}
	if err := s.resetAuthDeadline(); err != nil {
		return err
	}
	return s.send(&wire.Message{
		Type:           wire.TypeChallenge,
		Versions:       []int{wire.Version},
		Cluster:        s.gateway.cfg.Cluster,
		Node:           s.gateway.cfg.Node,
		Challenge:      s.challenge[:],
		LeaderAge:      s.gateway.millisSinceLeaderContact(),
		AcceptsStandby: s.gateway.standbyEnabled(),
		AckWindow:      minOutputWindow,
	})
}

// resetAuthDeadline gives the peer the full time to authenticate, starting now. It does nothing if the peer is already
// authenticated.
func (s *session) resetAuthDeadline() error {
	if s.authenticated {
		return nil
	}
	authTimeout := s.gateway.limits.HelloTimeout
	if err := s.conn.SetReadDeadline(time.Now().Add(authTimeout)); err != nil {
		return errPeerClosed
	}
	return nil
}

// markAuthenticated removes the limits that apply to unauthenticated peers.
func (s *session) markAuthenticated() {
	s.authenticated = true
	s.ws.SetReadLimit(wire.MaxBytesToGateway)
}

// waitUntilReadyToRead blocks while too many of the session's updates are waiting to be committed. It then extends the
// read deadline.
func (s *session) waitUntilReadyToRead() error {
	if s.hasTooManyUnackedUpdates() {
		if err := s.waitForFewerUnackedUpdates(); err != nil {
			return err
		}
	}

	now := time.Now()
	const minIdleHeartbeats = 3 // a peer with slow heartbeats may stay silent for this many intervals
	idleTimeout := max(s.gateway.limits.IdleTimeout, minIdleHeartbeats*s.heartbeatInterval)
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
	timeout := time.NewTimer(s.gateway.limits.IdleTimeout)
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

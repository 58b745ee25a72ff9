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

// maxHello bounds messages until a session is known: a hello with token and proof takes about 2 KiB.
const maxHello = 16 << 10

// session is one wrapper's connection. Its reader goroutine owns the fields above mu; whoever is told to write (see out.go)
// writes alone.
type session struct {
	g  *Gateway
	ws *websocket.Conn
	nc net.Conn // below ws, for deadlines: a context per message would double the library's cost

	challenge [32]byte
	claimed   *claimed // nil until a hello was verified
	told      bool     // hello was answered with its runs
	helloOver bool     // hello is not taken on this connection any more
	waits     *waiter  // nil unless it is a wrapper that waits
	known     bool     // a hello was verified or a resume won: idle time is measured from the last message
	armed     time.Time
	pace      time.Duration // between heartbeats, as the peer told
	bucket    bucket
	strange   int // resumes that were not the winner's

	done chan struct{} // closed by shut
	room chan struct{} // 1 deep: updates were settled

	mu          sync.Mutex
	targets     []*targetSession // by ordinal
	out         [][]byte
	beat        uint64
	beatDue     bool
	urls        string // as the peer was told, or is with the next answer to a beat
	urlsDue     bool
	writing     bool // a writer is under way or due
	ending      *ending
	heldUpdates int
	heldBytes   int64
}

// claimed is who the peer proved to be.
type claimed struct {
	sight saltpeter.WrapperInfo
	nonce saltpeter.Nonce
}

// ending is why a session is closed, as an error of the reader and as what the peer is told.
type ending struct {
	code   websocket.StatusCode
	reason string // at most 123 bytes, constant
	broken bool   // the connection is gone: nothing can be told
}

func (e *ending) Error() string { return e.reason }

var (
	goingAway = &ending{code: websocket.StatusGoingAway, reason: "this node stops: try another node"}
	anew      = &ending{code: websocket.StatusGoingAway, reason: "the record is another now: come again"}
	peerLeft  = &ending{code: websocket.StatusNormalClosure, reason: "closed by the peer", broken: true}
	tooSlow   = &ending{code: websocket.StatusPolicyViolation, reason: "messages are not read", broken: true}
	silent    = &ending{code: websocket.StatusPolicyViolation, reason: "silent for too long"}
	heldLong  = &ending{code: websocket.StatusTryAgainLater, reason: "updates wait too long: try another node"}
	replaced  = &ending{code: websocket.StatusNormalClosure, reason: "a newer session has taken over"}
	tooMany   = &ending{code: websocket.StatusTryAgainLater, reason: "too many sessions of this machine"}
)

// violation closes the session; reason is a constant.
func violation(reason string) *ending {
	return &ending{code: websocket.StatusPolicyViolation, reason: reason}
}

func malformed(reason string) *ending {
	return &ending{code: websocket.StatusInvalidFramePayloadData, reason: reason}
}

func newSession(g *Gateway, nc net.Conn) *session {
	return &session{g: g, nc: nc, done: make(chan struct{}), room: make(chan struct{}, 1)}
}

// run reads the session to its end. quiet never ends: reads are bounded by deadlines and by the close of the connection,
// which costs nothing per message; ctx is for what is asked of the leader.
func (s *session) run(ctx, quiet context.Context) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	err := s.begin()
	for err == nil {
		if err = s.readable(); err == nil {
			err = s.readOne(ctx, quiet)
		}
	}
	end, ok := errors.AsType[*ending](err)
	if !ok {
		end = s.readEnding(err)
	}
	s.shut(end)
	if s.waits != nil {
		cancel() // what is asked for nobody
		s.waits.end()
	}
	s.leave()
}

// readEnding says what a failed read means.
func (s *session) readEnding(err error) *ending {
	switch {
	case errors.Is(err, os.ErrDeadlineExceeded):
		return silent
	case errors.Is(err, websocket.ErrMessageTooBig):
		return &ending{code: websocket.StatusMessageTooBig, reason: "message too big"}
	}
	return peerLeft
}

// leave takes the session out of everything that could reach it. Updates that wait are reported once more.
func (s *session) leave() {
	s.mu.Lock()
	targets := slices.Clone(s.targets)
	for _, l := range targets {
		l.gone = true
	}
	s.mu.Unlock()
	s.g.unregister(s, s.machine(), targets)
}

// machine is who the peer proved to be, empty if it did not.
func (s *session) machine() string {
	switch {
	case s.claimed != nil:
		return s.claimed.sight.Machine
	case s.waits != nil:
		return s.waits.sight.Machine
	}
	return ""
}

// begin sends the challenge; until a hello or resume the peer has lim.Hello.
func (s *session) begin() error {
	s.ws.SetReadLimit(maxHello)
	_, _ = rand.Read(s.challenge[:]) // never fails
	s.bucket = bucket{tokens: s.g.lim.Burst, at: time.Now()}
	if err := s.bearStranger(); err != nil {
		return err
	}
	return s.send(&wire.Message{
		Type: wire.TypeChallenge, Versions: []int{wire.Version}, Cluster: s.g.cfg.Cluster, Node: s.g.cfg.Node,
		Challenge: s.challenge[:], LeaderAge: s.g.leaderAge(), Waits: s.g.mayWait(),
	})
}

// bearStranger begins anew the time in which a peer has to show who it is. Nothing changes for one that has done so.
func (s *session) bearStranger() error {
	if s.known {
		return nil
	}
	if err := s.nc.SetReadDeadline(time.Now().Add(s.g.lim.Hello)); err != nil {
		return peerLeft
	}
	return nil
}

// becomeKnown lifts the limits for strangers.
func (s *session) becomeKnown() {
	s.known = true
	s.ws.SetReadLimit(wire.MaxToGateway)
}

// readable holds reading back while too many of this session's updates are not committed, then renews the read deadline.
func (s *session) readable() error {
	if s.full() {
		if err := s.waitRoom(); err != nil {
			return err
		}
	}
	now, idle := time.Now(), max(s.g.lim.Idle, 3*s.pace)
	// Moving the deadline costs a timer: once per quarter is enough.
	if s.known && now.Sub(s.armed) > idle/4 {
		s.armed = now
		if err := s.nc.SetReadDeadline(now.Add(idle)); err != nil {
			return peerLeft
		}
	}
	return nil
}

func (s *session) full() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.heldUpdates > s.g.lim.SessionUpdates || s.heldBytes > s.g.lim.SessionBytes
}

func (s *session) waitRoom() error {
	s.g.stats.heldBack.Inc()
	patience := time.NewTimer(s.g.lim.Idle)
	defer patience.Stop()
	for s.full() {
		select {
		case <-s.room:
		case <-s.done:
			return peerLeft
		case <-patience.C:
			return heldLong
		}
	}
	return nil
}

// readOne reads a message and does what it says.
func (s *session) readOne(ctx, quiet context.Context) error {
	kind, r, err := s.ws.Reader(quiet)
	if err != nil {
		return err
	}
	buf, _ := s.g.bufs.Get().(*bytes.Buffer)
	defer s.g.bufs.Put(buf)
	buf.Reset()
	if _, err = buf.ReadFrom(r); err != nil {
		return err
	}
	s.waits.note()
	if err := s.spend(1 + float64(buf.Len())/1024); err != nil {
		return err
	}
	if kind == websocket.MessageBinary {
		return s.frame(ctx, buf.Bytes())
	}
	m, err := wire.Decode(buf.Bytes())
	if err != nil {
		return malformed("message is not understood")
	}
	return s.message(ctx, m)
}

// spend takes units of the session's rate and waits when there are none: the peer feels it as back-pressure.
func (s *session) spend(units float64) error {
	wait := s.bucket.take(time.Now(), units, s.g.lim.Rate, s.g.lim.Burst)
	if wait <= 0 {
		return nil
	}
	s.g.stats.slowed.Inc()
	select {
	case <-time.After(wait):
		return nil
	case <-s.done:
		return peerLeft
	}
}

// ping is asked by the library for every WebSocket ping, in the reader. Wrappers use "beat"; a flood of pings is not
// answered, so that a peer that does not read can't make us write.
func (s *session) ping(context.Context, []byte) bool {
	select {
	case <-s.done: // the closing handshake is read by the writer, and the bucket is the reader's
		return false
	default:
		return s.bucket.take(time.Now(), 1, s.g.lim.Rate, s.g.lim.Burst) <= 0
	}
}

// bucket is a token bucket that may go into debt; take says how long to wait until the debt is paid.
type bucket struct {
	tokens float64
	at     time.Time
}

func (b *bucket) take(now time.Time, units, rate, burst float64) time.Duration {
	b.tokens = min(burst, b.tokens+now.Sub(b.at).Seconds()*rate) - units
	b.at = now
	if b.tokens >= 0 {
		return 0
	}
	return time.Duration(-b.tokens / rate * float64(time.Second))
}

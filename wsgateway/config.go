package wsgateway

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/wire"
)

// Leader is the gateway's interface to the cluster's leader, which may be this node or another.
type Leader interface {
	// Hello returns the runs of a launch that are meant for a machine. An error with code not-found is definitive: the
	// leader found no such launch, even after waiting for its state to be current (a barrier). Any other error means
	// that there was no response.
	Hello(ctx context.Context, info saltpeter.WrapperInfo) ([]saltpeter.LaunchedRun, error)
	// Start requests a grant. An error means that there was no response; the request may still have been committed.
	Start(ctx context.Context, req saltpeter.GrantRequest) (saltpeter.GrantResponse, error)
	// Resume returns the state of a target to a wrapper that presents its secret. The leader first waits for its state
	// to be current (a barrier).
	Resume(ctx context.Context, req saltpeter.ResumeRequest) (saltpeter.ResumeResponse, error)
	// Report commits updates and returns one response per report, in the same order. An error means that the updates
	// may or may not have been committed, so the gateway sends them again. A problem with a single report is described
	// in its response and never fails the whole call.
	Report(ctx context.Context, reports []saltpeter.Report) ([]saltpeter.ReportResponse, error)
	// Lock records in the replicated state that another run holds the job's lock on the machine.
	Lock(ctx context.Context, refusal saltpeter.LockRefusal) error
	// Heard notifies the leader of the targets whose heartbeats have arrived since the previous call.
	Heard(ctx context.Context, refs []saltpeter.TargetRef) error
}

// LeaderContactFunc returns the time since this node last had contact with the leader. The second result is false if
// the node never had contact.
type LeaderContactFunc func() (age time.Duration, known bool)

// TokenVerifier checks start tokens, the credentials that the cluster issues to the wrappers of a launch. Verify
// returns nil if the token is valid for the launch. If it cannot decide yet, it returns an error that wraps
// ErrTokenUnchecked. Any other error is a final rejection.
type TokenVerifier interface {
	Verify(ctx context.Context, launch saltpeter.LaunchID, token string) error
}

// ErrTokenUnchecked means that this node cannot check a token yet, because its copy of the replicated state may be out
// of date.
var ErrTokenUnchecked = errors.New("start token can't be checked")

// IdentityVerifier checks a machine's proof, which is a signature over a wire.HandshakeTranscript. Verify returns nil,
// or an error that wraps ErrIdentityRefused or ErrIdentityUnavailable. Any other error is treated like
// ErrIdentityUnavailable.
type IdentityVerifier interface {
	Verify(ctx context.Context, machine string, proof *wire.IdentityProof, transcript []byte) error
}

// Errors returned by IdentityVerifier.Verify.
var (
	// ErrIdentityRefused means that a machine's proof of identity is invalid, for example because the signature is
	// wrong. The rejection is final.
	ErrIdentityRefused = errors.New("identity refused")
	// ErrIdentityUnavailable means that this node cannot get the machine's key. Another node may be able to.
	ErrIdentityUnavailable = errors.New("identity unavailable")
	// ErrNoKey means that none of the Salt masters queried by this node has accepted a key for the machine. It is one
	// cause of ErrIdentityUnavailable.
	ErrNoKey = errors.New("no accepted key")
)

// Errors returned by Serve.
var (
	errIncompleteConfig = errors.New("incomplete configuration")
	errAlreadyServed    = errors.New("Serve was already called")
)

// Config configures a Gateway. Leader, Contact, Tokens and Identity are required.
type Config struct {
	Cluster string // the cluster's UUID, which machines sign as part of their proof
	Node    string // this node's name, sent in the challenge

	TLS *tls.Config // nil disables TLS, for tests

	Leader   Leader
	Contact  LeaderContactFunc
	Tokens   TokenVerifier
	Identity IdentityVerifier
	// KeyMark returns a fingerprint that changes when the machine's accepted key changes. It must not query a Salt
	// master. KeyMark is nil if no fingerprints are available.
	KeyMark func(machine string) string
	// Waiters tracks the standby wrappers on this node. If it is nil, standby wrappers are rejected.
	Waiters StandbyRegistry

	Limits     Limits
	Log        *slog.Logger          // nil discards logs
	Registerer prometheus.Registerer // nil disables metrics
}

// Limits bounds the resources that wrappers can use, including broken or hostile ones. Zero fields get the default
// values in withDefaults.
type Limits struct {
	Sessions   int // maximum number of WebSocket connections
	Handshakes int // maximum number of connections not yet upgraded; more wait in the kernel's backlog
	PerMachine int // maximum number of sessions that identified as the same machine
	Runs       int // maximum number of runs on one session
	Waiting    int // maximum number of concurrent runs on a standby wrapper's session

	// Handshake is the timeout for each of the TLS handshake, the upgrade request and its response.
	Handshake time.Duration
	// Hello is the time that a peer has after the challenge to authenticate with a valid hello or resume. The time
	// starts over when a resume gets no response from the leader.
	Hello time.Duration
	// Idle is how long a session may stay silent before it is closed. A session always gets at least three heartbeat
	// intervals. Idle also limits how long backpressure may block a session.
	Idle time.Duration
	// Write is the timeout for one write.
	Write time.Duration
	// Close is the timeout for the WebSocket closing handshake.
	Close time.Duration
	// Ask is the timeout for the Leader's Hello, Start, Resume, Lock and Heard calls.
	Ask time.Duration
	// Report is the timeout for one Leader.Report call.
	Report time.Duration

	// Rate (units per second) and Burst (units) limit the messages of each session. A message costs one unit plus one
	// per KiB, and an additional requestCost if it causes a request to the leader.
	Rate, Burst float64

	// SessionUpdates limits the unacknowledged updates of one session. The gateway stops reading from a session that
	// has more.
	SessionUpdates int
	// SessionBytes is like SessionUpdates, but in bytes. Wrappers keep their send window below both limits.
	SessionBytes int64
	// QueuedBytes limits the total size of the unacknowledged updates of all sessions.
	QueuedBytes int64
	// Outbox limits the messages that are waiting to be written to one session.
	Outbox int

	// BatchUpdates limits the number of updates in one Report call.
	BatchUpdates int
	// BatchBytes limits the size of one Report call.
	BatchBytes int64
	// BatchLinger is how long the first update of a Report call waits for more updates.
	BatchLinger time.Duration
	// HeardEvery is how long heartbeats are collected before they are forwarded to the leader.
	HeardEvery time.Duration
	// ProveEvery is the interval at which the key of a standby wrapper's machine is verified again.
	ProveEvery time.Duration
}

// withDefaults returns l with default values in place of zero fields. The defaults are sized for 20,000 sessions.
func (l Limits) withDefaults() Limits {
	return Limits{
		Sessions:       cmp.Or(l.Sessions, 20_000),
		Handshakes:     cmp.Or(l.Handshakes, 2048),
		PerMachine:     cmp.Or(l.PerMachine, 1024),
		Runs:           cmp.Or(l.Runs, 256),
		Waiting:        cmp.Or(l.Waiting, 4096),
		Handshake:      cmp.Or(l.Handshake, 10*time.Second),
		Hello:          cmp.Or(l.Hello, 10*time.Second),
		Idle:           cmp.Or(l.Idle, 90*time.Second),
		Write:          cmp.Or(l.Write, 10*time.Second),
		Close:          cmp.Or(l.Close, time.Second),
		Ask:            cmp.Or(l.Ask, 5*time.Second),
		Report:         cmp.Or(l.Report, 5*time.Second),
		Rate:           cmp.Or(l.Rate, 8000),
		Burst:          cmp.Or(l.Burst, 16_000),
		SessionUpdates: cmp.Or(l.SessionUpdates, 2048),
		SessionBytes:   cmp.Or(l.SessionBytes, 2<<20),
		// The largest update must always fit, or its session would wait forever.
		QueuedBytes:  max(cmp.Or(l.QueuedBytes, 128<<20), maxUpdateSize),
		Outbox:       cmp.Or(l.Outbox, 512),
		BatchUpdates: cmp.Or(l.BatchUpdates, 1024),
		BatchBytes:   cmp.Or(l.BatchBytes, 192<<10),
		BatchLinger:  cmp.Or(l.BatchLinger, time.Millisecond),
		HeardEvery:   cmp.Or(l.HeardEvery, 500*time.Millisecond),
		ProveEvery:   cmp.Or(l.ProveEvery, 10*time.Minute),
	}
}

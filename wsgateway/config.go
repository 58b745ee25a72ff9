package wsgateway

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/wire"
)

// Leader is the gateway's interface to the cluster's leader, which may be this node or another.
type Leader interface {
	// Hello returns the runs that a wrapper was launched for. An error with model.CodeNotFound means that the
	// launch definitely does not exist. Any other error means that the leader did not respond.
	Hello(ctx context.Context, info model.WrapperInfo) ([]model.LaunchedRun, error)
	// Start asks for permission (a grant) to start a command. An error means that the leader did not respond. The
	// request may still have been committed.
	Start(ctx context.Context, req model.GrantRequest) (model.GrantResponse, error)
	// Resume returns the state of a target to a wrapper that has reconnected. The leader first makes sure that its own
	// state is up to date.
	Resume(ctx context.Context, req model.ResumeRequest) (model.ResumeResponse, error)
	// Report commits the wrappers' updates, and returns one response per report, in the same order. A problem with a
	// single report appears in its response and never fails the whole call. After an error, the updates may or may not
	// have been committed, so the gateway sends them again.
	Report(ctx context.Context, reports []model.Report) ([]model.ReportResponse, error)
	// ReportLockRefusal records that a command could not start, because another run holds the job's lock on the
	// machine.
	ReportLockRefusal(ctx context.Context, refusal model.LockRefusal) error
	// ReportHeartbeats tells the leader which targets have sent a heartbeat since the previous call.
	ReportHeartbeats(ctx context.Context, refs []model.TargetRef) error
	// ConfirmRunning reports to the leader which of those heartbeats said that the command is still running.
	ConfirmRunning(ctx context.Context, refs []model.TargetRef) error
}

// LeaderContactFunc returns the time since this node last had contact with the leader. The second result is false if
// the node never had contact, or its link to the leader is faulty. Wrappers then move to another node if they can.
type LeaderContactFunc func() (age time.Duration, known bool)

// TokenVerifier checks start tokens. A wrapper presents such a token to show that the cluster launched it.
//
// Verify returns nil if the token is valid for the launch. If it cannot decide yet, it returns an error that wraps
// ErrTokenUnchecked. Any other error is a final rejection.
type TokenVerifier interface {
	Verify(ctx context.Context, launch model.LaunchID, token string) error
}

// ErrTokenUnchecked means that this node cannot check a wrapper's start token yet, because its copy of the replicated
// state may be out of date.
var ErrTokenUnchecked = errors.New("start token can't be checked")

// IdentityVerifier checks a machine's proof of identity, which is its signature of the connection's handshake (see
// wire.HandshakeTranscript).
//
// Verify returns nil if the proof is valid, and an error that wraps ErrIdentityRefused if it is invalid. Any other
// error means that the proof could not be checked, and should wrap ErrIdentityUnavailable.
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
	// ErrNoKey means that the machine has no accepted key on any Salt master that this node asked. It is a special case
	// of ErrIdentityUnavailable.
	ErrNoKey = errors.New("no accepted key")
)

// Errors returned by Serve.
var (
	errIncompleteConfig = errors.New("incomplete configuration")
	errAlreadyServed    = errors.New("Serve was already called")
)

// Config configures a Gateway. Leader, LeaderContact, Tokens and Identity are required.
type Config struct {
	Cluster string // the cluster's UUID, which machines sign as part of their proof
	Node    string // this node's name, sent to each wrapper that connects

	TLS *tls.Config // nil disables TLS, for tests

	Leader        Leader
	LeaderContact LeaderContactFunc
	Tokens        TokenVerifier
	Identity      IdentityVerifier
	// KeyFingerprint returns a fingerprint of the key that Salt has accepted for a machine, so that the gateway can
	// notice when the key changes. It must not query a Salt master. KeyFingerprint is nil if no fingerprints are
	// available.
	KeyFingerprint func(machine string) string
	// Standbys tracks the standby wrappers on this node, which connect before there is anything to run. If it is nil,
	// standby wrappers are rejected.
	Standbys StandbyRegistry
	// Reachability receives the results of the wrappers' checks of all gateways. If it is nil, no checks are requested.
	Reachability reachRecorder

	Limits     Limits
	Log        *slog.Logger          // nil discards logs
	Registerer prometheus.Registerer // nil disables metrics
	// OnHandshakesQueued is called whenever a connection has had to wait for the CPU. It must not block, and may be
	// nil.
	OnHandshakesQueued func()
}

// Limits bounds the resources that wrappers can use, even if they are broken or hostile. A field that is zero gets a
// default value.
type Limits struct {
	Sessions           int // maximum number of sessions; a session is one wrapper's WebSocket connection
	Handshakes         int // maximum number of connections not yet upgraded to WebSocket; more wait to be accepted
	SessionsPerMachine int // maximum number of sessions that identified as the same machine
	SessionRuns        int // maximum number of runs on one session
	StandbyRuns        int // maximum number of concurrent runs on a standby wrapper's session

	// HandshakeTimeout is the timeout for each step of opening a connection: the TLS handshake, the WebSocket upgrade
	// request and its response.
	HandshakeTimeout time.Duration
	// HelloTimeout is how long a newly connected peer has to authenticate. The time starts over if the peer asks to
	// resume a run and the leader does not respond.
	HelloTimeout time.Duration
	// IdleTimeout is how long a session may stay silent before it is closed. It is raised to three heartbeat intervals
	// if that is longer. IdleTimeout also limits how long a session may wait for room to queue its updates.
	IdleTimeout time.Duration
	// WriteTimeout is the timeout for one write.
	WriteTimeout time.Duration
	// CloseTimeout is the timeout for the WebSocket closing handshake.
	CloseTimeout time.Duration
	// RequestTimeout is the timeout for any call to the Leader except Report, and for verifying a token or a
	// machine's identity.
	RequestTimeout time.Duration
	// ReportTimeout is the timeout for one Leader.Report call.
	ReportTimeout time.Duration

	// Rate and Burst limit how fast a session may send messages. Rate is in units per second, and Burst is in units. A
	// message costs one unit, plus one per KiB. A request to the leader costs requestCost more.
	Rate, Burst float64

	// SessionUpdates limits the unacknowledged updates of one session. The gateway stops reading from a session that
	// has more.
	SessionUpdates int
	// SessionBytes is like SessionUpdates, but in bytes. A correct wrapper stays below both limits.
	SessionBytes int64
	// QueuedBytes limits the total size of the unacknowledged updates of all sessions.
	QueuedBytes int64
	// Outbox limits the messages that are waiting to be written to one session.
	Outbox int

	// BatchUpdates limits the number of updates in one Report call.
	BatchUpdates int
	// BatchBytes limits the size of one Report call.
	BatchBytes int64
	// BatchLinger is how long the gateway waits for more updates before it sends a batch that is not full.
	BatchLinger time.Duration
	// HeartbeatReportInterval is how long heartbeats are collected before they are forwarded to the leader.
	HeartbeatReportInterval time.Duration
	// KeyCheckInterval is how often the gateway checks that a standby wrapper's machine still has an accepted key.
	KeyCheckInterval time.Duration
}

// defaultLeaderTimeout is almost as long as a wrapper waits for a silent node. A repeated call needs a new commit, so
// with slow disks a shorter timeout would make every attempt fail.
const defaultLeaderTimeout = 9 * time.Second

// withDefaults returns l with default values in place of zero fields. The defaults are sized for 20,000 sessions.
func (l Limits) withDefaults() Limits {
	return Limits{
		Sessions:           cmp.Or(l.Sessions, 20_000),
		Handshakes:         cmp.Or(l.Handshakes, 2048),
		SessionsPerMachine: cmp.Or(l.SessionsPerMachine, 1024),
		SessionRuns:        cmp.Or(l.SessionRuns, 256),
		StandbyRuns:        cmp.Or(l.StandbyRuns, 4096),
		HandshakeTimeout:   cmp.Or(l.HandshakeTimeout, 10*time.Second),
		HelloTimeout:       cmp.Or(l.HelloTimeout, 10*time.Second),
		IdleTimeout:        cmp.Or(l.IdleTimeout, 90*time.Second),
		WriteTimeout:       cmp.Or(l.WriteTimeout, 10*time.Second),
		CloseTimeout:       cmp.Or(l.CloseTimeout, time.Second),
		RequestTimeout:     cmp.Or(l.RequestTimeout, defaultLeaderTimeout),
		ReportTimeout:      cmp.Or(l.ReportTimeout, defaultLeaderTimeout),
		Rate:               cmp.Or(l.Rate, 8000),
		Burst:              cmp.Or(l.Burst, 16_000),
		SessionUpdates:     cmp.Or(l.SessionUpdates, 2048),
		SessionBytes:       cmp.Or(l.SessionBytes, 2<<20),
		// The largest update must always fit, or its session would wait forever.
		QueuedBytes:             max(cmp.Or(l.QueuedBytes, 128<<20), maxUpdateSize),
		Outbox:                  cmp.Or(l.Outbox, 512),
		BatchUpdates:            cmp.Or(l.BatchUpdates, 1024),
		BatchBytes:              cmp.Or(l.BatchBytes, 192<<10),
		BatchLinger:             cmp.Or(l.BatchLinger, time.Millisecond),
		HeartbeatReportInterval: cmp.Or(l.HeartbeatReportInterval, 500*time.Millisecond),
		KeyCheckInterval:        cmp.Or(l.KeyCheckInterval, 10*time.Minute),
	}
}

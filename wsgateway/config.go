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

// Leader is what the gateway needs of the cluster's leader, wherever that is.
type Leader interface {
	// Hello tells which runs of a launch are meant for a machine. An error of code not-found is the leader's own answer,
	// after a barrier, that there is no such launch; every other error means "not answered".
	Hello(ctx context.Context, sight saltpeter.WrapperInfo) ([]saltpeter.LaunchedRun, error)
	// Start makes the start claim; an error means "not answered", the claim may have committed.
	Start(ctx context.Context, ask saltpeter.GrantRequest) (saltpeter.GrantResponse, error)
	// Resume tells, after a barrier, where a wrapper that presents a secret stands.
	Resume(ctx context.Context, ask saltpeter.ResumeRequest) (saltpeter.ResumeResponse, error)
	// Report takes updates. Without an error they are committed, and there is one answer per report in the same order. An
	// error means "not taken, or unknown": the gateway reports the same updates again. What is wrong with one report is said
	// in its answer, never as an error of the call.
	Report(ctx context.Context, reports []saltpeter.Report) ([]saltpeter.ReportResponse, error)
	// Lock commits that the job's lock on the machine is held by another run.
	Lock(ctx context.Context, refusal saltpeter.LockRefusal) error
	// Heard tells whose heartbeats came since the last call.
	Heard(ctx context.Context, refs []saltpeter.TargetRef) error
}

// Contact tells how long ago this node heard the leader; known is false if it never did.
type Contact func() (age time.Duration, known bool)

// Tokens is what the gateway needs to know that a start token is good for a launch. Verify returns nil, an error under
// ErrTokenUnchecked, or any other error, which is final.
type Tokens interface {
	Verify(ctx context.Context, launch saltpeter.LaunchID, token string) error
}

// ErrTokenUnchecked says that this node can't tell by now whether a token is good: its record may be behind.
var ErrTokenUnchecked = errors.New("start token can't be checked")

// Identity verifies a machine's proof over wire.Transcript. It returns nil, an error under ErrIdentityRefused, or one under
// ErrIdentityUnavailable; any other error counts as unavailable.
type Identity interface {
	Verify(ctx context.Context, machine string, proof *wire.Proof, transcript []byte) error
}

// What an Identity may say.
var (
	ErrIdentityRefused     = errors.New("identity refused")     // final: the proof is not this machine's
	ErrIdentityUnavailable = errors.New("identity unavailable") // the key can't be had here: another node may
	ErrNoKey               = errors.New("no accepted key")      // why it can't: nobody who is asked here has accepted one
)

// What Serve refuses.
var (
	errConfig = errors.New("incomplete configuration")
	errServed = errors.New("served before")
)

// Config is what a Gateway is made of. Leader, Contact, Tokens and Identity are needed.
type Config struct {
	Cluster string // UUID, part of what a machine signs
	Node    string // this node's name, told in the challenge

	TLS *tls.Config // nil = plain, for tests

	Leader   Leader
	Contact  Contact
	Tokens   Tokens
	Identity Identity
	// KeyMark gives what changes with the key that is accepted for a machine; it asks nobody. Nil = that can't be told.
	KeyMark func(machine string) string
	Waiters Waiters // nil = no wrapper may wait here

	Limits     Limits
	Log        *slog.Logger          // nil = discard
	Registerer prometheus.Registerer // nil = no metrics
}

// Limits bounds what wrappers, honest or not, can cost. Zero fields get the defaults of withDefaults.
type Limits struct {
	Sessions   int // connections that were upgraded
	Handshakes int // connections before that; more wait in the kernel's backlog
	PerMachine int // sessions that said hello as one machine
	Runs       int // ordinals on one session
	Waiting    int // runs at a time of a wrapper that waits

	Handshake time.Duration // TLS, the request and its answer, each
	Hello     time.Duration // from the challenge to a hello that was verified or a resume that won; a resume that nobody can answer begins it anew
	Idle      time.Duration // without a message, or three heartbeats if that is more; also how long a session may be held back
	Write     time.Duration // one write
	Close     time.Duration // the closing handshake
	Ask       time.Duration // Hello, Start, Resume, Lock and Heard of the leader
	Report    time.Duration // one Report call

	// Rate is in units per second, Burst in units: a message costs one unit, one more for each KiB, and askCost if the leader is asked.
	Rate, Burst float64

	SessionUpdates int   // updates of one session that are not acked; it is not read while it has more
	SessionBytes   int64 // the same in bytes; wrappers keep their window below both
	QueuedBytes    int64 // of all sessions together
	Outbox         int   // messages that a session may be behind

	BatchUpdates int // of one Report call
	BatchBytes   int64
	BatchLinger  time.Duration // how long the first update of a call waits for others
	HeardEvery   time.Duration
	ProveEvery   time.Duration // how often the key of a machine is looked at on which a wrapper waits
}

// withDefaults fills what is zero. The defaults are made for 20,000 sessions.
func (l Limits) withDefaults() Limits {
	return Limits{
		Sessions: cmp.Or(l.Sessions, 20_000), Handshakes: cmp.Or(l.Handshakes, 2048),
		PerMachine: cmp.Or(l.PerMachine, 1024), Runs: cmp.Or(l.Runs, 256), Waiting: cmp.Or(l.Waiting, 4096),
		Handshake: cmp.Or(l.Handshake, 10*time.Second), Hello: cmp.Or(l.Hello, 10*time.Second), Idle: cmp.Or(l.Idle, 90*time.Second),
		Write: cmp.Or(l.Write, 10*time.Second), Close: cmp.Or(l.Close, time.Second),
		Ask: cmp.Or(l.Ask, 5*time.Second), Report: cmp.Or(l.Report, 5*time.Second),
		Rate: cmp.Or(l.Rate, 8000), Burst: cmp.Or(l.Burst, 16_000),
		SessionUpdates: cmp.Or(l.SessionUpdates, 2048), SessionBytes: cmp.Or(l.SessionBytes, 2<<20),
		// One update must always fit, or its session would wait for ever.
		QueuedBytes: max(cmp.Or(l.QueuedBytes, 128<<20), maxUpdate), Outbox: cmp.Or(l.Outbox, 512),
		BatchUpdates: cmp.Or(l.BatchUpdates, 1024), BatchBytes: cmp.Or(l.BatchBytes, 192<<10),
		BatchLinger: cmp.Or(l.BatchLinger, time.Millisecond), HeardEvery: cmp.Or(l.HeardEvery, 500*time.Millisecond),
		ProveEvery: cmp.Or(l.ProveEvery, 10*time.Minute),
	}
}

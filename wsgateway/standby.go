package wsgateway

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/wire"
)

// A standby wrapper is started before there is anything to run, so that jobs on its machine start without delay. It
// authenticates with a "wait" message, and stays connected. The gateway then sends it each launch (a list of runs to
// start). The wrapper must still ask for permission to start each command.

// StandbyRegistry tracks the standby wrappers that are connected to this node. The gateway's registry is
// Config.Standbys.
type StandbyRegistry interface {
	// IsEnabled reports whether standby wrappers are enabled.
	IsEnabled() bool
	// KeepsIdleWrappers reports whether standby wrappers should keep running even if they receive no launches.
	KeepsIdleWrappers() bool
	// Add is called when a standby wrapper has proved its identity and is ready for launches.
	Add(w StandbyWrapper)
	// Remove is called when a standby wrapper stops accepting launches. It is called only after Add was called for
	// the same wrapper.
	Remove(w StandbyWrapper)
}

// StandbyWrapper is a wrapper that was started ahead of time. It is connected to this node and waits for runs to
// execute.
type StandbyWrapper interface {
	// Info returns the information that the wrapper sent about itself.
	Info() model.StandbyInfo
	// Launch tells the wrapper to execute the given runs. It returns false if the wrapper definitely did not receive
	// the message.
	Launch(id model.LaunchID, runs []model.LaunchedRun) bool
	// Renew restarts the wrapper's idle timeout.
	Renew()
}

const (
	// maxPlaceLen is the maximum length of wire.Message.StandbyKey, in bytes. That field usually holds the path of the
	// wrapper binary. A waiting wrapper receives a job only if both have the same StandbyKey.
	maxPlaceLen = 4096
	// maxStandbySilence is how long a standby wrapper may be silent and still receive launches. A longer silence
	// suggests that its machine is down.
	maxStandbySilence = 10 * time.Second
	// rejectedRunTTL is how long a session remembers a run after the wrapper was denied permission to start it. The
	// wrapper has this long to confirm that it did not start the command.
	rejectedRunTTL = time.Minute
	// handoversPerSecond is how fast the wrappers of one gateway are replaced when all have a reason at once.
	handoversPerSecond = 10
)

// standbyWrapperSession holds the extra state of a session with a standby wrapper. It implements StandbyWrapper.
type standbyWrapperSession struct {
	session *session
	info    model.StandbyInfo
	// proof is the machine's signature of transcript. Both are kept so that the machine's key can be checked again.
	proof      *wire.IdentityProof
	transcript []byte

	// nextOrdinal is one more than the highest number that the wrapper has given a run. Only the session's reader
	// goroutine uses it.
	nextOrdinal int

	// These fields track whether Salt still accepts the machine's key; see standby_key.go.
	keyCheckedAt   time.Time    // when the last periodic check began; used only by the reader goroutine
	checkingKey    atomic.Bool  // a periodic key check is in progress
	keyCheckFailed atomic.Bool  // the last key check failed, so the next one is due sooner
	keyRevoked     atomic.Bool  // the key is no longer accepted, so no commands may start
	keyFingerprint atomic.Value // holds the key's fingerprint (a string) at the last successful check

	lastSeen        atomic.Int64 // time of the last message, in nanoseconds since startedAt
	startedAt       time.Time    // when the wait message arrived
	acceptsLaunches bool         // the wrapper is in the StandbyRegistry; used only by the reader goroutine
	unrequestedRuns atomic.Int32 // the number of runs that the wrapper has received but not yet asked to start
	isRenewalDue    atomic.Bool  // the next heartbeat response restarts the wrapper's idle timeout
}

func (g *Gateway) standbyEnabled() bool { return g.cfg.Standbys != nil && g.cfg.Standbys.IsEnabled() }

// handleStandbyMessage handles a "wait" message. A wrapper sends one when it is ready for launches, and another with
// Done set when it stops accepting them. The gateway confirms each with an empty "runs" message.
func (s *session) handleStandbyMessage(ctx context.Context, msg *wire.Message) error {
	if s.standby == nil {
		return s.registerStandby(ctx, msg)
	}

	// Any later "wait" must announce that the wrapper accepts no more launches.
	if !msg.Done {
		return newProtocolViolation("second wait")
	}
	// Unregister the wrapper first, so that no launch can follow the response.
	s.standby.stopAcceptingLaunches()
	return s.send(&wire.Message{Type: wire.TypeRuns})
}

// registerStandby handles a standby wrapper's first message. It verifies the machine's identity, and then makes the
// wrapper available for launches.
func (s *session) registerStandby(ctx context.Context, msg *wire.Message) error {
	// A connection opens with either "hello" or "wait", never both.
	alreadyOpened := s.wrapper != nil || s.runsSent || s.helloRejected
	if alreadyOpened {
		return newProtocolViolation("wait after hello")
	}
	info, err := parseStandbyInfo(msg)
	if err != nil {
		return err
	}
	if !s.gateway.standbyEnabled() {
		s.helloRejected = true
		return s.send(&wire.Message{Type: wire.TypeRefused, Text: "no wrapper may wait here"})
	}

	standby := &standbyWrapperSession{session: s, info: *info, proof: msg.Proof, startedAt: time.Now()}

	// Verify the machine's identity. Read the fingerprint first, so that a key change during the check is noticed.
	standby.keyFingerprint.Store(standby.currentKeyFingerprint())
	keyingMaterial, err := s.tlsKeyingMaterial()
	if err != nil {
		return err
	}
	standby.transcript = wire.StandbyTranscript(s.gateway.cfg.Cluster, msg.Machine, s.challenge[:], keyingMaterial)
	if err := s.verifyIdentity(ctx, msg, standby.transcript); err != nil {
		return s.rejectIdentity(msg, err)
	}
	standby.keyCheckedAt = standby.startedAt

	// Accept the wrapper, and confirm that to it.
	if !s.gateway.reserveMachineSessionSlot(info.Machine) {
		return errTooManySessions
	}
	s.mu.Lock()
	s.standby = standby
	s.runsSent = true
	s.mu.Unlock()
	s.markAuthenticated()
	if err := s.send(&wire.Message{Type: wire.TypeRuns}); err != nil {
		return err
	}

	if msg.Done {
		return nil // the wrapper wants no new launches
	}
	standby.acceptsLaunches = true
	s.gateway.cfg.Standbys.Add(standby)
	return nil
}

func parseStandbyInfo(msg *wire.Message) (*model.StandbyInfo, error) {
	switch {
	case msg.Version != wire.Version:
		return nil, newProtocolViolation("unsupported protocol version")
	case !hasValidNames(msg) || len(msg.StandbyKey) > maxPlaceLen || msg.StartedAfterBootMS < 0:
		return nil, newMalformedMessageError("wait without machine, or too long")
	}
	return &model.StandbyInfo{
		Machine:          msg.Machine,
		BootID:           msg.BootID,
		PID1Start:        msg.PID1Start,
		Host:             msg.Host,
		Version:          msg.WrapperVersion,
		StandbyKey:       msg.StandbyKey,
		StartedAfterBoot: time.Duration(msg.StartedAfterBootMS) * time.Millisecond,
	}, nil
}

// Info returns the information that the wrapper sent about itself.
func (sb *standbyWrapperSession) Info() model.StandbyInfo { return sb.info }

// Launch sends the runs of a launch to the wrapper. It returns false if they were not sent.
func (sb *standbyWrapperSession) Launch(id model.LaunchID, runs []model.LaunchedRun) bool {
	if sb.keyRevoked.Load() || sb.timeSinceLastMessage() > maxStandbySilence {
		return false
	}

	s := sb.session
	s.mu.Lock()
	defer s.mu.Unlock()

	// A run enters s.targets when the wrapper asks to start it. Until then, it counts in unrequestedRuns.
	activeRuns := int(sb.unrequestedRuns.Load()) + len(runs)
	for _, target := range s.targets {
		if !target.finished {
			activeRuns++
		}
	}
	maxActiveRuns := s.gateway.limits.StandbyRuns
	if s.isClosing() || activeRuns > maxActiveRuns {
		return false
	}

	sb.unrequestedRuns.Add(int32(len(runs)))
	err := s.sendLocked(&wire.Message{Type: wire.TypeLaunch, Launch: id.String(), Runs: toRunAssignments(runs)})
	s.shutdownOnError(err)
	return err == nil
}

// Renew implements StandbyWrapper. It leaves the message to the next heartbeat, so that a fleet causes no burst.
func (sb *standbyWrapperSession) Renew() { sb.isRenewalDue.Store(true) }

// stopAcceptingLaunches unregisters the standby wrapper, so that it is sent no more launches.
func (sb *standbyWrapperSession) stopAcceptingLaunches() {
	if sb.acceptsLaunches {
		sb.acceptsLaunches = false
		sb.session.gateway.cfg.Standbys.Remove(sb)
	}
}

func (sb *standbyWrapperSession) recordMessageArrival() {
	sb.lastSeen.Store(int64(time.Since(sb.startedAt)))
}

func (sb *standbyWrapperSession) timeSinceLastMessage() time.Duration {
	return time.Since(sb.startedAt) - time.Duration(sb.lastSeen.Load())
}

// rateLimitCost returns how much a standby wrapper's request counts against the session's rate limit. It may also
// decrement unrequestedRuns, so call it only once per request.
func (sb *standbyWrapperSession) rateLimitCost(msg *wire.Message) float64 {
	// The gateway expects one start request for each run that it has sent. Those requests are cheap.
	const expectedStartCost = 1
	isExpected := msg.Type == wire.TypeStart && sb.unrequestedRuns.Load() > 0
	if isExpected {
		sb.unrequestedRuns.Add(-1)
		return expectedStartCost
	}
	return requestCost
}

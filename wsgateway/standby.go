package wsgateway

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/wire"
)

// StandbyRegistry tracks the standby wrappers that are connected to this node.
type StandbyRegistry interface {
	// Wanted reports whether standby wrappers are enabled.
	Wanted() bool
	// Stay reports whether standby wrappers should keep running even if they receive no launches.
	Stay() bool
	// Came is called when a standby wrapper has proved its identity and is ready for launches.
	Came(w StandbyWrapper)
	// Gone is called when a standby wrapper stops accepting launches. It always follows the call to Came for w.
	Gone(w StandbyWrapper)
}

// StandbyWrapper is a connected standby wrapper, which waits for launches.
type StandbyWrapper interface {
	// Sight returns the information that the wrapper sent about itself.
	Sight() saltpeter.StandbyInfo
	// Launch sends the runs of a launch to the wrapper. It returns false if the wrapper definitely did not receive
	// them.
	Launch(id saltpeter.LaunchID, runs []saltpeter.LaunchedRun) bool
}

const (
	maxPlaceLen = 4096
	// maxStandbySilence is how long a standby wrapper may be silent and still receive launches. After that, its machine
	// may have stopped.
	maxStandbySilence = 10 * time.Second
	// maxStandbyRequests limits the concurrent requests of one standby wrapper.
	maxStandbyRequests = 256
	// rejectedRunTTL is how long a session remembers a rejected run. During this time, the wrapper can still report the
	// command as not started.
	rejectedRunTTL = time.Minute
	// keyRetryDelay is the time until a machine's key is checked again after a failed check.
	keyRetryDelay = time.Minute
)

// standbyWrapperSession is the additional state of a session with a standby wrapper. It is nil for a session that
// serves a single launch.
type standbyWrapperSession struct {
	session    *session
	info       saltpeter.StandbyInfo
	proof      *wire.IdentityProof
	transcript []byte

	nextOrdinal     int           // all lower ordinals have been used; owned by the reader
	keyCheckedAt    time.Time     // start of the last periodic key check; owned by the reader
	checkingKey     atomic.Bool   // a periodic key check is in progress
	keyCheckFailed  atomic.Bool   // the last key check failed, so the next one is due sooner
	keyRevoked      atomic.Bool   // the key is no longer accepted, so no commands may start
	keyFingerprint  atomic.Value  // string; the key's fingerprint at the last successful check
	lastSeen        atomic.Int64  // time of the last message, in nanoseconds since startedAt
	startedAt       time.Time     // when the wait message arrived
	acceptsLaunches bool          // the wrapper is registered with Config.Waiters; owned by the reader
	unrequestedRuns atomic.Int32  // runs sent to the wrapper for which it has not requested a grant yet
	requestSlots    chan struct{} // one slot per request in flight
	requests        sync.WaitGroup
}

func (g *Gateway) standbyEnabled() bool { return g.cfg.Waiters != nil && g.cfg.Waiters.Wanted() }

// handleStandbyMessage handles a "wait" message from a standby (pre-started) wrapper. The first one authenticates and
// registers the wrapper. Any later one must have its Done flag set, which announces that the wrapper accepts no more
// launches.
func (s *session) handleStandbyMessage(ctx context.Context, msg *wire.Message) error {
	if s.standby != nil {
		if !msg.Done {
			return newProtocolViolation("second wait")
		}
		s.standby.stopAcceptingLaunches()
		return s.send(&wire.Message{Type: wire.TypeRuns})
	}
	if s.wrapper != nil || s.runsSent || s.helloRejected {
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
	standby := &standbyWrapperSession{
		session:      s,
		info:         *info,
		proof:        msg.Proof,
		startedAt:    time.Now(),
		requestSlots: make(chan struct{}, maxStandbyRequests),
	}
	standby.keyFingerprint.Store(standby.currentKeyFingerprint())
	if ok, err := s.verifyIdentity(ctx, msg, func(exporter []byte) []byte {
		standby.transcript = wire.StandbyTranscript(s.gateway.cfg.Cluster, msg.Machine, s.challenge[:], exporter)
		return standby.transcript
	}); err != nil || !ok {
		return err
	}
	if !s.gateway.reserveMachineSessionSlot(info.Machine) {
		return errTooManySessions
	}
	standby.keyCheckedAt = standby.startedAt
	s.mu.Lock()
	s.standby, s.runsSent = standby, true
	s.mu.Unlock()
	s.markAuthenticated()
	if err := s.send(&wire.Message{Type: wire.TypeRuns}); err != nil || msg.Done {
		return err
	}
	standby.acceptsLaunches = true
	s.gateway.cfg.Waiters.Came(standby)
	return nil
}

func parseStandbyInfo(msg *wire.Message) (*saltpeter.StandbyInfo, error) {
	switch {
	case msg.Version != wire.Version:
		return nil, newProtocolViolation("unsupported protocol version")
	case msg.Machine == "" || max(len(msg.Machine), len(msg.BootID), len(msg.Host), len(msg.Build)) > maxNameLen ||
		len(msg.Place) > maxPlaceLen || msg.SinceMS < 0:
		return nil, newMalformedMessageError("wait without machine, or too long")
	}
	return &saltpeter.StandbyInfo{
		Machine: msg.Machine,
		BootID:  msg.BootID,
		Host:    msg.Host,
		Version: msg.Build,
		Place:   msg.Place,
		Since:   time.Duration(msg.SinceMS) * time.Millisecond,
	}, nil
}

// Sight implements StandbyWrapper.
func (sb *standbyWrapperSession) Sight() saltpeter.StandbyInfo { return sb.info }

// Launch implements StandbyWrapper.
func (sb *standbyWrapperSession) Launch(id saltpeter.LaunchID, runs []saltpeter.LaunchedRun) bool {
	if sb.keyRevoked.Load() || time.Since(sb.startedAt)-time.Duration(sb.lastSeen.Load()) > maxStandbySilence {
		return false
	}
	s := sb.session
	s.mu.Lock()
	defer s.mu.Unlock()
	activeRuns := int(sb.unrequestedRuns.Load()) + len(runs)
	for _, target := range s.targets {
		if !target.finished {
			activeRuns++
		}
	}
	if s.isClosing() || activeRuns > s.gateway.limits.Waiting {
		return false
	}
	sb.unrequestedRuns.Add(int32(len(runs)))
	err := s.sendLocked(&wire.Message{Type: wire.TypeLaunch, Launch: id.String(), Runs: toRunAssignments(runs)})
	s.shutdownOnError(err)
	return err == nil
}

// stopAcceptingLaunches unregisters the standby wrapper, so that it is sent no more launches. The gateway confirms the
// stop to the wrapper only after this call, so no launch can arrive after the confirmation.
func (sb *standbyWrapperSession) stopAcceptingLaunches() {
	if sb.acceptsLaunches {
		sb.acceptsLaunches = false
		sb.session.gateway.cfg.Waiters.Gone(sb)
	}
}

// stop unregisters the wrapper and waits for its outstanding requests. The caller must cancel their context first.
func (sb *standbyWrapperSession) stop() {
	sb.stopAcceptingLaunches()
	sb.requests.Wait()
}

// recordMessageArrival records that a message from the standby wrapper has just arrived. It does nothing if sb is nil.
func (sb *standbyWrapperSession) recordMessageArrival() {
	if sb != nil {
		sb.lastSeen.Store(int64(time.Since(sb.startedAt)))
	}
}

// rateLimitCost returns how much a request counts against the session's rate limit, normally requestCost. The receiver
// may be nil.
//
// When the gateway sends a run to a standby wrapper, it expects one start request in return. An expected request costs
// only 1.
func (sb *standbyWrapperSession) rateLimitCost(msg *wire.Message) float64 {
	if sb == nil || msg.Type != wire.TypeStart || sb.unrequestedRuns.Load() <= 0 {
		return requestCost
	}
	sb.unrequestedRuns.Add(-1)
	return 1
}

// runRequestAsync runs a request to the leader in a new goroutine, so that a standby wrapper can have several in
// progress. With a nil receiver (an ordinary wrapper), it runs the request synchronously and returns its error.
func (sb *standbyWrapperSession) runRequestAsync(ctx context.Context, doRequest func(context.Context) error) error {
	if sb == nil {
		return doRequest(ctx)
	}
	select {
	case sb.requestSlots <- struct{}{}:
	case <-sb.session.done:
		return errPeerClosed
	}
	sb.requests.Go(func() {
		defer func() { <-sb.requestSlots }()
		if err := doRequest(ctx); err != nil {
			sb.session.mu.Lock()
			defer sb.session.mu.Unlock()
			sb.session.shutdownOnError(err)
		}
	})
	return nil
}

// targetForMessage returns the target that a "start" or "locked" message refers to, or nil if there is none.
//
// An ordinary wrapper refers to a known target by its number on this session. A standby (pre-started) wrapper
// identifies the target in full. If that target is new, it is added to the session.
func (s *session) targetForMessage(msg *wire.Message) (*sessionTargetState, error) {
	standby := s.standby
	if standby == nil || msg.RunNum == 0 {
		return s.targetByOrdinal(msg.Run), nil
	}
	launch, err := saltpeter.ParseLaunchID(msg.Launch)
	if err != nil || len(msg.Nonce) != len(saltpeter.Nonce{}) || len(msg.Text) > maxTextLen {
		return nil, newMalformedMessageError("ask message has no valid launch or nonce")
	}
	target, err := s.findOrAddTarget(msg.Run, saltpeter.TargetRef{Run: msg.RunNum, Target: msg.Target})
	if err != nil {
		return nil, err
	}
	standby.nextOrdinal = max(standby.nextOrdinal, msg.Run+1)
	requester := &wrapperIdentity{nonce: saltpeter.Nonce(msg.Nonce), info: saltpeter.WrapperInfo{
		Launch:  launch,
		Machine: standby.info.Machine,
		BootID:  standby.info.BootID,
		Host:    standby.info.Host,
		Version: standby.info.Version,
	}}
	if msg.Type == wire.TypeStart {
		requester.info.Remark = msg.Text
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	target.requester = requester
	return target, nil
}

// hasUsedTargetOrdinal reports whether the wrapper has already used the given number to refer to a target on this
// session. A number stays used after its run has finished and the target was removed. The receiver may be nil.
func (sb *standbyWrapperSession) hasUsedTargetOrdinal(ordinal int) bool {
	return sb != nil && ordinal < sb.nextOrdinal
}

// pruneObsoleteTargets removes and returns the obsolete targets of a standby wrapper's session. Call it with s.mu held,
// before adding a new target. The arguments are the new target's session number and reference.
//
// These targets are obsolete:
//   - finished targets
//   - targets that were rejected long ago
//   - an older entry for the new target, unless that entry has permission to run
func (s *session) pruneObsoleteTargets(ordinal int, ref saltpeter.TargetRef) (pruned []*sessionTargetState) {
	if s.standby == nil {
		return nil
	}
	kept := s.targets[:0]
	for _, target := range s.targets {
		finished := target.finished && !target.ackDue && !target.queued && len(target.pending) == 0
		// The run was sent to the wrapper again after the wrapper had given up on it.
		relaunched := target.ref == ref && target.ordinal < ordinal && !target.holdsGrant
		rejectedLongAgo := !target.rejectedAt.IsZero() && time.Since(target.rejectedAt) > rejectedRunTTL
		if finished || relaunched || rejectedLongAgo {
			pruned = append(pruned, target)
		} else {
			kept = append(kept, target)
		}
	}
	clear(s.targets[len(kept):])
	s.targets = kept
	return pruned
}

// recheckKeyIfDue periodically checks in the background that the machine's key is still accepted, so that a machine
// with a revoked key gets no more launches. sb may be nil.
func (sb *standbyWrapperSession) recheckKeyIfDue(ctx context.Context) error {
	if sb == nil || !sb.acceptsLaunches || sb.checkingKey.Load() {
		return nil
	}
	elapsed := time.Since(sb.keyCheckedAt)
	retryDue := sb.keyCheckFailed.Load() && elapsed >= keyRetryDelay
	if elapsed < sb.session.gateway.limits.ProveEvery && !retryDue {
		return nil
	}
	sb.keyCheckedAt = time.Now()
	sb.checkingKey.Store(true)
	return sb.runRequestAsync(ctx, func(ctx context.Context) error {
		defer sb.checkingKey.Store(false)
		return sb.recheckKey(ctx)
	})
}

// currentKeyFingerprint returns the fingerprint of the machine's accepted key, or "" if fingerprints are not available.
func (sb *standbyWrapperSession) currentKeyFingerprint() string {
	if sb.session.gateway.cfg.KeyMark == nil {
		return ""
	}
	return sb.session.gateway.cfg.KeyMark(sb.info.Machine)
}

// isKeyStillAccepted reports whether the machine's key is still accepted. A standby wrapper may start commands only
// with an accepted key. A positive result is reused until the key's fingerprint changes. A nil receiver returns true.
func (sb *standbyWrapperSession) isKeyStillAccepted(ctx context.Context) (bool, error) {
	if sb == nil {
		return true, nil
	}
	if !sb.keyRevoked.Load() && sb.keyFingerprint.Load() == sb.currentKeyFingerprint() {
		return true, nil
	}
	err := sb.recheckKey(ctx)
	return !sb.keyRevoked.Load(), err
}

// recheckKey verifies the wrapper's identity proof against the machine's current key. If the key is no longer accepted,
// the wrapper may start no more commands. If in addition no command is running, recheckKey returns an error that closes
// the session.
func (sb *standbyWrapperSession) recheckKey(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, sb.session.gateway.limits.Ask)
	defer cancel()
	fingerprint := sb.currentKeyFingerprint()
	err := sb.session.gateway.cfg.Identity.Verify(ctx, sb.info.Machine, sb.proof, sb.transcript)
	sb.keyCheckFailed.Store(err != nil)
	switch {
	case err == nil:
		sb.keyFingerprint.Store(fingerprint)
		sb.keyRevoked.Store(false)
	case errors.Is(err, ErrIdentityRefused) || errors.Is(err, ErrNoKey):
		if !sb.keyRevoked.Swap(true) {
			sb.session.gateway.log.Warn("machine's key is not accepted any more",
				"machine", sb.info.Machine, "err", err)
		}
		if !sb.session.hasRunningCommand() {
			return newProtocolViolation("the machine's key is not accepted any more")
		}
	}
	// An unreachable master does not mean that the key was revoked.
	return nil
}

// hasRunningCommand reports whether the session's wrapper may still be running a command: it has permission to start
// one, and no final result has been committed.
func (s *session) hasRunningCommand() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.ContainsFunc(s.targets, func(target *sessionTargetState) bool {
		return target.holdsGrant && !target.finished
	})
}

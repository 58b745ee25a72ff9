package wsgateway

import (
	"context"
	"errors"
	"slices"
	"time"
)

// keyRetryDelay is the time until a machine's key is checked again after a failed check.
const keyRetryDelay = time.Minute

// recheckKeyIfDue periodically checks in the background that the machine's key is still accepted, so that a machine
// with a revoked key gets no more launches. sb may be nil.
func (sb *standbyWrapperSession) recheckKeyIfDue(ctx context.Context) error {
	if !sb.acceptsLaunches || sb.checkingKey.Load() {
		return nil
	}
	elapsed := time.Since(sb.keyCheckedAt)
	retryDue := sb.keyCheckFailed.Load() && elapsed >= keyRetryDelay
	periodicCheckDue := elapsed >= sb.session.gateway.limits.ProveEvery
	if !retryDue && !periodicCheckDue {
		return nil
	}
	sb.keyCheckedAt = time.Now()
	sb.checkingKey.Store(true)
	return sb.runRequestAsync(ctx, func(ctx context.Context) error {
		defer sb.checkingKey.Store(false)
		return sb.recheckKey(ctx)
	})
}

// isKeyStillAccepted reports whether the machine's key is still accepted. A standby wrapper may start commands only
// with an accepted key. A positive result is reused until the key's fingerprint changes. A nil receiver returns true.
func (sb *standbyWrapperSession) isKeyStillAccepted(ctx context.Context) (bool, error) {
	// The last successful check stays valid until the key's fingerprint changes.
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
		alreadyRevoked := sb.keyRevoked.Swap(true)
		if !alreadyRevoked {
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

// currentKeyFingerprint returns the fingerprint of the machine's accepted key, or "" if fingerprints are not available.
func (sb *standbyWrapperSession) currentKeyFingerprint() string {
	if sb.session.gateway.cfg.KeyMark == nil {
		return ""
	}
	return sb.session.gateway.cfg.KeyMark(sb.info.Machine)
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

package wsgateway

import (
	"context"
	"errors"
	"slices"
	"time"
)

// A standby wrapper proves its machine's identity once, and may then stay connected for a long time. If an operator
// removes the machine's key from Salt, the wrapper must stop starting commands. The gateway therefore verifies the
// original proof again: periodically, and before a start if the key's fingerprint has changed.

// keyRetryDelay is the time until a machine's key is checked again after a failed check.
const keyRetryDelay = time.Minute

// recheckKeyIfDue starts a background check that the machine's key is still accepted, if it is time for one. A machine
// whose key has been revoked gets no more launches.
func (sb *standbyWrapperSession) recheckKeyIfDue(ctx context.Context) error {
	if !sb.acceptsLaunches || sb.checkingKey.Load() {
		return nil
	}
	elapsed := time.Since(sb.keyCheckedAt)
	retryDue := sb.keyCheckFailed.Load() && elapsed >= keyRetryDelay
	checkInterval := sb.session.gateway.limits.KeyCheckInterval
	periodicCheckDue := elapsed >= checkInterval
	if !retryDue && !periodicCheckDue {
		return nil
	}
	sb.keyCheckedAt = time.Now()
	sb.checkingKey.Store(true)
	// An error from recheckKey is not returned here. It closes the session.
	return sb.session.runRequestAsync(ctx, func(ctx context.Context) error {
		defer sb.checkingKey.Store(false)
		return sb.recheckKey(ctx)
	})
}

// isKeyStillAccepted reports whether Salt still accepts the machine's key. If not, the standby wrapper must not start
// any more commands.
func (sb *standbyWrapperSession) isKeyStillAccepted(ctx context.Context) (bool, error) {
	// The last successful check stays valid until the key's fingerprint changes.
	if !sb.keyRevoked.Load() && sb.keyFingerprint.Load() == sb.currentKeyFingerprint() {
		return true, nil
	}
	err := sb.recheckKey(ctx)
	return !sb.keyRevoked.Load(), err
}

// recheckKey checks that Salt still accepts the key with which the wrapper proved its identity, and records the result.
// It returns an error only if the session must be closed.
func (sb *standbyWrapperSession) recheckKey(ctx context.Context) error {
	verifyTimeout := sb.session.gateway.limits.RequestTimeout
	ctx, cancel := context.WithTimeout(ctx, verifyTimeout)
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

		// Keep the session open until its running commands have reported their results.
		if !sb.session.hasRunningCommand() {
			return newProtocolViolation("the machine's key is not accepted any more")
		}
	}
	// Any other error, such as an unreachable master, does not mean that the key was revoked.
	return nil
}

// currentKeyFingerprint returns the fingerprint of the machine's accepted key, or "" if fingerprints are not available.
func (sb *standbyWrapperSession) currentKeyFingerprint() string {
	if sb.session.gateway.cfg.KeyFingerprint == nil {
		return ""
	}
	return sb.session.gateway.cfg.KeyFingerprint(sb.info.Machine)
}

// hasRunningCommand reports whether the session's wrapper may still be running a command. A command counts as running
// once the wrapper has permission to start it, and until its result is committed.
func (s *session) hasRunningCommand() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.ContainsFunc(s.targets, func(target *sessionTargetState) bool {
		return target.holdsGrant && !target.finished
	})
}

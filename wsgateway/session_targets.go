package wsgateway

import (
	"cmp"
	"slices"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/wire"
)

// findOrAddTarget returns the session's state for a target, creating it if necessary. Messages on this session refer to
// the target by a small number, its ordinal. It is an error to reuse an ordinal for another target, or to give one
// target two ordinals.
func (s *session) findOrAddTarget(ordinal int, ref saltpeter.TargetRef) (*sessionTargetState, error) {
	s.mu.Lock()
	pruned := s.pruneObsoleteTargets(ordinal, ref)
	s.mu.Unlock()
	for _, target := range pruned {
		s.gateway.unregisterTarget(target)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	tooManyRuns := ordinal >= s.gateway.limits.Runs
	if s.standby != nil {
		// A standby session may have twice its limit, because some of its targets may already be finished.
		tooManyRuns = len(s.targets) >= 2*s.gateway.limits.Waiting
	}
	if tooManyRuns {
		return nil, newProtocolViolation("too many runs on one session")
	}
	for _, target := range s.targets {
		// An ordinal must not be reused for another target, and a target must not have two ordinals.
		sameOrdinal := target.ordinal == ordinal
		sameTarget := target.ref == ref
		if sameOrdinal != sameTarget {
			return nil, newProtocolViolation("run number is already in use")
		}
	}
	index, found := s.targetIndexByOrdinal(ordinal)
	if !found {
		s.targets = slices.Insert(s.targets, index, &sessionTargetState{session: s, ordinal: ordinal, ref: ref})
	}
	return s.targets[index], nil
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

// targetByOrdinal returns the target that has the given number on this session, or nil. The reader goroutine can
// call it without s.mu, because no other goroutine modifies s.targets.
func (s *session) targetByOrdinal(ordinal int) *sessionTargetState {
	if index, found := s.targetIndexByOrdinal(ordinal); found {
		return s.targets[index]
	}
	return nil
}

// targetIndexByOrdinal looks up a target by its number on this session (its ordinal). It returns the index in
// s.targets where the target is or would be inserted, and whether the target is there.
func (s *session) targetIndexByOrdinal(ordinal int) (index int, found bool) {
	return slices.BinarySearchFunc(s.targets, ordinal, func(target *sessionTargetState, ordinal int) int {
		return cmp.Compare(target.ordinal, ordinal)
	})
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

	// A standby wrapper has a separate launch and nonce for each target.
	info := saltpeter.WrapperInfo{
		Launch:  launch,
		Machine: standby.info.Machine,
		BootID:  standby.info.BootID,
		Host:    standby.info.Host,
		Version: standby.info.Version,
	}
	if msg.Type == wire.TypeStart {
		info.Remark = msg.Text
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	target.requester = &wrapperIdentity{info: info, nonce: saltpeter.Nonce(msg.Nonce)}
	return target, nil
}

// wrapperIdentityFor returns the identity that the wrapper uses for the given target, or nil if there is none. Requests
// to the leader include this identity.
//
// Most wrappers have a single identity, from their opening (hello) message. A standby wrapper has one per target, and
// so does a wrapper that resumed a run.
func (s *session) wrapperIdentityFor(target *sessionTargetState) *wrapperIdentity {
	switch {
	case target == nil:
		return nil
	case target.requester != nil && (s.standby != nil || target.holdsGrant):
		return target.requester
	case s.runsSent:
		return s.wrapper
	}
	return nil
}

// releaseTargetToNewerSession detaches a target from this session after the wrapper has reconnected on a newer session.
// If this was the session's last target with permission to run, the session is closed.
//
// The nonce identifies the reconnected wrapper. The target is detached only if its permission to run belongs to that
// wrapper.
func (s *session) releaseTargetToNewerSession(target *sessionTargetState, nonce saltpeter.Nonce) {
	s.mu.Lock()
	if !target.holdsGrant || target.nonce != nonce {
		s.mu.Unlock()
		return
	}
	target.holdsGrant = false
	target.superseded = true
	holdsOtherGrants := slices.ContainsFunc(s.targets, func(other *sessionTargetState) bool { return other.holdsGrant })
	s.mu.Unlock()
	s.gateway.unregisterTarget(target)
	if !holdsOtherGrants {
		s.shutdown(errSuperseded)
	}
}

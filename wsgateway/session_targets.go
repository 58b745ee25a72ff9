package wsgateway

import (
	"cmp"
	"slices"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/wire"
)

// This file maintains a session's list of targets. A target is one machine's part in a run. Messages refer to it by its
// ordinal, a small number that is valid only on this session.
//
// An ordinary wrapper serves one launch, and gets all its targets at the start. A standby wrapper stays connected for
// many launches, so its session keeps adding targets and removing obsolete ones.

// findOrAddTarget returns the session's state for the given target, and creates that state if necessary. The ordinal
// argument is the number that identifies the target in this session's messages.
func (s *session) findOrAddTarget(ordinal int, ref model.TargetRef) (*sessionTargetState, error) {
	s.mu.Lock()
	pruned := s.pruneObsoleteTargets(ordinal, ref)
	s.mu.Unlock()
	for _, target := range pruned {
		s.gateway.unregisterTarget(target)
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	tooManyRuns := ordinal >= s.gateway.limits.SessionRuns
	if s.standby != nil {
		// A standby session may have twice its limit of concurrent runs, because some targets may already be finished.
		tooManyRuns = len(s.targets) >= 2*s.gateway.limits.StandbyRuns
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

// pruneObsoleteTargets removes the targets that the session no longer needs, and returns them. A target is the part of
// a run on one machine. The method does nothing unless the session stays open between runs.
//
// Call it just before adding a new target, and pass that target's ordinal and ref. The caller must hold s.mu.
func (s *session) pruneObsoleteTargets(ordinal int, ref model.TargetRef) (pruned []*sessionTargetState) {
	if s.standby == nil {
		return nil
	}

	// Filter s.targets in place.
	kept := s.targets[:0]
	for _, target := range s.targets {
		fullyReported := target.finished && !target.ackDue && !target.queued && len(target.pending) == 0
		// The wrapper gave up on this target before it got permission to start, and has now received it again.
		relaunched := target.ref == ref && target.ordinal < ordinal && !target.holdsGrant
		rejectedLongAgo := !target.rejectedAt.IsZero() && time.Since(target.rejectedAt) > rejectedRunTTL
		if fullyReported || relaunched || rejectedLongAgo {
			pruned = append(pruned, target)
		} else {
			kept = append(kept, target)
		}
	}
	clear(s.targets[len(kept):])
	s.targets = kept
	return pruned
}

// targetByOrdinal returns the target that has the given number on this session, or nil. The session's reader goroutine
// may call it without holding s.mu, because no other goroutine modifies s.targets.
func (s *session) targetByOrdinal(ordinal int) *sessionTargetState {
	if index, found := s.targetIndexByOrdinal(ordinal); found {
		return s.targets[index]
	}
	return nil
}

// targetIndexByOrdinal searches s.targets for the target with the given number. It returns the target's index, or the
// index at which to insert it if it is not found.
func (s *session) targetIndexByOrdinal(ordinal int) (index int, found bool) {
	return slices.BinarySearchFunc(s.targets, ordinal, func(target *sessionTargetState, ordinal int) int {
		return cmp.Compare(target.ordinal, ordinal)
	})
}

// targetForMessage returns the target that a "start" or "locked" message refers to, or nil if there is none. A standby
// wrapper's message may refer to a new target, which is then added to the session.
func (s *session) targetForMessage(msg *wire.Message) (*sessionTargetState, error) {
	// msg.Run is the target's ordinal on this session. msg.RunNum is the cluster-wide run number, or 0 if not given.
	standby := s.standby
	if standby == nil || msg.RunNum == 0 {
		return s.targetByOrdinal(msg.Run), nil
	}

	// A standby wrapper describes the target in full, because the session may not know it yet.
	launch, err := model.ParseLaunchID(msg.Launch)
	if err != nil || len(msg.Nonce) != len(model.Nonce{}) || len(msg.Text) > maxTextLen {
		return nil, newMalformedMessageError("ask message has no valid launch or nonce")
	}
	target, err := s.findOrAddTarget(msg.Run, model.TargetRef{Run: msg.RunNum, Target: msg.Target})
	if err != nil {
		return nil, err
	}
	standby.nextOrdinal = max(standby.nextOrdinal, msg.Run+1)

	// A standby wrapper has a separate launch and nonce for each target.
	info := model.WrapperInfo{
		Launch:    launch,
		Machine:   standby.info.Machine,
		BootID:    standby.info.BootID,
		PID1Start: standby.info.PID1Start,
		Host:      standby.info.Host,
		Version:   standby.info.Version,
	}
	if msg.Type == wire.TypeStart {
		info.Remark = msg.Text
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	target.requester = &wrapperIdentity{info: info, nonce: model.Nonce(msg.Nonce)}
	return target, nil
}

// wrapperIdentityFor returns the wrapper identity to send to the leader in requests about the given target. It returns
// nil if there is none. The caller must hold s.mu.
func (s *session) wrapperIdentityFor(target *sessionTargetState) *wrapperIdentity {
	switch {
	case target == nil:
		return nil
	case target.requester != nil && (s.standby != nil || target.holdsGrant):
		// A standby wrapper has one identity per target, and so does a wrapper that has resumed a run.
		return target.requester
	case s.runsSent:
		// Other wrappers have a single identity, from their "hello" message.
		return s.wrapper
	}
	return nil
}

// releaseTargetToNewerSession makes this session give up a target after the target's wrapper has reconnected on a newer
// session. It does nothing unless the wrapper with the given nonce has permission to run the target's command.
func (s *session) releaseTargetToNewerSession(target *sessionTargetState, nonce model.Nonce) {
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
		s.shutdown(errSuperseded) // this session has nothing left to report
	}
}

package wsgateway

import (
	"slices"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/wire"
)

// Kill tells the wrapper of the given target to kill its command, if that wrapper is connected to this node. The kill
// request must already be committed. A wrapper that is still waiting for permission to start gets the request together
// with the permission.
//
// grace is the time between SIGTERM and SIGKILL, or 0 to use the job's setting.
func (g *Gateway) Kill(ref model.TargetRef, grace time.Duration) {
	g.mu.Lock()
	targets := slices.Clone(g.targets[ref])
	g.mu.Unlock()
	for _, target := range targets {
		target.session.forwardKill(target, grace)
	}
}

// forwardKill passes a committed kill request to the target's wrapper. If the wrapper is still waiting for permission
// to start, the request is saved and sent with the permission.
func (s *session) forwardKill(target *sessionTargetState, grace time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	target.killCommitted = true
	target.killGrace = grace
	if target.holdsGrant && !target.finished {
		s.shutdownOnError(s.sendKillLocked(target))
	}
}

// sendKillLocked queues a kill message for target. The caller must hold s.mu.
func (s *session) sendKillLocked(target *sessionTargetState) error {
	target.killSent = true
	return s.sendLocked(&wire.Message{
		Type: wire.TypeKill, Run: target.ordinal, GraceMS: target.killGrace.Milliseconds(),
	})
}

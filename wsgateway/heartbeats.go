package wsgateway

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/sleep"
	"github.com/syscollective/saltpeter/internal/wire"
)

// maxHeartbeatInterval caps the heartbeat interval that a wrapper announces, which prevents overflow. It is the largest
// valid value of the heartbeat setting.
const maxHeartbeatInterval = 15 * time.Minute

// maxHeartbeatsPerCall limits how many heartbeats are forwarded in one Leader.Heard call. 4,096 of them are about 64
// KiB.
const maxHeartbeatsPerCall = 4096

// handleHeartbeat schedules the response to a wrapper's heartbeat. The response includes the time since this node's
// last contact with the leader.
//
// It also forwards the heartbeat to the leader, for each target that this wrapper has permission to run. Other targets
// are left out, because a different wrapper may be running them, and this heartbeat says nothing about that wrapper.
func (s *session) handleHeartbeat(msg *wire.Message) error {
	// The heartbeat announces the time until the next one, and the session's idle timeout depends on that interval.
	intervalMS := min(msg.AfterMS, maxHeartbeatInterval.Milliseconds())
	interval := time.Duration(max(intervalMS, 0)) * time.Millisecond
	if interval != s.heartbeatInterval {
		s.heartbeatInterval = interval
		s.deadlineSetAt = time.Time{}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.lastBeat = msg.N
	s.beatDue = true
	urls := *s.gateway.urls.Load()
	if s.authenticated && urls != s.urls {
		s.urls = urls
		s.urlsDue = true
	}
	for _, target := range s.targets {
		if !target.holdsGrant || target.finished {
			continue
		}
		s.gateway.heartbeats.add(target.ref)
		if target.hasGap && !target.isOutputPaused() {
			target.expectDue = true
		}
	}
	s.ensureWriterRunning()
	return nil
}

// heartbeatForwarder collects heartbeats and forwards them to the leader in batches. A batch that the leader does not
// accept is dropped, because a late heartbeat would overstate how recently its target was alive. The next heartbeat
// arrives within seconds anyway.
type heartbeatForwarder struct {
	leader Leader
	limits Limits
	log    *slog.Logger
	added  chan struct{} // signals a new heartbeat, so that an idle node needs no timer

	mu   sync.Mutex
	refs map[saltpeter.TargetRef]struct{}
}

func newHeartbeatForwarder(leader Leader, limits Limits, log *slog.Logger) *heartbeatForwarder {
	return &heartbeatForwarder{
		leader: leader,
		limits: limits,
		log:    log,
		added:  make(chan struct{}, 1),
		refs:   map[saltpeter.TargetRef]struct{}{},
	}
}

func (h *heartbeatForwarder) add(ref saltpeter.TargetRef) {
	h.mu.Lock()
	h.refs[ref] = struct{}{}
	h.mu.Unlock()
	sleep.NotifyNonBlocking(h.added)
}

func (h *heartbeatForwarder) run(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-h.added:
		}
		if !sleep.For(ctx, h.limits.HeardEvery) {
			return
		}
		if err := h.flush(ctx); err != nil && ctx.Err() == nil {
			h.log.Debug("failed to report heartbeats", "err", err)
		}
	}
}

func (h *heartbeatForwarder) flush(ctx context.Context) error {
	h.mu.Lock()
	refs := slices.Collect(maps.Keys(h.refs))
	clear(h.refs)
	h.mu.Unlock()
	ctx, cancel := context.WithTimeout(ctx, h.limits.Ask)
	defer cancel()
	for chunk := range slices.Chunk(refs, maxHeartbeatsPerCall) {
		if err := h.leader.Heard(ctx, chunk); err != nil {
			return err
		}
	}
	return nil
}

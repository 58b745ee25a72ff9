package wsgateway

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"sync"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/sleep"
)

// maxHeartbeatsPerCall limits how many heartbeats are forwarded in one Leader.Heard call. 4,096 of them are about 64
// KiB.
const maxHeartbeatsPerCall = 4096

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
		leader: leader, limits: limits, log: log,
		added: make(chan struct{}, 1), refs: map[saltpeter.TargetRef]struct{}{},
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

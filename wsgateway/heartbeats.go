package wsgateway

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/sys/sleep"
	"github.com/syscollective/saltpeter/internal/wire"
)

// A wrapper sends a heartbeat every few seconds. The gateway's response says when this node last had contact with the
// leader, so that the wrapper can leave a node that is cut off. The gateway also passes the heartbeat on to the leader,
// which would otherwise assume that the wrapper's commands are lost.

// maxHeartbeatInterval is the longest heartbeat interval that the configuration allows. If a wrapper announces a longer
// interval, the gateway uses this value instead, to prevent overflow.
const maxHeartbeatInterval = 15 * time.Minute

// maxHeartbeatsPerCall limits how many heartbeats are forwarded to the leader in one call. A full call is about 64 KiB.
const maxHeartbeatsPerCall = 4096

// handleHeartbeat responds to a wrapper's heartbeat, and tells the leader that the wrapper's targets are alive.
func (s *session) handleHeartbeat(msg *wire.Message) error {
	// The heartbeat announces the time until the next one, and the session's idle timeout depends on that interval.
	intervalMS := min(msg.AfterMS, maxHeartbeatInterval.Milliseconds())
	interval := time.Duration(max(intervalMS, 0)) * time.Millisecond
	if interval != s.heartbeatInterval {
		s.heartbeatInterval = interval
		s.deadlineSetAt = time.Time{} // makes waitUntilReadyToRead set a new deadline
	}

	// Schedule the response. The session's writer goroutine sends whatever the "Due" flags ask for. The response
	// includes the gateways' URLs if they have changed.
	s.mu.Lock()
	defer s.mu.Unlock()
	s.lastBeat = msg.BeatNum // the heartbeat's number
	s.beatDue = true
	urls := *s.gateway.urls.Load()
	if s.authenticated && urls != s.urls {
		s.urls = urls
		s.urlsDue = true
	}

	for _, target := range s.targets {
		// Skip targets that this wrapper isn't running. Another wrapper may be running them, and this heartbeat says
		// nothing about that wrapper.
		if !target.holdsGrant || target.finished {
			continue
		}
		_, isRunning := slices.BinarySearch(msg.Running, target.ordinal)
		s.gateway.heartbeats.add(target.ref, isRunning)

		// If updates are still missing, repeat the request to resend them.
		if target.hasGap && !target.isOutputPaused() && s.hasRoomToResume() {
			target.expectDue = true
		}
	}
	s.ensureWriterRunning()
	return nil
}

// heartbeatForwarder collects heartbeats and forwards them to the leader in batches.
type heartbeatForwarder struct {
	leader Leader
	limits Limits
	log    *slog.Logger
	added  chan struct{} // signals a new heartbeat, so that an idle node needs no timer

	mu sync.Mutex
	// isRunning has the targets that have sent a heartbeat since the last flush, and whether their commands ran.
	isRunning map[model.TargetRef]bool
}

func newHeartbeatForwarder(leader Leader, limits Limits, log *slog.Logger) *heartbeatForwarder {
	return &heartbeatForwarder{
		leader:    leader,
		limits:    limits,
		log:       log,
		added:     make(chan struct{}, 1),
		isRunning: map[model.TargetRef]bool{},
	}
}

func (h *heartbeatForwarder) add(ref model.TargetRef, isRunning bool) {
	h.mu.Lock()
	h.isRunning[ref] = isRunning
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
		// Let more heartbeats accumulate.
		if !sleep.For(ctx, h.limits.HeartbeatReportInterval) {
			return
		}
		if err := h.flush(ctx); err != nil && ctx.Err() == nil {
			h.log.Debug("failed to report heartbeats", "err", err)
		}
	}
}

// flush sends the collected heartbeats to the leader. They are not sent again after a failure, because a late heartbeat
// would make its target seem more recently alive than it was. New heartbeats arrive within seconds anyway.
func (h *heartbeatForwarder) flush(ctx context.Context) error {
	h.mu.Lock()
	refs := slices.Collect(maps.Keys(h.isRunning))
	running := slices.DeleteFunc(slices.Clone(refs), func(ref model.TargetRef) bool { return !h.isRunning[ref] })
	clear(h.isRunning)
	h.mu.Unlock()

	ctx, cancel := context.WithTimeout(ctx, h.limits.RequestTimeout) // Ask is the timeout for calls to the leader
	defer cancel()
	for chunk := range slices.Chunk(refs, maxHeartbeatsPerCall) {
		if err := h.leader.ReportHeartbeats(ctx, chunk); err != nil {
			return err
		}
	}
	for chunk := range slices.Chunk(running, maxHeartbeatsPerCall) {
		if err := h.leader.ConfirmRunning(ctx, chunk); err != nil {
			return err
		}
	}
	return nil
}

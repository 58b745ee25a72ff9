package standby

import (
	"context"
	"log/slog"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/sys/sleep"
	"github.com/syscollective/saltpeter/wsgateway"
)

// A standby wrapper is a process that waits on a machine for a command to run, while it stays connected to one node.
// Each node tells the leader when such wrappers connect and disconnect. It numbers these changes, and resends them
// until the leader acknowledges them. If the leader has missed earlier changes, the node sends its full list instead.

const (
	// coalesceDelay is how long a node collects changes to its list of wrappers, before it sends them to the leader.
	coalesceDelay = 2 * time.Millisecond
	// busyCoalesceDelay is added while handshakes queue, so that returning wrappers share their launches' dispatches.
	busyCoalesceDelay = 200 * time.Millisecond
	// keepaliveInterval is how often a node reports its standby wrappers to the leader when nothing has changed.
	// The node repeats the report because a new leader may not know about these wrappers yet.
	keepaliveInterval = 2 * time.Second
	// updateTimeout limits one call to the leader.
	updateTimeout = 5 * time.Second
	// updateRetryDelay is the pause after an update that the leader did not apply.
	updateRetryDelay = time.Second
)

// LocalRegistryOptions configures a LocalRegistry. All fields are required.
type LocalRegistryOptions struct {
	// NodeID is this node's ID.
	NodeID string
	// Enabled reports whether this node's current settings enable standby wrappers.
	Enabled func() bool
	// SendUpdate sends an update to the leader.
	SendUpdate func(ctx context.Context, update ListUpdate) (UpdateResponse, error)
	Log        *slog.Logger
}

// LocalRegistry tracks the standby wrappers that are connected to this node, and reports them to the leader.
type LocalRegistry struct {
	options          LocalRegistryOptions
	incarnation      uint64        // a random number that tells the leader when this node has restarted
	wake             chan struct{} // signals a change to Run; capacity 1
	stay             atomic.Bool   // the leader's last response asked idle wrappers to keep running
	handshakesQueued atomic.Bool   // since the last update

	mu sync.Mutex // guards the fields below
	// ids and wrappers map each connected wrapper to its ID, and back. The ID is the number of the change that added
	// the wrapper.
	ids      map[wsgateway.StandbyWrapper]uint64
	wrappers map[uint64]wsgateway.StandbyWrapper
	// unacked holds the changes that the leader has not acknowledged yet. It maps a wrapper's ID to the number of its
	// latest change.
	unacked map[uint64]uint64
	// lastChange is the number of the latest change.
	lastChange uint64
	// lastAcked is the number of the latest change that the leader has acknowledged.
	lastAcked uint64
	// needsFullUpdate is true if the next update must list all wrappers.
	needsFullUpdate bool
}

// NewLocalRegistry returns an empty LocalRegistry. It sends nothing to the leader until Run is called.
func NewLocalRegistry(options LocalRegistryOptions) *LocalRegistry {
	return &LocalRegistry{
		options:         options,
		incarnation:     rand.Uint64(),
		wake:            make(chan struct{}, 1),
		needsFullUpdate: true,
		ids:             make(map[wsgateway.StandbyWrapper]uint64),
		wrappers:        make(map[uint64]wsgateway.StandbyWrapper),
		unacked:         make(map[uint64]uint64),
	}
}

// IsEnabled implements wsgateway.StandbyRegistry. It reports whether standby wrappers are enabled.
func (r *LocalRegistry) IsEnabled() bool { return r.options.Enabled() }

// KeepsIdleWrappers implements wsgateway.StandbyRegistry. It reports whether idle standby wrappers should keep running.
func (r *LocalRegistry) KeepsIdleWrappers() bool { return r.stay.Load() && r.options.Enabled() }

// Add implements wsgateway.StandbyRegistry. It registers a standby wrapper that has just connected.
func (r *LocalRegistry) Add(w wsgateway.StandbyWrapper) {
	r.mu.Lock()
	r.lastChange++
	id := r.lastChange
	r.ids[w] = id
	r.wrappers[id] = w
	r.unacked[id] = r.lastChange
	r.mu.Unlock()
	sleep.NotifyNonBlocking(r.wake)
}

// Remove implements wsgateway.StandbyRegistry. It unregisters a standby wrapper that has disconnected.
func (r *LocalRegistry) Remove(w wsgateway.StandbyWrapper) {
	r.mu.Lock()
	id := r.ids[w]
	delete(r.ids, w)
	delete(r.wrappers, id)
	r.lastChange++
	r.unacked[id] = r.lastChange
	r.mu.Unlock()
	sleep.NotifyNonBlocking(r.wake)
}

// ReportQueuedHandshake reports to the leader that a connection has had to wait on this node.
func (r *LocalRegistry) ReportQueuedHandshake() {
	r.handshakesQueued.Store(true)
	sleep.NotifyNonBlocking(r.wake)
}

// Deliver sends dispatch.Run to standby wrappers. Each target in dispatch.Targets goes to the wrapper at the same index
// in dispatch.IDs.
//
// It returns the targets whose wrappers definitely did not receive the run. The error is always nil.
func (r *LocalRegistry) Deliver(dispatch Dispatch) (missed []uint32, err error) {
	for _, id := range dispatch.RenewIDs {
		if wrapper := r.findWrapper(id); wrapper != nil {
			wrapper.Renew()
		}
	}

	run := dispatch.Run
	for i := range min(len(dispatch.WrapperIDs), len(dispatch.Targets)) {
		wrapper := r.findWrapper(dispatch.WrapperIDs[i])
		run.Ref.Target = dispatch.Targets[i]
		delivered := wrapper != nil && wrapper.Launch(dispatch.Launch, []model.LaunchedRun{run})
		if !delivered {
			missed = append(missed, run.Ref.Target)
		}
	}
	return missed, nil
}

func (r *LocalRegistry) findWrapper(id uint64) wsgateway.StandbyWrapper {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.wrappers[id]
}

// Run keeps the leader informed about this node's standby wrappers, until ctx is canceled.
func (r *LocalRegistry) Run(ctx context.Context) error {
	ticker := time.NewTicker(keepaliveInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-ticker.C:
			if r.isIdle() {
				continue
			}
		case <-r.wake:
			sleep.For(ctx, coalesceDelay)
			if r.handshakesQueued.Load() {
				sleep.For(ctx, busyCoalesceDelay)
			}
		}
		r.syncWithLeader(ctx)
	}
}

// isIdle reports whether this node has no standby wrappers and no changes left to send.
func (r *LocalRegistry) isIdle() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.wrappers) == 0 && len(r.unacked) == 0
}

// syncWithLeader sends updates until the leader is up to date, a call fails, or ctx is canceled.
func (r *LocalRegistry) syncWithLeader(ctx context.Context) {
	for ctx.Err() == nil {
		update := r.nextUpdate()
		update.HandshakesQueued = r.handshakesQueued.Swap(false)
		callCtx, cancel := context.WithTimeout(ctx, updateTimeout)
		resp, err := r.options.SendUpdate(callCtx, update)
		cancel()
		if err != nil {
			// Run will send the changes again. That is harmless even if the leader did apply them.
			r.options.Log.Debug("failed to report standby wrappers to the leader", "err", err)
			sleep.For(ctx, updateRetryDelay)
			return
		}

		r.applyResponse(&update, resp)
		wantsFullList := resp.NeedsFullUpdate
		if !wantsFullList {
			return
		}

		// A leader that asks again after a full list is newly elected and not ready yet. Retrying is not urgent,
		// because it will request the list itself.
		sentFullList := update.IsFull
		if sentFullList {
			sleep.For(ctx, updateRetryDelay)
		}
	}
}

// nextUpdate returns the update to send to the leader: the unacknowledged changes, or the full list if the leader needs
// it.
func (r *LocalRegistry) nextUpdate() ListUpdate {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.needsFullUpdate {
		return r.fullUpdateLocked()
	}

	// The update covers the changes after AfterChange, up to and including LastChange.
	update := ListUpdate{
		Node: r.options.NodeID, Incarnation: r.incarnation, AfterChange: r.lastAcked, LastChange: r.lastChange,
	}
	for _, id := range slices.Sorted(maps.Keys(r.unacked)) {
		if wrapper := r.wrappers[id]; wrapper != nil {
			info := wrapper.Info() // what the wrapper reported about itself
			update.Added = append(update.Added, Wrapper{ID: id, Info: info})
		} else {
			update.Removed = append(update.Removed, id)
		}
	}
	return update
}

// applyResponse records the leader's response to an update. Unless the leader asks for the full list, the changes in
// the update count as acknowledged.
func (r *LocalRegistry) applyResponse(update *ListUpdate, resp UpdateResponse) {
	r.stay.Store(resp.KeepIdle)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.needsFullUpdate = resp.NeedsFullUpdate
	if r.needsFullUpdate {
		return
	}
	r.lastAcked = update.LastChange
	maps.DeleteFunc(r.unacked, func(_, change uint64) bool { return change <= update.LastChange })
}

// FullUpdate returns an update that lists all standby wrappers on this node. A new leader requests it from every node.
// The empty argument and the nil error let it serve as the handler for that request.
func (r *LocalRegistry) FullUpdate(struct{}) (ListUpdate, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.fullUpdateLocked(), nil
}

// fullUpdateLocked returns an update that lists all standby wrappers. The caller must hold r.mu.
func (r *LocalRegistry) fullUpdateLocked() ListUpdate {
	update := ListUpdate{
		Node: r.options.NodeID, Incarnation: r.incarnation, LastChange: r.lastChange, IsFull: true,
	}
	for _, id := range slices.Sorted(maps.Keys(r.wrappers)) {
		update.Added = append(update.Added, Wrapper{ID: id, Info: r.wrappers[id].Info()})
	}
	return update
}

package standby

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"sync"
	"time"
)

// A standby wrapper is a process that waits on a machine for a command to run, while it stays connected to one node.
// The leader needs to know which node that is. A new leader asks every node for its full list of wrappers, and from
// then on the nodes send only their changes. Each node numbers its changes, so the leader notices if it has missed one,
// and asks for the full list again.

// LeaderRegistry is the leader's list of standby wrappers, which wait on machines for a command to run. It records
// which node each wrapper is connected to. All exported fields except OnNewWrapper and OnHandshakesQueued are required.
type LeaderRegistry struct {
	// RequestLists requests the list of standby wrappers from every node, and calls onUpdate as each response arrives.
	RequestLists func(ctx context.Context, onUpdate func(ListUpdate))
	// DeliverToNode delivers a launch to the standby wrappers on a node, and returns the targets that did not receive
	// it. See LocalRegistry.Deliver.
	DeliverToNode func(ctx context.Context, node string, dispatch Dispatch) ([]uint32, error)
	// OnConnected is called when standby wrappers have connected. It receives the names of their machines.
	OnConnected func(machines []string)
	// OnNewWrapper is called for a machine whose wrapper is new, and has not just reconnected, before that wrapper can
	// get a launch. It must not call the registry.
	OnNewWrapper func(machine string)
	// OnHandshakesQueued is called when connections have had to wait on a node.
	OnHandshakesQueued func()
	// KeepIdle reports whether standby wrappers should keep running even if they receive no launches.
	KeepIdle func() bool
	Log      *slog.Logger

	mu           sync.Mutex    // guards the fields below
	ready        chan struct{} // closed when RequestLists has returned; each call of Lead makes a new one
	leadingSince time.Time
	nodes        map[string]*standbyWrappersOnNode // nil while this node is not the leader
	// wrappers lists the standby wrappers of each machine and place, the newest first.
	wrappers map[standbyGroupKey][]*registeredStandbyWrapper
	lastSeq  uint64 // seq of the wrapper that was added last
	// lastAdded holds the wrapper that connected last for each machine and place, even if it has disconnected.
	lastAdded map[standbyGroupKey]wrapperProcess
}

// maxRememberedWrappers limits LeaderRegistry.lastAdded in a fleet whose machines come and go.
const maxRememberedWrappers = 100_000

// wrapperProcess identifies a wrapper across its connections.
type wrapperProcess struct {
	bootID    string
	startTime time.Duration
}

// standbyGroupKey identifies a group of interchangeable wrappers that are waiting for work on one machine. Its "place"
// field is usually the path of the wrapper binary (see scheduler.StandbyLauncher).
type standbyGroupKey struct{ machine, place string }

// registeredStandbyWrapper describes one standby wrapper and the node that it is connected to.
type registeredStandbyWrapper struct {
	node      string
	id        uint64        // unique within the node
	bootID    string        // boot ID of the wrapper's host
	startTime time.Duration // when the wrapper started, measured from the host's boot
	seq       uint64        // order in which the leader learned of the wrappers
	usedAt    time.Time     // when this leader last sent the wrapper a launch or renewal; zero if it hasn't
}

// standbyWrappersOnNode is the leader's view of the standby wrappers that are connected to one node.
type standbyWrappersOnNode struct {
	incarnation uint64                     // a random number that changes when the node restarts
	lastChange  uint64                     // number of the node's latest change that the leader has applied
	keys        map[uint64]standbyGroupKey // each wrapper's key in LeaderRegistry.wrappers, by wrapper ID
	reportedAt  time.Time
}

// Lead maintains the registry while this node is the leader. It returns when ctx is canceled.
func (r *LeaderRegistry) Lead(ctx context.Context) error {
	ready := make(chan struct{})
	r.mu.Lock()
	r.leadingSince = time.Now()
	r.ready = ready
	r.nodes = make(map[string]*standbyWrappersOnNode)
	r.wrappers = make(map[standbyGroupKey][]*registeredStandbyWrapper)
	r.lastAdded = make(map[standbyGroupKey]wrapperProcess)
	r.mu.Unlock()

	// Ask every node for its full list.
	go func() {
		defer close(ready)
		r.RequestLists(ctx, func(update ListUpdate) { r.applyUpdateAndNotify(&update) })
	}()
	defer func() { <-ready }() // don't let the goroutine outlive Lead

	<-ctx.Done()

	// Clear the registry, unless a later call of Lead has already taken it over.
	r.mu.Lock()
	defer r.mu.Unlock()
	takenOver := r.ready != ready
	if !takenOver {
		r.nodes, r.wrappers = nil, nil
	}
	return nil
}

// HasStandby reports whether a pre-started wrapper is waiting for work on the given machine. The place argument selects
// the kind of wrapper, and is usually the path of the wrapper binary.
//
// HasStandby implements scheduler.StandbyWrappers.
func (r *LeaderRegistry) HasStandby(machine, place string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.wrappers[standbyGroupKey{machine, place}]) > 0
}

// HandleUpdate applies an update from a node's LocalRegistry and returns the leader's response.
func (r *LeaderRegistry) HandleUpdate(_ context.Context, update ListUpdate) (UpdateResponse, error) {
	if update.HandshakesQueued && r.OnHandshakesQueued != nil {
		r.OnHandshakesQueued()
	}
	needsFullList := !r.applyUpdateAndNotify(&update)
	return UpdateResponse{NeedsFullUpdate: needsFullList, KeepIdle: r.KeepIdle()}, nil
}

// applyUpdateAndNotify applies an update to one node's list of standby wrappers, and reports any new wrappers to the
// r.Came callback. It returns false if the update can't be applied. The node must then send its full list.
func (r *LeaderRegistry) applyUpdateAndNotify(update *ListUpdate) bool {
	machinesWithNewWrapper, ok := r.applyUpdate(update)
	if len(machinesWithNewWrapper) > 0 {
		r.OnConnected(machinesWithNewWrapper)
	}
	return ok
}

// applyUpdate updates the leader's list of standby wrappers for one node. It returns the machines that gained a
// wrapper. ok is false if the local node is not the leader, or if the update depends on an earlier update that never
// arrived.
func (r *LeaderRegistry) applyUpdate(update *ListUpdate) (added []string, ok bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.nodes == nil {
		return nil, false
	}

	incarnation, isFullList := update.Incarnation, update.IsFull
	connected, disconnectedIDs := update.Added, update.Removed

	// The update holds the changes after number update.From, up to and including update.To. These numbers are
	// comparable with lastChange only if the node has not restarted in between.
	state := r.nodes[update.Node]
	sameIncarnation := state != nil && state.incarnation == incarnation
	missedChanges := !sameIncarnation || update.AfterChange > state.lastChange
	isOutdated := sameIncarnation && update.LastChange < state.lastChange
	if missedChanges && !isFullList {
		return nil, false
	}
	if isOutdated {
		return nil, true
	}

	// A full list replaces what the leader knew about the node.
	if isFullList {
		if sameIncarnation {
			r.removeUnlistedWrappers(update.Node, state, connected)
		} else {
			r.removeNode(update.Node)
			state = &standbyWrappersOnNode{incarnation: incarnation, keys: make(map[uint64]standbyGroupKey)}
			r.nodes[update.Node] = state
		}
	}

	state.lastChange = update.LastChange
	state.reportedAt = time.Now()
	for _, id := range disconnectedIDs {
		r.removeWrapper(update.Node, state, id)
	}
	for i := range connected {
		wrapper := &connected[i]
		if _, known := state.keys[wrapper.ID]; !known {
			r.addWrapper(update.Node, state, wrapper)
			info := &wrapper.Info
			added = append(added, info.Machine)
		}
	}
	return added, true
}

// addWrapper adds one wrapper of a node. The caller must hold r.mu.
func (r *LeaderRegistry) addWrapper(node string, state *standbyWrappersOnNode, wrapper *Wrapper) {
	info := &wrapper.Info // what the wrapper reported about itself
	key := standbyGroupKey{info.Machine, info.StandbyKey}
	state.keys[wrapper.ID] = key

	process := wrapperProcess{info.BootID, info.StartedAfterBoot}
	if last, isKnown := r.lastAdded[key]; r.OnNewWrapper != nil && (!isKnown || last != process) {
		if len(r.lastAdded) >= maxRememberedWrappers {
			clear(r.lastAdded)
		}
		r.lastAdded[key] = process
		r.OnNewWrapper(info.Machine)
	}

	r.lastSeq++
	entries := append(slices.Clone(r.wrappers[key]), &registeredStandbyWrapper{
		node: node, id: wrapper.ID, bootID: info.BootID, startTime: info.StartedAfterBoot, seq: r.lastSeq,
	})
	slices.SortFunc(entries, compareNewestFirst)
	r.wrappers[key] = entries
}

// compareNewestFirst orders the standby wrappers of one machine from the newest to the oldest.
func compareNewestFirst(a, b *registeredStandbyWrapper) int {
	return cmp.Or(cmp.Compare(b.startTime, a.startTime), cmp.Compare(b.seq, a.seq))
}

// removeUnlistedWrappers removes all of a node's wrappers that are not in the given list. The list must be sorted by
// ID. The caller must hold r.mu.
func (r *LeaderRegistry) removeUnlistedWrappers(node string, state *standbyWrappersOnNode, listed []Wrapper) {
	compareID := func(wrapper Wrapper, id uint64) int { return cmp.Compare(wrapper.ID, id) }
	for id := range state.keys {
		if _, isListed := slices.BinarySearchFunc(listed, id, compareID); !isListed {
			r.removeWrapper(node, state, id)
		}
	}
}

// removeNode removes a node and all its wrappers. The caller must hold r.mu.
func (r *LeaderRegistry) removeNode(node string) {
	state := r.nodes[node]
	if state == nil {
		return
	}
	for id := range state.keys {
		r.removeWrapper(node, state, id)
	}
	delete(r.nodes, node)
}

// removeWrapper removes one wrapper of a node. The caller must hold r.mu.
func (r *LeaderRegistry) removeWrapper(node string, state *standbyWrappersOnNode, id uint64) {
	key, known := state.keys[id]
	if !known {
		return
	}
	delete(state.keys, id)
	entries := slices.DeleteFunc(slices.Clone(r.wrappers[key]), func(entry *registeredStandbyWrapper) bool {
		return entry.node == node && entry.id == id
	})
	if len(entries) == 0 {
		delete(r.wrappers, key)
	} else {
		r.wrappers[key] = entries
	}
}

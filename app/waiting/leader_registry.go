package waiting

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/syscollective/saltpeter"
)

const (
	// initialSyncTimeout is how long a new leader waits for all nodes to report their standby wrappers. Launches may be
	// delayed meanwhile. The time counts from the start of the leadership.
	initialSyncTimeout = 300 * time.Millisecond
	// dispatchTimeout limits the delivery of a launch to one node. After a timeout, some wrappers may still have
	// received the launch. The leader finds out when they ask for permission to start.
	dispatchTimeout = time.Second
)

// LeaderRegistry is the leader's list of all standby wrappers, which are wrapper processes that wait on a machine for a
// command to run. For each one, it records the node that the wrapper is connected to. All exported fields are required.
type LeaderRegistry struct {
	// Ask requests the list of standby wrappers from every node, and calls onUpdate as each response arrives.
	Ask func(ctx context.Context, onUpdate func(StandbyListUpdate))
	// HandAt delivers a launch to the standby wrappers on a node. See LocalRegistry.Deliver.
	HandAt func(ctx context.Context, node string, dispatch Dispatch) ([]uint32, error)
	// Came is called with the machines on which a standby wrapper has connected.
	Came func(machines []string)
	// Stay reports whether standby wrappers should keep running even if they receive no launches.
	Stay func() bool
	Log  *slog.Logger

	mu           sync.Mutex    // guards the fields below
	ready        chan struct{} // closed when Ask has returned
	leadingSince time.Time
	nodes        map[string]*standbyWrappersOnNode // nil while this node is not the leader
	// each list is sorted with the newest wrapper first
	wrappers map[machineAndWrapperPath][]registeredStandbyWrapper
	lastSeq  uint64
}

// machineAndWrapperPath identifies a group of interchangeable standby wrappers. The place field is usually the path of
// the wrapper binary (see scheduler.Prestarter).
type machineAndWrapperPath struct{ machine, place string }

// registeredStandbyWrapper describes one standby wrapper and the node that it is connected to.
type registeredStandbyWrapper struct {
	node      string
	id        uint64
	bootID    string
	startTime time.Duration
	seq       uint64 // order in which the leader learned of the wrappers
}

// standbyWrappersOnNode is the leader's view of the standby wrappers that are connected to one node.
type standbyWrappersOnNode struct {
	incarnation, lastChange uint64
	keys                    map[uint64]machineAndWrapperPath
}

// Lead runs the registry for one leader term, until ctx is canceled. It begins by asking every node for its list of
// standby wrappers.
func (r *LeaderRegistry) Lead(ctx context.Context) error {
	ready := make(chan struct{})
	r.mu.Lock()
	r.leadingSince = time.Now()
	r.ready = ready
	r.nodes = make(map[string]*standbyWrappersOnNode)
	r.wrappers = make(map[machineAndWrapperPath][]registeredStandbyWrapper)
	r.mu.Unlock()
	go func() {
		defer close(ready)
		r.Ask(ctx, func(update StandbyListUpdate) { r.applyUpdateAndNotify(&update) })
	}()
	defer func() { <-ready }()
	<-ctx.Done()
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.ready == ready {
		r.nodes, r.wrappers = nil, nil
	}
	return nil
}

// HandleUpdate applies an update from a node's LocalRegistry and returns the leader's response.
func (r *LeaderRegistry) HandleUpdate(_ context.Context, update StandbyListUpdate) (UpdateResponse, error) {
	return UpdateResponse{Again: !r.applyUpdateAndNotify(&update), Stay: r.Stay()}, nil
}

// applyUpdateAndNotify applies a node's update, and passes the machines that have new standby wrappers to the r.Came
// callback. It returns false if the update can't be applied, in which case the node has to send its full list of
// wrappers.
func (r *LeaderRegistry) applyUpdateAndNotify(update *StandbyListUpdate) bool {
	added, ok := r.applyUpdate(update)
	if len(added) > 0 {
		r.Came(added)
	}
	return ok
}

// applyUpdate applies a node's update and returns the machines with new standby wrappers. ok is false if this node is
// not the leader, or if the update builds on changes that the leader has not received.
func (r *LeaderRegistry) applyUpdate(update *StandbyListUpdate) (added []string, ok bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.nodes == nil {
		return nil, false
	}
	state := r.nodes[update.Node]
	sameIncarnation := state != nil && state.incarnation == update.Life
	switch {
	case update.All && sameIncarnation && state.lastChange > update.To: // a stale update
		return nil, true
	case update.All && sameIncarnation:
		for id := range state.keys {
			_, stillConnected := slices.BinarySearchFunc(update.Came, id, func(wrapper StandbyWrapper, id uint64) int {
				return cmp.Compare(wrapper.ID, id)
			})
			if !stillConnected {
				r.removeWrapper(update.Node, state, id)
			}
		}
	case update.All:
		r.removeNode(update.Node)
		state = &standbyWrappersOnNode{incarnation: update.Life, keys: make(map[uint64]machineAndWrapperPath)}
		r.nodes[update.Node] = state
	case !sameIncarnation || update.From > state.lastChange:
		return nil, false
	case update.To < state.lastChange:
		return nil, true
	}
	state.lastChange = update.To
	for _, id := range update.Gone {
		r.removeWrapper(update.Node, state, id)
	}
	for i := range update.Came {
		id := update.Came[i].ID
		info := &update.Came[i].Sight
		if _, known := state.keys[id]; known {
			continue
		}
		key := machineAndWrapperPath{info.Machine, info.Place}
		r.lastSeq++
		state.keys[id] = key
		entries := append(slices.Clone(r.wrappers[key]), registeredStandbyWrapper{
			node: update.Node, id: id, bootID: info.BootID, startTime: info.Since, seq: r.lastSeq,
		})
		slices.SortFunc(entries, compareNewestFirst)
		r.wrappers[key] = entries
		added = append(added, info.Machine)
	}
	return added, true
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
	entries := slices.DeleteFunc(slices.Clone(r.wrappers[key]), func(entry registeredStandbyWrapper) bool {
		return entry.node == node && entry.id == id
	})
	if len(entries) == 0 {
		delete(r.wrappers, key)
	} else {
		r.wrappers[key] = entries
	}
}

// Waits reports whether the machine has a standby wrapper for the given place. A place is usually the path of the
// wrapper binary. Waits implements scheduler.StandbyWrappers.
func (r *LeaderRegistry) Waits(machine, place string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.wrappers[machineAndWrapperPath{machine, place}]) > 0
}

// newestStandbyPerHost returns the newest standby wrapper on each host. The entries must all have the same machine
// name, and be sorted newest first. Hosts are identified by boot ID.
//
// Normally there is only one host. If several hosts share a machine name, all must get the launch so that the conflict
// is detected.
func newestStandbyPerHost(entries []registeredStandbyWrapper) []registeredStandbyWrapper {
	if len(entries) < 2 {
		return entries
	}
	var newest []registeredStandbyWrapper
	for _, entry := range entries {
		if !slices.ContainsFunc(newest, func(other registeredStandbyWrapper) bool {
			return other.bootID == entry.bootID
		}) {
			newest = append(newest, entry)
		}
	}
	return newest
}

// Hand sends a launch (a request to start a run's command) to the standby wrappers on the launch's machines. It returns
// the targets that definitely did not receive it. Hand implements scheduler.StandbyWrappers.
func (r *LeaderRegistry) Hand(
	ctx context.Context, place string, launch *saltpeter.Launch, run saltpeter.LaunchedRun,
) (missed []uint32) {
	dispatches, missed := r.splitLaunchByNode(place, launch, run)
	if len(missed) > 0 && r.waitForInitialSync(ctx) {
		dispatches, missed = r.splitLaunchByNode(place, launch, run)
	}
	results := make(chan []uint32, len(dispatches))
	for node, dispatch := range dispatches {
		go func() { results <- r.dispatchToNode(ctx, node, dispatch) }()
	}
	for range dispatches {
		missed = append(missed, <-results...)
	}
	slices.Sort(missed)
	return slices.Compact(missed)
}

// waitForInitialSync waits until every node has reported its standby wrappers to this new leader. The deadline is
// initialSyncTimeout after the start of the leadership.
//
// The result says whether the call came before that deadline, not whether all nodes have reported.
func (r *LeaderRegistry) waitForInitialSync(ctx context.Context) bool {
	r.mu.Lock()
	ready := r.ready
	remaining := time.Until(r.leadingSince.Add(initialSyncTimeout))
	r.mu.Unlock()
	if ready == nil || remaining <= 0 {
		return false
	}
	select {
	case <-ready:
	case <-time.After(remaining):
	case <-ctx.Done():
	}
	return true
}

// splitLaunchByNode splits a launch into one Dispatch for each node that has standby wrappers for it. The second result
// lists the targets that have no standby wrapper.
func (r *LeaderRegistry) splitLaunchByNode(
	place string, launch *saltpeter.Launch, run saltpeter.LaunchedRun,
) (dispatches map[string]*Dispatch, missed []uint32) {
	r.mu.Lock()
	defer r.mu.Unlock()
	dispatches = make(map[string]*Dispatch)
	for i, machine := range launch.Machines {
		entries := newestStandbyPerHost(r.wrappers[machineAndWrapperPath{machine, place}])
		if len(entries) == 0 {
			missed = append(missed, launch.Targets[i])
		}
		for _, entry := range entries {
			dispatch := dispatches[entry.node]
			if dispatch == nil {
				dispatch = &Dispatch{Launch: launch.ID, Run: run}
				dispatches[entry.node] = dispatch
			}
			dispatch.IDs = append(dispatch.IDs, entry.id)
			dispatch.Targets = append(dispatch.Targets, launch.Targets[i])
		}
	}
	return dispatches, missed
}

// dispatchToNode sends a launch to a node and returns the targets that definitely did not receive it. A node that does
// not respond is removed from the registry until its next update.
func (r *LeaderRegistry) dispatchToNode(ctx context.Context, node string, dispatch *Dispatch) []uint32 {
	callCtx, cancel := context.WithTimeout(ctx, dispatchTimeout)
	defer cancel()
	missed, err := r.HandAt(callCtx, node, *dispatch)
	if err == nil {
		return missed
	}
	r.Log.Debug("failed to forward launch to node", "node", node, "err", err)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.removeNode(node)
	return nil // the launch may have been delivered
}

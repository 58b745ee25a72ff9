package standby

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
)

// A launch is the message that starts a run's command on a set of machines, its targets. If a machine has a standby
// wrapper, which is already connected to some node, the launch need not go through Salt. The leader splits the launch
// by node, and each node passes its share (a Dispatch) on to its wrappers. Targets that can't be reached this way are
// "missed", and the caller launches them in the ordinary way.

const (
	// initialSyncTimeout is how long a new leader may delay launches while it waits for the nodes to report their
	// standby wrappers. The time counts from when it became the leader.
	initialSyncTimeout = 300 * time.Millisecond
	// dispatchTimeout is how long the leader waits for a node to forward a launch request to the wrappers that are
	// connected to it. A timeout doesn't mean that the request was lost. Some wrappers may still receive it, and will
	// then ask the leader for permission to start.
	dispatchTimeout = time.Second
	// maxReportGap is the longest time between two reports of a node that works.
	maxReportGap = keepaliveInterval + updateTimeout
	// minRenewalAge is how long a wrapper needs no renewal after a launch or renewal. It exits after five idle minutes.
	minRenewalAge = 2 * time.Minute
)

// Deliver implements scheduler.StandbyWrappers. It sends a run to the wrappers that are already waiting on the run's
// machines. It returns the targets that definitely did not receive the run.
//
// The "place" argument selects which wrappers to use. It is usually the path of the wrapper binary.
func (r *LeaderRegistry) Deliver(
	ctx context.Context, place string, launch *model.Launch, run model.LaunchedRun,
) (missed []uint32) {
	dispatches, missed := r.splitLaunchByNode(place, launch, run)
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

// splitLaunchByNode groups a launch's machines by the node that their standby wrappers are connected to. It returns one
// Dispatch for each node. missed lists the targets that have no standby wrapper.
func (r *LeaderRegistry) splitLaunchByNode(
	place string, launch *model.Launch, run model.LaunchedRun,
) (dispatches map[string]*Dispatch, missed []uint32) {
	r.mu.Lock()
	defer r.mu.Unlock()

	now := time.Now()
	dispatches = make(map[string]*Dispatch)
	for i, machine := range launch.Machines {
		target := launch.Targets[i] // the machine's index among the run's targets
		entries := newestStandbyPerHost(r.wrappers[standbyGroupKey{machine, place}])
		if len(entries) == 0 {
			missed = append(missed, target)
		}
		for _, entry := range entries {
			entry.usedAt = now
			dispatch := dispatches[entry.node]
			if dispatch == nil {
				dispatch = &Dispatch{Launch: launch.ID, Run: run}
				dispatches[entry.node] = dispatch
			}
			// IDs and Targets are parallel lists: each wrapper runs the target at the same index.
			dispatch.WrapperIDs = append(dispatch.WrapperIDs, entry.id)
			dispatch.Targets = append(dispatch.Targets, target)
		}
	}
	return dispatches, missed
}

// Renew implements scheduler.StandbyWrappers.
func (r *LeaderRegistry) Renew(ctx context.Context, place string, machines []string) {
	var wg sync.WaitGroup
	for node, ids := range r.takeDueRenewals(place, machines) {
		wg.Go(func() { r.dispatchToNode(ctx, node, &Dispatch{RenewIDs: ids}) })
	}
	wg.Wait()
}

// takeDueRenewals returns the IDs of the machines' wrappers that need a renewal, by node, and marks them as
// used.
func (r *LeaderRegistry) takeDueRenewals(place string, machines []string) map[string][]uint64 {
	r.mu.Lock()
	defer r.mu.Unlock()

	now := time.Now()
	due := make(map[string][]uint64)
	for _, machine := range machines {
		for _, entry := range newestStandbyPerHost(r.wrappers[standbyGroupKey{machine, place}]) {
			if now.Sub(entry.usedAt) >= minRenewalAge {
				entry.usedAt = now
				due[entry.node] = append(due[entry.node], entry.id)
			}
		}
	}
	return due
}

// newestStandbyPerHost returns the newest standby wrapper on each host. The given wrappers must all have the same
// machine name, and must be sorted newest first.
func newestStandbyPerHost(entries []*registeredStandbyWrapper) []*registeredStandbyWrapper {
	if len(entries) < 2 {
		return entries
	}

	// Normally there is only one host. If several hosts share a machine name, they have different boot IDs. All
	// of them must get the launch, so that the conflict is detected.
	var newest []*registeredStandbyWrapper
	for _, entry := range entries {
		onSameHost := func(other *registeredStandbyWrapper) bool { return other.bootID == entry.bootID }
		if !slices.ContainsFunc(newest, onSameHost) {
			newest = append(newest, entry)
		}
	}
	return newest
}

// AwaitFirstReports implements scheduler.StandbyWrappers. If this node has just become the leader, it waits briefly for
// all nodes to send their lists of standby wrappers. The wait may time out, so some lists may still be missing.
func (r *LeaderRegistry) AwaitFirstReports(ctx context.Context) {
	r.mu.Lock()
	ready := r.ready // closed when the leader has finished asking the nodes
	remaining := time.Until(r.leadingSince.Add(initialSyncTimeout))
	r.mu.Unlock()
	if ready == nil || remaining <= 0 {
		return
	}

	select {
	case <-ready:
	case <-time.After(remaining):
	case <-ctx.Done():
	}
}

// dispatchToNode forwards a launch to a node, for the machines that are connected to that node. It returns the indexes
// of the targets that definitely did not receive the launch.
func (r *LeaderRegistry) dispatchToNode(ctx context.Context, node string, dispatch *Dispatch) []uint32 {
	callCtx, cancel := context.WithTimeout(ctx, dispatchTimeout)
	defer cancel()
	missed, err := r.DeliverToNode(callCtx, node, *dispatch)
	if err == nil {
		return missed
	}

	r.Log.Debug("failed to forward launch to node", "node", node, "err", err)
	r.mu.Lock()
	defer r.mu.Unlock()
	// Forget the node's wrappers until it reports them again, unless it is only slow. Salt would start a second wrapper
	// on each of its machines.
	state := r.nodes[node]
	isOnlySlow := callCtx.Err() != nil && state != nil && time.Since(state.reportedAt) < maxReportGap
	if !isOnlySlow {
		r.removeNode(node)
	}
	return nil // the launch may have been delivered
}

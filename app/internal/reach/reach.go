// Package reach records the machines that can't connect to a majority of the nodes.
//
// The cluster keeps working with any majority. If a machine reaches no node of some majority, the loss of the other
// nodes would stop its jobs, so the cluster must not say that it can lose them.
package reach

import (
	"context"
	"slices"
	"strings"

	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/wire"
)

// Recorder evaluates the results of a machine's attempts to connect to each gateway. All fields are required.
type Recorder struct {
	State *fsm.Store
	// URLs returns the gateway URLs of all members.
	URLs func() []string
	// HasStableLink reports whether the node with the given ID has answered this node without a recent interruption.
	HasStableLink func(id string) bool
	// Propose commits a command. It may fail, because the machine will report again.
	Propose func(context.Context, fsm.Command)
}

// UnreachedMajority returns the sorted URLs of the members that the machine failed to reach, if they are a majority.
// It returns nil for a machine that connects only through another address, such as a load balancer.
func (r *Recorder) UnreachedMajority(dialed []wire.DialCheckResult) []string {
	members := r.URLs()
	var unreached []string
	hasConnected := false
	for _, d := range dialed {
		if url := strings.TrimSuffix(d.URL, wire.Path); d.Result == wire.DialOK {
			hasConnected = true
		} else if slices.Contains(members, url) && !slices.Contains(unreached, url) {
			unreached = append(unreached, url)
		}
	}
	if len(unreached) <= len(members)/2 || (hasConnected && len(unreached) == len(members)) {
		return nil
	}
	slices.Sort(unreached)
	return unreached
}

// Record stores the machine's unreached gateways if they have changed. Without results, it deletes them.
func (r *Recorder) Record(ctx context.Context, machine string, dialed []wire.DialCheckResult) {
	view := r.State.View()
	unreached := r.UnreachedMajority(dialed)
	records := view.UnreachedGateways()
	if unreached != nil {
		// A failure to reach a node that was down says nothing about the machine, and would outlast the outage.
		for _, n := range view.Nodes() {
			if i := slices.Index(unreached, n.Gateway); i >= 0 && !r.HasStableLink(n.ID) {
				unreached = slices.Delete(unreached, i, i+1)
			}
		}
		if len(unreached) <= len(r.URLs())/2 || len(records) >= fsm.MaxMachinesWithUnreachedGateways {
			return
		}
	}
	if !slices.Equal(unreached, records[machine]) {
		r.Propose(ctx, &fsm.SetUnreachedGateways{Machine: machine, URLs: unreached})
	}
}

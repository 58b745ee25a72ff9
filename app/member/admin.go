package member

import (
	"context"
	"errors"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/app/peer"
	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/sys/sleep"
)

// Init makes this node the first member of a new cluster. If force is true, it does so even if a node named by --join
// may already belong to a cluster.
func (o *ClusterAdmin) Init(ctx context.Context, by model.Actor, force bool) (api.ClusterBegun, error) {
	id, err := o.Membership.Init(ctx, force)
	if err != nil {
		return api.ClusterBegun{}, err
	}
	o.Log.Info("cluster initialized", "cluster", id, "actor", by.Name)

	// Roster.Name and Roster.ID are this node's own. The address is only for display, so don't look it up in DNS.
	out := api.ClusterBegun{ID: id, Node: o.Roster.Name}
	if addr, err := o.Membership.opts.Node.AdvertiseHostPort(stubDNSLookup); err == nil {
		out.Address = addr
	}
	return out, nil
}

// ConfirmMove forces the cluster to accept this node's new address. The user must have confirmed that the node has
// really moved, and that no other node is using a copy of its data directory.
func (o *ClusterAdmin) ConfirmMove(ctx context.Context, by model.Actor) (api.Member, error) {
	if state := o.Membership.State; state != Clustered {
		return api.Member{}, model.Errorf(model.CodeConflict,
			"this node is not a member of a cluster of several nodes")
	}
	// Insist asks the voters to approve the new address again, and now accepts a simple majority.
	if refusal := o.Membership.node.ForceAddressChange(ctx); refusal != "" {
		return api.Member{}, model.Errorf(model.CodeConflict, "%s", refusal)
	}

	addr, err := o.Membership.AdvertiseAddr()
	o.Log.Info("the address of this node is confirmed", "addr", addr, "actor", by.Name)
	return api.Member{Name: o.Roster.Name, ID: o.Roster.ID, Address: addr, Voter: true}, err
}

// Remove asks the leader to remove a member, specified by name or ID.
func (o *ClusterAdmin) Remove(ctx context.Context, by model.Actor, node string, force bool) (api.Removed, error) {
	resp, retried, err := peer.AskLeaderWithRetry[AdminResponse](ctx, o.Peers, peer.RemoveMember,
		AdminRequest{By: by, Node: node, Force: force})
	// If a retry finds no such member, assume that the earlier attempt removed it.
	if retried && model.CodeOf(err) == model.CodeNotFound {
		return api.Removed{Name: node}, nil
	}
	remainingVoters := resp.RemainingVoters
	return api.Removed{ID: resp.ID, Name: resp.Name, Voters: remainingVoters}, err
}

// Leave removes this node from the cluster.
func (o *ClusterAdmin) Leave(ctx context.Context, by model.Actor, force bool) (api.Removed, error) {
	state := o.Membership.State
	if state == Joining || state == Removed { // a waiting node has not been admitted yet
		return api.Removed{}, model.Errorf(model.CodeConflict, "this node is not a member of a cluster")
	}
	return o.Remove(ctx, by, o.Roster.ID, force)
}

// TransferLeader asks the leader to transfer leadership to the given node, and waits until the new leader is known. If
// node is empty, any voter may take over.
func (o *ClusterAdmin) TransferLeader(ctx context.Context, by model.Actor, node string) (api.Transferred, error) {
	start := time.Now()
	oldLeaderID := o.Membership.node.Status().LeaderID
	if oldLeaderID == "" {
		return api.Transferred{}, peer.NoLeaderError(errors.New("no leader is known"))
	}

	// An unknown outcome is no failure yet. The wait below shows whether the leader has changed.
	resp, err := peer.AskLeader[AdminResponse](ctx, o.Peers, peer.TransferLeadership, AdminRequest{By: by, Node: node})
	if err != nil && !errors.Is(err, cluster.ErrUnknown) {
		const wasRetried = false
		return api.Transferred{}, peer.ToUserError(err, wasRetried)
	}

	out := api.Transferred{From: o.Roster.NameOf(oldLeaderID)}
	wasAlreadyLeader := resp.ID != "" // the response names the requested node only if it is the leader already
	if wasAlreadyLeader {
		out.To, out.Term = resp.Name, resp.Term
		return out, nil
	}

	// Wait for a different leader.
	const pollInterval = 5 * time.Millisecond
	for {
		status := o.Membership.node.Status()
		if status.LeaderID != "" && status.LeaderID != oldLeaderID {
			out.To = o.Roster.NameOf(status.LeaderID)
			out.Term = status.Term
			out.Millis = time.Since(start).Milliseconds()
			return out, nil
		}
		if !sleep.For(ctx, pollInterval) {
			return out, peer.OutcomeUnknownError(ctx.Err())
		}
	}
}

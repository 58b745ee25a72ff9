package cluster

import (
	"context"
	"fmt"
	"time"
)

// checkMemberAddress finds out where the sender of req is running, and writes the answer to resp. The sender may be at
// its known address, may have moved, or may be a copy of a running member. To tell which, this node dials both the
// known and the advertised address.
//
// If req.Settle is set, a moved sender's new address is saved.
func (n *Node) checkMemberAddress(ctx context.Context, req JoinRequest, resp *JoinResponse) {
	configuredAddr := n.addrInRaftConfig(req.ID)
	if configuredAddr == "" {
		return
	}
	resp.At = n.addressBook.resolve(req.ID, configuredAddr)
	resp.Last = n.raft.LastIndex()
	resp.LastTerm = n.lastLogTerm()
	resp.Commit = n.knownCommitIndex()
	if req.Insist {
		// An operator's declaration for one node also applies to all nodes that moved with it.
		n.addrState.forced.Store(true)
	}
	atKnownAddr, responded := n.identifyNode(ctx, req.ID, resp.At)
	var atNewAddr JoinResponse
	if req.Addr != resp.At {
		atNewAddr, _ = n.identifyNode(ctx, "", req.Addr)
	}
	reachedAtNewAddr := atNewAddr.Instance == req.Instance
	switch {
	case atKnownAddr.Instance == req.Instance:
		resp.Place = AddressKnown
		// Both addresses lead to the same process, so the new one is an alias of the old one.
		if reachedAtNewAddr {
			n.acceptMemberAddressChange(req, resp)
		}
	case responded && (!atKnownAddr.Silent || req.Addr != configuredAddr):
		resp.Outcome = Copied
		resp.Reason = fmt.Sprintf(
			"%s at %s runs with the same data directory: one of the two is a copy. Stop it, and empty its directory",
			n.displayName(req.ID), resp.At)
	case !reachedAtNewAddr:
		resp.Reason = fmt.Sprintf("%s can't reach it at %s", n.cfg.Name, req.Addr)
	case req.Settle:
		resp.Place = AddressConfirmed
		n.acceptMemberAddressChange(req, resp)
	default:
		resp.Place = AddressFree
	}
}

// acceptMemberAddressChange saves the new address of the member that sent the request, and uses it from now on. If
// saving fails, the error is written to resp.
func (n *Node) acceptMemberAddressChange(req JoinRequest, resp *JoinResponse) {
	if err := n.addressBook.saveAddressOverride(req.ID, req.Addr); err != nil {
		resp.Place, resp.Reason = "", err.Error()
		return
	}
	n.log.Info("a member has moved", "node", n.displayName(req.ID), "from", resp.At, "addr", req.Addr)
}

// findDuplicateNodeAddr looks for a second process with the sender's node ID. It returns that process's address, or ""
// if there is none.
//
// It dials the known address of that ID. The timeout is short, because the address may lead to the sender itself. The
// sender is still starting and would not answer.
func (n *Node) findDuplicateNodeAddr(ctx context.Context, req JoinRequest) string {
	ctx, cancel := context.WithTimeout(ctx, n.cfg.Timings.Election)
	defer cancel()
	addr := n.addressBook.resolve(req.ID, n.addrInRaftConfig(req.ID))
	if peer, responded := n.identifyNode(ctx, req.ID, addr); !responded || peer.Instance == req.Instance {
		return ""
	}
	return addr
}

// identifyNode returns the identity of the node at addr, and reports whether it responded. If wantID is not empty, only
// the node with that ID can respond.
func (n *Node) identifyNode(ctx context.Context, wantID, addr string) (resp JoinResponse, responded bool) {
	ctx, cancel := context.WithTimeout(ctx, n.identifyNodeTimeout())
	defer cancel()
	resp, err := n.sendJoinRequest(ctx, wantID, addr, JoinRequest{Returns: true})
	return resp, err == nil
}

// identifyNodeTimeout returns how long to wait for a node to identify itself.
func (n *Node) identifyNodeTimeout() time.Duration {
	return electionTimeoutsToIdentify * n.cfg.Timings.Election
}

// knownCommitIndex returns the highest index that this node knows to be committed.
func (n *Node) knownCommitIndex() uint64 {
	return max(n.raft.CommitIndex(), n.fsmAdapter.appliedIndex())
}

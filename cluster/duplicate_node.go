package cluster

import (
	"context"
	"fmt"
	"time"
)

// A member that starts at a new address has either moved, or is a copy of a member that is still running. It asks the
// other voters to find out which (see address_change.go). This file is the voter's side of that check.
//
// The check involves three addresses of the member:
//   - The configured address is the one in the Raft configuration.
//   - The known address is the one that this voter uses. It is the configured one, unless the voter has saved a move.
//   - The new address is the one in the request.
//
// The voter dials the known and the new address. Each process has a random Instance ID, so the responses show whether
// they come from the sender.

// checkMemberAddress checks the address of the member that sent the request. The sender may be at its known address,
// may have moved, or may be a copy of a running member. If the sender has moved and req.Settle is set, the new address
// is saved.
//
// If the address is approved, the method sets resp.Place. If it is rejected, resp.Reason says why.
func (n *Node) checkMemberAddress(ctx context.Context, req JoinRequest, resp *JoinResponse) {
	configuredAddr := n.addrInRaftConfig(req.ID)
	if configuredAddr == "" { // the sender is not a member
		return
	}
	knownAddr := n.addressBook.resolve(req.ID, configuredAddr)

	// Tell the sender which address this node has for it, and how far this node's log goes.
	resp.KnownAddr = knownAddr
	resp.Last = n.raft.LastIndex()
	resp.LastTerm = n.lastLogTerm()
	resp.Commit = n.knownCommitIndex()
	if req.ForceAddress {
		// An operator has forced the sender's move. That decision also covers this node, which may have moved with it.
		n.addrState.forced.Store(true)
	}

	// Find out which process responds at each of the two addresses.
	atKnownAddr, knownAddrResponds := n.identifyNode(ctx, req.ID, knownAddr)
	var atNewAddr JoinResponse
	if req.Addr != knownAddr {
		atNewAddr, _ = n.identifyNode(ctx, anyNodeID, req.Addr)
	}
	senderIsAtKnownAddr := atKnownAddr.Instance == req.Instance
	senderIsAtNewAddr := atNewAddr.Instance == req.Instance

	// If another process responds at the known address, one of the two is a copy. The sender is rejected, unless it is
	// at the configured address and the other process has not had its own address confirmed.
	otherIsUnconfirmed := atKnownAddr.RaftBlocked
	senderTakesPrecedence := otherIsUnconfirmed && req.Addr == configuredAddr

	switch {
	case senderIsAtKnownAddr:
		resp.AddressStatus = AddressUnchanged
		if senderIsAtNewAddr { // the new address is an alias of the known one
			n.acceptMemberAddressChange(req, resp)
		}
	case knownAddrResponds && !senderTakesPrecedence:
		resp.Outcome = Copied
		resp.Reason = fmt.Sprintf(
			"%s at %s runs with the same data directory: one of the two is a copy. Stop it, and empty its directory",
			n.displayName(req.ID), knownAddr)
	case !senderIsAtNewAddr:
		resp.Reason = fmt.Sprintf("%s can't reach it at %s", n.cfg.Name, req.Addr)
	case req.SaveAddress: // the sender has moved, and asks this node to save its new address
		resp.AddressStatus = AddressConfirmed
		n.acceptMemberAddressChange(req, resp)
	default: // the sender has moved, and asks only for a check
		resp.AddressStatus = AddressApproved // approved, but not saved
	}
}

// acceptMemberAddressChange saves the new address of the member that sent the request. If saving fails, it turns the
// response into a rejection that includes the error.
func (n *Node) acceptMemberAddressChange(req JoinRequest, resp *JoinResponse) {
	if err := n.addressBook.saveAddressOverride(req.ID, req.Addr); err != nil {
		resp.AddressStatus, resp.Reason = "", err.Error()
		return
	}
	n.log.Info("a member has moved", "node", n.displayName(req.ID), "from", resp.KnownAddr, "addr", req.Addr)
}

// findDuplicateNodeAddr looks for a second process that has the same node ID as the sender of req. It returns that
// process's address, or "" if there is none.
func (n *Node) findDuplicateNodeAddr(ctx context.Context, req JoinRequest) string {
	// Use a short timeout. The address may lead to the sender itself, which is still starting and would not answer.
	ctx, cancel := context.WithTimeout(ctx, n.cfg.Timings.Election)
	defer cancel()
	knownAddr := n.addressBook.resolve(req.ID, n.addrInRaftConfig(req.ID))
	peer, responded := n.identifyNode(ctx, req.ID, knownAddr)
	if responded && peer.Instance != req.Instance {
		return knownAddr
	}
	return ""
}

// identifyNode returns the identity of the node at addr, and reports whether it responded. If wantID is not empty, only
// the node with that ID can respond.
func (n *Node) identifyNode(ctx context.Context, wantID, addr string) (resp JoinResponse, responded bool) {
	ctx, cancel := context.WithTimeout(ctx, n.identifyNodeTimeout())
	defer cancel()
	query := JoinRequest{IsQuery: true} // only asks the node to identify itself, and does not ask to join
	resp, err := n.sendJoinRequest(ctx, wantID, addr, query)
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

package cluster

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/hashicorp/raft"

	"github.com/syscollective/saltpeter/internal/text/plain"
)

// This file handles the join requests that other nodes send (see join_request.go). Any node answers a request that is
// only a query. A real request to join is forwarded to the leader, which admits the sender as a non-voter or explains
// why it can't. The leader promotes the new member to voter later, once its log has caught up.
//
// Met, KnownLastIndex and ValidateJoin in n.cfg are optional callbacks into the program that uses this package.

// serveJoinConn reads one JoinRequest from conn and writes the response. id is the sender's node ID, which the
// handshake has already verified.
func (n *Node) serveJoinConn(ctx context.Context, conn net.Conn, id string) error {
	ctx, cancel := context.WithTimeout(ctx, joinTimeout)
	defer cancel()
	if err := conn.SetDeadline(time.Now().Add(joinTimeout)); err != nil {
		return err
	}

	f, err := readFrame(bufio.NewReader(conn))
	if err != nil {
		return err
	}
	if f.typ != frameJoin {
		return fmt.Errorf("%w: type %d from an applicant", errMalformedFrame, f.typ)
	}
	var req JoinRequest
	if err := json.Unmarshal(f.payload, &req); err != nil || req.ID != id || req.Addr == "" {
		return fmt.Errorf("%w: application of node %q", errMalformedFrame, id)
	}

	// Report a sender that may belong to a second cluster with the same key.
	fromOtherCluster := req.ClusterID != "" && (req.ClusterID != n.cfg.ClusterID || n.wasRecoveredWithout(req))
	if reportOtherCluster := n.cfg.OnDuplicateCluster; fromOtherCluster && reportOtherCluster != nil {
		reportOtherCluster(req)
	}

	var encoded []byte
	if isQuery := req.IsQuery; isQuery {
		encoded, err = json.Marshal(n.handleMembershipQuery(ctx, req))
	} else {
		encoded, err = n.forwardJoinToLeader(ctx, f)
	}
	respFrame := frame{typ: frameResponse, payload: encodeResponse(encoded, err)}
	_, err = conn.Write(respFrame.appendTo(nil))
	return err
}

// handleMembershipQuery answers a JoinRequest that only asks for information. It never changes the membership. The
// response identifies this node, and has one of these outcomes:
//
//   - Copied: another process is using the sender's ID.
//   - Outdated: the sender has lost log entries.
//   - Admitted: neither problem was found.
func (n *Node) handleMembershipQuery(ctx context.Context, req JoinRequest) JoinResponse {
	resp := n.addOwnIdentityToResponse(JoinResponse{Outcome: Admitted})

	// A node from outside this cluster learns only this node's identity.
	if req.ClusterID != n.cfg.ClusterID || req.ClusterID == "" {
		return resp
	}

	resp.Leader = n.leaderInContact()
	resp.HadLeader = n.hadLeaderLately()
	resp.Recovered = n.wasRecoveredWithout(req)
	for _, m := range n.Members() {
		resp.Members = append(resp.Members, m.ID)
	}

	// The sender is outdated if its log is now shorter than it is known to have been.
	knownIndex := uint64(0)
	if highestStoredIndexOf := n.cfg.KnownLastIndex; highestStoredIndexOf != nil {
		knownIndex = highestStoredIndexOf(req.ID)
	}
	outdated := req.LastIndex < knownIndex

	if wantsAddressCheck := req.CheckAddress; wantsAddressCheck {
		// Settle asks this node to save the sender's new address. Don't do that for an outdated sender.
		req.SaveAddress = req.SaveAddress && !outdated
		n.checkMemberAddress(ctx, req, &resp) // may set the outcome to Copied
	}
	if outdated && resp.Outcome != Copied {
		resp.Outcome = Outdated
		resp.Reason = fmt.Sprintf("its log ends at entry %d, but according to %s it previously had entry %d",
			req.LastIndex, n.cfg.Name, knownIndex)
		resp.KnownAddr = n.findDuplicateNodeAddr(ctx, req) // "" unless another process has the sender's ID
	}
	return resp
}

// addOwnIdentityToResponse returns resp after filling in the fields that describe this node.
func (n *Node) addOwnIdentityToResponse(resp JoinResponse) JoinResponse {
	resp.ClusterID = n.cfg.ClusterID
	resp.ID = n.cfg.ID
	resp.Name = n.cfg.Name
	resp.Instance = n.addrState.instance // a random ID of this process

	// A silent node blocks its Raft traffic until its address is confirmed. An idle node runs alone and admits nobody.
	resp.RaftBlocked = n.addrState.raftBlockedReason() != ""
	resp.RefusesJoins = n.cfg.RefusesJoins
	return resp
}

// forwardJoinToLeader passes a join request to the leader, and returns the encoded JoinResponse. If no leader responds,
// the outcome is RetryLater.
func (n *Node) forwardJoinToLeader(ctx context.Context, f *frame) ([]byte, error) {
	retryLater := func(reason string) ([]byte, error) {
		return json.Marshal(n.addOwnIdentityToResponse(JoinResponse{Outcome: RetryLater, Reason: reason}))
	}
	if n.cfg.RefusesJoins {
		return retryLater(n.cfg.Name + " ran alone and can't admit nodes")
	}
	if len(n.Members()) == 0 {
		return retryLater(n.cfg.Name + " is not part of a cluster itself")
	}

	encoded, err := n.callLeader(ctx, f)
	switch {
	case errors.Is(err, ErrNotLeader), errors.Is(err, errNotSent):
		return retryLater("no leader is known to " + n.cfg.Name)
	case err != nil:
		return retryLater("the leader gave no answer: " + err.Error())
	}
	return encoded, nil
}

// handleJoinAsLeader admits or rejects the sender of an encoded JoinRequest, and returns the encoded JoinResponse. It
// fails unless this node is the leader.
func (n *Node) handleJoinAsLeader(ctx context.Context, payload []byte) ([]byte, error) {
	var req JoinRequest
	if err := json.Unmarshal(payload, &req); err != nil {
		return nil, fmt.Errorf("%w: application: %w", errMalformedFrame, err)
	}

	unlock, err := n.lockMembership(ctx)
	if err != nil {
		return nil, err
	}
	defer unlock()

	// Commit an empty entry to prove that this node is still the leader. A deposed leader must not decide.
	if _, err := n.proposeBarrier(ctx); err != nil {
		return nil, err
	}

	resp, err := n.admitNode(ctx, req)
	if err != nil {
		return nil, err
	}
	resp.ClusterID = n.cfg.ClusterID
	if resp.Outcome == Admitted {
		resp.Term, resp.Index = n.raft.CurrentTerm(), n.raft.LastIndex()
		for _, m := range n.Members() {
			resp.Members = append(resp.Members, m.ID)
		}
	}
	return json.Marshal(resp)
}

// admitNode decides on a join request. If the sender is an acceptable new node, admitNode adds it as a non-voter.
func (n *Node) admitNode(ctx context.Context, req JoinRequest) (JoinResponse, error) {
	resp := n.checkJoinRequest(req)
	// The ValidateJoin callback may have its own reasons to reject a new node.
	if resp.Outcome == noConflict && n.cfg.ValidateJoin != nil {
		reason, err := n.cfg.ValidateJoin(ctx, req)
		if err != nil {
			return JoinResponse{}, err
		}
		if reason != "" {
			resp = JoinResponse{Outcome: Refused, Reason: reason}
		}
	}
	if resp.Outcome == Refused {
		n.log.Warn("node refused", "node", req.Name, "id", req.ID, "addr", req.Addr, "reason", resp.Reason)
	}
	if resp.Outcome != noConflict {
		return resp, nil
	}

	added := n.raft.AddNonvoter(raft.ServerID(req.ID), raft.ServerAddress(req.Addr), anyConfigIndex, n.cfg.Timings.RPC)
	if err := added.Error(); err != nil {
		return JoinResponse{}, n.wrapMembershipErr(err)
	}
	n.log.Info("node admitted", "node", req.Name, "id", req.ID, "addr", req.Addr)
	trySend(n.memberAdmitted)
	return JoinResponse{Outcome: Admitted}, nil
}

// noConflict means that a joining node does not conflict with any member. This outcome is internal, and is never sent
// to the node.
const noConflict JoinOutcome = ""

// checkJoinRequest compares the sender of req with the current members, and returns the response. The outcome is
// noConflict if the sender is a new node that may be added.
func (n *Node) checkJoinRequest(req JoinRequest) JoinResponse {
	if req.ClusterID != "" && req.ClusterID != n.cfg.ClusterID {
		return refuseJoin("its data directory belongs to cluster %s, this is cluster %s: "+
			"empty the directory if the node should join this one", req.ClusterID, n.cfg.ClusterID)
	}

	for _, m := range n.Members() {
		switch {
		case m.ID == req.ID:
			return n.checkJoinFromExistingID(req, m)
		case m.Addr == req.Addr && m.Self:
			return refuseJoin("address %s is in use by %s: each node needs its own (--advertise)",
				req.Addr, n.displayName(m.ID))
		case m.Addr == req.Addr:
			return refuseJoin("address %s belongs to the member %s under another node id: "+
				"if its data directory was lost, remove the old member first: %s",
				req.Addr, n.displayName(m.ID), plain.SpctlCommand("cluster remove", n.displayName(m.ID)))
		}
	}

	// A node that has a log but is not a member must have been removed.
	if req.LastIndex > 0 {
		return JoinResponse{
			Outcome: Removed, Recovered: n.wasRecoveredWithout(req),
			Reason: "to let it join again as a new node, empty its data directory",
		}
	}
	return JoinResponse{Outcome: noConflict}
}

// checkJoinFromExistingID answers a join request that uses the ID of an existing member, m.
func (n *Node) checkJoinFromExistingID(req JoinRequest, m Member) JoinResponse {
	hasEmptyLog := req.LastIndex == 0
	switch {
	case m.Addr == req.Addr && m.Voter && hasEmptyLog:
		return refuseJoin("it is a voter but has lost its Raft log: "+
			"remove it (%s), empty its data directory and let it join as a new node",
			plain.SpctlCommand("cluster remove", n.displayName(m.ID)))
	case m.Addr == req.Addr || n.addressBook.resolve(m.ID, m.Addr) == req.Addr:
		// The sender is the member itself, at its configured address or at a confirmed new one.
		return JoinResponse{Outcome: Admitted}
	case req.ClusterID == "" && hasEmptyLog:
		// The sender was cloned from the member before the member joined. It only needs an ID of its own.
		resp := refuseJoin("node id %s belongs to %s at %s", req.ID, n.displayName(m.ID), m.Addr)
		resp.MayRetryWithNewID = true
		return resp
	default:
		return refuseJoin("node id %s belongs to %s at %s: "+
			"this data directory is a copy of that node's, or its address has changed; "+
			"remove the old member first: %s",
			req.ID, n.displayName(m.ID), m.Addr, plain.SpctlCommand("cluster remove", n.displayName(m.ID)))
	}
}

func refuseJoin(format string, args ...any) JoinResponse {
	return JoinResponse{Outcome: Refused, Reason: fmt.Sprintf(format, args...)}
}

package cluster

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/syscollective/saltpeter/internal/plain"
)

// JoinRequest is a node's request to join the cluster, or to check that it is still a member. If the Returns field is
// true, the request is only a query and never changes the membership.
type JoinRequest struct {
	ID, Name  string
	Addr      string // address of the sender's node port
	ClusterID string // cluster that owns the sender's data directory; empty if none yet
	LastIndex uint64 // last index of the sender's log
	Program   []byte // the sender's Config.Program
	// Returns marks the request as a query. The receiver identifies itself and checks whether the sender's log has lost
	// entries (see [Node.Outdated]), but does not admit the sender.
	Returns bool `json:",omitempty"`

	// Instance identifies the sender's process. See [Node.Instance].
	Instance string `json:",omitempty"`
	// Where asks the receiver of a query for the address that it has for the sender (see address_change.go).
	Where bool `json:",omitempty"`
	// Settle asks the receiver to confirm and save the sender's new address. It applies only if the Where field is
	// true.
	Settle bool `json:",omitempty"`
	// Insist is set if an operator has declared that no other node uses the sender's ID.
	Insist bool `json:",omitempty"`
}

// JoinOutcome is the result of a JoinRequest.
type JoinOutcome string

// The outcomes of a JoinRequest.
const (
	// Admitted means that the node is now a member, or already was one.
	Admitted JoinOutcome = "admitted"
	// Refused means that the node was rejected for a reason that retrying will not fix.
	Refused JoinOutcome = "refused"
	// Removed means that the node is a former member, and still has the cluster's Raft log.
	Removed JoinOutcome = "removed"
	// RetryLater means that no leader could decide, so the node should retry.
	RetryLater JoinOutcome = "later"
	// Outdated means that the node's log has lost entries that it once had. See [Node.Outdated].
	Outdated JoinOutcome = "outdated"
	// Copied means that another process with the same ID responds at the member's address.
	Copied JoinOutcome = "copied"
)

// JoinResponse is the response to a JoinRequest.
type JoinResponse struct {
	Outcome   JoinOutcome
	ClusterID string // the responder's cluster; empty if it has none
	Reason    string // human-readable explanation; empty if admitted
	NewID     bool   `json:",omitempty"` // the rejected node may retry with a new ID

	// ID, Name and Instance identify the responding node and its process.
	ID, Name, Instance string `json:",omitempty"`
	// Silent is set if the responder's own address is not confirmed.
	Silent bool `json:",omitempty"`
	// Idle is the responder's Config.Idle.
	Idle bool `json:",omitempty"`

	// The following fields are set in response to JoinRequest.Where:
	//   - Place is the result of checking the sender's address.
	//   - At is the address that the responder has for the sender.
	//   - Last, LastTerm and Commit are the last index, last term and commit index of the responder's log.
	Place                  AddressStatus `json:",omitempty"`
	At                     string        `json:",omitempty"`
	Last, LastTerm, Commit uint64        `json:",omitempty"`

	// When the leader admits a node, it lists the IDs of all members in Members, with its current term and last log
	// index in Term and Index.
	Members     []string `json:",omitempty"`
	Term, Index uint64   `json:",omitempty"`
}

// joinTimeout limits one join request, including the time to forward it to the leader.
const joinTimeout = 10 * time.Second

// RequestJoin asks the cluster to admit this node. The request goes to the node at addr, which forwards it to the
// leader. A node without a Raft configuration calls RequestJoin to become a member. A node that has no contact with a
// leader calls it to find out whether it has been removed.
//
// An error means that there was no response. The error wraps keys.ErrPeer if the other node has a different cluster
// key.
func (n *Node) RequestJoin(ctx context.Context, addr string) (JoinResponse, error) {
	resp, err := n.sendJoinRequest(ctx, "", addr, JoinRequest{})
	if err == nil {
		n.saveMemberListFromLeader(resp)
	}
	return resp, err
}

// Who returns the identity and cluster of the node at addr. It has no effect on the membership.
func (n *Node) Who(ctx context.Context, addr string) (JoinResponse, error) {
	return n.sendJoinRequest(ctx, "", addr, JoinRequest{Returns: true})
}

// Instance returns a random ID that distinguishes this process from all others, including one that runs on a copy of
// the same data directory.
func (n *Node) Instance() string { return n.addrState.instance }

// Outdated checks whether this node's data directory is an old copy. The node would then vote without entries that it
// has acknowledged. Call Outdated before Run, while Raft is not yet contacting other nodes.
//
// It asks the other members whether this node's log was once longer. The first member to say yes supplies the reason.
// If that member knows of a process running on the newer directory, originalAddr is the address of that process.
//
// Both results are empty in two cases:
//   - No member says yes before ctx ends. The node may be healthy, so it is allowed to start.
//   - This node has a new, unconfirmed address. Confirming the address includes the same check (see address_change.go).
func (n *Node) Outdated(ctx context.Context) (reason, originalAddr string) {
	if !n.isOwnAddressConfirmed() {
		return "", ""
	}
	others := slices.DeleteFunc(n.Members(), func(m Member) bool { return m.Self })
	resp, _ := firstSuccessfulResponse(ctx, others, func(ctx context.Context, m Member) (JoinResponse, bool) {
		resp, err := n.sendJoinRequest(ctx, m.ID, m.Addr, JoinRequest{Returns: true})
		return resp, err == nil && resp.Outcome == Outdated
	})
	return resp.Reason, resp.At
}

// firstSuccessfulResponse calls query for all members concurrently. As soon as one call succeeds, it cancels the others
// and returns the successful result.
func firstSuccessfulResponse[T any](
	ctx context.Context, members []Member, query func(context.Context, Member) (result T, ok bool),
) (first T, found bool) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var group sync.WaitGroup
	results := make(chan T, len(members))
	for _, m := range members {
		group.Go(func() {
			if result, ok := query(ctx, m); ok {
				results <- result
				cancel()
			}
		})
	}
	group.Wait()
	close(results)
	first, found = <-results
	return first, found
}

// sendJoinRequest fills in this node's details and sends req to the node at addr. If wantID is not empty, only the node
// with that ID may respond.
func (n *Node) sendJoinRequest(ctx context.Context, wantID, addr string, req JoinRequest) (JoinResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, joinTimeout)
	defer cancel()
	conn, err := n.port.connect(ctx, connKindJoin, wantID, addr)
	if err != nil {
		return JoinResponse{}, err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	req.ID = n.cfg.ID
	req.Name = n.cfg.Name
	req.Addr = n.cfg.Advertise
	req.ClusterID = n.cfg.ClusterID
	req.Instance = n.addrState.instance
	req.LastIndex = n.raft.LastIndex()
	req.Program = n.cfg.Program
	payload, err := json.Marshal(req)
	if err != nil {
		return JoinResponse{}, fmt.Errorf("encode application: %w", err)
	}
	f := frame{typ: frameJoin, payload: payload}
	if _, err := conn.Write(f.appendTo(nil)); err != nil {
		return JoinResponse{}, fmt.Errorf("apply at %s: %w", addr, err)
	}
	respFrame, err := readFrame(bufio.NewReader(conn))
	if err != nil {
		return JoinResponse{}, fmt.Errorf("apply at %s: %w", addr, err)
	}
	body, err := decodeResponse(respFrame.payload)
	if err != nil {
		return JoinResponse{}, fmt.Errorf("apply at %s: %w", addr, err)
	}
	var resp JoinResponse
	if err := json.Unmarshal(body, &resp); err != nil {
		return JoinResponse{}, fmt.Errorf("decode verdict of %s: %w", addr, err)
	}
	return resp, nil
}

// serveJoinConn handles the single JoinRequest on conn. The handshake has already verified the sender's id.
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
	if n.cfg.Met != nil && req.ClusterID != "" && req.ClusterID != n.cfg.ClusterID {
		n.cfg.Met(req)
	}
	var encoded []byte
	if req.Returns {
		encoded, err = json.Marshal(n.handleMembershipQuery(ctx, req))
	} else {
		encoded, err = n.forwardJoinToLeader(ctx, f)
	}
	respFrame := frame{typ: frameResponse, payload: encodeResponse(encoded, err)}
	_, err = conn.Write(respFrame.appendTo(nil))
	return err
}

// handleMembershipQuery answers a JoinRequest that is only a query. It checks whether the sender's log has lost
// entries. If req.Where is set, it also checks the sender's address (see checkMemberAddress). It never adds or removes
// a member.
func (n *Node) handleMembershipQuery(ctx context.Context, req JoinRequest) JoinResponse {
	resp := n.addOwnIdentityToResponse(JoinResponse{Outcome: Admitted})
	if req.ClusterID != n.cfg.ClusterID || req.ClusterID == "" {
		return resp
	}
	knownIndex := uint64(0)
	if n.cfg.LogOf != nil {
		knownIndex = n.cfg.LogOf(req.ID)
	}
	outdated := req.LastIndex < knownIndex
	if req.Where {
		req.Settle = req.Settle && !outdated
		n.checkMemberAddress(ctx, req, &resp)
	}
	if outdated && resp.Outcome != Copied {
		resp.Outcome = Outdated
		resp.Reason = fmt.Sprintf("its log ends at entry %d, but according to %s it previously had entry %d",
			req.LastIndex, n.cfg.Name, knownIndex)
		resp.At = n.findDuplicateNodeAddr(ctx, req)
	}
	return resp
}

// addOwnIdentityToResponse returns resp after filling in the fields that describe this node.
func (n *Node) addOwnIdentityToResponse(resp JoinResponse) JoinResponse {
	resp.ClusterID = n.cfg.ClusterID
	resp.ID = n.cfg.ID
	resp.Name = n.cfg.Name
	resp.Instance = n.addrState.instance
	resp.Silent = n.addrState.raftBlockedReason() != ""
	resp.Idle = n.cfg.Idle
	return resp
}

// forwardJoinToLeader passes a join request to the leader, over at most one hop, and returns the encoded JoinResponse.
// If no leader responds, the outcome is RetryLater.
func (n *Node) forwardJoinToLeader(ctx context.Context, f *frame) ([]byte, error) {
	retryLater := func(reason string) ([]byte, error) {
		return json.Marshal(n.addOwnIdentityToResponse(JoinResponse{Outcome: RetryLater, Reason: reason}))
	}
	if n.cfg.Idle {
		return retryLater(n.cfg.Name + " ran alone and can't admit nodes")
	}
	if len(n.Members()) == 0 {
		return retryLater(n.cfg.Name + " is not part of a cluster itself")
	}
	encoded, err := n.callLeader(ctx, f, nil, nil)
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
	// The barrier proves that this node is still the leader, so that a deposed leader can't decide.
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

// admitNode validates a join request. If the sender is an acceptable new node, it is added as a non-voter.
func (n *Node) admitNode(ctx context.Context, req JoinRequest) (JoinResponse, error) {
	resp := n.checkJoinRequest(req)
	if resp.Outcome == "" && n.cfg.Vet != nil {
		reason, err := n.cfg.Vet(ctx, req)
		if err != nil {
			return JoinResponse{}, err
		}
		if reason != "" {
			resp = JoinResponse{Outcome: Refused, Reason: reason}
		}
	}
	if resp.Outcome == "" {
		err := n.raft.AddNonvoter(raft.ServerID(req.ID), raft.ServerAddress(req.Addr), 0, n.cfg.Timings.RPC).Error()
		if err != nil {
			return JoinResponse{}, n.wrapMembershipErr(err)
		}
		n.log.Info("node admitted", "node", req.Name, "id", req.ID, "addr", req.Addr)
		trySend(n.memberAdmitted)
		return JoinResponse{Outcome: Admitted}, nil
	}
	if resp.Outcome == Refused {
		n.log.Warn("node refused", "node", req.Name, "id", req.ID, "addr", req.Addr, "reason", resp.Reason)
	}
	return resp, nil
}

// checkJoinRequest compares the sender of req with the current members, and returns the response. An empty Outcome
// means that the sender is a new node without conflicts.
func (n *Node) checkJoinRequest(req JoinRequest) JoinResponse {
	reject := func(format string, args ...any) JoinResponse {
		return JoinResponse{Outcome: Refused, Reason: fmt.Sprintf(format, args...)}
	}
	if req.ClusterID != "" && req.ClusterID != n.cfg.ClusterID {
		return reject("its data directory belongs to cluster %s, this is cluster %s: "+
			"empty the directory if the node should join this one", req.ClusterID, n.cfg.ClusterID)
	}
	for _, m := range n.Members() {
		switch {
		case m.ID == req.ID && m.Addr == req.Addr && m.Voter && req.LastIndex == 0:
			return reject("it is a voter but has lost its Raft log: "+
				"remove it (%s), empty its data directory and let it join as a new node", n.displayName(m.ID))
		case m.ID == req.ID && (m.Addr == req.Addr || n.addressBook.resolve(m.ID, m.Addr) == req.Addr):
			// The member is at its configured address, or at a confirmed new one.
			return JoinResponse{Outcome: Admitted}
		case m.ID == req.ID && req.ClusterID == "" && req.LastIndex == 0:
			resp := reject("node id %s belongs to %s at %s", req.ID, n.displayName(m.ID), m.Addr)
			// The node was cloned from another node before that one had joined.
			resp.NewID = true
			return resp
		case m.ID == req.ID:
			return reject("node id %s belongs to %s at %s: "+
				"this data directory is a copy of that node's, or its address has changed; "+
				"remove the old member first: %s",
				req.ID, n.displayName(m.ID), m.Addr, plain.SpctlCommand("cluster remove", n.displayName(m.ID)))
		case m.Addr == req.Addr && m.Self:
			return reject("address %s is in use by %s: each node needs its own (--advertise)",
				req.Addr, n.displayName(m.ID))
		case m.Addr == req.Addr:
			return reject("address %s belongs to the member %s under another node id: if its data directory was lost, "+
				"remove the old member first: %s",
				req.Addr, n.displayName(m.ID), plain.SpctlCommand("cluster remove", n.displayName(m.ID)))
		}
	}
	if req.LastIndex > 0 {
		return JoinResponse{Outcome: Removed, Reason: "to let it join again as a new node, empty its data directory"}
	}
	return JoinResponse{}
}

// displayName returns the human-readable name of a member, or its ID if the name is unknown.
func (n *Node) displayName(id string) string {
	if n.cfg.NameOf != nil {
		if name := n.cfg.NameOf(id); name != "" {
			return name
		}
	}
	return id
}

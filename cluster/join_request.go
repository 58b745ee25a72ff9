package cluster

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// A node sends a JoinRequest over a special kind of connection that does not require membership. The request has two
// uses. Normally it asks the leader to admit the sender to the cluster. As a query, it only asks the receiver who it
// is, and what it knows about the sender. This file has the sending side, and admission.go has the receiving side.
//
// Error messages call the request an application, and the response a verdict.

// JoinRequest asks a member to admit the sender to the cluster.
//
// If the IsQuery field is set, the request is only a query: the member identifies itself and checks the sender's log. A
// query can also ask the member to check the sender's address (the CheckAddress field) and to save it (the SaveAddress
// field).
type JoinRequest struct {
	ID, Name    string
	Addr        string // host:port at which other nodes reach the sender
	ClusterID   string // cluster that owns the sender's data directory; empty if none yet
	LastIndex   uint64 // last index of the sender's log
	LastTerm    uint64 `json:",omitempty"` // the term of that entry
	VersionInfo []byte `json:"Program"`    // the sender's Config.VersionInfo
	// IsQuery marks the request as a query. The receiver identifies itself and checks whether the sender's log has lost
	// entries (see [Node.CheckOutdated]), but does not admit the sender.
	IsQuery bool `json:"Returns,omitempty"`

	// Instance identifies the sender's process. See [Node.InstanceID].
	Instance string `json:",omitempty"`
	// CheckAddress asks the receiver of a query to check whether the sender has moved or is a copy of a running member
	// (see address_change.go).
	CheckAddress bool `json:"Where,omitempty"`
	// SaveAddress asks the receiver to save the sender's new address if the check succeeds. It requires the
	// CheckAddress field.
	SaveAddress bool `json:"Settle,omitempty"`
	// ForceAddress is set if an operator has declared that no other node uses the sender's ID.
	ForceAddress bool `json:"Insist,omitempty"`
}

// JoinOutcome is the result of a JoinRequest.
type JoinOutcome string

// The outcomes of a JoinRequest.
const (
	// Admitted means that the sender of a join request is now a member, or already was one.
	Admitted JoinOutcome = "admitted"
	// Refused means that a join request was rejected for a reason that retrying will not fix.
	Refused JoinOutcome = "refused"
	// Removed means that the sender of a join request was removed from the cluster, but still has its old Raft log.
	Removed JoinOutcome = "removed"
	// RetryLater means that no leader was available to decide on a join request. The sender should try again.
	RetryLater JoinOutcome = "later"
	// Outdated means that the sender of a join request has lost log entries that it once had. See [Node.CheckOutdated].
	Outdated JoinOutcome = "outdated"
	// Copied means that another process is already running with the same node ID as the sender of a join request.
	Copied JoinOutcome = "copied"
)

// JoinResponse is the response to a JoinRequest.
type JoinResponse struct {
	Outcome           JoinOutcome
	ClusterID         string // the responder's cluster; empty if it has none
	Reason            string // human-readable explanation; empty if admitted
	MayRetryWithNewID bool   `json:"NewID,omitempty"` // the rejected node may retry with a new ID

	// ID, Name and Instance identify the responding node and its process.
	ID, Name, Instance string `json:",omitempty"`
	// RaftBlocked is set if the responder has blocked its Raft traffic, because its own address is not confirmed.
	RaftBlocked bool `json:"Silent,omitempty"`
	// RefusesJoins is set if the responder runs alone and admits no members (see Config.RefusesJoins).
	RefusesJoins bool `json:"Idle,omitempty"`

	// The next five fields answer a request for an address check (JoinRequest.CheckAddress).

	// AddressStatus is the result of checking the sender's address. It is empty if the address was not approved.
	AddressStatus AddressStatus `json:"Place,omitempty"`
	// KnownAddr is the address that the responder has for the sender. If the outcome is CheckOutdated, it is the
	// address of another process with the sender's ID, if there is one.
	KnownAddr string `json:"At,omitempty"`
	// Last, LastTerm and Commit are the last index, last term and commit index of the responder's log.
	Last, LastTerm, Commit uint64 `json:",omitempty"`

	// Members lists the IDs of all members. It is set when the leader admits a node, and in the answer to a query.
	Members []string `json:",omitempty"`
	// Term and Index are the leader's current term and last log index at the time when it listed Members.
	Term, Index uint64 `json:",omitempty"`
	// Leader is the ID of the leader with which the responder to a query is in contact, if any.
	Leader string `json:",omitempty"`
	// HadLeader is set if the responder to a query has had a leader within maxRestartTime.
	HadLeader bool `json:",omitempty"`
	// Recovered is set if the responder's cluster was recovered without the sender (see [Recover]).
	Recovered bool `json:",omitempty"`
}

// approvesAddress reports whether r, the response to an address check, approves the sender's address.
func (r JoinResponse) approvesAddress() bool { return r.AddressStatus != "" }

// joinTimeout limits one join request, including the time to forward it to the leader.
const joinTimeout = 10 * time.Second

// RequestJoin asks the cluster to admit this node. The request goes to the node at addr, which forwards it to the
// leader. A member that has lost contact with the leader can also call RequestJoin, to find out whether it has been
// removed.
//
// An error means that there was no response. The error wraps keys.ErrPeer if the other node has a different cluster
// key.
func (n *Node) RequestJoin(ctx context.Context, addr string) (JoinResponse, error) {
	resp, err := n.sendJoinRequest(ctx, anyNodeID, addr, JoinRequest{})
	if err == nil {
		n.saveMemberListFromLeader(resp)
	}
	if resp.Recovered && n.hadLeaderLately() {
		resp.Outcome = Refused // not for good, while this node's own majority may return
		resp.Reason = "it was recovered without this node"
	}
	return resp, err
}

// Identify returns the identity and cluster of the node at addr. It has no effect on the membership.
func (n *Node) Identify(ctx context.Context, addr string) (JoinResponse, error) {
	query := JoinRequest{IsQuery: true}
	return n.sendJoinRequest(ctx, anyNodeID, addr, query)
}

// CheckOutdated returns the reason and address from [Node.CheckRejoin] if the outcome is CheckOutdated, and otherwise
// "".
func (n *Node) CheckOutdated(ctx context.Context) (reason, originalAddr string) {
	if resp := n.CheckRejoin(ctx); resp.Outcome == Outdated {
		return resp.Reason, resp.KnownAddr
	}
	return "", ""
}

// CheckRejoin asks the other members whether this node must stay out. Call it before Run. It returns an objection that
// arrives before ctx ends, or else the zero value:
//
//   - The outcome CheckOutdated means that the data directory is an old copy, which has lost acknowledged entries.
//   - Recovered means that a member was recovered without this node. A node of a running majority ignores that,
//     because the recovery may have been the mistake.
func (n *Node) CheckRejoin(ctx context.Context) JoinResponse {
	// A node at a new address gets the same check when it asks the voters to confirm that address.
	if !n.isOwnAddressConfirmed() {
		return JoinResponse{}
	}

	var recovered atomic.Pointer[JoinResponse]
	var running atomic.Int32
	others := slices.DeleteFunc(n.Members(), func(m Member) bool { return m.Self })
	ask := func(ctx context.Context, m Member) (resp JoinResponse, isOutdated bool) {
		resp, _ = n.sendJoinRequest(ctx, m.ID, m.Addr, JoinRequest{IsQuery: true}) // silence is no objection
		if resp.Recovered {
			recovered.Store(&resp)
		} else if resp.HadLeader && m.Voter {
			running.Add(1)
		}
		return resp, resp.Outcome == Outdated
	}
	resp, isOutdated := firstSuccessfulResponse(ctx, others, ask)
	completesMajority := 2*(int(running.Load())+1) > len(n.otherVoters())+1
	if !isOutdated && recovered.Load() != nil && !completesMajority {
		return *recovered.Load()
	}
	return resp
}

// IsFork reports whether the answer to [Node.Identify] comes from a part of this cluster that has a leader of its own.
func (n *Node) IsFork(resp JoinResponse) bool {
	leader := n.leaderInContact()
	hasTwoLeaders := resp.ClusterID == n.cfg.ClusterID && leader != "" && resp.Leader != "" && resp.Leader != leader
	return hasTwoLeaders && (n.addrInRaftConfig(resp.Leader) == "" || !slices.Contains(resp.Members, leader))
}

// maxRestartTime is how long a majority still counts as running while one of its nodes restarts.
const maxRestartTime = 5 * time.Minute

func (n *Node) hadLeaderLately() bool {
	age, known := n.LeaderContact()
	return known && age < maxRestartTime
}

func (n *Node) leaderInContact() string {
	if age, known := n.LeaderContact(); !known || age > n.identifyNodeTimeout() {
		return ""
	}
	return n.LeaderID()
}

// wasRecoveredWithout reports whether the sender is no member, and its log ends before a recovery in this node's log.
func (n *Node) wasRecoveredWithout(req JoinRequest) bool {
	return req.LastTerm > 0 && n.lastLogTerm() > req.LastTerm+recoveryTermIncrement/2 &&
		n.addrInRaftConfig(req.ID) == ""
}

// sendJoinRequest fills in this node's details and sends req to the node at addr. If wantID is not empty, only the node
// with that ID may respond.
func (n *Node) sendJoinRequest(ctx context.Context, wantID, addr string, req JoinRequest) (JoinResponse, error) {
	req.ID = n.cfg.ID
	req.Name = n.cfg.Name
	req.Addr = n.cfg.Advertise
	req.ClusterID = n.cfg.ClusterID
	req.Instance = n.addrState.instance
	req.LastIndex = n.raft.LastIndex()
	req.LastTerm = n.lastLogTerm()
	req.VersionInfo = n.cfg.VersionInfo
	return n.port.sendJoinRequest(ctx, wantID, addr, req)
}

func (p *peerPortMux) sendJoinRequest(ctx context.Context, wantID, addr string, req JoinRequest) (JoinResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, joinTimeout)
	defer cancel()
	conn, err := p.connect(ctx, connKindJoin, wantID, addr)
	if err != nil {
		return JoinResponse{}, err
	}
	defer conn.Close()
	// If ctx ends, close the connection to interrupt the write or read below.
	stop := context.AfterFunc(ctx, func() { conn.Close() })
	defer stop()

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
	first, found = <-results // found is false if no call succeeded
	return first, found
}

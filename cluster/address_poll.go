package cluster

import (
	"context"
	"maps"
	"slices"
	"sync"
)

// A node that starts at a new address may be a copy of a member that is still running. Before it takes part in Raft, it
// polls the other voters. Each voter dials the node's old and new address, and then approves the new one or objects.
// This file sends the poll and evaluates the responses. See address_change.go for the rules.

// addressApprovalPoll holds the other voters' responses to a check of this node's address.
type addressApprovalPoll struct {
	responses map[string]JoinResponse // by voter ID
	voters    int                     // number of voters, including this node
}

// addressPollMode says whether the other Raft voters should only check this node's address, or also save it.
type addressPollMode int

const (
	// pollCheckOnly asks each voter whether it approves this node's address.
	pollCheckOnly addressPollMode = iota
	// pollCheckAndSave asks each voter to check this node's new address, and to save it if the voter approves.
	pollCheckAndSave
)

// pollVotersAboutAddress asks all other voters to check this node's address, and collects their responses.
func (n *Node) pollVotersAboutAddress(ctx context.Context, mode addressPollMode) addressApprovalPoll {
	// The voters may have moved too, so get the other addresses at which they may be found. Do this before starting the
	// timeout, because DNS lookups can be slow.
	var extraAddrs []string
	if n.cfg.AlternateAddresses != nil {
		extraAddrs = n.cfg.AlternateAddresses()
	}

	// Leave enough time for three dials: this node dials a voter, which dials this node's old and new address.
	ctx, cancel := context.WithTimeout(ctx, 3*n.identifyNodeTimeout())
	defer cancel()

	others := n.otherVoters()
	poll := addressApprovalPoll{responses: map[string]JoinResponse{}, voters: len(others) + 1}
	var group sync.WaitGroup
	var mu sync.Mutex // guards poll.responses
	startQuery := func(wantID, addr string) {
		group.Go(func() {
			resp, ok := n.requestAddressCheck(ctx, wantID, addr, mode)
			if !ok {
				return
			}
			mu.Lock()
			defer mu.Unlock()
			poll.recordResponse(wantID, resp)
			if poll.allApprove(others) {
				cancel() // the remaining queries are no longer needed
			}
		})
	}
	n.queryEachAddress(others, extraAddrs, startQuery)
	group.Wait()

	// An extra address may have led to a node that is not a voter.
	maps.DeleteFunc(poll.responses, func(id string, _ JoinResponse) bool {
		isVoter := slices.ContainsFunc(others, func(m Member) bool { return m.ID == id })
		return !isVoter
	})
	return poll
}

// queryEachAddress calls startQuery for each voter's known address, and then for the extra addresses. For an extra
// address, it passes anyNodeID as the expected node ID.
func (n *Node) queryEachAddress(voters []Member, extraAddrs []string, startQuery func(wantID, addr string)) {
	var doneAddrs []string // addresses that need no further query
	for _, m := range voters {
		startQuery(m.ID, m.Addr)
		// That query accepts only m. If this node has moved, the voters may have swapped addresses, so m.Addr may need
		// a second query that accepts any node.
		hasMoved := !n.isOwnAddressConfirmed()
		if !hasMoved {
			doneAddrs = append(doneAddrs, m.Addr)
		}
	}
	for _, addr := range extraAddrs {
		if !slices.Contains(doneAddrs, addr) && addr != n.cfg.Advertise {
			startQuery(anyNodeID, addr)
			doneAddrs = append(doneAddrs, addr)
		}
	}
}

// requestAddressCheck asks the peer at addr to check this node's address. The peer must have the ID wantID; pass
// anyNodeID to accept any peer. The ok result is true only if the response came from another process in the same
// cluster.
func (n *Node) requestAddressCheck(
	ctx context.Context, wantID, addr string, mode addressPollMode,
) (resp JoinResponse, ok bool) {
	resp, err := n.sendJoinRequest(ctx, wantID, addr, JoinRequest{
		IsQuery:      true,                      // only a query, not a request to join
		CheckAddress: true,                      // check the sender's address
		SaveAddress:  mode == pollCheckAndSave,  // save the sender's new address
		ForceAddress: n.addrState.forced.Load(), // an operator has forced the move
	})
	isThisProcess := resp.Instance == n.addrState.instance // addr may lead back to this node
	return resp, err == nil && resp.ClusterID == n.cfg.ClusterID && !isThisProcess
}

// recordResponse stores a node's response to the poll. wantID is the ID of the queried node, or anyNodeID.
//
// A voter may respond more than once, from different addresses. Once the voter has approved, its later responses are
// ignored.
func (p addressApprovalPoll) recordResponse(wantID string, resp JoinResponse) {
	responderID := wantID
	if wantID == anyNodeID {
		responderID = resp.ID
	}
	if !p.responses[responderID].approvesAddress() {
		p.responses[responderID] = resp
	}
}

// countApprovals returns the number of other voters that approve this node's address.
func (p addressApprovalPoll) countApprovals() int {
	count := 0
	for _, resp := range p.responses {
		if resp.approvesAddress() {
			count++
		}
	}
	return count
}

// allApprove reports whether all of the given members have approved this node's address.
func (p addressApprovalPoll) allApprove(members []Member) bool {
	for _, m := range members {
		if !p.responses[m.ID].approvesAddress() {
			return false
		}
	}
	return true
}

// requiredApprovals returns how many other voters must approve this node's new address. The forced argument is true if
// an operator has promised that no duplicate of this node is running.
func (p addressApprovalPoll) requiredApprovals(forced bool) int {
	quorum := p.voters/2 + 1
	if forced {
		// A simple majority is enough, and this node is part of it.
		return quorum - 1
	}
	// A copy of this node may still run at the old address. The voters that don't approve must be too few to form a
	// majority with that copy. In a cluster of three, both other voters must therefore approve.
	return p.voters - quorum + 1
}

// rejectionReason returns the reason why a voter rejected this node, or "" if no voter did. A voter rejects a node
// whose data directory is a duplicate or out of date.
func (p addressApprovalPoll) rejectionReason() string {
	// Sort the voters, so that the result is stable if several of them object.
	for _, id := range slices.Sorted(maps.Keys(p.responses)) {
		switch resp := p.responses[id]; resp.Outcome {
		case Copied:
			return resp.Reason
		case Outdated:
			return "this data directory is an older copy: " + resp.Reason
		}
	}
	return ""
}

// findCommitLostByMajority checks whether the last committed log entry has been lost. It returns the highest commit
// index that any voter reported, and true if a majority of the voters no longer have that entry. This happens when
// voters are running on old copies of their data.
func (p addressApprovalPoll) findCommitLostByMajority(ownLastIndex uint64) (commitIndex uint64, missing bool) {
	for _, resp := range p.responses {
		commitIndex = max(commitIndex, resp.Commit)
	}

	// Assume that a voter has the entry if it did not respond.
	unresponsiveVoters := p.voters - 1 - len(p.responses)
	logsWithEntry := unresponsiveVoters
	if ownLastIndex >= commitIndex {
		logsWithEntry++
	}
	for _, resp := range p.responses {
		if resp.Last >= commitIndex {
			logsWithEntry++
		}
	}
	quorum := p.voters/2 + 1
	return commitIndex, logsWithEntry < quorum
}

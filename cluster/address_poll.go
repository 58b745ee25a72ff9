package cluster

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
)

// addressApprovalPoll holds the other voters' responses to a check of this node's address.
type addressApprovalPoll struct {
	responses map[string]JoinResponse // by voter ID
	voters    int                     // number of voters, including this node
}

// pollVotersAboutAddress asks all other voters to check this node's address. It looks for the voters at their known
// addresses, and at the additional addresses that Config.Elsewhere returns. If confirm is true, the voters also save
// this node's new address.
func (n *Node) pollVotersAboutAddress(ctx context.Context, confirm bool) addressApprovalPoll {
	// Get these addresses first, so that slow DNS lookups don't use up the timeout for the queries.
	var extraAddrs []string
	if n.cfg.Elsewhere != nil {
		extraAddrs = n.cfg.Elsewhere()
	}
	ctx, cancel := context.WithTimeout(ctx, 3*n.identifyNodeTimeout())
	defer cancel()
	others := n.otherVoters()
	poll := addressApprovalPoll{responses: map[string]JoinResponse{}, voters: len(others) + 1}
	var group sync.WaitGroup
	var mu sync.Mutex // guards poll.responses
	query := func(id, addr string) {
		group.Go(func() {
			resp, err := n.sendJoinRequest(ctx, id, addr, JoinRequest{
				Returns: true, Where: true, Settle: confirm, Insist: n.addrState.forced.Load(),
			})
			if err != nil || resp.ClusterID != n.cfg.ClusterID || resp.Instance == n.addrState.instance {
				return
			}
			id = cmp.Or(id, resp.ID)
			mu.Lock()
			defer mu.Unlock()
			if previous, known := poll.responses[id]; !known || previous.Place == "" {
				poll.responses[id] = resp
			}
			// Stop waiting for addresses that their nodes have left.
			if poll.allApprove(others) {
				cancel()
			}
		})
	}
	var queried []string
	for _, m := range others {
		query(m.ID, m.Addr)
		// If this node has moved, the others may have too, even to each other's addresses. In that case, allow the
		// address to be queried again below without an ID.
		if n.isOwnAddressConfirmed() {
			queried = append(queried, m.Addr)
		}
	}
	for _, addr := range extraAddrs {
		if !slices.Contains(queried, addr) && addr != n.cfg.Advertise {
			query("", addr)
			queried = append(queried, addr)
		}
	}
	group.Wait()
	maps.DeleteFunc(poll.responses, func(id string, _ JoinResponse) bool {
		return !slices.ContainsFunc(others, func(m Member) bool { return m.ID == id })
	})
	return poll
}

// countApprovals returns the number of voters that have confirmed this node's address or are willing to.
func (p addressApprovalPoll) countApprovals() int {
	count := 0
	for _, resp := range p.responses {
		if resp.Place != "" {
			count++
		}
	}
	return count
}

// allApprove reports whether all of the given members have approved this node's address.
func (p addressApprovalPoll) allApprove(others []Member) bool {
	return !slices.ContainsFunc(others, func(m Member) bool { return p.responses[m.ID].Place == "" })
}

// requiredApprovals returns how many other voters must approve this node's new address.
//
// A copy of this node may still be running at the old address. The approvals must leave that copy too few voters for a
// majority. In a cluster of three, this takes both other voters. If an operator forces the change, a simple majority
// including this node is enough.
func (p addressApprovalPoll) requiredApprovals(forced bool) int {
	quorum := p.voters/2 + 1
	if forced {
		return quorum - 1
	}
	return p.voters - quorum + 1
}

// rejectionReason returns a voter's objection to this node, or "" if there is none. A voter objects if this node's data
// directory is a duplicate or out of date. If several voters object, the lowest voter ID wins.
func (p addressApprovalPoll) rejectionReason() string {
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

// findCommitLostByMajority checks whether voters have lost a committed entry, which means that their data directories
// are old copies.
//
// commitIndex is the highest commit index that any voter reported. A majority of the voters should have that entry, and
// missing is true if fewer do. Unresponsive voters are assumed to have it.
func (p addressApprovalPoll) findCommitLostByMajority(ownLastIndex uint64) (commitIndex uint64, missing bool) {
	for _, resp := range p.responses {
		commitIndex = max(commitIndex, resp.Commit)
	}
	logsWithEntry := p.voters - 1 - len(p.responses)
	if ownLastIndex >= commitIndex {
		logsWithEntry++
	}
	for _, resp := range p.responses {
		if resp.Last >= commitIndex || resp.Instance == "" { // older versions don't report their last index
			logsWithEntry++
		}
	}
	return commitIndex, logsWithEntry < p.voters/2+1
}

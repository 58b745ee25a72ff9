package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/syscollective/saltpeter/internal/sleep"
)

// This file distinguishes a member that has moved to a new address from a copy of its data directory. A copy has the
// member's ID, log and key, but can't have its address. So the real member is the process that the other nodes reach at
// the member's address. These rules enforce that:
//
//   - A copy never receives a vote request, because the other nodes dial the member's address. It also sends none,
//     because a node requests votes only after another node has connected to it by its ID.
//   - A node whose address differs from the Raft configuration has either moved or is a copy. It is silent, meaning
//     that its Raft traffic is blocked, until enough voters confirm the new address that the rest could not form a
//     majority with a node at the old address.
//   - A node confirms a new address only if the member does not respond at the old one.
//
// Moved nodes can therefore find each other, even if all of them move at once. If too few voters respond, an operator
// must confirm the move.

const (
	// addressCheckInterval is how often a node rechecks its own address. The checks repeat only while Raft traffic is
	// blocked or no leader is known.
	addressCheckInterval = time.Second
	// electionTimeoutsToIdentify is the timeout for asking another node for its identity, as a multiple of the election
	// timeout.
	electionTimeoutsToIdentify = 3
)

// errAddressUnconfirmed means that this node blocks Raft connections, in both directions, until its address is
// confirmed.
var errAddressUnconfirmed = errors.New("this node's address is not confirmed")

// errNotReachedByPeer means that this node may not request votes yet, because no other node has connected to it.
var errNotReachedByPeer = errors.New("no other node has reached this one at its address")

// AddressStatus is the result of one node's check of another member's address. It is empty if the check failed.
type AddressStatus string

// The results of an address check.
const (
	// AddressKnown means that the member still responds at its known address.
	AddressKnown AddressStatus = "known"
	// AddressFree means that the member responds only at its new address. The move can be confirmed.
	AddressFree AddressStatus = "free"
	// AddressConfirmed means that the checking node has confirmed and saved the member's new address.
	AddressConfirmed AddressStatus = "taken"
)

// ownAddressState tracks whether the other members recognize this node at its current address.
type ownAddressState struct {
	instance string      // random ID of this process; see Node.Instance
	reached  atomic.Bool // another member has connected to this node by its ID
	forced   atomic.Bool // an operator has declared that no other node uses this ID

	checkLock chan struct{} // held during an address check

	mu     sync.Mutex // guards reason
	reason string     // why Raft traffic is blocked; empty if it is not
}

// raftBlockedReason returns why this node's Raft traffic is blocked, or "" if it is allowed.
func (s *ownAddressState) raftBlockedReason() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.reason
}

// setRaftBlockedReason blocks Raft traffic for the given reason, or unblocks it if the reason is empty. It reports
// whether the reason has changed.
func (s *ownAddressState) setRaftBlockedReason(reason string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	changed := s.reason != reason
	s.reason = reason
	return changed
}

// addrInRaftConfig returns the address of member id in the Raft configuration, or "" if id is not a member.
func (n *Node) addrInRaftConfig(id string) string {
	for _, s := range n.raft.GetConfiguration().Configuration().Servers {
		if string(s.ID) == id {
			return string(s.Address)
		}
	}
	return ""
}

// isOwnAddressConfirmed reports whether this node may use its advertised address. That is true in these cases:
//   - The address matches the Raft configuration.
//   - The address is new, and the other voters have approved it.
//   - There are no other voters to ask.
//   - This node is not in the Raft configuration.
func (n *Node) isOwnAddressConfirmed() bool {
	addr := n.addrInRaftConfig(n.cfg.ID)
	return addr == "" || len(n.otherVoters()) == 0 || n.addressBook.resolve(n.cfg.ID, addr) == n.cfg.Advertise
}

// blockRaftIfAddressChanged blocks Raft traffic at startup if this node is at a new address that is not confirmed yet.
func (n *Node) blockRaftIfAddressChanged() {
	if !n.isOwnAddressConfirmed() {
		n.addrState.setRaftBlockedReason(n.describeAddressChange("checking with the other nodes"))
	}
}

func (n *Node) describeAddressChange(detail string) string {
	return fmt.Sprintf("this node was at %s and is at %s now: it has moved, or its data directory is a copy; %s",
		n.addrInRaftConfig(n.cfg.ID), n.cfg.Advertise, detail)
}

// watchOwnAddress checks this node's address with the other voters: once at startup, and then periodically while Raft
// traffic is blocked or no leader is known.
func (n *Node) watchOwnAddress(ctx context.Context) {
	for {
		if err := n.addressBook.pruneExpiredOverrides(); err != nil {
			n.log.Warn("address book", "err", err)
		}
		n.checkOwnAddress(ctx)
		for {
			if !sleep.For(ctx, addressCheckInterval+rand.N(addressCheckInterval/4)) {
				return
			}
			if n.addrState.raftBlockedReason() != "" || n.LeaderID() == "" {
				break
			}
		}
	}
}

// Insist forces a change of this node's address, by asking for confirmation again with fewer approvals required. An
// operator must first have declared that no other node uses this node's ID. Insist returns the reason why Raft traffic
// is still blocked, or "" on success.
func (n *Node) Insist(ctx context.Context) (reason string) {
	n.addrState.forced.Store(true)
	n.checkOwnAddress(ctx)
	return n.addrState.raftBlockedReason()
}

// addressApprovalPoll holds the other voters' responses to a check of this node's address.
type addressApprovalPoll struct {
	responses map[string]JoinResponse // by voter ID
	voters    int                     // number of voters, including this node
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

// checkOwnAddress polls the other voters about this node's address, and requests confirmation of a new address if
// enough of them approve. It then blocks or unblocks Raft traffic accordingly.
func (n *Node) checkOwnAddress(ctx context.Context) {
	select {
	case n.addrState.checkLock <- struct{}{}:
		defer func() { <-n.addrState.checkLock }()
	case <-ctx.Done():
		return
	}
	if len(n.otherVoters()) == 0 || n.addrInRaftConfig(n.cfg.ID) == "" {
		n.addrState.setRaftBlockedReason("")
		return
	}
	confirmed := n.isOwnAddressConfirmed()
	moved := false
	poll := n.pollVotersAboutAddress(ctx, false)
	for _, resp := range poll.responses {
		switch {
		case resp.Place == AddressKnown && resp.At == n.addrInRaftConfig(n.cfg.ID):
			// The voter reached this process at the configured address, and only one process can respond there.
			confirmed = true
		case resp.Instance == "" && n.addrState.reached.Load():
			// Older versions dial only the configured address, so that is where this node was reached.
			confirmed = true
		case resp.Place == AddressFree:
			moved = true
			// Unless this node's log is ahead, the voter has the more recent address for this node.
			confirmed = confirmed && n.isLogAheadOf(resp)
		}
	}
	reason := poll.rejectionReason()
	if reason == "" && !confirmed {
		reason = n.unconfirmedAddressReason(poll)
	}
	if reason == "" && (moved || !n.isOwnAddressConfirmed()) {
		reason = n.confirmOwnAddress(ctx, confirmed)
	}
	if ctx.Err() == nil && n.addrState.setRaftBlockedReason(reason) {
		if reason != "" {
			n.log.Warn("raft is paused until this node's address is confirmed", "reason", reason)
		} else {
			n.log.Info("address confirmed", "addr", n.cfg.Advertise)
		}
	}
}

// unconfirmedAddressReason explains why the voters' responses do not confirm this node's new address. It returns "" if
// they do.
func (n *Node) unconfirmedAddressReason(poll addressApprovalPoll) string {
	if commitIndex, missing := poll.findCommitLostByMajority(n.raft.LastIndex()); missing &&
		!n.addrState.forced.Load() {
		return n.describeAddressChange(fmt.Sprintf("entry %d is missing on too many of the nodes that answer: "+
			"some of their data directories are older copies", commitIndex))
	}
	if poll.countApprovals() >= poll.requiredApprovals(n.addrState.forced.Load()) {
		return ""
	}
	var problems []string
	for _, m := range n.otherVoters() {
		resp, ok := poll.responses[m.ID]
		switch {
		case !ok:
			problems = append(problems, n.displayName(m.ID)+" does not answer")
		case resp.Instance == "":
			problems = append(problems, n.displayName(m.ID)+" runs an older version, which can't confirm it")
		case resp.Place == "":
			problems = append(problems, resp.Reason)
		}
	}
	return n.describeAddressChange(
		strings.Join(problems, ", ") + ". If no other node runs with this directory: spctl cluster moved")
}

// confirmOwnAddress asks the other voters to save this node's new address, and then saves it locally. It returns the
// reason for a failure, or "" on success.
//
// A copy of this node may have contacted the voters since the caller polled them. So their responses are checked again,
// and any objection is a failure. The approvals are also recounted, unless alreadyConfirmed is set.
func (n *Node) confirmOwnAddress(ctx context.Context, alreadyConfirmed bool) (reason string) {
	poll := n.pollVotersAboutAddress(ctx, true)
	if reason := poll.rejectionReason(); reason != "" {
		return reason
	}
	if !alreadyConfirmed && poll.countApprovals() < poll.requiredApprovals(n.addrState.forced.Load()) {
		return n.unconfirmedAddressReason(poll)
	}
	if err := n.addressBook.saveAddressOverride(n.cfg.ID, n.cfg.Advertise); err != nil {
		return err.Error()
	}
	return ""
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

// identifyNodeTimeout returns how long to wait for a node to identify itself.
func (n *Node) identifyNodeTimeout() time.Duration {
	return electionTimeoutsToIdentify * n.cfg.Timings.Election
}

// isLogAheadOf reports whether this node has a newer log than the sender of resp. If so, this node's Raft configuration
// is at least as recent as the sender's.
func (n *Node) isLogAheadOf(resp JoinResponse) bool {
	term := n.lastLogTerm()
	return term > resp.LastTerm || (term == resp.LastTerm && n.raft.LastIndex() > resp.Last)
}

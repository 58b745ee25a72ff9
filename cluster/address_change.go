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
	// addressCheckInterval is how often a node checks its own address while its Raft traffic is blocked or it knows of
	// no leader.
	addressCheckInterval = time.Second
	// electionTimeoutsToIdentify is how long another node may take to report its identity, in election timeouts.
	electionTimeoutsToIdentify = 3
)

// errAddressUnconfirmed is the error for Raft connections from or to a node whose address is not confirmed.
var errAddressUnconfirmed = errors.New("this node's address is not confirmed")

// errNotReachedByPeer is the error for this node's vote requests until another node has connected to this one.
var errNotReachedByPeer = errors.New("no other node has reached this one at its address")

// AddressStatus is the result of one node's check of another member's address. It is empty if the check failed.
type AddressStatus string

// The results of an address check.
const (
	// AddressKnown means that the member responds at the address that the checking node already has for it.
	AddressKnown AddressStatus = "known"
	// AddressFree means that the member responds at its new address and not at the old one, so the move can be
	// confirmed.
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

// isOwnAddressConfirmed reports whether this node's advertised address is confirmed. It is if it matches the Raft
// configuration, or if it is a new address that the other voters have approved. The result is also true if this node is
// not in the configuration, or has no other voters to ask.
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

// Insist forces an address change: it retries the confirmation of this node's new address, and requires fewer voters
// than usual. Call it only when an operator has declared that no other node uses this node's ID. It returns "" on
// success, and otherwise the reason why Raft traffic is still blocked.
func (n *Node) Insist(ctx context.Context) (reason string) {
	n.addrState.forced.Store(true)
	n.checkOwnAddress(ctx)
	return n.addrState.raftBlockedReason()
}

// addressApprovalPoll holds the other voters' answers to the question of whether they accept this node's address.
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
// Normally, so many must approve that the rest can't form a majority with a process that may still run at the old
// address. For example, both of the other voters must approve in a cluster of three. If an operator forces the change,
// a simple majority including this node is enough.
func (p addressApprovalPoll) requiredApprovals(forced bool) int {
	quorum := p.voters/2 + 1
	if forced {
		return quorum - 1
	}
	return p.voters - quorum + 1
}

// rejectionReason returns why a voter considers this node's data directory a duplicate or out of date, or "" if no
// voter does. If several voters object, the one with the lowest ID is quoted.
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

// findUnderreplicatedCommit returns the highest commit index that any voter reported. The result missing is true if
// fewer than a majority of the voters have that entry in their logs. A majority once stored every committed entry, so
// some data directories must then be older copies. Voters that did not respond are assumed to have the entry.
func (p addressApprovalPoll) findUnderreplicatedCommit(ownLastIndex uint64) (commitIndex uint64, missing bool) {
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
	if commitIndex, missing := poll.findUnderreplicatedCommit(n.raft.LastIndex()); missing &&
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
// The caller has already polled the voters, but another node with the same ID may have contacted them since. So their
// new responses are checked too: none may object and, unless alreadyConfirmed is set, enough must approve.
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

// isLogAheadOf reports whether this node's log is more up to date than that of the node that sent resp. If so, this
// node's Raft configuration is also at least as recent.
func (n *Node) isLogAheadOf(resp JoinResponse) bool {
	term := n.lastLogTerm()
	return term > resp.LastTerm || (term == resp.LastTerm && n.raft.LastIndex() > resp.Last)
}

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
	// addressCheckInterval is the time between a node's checks of its own address, while they are needed.
	addressCheckInterval = time.Second
	// identifyTimeoutFactor is the number of election timeouts that a node is given to identify itself.
	identifyTimeoutFactor = 3
)

// errAddressUnconfirmed is the error for Raft connections from or to a node whose address is not confirmed.
var errAddressUnconfirmed = errors.New("this node's address is not confirmed")

// errNotReached is the error for vote requests that this node makes before any other node has connected to it.
var errNotReached = errors.New("no other node has reached this one at its address")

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

// addressState tracks whether the other members recognize this node at its current address.
type addressState struct {
	instance string      // random ID of this process; see Node.Instance
	reached  atomic.Bool // another member has connected to this node by its ID
	forced   atomic.Bool // an operator has declared that no other node uses this ID

	checkLock chan struct{} // held during an address check

	mu     sync.Mutex // guards reason
	reason string     // why Raft traffic is blocked; empty if it is not
}

// silentReason returns why Raft traffic is blocked, or "" if it is allowed.
func (s *addressState) silentReason() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.reason
}

// setSilentReason sets the reason for blocking Raft traffic, and reports whether it changed. An empty reason unblocks
// the traffic.
func (s *addressState) setSilentReason(reason string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	changed := s.reason != reason
	s.reason = reason
	return changed
}

// configuredAddr returns the address of member id in the Raft configuration, or "" if id is not a member.
func (n *Node) configuredAddr(id string) string {
	for _, s := range n.raft.GetConfiguration().Configuration().Servers {
		if string(s.ID) == id {
			return string(s.Address)
		}
	}
	return ""
}

// isAddressConfirmed reports whether this node advertises its configured address or a confirmed new one. It is also
// true if this node is not in the Raft configuration, or there are no other voters.
func (n *Node) isAddressConfirmed() bool {
	addr := n.configuredAddr(n.cfg.ID)
	return addr == "" || len(n.otherVoters()) == 0 || n.addressBook.resolve(n.cfg.ID, addr) == n.cfg.Advertise
}

// silenceIfMoved blocks Raft traffic at startup if this node's address is not confirmed.
func (n *Node) silenceIfMoved() {
	if !n.isAddressConfirmed() {
		n.addrState.setSilentReason(n.movedMessage("the others are being asked"))
	}
}

func (n *Node) movedMessage(detail string) string {
	return fmt.Sprintf("this node was at %s and is at %s now: it has moved, or its data directory is a copy; %s",
		n.configuredAddr(n.cfg.ID), n.cfg.Advertise, detail)
}

// watchAddress checks this node's address with the other voters: once at startup, and then periodically while Raft
// traffic is blocked or no leader is known.
func (n *Node) watchAddress(ctx context.Context) {
	for {
		if err := n.addressBook.prune(); err != nil {
			n.log.Warn("address book", "err", err)
		}
		n.checkOwnAddress(ctx)
		for {
			if !sleep.For(ctx, addressCheckInterval+rand.N(addressCheckInterval/4)) {
				return
			}
			if n.addrState.silentReason() != "" || n.LeaderID() == "" {
				break
			}
		}
	}
}

// Insist records an operator's declaration that no other node uses this node's ID, and then tries to get the node's
// address confirmed with fewer voters. It returns the reason why Raft traffic is still blocked, or "" on success.
func (n *Node) Insist(ctx context.Context) (reason string) {
	n.addrState.forced.Store(true)
	n.checkOwnAddress(ctx)
	return n.addrState.silentReason()
}

// addressPoll holds the responses of the other voters to a check of this node's address.
type addressPoll struct {
	responses map[string]JoinResponse // by voter ID
	voters    int                     // number of voters, including this node
}

// approvals returns the number of voters that have confirmed this node's address or are willing to.
func (p addressPoll) approvals() int {
	count := 0
	for _, resp := range p.responses {
		if resp.Place != "" {
			count++
		}
	}
	return count
}

// allApprove reports whether every member in others has approved this node's address.
func (p addressPoll) allApprove(others []Member) bool {
	return !slices.ContainsFunc(others, func(m Member) bool { return p.responses[m.ID].Place == "" })
}

// requiredApprovals returns how many other voters must approve a new address. Normally, the remaining voters must be
// too few to form a majority with a node at the old address. If an operator forces the move, a majority that includes
// this node is enough.
func (p addressPoll) requiredApprovals(forced bool) int {
	quorum := p.voters/2 + 1
	if forced {
		return quorum - 1
	}
	return p.voters - quorum + 1
}

// rejectionReason returns the reason from the first voter, in ID order, that considers this node a copy or outdated. It
// returns "" if there is none.
func (p addressPoll) rejectionReason() string {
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

// missingCommit returns the highest commit index in the responses, and reports whether that entry is missing from a
// majority of the logs. If so, some of the data directories are older copies. Voters that did not respond are assumed
// to have the entry. lastIndex is the last index of this node's log.
func (p addressPoll) missingCommit(lastIndex uint64) (commitIndex uint64, missing bool) {
	for _, resp := range p.responses {
		commitIndex = max(commitIndex, resp.Commit)
	}
	logsWithEntry := p.voters - 1 - len(p.responses)
	if lastIndex >= commitIndex {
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
	if len(n.otherVoters()) == 0 || n.configuredAddr(n.cfg.ID) == "" {
		n.addrState.setSilentReason("")
		return
	}
	confirmed := n.isAddressConfirmed()
	moved := false
	poll := n.pollVoters(ctx, false)
	for _, resp := range poll.responses {
		switch {
		case resp.Place == AddressKnown && resp.At == n.configuredAddr(n.cfg.ID):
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
		reason = n.unconfirmedReason(poll)
	}
	if reason == "" && (moved || !n.isAddressConfirmed()) {
		reason = n.confirmOwnAddress(ctx, confirmed)
	}
	if ctx.Err() == nil && n.addrState.setSilentReason(reason) {
		if reason != "" {
			n.log.Warn("raft is paused until this node's address is confirmed", "reason", reason)
		} else {
			n.log.Info("address confirmed", "addr", n.cfg.Advertise)
		}
	}
}

// unconfirmedReason explains why poll is not enough to confirm this node's new address, or returns "" if it is.
func (n *Node) unconfirmedReason(poll addressPoll) string {
	if commitIndex, missing := poll.missingCommit(n.raft.LastIndex()); missing && !n.addrState.forced.Load() {
		return n.movedMessage(fmt.Sprintf("entry %d is missing on too many of the nodes that answer: "+
			"some of their data directories are older copies", commitIndex))
	}
	if poll.approvals() >= poll.requiredApprovals(n.addrState.forced.Load()) {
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
	return n.movedMessage(
		strings.Join(problems, ", ") + ". If no other node runs with this directory: spctl cluster moved")
}

// confirmOwnAddress requests that the other voters save this node's new address, and then saves it locally. It returns
// the reason if that fails. It checks the responses again, because another node with the same ID may have made the same
// request since the first poll.
func (n *Node) confirmOwnAddress(ctx context.Context, confirmed bool) (reason string) {
	poll := n.pollVoters(ctx, true)
	if reason := poll.rejectionReason(); reason != "" {
		return reason
	}
	if !confirmed && poll.approvals() < poll.requiredApprovals(n.addrState.forced.Load()) {
		return n.unconfirmedReason(poll)
	}
	if err := n.addressBook.recordMove(n.cfg.ID, n.cfg.Advertise); err != nil {
		return err.Error()
	}
	return ""
}

// pollVoters queries all other voters about this node's address, both at their known addresses and at those from
// Config.Elsewhere. If confirm is true, the voters also save the new address.
func (n *Node) pollVoters(ctx context.Context, confirm bool) addressPoll {
	// Get these addresses first, so that slow DNS lookups don't use up the timeout for the queries.
	var extraAddrs []string
	if n.cfg.Elsewhere != nil {
		extraAddrs = n.cfg.Elsewhere()
	}
	ctx, cancel := context.WithTimeout(ctx, 3*n.identifyTimeout())
	defer cancel()
	others := n.otherVoters()
	poll := addressPoll{responses: map[string]JoinResponse{}, voters: len(others) + 1}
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
		if n.isAddressConfirmed() {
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

// identifyTimeout returns how long to wait for a node to identify itself.
func (n *Node) identifyTimeout() time.Duration { return identifyTimeoutFactor * n.cfg.Timings.Election }

// isLogAheadOf reports whether this node's log is more up to date than the responder's. If so, its Raft configuration
// is also at least as recent.
func (n *Node) isLogAheadOf(resp JoinResponse) bool {
	term := n.lastLogTerm()
	return term > resp.LastTerm || (term == resp.LastTerm && n.raft.LastIndex() > resp.Last)
}

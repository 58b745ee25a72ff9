package cluster

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/syscollective/saltpeter/internal/sys/sleep"
)

// A node that starts at a new address has either moved, or runs on a copy of a member's data directory. A copy must
// never vote. It has the member's ID, log and key, but it can't have the member's address. So the real member is the
// process that the other nodes reach at that address. Three rules enforce this:
//
//   - A node requests votes only after another member has connected to it by its ID. No member dials a copy, so a copy
//     neither sends nor receives vote requests.
//   - A node at a new address blocks its own Raft traffic until enough other voters approve that address. The address
//     is then confirmed.
//   - A voter approves a new address only if the member does not respond at the old one (see duplicate_node.go).
//
// These checks need no leader, so they work even if all nodes move at once. If too few voters respond, an operator must
// force the move.
//
// A member's "configured" address is the one in the Raft configuration. Each node's address book can override it with a
// confirmed new address. The "advertised" address is the one at which this process runs now.

const (
	// addressCheckInterval is how often a node asks the other voters to check its address. It asks only while its Raft
	// traffic is blocked or it knows of no leader.
	addressCheckInterval = time.Second
	// electionTimeoutsToIdentify is how many election timeouts a node waits for another node to identify itself.
	electionTimeoutsToIdentify = 3
)

// errAddressUnconfirmed means that this node neither opens nor accepts Raft connections, because the other voters have
// not confirmed its new address yet.
var errAddressUnconfirmed = errors.New("this node's address is not confirmed")

// errNotReachedByPeer means that this node may not request votes yet, because no other node has connected to it.
var errNotReachedByPeer = errors.New("no other node has reached this one at its address")

// AddressStatus is the answer that a member gets when it asks another node to check its address. An empty status means
// that the address was not approved.
type AddressStatus string

// The results of an address check.
const (
	// AddressUnchanged means that the member's address has not changed. The node that did the check reached the member
	// at the address on record.
	AddressUnchanged AddressStatus = "known"
	// AddressApproved means that the member has left its old address and responds at its new one. The node that reports
	// this status approves the move, but has not saved the new address yet.
	AddressApproved AddressStatus = "free"
	// AddressConfirmed means that the checking node has approved and saved the member's new address.
	AddressConfirmed AddressStatus = "taken"
)

// addressConfirmationState tracks whether the other members recognize this node at its current address.
type addressConfirmationState struct {
	instance      string      // random ID of this process; see Node.InstanceID
	reachedByPeer atomic.Bool // another member has connected to this node by its ID
	// forced is set while an operator forces a move (see ForceAddressChange). It spreads to the voters that this node
	// asks, because they may have moved too. It is cleared once the move is complete.
	forced atomic.Bool

	checkLock chan struct{} // held during an address check; unlike with a mutex, waiting for it can be canceled

	mu     sync.Mutex // guards reason
	reason string     // why Raft traffic is blocked; empty if it is not
}

// raftBlockedReason returns why this node's Raft traffic is blocked, or "" if it is allowed.
func (s *addressConfirmationState) raftBlockedReason() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.reason
}

// setRaftBlockedReason blocks Raft traffic for the given reason, or unblocks it if the reason is empty. It reports
// whether the reason has changed.
func (s *addressConfirmationState) setRaftBlockedReason(reason string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	changed := s.reason != reason
	s.reason = reason
	return changed
}

// InstanceID returns a random ID that distinguishes this process from all others, including one that runs on a copy of
// the same data directory.
func (n *Node) InstanceID() string { return n.addrState.instance }

// isOwnAddressConfirmed reports whether this node may use its advertised address for Raft traffic.
func (n *Node) isOwnAddressConfirmed() bool {
	configuredAddr := n.addrInRaftConfig(n.cfg.ID)
	// A node needs no confirmation if it is not a member yet, or if there are no other voters to ask.
	if configuredAddr == "" || len(n.otherVoters()) == 0 {
		return true
	}
	// The address book returns the configured address, unless the other voters have confirmed a new one.
	return n.addressBook.resolve(n.cfg.ID, configuredAddr) == n.cfg.Advertise
}

// blockRaftIfAddressChanged blocks Raft traffic at startup if this node has a new address that the other voters have
// not confirmed yet.
func (n *Node) blockRaftIfAddressChanged() {
	if !n.isOwnAddressConfirmed() {
		n.addrState.setRaftBlockedReason(n.describeAddressChange("checking with the other nodes"))
	}
}

// watchOwnAddress asks the other voters to check this node's address. It asks once at startup, and then periodically
// while Raft traffic is blocked or no leader is known.
func (n *Node) watchOwnAddress(ctx context.Context) {
	if hasNoPort := n.cfg.Advertise == n.cfg.ID; hasNoPort && len(n.otherVoters()) > 0 {
		return // it was removed from its cluster
	}
	for {
		if err := n.addressBook.pruneExpiredOverrides(); err != nil {
			n.log.Warn("address book", "err", err)
		}
		n.checkOwnAddress(ctx)
		if !n.waitUntilAddressCheckDue(ctx) {
			return
		}
	}
}

// waitUntilAddressCheckDue waits until this node has a reason to check its address again: Raft traffic is blocked, or
// no leader is known. It returns false if ctx ends first.
func (n *Node) waitUntilAddressCheckDue(ctx context.Context) bool {
	for {
		jitter := rand.N(addressCheckInterval / 4)
		if !sleep.For(ctx, addressCheckInterval+jitter) {
			return false
		}
		if n.addrState.raftBlockedReason() != "" || n.LeaderID() == "" {
			return true
		}
		// Any move is complete. Clear the flag, or it would force later moves too.
		n.addrState.forced.Store(false)
	}
}

// ForceAddressChange lowers the number of voters that must approve this node's new address to a simple majority, and
// checks the address again. Call it only after an operator has declared that no other node uses this node's ID.
//
// It returns "" on success. Otherwise it returns the reason why this node's Raft traffic is still blocked.
func (n *Node) ForceAddressChange(ctx context.Context) (reason string) {
	n.addrState.forced.Store(true)
	n.checkOwnAddress(ctx)
	return n.addrState.raftBlockedReason()
}

// checkOwnAddress asks the other voters whether this node may use its address, and blocks or unblocks Raft traffic
// accordingly.
func (n *Node) checkOwnAddress(ctx context.Context) {
	select {
	case n.addrState.checkLock <- struct{}{}:
		defer func() { <-n.addrState.checkLock }()
	case <-ctx.Done():
		return
	}

	// A sole voter or a non-member needs no confirmation.
	if len(n.otherVoters()) == 0 || n.addrInRaftConfig(n.cfg.ID) == "" {
		n.addrState.setRaftBlockedReason("")
		return
	}

	reason := n.seekAddressConfirmation(ctx)
	if ctx.Err() != nil {
		return
	}
	if changed := n.addrState.setRaftBlockedReason(reason); !changed {
		return
	}
	if reason != "" {
		n.log.Warn("raft is paused until this node's address is confirmed", "reason", reason)
	} else {
		n.log.Info("address confirmed", "addr", n.cfg.Advertise)
	}
}

// seekAddressConfirmation asks the other voters to confirm this node's address. If they approve a new address, it asks
// them to save that address too. It returns "" if Raft traffic may proceed, or else the reason to block the traffic.
func (n *Node) seekAddressConfirmation(ctx context.Context) (reason string) {
	confirmedLocally := n.isOwnAddressConfirmed()
	poll := n.pollVotersAboutAddress(ctx, pollCheckOnly)
	evidence := n.addressEvidenceFrom(poll)
	alreadyConfirmed := (confirmedLocally || evidence.reachedAtConfiguredAddr) && !evidence.disputed

	if reason := poll.rejectionReason(); reason != "" {
		return reason
	}
	// An address that is not confirmed yet needs enough approvals in this poll.
	if !alreadyConfirmed {
		if reason := n.unconfirmedAddressReason(poll); reason != "" {
			return reason
		}
	}
	// Save the address if a voter or this node still has another one on record.
	if evidence.voterHasOtherAddr || !n.isOwnAddressConfirmed() {
		return n.saveOwnAddressOnVoters(ctx, alreadyConfirmed)
	}
	return ""
}

// addressEvidence is what the voters' responses reveal about this node's address.
type addressEvidence struct {
	// reachedAtConfiguredAddr proves that this process is the real member, because only one process can respond there.
	reachedAtConfiguredAddr bool
	// voterHasOtherAddr is true if some voter approves this node's address, but still has another one on record.
	voterHasOtherAddr bool
	// disputed is true if such a voter's record may be newer than this node's. An earlier confirmation is then void.
	disputed bool
}

func (n *Node) addressEvidenceFrom(poll addressApprovalPoll) (evidence addressEvidence) {
	for _, resp := range poll.responses {
		status, addrKnownToVoter := resp.AddressStatus, resp.KnownAddr
		switch {
		case status == AddressUnchanged && addrKnownToVoter == n.addrInRaftConfig(n.cfg.ID):
			evidence.reachedAtConfiguredAddr = true
		case status == AddressApproved:
			evidence.voterHasOtherAddr = true
			// Trust the voter's record, unless this node's log is newer.
			evidence.disputed = evidence.disputed || !n.isLogAheadOf(resp)
		}
	}
	return evidence
}

// saveOwnAddressOnVoters asks the other voters to save this node's new address, and then saves the address locally.
// Enough voters must approve the address, unless alreadyConfirmed is true. It returns "" on success, or else the reason
// for the failure.
func (n *Node) saveOwnAddressOnVoters(ctx context.Context, alreadyConfirmed bool) (reason string) {
	poll := n.pollVotersAboutAddress(ctx, pollCheckAndSave)

	// A copy of this node may have contacted the voters since the previous poll, so check their responses again.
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

// unconfirmedAddressReason explains why the voters' responses do not confirm this node's new address. It returns "" if
// they do.
func (n *Node) unconfirmedAddressReason(poll addressApprovalPoll) string {
	commitIndex, missing := poll.findCommitLostByMajority(n.raft.LastIndex())
	if missing && !n.addrState.forced.Load() {
		return n.describeAddressChange(fmt.Sprintf("entry %d is missing on too many of the nodes that answer: "+
			"some of their data directories are older copies", commitIndex))
	}
	if poll.countApprovals() >= poll.requiredApprovals(n.addrState.forced.Load()) {
		return ""
	}

	// Too few voters approve. Explain each missing approval.
	var problems []string
	for _, m := range n.otherVoters() {
		resp, responded := poll.responses[m.ID]
		switch {
		case !responded:
			problems = append(problems, n.displayName(m.ID)+" does not answer")
		case !resp.approvesAddress():
			problems = append(problems, resp.Reason)
		}
	}
	detail := strings.Join(problems, ", ") + ". If no other node runs with this directory: spctl cluster moved"
	return n.describeAddressChange(detail)
}

// describeAddressChange returns a message that tells operators this node's old and new address. The detail argument is
// appended to the message.
func (n *Node) describeAddressChange(detail string) string {
	return fmt.Sprintf("this node was at %s and is at %s now: it has moved, or its data directory is a copy; %s",
		n.addrInRaftConfig(n.cfg.ID), n.cfg.Advertise, detail)
}

// isLogAheadOf reports whether this node's log is newer than the log of the node that sent resp.
func (n *Node) isLogAheadOf(resp JoinResponse) bool {
	if term := n.lastLogTerm(); term != resp.LastTerm {
		return term > resp.LastTerm
	}
	responderLastIndex := resp.Last
	return n.raft.LastIndex() > responderLastIndex
}

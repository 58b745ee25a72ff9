package member

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"
	"uuid"

	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/internal/keys"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/sys/sleep"
)

const (
	// joinInterval is the delay between rounds of join requests.
	joinInterval = time.Second
	// joinTimeout limits one round of join requests, so that an unresponsive node does not delay the next round.
	joinTimeout = 5 * time.Second
)

// outcomeKeyMismatch means that this node can't join, because all other nodes have a different cluster key.
const outcomeKeyMismatch cluster.JoinOutcome = "other key"

// joinUntilAdmitted sends join requests until a cluster admits this node or ctx ends.
func (m *Membership) joinUntilAdmitted(ctx context.Context) error {
	for {
		verdict, reason := m.sendJoinRequests(ctx)
		if verdict.Outcome == cluster.Admitted {
			return m.restartAsMember(verdict.ClusterID)
		}
		// MayRetryWithNewID invites a refused node to retry under another ID. Only a Joining node may, as it is in no
		// cluster yet.
		if verdict.MayRetryWithNewID && m.State == Joining {
			return m.restartWithNewID(reason)
		}

		// Tell the user why the node is still waiting. Log the reason only when it changes.
		noDecision := verdict.Outcome == cluster.RetryLater || verdict.Outcome == outcomeKeyMismatch
		ranAloneBefore := m.State == Undecided
		if noDecision && ranAloneBefore {
			reason = "this node ran alone and is now set to join others, so it is idle: run spctl cluster init to " +
				"start a cluster with its data, or empty its data directory to let it join"
		}
		if ctx.Err() == nil {
			if changed := m.setProblem(reason); changed {
				m.opts.Log.Warn("not part of a cluster yet", "reason", reason)
			}
		}

		if !sleep.For(ctx, joinInterval) {
			return nil
		}
	}
}

// restartAsMember records that a cluster has admitted this node, and restarts the node.
func (m *Membership) restartAsMember(clusterID string) error {
	m.opts.Log.Info("admitted", "cluster", clusterID)

	const isFounder = false
	_, err := m.saveClusterIDAndRestart(clusterID, isFounder)
	// A conflict means that the node has just entered another cluster, and is already restarting.
	if model.CodeOf(err) == model.CodeConflict {
		m.opts.Log.Warn("admitted, but this node has already joined another cluster", "err", err)
		return nil
	}
	return err
}

// restartWithNewID gives this node a new ID and restarts it. This resolves an ID conflict between cloned hosts.
func (m *Membership) restartWithNewID(reason string) error {
	m.opts.Log.Warn("assigning a new id to this node", "reason", reason)
	return m.restartWithUpdatedIdentity(func(id *nodeIdentity) error {
		// A node that has joined a cluster in the meantime keeps its ID, because its data is tied to that ID.
		if id.ClusterID == "" {
			id.NodeID = uuid.NewV4().String()
		}
		return nil
	})
}

// sendJoinRequests asks all other nodes concurrently to admit this node. It returns the overall verdict, and an
// explanation for users.
func (m *Membership) sendJoinRequests(ctx context.Context) (verdict cluster.JoinResponse, reason string) {
	// Resolve the addresses first, so that a slow DNS server does not use up the requests' timeout.
	addrs := m.Addresses(ctx)
	ctx, cancel := context.WithTimeout(ctx, joinTimeout)
	defer cancel()

	responses := make([]joinResponseOrError, len(addrs))
	var wg sync.WaitGroup
	for i, addr := range addrs {
		wg.Go(func() {
			resp, err := m.node.RequestJoin(ctx, addr)
			responses[i] = joinResponseOrError{resp, err}
			if err == nil && (resp.Outcome == cluster.Admitted || resp.Outcome == cluster.Removed) {
				cancel() // no need to wait for the other nodes
			}
		})
	}
	wg.Wait()
	return m.summarizeJoinResponses(addrs, responses)
}

// summarizeJoinResponses reduces the responses to this node's join requests to one verdict, and an explanation for
// users. responses[i] is the response from addrs[i].
func (m *Membership) summarizeJoinResponses(
	addrs []string, responses []joinResponseOrError,
) (verdict cluster.JoinResponse, reason string) {
	var messages []string
	var firstRefusal *cluster.JoinResponse
	var otherNodes, keyMismatches int
	for i, resp := range responses {
		if m.isOwnResponse(resp) { // addrs may include this node
			continue
		}
		otherNodes++
		switch {
		case errors.Is(resp.err, keys.ErrPeer): // the other node's certificate was rejected
			messages = append(messages, fmt.Sprintf("%s has a different key than this node", addrs[i]))
			if errors.Is(resp.err, keys.ErrOtherKey) { // the kind of ErrPeer that proves a key mismatch
				keyMismatches++
			}
		case resp.err != nil:
			messages = append(messages, fmt.Sprintf("%s does not answer: %v", addrs[i], resp.err))
		case resp.Outcome == cluster.Admitted, resp.Outcome == cluster.Removed:
			return resp.JoinResponse, resp.Reason // one such response settles it
		case resp.Outcome == cluster.Refused && firstRefusal == nil:
			refusal := resp.JoinResponse
			refusal.Reason = fmt.Sprintf("refused by %s: %s", addrs[i], resp.Reason)
			firstRefusal = &refusal
		default:
			messages = append(messages, fmt.Sprintf("%s: %s", addrs[i], resp.Reason))
		}
	}

	if firstRefusal != nil {
		return *firstRefusal, firstRefusal.Reason
	}
	if keyMismatches > 0 && keyMismatches == otherNodes {
		return cluster.JoinResponse{Outcome: outcomeKeyMismatch},
			"all other nodes have a different key: copy the key file from one of them, and restart this node"
	}

	reason = "not part of a cluster yet: run spctl cluster init on one node"
	if len(messages) > 0 {
		reason = "waiting to be admitted: " + strings.Join(messages, "; ") + " (once, on one node: spctl cluster init)"
	}
	return cluster.JoinResponse{Outcome: cluster.RetryLater}, reason
}

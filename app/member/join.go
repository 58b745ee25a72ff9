package member

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/internal/keys"
	"github.com/syscollective/saltpeter/internal/sleep"
	"github.com/syscollective/saltpeter/internal/uuid"
)

const (
	// requestEvery is the pause between a node's requests to join.
	requestEvery = time.Second
	// requestLimit bounds one round of them: who doesn't answer must not hold up the others.
	requestLimit = 5 * time.Second
)

// otherKey is the outcome where no node can be talked to for want of a common key.
const otherKey cluster.Outcome = "other key"

// seekAdmission asks the join addresses until a cluster admits this node.
func (m *Membership) seekAdmission(ctx context.Context) error {
	for {
		v, why := m.requestJoin(ctx)
		if v.Outcome == cluster.Admitted {
			m.o.Log.Info("admitted", "cluster", v.ClusterID)
			_, err := m.join(v.ClusterID, false)
			if saltpeter.CodeOf(err) == saltpeter.CodeConflict { // the node begins again as what it has just become
				m.o.Log.Warn("admission could not be applied", "err", err)
				return nil
			}
			return err
		}
		if v.NewID && m.Standing == Waiting {
			return m.renewID(why)
		}
		if (v.Outcome == cluster.Later || v.Outcome == otherKey) && m.Standing == Undecided {
			why = "this node ran alone and is now set to join others, so it is idle: run spctl cluster init to start a cluster with its data, or empty its data directory to let it join"
		}
		if ctx.Err() == nil && m.setProblem(why) {
			m.o.Log.Warn("not part of a cluster yet", "reason", why)
		}
		if !sleep.For(ctx, requestEvery) {
			return nil
		}
	}
}

// renewID has a node begin again under another id that was started once before its host was copied: the copies have the same one, and none has
// anything to lose with it.
func (m *Membership) renewID(why string) error {
	m.o.Log.Warn("this node takes a new id", "reason", why)
	return m.become(func(id *identity) error {
		if id.ClusterID == "" {
			id.NodeID = uuid.New()
		}
		return nil
	})
}

// requestJoin asks every other node once, all at a time, until one admits this one or says that it was removed. why tells what they said.
func (m *Membership) requestJoin(ctx context.Context) (v cluster.Verdict, why string) {
	addrs := m.Addresses(ctx) // first: a slow name server must not use up the time for the requests
	ctx, cancel := context.WithTimeout(ctx, requestLimit)
	defer cancel()
	answers := make([]answer, len(addrs))
	var group sync.WaitGroup
	for i, addr := range addrs {
		group.Go(func() {
			v, err := m.node.RequestJoin(ctx, addr)
			answers[i] = answer{v, err}
			if err == nil && (v.Outcome == cluster.Admitted || v.Outcome == cluster.Removed) {
				cancel() // the others needn't be waited for
			}
		})
	}
	group.Wait()
	return m.sumUp(addrs, answers)
}

// sumUp finds what decides among the answers, or tells them all.
func (m *Membership) sumUp(addrs []string, answers []answer) (cluster.Verdict, string) {
	var said []string
	var refused *answer
	for i, v := range answers {
		switch {
		case errors.Is(v.err, keys.ErrPeer):
			said = append(said, fmt.Sprintf("%s has a different key than this node", addrs[i]))
		case v.err != nil:
			said = append(said, fmt.Sprintf("%s does not answer: %v", addrs[i], v.err))
		case v.Instance != "" && v.Instance == m.node.Instance():
		case v.Outcome == cluster.Refused && refused == nil:
			refused = &answers[i]
			refused.Reason = fmt.Sprintf("refused by %s: %s", addrs[i], v.Reason)
		case v.Outcome == cluster.Admitted, v.Outcome == cluster.Removed:
			return v.Verdict, v.Reason
		default:
			said = append(said, fmt.Sprintf("%s: %s", addrs[i], v.Reason))
		}
	}
	if refused != nil {
		return refused.Verdict, refused.Reason
	}
	if len(addrs) > 0 && !slices.ContainsFunc(answers, func(a answer) bool { return !errors.Is(a.err, keys.ErrOtherKey) }) {
		return cluster.Verdict{Outcome: otherKey}, "all other nodes have a different key: copy the key file from one of them, and restart this node"
	}
	why := "not part of a cluster yet: run spctl cluster init on one node"
	if len(said) > 0 {
		why = "waiting to be admitted: " + strings.Join(said, "; ") + " (once, on one node: spctl cluster init)"
	}
	return cluster.Verdict{Outcome: cluster.Later}, why
}

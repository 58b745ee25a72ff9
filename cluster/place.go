package cluster

import (
	"context"
	"fmt"
)

// place tells a member where this node has it. It finds out who is there now.
func (n *Node) place(ctx context.Context, a JoinRequest, v *Verdict) {
	configured := n.configured(a.ID)
	if configured == "" {
		return
	}
	v.At, v.Last, v.LastTerm, v.Commit = n.book.of(a.ID, configured), n.raft.LastIndex(), n.lastLogTerm(), n.knownCommit()
	if a.Insist {
		n.presence.insisted.Store(true) // what a person says of one node holds for all that have moved with it
	}
	old, answers := n.whoAnswers(ctx, a.ID, v.At)
	var given Verdict
	if a.Addr != v.At {
		given, _ = n.whoAnswers(ctx, "", a.Addr)
	}
	arrived := given.Instance == a.Instance
	switch {
	case old.Instance == a.Instance:
		v.Place = PlaceKnown
		if arrived { // it has another name for the same place
			n.confirm(a, v)
		}
	case answers && (!old.Silent || a.Addr != configured):
		v.Outcome = Copied
		v.Reason = fmt.Sprintf("%s at %s runs with the same data directory: one of the two is a copy. Stop it, and empty its directory", n.name(a.ID), v.At)
	case !arrived:
		v.Reason = fmt.Sprintf("%s does not reach it at %s", n.cfg.Name, a.Addr)
	case a.Settle:
		v.Place = PlaceTaken
		n.confirm(a, v)
	default:
		v.Place = PlaceFree
	}
}

// original gives where another process runs as the member that an applicant says it is, empty if none is found at once: the applicant itself may
// be there, and not answer yet.
func (n *Node) original(ctx context.Context, a JoinRequest) string {
	ctx, cancel := context.WithTimeout(ctx, n.cfg.Timings.Election)
	defer cancel()
	addr := n.book.of(a.ID, n.configured(a.ID))
	if at, answers := n.whoAnswers(ctx, a.ID, addr); !answers || at.Instance == a.Instance {
		return ""
	}
	return addr
}

// confirm has this node reach a member at its new address from now on.
func (n *Node) confirm(a JoinRequest, v *Verdict) {
	if err := n.book.put(a.ID, a.Addr); err != nil {
		v.Place, v.Reason = "", err.Error()
		return
	}
	n.log.Info("a member has moved", "node", n.name(a.ID), "from", v.At, "addr", a.Addr)
}

// whoAnswers asks who is at an address. With an id only that node counts.
func (n *Node) whoAnswers(ctx context.Context, id, addr string) (v Verdict, answers bool) {
	ctx, cancel := context.WithTimeout(ctx, n.reachLimit())
	defer cancel()
	v, err := n.inquire(ctx, id, addr, JoinRequest{Returns: true})
	return v, err == nil
}

// knownCommit is an index up to which entries are known to be committed.
func (n *Node) knownCommit() uint64 { return max(n.raft.CommitIndex(), n.machine.appliedIndex()) }

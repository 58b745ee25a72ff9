package cluster

import (
	"context"
	"fmt"
	"slices"

	"github.com/hashicorp/raft"
)

// If most nodes return to older copies of their data, they can elect a leader that lacks committed entries. Raft would
// let that leader overwrite them on the other nodes, which have the last copies. Those nodes stop instead.

// logPosition identifies an entry.
type logPosition struct{ index, term uint64 }

// isContradictedBy reports whether a log with the given entry can't also have the entry at p. Terms never decrease
// along a log.
func (p *logPosition) isContradictedBy(index, term uint64) bool {
	return (index <= p.index && term > p.term) || (index >= p.index && term < p.term)
}

// Consumer implements raft.Transport. It returns the requests that have passed Node.screenRequests.
func (t *transport) Consumer() <-chan raft.RPC { return t.screened }

// screenRequests passes incoming requests on to Raft until ctx ends, or a leader contradicts a committed entry.
func (n *Node) screenRequests(ctx context.Context) error {
	// The replay may not have reached this entry when the first request arrives.
	var committed logPosition
	var entry raft.Log
	index := n.store.highestKnownCommittedIndex(n.replayFrom, n.raft.LastIndex())
	if index >= n.replayFrom && n.store.readLog(index, &entry) == nil {
		committed = logPosition{index, entry.Term}
	}

	for {
		var rpc raft.RPC
		select {
		case rpc = <-n.transport.NetworkTransport.Consumer():
		case <-ctx.Done():
			return nil
		}
		if applied := n.fsmAdapter.lastEntry.Load(); applied != nil && applied.index > committed.index {
			committed = *applied
		}
		if err := n.checkLeaderHasEntry(rpc.Command, committed); err != nil {
			rpc.Respond(nil, err)
			return err
		}
		limitCommitIndex(rpc.Command)
		select {
		case n.transport.screened <- rpc:
		case <-ctx.Done():
			return nil
		}
	}
}

// limitCommitIndex keeps a request from committing entries beyond its own last one. The Raft library would commit up to
// the end of the follower's log, where a deposed leader's entries may still wait to be overwritten.
func limitCommitIndex(request any) {
	if req, ok := request.(*raft.AppendEntriesRequest); ok {
		req.LeaderCommitIndex = min(req.LeaderCommitIndex, req.PrevLogEntry+uint64(len(req.Entries)))
	}
}

func (n *Node) checkLeaderHasEntry(request any, committed logPosition) error {
	req, ok := request.(*raft.AppendEntriesRequest)
	if !ok || req.Term < n.raft.CurrentTerm() { // a deposed leader may well lack it
		return nil
	}
	contradicts := func(entry *raft.Log) bool {
		// The other nodes have forgotten their votes too, so they may have used a term again.
		var own raft.Log
		hasTwin := entry.Index <= committed.index && n.store.readLog(entry.Index, &own) == nil && own.Term == entry.Term
		return committed.isContradictedBy(entry.Index, entry.Term) ||
			(hasTwin && !own.AppendedAt.Equal(entry.AppendedAt))
	}
	if !committed.isContradictedBy(req.PrevLogEntry, req.PrevLogTerm) &&
		!slices.ContainsFunc(req.Entries, contradicts) {
		return nil
	}
	return fmt.Errorf("%w: the leader lacks confirmed changes up to entry %d, so the OTHER nodes were rolled back: "+
		"stop them, run saltpeter recover on this node, and add them with empty data directories",
		ErrStore, committed.index)
}

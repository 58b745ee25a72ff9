package cluster

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/syscollective/saltpeter/internal/sys/fileutil"
)

// If most nodes return to older copies of their data, they can elect a leader and commit entries that contradict those
// of the other nodes. Raft would then overwrite one of the two logs, or continue both as if they were equal. A follower
// stops instead. It can't know which side was rolled back, because a node of either side may win the election.

// logPosition identifies an entry.
type logPosition struct{ index, term uint64 }

// isContradictedBy reports whether a log with the given entry can't also have the entry at p. Terms never decrease
// along a log.
func (p *logPosition) isContradictedBy(index, term uint64) bool {
	return (index <= p.index && term > p.term) || (index >= p.index && term < p.term)
}

// Consumer implements raft.Transport. It returns the requests that have passed Node.screenRequests.
func (t *transport) Consumer() <-chan raft.RPC { return t.screened }

// screenRequests passes incoming requests on to Raft until ctx ends, or a leader contradicts this node's log.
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
		if err := n.checkLeaderLog(rpc.Command, committed); err != nil {
			rpc.Respond(nil, err)
			return errors.Join(err, n.recordContradiction())
		}
		limitCommitIndex(rpc.Command)
		select {
		case n.transport.screened <- rpc:
		case <-ctx.Done():
			return nil
		}
	}
}

func (n *Node) checkLeaderLog(request any, committed logPosition) error {
	req, ok := request.(*raft.AppendEntriesRequest)
	if s, isSnapshot := request.(*raft.InstallSnapshotRequest); isSnapshot {
		req = &raft.AppendEntriesRequest{Term: s.Term, PrevLogEntry: s.LastLogIndex, PrevLogTerm: s.LastLogTerm}
		ok = true
	}
	if !ok || req.Term < n.raft.CurrentTerm() { // a deposed leader may well lack committed entries
		return nil
	}
	contradicts := func(entry *raft.Log) bool {
		return committed.isContradictedBy(entry.Index, entry.Term) || n.hasOtherEntryInSameTerm(entry)
	}
	if !contradicts(previousEntry(req)) && !slices.ContainsFunc(req.Entries, contradicts) {
		return nil
	}
	return fmt.Errorf("%w: %w", ErrStore, errContradicted)
}

var errContradicted = errors.New("the leader's log contradicts this node's, so some nodes were rolled back: " +
	"stop all nodes, run saltpeter recover on one that was NOT rolled back, " +
	"and add the others with empty data directories")

// contradictedFileName names an empty file that keeps the node out until a recovery. Once the leader has compacted its
// log, its snapshot would otherwise replace what may be the only intact state.
const contradictedFileName = raftLogFileName + ".contradicted"

func (n *Node) recordContradiction() error {
	if n.cfg.Memory != nil {
		return nil
	}
	return fileutil.WriteAtomic(filepath.Join(n.cfg.Dir, contradictedFileName), nil)
}

// hasOtherEntryInSameTerm reports whether this node has a different entry with the same index and term. Raft would take
// the two for the same. They arise because nodes that are rolled back forget their votes, and so use a term again.
func (n *Node) hasOtherEntryInSameTerm(entry *raft.Log) bool {
	var own raft.Log
	return !entry.AppendedAt.IsZero() && entry.Index <= n.raft.LastIndex() &&
		n.store.readLog(entry.Index, &own) == nil && own.Term == entry.Term && !own.AppendedAt.Equal(entry.AppendedAt)
}

// previousTimePrefix starts the Leader field of a request that holds the time of its previous entry. Raft reads that
// deprecated field only if the header has no address.
const previousTimePrefix = "previous entry at "

// addPreviousTime lets the follower check the entry before the request's own, if an earlier leader has appended it.
func (t *transport) addPreviousTime(req *raft.AppendEntriesRequest) {
	var previous raft.Log
	if req.PrevLogTerm == req.Term || t.store.readLog(req.PrevLogEntry, &previous) != nil {
		return
	}
	if previous.Term == req.PrevLogTerm { // a new leader may have overwritten the entry by now
		//nolint:staticcheck // the deprecated field is the only one that Raft leaves unused
		req.Leader = previous.AppendedAt.UTC().AppendFormat([]byte(previousTimePrefix), time.RFC3339Nano)
	}
}

// previousEntry returns what a request says about the entry before its own. The time is zero if the request has none.
func previousEntry(req *raft.AppendEntriesRequest) *raft.Log {
	entry := &raft.Log{Index: req.PrevLogEntry, Term: req.PrevLogTerm}
	//nolint:staticcheck // the deprecated field is the only one that Raft leaves unused
	if text, ok := bytes.CutPrefix(req.Leader, []byte(previousTimePrefix)); ok {
		entry.AppendedAt, _ = time.Parse(time.RFC3339Nano, string(text))
	}
	return entry
}

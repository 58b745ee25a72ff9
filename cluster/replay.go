package cluster

import (
	"context"
	"time"

	"github.com/hashicorp/raft"
)

// Raft applies nothing after a start before a leader tells what is committed. A node that is alone after a power cut would show the state of its
// last snapshot, or none. So it applies by itself what is certain to be committed; when Raft comes to these entries, they are passed over.
//
// What is certain follows from the log: a leader gives Raft an entry only while fewer than maxFlight others are without an answer, so of each term
// all commands are committed but the last maxFlight. What is newer than that is written down once no more comes.

// keyCommitted is where the stable store has an entry that is known to be committed.
const keyCommitted = "Committed"

// provenCommit gives the newest entry from first to last that is certain to be committed, 0 if none is.
func (s *stores) provenCommit(first, last uint64) uint64 {
	noted, err := s.GetUint64([]byte(keyCommitted))
	if err != nil || noted > last { // nothing was, or the log was cut
		noted = 0
	}
	var term uint64
	commands := 0
	for index := last; index >= max(first, noted+1); index-- {
		var log raft.Log
		if s.get(index, &log) != nil {
			break
		}
		if log.Term != term {
			term, commands = log.Term, 0
		}
		if log.Type == raft.LogCommand {
			if commands++; commands > maxFlight {
				return index
			}
		}
	}
	return noted
}

// replay applies what is certain to be committed. A node that has no others needs none of this: it leads at once.
func (n *Node) replay(ctx context.Context) {
	upTo := n.stores.provenCommit(n.replayFrom, n.raft.LastIndex())
	for index := n.replayFrom; index <= upTo && ctx.Err() == nil && n.failure() == nil; index++ {
		var log raft.Log
		if err := n.stores.get(index, &log); err != nil {
			return
		}
		if log.Type == raft.LogCommand {
			n.machine.replay(&log)
		}
	}
	var log raft.Log
	if upTo > 0 && n.stores.get(upTo, &log) == nil {
		n.machine.sayAsOf(log.AppendedAt)
	}
}

// replay applies an entry unless Raft has come to it.
func (m *machine) replay(log *raft.Log) {
	defer m.busy.begin()()
	m.order.Lock()
	defer m.order.Unlock()
	if log.Index > m.at {
		m.next(log)
	}
}

// startAt says which entry the state machine has after the start.
func (m *machine) startAt(index uint64) {
	m.order.Lock()
	defer m.order.Unlock()
	m.at = max(m.at, index)
}

func (m *machine) sayAsOf(at time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if at.After(m.asOf) {
		m.asOf = at
	}
}

// asOfTime is when a leader made the entry that was applied last, zero if that is not known.
func (m *machine) asOfTime() time.Time {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.asOf
}

// commitNotes writes down what is committed where no later entry proves it.
type commitNotes struct {
	last, noted uint64
}

// note is called at each tick. At the end of the node it waits for nothing.
func (c *commitNotes) note(n *Node, end bool) {
	at, content := n.machine.appliedIndex(), n.machine.content.Load()
	quiet := at == c.last || end
	if c.last = at; !quiet || content <= c.noted || n.failure() != nil {
		return
	}
	if n.stores.guarded(func() error { return n.stores.SetUint64([]byte(keyCommitted), at) }) == nil {
		c.noted = at
	}
}

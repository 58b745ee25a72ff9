package sim

import (
	"slices"
	"sync"
	"time"

	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/model"
)

// proposalLog records which node proposed each committed command, and when.
type proposalLog struct {
	mu   sync.Mutex // guards list
	list []proposal
}

type proposal struct {
	node      string
	startedAt time.Time
	index     uint64
}

func (p *proposalLog) add(nodeName string, startedAt time.Time, res cluster.ProposalResult) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.list = append(p.list, proposal{nodeName, startedAt, res.Index})
}

// commandsThatStart lists the leader's decisions that lead to the start of a command.
var commandsThatStart = []fsm.Code{
	fsm.CodeClaimRuns, fsm.CodeSetTargets, fsm.CodeLaunchBatch, fsm.CodeExecuteBatch, fsm.CodeRetryRuns,
	fsm.CodeCatchUp, fsm.CodeStartPlanned,
}

// checkTerms checks that the commands of a deposed leader are rejected (G7):
//
//   - A command that a leader planned is applied in that leader's term or not at all.
//   - Each term has only one proposer.
//   - Nothing that was proposed after a later term's first entry is committed in an older term.
func (w *world) checkTerms(log []*committedEntry) {
	termStart := map[uint64]time.Time{}
	termByIndex := map[uint64]uint64{}
	lastTerm := uint64(0)
	for _, entry := range log {
		if entry.term < lastTerm {
			w.history.failf("G7", "entry %d is of term %d and follows one of term %d",
				entry.index, entry.term, lastTerm)
		}
		lastTerm = entry.term
		if termStart[entry.term].IsZero() {
			termStart[entry.term] = entry.appliedAt
		}
		termByIndex[entry.index] = entry.term
		for i, env := range entry.envelopes {
			_, rejected := entry.results[i].(*fsm.Refusal)
			needsTerm := env.Term != 0 || slices.Contains(commandsThatStart, entry.cmds[i].Code())
			if needsTerm && env.Term != entry.term && !rejected {
				w.history.failf("G7", "%T of term %d was applied in term %d at %d: %+v",
					entry.cmds[i], env.Term, entry.term, entry.index, entry.results[i])
			}
		}
	}
	w.checkProposers(termStart, termByIndex)
}

func (w *world) checkProposers(termStart map[uint64]time.Time, termByIndex map[uint64]uint64) {
	terms := sortedUint64Keys(termStart)
	w.proposals.mu.Lock()
	defer w.proposals.mu.Unlock()
	proposerByTerm := map[uint64]string{}
	for _, p := range w.proposals.list {
		term, known := termByIndex[p.index]
		// No node applied the entry before the simulation ended.
		if !known {
			continue
		}
		if previous := proposerByTerm[term]; previous != "" && previous != p.node {
			w.history.failf("G7", "%s and %s both proposed in term %d", previous, p.node, term)
		}
		proposerByTerm[term] = p.node
		for _, later := range terms {
			if later > term && p.startedAt.After(termStart[later]) {
				w.history.failf("G7", "%s proposed entry %d of term %d at %s, after term %d had begun at %s",
					p.node, p.index, term, w.history.formatTime(p.startedAt), later,
					w.history.formatTime(termStart[later]))
				break
			}
		}
	}
}

func sortedUint64Keys[V any](m map[uint64]V) []uint64 {
	out := make([]uint64, 0, len(m))
	for k := range m {
		out = append(out, k)
	}
	slices.Sort(out)
	return out
}

// clockLog records every change to the nodes' wall clocks.
type clockLog struct {
	mu   sync.Mutex // guards list
	list []clockChange
}

type clockChange struct {
	at     time.Time
	node   string
	offset time.Duration
}

// shift moves n's wall clock by delta, which may be negative, and records the change.
func (c *clockLog) shift(n *node, delta time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.list = append(c.list, clockChange{time.Now(), n.name, time.Duration(n.clockOffset.Add(int64(delta)))})
}

// offsetsAt returns the offset of each node's clock at t, and the time of the last clock change up to t.
func (c *clockLog) offsetsAt(t time.Time) (offsets map[string]time.Duration, lastChange time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	offsets = map[string]time.Duration{}
	for _, change := range c.list {
		if !change.at.After(t) {
			offsets[change.node], lastChange = change.offset, change.at
		}
	}
	return offsets, lastChange
}

// faultPeriods records the periods during which faults affected the nodes or the network between them.
type faultPeriods struct {
	mu   sync.Mutex // guards list
	list []*period
}

type period struct{ from, to time.Time } // to is zero while the period lasts

// begin starts a fault period and returns a function that ends it. The period extends 5 seconds past that call.
func (f *faultPeriods) begin() (end func()) {
	s := &period{from: time.Now()}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.list = append(f.list, s)
	return func() {
		f.mu.Lock()
		defer f.mu.Unlock()
		s.to = time.Now().Add(5 * time.Second)
	}
}

// addAroundNow records a fault period from d before now until d after now.
func (f *faultPeriods) addAroundNow(d time.Duration) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.list = append(f.list, &period{time.Now().Add(-d), time.Now().Add(d)})
}

// isOpen reports whether a fault period has begun and not ended.
func (f *faultPeriods) isOpen() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.ContainsFunc(f.list, func(s *period) bool { return s.to.IsZero() })
}

// overlaps reports whether any fault period overlaps the time between from and to.
func (f *faultPeriods) overlaps(from, to time.Time) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.ContainsFunc(f.list, func(s *period) bool {
		return s.from.Before(to) && (s.to.IsZero() || s.to.After(from))
	})
}

// checkClocks checks nodes whose clock is more than 5 seconds away from two other clocks that agree. Such a node must
// claim nothing if it becomes the leader. If it was already the leader, it must stop claiming within 25 seconds. The
// rule applies only if there was no other fault during that time.
// docs/recovery.md: "That node doesn't lead, and a leader hands over within 25 s. If no majority agrees on the time,
// starts can stop"
func (w *world) checkClocks(log []*committedEntry) {
	const (
		maxSkew         = 6 * time.Second
		stepDownTimeout = 25 * time.Second // two clock checks 10 s apart, plus the leadership transfer
	)
	if len(w.nodes) < 3 || !w.plan.clocksJump {
		return
	}
	proposers := w.proposals.proposersByIndex()
	termStart := map[uint64]time.Time{}
	for _, entry := range log {
		if termStart[entry.term].IsZero() {
			termStart[entry.term] = entry.appliedAt
		}
		leader, known := proposers[entry.index]
		if !known || !slices.ContainsFunc(entry.results, hasClaimedRun) {
			continue
		}
		from := entry.appliedAt.Add(-stepDownTimeout)
		if beforeTerm := termStart[entry.term].Add(-time.Second); beforeTerm.After(from) {
			from = beforeTerm
		}
		offsets, lastClockChange := w.clocks.offsetsAt(entry.appliedAt)
		var others []time.Duration
		for name, offset := range offsets {
			if name != leader {
				others = append(others, offset)
			}
		}
		if (others[0]-others[1]).Abs() >= time.Second || (offsets[leader]-others[0]).Abs() <= maxSkew {
			continue
		}
		w.history.countEvent("claim-far-off")
		if lastClockChange.Before(from) && !w.faultPeriods.overlaps(from, entry.appliedAt) {
			w.history.failf("clock", "%s claims at %d in term %d, its clock is %s off since %s",
				leader, entry.index, entry.term, offsets[leader]-others[0], w.history.formatTime(lastClockChange))
		}
	}
}

// hasClaimedRun reports whether result is the result of a claim that turned at least one tick into a run.
func hasClaimedRun(result any) bool {
	res, _ := result.(fsm.ClaimRunsResult)
	return slices.ContainsFunc(res.Results, func(r model.ClaimResult) bool {
		return r.Outcome == model.ClaimRun
	})
}

// proposersByIndex returns the name of the node that proposed each entry, keyed by log index.
func (p *proposalLog) proposersByIndex() map[uint64]string {
	p.mu.Lock()
	defer p.mu.Unlock()
	out := map[uint64]string{}
	for _, proposed := range p.list {
		out[proposed.index] = proposed.node
	}
	return out
}

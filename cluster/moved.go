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

// A data directory can be copied, and both copies have the member's id, log and key. What a copy can't have is the member's address: a member is
// whoever the others reach there.
//
//   - Nobody asks a copy for its vote, since all dial the member's address. And a node asks for none before another has reached it by its id.
//   - A node whose address is not that of the configuration has moved, or is a copy. Raft is silent on it until so many others have confirmed
//     the new address that those who are left make no majority with a node at the old one.
//   - A node confirms a new address only if nobody answers at the old one.
//
// So nodes that have moved find each other, all at once too. Where the others don't answer, only a person can tell.

const (
	// askEvery is the pause between a node's questions for its own address, while it has reason to ask.
	askEvery = time.Second
	// reachTries is how many election timeouts a node at a known address may take to say who it is.
	reachTries = 3
)

// errSilent is what Raft's connections fail with on a node whose address is not confirmed.
var errSilent = errors.New("this node's address is not confirmed")

// errUnreached keeps a node from asking for votes that nobody has reached.
var errUnreached = errors.New("no other node has reached this one at its address")

// AddressStatus is where a node has a member that asks for it.
type AddressStatus string

// The places.
const (
	PlaceKnown AddressStatus = "known" // the member is reached at the address that the node has
	PlaceFree  AddressStatus = "free"  // nobody answers at that address, and the member does at its new one
	PlaceTaken AddressStatus = "taken" // the new address is confirmed
)

// presence is what a node knows of its own address.
type presence struct {
	instance string      // of this process: a copy of its data directory has another
	reached  atomic.Bool // another member has reached this node by its id
	insisted atomic.Bool // a person says that no other node has this id

	asking chan struct{} // held while the others are asked

	mu  sync.Mutex // guards why
	why string     // Raft is silent; empty = it isn't
}

func (p *presence) silent() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.why
}

// say changes why Raft is silent, and tells whether the text is a new one.
func (p *presence) say(why string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	changed := p.why != why
	p.why = why
	return changed
}

// configured gives a member's address in the configuration, empty for who is not in it.
func (n *Node) configured(id string) string {
	for _, s := range n.raft.GetConfiguration().Configuration().Servers {
		if string(s.ID) == id {
			return string(s.Address)
		}
	}
	return ""
}

// atHome says whether this node is where the configuration has it, or the others have confirmed its new address.
func (n *Node) atHome() bool {
	addr := n.configured(n.cfg.ID)
	return addr == "" || len(n.otherVoters()) == 0 || n.book.of(n.cfg.ID, addr) == n.cfg.Advertise
}

// beSilentIfMoved has Raft say nothing from the start where the address is another one.
func (n *Node) beSilentIfMoved() {
	if !n.atHome() {
		n.presence.say(n.movedText("the others are being asked"))
	}
}

func (n *Node) movedText(more string) string {
	return fmt.Sprintf("this node was at %s and is at %s now: it has moved, or its data directory is a copy; %s", n.configured(n.cfg.ID), n.cfg.Advertise, more)
}

// watchAddress asks the others for this node's address: at the start, and while it is silent or knows of no leader.
func (n *Node) watchAddress(ctx context.Context) {
	for {
		if err := n.book.prune(); err != nil {
			n.log.Warn("address book", "err", err)
		}
		n.findPlace(ctx)
		for due := false; !due; due = n.presence.silent() != "" || n.LeaderID() == "" {
			if !sleep.For(ctx, askEvery+rand.N(askEvery/4)) {
				return
			}
		}
	}
}

// Insist says for a person that no other node has this one's id, and has the others confirm its address. It gives why Raft is still silent, if so.
func (n *Node) Insist(ctx context.Context) (why string) {
	n.presence.insisted.Store(true)
	n.findPlace(ctx)
	return n.presence.silent()
}

// poll is what the others say of this node's address.
type poll struct {
	answers map[string]Verdict // by voter
	voters  int                // this node among them
}

// agree counts those who have this node at its address, or would.
func (p poll) agree() int {
	count := 0
	for _, v := range p.answers {
		if v.Place != "" {
			count++
		}
	}
	return count
}

// complete says whether all others have an answer that another address of theirs would not change.
func (p poll) complete(others []Member) bool {
	return !slices.ContainsFunc(others, func(m Member) bool { return p.answers[m.ID].Place == "" })
}

// need is how many others must agree. Those who are left, with a node at the old address, are no majority then. Where a person insists, it
// is enough to make one.
func (p poll) need(insisted bool) int {
	quorum := p.voters/2 + 1
	if insisted {
		return quorum - 1
	}
	return p.voters - quorum + 1
}

// refusal gives the first thing that speaks against this node, in the order of the ids.
func (p poll) refusal() string {
	for _, id := range slices.Sorted(maps.Keys(p.answers)) {
		switch v := p.answers[id]; v.Outcome {
		case Copied:
			return v.Reason
		case Outdated:
			return "this data directory is an older copy: " + v.Reason
		}
	}
	return ""
}

// lacks says whether a committed entry is on fewer logs than a majority, those counted that did not answer: then some of these data
// directories are older copies.
func (p poll) lacks(last uint64) (entry uint64, lacks bool) {
	for _, v := range p.answers {
		entry = max(entry, v.Commit)
	}
	have := p.voters - 1 - len(p.answers)
	if last >= entry {
		have++
	}
	for _, v := range p.answers {
		if v.Last >= entry || v.Instance == "" { // an older program doesn't say
			have++
		}
	}
	return entry, have < p.voters/2+1
}

// findPlace asks all others where they have this node, and has its new address confirmed if enough of them agree.
func (n *Node) findPlace(ctx context.Context) {
	select {
	case n.presence.asking <- struct{}{}:
		defer func() { <-n.presence.asking }()
	case <-ctx.Done():
		return
	}
	if len(n.otherVoters()) == 0 || n.configured(n.cfg.ID) == "" {
		n.presence.say("")
		return
	}
	home, moved := n.atHome(), false
	p := n.askPlaces(ctx, false)
	for _, v := range p.answers {
		switch {
		case v.Place == PlaceKnown && v.At == n.configured(n.cfg.ID): // only one process answers at an address
			home = true
		case v.Instance == "" && n.presence.reached.Load(): // an older program knows no address but the configuration's
			home = true
		case v.Place == PlaceFree:
			moved = true
			home = home && n.aheadOf(v) // else that node knows better where this one was last
		}
	}
	why := p.refusal()
	if why == "" && !home {
		why = n.doubt(p)
	}
	if why == "" && (moved || !n.atHome()) {
		why = n.settleIn(ctx, home)
	}
	if ctx.Err() == nil && n.presence.say(why) {
		if why != "" {
			n.log.Warn("raft is silent", "reason", why)
		} else {
			n.log.Info("address confirmed", "addr", n.cfg.Advertise)
		}
	}
}

// doubt says what keeps the others from confirming this node's new address.
func (n *Node) doubt(p poll) string {
	if entry, lacks := p.lacks(n.raft.LastIndex()); lacks && !n.presence.insisted.Load() {
		return n.movedText(fmt.Sprintf("entry %d is missing on too many of the nodes that answer: some of their data directories are older copies", entry))
	}
	if p.agree() >= p.need(n.presence.insisted.Load()) {
		return ""
	}
	var missing []string
	for _, m := range n.otherVoters() {
		switch v, ok := p.answers[m.ID]; {
		case !ok:
			missing = append(missing, n.name(m.ID)+" does not answer")
		case v.Instance == "":
			missing = append(missing, n.name(m.ID)+" runs an older version, which can't confirm it")
		case v.Place == "":
			missing = append(missing, v.Reason)
		}
	}
	return n.movedText(strings.Join(missing, ", ") + ". If no other node runs with this directory: spctl cluster moved")
}

// settleIn has the others confirm the address. What they said before is not enough: another node of this id may ask at the same time.
func (n *Node) settleIn(ctx context.Context, home bool) (why string) {
	p := n.askPlaces(ctx, true)
	if why := p.refusal(); why != "" {
		return why
	}
	if !home && p.agree() < p.need(n.presence.insisted.Load()) {
		return n.doubt(p)
	}
	if err := n.book.put(n.cfg.ID, n.cfg.Advertise); err != nil {
		return err.Error()
	}
	return ""
}

// askPlaces asks all other voters, where they are known to be and wherever else members may be.
func (n *Node) askPlaces(ctx context.Context, settle bool) poll {
	var elsewhere []string // found first: a slow name server must not use up the time for the questions
	if n.cfg.Elsewhere != nil {
		elsewhere = n.cfg.Elsewhere()
	}
	ctx, cancel := context.WithTimeout(ctx, 3*n.reachLimit())
	defer cancel()
	others := n.otherVoters()
	p := poll{answers: map[string]Verdict{}, voters: len(others) + 1}
	var group sync.WaitGroup
	var mu sync.Mutex // guards p.answers
	ask := func(id, addr string) {
		group.Go(func() {
			v, err := n.inquire(ctx, id, addr, JoinRequest{Returns: true, Where: true, Settle: settle, Insist: n.presence.insisted.Load()})
			if err != nil || v.ClusterID != n.cfg.ClusterID || v.Instance == n.presence.instance {
				return
			}
			id = cmp.Or(id, v.ID)
			mu.Lock()
			defer mu.Unlock()
			if old, known := p.answers[id]; !known || old.Place == "" {
				p.answers[id] = v
			}
			if p.complete(others) { // nobody needs to be waited for at an address that others have left
				cancel()
			}
		})
	}
	var asked []string
	for _, m := range others {
		ask(m.ID, m.Addr)
		if n.atHome() { // else others may have moved, too, and to each other's addresses
			asked = append(asked, m.Addr)
		}
	}
	for _, addr := range elsewhere {
		if !slices.Contains(asked, addr) && addr != n.cfg.Advertise {
			ask("", addr)
			asked = append(asked, addr)
		}
	}
	group.Wait()
	maps.DeleteFunc(p.answers, func(id string, _ Verdict) bool {
		return !slices.ContainsFunc(others, func(m Member) bool { return m.ID == id })
	})
	return p
}

// reachLimit is how long a node may take to say who it is.
func (n *Node) reachLimit() time.Duration { return reachTries * n.cfg.Timings.Election }

// aheadOf says whether this node's log goes further than that of who answered: then it has the newer configuration, too.
func (n *Node) aheadOf(v Verdict) bool {
	term := n.lastLogTerm()
	return term > v.LastTerm || term == v.LastTerm && n.raft.LastIndex() > v.Last
}

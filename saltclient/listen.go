package saltclient

import (
	"context"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/syscollective/saltpeter/internal/sleep"
)

const (
	// listenEvery is how often it is looked whether minions should be asked for a sign of life.
	listenEvery = 3 * time.Second
	// heardFor is for how long one answer says that minions hear a master. quietAgain is how soon a master is tried again that nobody hears.
	heardFor, quietAgain = time.Minute, 30 * time.Second
	// fewAsked is how many minions are asked first. Where they are silent it is a whole list.
	fewAsked = 5
	// quietRounds is how often nobody must answer to say so. After a master was started its minions need some seconds to come back.
	quietRounds = 3
)

// hearing is whether any minion hears a master. A master is well by all other signs while all minions refuse it: they do that once it has a new key.
type hearing struct {
	asked, heard time.Time // when minions were asked last, and when one answered
	rounds       int       // in which nobody answered, since one did
	newKey       bool      // the master got another key since then
}

// silent reports whether no minion hears the master.
func (h *hearing) silent() bool { return h.rounds >= quietRounds || h.newKey && h.rounds > 0 }

func (h *hearing) due() bool {
	switch {
	case h.silent():
		return time.Since(h.asked) >= quietAgain
	case h.rounds > 0, h.newKey:
		return true
	}
	return time.Since(h.heard) >= heardFor
}

// listen asks some minions of each master for a sign of life, while this node leads.
func (m *Masters) listen(ctx context.Context) {
	for sleep.For(ctx, listenEvery) {
		if m.o.Leads == nil || !m.o.Leads() {
			continue
		}
		m.each(func(c *connection) {
			c.mu.Lock()
			due := c.hearing.due()
			c.mu.Unlock()
			if due {
				c.listen(ctx)
			}
		})
	}
}

// Listen asks minions of all masters for a sign of life now, and tells how the masters are. For people who look for a fault one round is enough.
func (m *Masters) Listen(ctx context.Context) []MasterState {
	m.each(func(c *connection) { c.listen(ctx) })
	all := m.all()
	out := make([]MasterState, len(all))
	for i, c := range all {
		out[i] = c.state()
		c.mu.Lock()
		out[i].Silent = c.err == nil && c.hearing.rounds > 0
		c.mu.Unlock()
	}
	return out
}

// listen asks one round. A master that fails, or has no minions, is not listened to; one with a new key is being started.
func (c *connection) listen(ctx context.Context) {
	c.mu.Lock()
	minions, most, well := slices.Collect(maps.Keys(c.marks.KeyFingerprints.Marks)), fewAsked, c.err == nil || c.hearing.newKey
	if c.hearing.rounds > 0 {
		most = listLimit
	}
	c.mu.Unlock()
	if !well || len(minions) == 0 {
		return
	}
	rand.Shuffle(len(minions), func(i, j int) { minions[i], minions[j] = minions[j], minions[i] })
	asking, cancel := context.WithCancel(ctx)
	defer cancel()
	err := c.ping(asking, callLimit, Ping{Minions: minions[:min(most, len(minions))]}, func(string) { cancel() }) // one is enough
	c.mu.Lock()
	defer c.mu.Unlock()
	if asking.Err() == nil && err == nil {
		c.hearing.rounds++
		c.hearing.asked = time.Now()
	}
}

// hears notes that a minion answered through the master.
func (c *connection) hears() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.hearing = hearing{heard: time.Now()}
}

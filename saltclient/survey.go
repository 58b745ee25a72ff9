package saltclient

import (
	"context"
	"slices"
	"sync"
	"time"
)

// After enough minions have answered, a survey waits as long again for each further reply, within these limits. A
// failover minion never answers through its other masters.
const (
	minOtherMastersWait = 1500 * time.Millisecond
	maxOtherMastersWait = 5 * time.Second
)

// survey is a Salt job whose replies are needed for each master separately. Each master publishes it under its own job
// ID, so a minion runs it once for each of its masters, with its pillar for that master.
type survey struct {
	Publication // if it has no Target, the machines are listed
	machines    []string
	masters     []string      // nil means all
	maxWait     time.Duration // how long to wait for the next reply
	enough      int           // the number of minions whose replies shorten that wait, or 0
	isAskedOnce bool          // the masters share the Publication's job ID instead
}

// collectReplies returns the replies to a survey, by machine and master.
func (m *Masters) collectReplies(ctx context.Context, s survey) map[string]map[string]Return {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	start := time.Now()
	idle := time.AfterFunc(s.maxWait, cancel)
	defer idle.Stop()

	replies := make(map[string]map[string]Return)
	var mu sync.Mutex // guards replies
	addReply := func(master string, r Return) {
		mu.Lock()
		defer mu.Unlock()
		if replies[r.Minion] == nil {
			replies[r.Minion] = make(map[string]Return)
		}
		replies[r.Minion][master] = r
		switch {
		case s.isAskedOnce && len(replies) == len(s.machines):
			cancel()
		case s.enough == 0 || len(replies) < s.enough:
			idle.Reset(s.maxWait)
		default:
			idle.Reset(min(max(time.Since(start), minOtherMastersWait), maxOtherMastersWait))
		}
	}

	m.forEachConnection(func(c *masterConnection) {
		master, p := c.getMaster().Name(), s.Publication
		if s.masters != nil && !slices.Contains(s.masters, master) {
			return
		}
		if !s.isAskedOnce {
			p.ID = m.opts.NewSaltJobID(s.machines)
		}
		collector := newMinionReturnCollector(ctx, p, s.machines, func(r Return) { addReply(master, r) })
		defer collector.cancel()
		collector.publishAndPollMaster(c)
	})
	return replies
}

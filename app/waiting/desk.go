package waiting

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/sleep"
	"github.com/syscollective/saltpeter/wsgateway"
)

const (
	// gather is how long changes are gathered for one word.
	gather = 2 * time.Millisecond
	// remind is how often the leader is told that there are no changes: it may be one that has not heard of this node.
	remind = 2 * time.Second
	// tellLimit bounds one word to the leader, tellAgain is the pause after one that it did not take.
	tellLimit, tellAgain = 5 * time.Second, time.Second
)

// LocalRegistryOptions are what a Desk is made of. All are required.
type LocalRegistryOptions struct {
	Node   string                                                      // this node's id
	Wanted func() bool                                                 // wrappers may wait, by the settings that this node knows
	Tell   func(ctx context.Context, w Update) (UpdateResponse, error) // the leader
	Log    *slog.Logger
}

// LocalRegistry has the wrappers that wait at this node's gateway.
type LocalRegistry struct {
	o    LocalRegistryOptions
	life uint64
	wake chan struct{} // capacity 1
	stay atomic.Bool

	mu      sync.Mutex // guards what follows
	ids     map[wsgateway.Waiter]uint64
	here    map[uint64]wsgateway.Waiter
	changed map[uint64]uint64 // wrapper → number of its last change, of those that the leader may not know
	number  uint64            // of the last change; a wrapper's first one is its id
	heeded  uint64            // up to which the leader knows them
	all     bool              // the leader needs all
}

// NewLocalRegistry makes one. It tells nobody until Run.
func NewLocalRegistry(o LocalRegistryOptions) *LocalRegistry {
	return &LocalRegistry{o: o, life: rand.Uint64(), wake: make(chan struct{}, 1), all: true,
		ids: make(map[wsgateway.Waiter]uint64), here: make(map[uint64]wsgateway.Waiter), changed: make(map[uint64]uint64)}
}

// Wanted implements wsgateway.Waiters.
func (d *LocalRegistry) Wanted() bool { return d.o.Wanted() }

// Stay implements wsgateway.Waiters.
func (d *LocalRegistry) Stay() bool { return d.stay.Load() && d.o.Wanted() }

// Came implements wsgateway.Waiters.
func (d *LocalRegistry) Came(w wsgateway.Waiter) {
	d.mu.Lock()
	d.number++
	id := d.number
	d.ids[w], d.here[id], d.changed[id] = id, w, id
	d.mu.Unlock()
	sleep.Wake(d.wake)
}

// Gone implements wsgateway.Waiters.
func (d *LocalRegistry) Gone(w wsgateway.Waiter) {
	d.mu.Lock()
	id := d.ids[w]
	delete(d.ids, w)
	delete(d.here, id)
	d.number++
	d.changed[id] = d.number
	d.mu.Unlock()
	sleep.Wake(d.wake)
}

// All tells a new leader who waits here.
func (d *LocalRegistry) All(struct{}) (Update, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.everybody(), nil
}

// everybody needs the lock.
func (d *LocalRegistry) everybody() Update {
	w := Update{Node: d.o.Node, Life: d.life, To: d.number, All: true}
	for _, id := range slices.Sorted(maps.Keys(d.here)) {
		w.Came = append(w.Came, StandbyWrapper{ID: id, Sight: d.here[id].Sight()})
	}
	return w
}

// update gives what the leader is to be told now.
func (d *LocalRegistry) update() Update {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.all {
		return d.everybody()
	}
	w := Update{Node: d.o.Node, Life: d.life, From: d.heeded, To: d.number}
	for _, id := range slices.Sorted(maps.Keys(d.changed)) {
		if here := d.here[id]; here != nil {
			w.Came = append(w.Came, StandbyWrapper{ID: id, Sight: here.Sight()})
		} else {
			w.Gone = append(w.Gone, id)
		}
	}
	return w
}

func (d *LocalRegistry) settle(w *Update, h UpdateResponse) {
	d.stay.Store(h.Stay)
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.all = h.Again; d.all {
		return
	}
	d.heeded = w.To
	maps.DeleteFunc(d.changed, func(_, number uint64) bool { return number <= w.To })
}

// Run tells the leader of each change, until ctx ends.
func (d *LocalRegistry) Run(ctx context.Context) error {
	tick := time.NewTicker(remind)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
			if d.idle() {
				continue
			}
		case <-d.wake:
			sleep.For(ctx, gather)
		}
		d.tell(ctx)
	}
}

// idle reports whether nobody waits here, and the leader knows it.
func (d *LocalRegistry) idle() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return len(d.here)+len(d.changed) == 0
}

// tell goes on until the leader knows all.
func (d *LocalRegistry) tell(ctx context.Context) {
	for ctx.Err() == nil {
		w := d.update()
		limit, cancel := context.WithTimeout(ctx, tellLimit)
		h, err := d.o.Tell(limit, w)
		cancel()
		if err != nil { // it may have been taken: to hear it twice does no harm
			d.o.Log.Debug("leader was not told who waits here", "err", err)
			sleep.For(ctx, tellAgain)
			return
		}
		if d.settle(&w, h); !h.Again {
			return
		}
		if w.All { // it has just begun to lead, and asks by itself
			sleep.For(ctx, tellAgain)
		}
	}
}

// Hand hands a launch to wrappers that wait here, and gives the targets of those that certainly did not get it.
func (d *LocalRegistry) Hand(h Dispatch) (missed []uint32, err error) {
	run := h.Run
	for i, id := range h.IDs[:min(len(h.IDs), len(h.Targets))] {
		d.mu.Lock()
		w := d.here[id]
		d.mu.Unlock()
		run.Ref.Target = h.Targets[i]
		if w == nil || !w.Launch(h.Launch, []saltpeter.LaunchedRun{run}) {
			missed = append(missed, run.Ref.Target)
		}
	}
	return missed, nil
}

// younger orders wrappers of one machine, the one first that takes launches.
func younger(a, b post) int {
	return cmp.Or(cmp.Compare(b.since, a.since), cmp.Compare(b.came, a.came))
}

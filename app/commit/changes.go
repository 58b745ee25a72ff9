package commit

import (
	"context"
	"sync"

	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/sleep"
)

// StateChangeNotifier accumulates changes of the replicated state, so that a separate goroutine can deliver them to the
// node's components. That way the state machine never waits for a component.
type StateChangeNotifier struct {
	wake chan struct{}

	mu         sync.Mutex // guards the fields below
	pending    fsm.Change
	nextChange chan struct{} // closed on the next change
	nextEpoch  chan struct{} // closed when the next epoch begins
}

// NewStateChangeNotifier returns a StateChangeNotifier with nothing pending.
func NewStateChangeNotifier() *StateChangeNotifier {
	return &StateChangeNotifier{
		wake:       make(chan struct{}, 1),
		nextChange: make(chan struct{}),
		nextEpoch:  make(chan struct{}),
	}
}

// Record adds change to the pending changes. Raft's apply goroutine calls it after every entry.
func (c *StateChangeNotifier) Record(change fsm.Change) {
	c.mu.Lock()
	c.pending.Runs = append(c.pending.Runs, change.Runs...)
	c.pending.Kills = append(c.pending.Kills, change.Kills...)
	c.pending.Plan = c.pending.Plan || change.Plan
	c.pending.Epoch = c.pending.Epoch || change.Epoch
	c.mu.Unlock()
	sleep.NotifyNonBlocking(c.wake)
}

// takePending returns and clears the pending changes, and wakes the goroutines that wait on [StateChangeNotifier.Next].
// After a restore or recovery, it also wakes those that wait on [StateChangeNotifier.NextEpoch].
func (c *StateChangeNotifier) takePending() fsm.Change {
	c.mu.Lock()
	defer c.mu.Unlock()
	change := c.pending
	c.pending = fsm.Change{}
	close(c.nextChange)
	c.nextChange = make(chan struct{})
	if change.Epoch {
		close(c.nextEpoch)
		c.nextEpoch = make(chan struct{})
	}
	return change
}

// NextEpoch returns a channel that is closed when a restore or recovery next starts a new epoch (generation) of the
// replicated state.
func (c *StateChangeNotifier) NextEpoch() <-chan struct{} {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.nextEpoch
}

// Next returns a channel that is closed on the next change of the replicated state.
func (c *StateChangeNotifier) Next() <-chan struct{} {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.nextChange
}

// Deliver calls notify with all changes until ctx is done. Changes that arrive close together are merged into one call.
func (c *StateChangeNotifier) Deliver(ctx context.Context, notify func(fsm.Change)) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-c.wake:
		}
		notify(c.takePending())
	}
}

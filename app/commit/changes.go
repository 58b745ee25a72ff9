package commit

import (
	"context"
	"sync"

	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/sys/sleep"
)

// StateChangeNotifier passes changes of the replicated state to the node's components. It collects the changes for
// another goroutine to deliver, so the state machine never waits for a component.
type StateChangeNotifier struct {
	wake chan struct{} // signals Deliver that there are pending changes

	mu         sync.Mutex    // guards the fields below
	pending    fsm.Change    // the changes since the last delivery
	nextChange chan struct{} // closed on the next change
	nextEpoch  chan struct{} // closed on the next restore or recovery
}

// NewStateChangeNotifier returns a StateChangeNotifier with nothing pending.
func NewStateChangeNotifier() *StateChangeNotifier {
	return &StateChangeNotifier{
		wake:       make(chan struct{}, 1),
		nextChange: make(chan struct{}),
		nextEpoch:  make(chan struct{}),
	}
}

// Record adds change to the pending changes. The state machine calls it after applying each log entry.
func (c *StateChangeNotifier) Record(change fsm.Change) {
	c.mu.Lock()
	c.pending.Runs = append(c.pending.Runs, change.Runs...)
	c.pending.Kills = append(c.pending.Kills, change.Kills...)
	c.pending.NeedsReplan = c.pending.NeedsReplan || change.NeedsReplan // jobs or settings changed
	c.pending.NewEpoch = c.pending.NewEpoch || change.NewEpoch
	c.mu.Unlock()
	sleep.NotifyNonBlocking(c.wake)
}

// takePending returns the pending changes and clears them. It also wakes the goroutines that are waiting for a change.
func (c *StateChangeNotifier) takePending() fsm.Change {
	c.mu.Lock()
	defer c.mu.Unlock()
	change := c.pending
	c.pending = fsm.Change{}
	close(c.nextChange)
	c.nextChange = make(chan struct{})
	if change.NewEpoch {
		close(c.nextEpoch)
		c.nextEpoch = make(chan struct{})
	}
	return change
}

// NextEpoch returns a channel that is closed the next time that a restore or recovery replaces the replicated state.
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

// Deliver calls notify whenever the replicated state has changed, until ctx is done. Changes that arrive close together
// are merged into one call.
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

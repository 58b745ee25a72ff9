package cluster

import "sync"

// changeNotifier wakes all goroutines that wait for a change.
type changeNotifier struct {
	mu sync.Mutex // guards ch
	ch chan struct{}
}

func newChangeNotifier() *changeNotifier { return &changeNotifier{ch: make(chan struct{})} }

// changed returns a channel that is closed by the next call to notify. Get the channel before checking the state, so
// that no change is missed.
func (n *changeNotifier) changed() <-chan struct{} {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.ch
}

// notify wakes all goroutines that are waiting on a channel from the changed method.
func (n *changeNotifier) notify() {
	n.mu.Lock()
	defer n.mu.Unlock()
	close(n.ch)
	n.ch = make(chan struct{})
}

// trySend sends on c without blocking, and reports whether it succeeded.
func trySend(c chan struct{}) bool {
	select {
	case c <- struct{}{}:
		return true
	default:
		return false
	}
}

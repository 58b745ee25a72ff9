package scheduler

import (
	"context"
	"slices"
	"sync"
	"time"
)

// The leader pings machines whose wrapper has not connected after a launch. A response shows that the machine is up, so
// the wrapper may have failed to start. The leader then asks the launcher for the error.

// pingCollectDelay is how long the leader collects ping responses before it acts on them. If a machine responds but has
// no wrapper, the leader asks the launcher why. The delay lets the leader ask about many machines at once.
const pingCollectDelay = 100 * time.Millisecond

// pingResponseTracker tracks the responses to one ping of several machines. Each response is handled as it arrives,
// so a machine that is down does not delay decisions about the others.
type pingResponseTracker struct {
	leader     *leaderTermState
	responders chan string // machines that responded; buffered to hold all machines

	mu      sync.Mutex      // guards pending
	pending map[string]bool // machines that have not responded yet
}

// recordResponse records that a machine has responded to the ping. It ignores repeated responses.
func (t *pingResponseTracker) recordResponse(machine string) {
	t.mu.Lock()
	isFirstResponse := t.pending[machine]
	delete(t.pending, machine)
	t.mu.Unlock()
	if isFirstResponse {
		t.leader.silence.recordPing([]string{machine}, pingAnswered, t.leader.clock.now())
		t.responders <- machine
	}
}

// unresponsiveMachines returns the machines that have not responded to the ping.
func (t *pingResponseTracker) unresponsiveMachines(machines []string) []string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(machines), func(m string) bool { return !t.pending[m] })
}

// fetchLaunchErrorsOfResponders handles machines that respond to the ping but have not started a wrapper. It fetches
// their launch errors to find out why. It runs until t.responders is closed.
func (t *pingResponseTracker) fetchLaunchErrorsOfResponders(ctx context.Context) {
	for first := range t.responders {
		machines := t.collectResponders(first)
		// t.leader.silence tracks the targets that await a wrapper. fetchLaunchErrors locks it around the callback.
		t.leader.fetchLaunchErrors(ctx, func() []*watchedTarget {
			return t.leader.silence.targetsOnMachinesLocked(machines)
		})
	}
}

// collectResponders returns firstResponder and all further machines that respond within pingCollectDelay.
func (t *pingResponseTracker) collectResponders(firstResponder string) []string {
	machines := []string{firstResponder}
	timeout := time.After(pingCollectDelay)
	for {
		select {
		case machine, ok := <-t.responders:
			if !ok {
				return machines
			}
			machines = append(machines, machine)
		case <-timeout:
			return machines
		}
	}
}

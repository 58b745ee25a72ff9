package scheduler

import (
	"context"
	"slices"
	"sync"
	"time"
)

// pingCollectDelay is how long to collect ping responses before asking the launcher why the responding machines started
// no wrapper. Batching reduces the number of queries to the launcher.
const pingCollectDelay = 100 * time.Millisecond

// pingRound tracks the responses to one ping of several machines. If the launcher supports it, each response is handled
// as it arrives, so a machine that is down does not delay decisions about the others.
type pingRound struct {
	leader     *leadership
	responders chan string // machines that responded; buffered to hold all machines

	mu      sync.Mutex      // guards pending
	pending map[string]bool // machines that have not responded yet
}

// ping pings the machines, and returns when all have responded or ctx is done.
func (r *pingRound) ping(ctx context.Context, launcher Launcher, machines []string) error {
	if streaming, ok := launcher.(StreamingPinger); ok {
		return streaming.PingEach(ctx, machines, r.recordResponse)
	}
	answered, err := launcher.Ping(ctx, machines)
	for _, machine := range answered {
		r.recordResponse(machine)
	}
	return err
}

func (r *pingRound) recordResponse(machine string) {
	r.mu.Lock()
	first := r.pending[machine]
	delete(r.pending, machine)
	r.mu.Unlock()
	if first {
		r.leader.silence.recordPing([]string{machine}, map[string]bool{machine: true}, true, r.leader.clock.now())
		r.responders <- machine
	}
}

// unresponsive returns the machines that have not responded to the ping.
func (r *pingRound) unresponsive(machines []string) []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(machines), func(m string) bool { return !r.pending[m] })
}

// fetchResponderLaunchErrors asks the launcher why no wrapper has connected from the machines that responded to the
// ping. It returns when the responders channel is closed and drained.
func (r *pingRound) fetchResponderLaunchErrors(ctx context.Context) {
	for first := range r.responders {
		machines := r.collectResponders(first)
		r.leader.fetchLaunchErrors(ctx, func() []*watchedTarget {
			return r.leader.silence.targetsOnMachinesLocked(machines)
		})
	}
}

// collectResponders returns firstResponder and all further machines that respond within pingCollectDelay.
func (r *pingRound) collectResponders(firstResponder string) []string {
	machines := []string{firstResponder}
	timeout := time.After(pingCollectDelay)
	for {
		select {
		case machine, ok := <-r.responders:
			if !ok {
				return machines
			}
			machines = append(machines, machine)
		case <-timeout:
			return machines
		}
	}
}

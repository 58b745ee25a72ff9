package scheduler

import (
	"context"
	"slices"
	"sync"
	"time"
)

// gatherAnswers is how long answers to a ping are gathered before it is asked what these machines said: each question costs the launcher something.
const gatherAnswers = 100 * time.Millisecond

// pingRound takes the answers to one ping, each as it comes where the launcher tells it: a machine that is down holds up the verdict on no other.
type pingRound struct {
	l    *leadership
	came chan string // who answered; room for all

	mu     sync.Mutex      // guards silent
	silent map[string]bool // who has not answered yet
}

// listen pings, and returns when all have answered or ctx ends.
func (h *pingRound) listen(ctx context.Context, launcher Launcher, machines []string) error {
	if t, ok := launcher.(StreamingPinger); ok {
		return t.PingEach(ctx, machines, h.answered)
	}
	answered, err := launcher.Ping(ctx, machines)
	for _, machine := range answered {
		h.answered(machine)
	}
	return err
}

func (h *pingRound) answered(machine string) {
	h.mu.Lock()
	first := h.silent[machine]
	delete(h.silent, machine)
	h.mu.Unlock()
	if first {
		h.l.silence.pinged([]string{machine}, map[string]bool{machine: true}, true, h.l.clock.now())
		h.came <- machine
	}
}

func (h *pingRound) unheard(machines []string) []string {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(machines), func(m string) bool { return !h.silent[m] })
}

// askWhy asks why no wrapper comes from machines that answered, until came is closed and empty.
func (h *pingRound) askWhy(ctx context.Context) {
	for first := range h.came {
		machines := h.gather(first)
		h.l.askWhy(ctx, func() []*watchedTarget { return h.l.silence.on(machines) })
	}
}

// gather gives who answers within a moment.
func (h *pingRound) gather(first string) []string {
	machines, over := []string{first}, time.After(gatherAnswers)
	for {
		select {
		case machine, more := <-h.came:
			if !more {
				return machines
			}
			machines = append(machines, machine)
		case <-over:
			return machines
		}
	}
}

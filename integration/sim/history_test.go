package sim

import (
	"fmt"
	"sync"
	"time"
)

// history is the log of one simulation. It is printed to help find the cause of a failure.
type history struct {
	startedAt time.Time

	mu         sync.Mutex // guards the fields below
	lines      []string
	violations []string
	counts     map[string]int // number of faults and other events, by kind
}

func newHistory() *history { return &history{startedAt: time.Now(), counts: map[string]int{}} }

func (h *history) logf(format string, args ...any) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.logfLocked(format, args...)
}

func (h *history) logfLocked(format string, args ...any) {
	h.lines = append(h.lines, fmt.Sprintf("%9.3f ", time.Since(h.startedAt).Seconds())+fmt.Sprintf(format, args...))
}

// recordFault logs a fault and increments the count for its kind.
func (h *history) recordFault(kind, format string, args ...any) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.counts[kind]++
	h.logfLocked("FAULT "+kind+" "+format, args...)
}

// countEvent increments the count for a kind of event that is not a fault.
func (h *history) countEvent(kind string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.counts[kind]++
}

// occurred reports whether a fault or event of the given kind was counted.
func (h *history) occurred(kind string) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.counts[kind] > 0
}

// failf records a violation of the named rule, such as "G1" or "liveness".
func (h *history) failf(rule, format string, args ...any) {
	h.mu.Lock()
	defer h.mu.Unlock()
	text := rule + ": " + fmt.Sprintf(format, args...)
	h.violations = append(h.violations, text)
	h.logfLocked("BROKEN %s", text)
}

// results returns the violations and all logged lines.
func (h *history) results() (violations, lines []string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.violations, h.lines
}

func (h *history) failed() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return len(h.violations) > 0
}

// pauseGate simulates a paused process or machine. Goroutines that call wait block while the gate is closed.
type pauseGate struct {
	mu sync.Mutex // guards reopened
	// reopened is nil while the gate is open. Otherwise, the channel is closed when the gate opens again.
	reopened chan struct{}
}

// wait blocks while the gate is closed.
func (g *pauseGate) wait() {
	for {
		g.mu.Lock()
		reopened := g.reopened
		g.mu.Unlock()
		if reopened == nil {
			return
		}
		<-reopened
	}
}

// close closes the gate and reports whether it was open.
func (g *pauseGate) close() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.reopened != nil {
		return false
	}
	g.reopened = make(chan struct{})
	return true
}

func (g *pauseGate) open() {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.reopened != nil {
		close(g.reopened)
		g.reopened = nil
	}
}

// formatTime formats t as seconds since the start of the simulation, like the timestamps in the history.
func (h *history) formatTime(t time.Time) string {
	return fmt.Sprintf("%.3f", t.Sub(h.startedAt).Seconds())
}

package summary

import (
	"context"
	"fmt"
	"maps"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/syscollective/saltpeter"
)

// Bounds of what is read of the change feed.
const (
	chunkEvents     = 8192
	maxManualEvents = 50_000
)

// manualEvents remembers the few events of the change feed that report pauses, maintenance and known failures. The feed is too large to read
// for one answer, so each answer reads what is new, and then further back.
type manualEvents struct {
	mu     sync.Mutex // guards what follows
	epoch  uint64
	chunks map[uint64]*eventChunk // by the numbers of their events, divided by chunkEvents
}

type eventChunk struct {
	next   uint64 // number of the first event that was not read
	millis int64  // of its first event
	events []saltpeter.Event
}

// read gives those events, and the time from which they are complete: 0 if none is missing.
func (m *manualEvents) read(ctx context.Context, feed Feed, epoch uint64, until time.Time) (events []saltpeter.Event, from int64, err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.chunks == nil || m.epoch != epoch {
		m.chunks, m.epoch = map[uint64]*eventChunk{}, epoch
	}
	first, next := feed.Bounds()
	maps.DeleteFunc(m.chunks, func(n uint64, _ *eventChunk) bool { return n < first/chunkEvents })
	for end := next; end > first; {
		n := (end - 1) / chunkEvents
		begin := max(n*chunkEvents, first)
		if m.chunks[n] == nil {
			m.chunks[n] = &eventChunk{}
		}
		c := m.chunks[n]
		if c.next < end && from != 0 && (time.Now().After(until) || len(events) > maxManualEvents) {
			return events, from, ctx.Err()
		}
		if err := c.read(feed, max(c.next, begin), end); err != nil {
			return nil, 0, fmt.Errorf("read events: %w", err)
		}
		events, from, end = append(events, c.events...), c.millis, begin
	}
	if first <= 1 && epoch <= 1 { // a restore begins another feed
		from = 0
	}
	return events, from, nil
}

func (c *eventChunk) read(feed Feed, begin, end uint64) error {
	if begin >= end {
		return nil
	}
	return feed.Events(begin, func(e saltpeter.Event) bool {
		if e.Seq >= end {
			return false
		}
		if c.next = e.Seq + 1; c.millis == 0 {
			c.millis = e.Millis
		}
		switch e.Type {
		case saltpeter.EventWindowSet, saltpeter.EventWindowLifted, saltpeter.EventKnownSet, saltpeter.EventKnownLifted:
			c.events = append(c.events, e)
		}
		return true
	})
}

// windowOfEvent reads a window back from the text of its event: `pause of job "backup" by mira (a reason)`.
func windowOfEvent(e *saltpeter.Event) (w saltpeter.Window, ok bool) {
	if e.Type != saltpeter.EventWindowSet && e.Type != saltpeter.EventWindowLifted {
		return w, false
	}
	what, rest, _ := strings.Cut(e.Text, " of ")
	scope, rest, _ := strings.Cut(rest, " ")
	w.Pause, w.Actor = what == "pause", e.Actor
	if quoted, err := strconv.QuotedPrefix(rest); err == nil {
		w.Name, _ = strconv.Unquote(quoted) // QuotedPrefix has checked it
		rest = rest[len(quoted):]
	}
	rest = strings.TrimPrefix(strings.TrimSpace(rest), "by "+e.Actor)
	w.Reason = strings.TrimSuffix(strings.TrimPrefix(strings.TrimSpace(rest), "("), ")")
	w.Scope, ok = saltpeter.ParseScope(scope)
	return w, ok
}

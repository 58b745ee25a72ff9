package summary

import (
	"context"
	"fmt"
	"maps"
	"sync"
	"time"

	"github.com/syscollective/saltpeter"
)

const (
	// eventsPerChunk is how many consecutive events are read from the change feed and cached as one unit.
	eventsPerChunk = 8192
	// maxActionEvents limits how many events about user actions are loaded. Once there are more than this, no older
	// events are read from the change feed.
	maxActionEvents = 50_000
)

// userActionEventCache caches the events about user actions, such as pausing a job or setting a maintenance window.
//
// These events come from the cluster's event log, which is too large to scan in one request. Each request therefore
// adds to the cache: it loads the new events first, and then older ones until it runs out of time.
type userActionEventCache struct {
	mu     sync.Mutex // guards the fields below
	epoch  uint64
	chunks map[uint64]*userActionEventChunk // keyed by event number divided by eventsPerChunk
}

// userActionEventChunk caches the user actions found in one section of the change feed. Each section contains
// eventsPerChunk events, including events that are not user actions.
type userActionEventChunk struct {
	next        uint64 // number of the first unread event
	firstMillis int64  // time of the first event in the chunk, in Unix milliseconds
	events      []saltpeter.Event
}

// read returns the events that describe user actions. It loads any uncached events from the change feed, newest first,
// until the deadline.
//
// The list may be incomplete. If so, completeFrom is a time in Unix milliseconds, and only events before that time can
// be missing. For a complete list, completeFrom is 0.
func (c *userActionEventCache) read(
	ctx context.Context, feed Feed, epoch uint64, deadline time.Time,
) (events []saltpeter.Event, completeFrom int64, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()

	// Forget the events that the feed no longer has. A restore begins a new epoch, with a new feed.
	if c.chunks == nil || c.epoch != epoch {
		c.chunks = map[uint64]*userActionEventChunk{}
		c.epoch = epoch
	}
	first, next := feed.Bounds()
	maps.DeleteFunc(c.chunks, func(chunkNum uint64, _ *userActionEventChunk) bool {
		return chunkNum < first/eventsPerChunk
	})

	// Visit the chunks from newest to oldest. Each pass covers the event numbers in [begin, end).
	for end := next; end > first; {
		chunkNum := (end - 1) / eventsPerChunk
		begin := max(chunkNum*eventsPerChunk, first)
		if c.chunks[chunkNum] == nil {
			c.chunks[chunkNum] = &userActionEventChunk{}
		}
		chunk := c.chunks[chunkNum]

		// The limits apply neither to the newest chunk nor to chunks that are fully cached.
		isNewest := completeFrom == 0
		isCached := chunk.next >= end
		if !isNewest && !isCached {
			if time.Now().After(deadline) || len(events) > maxActionEvents {
				return events, completeFrom, ctx.Err()
			}
		}

		if err := chunk.read(feed, max(chunk.next, begin), end); err != nil {
			return nil, 0, fmt.Errorf("read events: %w", err)
		}
		events = append(events, chunk.events...)
		completeFrom = chunk.firstMillis
		end = begin
	}

	// Nothing is missing if the feed still has its first event, and the cluster has never been restored.
	if first <= 1 && epoch <= 1 {
		completeFrom = 0
	}
	return events, completeFrom, nil
}

// read reads the events with numbers in [begin, end) from feed, and stores those that report user actions.
func (c *userActionEventChunk) read(feed Feed, begin, end uint64) error {
	if begin >= end {
		return nil
	}
	return feed.Events(begin, func(e saltpeter.Event) bool {
		if e.Seq >= end {
			return false
		}
		c.next = e.Seq + 1
		if c.firstMillis == 0 {
			c.firstMillis = e.Millis
		}
		switch e.Type {
		case saltpeter.EventWindowSet, saltpeter.EventWindowLifted, saltpeter.EventKnownFailureSet,
			saltpeter.EventKnownFailureCleared, saltpeter.EventStartPlanned, saltpeter.EventStartDropped:
			c.events = append(c.events, e)
		}
		return true
	})
}

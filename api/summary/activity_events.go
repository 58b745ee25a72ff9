package summary

import (
	"context"
	"fmt"
	"maps"
	"sync"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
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
// These events come from the change feed, the cluster's stream of all events, which is too large to scan in one
// request. Each request therefore adds to the cache: it loads the new events first, and then older ones until it runs
// out of time.
type userActionEventCache struct {
	mu     sync.Mutex                       // guards the fields below
	epoch  uint64                           // epoch of the chunks; each restore or recovery begins a new one
	chunks map[uint64]*userActionEventChunk // keyed by sequence number divided by eventsPerChunk
}

// userActionEventChunk caches the user actions found in one section of the change feed. Each section contains
// eventsPerChunk events, including events that are not user actions.
type userActionEventChunk struct {
	unreadSeq   uint64 // sequence number after the last loaded event, or 0 if none is loaded
	firstMillis int64  // time of the first event in the chunk, in Unix milliseconds
	events      []model.Event
}

// read returns the events that describe user actions. It may leave out older events, for example if the deadline
// passes.
//
// completeFrom is 0 if no events are missing. Otherwise it is a time in Unix milliseconds, and the list is complete
// from that time on.
func (c *userActionEventCache) read(
	ctx context.Context, feed Feed, epoch uint64, deadline time.Time,
) (events []model.Event, completeFrom int64, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()

	// Forget the events that the feed no longer has. Each epoch has a new feed.
	if c.chunks == nil || c.epoch != epoch {
		c.chunks = map[uint64]*userActionEventChunk{}
		c.epoch = epoch
	}
	feedBegin, feedEnd := feed.Bounds() // the feed holds the sequence numbers in [feedBegin, feedEnd)
	maps.DeleteFunc(c.chunks, func(chunkNum uint64, _ *userActionEventChunk) bool {
		return chunkNum < feedBegin/eventsPerChunk
	})

	// Visit the chunks from newest to oldest. Each iteration covers the sequence numbers in [begin, end).
	for end := feedEnd; end > feedBegin; {
		chunkNum := (end - 1) / eventsPerChunk
		begin := max(chunkNum*eventsPerChunk, feedBegin)
		if c.chunks[chunkNum] == nil {
			c.chunks[chunkNum] = &userActionEventChunk{}
		}
		chunk := c.chunks[chunkNum]

		// A partial list needs a time for completeFrom, so the newest chunk is always loaded. A cached chunk needs no
		// loading, so the limits don't apply to it either.
		canReturnPartial := completeFrom != 0
		needsLoading := chunk.unreadSeq < end
		if canReturnPartial && needsLoading {
			if time.Now().After(deadline) || len(events) > maxActionEvents {
				return events, completeFrom, ctx.Err() // not an error, unless the request has ended too
			}
		}

		if err := chunk.load(feed, max(chunk.unreadSeq, begin), end); err != nil {
			return nil, 0, fmt.Errorf("read events: %w", err)
		}
		events = append(events, chunk.events...)
		completeFrom = chunk.firstMillis
		end = begin
	}

	// Nothing is missing if the feed still has its first event, and the cluster has never been restored. Sequence
	// numbers and epochs both start at 1.
	if feedBegin <= 1 && epoch <= 1 {
		completeFrom = 0
	}
	return events, completeFrom, nil
}

// load reads the events with sequence numbers in [begin, end) from feed, and stores those that report user actions.
func (c *userActionEventChunk) load(feed Feed, begin, end uint64) error {
	if begin >= end {
		return nil
	}
	return feed.Events(begin, func(e model.Event) bool {
		if e.Seq >= end {
			return false
		}
		c.unreadSeq = e.Seq + 1
		if c.firstMillis == 0 {
			c.firstMillis = e.Millis
		}
		switch e.Type {
		case model.EventWindowSet, model.EventWindowLifted, model.EventKnownFailureSet,
			model.EventKnownFailureCleared, model.EventStartPlanned, model.EventStartDropped,
			model.EventMachineKilled:
			c.events = append(c.events, e)
		}
		return true
	})
}

package summary

import (
	"testing"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
)

// fakeLongFeed is a change feed in which every thousandth event sets a maintenance window. It counts the events that
// are read.
type fakeLongFeed struct {
	Feed
	next       uint64
	eventsRead int
}

func (f *fakeLongFeed) Bounds() (first, next uint64) { return 1, f.next }

func (f *fakeLongFeed) Events(from uint64, yield func(model.Event) bool) error {
	for seq := from; seq < f.next; seq++ {
		e := model.Event{Seq: seq, Millis: int64(seq)}
		f.eventsRead++
		if seq%1000 == 0 {
			e.Type = model.EventWindowSet
		}
		if !yield(e) {
			break
		}
	}
	return nil
}

func TestActionEventCacheReadsEachEventOnceNewestFirst(t *testing.T) {
	var cache userActionEventCache
	feed := &fakeLongFeed{next: 2*eventsPerChunk + 1000}
	events, from, err := cache.read(t.Context(), feed, 1, time.Time{})
	if err != nil || len(events) != 1 || from != 2*eventsPerChunk {
		t.Fatalf("past the deadline: %d events from %d, %v, want 1 from the newest chunk", len(events), from, err)
	}
	for _, added := range []uint64{0, 1000} {
		feed.next += added
		events, from, err = cache.read(t.Context(), feed, 1, time.Now().Add(time.Hour))
		if err != nil || len(events) != int(feed.next/1000) || from != 0 || feed.eventsRead > int(feed.next)+2 {
			t.Errorf("got %d events from %d in %d reads, %v, want all, each read once",
				len(events), from, feed.eventsRead, err)
		}
	}
}

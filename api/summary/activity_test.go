package summary

import (
	"testing"
	"time"

	"github.com/syscollective/saltpeter"
)

// longFeed has a maintenance in every thousandth event, and counts what is read.
type longFeed struct {
	Feed
	next uint64
	read int
}

func (f *longFeed) Bounds() (first, next uint64) { return 1, f.next }

func (f *longFeed) Events(from uint64, yield func(saltpeter.Event) bool) error {
	for seq := from; seq < f.next; seq++ {
		e := saltpeter.Event{Seq: seq, Millis: int64(seq)}
		if f.read++; seq%1000 == 0 {
			e.Type = saltpeter.EventWindowSet
		}
		if !yield(e) {
			break
		}
	}
	return nil
}

func TestEventsAreReadOnceAndNewestFirst(t *testing.T) {
	var m manualEvents
	feed := &longFeed{next: 2*chunkEvents + 1000}
	events, from, err := m.read(t.Context(), feed, 1, time.Time{})
	if err != nil || len(events) != 1 || from != 2*chunkEvents {
		t.Fatalf("without time: %d events from %d, %v", len(events), from, err)
	}
	for _, added := range []uint64{0, 1000} {
		feed.next += added
		events, from, err = m.read(t.Context(), feed, 1, time.Now().Add(time.Hour))
		if err != nil || len(events) != int(feed.next/1000) || from != 0 || feed.read > int(feed.next)+2 {
			t.Errorf("%d events from %d after reading %d, %v", len(events), from, feed.read, err)
		}
	}
}

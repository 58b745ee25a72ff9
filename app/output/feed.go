package output

import (
	"errors"
	"fmt"

	"github.com/fxamacker/cbor/v2"

	"github.com/syscollective/saltpeter/app/commit"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/sinks"
)

// Feed reads the change feed, a log of the events of all runs. The API and package sinks use it.
type Feed struct {
	state   *fsm.Store
	changes *commit.StateChangeNotifier
}

// NewFeed returns the Feed of a state machine.
func NewFeed(state *fsm.Store, changes *commit.StateChangeNotifier) Feed { return Feed{state, changes} }

// Bounds returns the sequence numbers of the oldest retained event and of the next event to be written.
func (f Feed) Bounds() (first, next uint64) {
	store := f.state.Feed()
	if store == nil {
		return 1, 1 // no events yet; sequence numbers start at 1
	}
	bounds := store.Bounds()
	return bounds.First, bounds.Next
}

// Events calls yield for each event in order, starting at sequence number firstSeq, until yield returns false.
func (f Feed) Events(firstSeq uint64, yield func(model.Event) bool) error {
	return f.Records(firstSeq, func(r sinks.Record) bool { return yield(r.Event) })
}

// Records is like [Feed.Events], but also passes each event's encoded bytes. The bytes are valid only until yield
// returns.
func (f Feed) Records(firstSeq uint64, yield func(sinks.Record) bool) error {
	store := f.state.Feed()
	if store == nil {
		return nil
	}

	var decodeErr error
	var record sinks.Record // reused for all events, because decoding makes it escape to the heap
	err := store.Read(firstSeq, func(seq uint64, data []byte) bool {
		record = sinks.Record{Encoded: data}
		if decodeErr = cbor.Unmarshal(data, &record.Event); decodeErr != nil {
			decodeErr = fmt.Errorf("decode event %d: %w", seq, decodeErr)
			return false
		}
		return yield(record)
	})
	return errors.Join(err, decodeErr)
}

// Changed returns a channel that is closed when there may be new events.
func (f Feed) Changed() <-chan struct{} { return f.changes.Next() }

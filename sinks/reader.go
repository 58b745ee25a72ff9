package sinks

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"log/slog"
	"strings"
	"time"

	"github.com/syscollective/saltpeter"
)

// Times of a Reader.
const (
	markEvery   = 5 * time.Second // while there is always something to bring
	markQuiet   = time.Second     // after the last event
	tellEvery   = time.Minute     // of the same problem
	retryFirst  = time.Second
	retryMost   = time.Minute
	readEvents  = 2000 // at a time
	readScanned = 50_000
	readTexts   = 4 << 20 // bytes of stored events
)

// The same of a Reader that gathers.
const (
	gatherEvents = 10_000
	gatherQuiet  = 500 * time.Millisecond // after the feed has moved
	gatherMark   = time.Minute            // while there is nothing to bring
)

// Record is an event with the bytes that are stored of it, the same on every node.
type Record struct {
	saltpeter.Event
	Stored []byte
}

// ID is the same whenever and by whomever the event is brought: a hash of the cluster and of the event as it is stored, since its number may
// come again after a recovery.
func (r *Record) ID(cluster string) string {
	h := sha256.New()
	h.Write([]byte(cluster))
	h.Write([]byte{0})
	h.Write(r.Stored)
	return base64.RawURLEncoding.EncodeToString(h.Sum(nil))
}

// Records is what a Reader needs of the change feed.
type Records interface {
	// Records gives the events from number from on, until yield returns false. It begins with the oldest that is there. The bytes are
	// valid during yield only.
	Records(from uint64, yield func(Record) bool) error
	Moved() <-chan struct{}
}

// Marks is what a Reader needs of the replicated state.
type Marks interface {
	// Mark gives how far the reader of a name has come; Next is 0 where there is none yet.
	Mark(name string) saltpeter.Reader
	// Begin gives the number of the next event.
	Begin() uint64
	Move(ctx context.Context, r saltpeter.Reader) error
}

// Destination is where events are brought.
type Destination interface {
	// Wants reports whether the place is told of an event.
	Wants(e *saltpeter.Event) bool
	// Bring returns once every event is there, or refused for good. It goes on until then; the error is ctx's.
	Bring(ctx context.Context, events []Record, tell StatusReporter) error
}

// BackgroundWorker is a Place with something to do without events too.
type BackgroundWorker interface {
	// Keep is called between deliveries, and when it asked for it.
	Keep(ctx context.Context, tell StatusReporter) Kept
}

// Kept is what a Keeper still works on.
type Kept struct {
	Again   time.Duration // when to call it again; 0 = with the next event
	Oldest  uint64        // number of the first event that it works on, 0 if there is none: the next leader goes on from there
	Problem string        // what is wrong although events are brought
}

// StatusReporter takes what people should know of a place.
type StatusReporter struct {
	Problem func(text string)               // holds everything up
	Refused func(event uint64, text string) // an event that will never be taken, and why
}

// Reader brings the replicated events to a place, each at least once and in order, while this node leads. The next leader goes on from the
// replicated mark; so the place has to know what it has got already.
type Reader struct {
	Name  string
	Feed  Records
	Marks Marks
	Place Destination
	Log   *slog.Logger
	// Every is the least time from one delivery to the next: what happens meanwhile is brought together. 0 = as it comes.
	Every time.Duration

	mark  saltpeter.Reader
	saved saltpeter.Reader
	at    time.Time // of the last save
	held  uint64    // number of the first event that a Keeper still works on
	wrong bool      // it has told of a problem
}

// Run reads until ctx ends. It owns no other goroutine.
func (r *Reader) Run(ctx context.Context) error {
	if err := r.begin(ctx); err != nil {
		return nil //nolint:nilerr // ctx has ended
	}
	for ctx.Err() == nil {
		moved := r.Feed.Moved()
		events, next, dropped, err := r.collect()
		if err != nil {
			r.problem(ctx, "the change feed can't be read: "+err.Error())
			pause(ctx, nil, retryFirst)
			continue
		}
		if dropped > 0 {
			r.mark.Dropped += dropped
			r.Log.Warn("events were dropped before delivery: feed_total was too small for the outage", "reader", r.Name, "events", dropped)
		}
		if len(events) > 0 {
			err := r.Place.Bring(ctx, events, r.teller(ctx))
			if err != nil {
				return nil //nolint:nilerr // ctx has ended
			}
		}
		more := next > r.mark.Next
		again, done := r.keep(ctx, len(events) > 0) // before the mark moves: it may leave events for later
		r.mark.Next = next
		if r.Every > 0 {
			if len(events) > 0 || done || r.known() != r.saved && time.Since(r.at) >= gatherMark {
				r.save(ctx)
			}
			r.gather(ctx, moved, again, len(events) > 0, more)
			continue
		}
		if more && time.Since(r.at) < markEvery {
			continue
		}
		if !more {
			if r.known() == r.saved {
				pause(ctx, moved, again)
				continue
			}
			if pause(ctx, moved, markQuiet); time.Since(r.at) < markQuiet {
				continue
			}
		}
		r.save(ctx)
	}
	return nil
}

// keep has a Keeper do what is due, and tells what is wrong meanwhile. It reports whether something that was worked on, or was wrong, is done.
func (r *Reader) keep(ctx context.Context, brought bool) (again time.Duration, done bool) {
	var now Kept
	if k, ok := r.Place.(BackgroundWorker); ok {
		now = k.Keep(ctx, r.teller(ctx))
	}
	if ctx.Err() != nil {
		return 0, false
	}
	done = r.held != 0 && now.Oldest == 0 || r.wrong && now.Problem == ""
	r.held = now.Oldest
	switch {
	case now.Problem != "" && now.Problem != r.mark.Problem:
		r.problem(ctx, now.Problem)
	case now.Problem == "" && r.mark.Problem != "" && (brought || r.wrong):
		r.mark.Problem, r.mark.Since = "", 0
		r.Log.Info("event delivery resumed", "reader", r.Name)
	}
	r.wrong = now.Problem != ""
	return now.Again, done
}

// gather waits until it is time to look again. The mark was saved with the delivery, so that a change of leader repeats at most one, and
// rarely otherwise: what was looked at and not wanted may be looked at again.
func (r *Reader) gather(ctx context.Context, moved <-chan struct{}, again time.Duration, brought, more bool) {
	switch {
	case brought:
		pause(ctx, nil, r.Every)
	case !more:
		pause(ctx, moved, again)
		pause(ctx, nil, gatherQuiet)
	}
}

func (r *Reader) teller(ctx context.Context) StatusReporter {
	return StatusReporter{
		Problem: func(text string) { r.problem(ctx, text) },
		Refused: func(event uint64, text string) {
			r.mark.Refused, r.mark.Refusal, r.mark.RefusedMillis = r.mark.Refused+1, text, time.Now().UnixMilli()
			r.mark.NotTold = r.mark.NotTold.With(event)
		},
	}
}

// begin finds where to go on.
func (r *Reader) begin(ctx context.Context) error {
	for told := false; ; {
		if r.mark = r.Marks.Mark(r.Name); r.mark.Next != 0 {
			r.saved, r.at = r.mark, time.Now()
			return nil
		}
		err := r.Marks.Move(ctx, saltpeter.Reader{Name: r.Name, Next: r.Marks.Begin()})
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if err != nil && !told {
			r.Log.Warn("event delivery is delayed", "reader", r.Name, "err", err)
			told = true
		}
		if err != nil {
			pause(ctx, nil, markEvery) // until the last node is upgraded
		}
	}
}

// collect reads the next events that the place wants, and tells the number after the last one that it looked at.
func (r *Reader) collect() (events []Record, next, dropped uint64, err error) {
	next = r.mark.Next
	scanned, size, most := 0, 0, readEvents
	if r.Every > 0 {
		most = gatherEvents
	}
	var at saltpeter.Event // one for all that the place looks at: most it does not want
	err = r.Feed.Records(next, func(e Record) bool {
		if e.Seq < next {
			return true
		}
		dropped += e.Seq - next
		next = e.Seq + 1
		scanned++
		if at = e.Event; r.Place.Wants(&at) {
			e.Stored = bytes.Clone(e.Stored)
			events = append(events, e)
			size += len(e.Stored)
		}
		return len(events) < most && scanned < readScanned && size < readTexts
	})
	return events, next, dropped, err
}

// known is the mark as the next leader needs it: before what a Keeper still works on.
func (r *Reader) known() saltpeter.Reader {
	known := r.mark
	if r.held != 0 {
		known.Next = min(known.Next, r.held)
	}
	return known
}

// save has every node know how far this one has come. What a failure costs is that some events are brought twice.
func (r *Reader) save(ctx context.Context) {
	r.mark.Millis = time.Now().UnixMilli()
	r.saved, r.at = r.known(), time.Now()
	if err := r.Marks.Move(ctx, r.saved); err != nil && ctx.Err() == nil {
		r.Log.Debug("save how far events were brought", "reader", r.Name, "err", err)
	}
}

// problem tells, on every node, why nothing moves.
func (r *Reader) problem(ctx context.Context, text string) {
	if errors.Is(ctx.Err(), context.Canceled) || r.mark.Problem == text && time.Since(r.at) < tellEvery {
		return
	}
	if r.mark.Problem == "" {
		r.mark.Since = time.Now().UnixMilli()
	}
	r.mark.Problem = text
	r.Log.Warn("event delivery failed", "reader", r.Name, "problem", strings.NewReplacer("\t", ": ", "\n", "; ").Replace(text))
	r.save(ctx)
}

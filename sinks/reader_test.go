package sinks

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
)

// fakeReaderEnv is an in-memory change feed, cursor store and Destination for a Reader.
type fakeReaderEnv struct {
	mu            sync.Mutex
	events        []Record
	moved         chan struct{}
	cursor        model.FeedReader
	movesToReject int // simulates a node whose version is too old for Save

	delivered []uint64
	isDown    bool
}

func (env *fakeReaderEnv) add(seqs ...uint64) {
	env.mu.Lock()
	defer env.mu.Unlock()
	for _, seq := range seqs {
		env.events = append(env.events, Record{Seq: seq, Type: model.EventRunClaimed})
	}
	close(env.moved)
	env.moved = make(chan struct{})
}

func (env *fakeReaderEnv) Records(from uint64, yield func(Record) bool) error {
	env.mu.Lock()
	all := slices.Clone(env.events)
	env.mu.Unlock()
	for _, e := range all {
		if e.Seq >= from && !yield(e) {
			break
		}
	}
	return nil
}

func (env *fakeReaderEnv) Changed() <-chan struct{} {
	env.mu.Lock()
	defer env.mu.Unlock()
	return env.moved
}

func (env *fakeReaderEnv) Load(string) model.FeedReader {
	env.mu.Lock()
	defer env.mu.Unlock()
	return env.cursor
}

func (env *fakeReaderEnv) NextEventSeq() uint64 { return 1 }

func (env *fakeReaderEnv) Save(_ context.Context, r model.FeedReader) error {
	env.mu.Lock()
	defer env.mu.Unlock()
	env.movesToReject--
	if env.movesToReject >= 0 {
		return errors.New("node n3 doesn't know MoveReader yet")
	}
	env.cursor = r
	return nil
}

func (env *fakeReaderEnv) Wants(e *model.Event) bool { return e.Seq%10 != 0 }

func (*fakeReaderEnv) DoDueWork(context.Context, StatusReporter) PendingWork { return PendingWork{} }

func (env *fakeReaderEnv) Deliver(ctx context.Context, events []Record, reporter StatusReporter) error {
	for {
		env.mu.Lock()
		if !env.isDown {
			for _, e := range events {
				env.delivered = append(env.delivered, e.Seq)
			}
			env.mu.Unlock()
			return nil
		}
		env.mu.Unlock()
		reporter.OnBlocked("it is away")
		select {
		case <-time.After(time.Second):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// runReader simulates one term of a leader. It runs a new Reader from the replicated cursor for d, and calls meanwhile
// during that time.
func (env *fakeReaderEnv) runReader(t *testing.T, d time.Duration, meanwhile func()) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), d)
	defer cancel()
	done := make(chan error, 1)
	go func() {
		done <- (&Reader{
			Name: "r", Feed: env, Cursors: env, Destination: env, Log: slog.New(slog.DiscardHandler),
		}).Run(ctx)
	}()
	meanwhile()
	if err := <-done; err != nil {
		t.Error(err)
	}
}

// Every wanted event is delivered in order across changes of leader. Events that the feed dropped before they were read
// are counted.
func TestReaderResumesFromReplicatedCursor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		env := &fakeReaderEnv{moved: make(chan struct{}), movesToReject: 1}
		env.runReader(t, 5*time.Minute, func() {
			env.add(1, 2, 3)
			time.Sleep(2 * time.Minute) // the first Save is rejected
			env.add(10, 11)
		})
		if !slices.Equal(env.delivered, []uint64{1, 2, 3, 11}) || env.cursor.Next != 12 || env.cursor.Dropped != 6 {
			t.Fatalf("delivered %v, cursor = %+v, want [1 2 3 11], Next 12 and 6 dropped", env.delivered, env.cursor)
		}
		env.isDown = true
		env.runReader(t, time.Minute, func() { env.add(12) })
		if env.cursor.StallReason != "it is away" || env.cursor.StalledMillis == 0 || env.cursor.Next != 12 {
			t.Errorf("cursor during the outage = %+v, want Next 12 and the problem recorded", env.cursor)
		}
		env.isDown = false
		env.runReader(t, time.Minute, func() { env.add(13) })
		if !slices.Equal(env.delivered[4:], []uint64{12, 13}) || env.cursor.Next != 14 || env.cursor.StallReason != "" {
			t.Errorf("the next leader delivered %v, cursor = %+v, want [12 13], Next 14, no problem",
				env.delivered[4:], env.cursor)
		}
	})
}

// postponingDestination reports event 2 as pending until a given time.
type postponingDestination struct {
	*fakeReaderEnv
	until time.Time
}

func (d *postponingDestination) DoDueWork(context.Context, StatusReporter) PendingWork {
	if wait := time.Until(d.until); wait > 0 {
		return PendingWork{NextDelay: wait, OldestPendingSeq: 2, Warning: "2 waits"}
	}
	return PendingWork{}
}

// A pending event does not delay other events. It only holds back the replicated cursor, so that the next leader starts
// with it.
func TestReaderHoldsCursorAtPendingEvent(t *testing.T) {
	for _, every := range []time.Duration{0, time.Second} {
		synctest.Test(t, func(t *testing.T) {
			env := &fakeReaderEnv{moved: make(chan struct{}), cursor: model.FeedReader{Name: "r", Next: 1}}
			env.add(1, 2, 3)
			ctx, cancel := context.WithCancel(t.Context())
			done := make(chan error, 1)
			go func() {
				destination := &postponingDestination{env, time.Now().Add(time.Hour)}
				done <- (&Reader{
					Name:        "r",
					Feed:        env,
					Cursors:     env,
					Destination: destination,
					MinInterval: every,
					Log:         slog.New(slog.DiscardHandler),
				}).Run(ctx)
			}()
			time.Sleep(10 * time.Minute)
			env.add(4)
			time.Sleep(10 * time.Minute)
			if cursor := env.Load("r"); cursor.Next != 2 || cursor.StallReason != "2 waits" ||
				!slices.Equal(env.delivered, []uint64{1, 2, 3, 4}) {
				t.Errorf("delivered %v, cursor = %+v, want [1 2 3 4] and the cursor held at 2", env.delivered, cursor)
			}
			time.Sleep(time.Hour)
			if cursor := env.Load("r"); cursor.Next != 5 || cursor.StallReason != "" || cursor.StalledMillis != 0 {
				t.Errorf("final cursor = %+v, want Next 5 and no problem", cursor)
			}
			cancel()
			if err := <-done; err != nil {
				t.Error(err)
			}
		})
	}
}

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

	"github.com/syscollective/saltpeter"
)

// memory is a change feed, the replicated mark, and a place, in one.
type memory struct {
	mu     sync.Mutex
	events []Record
	moved  chan struct{}
	mark   saltpeter.Reader
	old    int // moves that are refused: a member's program is too old

	brought []uint64
	away    bool
}

func (m *memory) add(seqs ...uint64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, seq := range seqs {
		m.events = append(m.events, Record{Event: saltpeter.Event{Seq: seq, Type: saltpeter.EventRunClaimed}})
	}
	close(m.moved)
	m.moved = make(chan struct{})
}

func (m *memory) Records(from uint64, yield func(Record) bool) error {
	m.mu.Lock()
	all := slices.Clone(m.events)
	m.mu.Unlock()
	for _, e := range all {
		if e.Seq >= from && !yield(e) {
			break
		}
	}
	return nil
}

func (m *memory) Moved() <-chan struct{} {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.moved
}

func (m *memory) Mark(string) saltpeter.Reader {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.mark
}

func (m *memory) Begin() uint64 { return 1 }

func (m *memory) Move(_ context.Context, r saltpeter.Reader) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.old--; m.old >= 0 {
		return errors.New("node n3 doesn't know MoveReader yet")
	}
	m.mark = r
	return nil
}

func (m *memory) Wants(e *saltpeter.Event) bool { return e.Seq%10 != 0 }

func (m *memory) Bring(ctx context.Context, events []Record, tell StatusReporter) error {
	for {
		m.mu.Lock()
		if !m.away {
			for _, e := range events {
				m.brought = append(m.brought, e.Seq)
			}
			m.mu.Unlock()
			return nil
		}
		m.mu.Unlock()
		tell.Problem("it is away")
		select {
		case <-time.After(time.Second):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// lead has a leader read for some time, as of the replicated mark.
func (m *memory) lead(t *testing.T, d time.Duration, meanwhile func()) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), d)
	defer cancel()
	done := make(chan error, 1)
	go func() {
		done <- (&Reader{Name: "r", Feed: m, Marks: m, Place: m, Log: slog.New(slog.DiscardHandler)}).Run(ctx)
	}()
	meanwhile()
	if err := <-done; err != nil {
		t.Error(err)
	}
}

// Every event that the place wants is brought, in order, whoever leads; and what went before it was read is counted.
func TestReaderGoesOnFromTheReplicatedMark(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := &memory{moved: make(chan struct{}), old: 1}
		m.lead(t, 5*time.Minute, func() {
			m.add(1, 2, 3)
			time.Sleep(2 * time.Minute) // a member is too old at first
			m.add(10, 11)
		})
		if !slices.Equal(m.brought, []uint64{1, 2, 3, 11}) || m.mark.Next != 12 || m.mark.Dropped != 6 {
			t.Fatalf("brought %v, mark %+v", m.brought, m.mark)
		}
		m.away = true
		m.lead(t, time.Minute, func() { m.add(12) })
		if m.mark.Problem != "it is away" || m.mark.Since == 0 || m.mark.Next != 12 {
			t.Errorf("while the place is away: %+v", m.mark)
		}
		m.away = false
		m.lead(t, time.Minute, func() { m.add(13) })
		if !slices.Equal(m.brought[4:], []uint64{12, 13}) || m.mark.Next != 14 || m.mark.Problem != "" {
			t.Errorf("the next leader brought %v, mark %+v", m.brought[4:], m.mark)
		}
	})
}

// choosy is a place that leaves an event for later, and says so until it has it.
type choosy struct {
	*memory
	until time.Time
}

func (c *choosy) Keep(context.Context, StatusReporter) Kept {
	if wait := time.Until(c.until); wait > 0 {
		return Kept{Again: wait, Oldest: 2, Problem: "2 waits"}
	}
	return Kept{}
}

// What a place leaves for later holds up nothing but the mark: the next leader begins with it.
func TestAPlaceLeavesEventsForLater(t *testing.T) {
	for _, every := range []time.Duration{0, time.Second} {
		synctest.Test(t, func(t *testing.T) {
			m := &memory{moved: make(chan struct{}), mark: saltpeter.Reader{Name: "r", Next: 1}}
			m.add(1, 2, 3)
			ctx, cancel := context.WithCancel(t.Context())
			done := make(chan error, 1)
			go func() {
				place := &choosy{m, time.Now().Add(time.Hour)}
				done <- (&Reader{Name: "r", Feed: m, Marks: m, Place: place, Every: every, Log: slog.New(slog.DiscardHandler)}).Run(ctx)
			}()
			time.Sleep(10 * time.Minute)
			m.add(4)
			time.Sleep(10 * time.Minute)
			if mark := m.Mark("r"); mark.Next != 2 || mark.Problem != "2 waits" || !slices.Equal(m.brought, []uint64{1, 2, 3, 4}) {
				t.Errorf("brought %v, mark %+v", m.brought, mark)
			}
			time.Sleep(time.Hour)
			if mark := m.Mark("r"); mark.Next != 5 || mark.Problem != "" || mark.Since != 0 {
				t.Errorf("in the end: %+v", mark)
			}
			cancel()
			if err := <-done; err != nil {
				t.Error(err)
			}
		})
	}
}

package notify

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/text/plain"
	"github.com/syscollective/saltpeter/sinks"
)

// maxOutageHeapBytes is the most memory that a channel may use while its receiver is down.
const maxOutageHeapBytes = 40 << 20

// failureFeed is a change feed with a backlog of failed runs, and 84 new failures per second for an hour. It generates
// events on demand, so it uses no memory.
type failureFeed struct {
	start  time.Time
	cursor model.FeedReader
}

// The number of events that exist at the start, and the number added during the hour.
const (
	backlogEvents = 60_000
	eventsPerHour = 3600 * 84
)

func (f *failureFeed) nextSeq() uint64 {
	return 1 + backlogEvents + 84*min(uint64(time.Since(f.start)/time.Second), 3600)
}

func (f *failureFeed) Records(from uint64, yield func(sinks.Record) bool) error {
	stored := []byte(strings.Repeat("as long as one is", 15))
	for seq, next := from, f.nextSeq(); seq < next; seq++ {
		e := alertEvent(seq, model.AlertFailed, false)
		e.Job = fmt.Sprint("job-", seq)
		e.Run = fmt.Sprint("job-", seq, "_1795399500")
		e.Ref.Run = seq
		e.Encoded = stored
		if !yield(e) {
			break
		}
	}
	return nil
}

func (f *failureFeed) Changed() <-chan struct{} {
	moved := make(chan struct{})
	time.AfterFunc(time.Second, func() { close(moved) })
	return moved
}

func (f *failureFeed) Load(string) model.FeedReader                     { return f.cursor }
func (f *failureFeed) NextEventSeq() uint64                             { return 1 }
func (f *failureFeed) Save(_ context.Context, r model.FeedReader) error { f.cursor = r; return nil }

// outageSender is a Sender that fails until a given time. It measures the heap while it holds a message.
type outageSender struct {
	until                      time.Time
	attempts, deliveredChanges int
	peakHeap                   uint64
}

func (s *outageSender) Send(_ context.Context, m *Message) error {
	if !time.Now().Before(s.until) {
		s.deliveredChanges += len(m.Changes)
		return nil
	}
	s.attempts++
	if s.attempts%10 == 1 || time.Until(s.until) < maxRetryDelay {
		body, err := plain.JSONLine(m)
		if err != nil {
			return err
		}
		s.peakHeap = max(s.peakHeap, heapInUse())
		runtime.KeepAlive(body)
	}
	return errors.New("it is down")
}

func heapInUse() uint64 {
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return m.HeapAlloc
}

// If a receiver is down for an hour while 5,000 runs fail per minute, the channel holds only one message in memory.
// Later events wait in the change feed, and are delivered when the receiver is back.
func TestChannelBoundsMemoryDuringOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		before := heapInUse()
		feed := &failureFeed{start: time.Now(), cursor: model.FeedReader{Name: "notify:ops", Next: 1}}
		sender := &outageSender{until: time.Now().Add(time.Hour)}
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Hour)
		defer cancel()
		r := sinks.Reader{
			Name:        "notify:ops",
			Feed:        feed,
			Cursors:     feed,
			Destination: &Channel{Name: "ops", Sender: sender, Composer: newTestComposer("x")},
			MinInterval: MinInterval,
			Log:         slog.New(slog.DiscardHandler),
		}
		if err := r.Run(ctx); err != nil {
			t.Fatal(err)
		}
		heapGrowth := sender.peakHeap - min(before, sender.peakHeap)
		t.Logf("%d tries, %.1f MiB held, %d changes told",
			sender.attempts, float64(heapGrowth)/(1<<20), sender.deliveredChanges)
		if heapGrowth > maxOutageHeapBytes || sender.attempts < 60 {
			t.Errorf("%d attempts, heap grew by %d bytes, want at least 60 and at most %d",
				sender.attempts, heapGrowth, maxOutageHeapBytes)
		}
		if sender.deliveredChanges != backlogEvents+eventsPerHour || feed.cursor.Next != feed.nextSeq() ||
			feed.cursor.Refused != 0 {
			t.Errorf("delivered %d of %d changes, cursor = %+v, want all and none rejected",
				sender.deliveredChanges, backlogEvents+eventsPerHour, feed.cursor)
		}
	})
}

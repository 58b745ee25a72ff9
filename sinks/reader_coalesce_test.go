package sinks

import (
	"context"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
)

// deliveryRecorder is a Destination that records the time and size of each delivery.
type deliveryRecorder struct {
	*fakeReaderEnv
	times []time.Duration
	sizes []int
	start time.Time
}

func (recorder *deliveryRecorder) Deliver(ctx context.Context, events []Record, reporter StatusReporter) error {
	if err := recorder.fakeReaderEnv.Deliver(ctx, events, reporter); err != nil {
		return err
	}
	recorder.times = append(recorder.times, time.Since(recorder.start).Truncate(time.Second))
	recorder.sizes = append(recorder.sizes, len(events))
	return nil
}

// A Reader with MinInterval set delivers the first event immediately and later events in groups. It saves its cursor
// after each delivery.
func TestReaderCoalescesEvents(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		env := &fakeReaderEnv{moved: make(chan struct{}), cursor: model.FeedReader{Name: "r", Next: 1}}
		recorder := &deliveryRecorder{fakeReaderEnv: env, start: time.Now()}
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan error, 1)
		go func() {
			done <- (&Reader{
				Name:        "r",
				Feed:        env,
				Cursors:     env,
				Destination: recorder,
				MinInterval: 10 * time.Second,
				Log:         slog.New(slog.DiscardHandler),
			}).Run(ctx)
		}()
		seq := uint64(1)
		for range 3000 { // one minute in total
			env.add(seq)
			seq++
			time.Sleep(20 * time.Millisecond)
		}
		time.Sleep(time.Minute)
		synctest.Wait()
		if len(recorder.times) != 7 || recorder.times[0] != 0 || recorder.sizes[0] > 30 || env.cursor.Next < seq-10 {
			t.Errorf("batches %v at %v, cursor %+v, want 7, the first small and immediate",
				recorder.sizes, recorder.times, env.cursor)
		}
		for i := 1; i < len(recorder.times); i++ {
			if recorder.times[i]-recorder.times[i-1] < 10*time.Second {
				t.Errorf("deliveries at %v, want them at least 10s apart", recorder.times)
			}
		}
		env.add(seq)
		time.Sleep(time.Second)
		synctest.Wait()
		if len(recorder.times) != 8 {
			t.Error("the first event after an idle period was not delivered at once")
		}
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
}

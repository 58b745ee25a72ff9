package sinks

import (
	"context"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter"
)

// deliveries notes when events were brought, and how many at a time.
type deliveries struct {
	*memory
	at    []time.Duration
	sizes []int
	began time.Time
}

func (d *deliveries) Bring(ctx context.Context, events []Record, tell StatusReporter) error {
	if err := d.memory.Bring(ctx, events, tell); err != nil {
		return err
	}
	d.at, d.sizes = append(d.at, time.Since(d.began).Truncate(time.Second)), append(d.sizes, len(events))
	return nil
}

// A Reader that gathers brings the first event at once, and what happens in the time after it together; its mark moves with each delivery.
func TestReaderGathers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := &memory{moved: make(chan struct{}), mark: saltpeter.Reader{Name: "r", Next: 1}}
		d := &deliveries{memory: m, began: time.Now()}
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan error, 1)
		go func() {
			done <- (&Reader{Name: "r", Feed: m, Marks: m, Place: d, Every: 10 * time.Second, Log: slog.New(slog.DiscardHandler)}).Run(ctx)
		}()
		seq := uint64(1)
		for range 3000 { // for a minute
			m.add(seq)
			seq++
			time.Sleep(20 * time.Millisecond)
		}
		time.Sleep(time.Minute)
		synctest.Wait()
		if len(d.at) != 7 || d.at[0] != 0 || d.sizes[0] > 30 || m.mark.Next < seq-10 {
			t.Errorf("%v at %v, mark %+v", d.sizes, d.at, m.mark)
		}
		for i := 1; i < len(d.at); i++ {
			if d.at[i]-d.at[i-1] < 10*time.Second {
				t.Errorf("deliveries at %v", d.at)
			}
		}
		m.add(seq)
		time.Sleep(time.Second)
		synctest.Wait()
		if len(d.at) != 8 {
			t.Error("after a while without news the next one waits")
		}
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
}

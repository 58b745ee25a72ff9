package sleep

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

func TestFor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		start := time.Now()
		if !For(ctx, time.Second) || time.Since(start) != time.Second {
			t.Errorf("uninterrupted For took %s, want true after 1s", time.Since(start))
		}
		if For(ctx, time.Hour) || time.Since(start) != time.Minute {
			t.Errorf("interrupted For took %s, want false after 1m", time.Since(start))
		}
	})
}

func TestUntilNextPollWakesLoopsTogether(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start := time.Now() // a whole minute
		for _, step := range []struct{ work, interval, want time.Duration }{
			{0, time.Second, 500 * time.Millisecond},
			{0, time.Second, 1500 * time.Millisecond},
			{300 * time.Millisecond, time.Second, 2500 * time.Millisecond},
			{0, 2 * time.Second, 3500 * time.Millisecond},
			{0, 2 * time.Second, 5500 * time.Millisecond},
		} {
			time.Sleep(step.work)
			if ok := UntilNextPoll(t.Context(), step.interval); !ok || time.Since(start) != step.want {
				t.Errorf("UntilNextPoll(%s) = %t at %s, want true at %s",
					step.interval, ok, time.Since(start), step.want)
			}
		}
	})
}

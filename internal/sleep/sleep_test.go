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

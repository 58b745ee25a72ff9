package ratelimit

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestRateLimiterBurstAndRefill(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		limiter := New[string](time.Second, 3)
		drain := func(key string) (n int) {
			for limiter.Take(key) == 0 {
				n++
			}
			return n
		}
		if got := drain("a"); got != 3 {
			t.Fatalf("burst = %d, want 3", got)
		}
		if got := drain("b"); got != 3 {
			t.Fatalf("burst of another key = %d, want 3", got)
		}
		if wait := limiter.Take("a"); wait != time.Second {
			t.Fatalf("wait %s, want 1s", wait)
		}
		time.Sleep(time.Second)
		if got := drain("a"); got != 1 {
			t.Fatalf("tokens after a second = %d, want 1", got)
		}
		time.Sleep(time.Hour)
		if got := drain("a"); got != 3 {
			t.Fatalf("tokens after an hour = %d, want 3", got)
		}
		if limiter.Delay("c") != 0 || limiter.Delay("a") == 0 || drain("c") != 3 {
			t.Fatal("Delay returned the wrong value or consumed a token")
		}
	})
}

// Spending several tokens at once has the same effect as taking them one by one.
func TestRateLimiterSpendsSeveralTokens(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		limiter := New[int](time.Second, 10)
		if got := limiter.Available(1); got != 10 {
			t.Fatalf("Available = %d, want 10", got)
		}
		limiter.ForceTake(1, 4)
		if got := limiter.Available(1); got != 6 || limiter.Available(2) != 10 {
			t.Fatalf("Available = %d after spending 4 of 10, want 6, and 10 for another key", got)
		}
		time.Sleep(1500 * time.Millisecond)
		if got := limiter.Available(1); got != 7 {
			t.Fatalf("Available = %d after 1.5 s, want 7", got)
		}
		limiter.ForceTake(1, 100) // overdraws the bucket, which delays later events
		if got := limiter.Available(1); got > 0 || limiter.Take(1) == 0 {
			t.Fatalf("Available = %d while in debt, want none and Take to wait", got)
		}
	})
}

// A stream of new keys must neither grow the memory use nor make the limiter forget a busy key.
func TestRateLimiterForgetsIdleKeys(t *testing.T) {
	limiter := New[int](time.Hour, 2)
	for i := range 10 * maxKeysPerGeneration {
		limiter.Take(i + 1)
		if i%1000 == 0 {
			limiter.Take(0)
		}
	}
	if n := len(limiter.current) + len(limiter.previous); n > 2*maxKeysPerGeneration {
		t.Errorf("%d keys are tracked, want at most 2*maxKeysPerGeneration", n)
	}
	if limiter.Delay(0) == 0 {
		t.Error("a continuously active key was evicted")
	}
}

func TestLogLimiterCountsSuppressedLines(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, written := NewLogLimiter(time.Second, 20), 0
		for range 1000 {
			if _, ok := l.Allow("a"); ok {
				written++
			}
		}
		if suppressed, ok := l.Allow("b"); written != 20 || !ok || suppressed != 980 {
			t.Fatalf("%d lines written, %d suppressed, next allowed = %t; want 20, 980, true", written, suppressed, ok)
		}
	})
}

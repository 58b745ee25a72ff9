package ratelimit

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestPacer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := New[string](time.Second, 3)
		passed := func(who string) (n int) {
			for p.Take(who) == 0 {
				n++
			}
			return n
		}
		if got := passed("a"); got != 3 {
			t.Fatalf("a burst of %d, want 3", got)
		}
		if got := passed("b"); got != 3 {
			t.Fatalf("another one's burst is %d", got)
		}
		if wait := p.Take("a"); wait != time.Second {
			t.Fatalf("wait %s, want 1s", wait)
		}
		time.Sleep(time.Second)
		if got := passed("a"); got != 1 {
			t.Fatalf("%d after a second, want 1", got)
		}
		time.Sleep(time.Hour)
		if got := passed("a"); got != 3 {
			t.Fatalf("%d after an hour, want 3", got)
		}
		if p.Wait("c") != 0 || p.Wait("a") == 0 || passed("c") != 3 {
			t.Fatal("looking takes something")
		}
	})
}

// Many things at once are counted as those that pass one by one.
func TestRoomAndSpend(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := New[int](time.Second, 10)
		if got := p.Room(1); got != 10 {
			t.Fatalf("room for %d, want 10", got)
		}
		p.Spend(1, 4)
		if got := p.Room(1); got != 6 || p.Room(2) != 10 {
			t.Fatalf("room for %d after 4 of 10, want 6", got)
		}
		time.Sleep(1500 * time.Millisecond)
		if got := p.Room(1); got != 7 {
			t.Fatalf("room for %d after 1.5 s, want 7", got)
		}
		p.Spend(1, 100) // what could not be held back is paid for later
		if got := p.Room(1); got > 0 || p.Take(1) == 0 {
			t.Fatalf("room for %d while in debt", got)
		}
	})
}

// Whoever comes under ever new names costs no more memory, and doesn't make it forget who is busy.
func TestPacerForgets(t *testing.T) {
	p := New[int](time.Hour, 2)
	for i := range 10 * maxKnown {
		p.Take(i + 1)
		if i%1000 == 0 {
			p.Take(0)
		}
	}
	if n := len(p.young) + len(p.old); n > 2*maxKnown {
		t.Errorf("%d are remembered", n)
	}
	if p.Wait(0) == 0 {
		t.Error("one that came all the time was forgotten")
	}
}

func TestLines(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, written := NewLogLimiter(time.Second, 20), 0
		for range 1000 {
			if _, ok := l.Take("a"); ok {
				written++
			}
		}
		if missing, ok := l.Take("b"); written != 20 || !ok || missing != 980 {
			t.Fatalf("%d lines; then %d were missing: %t", written, missing, ok)
		}
	})
}

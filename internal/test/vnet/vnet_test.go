package vnet

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"os"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

// mustConnect connects host "a" to host "b" and returns both ends of the connection.
func mustConnect(t *testing.T, n *Network) (a, b net.Conn) {
	t.Helper()
	l, err := n.Host("b").Listen(0)
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	a, err = n.Host("a").Dial(t.Context(), l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	b, err = l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { a.Close(); b.Close() })
	return a, b
}

func mustWrite(t *testing.T, c net.Conn, text string) {
	t.Helper()
	if _, err := c.Write([]byte(text)); err != nil {
		t.Fatal(err)
	}
}

func mustRead(t *testing.T, c net.Conn, want string) {
	t.Helper()
	got := make([]byte, len(want))
	if _, err := io.ReadFull(c, got); err != nil || string(got) != want {
		t.Fatalf("read %q, %v, want %q", got, err, want)
	}
}

// assertNoData fails the test unless a read from c times out after d.
func assertNoData(t *testing.T, c net.Conn, d time.Duration) {
	t.Helper()
	c.SetReadDeadline(time.Now().Add(d))
	defer c.SetReadDeadline(time.Time{})
	if n, err := c.Read(make([]byte, 1)); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Fatalf("read %d bytes, %v, want ErrDeadlineExceeded", n, err)
	}
}

func TestConnDeliversDataInOrderThenEOF(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := mustConnect(t, New(1))
		mustWrite(t, a, "one ")
		mustWrite(t, a, "two")
		a.Close()
		mustRead(t, b, "one two")
		if _, err := b.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
			t.Fatalf("read after close = %v, want EOF", err)
		}
		if _, err := b.Write([]byte("x")); !errors.Is(err, syscall.EPIPE) {
			t.Fatalf("write to a closed end: %v, want EPIPE", err)
		}
	})
}

func TestCutBlocksOneDirection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := New(1)
		a, b := mustConnect(t, n)
		n.Cut("a", "b")
		mustWrite(t, a, "held")
		mustWrite(t, b, "passes")
		mustRead(t, a, "passes")
		assertNoData(t, b, time.Hour)
		n.Heal("a", "b")
		mustRead(t, b, "held")
	})
}

func TestCutDelaysPeerClose(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := New(1)
		a, b := mustConnect(t, n)
		n.CutBoth("a", "b")
		b.Close()
		mustWrite(t, a, "nobody knows")
		assertNoData(t, a, time.Minute)
		n.HealAll()
		if _, err := a.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
			t.Fatalf("after healing: %v, want EOF", err)
		}
	})
}

func TestDialBlocksWhilePathIsCut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := New(1)
		l, err := n.Host("b").Listen(7)
		if err != nil {
			t.Fatal(err)
		}
		defer l.Close()
		n.Cut("b", "a")
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := n.Host("a").Dial(ctx, "b:7"); !errors.Is(err, context.DeadlineExceeded) {
			t.Fatalf("dial over a cut path = %v, want DeadlineExceeded", err)
		}
		time.AfterFunc(time.Minute, n.HealAll)
		start := time.Now()
		c, err := n.Host("a").Dial(t.Context(), "b:7")
		if err != nil {
			t.Fatal(err)
		}
		c.Close()
		if waited := time.Since(start); waited != time.Minute {
			t.Fatalf("dial took %v, want 1m (until the path is healed)", waited)
		}
	})
}

func TestDialFailsWithoutListener(t *testing.T) {
	if _, err := New(1).Host("a").Dial(t.Context(), "b:7"); !errors.Is(err, syscall.ECONNREFUSED) {
		t.Fatalf("dial: %v, want ECONNREFUSED", err)
	}
}

func TestSetDelayIsOneWayAndKeepsOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := New(1)
		a, b := mustConnect(t, n)
		n.SetDelay("a", "b", 30*time.Millisecond)
		start := time.Now()
		mustWrite(t, a, "slow ")
		n.SetDelay("a", "b", 0)
		mustWrite(t, a, "fast")
		mustRead(t, b, "slow fast")
		if d := time.Since(start); d != 30*time.Millisecond {
			t.Fatalf("arrived after %v, want 30ms", d)
		}
		mustWrite(t, b, "back")
		mustRead(t, a, "back")
		if d := time.Since(start); d != 30*time.Millisecond {
			t.Fatalf("elapsed = %v after the reply, want 30ms (no delay in that direction)", d)
		}
	})
}

func TestPauseHoldsDataButAcceptsDials(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := New(1)
		a, b := mustConnect(t, n)
		l, err := n.Host("b").Listen(7)
		if err != nil {
			t.Fatal(err)
		}
		defer l.Close()
		n.Pause("b")
		c, err := n.Host("a").Dial(t.Context(), "b:7")
		if err != nil {
			t.Fatalf("dial to a paused host = %v, want success", err)
		}
		defer c.Close()
		mustWrite(t, b, "said while paused")
		mustWrite(t, a, "asked")
		assertNoData(t, a, time.Minute)
		n.Resume("b")
		mustRead(t, a, "said while paused")
		mustRead(t, b, "asked")
	})
}

func TestWriteBlocksOnFullBuffer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := mustConnect(t, New(1))
		big := bytes.Repeat([]byte("x"), bufferSize+10)
		a.SetWriteDeadline(time.Now().Add(time.Second))
		if n, err := a.Write(big); n != bufferSize || !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Fatalf("write = %d, %v, want bufferSize and ErrDeadlineExceeded", n, err)
		}
		a.SetWriteDeadline(time.Time{})
		done := make(chan error, 1)
		go func() { _, err := a.Write(big[:10]); done <- err }()
		synctest.Wait()
		select {
		case err := <-done:
			t.Fatalf("write to a full buffer returned %v, want it to block", err)
		default:
		}
		mustRead(t, b, string(big))
		if err := <-done; err != nil {
			t.Fatal(err)
		}
	})
}

func TestReadDeadlineInterruptsBlockedRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, _ := mustConnect(t, New(1))
		done := make(chan error, 1)
		go func() { _, err := a.Read(make([]byte, 1)); done <- err }()
		synctest.Wait()
		a.SetReadDeadline(time.Now())
		if err := <-done; !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Fatalf("read = %v, want ErrDeadlineExceeded", err)
		}
		var timeout net.Error
		if _, err := a.Read(make([]byte, 1)); !errors.As(err, &timeout) {
			t.Fatalf("error is not a net.Error: %v", err)
		}
	})
}

func TestSetLossIsDeterministicPerSeed(t *testing.T) {
	writesUntilReset := func(seed uint64) int {
		n := New(seed)
		a, _ := mustConnect(t, n)
		n.SetLoss(0.05)
		for i := range 10000 {
			if _, err := a.Write([]byte("x")); err != nil {
				if !errors.Is(err, syscall.ECONNRESET) {
					t.Fatalf("write: %v, want ECONNRESET", err)
				}
				return i
			}
		}
		t.Fatal("no loss in 10,000 writes")
		return 0
	}
	if a, b := writesUntilReset(3), writesUntilReset(3); a != b {
		t.Fatalf("the same seed reset after %d and %d writes, want equal counts", a, b)
	}
}

func TestResetReachesBothEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := New(1)
		a, b := mustConnect(t, n)
		n.Reset("a", "b")
		for name, c := range map[string]net.Conn{"a": a, "b": b} {
			if _, err := c.Read(make([]byte, 1)); !errors.Is(err, syscall.ECONNRESET) {
				t.Errorf("%s reads %v, want ECONNRESET", name, err)
			}
		}
	})
}

func TestCrashClosesListenersAndConns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := New(1)
		a, _ := mustConnect(t, n)
		l, err := n.Host("b").Listen(7)
		if err != nil {
			t.Fatal(err)
		}
		n.Crash("b")
		if _, err := a.Read(make([]byte, 1)); !errors.Is(err, syscall.ECONNRESET) {
			t.Errorf("connection: %v, want ECONNRESET", err)
		}
		if _, err := l.Accept(); !errors.Is(err, net.ErrClosed) {
			t.Errorf("listener: %v, want closed", err)
		}
		if l, err = n.Host("b").Listen(7); err != nil {
			t.Fatalf("the port was not released: %v", err)
		}
		l.Close()
	})
}

package dnscache

import (
	"context"
	"errors"
	"io"
	"net"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// server is a name server whose answers a test changes.
type server struct {
	addrs atomic.Pointer[[]string] // nil = it is away
	delay atomic.Int64
	asked atomic.Int32
}

func (s *server) lookup(ctx context.Context, _ string) ([]string, error) {
	s.asked.Add(1)
	select {
	case <-time.After(time.Duration(s.delay.Load())):
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	if a := s.addrs.Load(); a != nil {
		return *a, nil
	}
	return nil, errors.New("no such host")
}

func (s *server) has(addrs ...string) { s.addrs.Store(&addrs) }

// A name server that is away, or hangs, holds up nobody who has asked before, not even after a restart.
func TestANameServerThatIsAway(t *testing.T) {
	file := filepath.Join(t.TempDir(), "names.json")
	synctest.Test(t, func(t *testing.T) {
		s := &server{}
		n := Open(file, s.lookup)
		ask := func(want string, most time.Duration) {
			t.Helper()
			began := time.Now()
			got, err := n.Addresses(t.Context(), "sp-1")
			if took := time.Since(began); err != nil || !slices.Equal(got, []string{want}) || took > most {
				t.Errorf("%v after %s, %v", got, took, err)
			}
		}
		if _, err := n.Addresses(t.Context(), "sp-1"); err == nil {
			t.Error("a name that nobody knows")
		}
		s.has("10.0.0.1")
		ask("10.0.0.1", 0)
		s.addrs.Store(nil)
		time.Sleep(time.Minute)
		ask("10.0.0.1", 0)
		s.delay.Store(int64(time.Hour))
		time.Sleep(time.Minute)
		ask("10.0.0.1", patience)
		n.Close()

		n = Open(file, s.lookup)
		defer n.Close()
		ask("10.0.0.1", patience)
		s.delay.Store(int64(time.Second)) // slow, and the host has another address
		s.has("10.0.0.2")
		time.Sleep(time.Minute)
		ask("10.0.0.1", patience)
		time.Sleep(time.Second)
		ask("10.0.0.2", 0)
		before := s.asked.Load()
		for range 100 {
			ask("10.0.0.2", 0)
		}
		if s.asked.Load() != before {
			t.Error("a fresh answer is asked for again")
		}
	})
}

// A host with several addresses is reached by whichever answers.
func TestDialTriesAllAddresses(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	s := &server{}
	s.has("127.0.0.2", "127.0.0.1")
	n := Open("", s.lookup)
	defer n.Close()
	_, port, _ := net.SplitHostPort(ln.Addr().String())
	conn, err := n.Dial(t.Context(), net.JoinHostPort("all", port))
	if err != nil {
		t.Fatal(err)
	}
	conn.Close()
	if _, err := n.Dial(t.Context(), "127.0.0.2:"+port); err == nil {
		t.Error("nobody listens there")
	}
}

// An address at which nobody answers holds up the next for a moment only. Who answers too late is not left with a connection.
func TestASilentAddressHoldsNothingUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		late, latePeer := net.Pipe()
		dial := func(_ context.Context, _, addr string) (net.Conn, error) {
			switch addr {
			case "refused":
				return nil, errors.New("refused")
			case "late":
				time.Sleep(time.Second)
				return late, nil
			}
			conn, _ := net.Pipe()
			return conn, nil
		}
		began := time.Now()
		conn, err := dialAny(t.Context(), []string{"refused", "late", "good"}, dial)
		if took := time.Since(began); err != nil || took != stagger {
			t.Fatalf("after %s: %v", took, err)
		}
		time.Sleep(time.Minute)
		if _, err := latePeer.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
			t.Errorf("the late connection is open: %v", err)
		}
		conn.Close()
		if _, err := dialAny(t.Context(), []string{"refused", "refused"}, dial); err == nil {
			t.Error("nobody answered")
		}
	})
}

// While the file is written, which a slow disk may hold up, others get their answers.
func TestSavingHoldsNobodyUp(t *testing.T) {
	s := &server{}
	s.has("10.0.0.1")
	n := Open(filepath.Join(t.TempDir(), "names.json"), s.lookup)
	n.saving.Lock()
	for _, name := range []string{"a", "b"} {
		if got, err := n.Addresses(t.Context(), name); err != nil || len(got) != 1 {
			t.Errorf("%s: %v, %v", name, got, err)
		}
	}
	n.saving.Unlock()
	n.Close()
	if known := Open(n.file, s.lookup); len(known.hosts) != 2 {
		t.Errorf("%d names are in the file", len(known.hosts))
	}
}

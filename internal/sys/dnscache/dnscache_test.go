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

// fakeResolver is a DNS server whose responses a test can change.
type fakeResolver struct {
	addrs   atomic.Pointer[[]string] // nil means that the server is down
	delay   atomic.Int64
	lookups atomic.Int32
}

func (resolver *fakeResolver) lookup(ctx context.Context, _ string) ([]string, error) {
	resolver.lookups.Add(1)
	select {
	case <-time.After(time.Duration(resolver.delay.Load())):
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	if a := resolver.addrs.Load(); a != nil {
		return *a, nil
	}
	return nil, errors.New("no such host")
}

func (resolver *fakeResolver) setAddrs(addrs ...string) { resolver.addrs.Store(&addrs) }

// A DNS server that is down or hangs does not delay lookups of cached names, even after a restart.
func TestAddressesUsesCacheWhileDNSIsDown(t *testing.T) {
	file := filepath.Join(t.TempDir(), "names.json")
	synctest.Test(t, func(t *testing.T) {
		resolver := &fakeResolver{}
		cache := Open(file, resolver.lookup)
		assertAddress := func(want string, maxWait time.Duration) {
			t.Helper()
			start := time.Now()
			got, err := cache.Addresses(t.Context(), "sp-1")
			if elapsed := time.Since(start); err != nil || !slices.Equal(got, []string{want}) || elapsed > maxWait {
				t.Errorf("Addresses = %v after %s, %v; want the expected address within maxWait", got, elapsed, err)
			}
		}
		if _, err := cache.Addresses(t.Context(), "sp-1"); err == nil {
			t.Error("the lookup of an unknown name succeeded")
		}
		resolver.setAddrs("10.0.0.1")
		assertAddress("10.0.0.1", 0)
		resolver.addrs.Store(nil)
		time.Sleep(time.Minute)
		assertAddress("10.0.0.1", 0)
		resolver.delay.Store(int64(time.Hour))
		time.Sleep(time.Minute)
		assertAddress("10.0.0.1", maxRefreshWait)
		cache.Close()

		cache = Open(file, resolver.lookup)
		defer cache.Close()
		assertAddress("10.0.0.1", maxRefreshWait)
		resolver.delay.Store(int64(time.Second)) // the server is slow, and the host has a new address
		resolver.setAddrs("10.0.0.2")
		time.Sleep(time.Minute)
		assertAddress("10.0.0.1", maxRefreshWait)
		time.Sleep(time.Second)
		assertAddress("10.0.0.2", 0)
		before := resolver.lookups.Load()
		for range 100 {
			assertAddress("10.0.0.2", 0)
		}
		if resolver.lookups.Load() != before {
			t.Error("a fresh cache entry was looked up again")
		}
	})
}

// Dial connects to whichever of a host's addresses responds.
func TestDialTriesAllAddresses(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	resolver := &fakeResolver{}
	resolver.setAddrs("127.0.0.2", "127.0.0.1")
	cache := Open("", resolver.lookup)
	defer cache.Close()
	_, port, _ := net.SplitHostPort(ln.Addr().String())
	conn, err := cache.Dial(t.Context(), net.JoinHostPort("all", port))
	if err != nil {
		t.Fatal(err)
	}
	conn.Close()
	if _, err := cache.Dial(t.Context(), "127.0.0.2:"+port); err == nil {
		t.Error("Dial succeeded on an address with no listener")
	}
}

// An unresponsive address delays the next address only by dialDelay. A connection that succeeds too late is closed.
func TestDialAnySkipsSlowAddress(t *testing.T) {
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
		start := time.Now()
		conn, err := dialAny(t.Context(), []string{"refused", "late", "good"}, dial)
		if elapsed := time.Since(start); err != nil || elapsed != dialDelay {
			t.Fatalf("dialAny returned after %s with %v, want success after dialDelay", elapsed, err)
		}
		time.Sleep(time.Minute)
		if _, err := latePeer.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
			t.Errorf("read from the late connection = %v, want EOF", err)
		}
		conn.Close()
		if _, err := dialAny(t.Context(), []string{"refused", "refused"}, dial); err == nil {
			t.Error("dialAny succeeded although every address refused")
		}
	})
}

// Lookups must complete while the file is being written, which can take long on a slow disk.
func TestSaveDoesNotBlockLookups(t *testing.T) {
	resolver := &fakeResolver{}
	resolver.setAddrs("10.0.0.1")
	cache := Open(filepath.Join(t.TempDir(), "names.json"), resolver.lookup)
	cache.saveMu.Lock()
	for _, name := range []string{"a", "b"} {
		if got, err := cache.Addresses(t.Context(), name); err != nil || len(got) != 1 {
			t.Errorf("Addresses(%s) = %v, %v, want 1 address", name, got, err)
		}
	}
	cache.saveMu.Unlock()
	cache.Close()
	if reopened := Open(cache.file, resolver.lookup); len(reopened.hosts) != 2 {
		t.Errorf("the cache file has %d names, want 2", len(reopened.hosts))
	}
}

package saltclient

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// bulkKeyMaster is a stub master that implements bulkKeyReader.
type bulkKeyMaster struct {
	stubMaster
	keyPrefix string // a minion's key is this prefix followed by its ID
}

func (m *bulkKeyMaster) ReadKeys(ctx context.Context, minions []string) (map[string][]byte, error) {
	label := fmt.Sprint(len(minions))
	if minions == nil {
		minions, label = m.keys, "all"
	}
	if err := m.simulateCall(ctx, "keys %s", label); err != nil {
		return nil, err
	}
	out := make(map[string][]byte)
	for _, id := range minions {
		if slices.Contains(m.keys, id) {
			out[id] = []byte(m.keyPrefix + id)
		}
	}
	return out, nil
}

// newBulkKeyMasters returns a bulkKeyMaster that has keys for m0 to m999, and Masters that use only that master.
func newBulkKeyMasters(latency time.Duration) (*bulkKeyMaster, *Masters) {
	s := &bulkKeyMaster{stubMaster{name: "api", latency: latency}, "key of "}
	for i := range 1000 {
		s.keys = append(s.keys, fmt.Sprint("m", i))
	}
	m := newStubMasters(Limits{})
	m.opts.Masters = func() []Master { return []Master{s} }
	return s, m
}

// authenticateAll looks up the keys of all machines concurrently, as when their wrappers connect at once. Each lookup
// is retried after the gateway's timeout. authenticateAll returns the total time.
func authenticateAll(t *testing.T, m *Masters, machines []string) (elapsed time.Duration) {
	start := time.Now()
	var wg sync.WaitGroup
	for _, id := range machines {
		wg.Go(func() {
			for {
				ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
				for key, err := range m.Keys(ctx, id) {
					if err == nil && string(key) == "key of "+id {
						cancel()
						return
					}
				}
				cancel()
				if time.Since(start) > time.Minute {
					t.Errorf("%s was not authenticated within a minute", id)
					return
				}
			}
		})
	}
	wg.Wait()
	return time.Since(start)
}

// Any number of concurrent lookups share one request, and later lookups are served from the cache.
func TestKeysBatchesConcurrentRequests(t *testing.T) {
	for _, c := range []struct {
		latency    time.Duration // of one key request
		wrappers   int
		want       []string
		maxElapsed time.Duration
	}{
		{100 * time.Millisecond, 1, []string{"keys 1"}, time.Second},
		{100 * time.Millisecond, maxKeysRequestedByName, []string{fmt.Sprint("keys ", maxKeysRequestedByName)},
			time.Second},
		{100 * time.Millisecond, 1000, []string{"keys all"}, time.Second},
		{12 * time.Second, 1000, []string{"keys all"}, 13 * time.Second},
	} {
		t.Run(fmt.Sprint(c.wrappers, " in ", c.latency), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s, m := newBulkKeyMasters(c.latency)
				machines := slices.Clone(s.keys[:c.wrappers])
				if elapsed := authenticateAll(t, m, machines); elapsed > c.maxElapsed {
					t.Errorf("authentication took %s, want at most maxElapsed", elapsed)
				}
				assertStrings(t, "at first", s.drainCalls(), c.want...)
				if elapsed := authenticateAll(t, m, machines); elapsed > 0 {
					t.Errorf("authentication with cached keys took %s, want 0", elapsed)
				}
				assertStrings(t, "then", s.drainCalls())
				time.Sleep(keyCacheTTL)
				authenticateAll(t, m, machines)
				assertStrings(t, "a minute later", s.drainCalls(), c.want...)
			})
		})
	}
}

// Keys yields the master's current key after the cached one, so a machine with a new key is not rejected.
func TestKeysYieldsCurrentKeyAfterCachedKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, m := newBulkKeyMasters(0)
		collectKeys(t, m, "m1", 1)
		s.keyPrefix = "new key of "
		if keys, errs := collectKeys(t, m, "m1", 9); !slices.Equal(keys, []string{"key of m1", "new key of m1"}) ||
			len(errs) > 0 {
			t.Errorf("keys after a change = %q, %v, want the cached key, then the new one", keys, errs)
		}
		if keys, errs := collectKeys(t, m, "m1", 1); !slices.Equal(keys, []string{"new key of m1"}) || len(errs) > 0 {
			t.Errorf("first key on the next call = %q, %v, want the new key", keys, errs)
		}
		s.keys = s.keys[2:]
		if keys, errs := collectKeys(t, m, "m1", 9); len(keys) != 1 || len(errs) != 1 || !errors.Is(errs[0], ErrNoKey) {
			t.Errorf("keys after deletion = %q, %v, want the cached key, then ErrNoKey", keys, errs)
		}
		if keys, _ := collectKeys(t, m, "m1", 9); len(keys) > 0 {
			t.Errorf("a deleted key is still cached: %q", keys)
		}
	})
}

// Every denied call exposes the login on the master's event bus, so it must not be retried immediately.
func TestKeysDelaysRetryAfterDenial(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, m := newBulkKeyMasters(0)
		s.setError(fmt.Errorf("%w: key.print", ErrDenied))
		for range 10 {
			if keys, errs := collectKeys(t, m, "m1", 9); len(keys) > 0 || len(errs) != 1 ||
				!errors.Is(errs[0], ErrDenied) {
				t.Errorf("keys = %q, %v, want only ErrDenied", keys, errs)
			}
		}
		assertStrings(t, "asked", s.drainCalls(), "keys 1")
		s.setError(nil)
		time.Sleep(deniedRetryDelay)
		if keys, errs := collectKeys(t, m, "m1", 9); len(keys) != 1 {
			t.Errorf("keys after access is allowed = %q, %v, want 1 key", keys, errs)
		}
	})
}

func TestAPIReadKeys(t *testing.T) {
	s := newFakeSaltAPI(t)
	a := s.newClient(APIOptions{})
	for match, minions := range map[string][]string{"*": nil, "a,b?c,[*]": {"a", "../a", "b,c", "*"}} {
		if keys, err := a.ReadKeys(t.Context(), minions); err != nil || len(keys) != 1 ||
			!strings.HasPrefix(string(keys["a"]), "-----BEGIN") {
			t.Errorf("ReadKeys(%q) = %q, %v, want only the PEM key of a", minions, keys, err)
		}
		if got := s.calls[len(s.calls)-1]["match"]; got != match {
			t.Errorf("match = %v, want %s", got, match)
		}
	}
	if keys, err := a.ReadKeys(t.Context(), []string{"../a"}); err != nil || len(keys) > 0 ||
		s.callCount("key.print") != 2 {
		t.Errorf("ReadKeys(invalid ID) = %q, %v, want no keys and no key.print call", keys, err)
	}
}

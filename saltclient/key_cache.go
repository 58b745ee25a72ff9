package saltclient

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/syscollective/saltpeter/internal/sleep"
)

const (
	// keyBatchDelay is how long minion IDs are collected before their keys are requested together.
	keyBatchDelay = 50 * time.Millisecond
	// maxKeysRequestedByName is the most minion keys that one request lists by name. Salt compares every name with
	// every key that it has, so above this number it is cheaper to fetch all keys.
	maxKeysRequestedByName = 100
	// keyReadTimeout is the timeout of a key request. Salt 3008 needs 12 s for 10,000 keys.
	keyReadTimeout = time.Minute
	// keyCacheTTL is how long a key is cached.
	keyCacheTTL = time.Minute
)

// bulkKeyReader is an optional interface for masters on which every key request is expensive, even one for a single
// key.
type bulkKeyReader interface {
	// ReadKeys returns the accepted keys of the given minions, by minion ID. If minions is nil, it returns all accepted
	// keys.
	ReadKeys(ctx context.Context, minions []string) (map[string][]byte, error)
}

// keyCache batches and caches the key requests to a bulkKeyReader. Only one request runs at a time, and callers that
// arrive in the meantime share the next one.
type keyCache struct {
	read func(ctx context.Context, minions []string) (map[string][]byte, error)

	mu            sync.Mutex // guards the fields below
	current, next *keyRequest
	running       bool
	denied        *keyRequest // the last denied request; its result is reused until retryAt
	retryAt       time.Time
	cached        map[string]cachedKey
}

// keyRequest is one ReadKeys call that several callers share. Its result fields are valid once its done channel is
// closed.
type keyRequest struct {
	minions map[string]bool // nil means all minions
	done    chan struct{}
	keys    map[string][]byte
	err     error
}

type cachedKey struct {
	key     []byte
	expires time.Time
}

// lookup returns the cached key of a minion, or nil. A cached key is enough to authenticate a machine, but not to
// reject one, because the machine may have a new key.
func (k *keyCache) lookup(minion string) []byte {
	k.mu.Lock()
	defer k.mu.Unlock()
	if entry := k.cached[minion]; time.Now().Before(entry.expires) {
		return entry.key
	}
	return nil
}

// fetch reads a minion's key from the master as part of a shared request, ignoring the cache.
func (k *keyCache) fetch(ctx context.Context, minion string) ([]byte, error) {
	req := k.joinRequest(ctx, minion)
	select {
	case <-req.done:
	case <-ctx.Done():
		return nil, fmt.Errorf("%w: wait for keys: %w", ErrUnreachable, ctx.Err())
	}
	key, accepted := req.keys[minion]
	if req.err == nil && !accepted {
		return nil, fmt.Errorf("%w for %q", ErrNoKey, minion)
	}
	return key, req.err
}

// joinRequest returns a shared request that will fetch the minion's key, and schedules one if necessary. The request
// may already be running. That is good enough, because a caller that times out retries, and a machine is checked twice
// before it is rejected.
func (k *keyCache) joinRequest(ctx context.Context, minion string) *keyRequest {
	k.mu.Lock()
	defer k.mu.Unlock()
	if time.Now().Before(k.retryAt) {
		return k.denied
	}
	if k.current != nil && (k.current.minions == nil || k.current.minions[minion]) {
		return k.current
	}
	if k.next == nil {
		k.next = &keyRequest{minions: make(map[string]bool), done: make(chan struct{})}
	}
	k.next.minions[minion] = true
	if !k.running {
		k.running = true
		// The goroutine serves all waiting callers, so it must survive this one. It exits when no request is left.
		go k.runRequests(context.WithoutCancel(ctx))
	}
	return k.next
}

// runRequests runs key requests one after another until none is pending.
func (k *keyCache) runRequests(ctx context.Context) {
	for more := true; more; {
		sleep.For(ctx, keyBatchDelay)
		req, minions := k.startRequest()
		start := time.Now()
		req.keys, req.err = k.read(ctx, minions)
		more = k.finishRequest(req, start)
	}
}

// startRequest makes the next request the current one. It returns the minions to read, or nil to read all keys.
func (k *keyCache) startRequest() (req *keyRequest, minions []string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	req = k.next
	k.current, k.next = req, nil
	if len(req.minions) > maxKeysRequestedByName {
		req.minions = nil
		return req, nil
	}
	return req, slices.Sorted(maps.Keys(req.minions))
}

// finishRequest caches the result of req and wakes its callers. It reports whether another request is pending.
func (k *keyCache) finishRequest(req *keyRequest, start time.Time) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.current = nil
	k.running = k.next != nil
	// Back off, because every denied call exposes the login on the master's event bus.
	if errors.Is(req.err, ErrDenied) {
		k.denied = req
		k.retryAt = time.Now().Add(deniedRetryDelay)
	}
	cached := make(map[string]cachedKey, len(k.cached)+len(req.keys))
	for minion, old := range k.cached {
		requested := req.minions == nil || req.minions[minion]
		refreshed := requested && req.err == nil
		if !refreshed && start.Before(old.expires) {
			cached[minion] = old
		}
	}
	for minion, key := range req.keys {
		cached[minion] = cachedKey{key, start.Add(keyCacheTTL)}
	}
	k.cached = cached
	close(req.done)
	return k.running
}

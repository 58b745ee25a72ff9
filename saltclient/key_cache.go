package saltclient

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/syscollective/saltpeter/internal/sys/sleep"
)

// A node verifies a connecting wrapper with its minion's public key, which it reads from a master. Through salt-api,
// even reading one key is slow, and many wrappers connect at once. So callers share their requests in batches, and the
// keys are cached. One batch runs at a time, while the next one collects minion IDs.

const (
	// keyBatchDelay is how long minion IDs are collected before their keys are requested together.
	keyBatchDelay = 50 * time.Millisecond
	// maxKeysRequestedByName limits how many minion names go into one request for keys. Above this limit, fetching all
	// keys is cheaper, because Salt compares each name with every key.
	maxKeysRequestedByName = 100
	// keyReadTimeout is the timeout of a key request. Salt 3008 needs 12 s for 10,000 keys.
	keyReadTimeout = time.Minute
	// keyCacheTTL is how long a key is cached.
	keyCacheTTL = time.Minute
)

// bulkKeyReader is an optional interface for masters that can read many minion keys in one request. It is meant for
// masters on which even a request for a single key is expensive.
type bulkKeyReader interface {
	// ReadKeys returns the accepted keys of the given minions, by minion ID. If minions is nil, it returns all accepted
	// keys.
	ReadKeys(ctx context.Context, minions []string) (map[string][]byte, error)
}

var _ bulkKeyReader = (*API)(nil)

// keyCache batches and caches the key requests to a bulkKeyReader. Only one request runs at a time, and callers that
// arrive in the meantime share the next one.
type keyCache struct {
	read func(ctx context.Context, minions []string) (map[string][]byte, error)

	mu            sync.Mutex     // guards the fields below
	current, next *keyFetchBatch // the batch in progress, and the one that is collecting minions; each may be nil
	running       bool           // a goroutine is fetching the batches
	denied        *keyFetchBatch // the last denied request; its result is reused until retryAt
	retryAt       time.Time
	cached        map[string]cachedKey // by minion ID
}

// keyFetchBatch is one request for minion keys that several callers share.
type keyFetchBatch struct {
	minions map[string]bool // nil means all minions

	done chan struct{} // closed once the fields below are set
	keys map[string][]byte
	err  error
}

// includes reports whether the batch requests the minion's key.
func (b *keyFetchBatch) includes(minion string) bool {
	return b.minions == nil || b.minions[minion]
}

type cachedKey struct {
	key     []byte
	expires time.Time
}

// lookup returns the cached public key of a minion, or nil. The key may be out of date. Callers may accept a machine
// with it, but must fetch the current key before they reject one.
func (k *keyCache) lookup(minion string) []byte {
	k.mu.Lock()
	defer k.mu.Unlock()
	if entry := k.cached[minion]; time.Now().Before(entry.expires) {
		return entry.key
	}
	return nil
}

// fetch reads a minion's key from the master, bypassing the cache. Concurrent calls are batched into one request.
func (k *keyCache) fetch(ctx context.Context, minion string) ([]byte, error) {
	batch := k.joinOrCreateBatch(ctx, minion)
	select {
	case <-batch.done:
	case <-ctx.Done():
		return nil, fmt.Errorf("%w: wait for keys: %w", ErrUnreachable, ctx.Err())
	}

	key, accepted := batch.keys[minion]
	if batch.err == nil && !accepted {
		return nil, fmt.Errorf("%w for %q", ErrNoKey, minion)
	}
	return key, batch.err
}

// joinOrCreateBatch adds the minion to a batch of key requests, and returns that batch. It creates the batch if
// necessary. For a while after Salt has denied a request, it makes no new requests and returns the denied batch
// instead.
func (k *keyCache) joinOrCreateBatch(ctx context.Context, minion string) *keyFetchBatch {
	k.mu.Lock()
	defer k.mu.Unlock()
	if time.Now().Before(k.retryAt) {
		return k.denied
	}

	// A batch that is already running may miss a very recent key change. That is acceptable: callers retry after a
	// timeout, and check a machine's key twice before they reject the machine.
	if k.current != nil && k.current.includes(minion) {
		return k.current
	}

	if k.next == nil {
		k.next = &keyFetchBatch{minions: make(map[string]bool), done: make(chan struct{})}
	}
	k.next.minions[minion] = true
	if !k.running {
		k.running = true
		// The goroutine serves all waiting callers, so it must survive this one. It exits when no request is left.
		go k.fetchPendingBatches(context.WithoutCancel(ctx))
	}
	return k.next
}

// fetchPendingBatches fetches batches of keys one after another until none is pending.
func (k *keyCache) fetchPendingBatches(ctx context.Context) {
	for {
		sleep.For(ctx, keyBatchDelay)
		batch, minions := k.startNextBatch()
		start := time.Now()
		batch.keys, batch.err = k.read(ctx, minions)
		morePending := k.finishBatch(batch, start)
		if !morePending {
			return
		}
	}
}

// startNextBatch makes the pending batch the current one. It returns the batch and the IDs of the minions
// whose keys are needed. A nil list means that all keys should be read.
func (k *keyCache) startNextBatch() (batch *keyFetchBatch, minions []string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	batch = k.next
	k.current, k.next = batch, nil
	if len(batch.minions) > maxKeysRequestedByName {
		batch.minions = nil
		return batch, nil
	}
	return batch, slices.Sorted(maps.Keys(batch.minions))
}

// finishBatch caches the keys that batch has fetched, and wakes the callers that are waiting for them. It reports
// whether another batch is pending.
func (k *keyCache) finishBatch(batch *keyFetchBatch, start time.Time) (morePending bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.current = nil
	k.running = k.next != nil

	// Back off, because every denied call exposes the login token on the master's event bus.
	if errors.Is(batch.err, ErrDenied) {
		k.denied = batch
		k.retryAt = time.Now().Add(deniedRetryDelay)
	}

	// Rebuild the cache. An old key stays only if it has not expired, and this batch brought no newer answer for it.
	cached := make(map[string]cachedKey, len(k.cached)+len(batch.keys))
	for minion, old := range k.cached {
		refreshed := batch.includes(minion) && batch.err == nil
		if !refreshed && start.Before(old.expires) {
			cached[minion] = old
		}
	}
	for minion, key := range batch.keys {
		cached[minion] = cachedKey{key: key, expires: start.Add(keyCacheTTL)}
	}
	k.cached = cached

	close(batch.done)
	return k.running
}

package saltclient

import (
	"context"
	"errors"
	"iter"
	"sync"
	"time"
)

// A wrapper proves its identity with its minion's private key. This file fetches the matching public key from the
// masters, which store it once an operator has accepted the minion. Masters can disagree or be down, so the caller gets
// each master's key in turn, and stops at the first one that fits.

// keyFallbackDelay is how long [Masters.Keys] waits for the first master before it asks the others too. The delay is
// short, because a wrapper is waiting to connect and gives up after masterCallTimeout.
const keyFallbackDelay = 500 * time.Millisecond

// Keys returns an iterator over a machine's public keys, as accepted by the Salt masters. It yields cached keys first,
// and queries the masters only if the caller keeps iterating.
//
// The iterator yields an error for each master that fails. It yields ErrNoKey only if no master has a key for the
// machine, or if a master has deleted the key.
func (m *Masters) Keys(ctx context.Context, machine string) iter.Seq2[[]byte, error] {
	return func(yield func([]byte, error) bool) {
		conns := m.connectionsHealthyFirst()
		if len(conns) == 0 {
			yield(nil, errNoMaster)
			return
		}

		for _, c := range conns {
			key := c.keys.lookup(machine)
			if key == nil {
				continue
			}
			if !yield(key, nil) {
				return
			}
		}
		yieldKeysFromMasters(ctx, conns, machine, yield)
	}
}

// yieldKeysFromMasters fetches a machine's key from every master, and yields the keys and errors as they arrive.
func yieldKeysFromMasters(
	ctx context.Context, conns []*masterConnection, machine string, yield func([]byte, error) bool,
) {
	// On return, cancel the remaining fetches, and then wait for them.
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()

	replies := make(chan masterReply[[]byte], len(conns))
	startFetch := func(connections []*masterConnection) {
		for _, c := range connections {
			wg.Go(func() {
				key, err := c.fetchKey(ctx, machine)
				replies <- masterReply[[]byte]{conn: c, value: key, err: err}
			})
		}
	}

	// Ask only the first master for now. Ask the others after its reply, or after keyFallbackDelay at the latest.
	startFetch(conns[:1])
	askOthersOnce := sync.OnceFunc(func() { startFetch(conns[1:]) })
	fallback := time.After(keyFallbackDelay)

	received, withoutKey := 0, 0
	for received < len(conns) {
		select {
		case <-fallback:
			askOthersOnce()
		case reply := <-replies:
			received++
			shouldYield := true // for a key, and for any error but ErrNoKey
			if errors.Is(reply.err, ErrNoKey) {
				// Report a missing key only once all masters agree. Report a deleted key at once, even though an
				// unresponsive master may still have it.
				withoutKey++
				_, deleted := reply.conn.fingerprintOf(machine)
				shouldYield = withoutKey == len(conns) || deleted
			}
			if shouldYield && !yield(reply.value, reply.err) {
				return
			}
			askOthersOnce()
		}
	}
}

// fetchKey returns the key that the master has accepted for a machine.
func (c *masterConnection) fetchKey(ctx context.Context, machine string) ([]byte, error) {
	if _, isBulk := c.getMaster().(bulkKeyReader); isBulk {
		// Every request to such a master is expensive. fetch combines concurrent calls into one call of c.readKeys.
		return c.keys.fetch(ctx, machine)
	}
	return queryMaster(ctx, c, masterCallTimeout, func(ctx context.Context, m Master) ([]byte, error) {
		return m.Key(ctx, machine)
	})
}

// readKeys asks this connection's master for the accepted public keys of the given machines. It first waits until the
// master's load limits allow another query.
func (c *masterConnection) readKeys(ctx context.Context, machines []string) (map[string][]byte, error) {
	return queryMaster(ctx, c, keyReadTimeout, func(ctx context.Context, m Master) (map[string][]byte, error) {
		return readKeys(ctx, m, machines)
	})
}

// readKeys asks a master for the accepted public keys of the given machines. If it fails, it returns the keys read so
// far along with the error.
func readKeys(ctx context.Context, master Master, machines []string) (map[string][]byte, error) {
	if reader, isBulk := master.(bulkKeyReader); isBulk {
		return reader.ReadKeys(ctx, machines)
	}
	keys := make(map[string][]byte, len(machines))
	for _, id := range machines {
		key, err := master.Key(ctx, id)
		switch {
		case err == nil:
			keys[id] = key
		case !errors.Is(err, ErrNoKey):
			return keys, err
		}
	}
	return keys, nil
}

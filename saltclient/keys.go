package saltclient

import (
	"context"
	"errors"
	"iter"
	"sync"
	"time"
)

// keyStage is how long the preferred master alone is asked for a key: a wrapper has no more patience than callLimit, and would not live to
// see the next one asked.
const keyStage = 500 * time.Millisecond

// Keys gives the keys that masters have accepted for a machine, as long as they are asked for: first what is kept, then what the preferred
// master has now, and only after that, or when it is silent for a moment, what all others have, as it comes. What each can't tell is an
// error among them; that a master has none is so only where none has, ErrNoKey, or where it had one before.
func (m *Masters) Keys(ctx context.Context, machine string) iter.Seq2[[]byte, error] {
	return func(yield func([]byte, error) bool) {
		order := m.order()
		if len(order) == 0 {
			yield(nil, errNoMaster)
			return
		}
		for _, c := range order {
			if key := c.keys.recall(machine); key != nil && !yield(key, nil) {
				return
			}
		}
		ctx, cancel := context.WithCancel(ctx)
		answers := make(chan told[[]byte], len(order))
		var g sync.WaitGroup
		defer g.Wait()
		defer cancel()
		ask := func(connections []*connection) {
			for _, c := range connections {
				g.Go(func() {
					key, err := c.key(ctx, machine)
					answers <- told[[]byte]{from: c, answer: key, err: err}
				})
			}
		}
		ask(order[:1])
		askOthers := sync.OnceFunc(func() { ask(order[1:]) })
		silent, missing := time.After(keyStage), 0
		for said := 0; said < len(order); askOthers() {
			select {
			case <-silent:
				continue
			case a := <-answers:
				said++
				if errors.Is(a.err, ErrNoKey) {
					_, lost := a.from.markOf(machine)
					if missing++; missing < len(order) && !lost { // else it was deleted, and that a silent master may still have it is no reason
						continue
					}
				}
				if !yield(a.answer, a.err) {
					return
				}
			}
		}
	}
}

// key gives the key that the master has accepted for a machine.
func (c *connection) key(ctx context.Context, machine string) ([]byte, error) {
	if _, dear := c.get().(keyReader); dear {
		return c.keys.get(ctx, machine)
	}
	return askMaster(ctx, c, callLimit, func(ctx context.Context, m Master) ([]byte, error) { return m.Key(ctx, machine) })
}

// readKeys has a keyReader read.
func (c *connection) readKeys(ctx context.Context, machines []string) (map[string][]byte, error) {
	return askMaster(ctx, c, keysLimit, func(ctx context.Context, m Master) (map[string][]byte, error) { return readKeys(ctx, m, machines) })
}

// readKeys gives a master's keys of some machines, with an error those that it gave before.
func readKeys(ctx context.Context, master Master, machines []string) (map[string][]byte, error) {
	if reader, dear := master.(keyReader); dear {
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

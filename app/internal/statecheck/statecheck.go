// Package statecheck hashes a node's replicated state at the same log entry as the other nodes, so that a state that
// has diverged is noticed. It also checks the stored files for damage. It starts no goroutines.
package statecheck

import (
	"context"
	"encoding/hex"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"github.com/syscollective/saltpeter/fsm"
)

const (
	// firstDelay is how long after its start a node asks for a checkpoint, and again while it gets none. A hash is
	// not stored, so a restart would otherwise hide a difference for a day.
	firstDelay = 30 * time.Second
	// A node asks for the next checkpoint after interval, less up to maxJitter, so that only one of them does.
	interval  = 24 * time.Hour
	maxJitter = time.Hour
)

// Hash is the hash of a node's state after the log entry with the given index.
type Hash struct {
	Index uint64 `cbor:"1,keyasint,omitempty"`
	Sum   string `cbor:"2,keyasint,omitempty"` // in hexadecimal
}

// Checker hashes the state at each checkpoint, and asks for one every day.
type Checker struct {
	checkpoints chan *fsm.View // holds the newest checkpoint that has not been hashed
	last        atomic.Pointer[Hash]
}

// New returns a Checker that has no hash yet.
func New() *Checker {
	c := &Checker{checkpoints: make(chan *fsm.View, 1)}
	c.last.Store(&Hash{})
	return c
}

// Submit passes the state at a checkpoint to Run. It never blocks. Only the state machine's goroutine may call it.
func (c *Checker) Submit(view *fsm.View) {
	select {
	case <-c.checkpoints:
	default:
	}
	c.checkpoints <- view
}

// Last returns the newest hash. It is zero if there has been no checkpoint since the node started.
func (c *Checker) Last() Hash { return *c.last.Load() }

// Run hashes the checkpoints until ctx is done. It calls requestCheckpoint when one is due.
func (c *Checker) Run(ctx context.Context, requestCheckpoint func(context.Context) bool) error {
	for delay := firstDelay; ; {
		select {
		case view := <-c.checkpoints:
			sum, err := view.Hash()
			if err != nil {
				return err
			}
			c.last.Store(&Hash{Index: view.Index(), Sum: hex.EncodeToString(sum)})
			delay = interval - rand.N(maxJitter)
		case <-time.After(delay):
			requestCheckpoint(ctx)
			delay = firstDelay
		case <-ctx.Done():
			return nil
		}
	}
}

// DiffersFromMajority reports whether own differs from most of the hashes of the same entry. all includes own. If two
// nodes disagree and there is no third, both are odd.
func DiffersFromMajority(own Hash, all []Hash) bool {
	lead := 0
	for _, other := range all {
		if other == own {
			lead++
		} else if other.Index == own.Index {
			lead--
		}
	}
	return lead <= 0
}

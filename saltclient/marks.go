package saltclient

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/internal/sleep"
)

// marksEvery is how often masters are asked whether they accept the same keys as before.
const marksEvery = 2 * time.Second

// KeyFingerprints are what changes with each key that a master has accepted.
type KeyFingerprints struct {
	State string            `json:"state" cbor:"1,keyasint"`
	Marks map[string]string `json:"marks" cbor:"2,keyasint"`         // by minion; the same for the same key. Nil = as in the state that was known
	Own   string            `json:"own" cbor:"3,keyasint,omitempty"` // of the master's own key; empty = unknown
}

// registrar is a master that can tell cheaply whether it still accepts the same keys.
type registrar interface {
	// KeyMarks gives the marks, unless they are those of a state that is known.
	KeyMarks(ctx context.Context, known string) (KeyFingerprints, error)
}

// keyMarks are the marks of one master as they were told last.
type keyMarks struct {
	KeyFingerprints
	lost map[string]bool // minions whose key it does not accept any more
}

// watchKeys keeps the marks up to date until ctx ends.
func (m *Masters) watchKeys(ctx context.Context) {
	for {
		m.each(func(c *connection) { c.lookAtKeys(ctx) })
		if !sleep.For(ctx, marksEvery) {
			return
		}
	}
}

// lookAtKeys asks for the marks. A master that can't tell counts as failing for nobody, and what it said before goes on counting.
func (c *connection) lookAtKeys(ctx context.Context) {
	who, ok := c.get().(registrar)
	if !ok {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, callLimit)
	defer cancel()
	c.mu.Lock()
	known := c.marks
	c.mu.Unlock()
	got, err := who.KeyMarks(ctx, known.State)
	if err != nil {
		return
	}
	c.mu.Lock()
	c.hearing.newKey = c.hearing.newKey || known.Own != "" && got.Own != "" && known.Own != got.Own
	c.marks.Own = cmp.Or(got.Own, known.Own)
	c.mu.Unlock()
	if got.Marks == nil {
		return
	}
	got.Own = cmp.Or(got.Own, known.Own)
	now := keyMarks{KeyFingerprints: got, lost: make(map[string]bool)}
	for _, before := range []map[string]bool{known.lost, setOf(slices.Collect(maps.Keys(known.KeyFingerprints.Marks)))} {
		for minion := range before {
			if _, accepted := got.Marks[minion]; !accepted {
				now.lost[minion] = true
			}
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.marks = now
}

func (c *connection) markOf(machine string) (mark string, lost bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.marks.KeyFingerprints.Marks[machine], c.marks.lost[machine]
}

// KeyMark gives what changes when a master accepts another key of a machine, or none any more, as far as masters tell. It asks nobody.
func (m *Masters) KeyMark(machine string) string {
	var marks []string
	for _, c := range m.all() {
		if mark, _ := c.markOf(machine); mark != "" {
			marks = append(marks, mark)
		}
	}
	return strings.Join(marks, " ")
}

// SameKey gives the other machines of which masters have accepted the key of this one, sorted: a minion that is renamed keeps its key.
func (m *Masters) SameKey(machine string) (others []string) {
	for _, c := range m.all() {
		c.mu.Lock()
		marks := c.marks.KeyFingerprints.Marks // is not changed
		c.mu.Unlock()
		own := marks[machine]
		for other, mark := range marks {
			if own != "" && mark == own && other != machine {
				others = append(others, other)
			}
		}
	}
	return sorted(others)
}

// KeyMarks implements registrar.
func (b *Bridge) KeyMarks(ctx context.Context, known string) (got KeyFingerprints, err error) {
	err = b.call(ctx, "marks", map[string]any{"known": known}, &got, ErrUnreachable, nil)
	return got, err
}

// KeyMarks implements registrar. A node that doesn't know the question says so.
func (r *Remote) KeyMarks(ctx context.Context, known string) (KeyFingerprints, error) {
	a, err := r.do(ctx, &request{Verb: verbMarks, Known: known})
	if err != nil || a.Marks == nil {
		return KeyFingerprints{}, err
	}
	return *a.Marks, nil
}

// namesEvery is how often salt-api is asked whose keys the master has accepted.
const namesEvery = time.Minute

// KeyMarks implements registrar, by the names alone: keys themselves are dear.
func (a *API) KeyMarks(ctx context.Context, known string) (KeyFingerprints, error) {
	a.mu.Lock()
	soon := time.Since(a.listed) < namesEvery
	if !soon {
		a.listed = time.Now()
	}
	a.mu.Unlock()
	if soon {
		return KeyFingerprints{State: known}, nil
	}
	var keys struct{ Minions []string }
	if err := a.wheel(ctx, "key.list_all", map[string]any{}, a.o.Limit, &keys); err != nil {
		if errors.Is(err, ErrDenied) { // each time it is, our login stands on the master's event bus
			a.mu.Lock()
			defer a.mu.Unlock()
			a.listed = time.Now().Add(time.Hour)
		}
		return KeyFingerprints{}, err
	}
	got := KeyFingerprints{State: "listed", Marks: make(map[string]string, len(keys.Minions))}
	for _, id := range keys.Minions {
		got.Marks[id] = id
	}
	return got, nil
}

package saltclient

import (
	"context"
	"encoding/json"
	"slices"
	"strings"
	"sync"
)

// KeyStatus is what a master has of a minion beside the key that it has accepted. The zero value is nothing remarkable.
type KeyStatus struct {
	Pending  bool `json:"pending" cbor:"1,keyasint,omitempty"` // a key that waits to be accepted
	Rejected bool `json:"rejected" cbor:"2,keyasint,omitempty"`
	Denied   bool `json:"denied" cbor:"3,keyasint,omitempty"` // a minion of that id came with another key than the one that is here
	// Blank says that nothing is remembered of an accepted minion's grains and pillar, so that it counts as matched wherever these decide.
	Blank bool `json:"blank" cbor:"4,keyasint,omitempty"`
}

// clerk is a master that tells how minions stand.
type clerk interface {
	// Standings gives what is remarkable, by minion.
	Standings(ctx context.Context, minions []string) (map[string]KeyStatus, error)
}

// Standings gives how machines stand with masters, by machine and the masters' names. It is for people who look for a fault: masters that can't tell, or
// take longer than others, are left out, and count as failing for nobody.
func (m *Masters) Standings(ctx context.Context, machines []string) map[string]map[string]KeyStatus {
	ctx, cancel := context.WithTimeout(ctx, callLimit)
	defer cancel()
	var mu sync.Mutex // guards out
	out := make(map[string]map[string]KeyStatus)
	m.each(func(c *connection) {
		master := c.get()
		who, ok := master.(clerk)
		if !ok {
			return
		}
		got, err := who.Standings(ctx, machines)
		if err != nil {
			m.o.Logger.Debug("master does not tell how minions stand", "master", master.Name(), "err", err)
			return
		}
		mu.Lock()
		defer mu.Unlock()
		for machine, s := range got {
			if out[machine] == nil {
				out[machine] = make(map[string]KeyStatus)
			}
			out[machine][master.Name()] = s
		}
	})
	return out
}

// Standings implements clerk.
func (b *Bridge) Standings(ctx context.Context, minions []string) (got map[string]KeyStatus, err error) {
	err = b.call(ctx, "standings", map[string]any{"minions": minions}, &got, ErrUnreachable, nil)
	return got, err
}

// Standings implements clerk. A node that doesn't know the question says so.
func (r *Remote) Standings(ctx context.Context, minions []string) (map[string]KeyStatus, error) {
	a, err := r.do(ctx, &request{Verb: verbStandings, Minions: minions})
	return a.Standings, err
}

// Standings implements clerk by the rights that are needed anyhow.
func (a *API) Standings(ctx context.Context, minions []string) (map[string]KeyStatus, error) {
	var keys struct {
		Minions  []string
		Pending  []string `json:"minions_pre"`
		Rejected []string `json:"minions_rejected"`
		Denied   []string `json:"minions_denied"`
	}
	if err := a.wheel(ctx, "key.list_all", map[string]any{}, keysLimit, &keys); err != nil {
		return nil, err
	}
	wanted, out := setOf(minions), make(map[string]KeyStatus)
	mark := func(ids []string, set func(*KeyStatus)) {
		for _, id := range ids {
			if wanted[id] {
				s := out[id]
				set(&s)
				out[id] = s
			}
		}
	}
	mark(keys.Pending, func(s *KeyStatus) { s.Pending = true })
	mark(keys.Rejected, func(s *KeyStatus) { s.Rejected = true })
	mark(keys.Denied, func(s *KeyStatus) { s.Denied = true })
	accepted := slices.DeleteFunc(keys.Minions, func(id string) bool { return !wanted[id] })
	mark(a.blank(ctx, accepted), func(s *KeyStatus) { s.Blank = true })
	return out, nil
}

// blank gives those of accepted minions of whose grains the master remembers nothing; none where it can't tell, or is told to remember none.
func (a *API) blank(ctx context.Context, accepted []string) (ids []string) {
	a.mu.Lock()
	remembers := !strings.Contains(a.master.health.Notes, noDataCache)
	a.mu.Unlock()
	if len(accepted) == 0 || !remembers {
		return nil
	}
	var got map[string]map[string]json.RawMessage
	low := target(Expression{Type: "list", Text: accepted}, runner("cache.grains", map[string]any{}))
	if err := a.call(ctx, &lowstate{fields: low, into: &got, lost: ErrUnreachable}); err != nil {
		return nil
	}
	for id, grains := range got {
		if len(grains) == 0 {
			ids = append(ids, id)
		}
	}
	return ids
}

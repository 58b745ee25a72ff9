package saltclient

import (
	"context"
	"encoding/json"
	"slices"
	"sync"

	"github.com/syscollective/saltpeter/internal/sys/sets"
)

// This file finds out why a master does not treat a minion normally, for example because the minion's key is still
// waiting to be accepted. Each kind of Master answers that question in its KeyStatuses method, and Masters.KeyStatuses
// combines the answers.

// KeyStatus describes problems with a minion's key or cached data on one master. The zero value means that there are
// none.
type KeyStatus struct {
	Pending  bool `json:"pending" cbor:"1,keyasint,omitempty"`  // a key is waiting to be accepted
	Rejected bool `json:"rejected" cbor:"2,keyasint,omitempty"` // an operator has rejected the key
	// Denied is true if a minion with this ID presented a key that differs from the master's copy.
	Denied bool `json:"denied" cbor:"3,keyasint,omitempty"`
	// NoCachedData is true if the minion is accepted but the master has no cached grains or pillar for it.
	NoCachedData bool `json:"blank" cbor:"4,keyasint,omitempty"`
	// NoPillar is true if the master has the minion's grains, but no usable pillar. salt-api doesn't report this.
	NoPillar bool `json:"no_pillar,omitempty" cbor:"5,keyasint,omitempty"`
}

// KeyStatuses returns the problems with the machines' keys or cached data, indexed by machine and then by master name.
// It is meant for diagnostics. A master that can't answer is left out of the result, but is not marked as failing.
func (m *Masters) KeyStatuses(ctx context.Context, machines []string) map[string]map[string]KeyStatus {
	ctx, cancel := context.WithTimeout(ctx, masterCallTimeout)
	defer cancel()

	var mu sync.Mutex // guards out
	out := make(map[string]map[string]KeyStatus)
	m.forEachConnection(func(c *masterConnection) {
		master := c.getMaster()
		statuses, err := master.KeyStatuses(ctx, machines)
		if err != nil {
			m.opts.Logger.Debug("failed to read the status of minions", "master", master.Name(), "err", err)
			return
		}

		mu.Lock()
		defer mu.Unlock()
		for machine, status := range statuses {
			if out[machine] == nil {
				out[machine] = make(map[string]KeyStatus)
			}
			out[machine][master.Name()] = status
		}
	})
	return out
}

// KeyStatuses checks the keys and cached data of the given minions. It returns a status for each minion that has a
// problem.
func (b *Bridge) KeyStatuses(ctx context.Context, minions []string) (statuses map[string]KeyStatus, err error) {
	err = b.query(ctx, "standings", map[string]any{"minions": minions}, &statuses)
	return statuses, err
}

// KeyStatuses asks the remote node's Salt master whether the given minions have problems with their keys or cached
// data.
func (r *RemoteMaster) KeyStatuses(ctx context.Context, minions []string) (map[string]KeyStatus, error) {
	resp, err := r.roundTrip(ctx, &remoteRequest{Kind: kindKeyStatuses, Minions: minions})
	return resp.KeyStatuses, err // resp is a struct, so it is safe to read after an error
}

// KeyStatuses returns the problems with the given minions' keys or cached data. Minions without problems are omitted.
// It uses only salt-api permissions that Saltpeter needs anyway.
func (a *API) KeyStatuses(ctx context.Context, minions []string) (map[string]KeyStatus, error) {
	var keys struct {
		Minions  []string // minions with an accepted key
		Pending  []string `json:"minions_pre"`
		Rejected []string `json:"minions_rejected"`
		Denied   []string `json:"minions_denied"`
	}
	if err := a.callSaltWheelFunction(ctx, "key.list_all", map[string]any{}, keyReadTimeout, &keys); err != nil {
		return nil, err
	}

	wanted := sets.Of(minions)
	out := make(map[string]KeyStatus)
	setFlag := func(ids []string, set func(*KeyStatus)) {
		for _, id := range ids {
			if wanted[id] {
				status := out[id]
				set(&status)
				out[id] = status
			}
		}
	}
	setFlag(keys.Pending, func(status *KeyStatus) { status.Pending = true })
	setFlag(keys.Rejected, func(status *KeyStatus) { status.Rejected = true })
	setFlag(keys.Denied, func(status *KeyStatus) { status.Denied = true })

	accepted := slices.DeleteFunc(keys.Minions, func(id string) bool { return !wanted[id] })
	setFlag(a.minionsWithoutGrains(ctx, accepted), func(status *KeyStatus) { status.NoCachedData = true })
	return out, nil
}

// minionsWithoutGrains returns the accepted minions for which the master has no cached grains. It returns nil if the
// request fails or minion_data_cache is off.
func (a *API) minionsWithoutGrains(ctx context.Context, accepted []string) (ids []string) {
	a.mu.Lock()
	hasDataCache := !a.info.noDataCache
	a.mu.Unlock()
	if len(accepted) == 0 || !hasDataCache {
		return nil
	}

	var grainsByMinion map[string]map[string]json.RawMessage
	target := TargetExpression{Type: "list", Text: accepted}
	fields := addTargetFields(target, addSaltRunnerFields("cache.grains", map[string]any{}))
	req := &apiRequest{fields: fields, result: &grainsByMinion, unknownOutcomeErr: ErrUnreachable}
	if err := a.call(ctx, req); err != nil {
		return nil
	}

	for id, grains := range grainsByMinion {
		if len(grains) == 0 {
			ids = append(ids, id)
		}
	}
	return ids
}

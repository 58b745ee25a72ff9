package saltclient

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
)

// masterInfoTTL is how long to cache slow-changing information about a Salt master, such as its version and key count.
const masterInfoTTL = 5 * time.Minute

// noMinionTarget is a target that never matches, because a minion ID can't contain a slash. Salt receives it as
// an empty list. A valid but unknown ID would make Salt 3008 read the grains of all minions at every health check.
var noMinionTarget = TargetExpression{Type: "list", Text: []string{"saltpeter/nobody"}}

// masterInfo holds cached details of the Salt master behind a salt-api endpoint.
type masterInfo struct {
	perms       []string      // permissions from the last login; only those that are plain strings
	health      Health        // the details that were fetched last
	expires     time.Time     // when health must be fetched again
	refreshDone chan struct{} // closed when the current refresh finishes; nil if none is running
	noDataCache bool          // the master is known to have minion_data_cache off
	loaded      bool          // at least one refresh has finished
}

// masterInfoPendingNote is added to a health result while the master's details are still being fetched.
const masterInfoPendingNote = "version, zmq_filtering and accepted keys are not known yet"

// Health checks the master behind salt-api by publishing test.ping to a target that matches no minion. The publish
// needs the master, so the check fails if salt-api is up but the master is down.
func (a *API) Health(ctx context.Context) (Health, error) {
	start := time.Now()
	ping := &Publication{Target: noMinionTarget, Function: "test.ping"}
	if _, err := a.publish(ctx, ping, letSaltChooseJobID); err != nil {
		return Health{}, fmt.Errorf("test publish: %w", err)
	}
	elapsed := time.Since(start)

	health := a.cachedMasterInfo(ctx)
	health.ResponseTime = elapsed
	return health, nil
}

// cachedMasterInfo returns the master's details, such as its version, and refreshes them if they have expired. Details
// that can't be fetched are listed in [Health.Warnings].
func (a *API) cachedMasterInfo(ctx context.Context) Health {
	a.mu.Lock()
	info := a.info // a copy, which stays usable after unlocking
	perms := slices.Clone(a.info.perms)

	// While another caller refreshes the details, use the previous ones. Wait only if there are none yet.
	isRefreshing := info.refreshDone != nil
	if isRefreshing && !info.loaded {
		a.mu.Unlock()
		return a.waitForMasterInfo(ctx, info.refreshDone)
	}
	if isRefreshing || time.Now().Before(info.expires) {
		a.mu.Unlock()
		return info.health
	}

	// Refresh the details without holding the lock.
	done := make(chan struct{})
	defer close(done)
	a.info.refreshDone = done
	a.mu.Unlock()

	health, cacheable := a.fetchMasterInfo(ctx, perms)

	a.mu.Lock()
	defer a.mu.Unlock()
	a.info.refreshDone = nil
	a.info.loaded = true
	a.info.health = health
	if cacheable {
		a.info.expires = time.Now().Add(masterInfoTTL)
	}
	return health
}

// waitForMasterInfo waits until another caller has fetched the master's details, and returns them.
func (a *API) waitForMasterInfo(ctx context.Context, refreshDone <-chan struct{}) Health {
	select {
	case <-refreshDone:
		a.mu.Lock()
		defer a.mu.Unlock()
		return a.info.health
	case <-ctx.Done():
		return Health{Warnings: masterInfoPendingNote}
	}
}

// fetchMasterInfo fetches the master's details, such as its version. perms lists the permissions of the salt-api user.
// cacheable is false if a request failed for a reason that may be temporary.
func (a *API) fetchMasterInfo(ctx context.Context, perms []string) (health Health, cacheable bool) {
	cacheable = true
	var notes []string
	// noteFailure adds text to the notes if err is not nil. Only a denied request leaves the result cacheable.
	noteFailure := func(err error, text string) {
		if err == nil {
			return
		}
		if !errors.Is(err, ErrDenied) {
			cacheable = false // the failure may be temporary
		}
		notes = append(notes, text)
	}

	var keys struct{ Minions []string }
	err := a.callSaltWheelFunction(ctx, "key.list_all", map[string]any{}, a.opts.Timeout, &keys)
	noteFailure(err, "accepted keys can't be counted: no permission for wheel key.list_all, or no answer")
	health.Minions = len(keys.Minions)

	// Call runner functions only if the user may call all of them, because a denied call exposes the login token on the
	// master's event bus. Nobody should have to allow config.get and salt.cmd just to see a version: both are very
	// powerful.
	if slices.Contains(perms, "@runner") {
		callRunner := func(fun, arg string, result any) error {
			fields := addSaltRunnerFields(fun, map[string]any{"arg": []string{arg}})
			return a.call(ctx, &apiRequest{fields: fields, result: result, unknownOutcomeErr: ErrUnreachable})
		}

		hasDataCache := true
		err := callRunner("config.get", "minion_data_cache", &hasDataCache)
		noteFailure(err, "minion_data_cache unknown")
		if err == nil { // after a failure, keep the last known value
			a.mu.Lock()
			a.info.noDataCache = !hasDataCache
			a.mu.Unlock()
		}
		if !hasDataCache {
			notes = append(notes, noDataCacheNote)
		}

		noteFailure(callRunner("salt.cmd", "test.version", &health.Version), "version unknown")
		noteFailure(callRunner("config.get", "zmq_filtering", &health.HasZMQFiltering), "zmq_filtering unknown")
	}

	if health.Version == "3008.0" || health.Version == "3008.1" {
		notes = append(notes,
			"salt-api of "+health.Version+" forgets sessions within a minute: install 3008.2 or later")
	}
	health.Warnings = strings.Join(notes, "; ")
	return health, cacheable
}

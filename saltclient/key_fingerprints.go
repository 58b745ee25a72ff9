package saltclient

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/internal/sys/sleep"
)

// Operators replace and delete minion keys on the masters while wrappers are connected. To notice that, the node polls
// each master for a fingerprint of every accepted key. The fingerprints also reveal a renamed minion, whose key appears
// under two IDs. The exported names call fingerprints "marks".

// fingerprintPollInterval is how often the masters are polled for changes to their accepted keys.
const fingerprintPollInterval = 2 * time.Second

// KeyFingerprints holds a fingerprint of each key that a master has accepted, so that changes can be detected.
type KeyFingerprints struct {
	// Version is an opaque string that identifies this set of keys. The caller passes it to the next KeyFingerprints
	// call, so that an unchanged set need not be sent again.
	Version string `json:"state" cbor:"1,keyasint"`
	// ByMinion maps minion IDs to fingerprints. Equal keys have equal fingerprints. The map is nil if the keys have not
	// changed from the state that the caller passed.
	ByMinion map[string]string `json:"marks" cbor:"2,keyasint"`
	// Master is the fingerprint of the master's own key, or empty if it is unknown.
	Master string `json:"own" cbor:"3,keyasint,omitempty"`
}

// keyFingerprintCache holds the most recent key fingerprints of one master.
type keyFingerprintCache struct {
	KeyFingerprints
	deleted map[string]bool // minions whose keys the master no longer accepts
}

// watchKeys keeps the key fingerprints of all masters up to date until ctx is done.
func (m *Masters) watchKeys(ctx context.Context) {
	for {
		m.forEachConnection(func(c *masterConnection) { c.refreshFingerprints(ctx) })
		if !sleep.UntilNextPoll(ctx, fingerprintPollInterval) {
			return
		}
	}
}

// refreshFingerprints fetches and stores the fingerprints of the keys that the master has accepted. If that fails, it
// keeps the previous fingerprints, and does not mark the master as failing.
func (c *masterConnection) refreshFingerprints(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, masterCallTimeout)
	defer cancel()

	c.mu.Lock()
	previous := c.fingerprints
	c.mu.Unlock()
	latest, err := c.getMaster().KeyFingerprints(ctx, previous.Version)
	if err != nil {
		return
	}

	// Track the master's own key, because minions reject a master whose key has changed.
	if latest.Master == "" {
		latest.Master = previous.Master
	}
	c.mu.Lock()
	if previous.Master != "" && previous.Master != latest.Master {
		c.reachability.masterKeyChanged = true
	}
	c.fingerprints.Master = latest.Master
	c.mu.Unlock()

	if latest.ByMinion == nil {
		return // the minions' keys have not changed
	}
	updated := keyFingerprintCache{KeyFingerprints: latest, deleted: findDeletedKeys(previous, latest)}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.fingerprints = updated
}

// findDeletedKeys returns the set of minions that once had an accepted key, but have none in latest.
func findDeletedKeys(previous keyFingerprintCache, latest KeyFingerprints) map[string]bool {
	deleted := make(map[string]bool)
	addIfMissing := func(minion string) {
		if _, accepted := latest.ByMinion[minion]; !accepted {
			deleted[minion] = true
		}
	}
	for minion := range previous.deleted {
		addIfMissing(minion)
	}
	for minion := range previous.ByMinion {
		addIfMissing(minion)
	}
	return deleted
}

// fingerprintOf returns the fingerprint of the machine's accepted key, or "" if none is known. It also reports whether
// the master has deleted a key that it had accepted for the machine.
func (c *masterConnection) fingerprintOf(machine string) (fingerprint string, deleted bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.fingerprints.ByMinion[machine], c.fingerprints.deleted[machine]
}

// KeyFingerprint returns a string that changes when a master replaces or deletes the machine's accepted key. It uses
// the most recently polled fingerprints and makes no request.
func (m *Masters) KeyFingerprint(machine string) string {
	// This is called for every start on a standby wrapper. Each poll lists the masters, so the list is recent enough.
	var fingerprints []string
	for _, c := range m.lastListedConnections() {
		if fingerprint, _ := c.fingerprintOf(machine); fingerprint != "" {
			fingerprints = append(fingerprints, fingerprint)
		}
	}
	return strings.Join(fingerprints, " ")
}

// MachinesWithSameKey returns the other machines that have the same accepted key as machine, sorted. Two machines share
// a key after a minion has been renamed, because the minion keeps its key.
func (m *Masters) MachinesWithSameKey(machine string) (others []string) {
	for _, c := range m.allConnections() {
		c.mu.Lock()
		fingerprints := c.fingerprints.ByMinion // never modified, so it can be read without the lock
		c.mu.Unlock()
		machineFingerprint := fingerprints[machine]
		for other, fingerprint := range fingerprints {
			if machineFingerprint != "" && fingerprint == machineFingerprint && other != machine {
				others = append(others, other)
			}
		}
	}
	return sortUnique(others)
}

// AcceptedMinions returns the minions whose keys each working master has accepted, sorted, by the master's name.
func (m *Masters) AcceptedMinions(ctx context.Context) map[string][]string {
	m.forEachConnection(func(c *masterConnection) {
		if c.isWorking() {
			c.refreshFingerprints(ctx)
		}
	})

	minions := make(map[string][]string)
	for _, c := range slices.DeleteFunc(m.allConnections(), func(c *masterConnection) bool { return !c.isWorking() }) {
		c.mu.Lock()
		minions[c.master.Name()] = slices.Sorted(maps.Keys(c.fingerprints.ByMinion))
		c.mu.Unlock()
	}
	return minions
}

// KeyFingerprints returns the fingerprints of the minion keys that the master has accepted. knownState is the Version
// field of an earlier result. The fingerprints may be omitted if the keys have not changed since then.
func (b *Bridge) KeyFingerprints(ctx context.Context, knownState string) (result KeyFingerprints, err error) {
	err = b.query(ctx, "marks", map[string]any{"known": knownState}, &result)
	return result, err
}

// KeyFingerprints asks the other node for the fingerprints of the minion keys that its master has accepted.
func (r *RemoteMaster) KeyFingerprints(ctx context.Context, knownState string) (KeyFingerprints, error) {
	resp, err := r.roundTrip(ctx, &remoteRequest{Kind: kindFingerprints, KnownState: knownState})
	if err != nil || resp.Fingerprints == nil {
		return KeyFingerprints{}, err
	}
	return *resp.Fingerprints, nil
}

// keyListInterval is how often the accepted keys are listed through salt-api.
const keyListInterval = time.Minute

// deniedKeyListDelay is how long to back off after salt-api denies a request to list the accepted keys. It is added to
// the usual interval.
const deniedKeyListDelay = time.Hour

// KeyFingerprints lists the minions whose keys the master has accepted. Reading the keys through salt-api is expensive,
// so each minion's ID serves as its key's fingerprint. The result therefore shows added and deleted keys, but not
// replaced ones.
func (a *API) KeyFingerprints(ctx context.Context, knownState string) (KeyFingerprints, error) {
	// Between two listings, report that nothing has changed.
	a.mu.Lock()
	tooSoon := time.Since(a.keysListedAt) < keyListInterval
	if !tooSoon {
		a.keysListedAt = time.Now()
	}
	a.mu.Unlock()
	if tooSoon {
		return KeyFingerprints{Version: knownState}, nil
	}

	var keys struct{ Minions []string }
	if err := a.callSaltWheelFunction(ctx, "key.list_all", map[string]any{}, a.opts.Timeout, &keys); err != nil {
		// Back off, because every denied call exposes the login token on the master's event bus.
		if errors.Is(err, ErrDenied) {
			a.mu.Lock()
			defer a.mu.Unlock()
			a.keysListedAt = time.Now().Add(deniedKeyListDelay) // a future time postpones the next listing
		}
		return KeyFingerprints{}, err
	}

	// State can be a constant, because this method never compares it.
	result := KeyFingerprints{Version: "listed", ByMinion: make(map[string]string, len(keys.Minions))}
	for _, id := range keys.Minions {
		result.ByMinion[id] = id
	}
	return result, nil
}

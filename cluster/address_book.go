package cluster

import (
	"encoding/json"
	"fmt"
	"maps"
	"sync"

	"github.com/hashicorp/raft"
)

// When a member moves to a new address, the Raft configuration keeps the old one until a leader commits the change. But
// there may be no leader until the nodes can reach each other again. So each node keeps its own list of the new
// addresses that it has confirmed (see address_change.go). These overrides take precedence over the Raft configuration.

// addressBookKey is the key under which the address book is saved in Raft's stable store.
const addressBookKey = "Moves"

// memberAddressOverride is a member's new address, which this node has confirmed. It takes precedence over the address
// in the Raft configuration.
type memberAddressOverride struct {
	// From is the member's configured address when the new address was confirmed. The override expires once the Raft
	// configuration has a different address.
	From string
	To   string
}

// addressBook knows the current address of each member. That is the address in the Raft configuration, unless this node
// has confirmed a move to a new one.
type addressBook struct {
	// stable stores the overrides on disk, because a restart must not revoke a confirmation.
	stable raft.StableStore
	// configuredAddr returns a member's address in the Raft configuration, or "" for a non-member.
	configuredAddr func(id string) string

	mu        sync.Mutex                       // guards overrides
	overrides map[string]memberAddressOverride // by node ID
}

// load reads the saved address overrides from the stable store.
func (b *addressBook) load() error {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.overrides = map[string]memberAddressOverride{}
	data, err := b.stable.Get([]byte(addressBookKey))
	if isNotFound(err) {
		return nil
	}
	if err == nil {
		err = json.Unmarshal(data, &b.overrides)
	}
	if err != nil {
		return fmt.Errorf("%w: read moved addresses: %w", ErrStore, err)
	}
	return nil
}

// resolve returns the current address of member id, given its address in the Raft configuration.
func (b *addressBook) resolve(id, configuredAddr string) string {
	b.mu.Lock()
	defer b.mu.Unlock()
	if override, ok := b.overrides[id]; ok && override.From == configuredAddr {
		return override.To
	}
	return configuredAddr
}

// saveAddressOverride saves a new address for a member, replacing any earlier override. If the Raft configuration
// already has that address, it only deletes the earlier override.
func (b *addressBook) saveAddressOverride(id, addr string) error {
	configuredAddr := b.configuredAddr(id)
	b.mu.Lock()
	defer b.mu.Unlock()
	updated := maps.Clone(b.overrides)
	delete(updated, id)
	if configuredAddr != addr {
		updated[id] = memberAddressOverride{From: configuredAddr, To: addr}
	}
	return b.saveLocked(updated)
}

// pruneExpiredOverrides deletes the address overrides that have expired. An override expires when the member's address
// in the Raft configuration changes.
func (b *addressBook) pruneExpiredOverrides() error {
	b.mu.Lock()
	defer b.mu.Unlock()
	updated := maps.Clone(b.overrides)
	maps.DeleteFunc(updated, func(id string, o memberAddressOverride) bool { return b.configuredAddr(id) != o.From })
	return b.saveLocked(updated)
}

// saveLocked replaces all overrides, first on disk and then in memory. b.mu must be held.
func (b *addressBook) saveLocked(updated map[string]memberAddressOverride) error {
	if maps.Equal(updated, b.overrides) {
		return nil
	}
	data, err := json.Marshal(updated)
	if err == nil {
		err = b.stable.Set([]byte(addressBookKey), data)
	}
	if err != nil {
		return fmt.Errorf("save changed node address: %w", err)
	}
	b.overrides = updated
	return nil
}

// addressProvider supplies Raft's transport with the current addresses of members.
type addressProvider struct{ n *Node }

// ServerAddr implements raft.ServerAddressProvider. It returns the current address of a member.
func (p addressProvider) ServerAddr(id raft.ServerID) (raft.ServerAddress, error) {
	if string(id) == p.n.cfg.ID {
		return raft.ServerAddress(p.n.cfg.Advertise), nil
	}
	// While Raft is starting, its configuration can't be read yet. Raft does not contact other nodes during that time.
	raftStarted := p.n.transport.gate.ready.Load()
	if raftStarted {
		if addr := p.n.addrInRaftConfig(string(id)); addr != "" {
			return raft.ServerAddress(p.n.addressBook.resolve(string(id), addr)), nil
		}
	}
	return "", fmt.Errorf("no member %s", id)
}

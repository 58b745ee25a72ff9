package cluster

import (
	"encoding/json"
	"fmt"
	"maps"
	"sync"

	"github.com/hashicorp/raft"
)

// addressMovesKey is the key under which the address book is saved in Raft's stable store.
const addressMovesKey = "Moves"

// addressMove is a member's new address that this node has confirmed. It overrides the address in the Raft
// configuration.
type addressMove struct {
	// From is the member's configured address when the move was confirmed. The move expires once the Raft configuration
	// has a different address.
	From string
	To   string
}

// addressBook resolves the current address of each member. That is the address in the Raft configuration, unless the
// member has moved to a confirmed new one (see address_change.go). Moves are saved in Raft's stable store, because a
// restart must not revoke a confirmation.
type addressBook struct {
	stable raft.StableStore
	// configuredAddr returns a member's address in the Raft configuration, or "" for a non-member.
	configuredAddr func(id string) string

	mu    sync.Mutex // guards moves
	moves map[string]addressMove
}

// load reads the saved moves from the stable store.
func (b *addressBook) load() error {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.moves = map[string]addressMove{}
	data, err := b.stable.Get([]byte(addressMovesKey))
	if isNotFound(err) {
		return nil
	}
	if err == nil {
		err = json.Unmarshal(data, &b.moves)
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
	if m, ok := b.moves[id]; ok && m.From == configuredAddr {
		return m.To
	}
	return configuredAddr
}

// recordMove saves addr as the new address of member id, replacing any earlier move. If addr is the member's configured
// address, it only deletes the earlier move.
func (b *addressBook) recordMove(id, addr string) error {
	from := b.configuredAddr(id)
	b.mu.Lock()
	defer b.mu.Unlock()
	next := maps.Clone(b.moves)
	delete(next, id)
	if from != addr {
		next[id] = addressMove{From: from, To: addr}
	}
	return b.saveLocked(next)
}

// pruneExpiredMoves deletes each move whose member has a different address in the Raft configuration than when the move
// was recorded.
func (b *addressBook) pruneExpiredMoves() error {
	b.mu.Lock()
	defer b.mu.Unlock()
	next := maps.Clone(b.moves)
	maps.DeleteFunc(next, func(id string, m addressMove) bool { return b.configuredAddr(id) != m.From })
	return b.saveLocked(next)
}

func (b *addressBook) saveLocked(next map[string]addressMove) error {
	if maps.Equal(next, b.moves) {
		return nil
	}
	data, err := json.Marshal(next)
	if err == nil {
		err = b.stable.Set([]byte(addressMovesKey), data)
	}
	if err != nil {
		return fmt.Errorf("save changed node address: %w", err)
	}
	b.moves = next
	return nil
}

// addressProvider supplies Raft's transport with the current addresses of members.
type addressProvider struct{ n *Node }

// ServerAddr implements raft.ServerAddressProvider.
func (p addressProvider) ServerAddr(id raft.ServerID) (raft.ServerAddress, error) {
	if string(id) == p.n.cfg.ID {
		return raft.ServerAddress(p.n.cfg.Advertise), nil
	}
	// Until ready is set, Raft is still starting and does not contact other nodes.
	if p.n.transport.gate.ready.Load() {
		if addr := p.n.configuredAddr(string(id)); addr != "" {
			return raft.ServerAddress(p.n.addressBook.resolve(string(id), addr)), nil
		}
	}
	return "", fmt.Errorf("no member %s", id)
}

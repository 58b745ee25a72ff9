package cluster

import (
	"context"
	"sync"
)

// peerLinkPool holds this node's links, which are its long-lived connections to other nodes. It creates them on demand.
type peerLinkPool struct {
	port *peerPortMux
	// spawn runs a function in a goroutine that Node.Run owns. It returns false if the node is not running.
	spawn func(func(context.Context)) bool

	mu    sync.Mutex // guards links
	links map[string]*peerLink
}

// roundTrip sends a request to peer and waits for the response.
func (p *peerLinkPool) roundTrip(ctx context.Context, peer Member, f *frame) ([]byte, error) {
	l, err := p.getOrDial(peer)
	if err != nil {
		return nil, err
	}
	return l.roundTrip(ctx, f.typ, f.prio, f.kind, f.payload)
}

// getOrDial returns the link to peer, creating one if necessary. The link may still be connecting.
func (p *peerLinkPool) getOrDial(peer Member) (*peerLink, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	existing := p.links[peer.ID]
	if existing != nil && existing.usable() && existing.peer.Addr == peer.Addr {
		return existing, nil
	}
	l := newPeerLink(peer, p.port)
	if !p.spawn(l.run) {
		return nil, ErrClosed
	}
	p.links[peer.ID] = l
	return l, nil
}

// drainAllLinksExcept gracefully closes the links to all nodes except keepID. It is called when the leader changes.
// Calls to an unreachable former leader would otherwise keep waiting for that node.
func (p *peerLinkPool) drainAllLinksExcept(keepID string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for peer, l := range p.links {
		if peer != keepID {
			l.retire()
			delete(p.links, peer)
		}
	}
}

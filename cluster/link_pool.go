package cluster

import (
	"context"
	"sync"
)

// A link is a long-lived connection that carries all of this node's requests to one other node (see link.go). The pool
// opens a link on first use, and replaces it if it breaks or the other node moves.

// peerLinkPool holds one long-lived connection (a link) to each node that this node sends requests to.
type peerLinkPool struct {
	port *peerPortMux
	// spawn runs a function in a goroutine that Node.Run owns. It returns false if the node is not running.
	spawn func(func(context.Context)) bool

	mu    sync.Mutex           // guards links
	links map[string]*peerLink // by node ID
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

// drainAllLinksExcept gracefully closes the links to all nodes except keepID. Call it when the leader changes, so that
// requests stop waiting for an unreachable former leader.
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

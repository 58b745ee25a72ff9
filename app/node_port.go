package app

import (
	"context"
	"fmt"
	"net"
	"sync"

	"github.com/syscollective/saltpeter/app/member"
	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/internal/model"
)

// openNodePort opens the port on which other nodes connect to this one, and fills in the network fields of cfg. If no
// other node needs to connect, cfg gets a listener that never accepts a connection.
func (a *App) openNodePort(cfg *cluster.Config) error {
	cfg.Dial = a.opts.Hooks.Dial
	if cfg.Dial == nil {
		cfg.Dial = a.dnsCache.Dial
	}
	var err error
	if cfg.TLS, err = a.keyring.NodeTLS(cfg.ID); err != nil {
		return fmt.Errorf("make node certificates: %w", err)
	}

	// Choose the address to listen on, if any. In a statically configured cluster, the list of peers includes it.
	var listenAddr string
	for _, p := range a.opts.Peers {
		if p.ID == cfg.ID {
			listenAddr = p.Addr
			cfg.Advertise = p.Addr
		}
	}
	mustListen := true
	switch a.membership.State {
	case member.Removed: // a node that was removed from its cluster must not contact it
		cfg.Dial = func(context.Context, string) (net.Conn, error) { return nil, member.ErrRemoved }
	case member.Joining, member.Clustered: // asking to join a cluster, or already in one
		advertise, err := a.membership.AdvertiseAddr()
		if err != nil {
			return err
		}
		listenAddr = a.listenAddrs.Node
		cfg.Advertise = advertise
		cfg.WaitForAdmission = !a.membership.IsFounder() // wait to be admitted, instead of starting a cluster
	case member.Undecided:
		// This node was standalone, and is now configured to join others. It listens if it can, so that they can learn
		// that it is idle.
		listenAddr = a.listenAddrs.Node
		mustListen = false
	case member.Standalone:
		// A standalone node listens only if it has static peers.
	}

	if listenAddr != "" {
		cfg.Listener, err = a.listenTCP("node", listenAddr)
		if err != nil && mustListen {
			return fmt.Errorf("open node port: %w", err)
		}
		a.nodePortOpen = err == nil
	}
	if cfg.Listener == nil {
		cfg.Listener = &neverAcceptingListener{closed: make(chan struct{})}
	}
	return nil
}

// checkNodePortAvailable checks that this node can open the port on which other nodes connect to it. Call it before a
// standalone node restarts as a cluster member, because a port conflict would otherwise show up only after the restart.
func (a *App) checkNodePortAvailable() error {
	const standalone = false // check the addresses as they will be after the restart
	if err := a.listenAddrs.Check(standalone); err != nil {
		return err
	}
	if _, err := a.membership.AdvertiseAddr(); err != nil {
		return err
	}
	if a.nodePortOpen {
		return nil
	}

	ln, err := a.listenTCP("node", a.listenAddrs.Node)
	if err != nil {
		return model.Errorf(model.CodeConflict, "can't open the node port: %w", err).
			WithHint("set --bind or --node-port")
	}
	return ln.Close()
}

// neverAcceptingListener is a net.Listener that never accepts a connection. Accept blocks until Close is called.
type neverAcceptingListener struct {
	closed chan struct{}
	once   sync.Once
}

func (l *neverAcceptingListener) Accept() (net.Conn, error) {
	<-l.closed
	return nil, net.ErrClosed
}

func (l *neverAcceptingListener) Close() error {
	l.once.Do(func() { close(l.closed) })
	return nil
}

func (l *neverAcceptingListener) Addr() net.Addr { return &net.TCPAddr{} }

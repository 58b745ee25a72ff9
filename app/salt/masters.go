package salt

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"

	"github.com/syscollective/saltpeter/app/peer"
	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/config"
	"github.com/syscollective/saltpeter/saltclient"
)

// Master is a Salt master on this host. Run maintains the connection to it.
type Master interface {
	saltclient.Master
	Run(ctx context.Context) error
}

// FindLocalMaster returns a bridge to the Salt master on this host, or nil if there is none.
func FindLocalMaster(n *config.Node, log *slog.Logger) (Master, error) {
	if n.SaltConfig == "" {
		return nil, nil
	}
	_, err := os.Stat(filepath.Join(n.SaltConfig, "master"))
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil, nil
	case err != nil:
		return nil, fmt.Errorf("look for a Salt master's configuration: %w", err)
	}
	return saltclient.NewBridge(saltclient.BridgeOptions{
		Name: n.Name, Config: n.SaltConfig, Python: n.SaltPython, Logger: log.With("component", "saltclient"),
	}), nil
}

// listMasters returns all known masters: first the one on this host, then the salt-api endpoints, then those on other
// nodes' hosts.
func (c *Connections) listMasters() []saltclient.Master {
	var masters []saltclient.Master
	if c.opts.Own != nil {
		masters = append(masters, c.opts.Own)
	}
	others := c.opts.Peers.OtherNodeIDs()
	view := c.opts.State.View()
	masters = append(masters, c.endpoints.syncConnections(view.Settings().SaltAPI)...)
	for _, n := range view.Nodes() {
		if n.Salt && slices.Contains(others, n.ID) {
			masters = append(masters, c.newRemoteMasterClient(n.Name, n.ID, c.opts.Term))
		}
	}
	return masters
}

// newRemoteMasterClient returns a client for the Salt master on another node's host. Requests carry this node's Raft
// term, so that the other node can reject Salt commands from a former leader.
func (c *Connections) newRemoteMasterClient(name, id string, term func() uint64) *saltclient.RemoteMaster {
	send := func(ctx context.Context, request []byte) ([]byte, error) {
		b, err := c.opts.Peers.AskBytes(ctx, id, peer.Salt, request)
		if errors.Is(err, cluster.ErrUnknown) {
			return nil, fmt.Errorf("%w: %w", saltclient.ErrOutcomeUnknown, err)
		}
		return b, err
	}
	return &saltclient.RemoteMaster{Node: name, Ask: send, Term: term}
}

// Serve handles another node's request for the Salt master on this host.
func (c *Connections) Serve(ctx context.Context, request []byte) ([]byte, error) {
	if c.opts.Own == nil {
		return nil, errors.New("this node does not run on a Salt master")
	}
	return saltclient.ServeRemote(ctx, c.opts.Own, c.opts.Cluster.Status().Term, request)
}

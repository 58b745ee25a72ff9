package launchers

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

// Master is a connection to the Salt master on this host. Its Run method keeps the connection alive.
type Master interface {
	saltclient.Master
	Run(ctx context.Context) error
}

// FindLocalMaster returns a client for the Salt master on this host, or nil if there is none.
func FindLocalMaster(n *config.Node, log *slog.Logger) (Master, error) {
	if n.SaltConfig == "" {
		return nil, nil
	}

	// A host has a master if it has one of the master's configuration files.
	_, err := os.Stat(filepath.Join(n.SaltConfig, "master"))
	included, _ := fs.Glob(os.DirFS(n.SaltConfig), "master.d/*.conf")
	switch {
	case len(included) > 0:
	case errors.Is(err, fs.ErrNotExist):
		return nil, nil
	case err != nil:
		return nil, fmt.Errorf("look for a Salt master's configuration: %w", err)
	}

	return saltclient.NewBridge(saltclient.BridgeOptions{
		Name: n.Name, ConfigDir: n.SaltConfig, Python: n.SaltPython, Logger: log.With("component", "saltclient"),
	}), nil
}

// listMasters returns all known Salt masters. The master on this host comes first, then the salt-api endpoints,
// and then the masters on other nodes' hosts.
func (c *Connections) listMasters() []saltclient.Master {
	var masters []saltclient.Master
	if localMaster := c.opts.LocalMaster; localMaster != nil {
		masters = append(masters, localMaster)
	}
	others := c.opts.Peers.OtherNodeIDs()
	view := c.opts.State.View()
	masters = append(masters, c.endpoints.syncConnections(view.Settings().SaltAPI)...)
	for _, n := range view.Nodes() {
		hostHasMaster := n.OnSaltMaster
		if hostHasMaster && slices.Contains(others, n.ID) {
			masters = append(masters, c.newRemoteMasterClient(n.Name, n.ID, c.opts.Term))
		}
	}
	return masters
}

// newRemoteMasterClient returns a client for the Salt master on another node's host. Requests carry this node's
// Raft term, so that the other node can reject Salt commands from a former leader.
func (c *Connections) newRemoteMasterClient(name, id string, term func() uint64) *saltclient.RemoteMaster {
	send := func(ctx context.Context, request []byte) ([]byte, error) {
		b, err := c.opts.Peers.AskBytes(ctx, id, peer.Salt, request)
		if errors.Is(err, cluster.ErrUnknown) { // the other node may or may not have handled the request
			return nil, fmt.Errorf("%w: %w", saltclient.ErrOutcomeUnknown, err)
		}
		return b, err
	}
	return &saltclient.RemoteMaster{Node: name, RoundTrip: send, Term: term}
}

// HandleSaltRequest passes another node's request to the Salt master on this host, and returns the response.
func (c *Connections) HandleSaltRequest(ctx context.Context, request []byte) ([]byte, error) {
	if c.opts.LocalMaster == nil {
		return nil, errors.New("this node does not run on a Salt master")
	}
	return saltclient.ServeRemote(ctx, c.opts.LocalMaster, c.opts.Cluster.Status().Term, request)
}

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

// Master is a Salt master on this host, with what serves it.
type Master interface {
	saltclient.Master
	Run(ctx context.Context) error
}

// OnHost gives the bridge to this host's Salt master, nil where there is none.
func OnHost(n *config.Node, log *slog.Logger) (Master, error) {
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

// list gives this host's master, then the endpoints, then the masters of the other nodes.
func (c *Connections) list() []saltclient.Master {
	var out []saltclient.Master
	if c.o.Own != nil {
		out = append(out, c.o.Own)
	}
	others, view := c.o.Peers.Others(), c.o.State.View()
	out = append(out, c.endpoints.masters(view.Settings().SaltAPI)...)
	for _, n := range view.Nodes() {
		if n.Salt && slices.Contains(others, n.ID) {
			out = append(out, c.remote(n.Name, n.ID, c.o.Term))
		}
	}
	return out
}

// remote gives the master on another node's host. Who leads in an older term than that node knows of is refused there.
func (c *Connections) remote(name, id string, term func() uint64) *saltclient.Remote {
	ask := func(ctx context.Context, request []byte) ([]byte, error) {
		b, err := c.o.Peers.AskBytes(ctx, id, peer.Salt, request)
		if errors.Is(err, cluster.ErrUnknown) {
			return nil, fmt.Errorf("%w: %w", saltclient.ErrOutcomeUnknown, err)
		}
		return b, err
	}
	return &saltclient.Remote{Node: name, Ask: ask, Term: term}
}

// Serve has this host's master answer another node.
func (c *Connections) Serve(ctx context.Context, request []byte) ([]byte, error) {
	if c.o.Own == nil {
		return nil, errors.New("this node does not run on a Salt master")
	}
	return saltclient.Serve(ctx, c.o.Own, c.o.Cluster.Status().Term, request)
}

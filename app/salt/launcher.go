package salt

import (
	"context"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/config"
	"github.com/syscollective/saltpeter/launcher/local"
	"github.com/syscollective/saltpeter/saltclient"
	"github.com/syscollective/saltpeter/scheduler"
)

// Launcher gives the launcher that settings name, nil where this node has none.
func (c *Connections) Launcher(set *saltpeter.Settings) scheduler.Launcher {
	switch {
	case set.Launcher == saltpeter.LauncherLocal:
		return c.host(set)
	case c.Client.Some():
		return launcher{c.Client}
	default:
		return nil
	}
}

// host plays machines. It is the same one for as long as the settings are.
func (c *Connections) host(set *saltpeter.Settings) *local.Launcher {
	if h := c.played.Load(); h != nil && h.by == set {
		return h.Launcher
	}
	h := &host{by: set, Launcher: c.newHost(set)}
	c.played.Store(h)
	return h.Launcher
}

// host is the launcher that some settings ask for.
type host struct {
	*local.Launcher
	by *saltpeter.Settings
}

func (c *Connections) newHost(set *saltpeter.Settings) *local.Launcher {
	return local.New(local.Options{
		Base: LocalBase(c.o.Node), Cluster: c.o.ClusterID, URLs: c.o.URLs, Secrets: c.o.Secrets, Machines: func() []string { return LocalMachines(set) },
		Key: c.o.PlayedKey, Node: c.o.Node.Name, Withhold: set.SecretVariables(),
	})
}

// CheckPlayed has the program at a wrapper's path see whether it could work as a machine that this host plays: see local.Launcher.Check.
func (c *Connections) CheckPlayed(ctx context.Context, path, machine string, urls []string, pin string) ([]byte, error) {
	return c.host(c.o.State.View().Settings()).Check(ctx, path, machine, urls, pin)
}

// LocalMachines lists the machines that this host plays where settings say so.
func LocalMachines(set *saltpeter.Settings) []string {
	if len(set.LocalMinions) == 0 {
		return saltpeter.DefaultLocalMinions()
	}
	return set.LocalMinions
}

// LocalBase is the directory in which this host keeps what the machines have that it plays.
func LocalBase(n *config.Node) string {
	if n.LocalState != "" {
		return n.LocalState
	}
	return local.DefaultBase()
}

// launcher launches through Salt what can be launched so.
type launcher struct{ *saltclient.Masters }

var errDirect = saltpeter.Errorf(saltpeter.CodeInvalid, "start: direct is not supported by this version: leave it out (sp_wrapper starts the command), or set use_wrapper: false (Salt alone runs it)")

// Resolve refuses before anything is launched what would need the Python program's wrapper.
func (l launcher) Resolve(ctx context.Context, job saltpeter.Job, subset []string, needUp bool) ([]saltpeter.Resolved, error) {
	if job.UseWrapper && job.Start == saltpeter.StartDirect {
		return nil, errDirect
	}
	return l.Masters.Resolve(ctx, job, subset, needUp)
}

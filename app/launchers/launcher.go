package launchers

import (
	"context"

	"github.com/syscollective/saltpeter/app/launchers/local"
	"github.com/syscollective/saltpeter/config"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/saltclient"
	"github.com/syscollective/saltpeter/scheduler"
)

// Launcher returns the launcher that the settings select: either Salt, or a simulation of machines on this host. It
// returns nil if the settings select Salt but no master is available.
func (c *Connections) Launcher(settings *model.Settings) scheduler.Launcher {
	switch {
	case settings.Launcher == model.LauncherLocal:
		return c.localLauncherFor(settings)
	case c.Client.HasMasters():
		return saltLauncher{c.Client}
	default:
		return nil
	}
}

// localLauncherFor returns the launcher that simulates machines on this host. It reuses the previous launcher if
// settings is the same pointer as last time.
func (c *Connections) localLauncherFor(settings *model.Settings) *local.Launcher {
	cached := c.localLauncher.Load()
	if cached != nil && cached.settings == settings {
		return cached.Launcher
	}
	cached = &cachedLocalLauncher{settings: settings, Launcher: c.newLocalLauncher(settings)}
	c.localLauncher.Store(cached)
	return cached.Launcher
}

// cachedLocalLauncher is a launcher for simulated machines, together with the settings that it was created for.
type cachedLocalLauncher struct {
	*local.Launcher
	settings *model.Settings
}

func (c *Connections) newLocalLauncher(settings *model.Settings) *local.Launcher {
	return local.New(local.Options{
		StateBaseDir:  LocalStateDir(c.opts.Node),
		ClusterID:     c.opts.ClusterID,
		GatewayURLs:   c.opts.GatewayURLs,
		Secrets:       c.opts.Secrets,
		Machines:      func() []string { return LocalMachines(settings) },
		MachineKey:    c.opts.LocalMachineKey, // the key with which a simulated machine proves its identity
		NodeName:      c.opts.Node.Name,
		SecretEnvVars: settings.SecretVariables(), // environment variables that wrappers must not inherit
	})
}

// CheckLocalWrapper runs the self-check of the wrapper binary at the given path, for a machine that is simulated on
// this host. See local.Launcher.Check.
func (c *Connections) CheckLocalWrapper(
	ctx context.Context, path, machine string, urls []string, pin string,
) ([]byte, error) {
	return c.localLauncherFor(c.settings()).Check(ctx, path, machine, urls, pin)
}

// LocalMachines returns the machines that this host simulates when the local launcher is selected.
func LocalMachines(settings *model.Settings) []string {
	if len(settings.LocalMinions) == 0 {
		return model.DefaultLocalMinions()
	}
	return settings.LocalMinions
}

// LocalStateDir returns the directory that holds the state of the simulated machines on this host.
func LocalStateDir(n *config.Node) string {
	if n.SimulatedStateDir != "" {
		return n.SimulatedStateDir
	}
	return local.DefaultStateBaseDir()
}

// saltLauncher starts wrappers through the Salt masters. It adds one check to saltclient.Masters: it rejects jobs with
// the unsupported setting "start: direct".
type saltLauncher struct{ *saltclient.Masters }

var errDirectStartUnsupported = model.Errorf(model.CodeInvalid,
	"start: direct is not supported by this version: leave it out (sp_wrapper starts the command), "+
		"or set use_wrapper: false (Salt alone runs it)")

// Resolve returns the machines that a job matches. It returns an error if the job uses a wrapper and sets "start:
// direct". Only the wrapper of the older, Python version of Saltpeter supports that mode.
func (l saltLauncher) Resolve(
	ctx context.Context, job model.Job, subset []string, needUp bool,
) ([]model.ResolvedMachine, error) {
	if job.UseWrapper && job.StartMode == model.StartDirect {
		return nil, errDirectStartUnsupported
	}
	return l.Masters.Resolve(ctx, job, subset, needUp)
}

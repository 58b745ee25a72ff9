package launchers

import (
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/errgroup"

	"github.com/syscollective/saltpeter/app/peer"
	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/config"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/sys/sleep"
	"github.com/syscollective/saltpeter/saltclient"
	"github.com/syscollective/saltpeter/wsgateway"
)

// Cluster is the part of cluster.Node that Connections needs.
type Cluster interface {
	Barrier(ctx context.Context) (index uint64, err error)
	Status() cluster.Status
}

// Options configures Connections. All fields are required except LocalMaster, the Salt master on this host.
type Options struct {
	Node        *config.Node
	ClusterID   string
	LocalMaster Master // the Salt master on this host, or nil; see FindLocalMaster
	State       *fsm.Store
	// Changed returns a channel that is closed on the next change of State.
	Changed     func() <-chan struct{}
	Cluster     Cluster
	Peers       *peer.Client
	Term        func() uint64             // returns the term in which this node leads, or 0
	GatewayURLs func(*model.Job) []string // returns the gateway URLs for a job's wrappers
	// Secrets returns the credentials for a launch's wrappers.
	Secrets func(model.LaunchID) (token, pin string, err error)
	// LocalMachineKey returns the key with which a simulated machine on this host proves its identity. See
	// local.Options.MachineKey.
	LocalMachineKey func(launch model.LaunchID, machine string) (name string, key ed25519.PrivateKey, ok bool)
	Wall            func() time.Time
	Log             *slog.Logger
	Metrics         prometheus.Registerer
}

// Connections lets this node reach machines. It uses Salt masters for real machines, and the local launcher for
// machines that are simulated on this host.
type Connections struct {
	Client *saltclient.Masters

	opts          Options
	endpoints     saltAPIPool
	localLauncher atomic.Pointer[cachedLocalLauncher] // cached for the most recently requested settings
}

// New returns Connections for the given options. Call Run to start them.
func New(opts Options) *Connections {
	c := &Connections{opts: opts}
	mayCombineLaunches := func() bool {
		return c.settings().SaltLaunch != model.SaltLaunchModule
	}
	lastRuns := &lastRunFinder{state: opts.State}
	c.Client = saltclient.NewMasters(saltclient.Options{
		Masters:             c.listMasters,
		Publication:         c.buildLaunchPublication,
		StandbyPublication:  c.buildStandbyPublication,
		MayCombineLaunches:  mayCombineLaunches,
		NewSaltJobID:        c.NewQueryID,
		PingTimeout:         func() time.Duration { return c.settings().PingTimeout },
		MembersByExpression: lastRuns.machines,
		LastRunMembers:      lastRuns.members,
		IsLeader:            func() bool { return c.opts.Term() != 0 },
		Logger:              opts.Log.With("component", "saltclient"),
		Registerer:          opts.Metrics,
	})
	return c
}

// Run maintains the connection to the Salt master on this host, if any, and monitors all masters until ctx is done. It
// does not contact Salt until the active settings select it.
func (c *Connections) Run(ctx context.Context) error {
	// A cluster that only simulates machines must not touch this host's master.
	if !c.waitUntilSaltIsSelected(ctx) {
		return nil
	}

	g, ctx := errgroup.WithContext(ctx)
	if c.opts.LocalMaster != nil {
		g.Go(func() error { return c.opts.LocalMaster.Run(ctx) })
	}
	g.Go(func() error { return c.Client.Run(ctx) })
	return g.Wait()
}

// waitUntilSaltIsSelected blocks until the active settings select Salt. It returns false if ctx ends first.
func (c *Connections) waitUntilSaltIsSelected(ctx context.Context) bool {
	// Catch up with the leader first, because a starting node replays outdated settings from its log.
	for {
		if _, err := c.opts.Cluster.Barrier(ctx); err == nil {
			break
		}
		if !sleep.For(ctx, time.Second) {
			return false
		}
	}

	for {
		changed := c.opts.Changed()
		revision := c.opts.State.View().Revision()
		isConfigured := revision.Number > 0
		if isConfigured && revision.Settings.Launcher == model.LauncherSalt {
			return true
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return false
		}
	}
}

// Keys yields the public keys that the masters have accepted for a machine. See wsgateway.SaltKeySource.
func (c *Connections) Keys(ctx context.Context, machine string) iter.Seq2[[]byte, error] {
	return func(yield func([]byte, error) bool) {
		for key, err := range c.Client.Keys(ctx, machine) {
			if errors.Is(err, saltclient.ErrNoKey) {
				err = fmt.Errorf("%w: %w", wsgateway.ErrNoKey, err)
			}
			if !yield(key, err) {
				return
			}
		}
	}
}

// buildLaunchPublication returns the Salt command (publication) that starts the wrappers on a launch's machines.
func (c *Connections) buildLaunchPublication(
	launch *model.Launch, job *model.Job, window time.Duration,
) (*saltclient.Publication, error) {
	return c.newPublicationBuilder().Publication(launch, job, window)
}

// buildStandbyPublication returns the Salt command that starts a job's wrappers before the job is due. The wrappers
// stagger their connections over the given duration.
func (c *Connections) buildStandbyPublication(
	job *model.Job, spread time.Duration,
) (*saltclient.Publication, error) {
	return c.newPublicationBuilder().StandbyPublication(job, spread)
}

func (c *Connections) newPublicationBuilder() *saltclient.PublicationBuilder {
	settings := c.settings()
	return &saltclient.PublicationBuilder{
		Cluster:       c.opts.ClusterID,
		URLs:          c.opts.GatewayURLs,
		Secrets:       c.opts.Secrets,
		IdentityMode:  func() string { return settings.WrapperIdentity },
		UseSaltModule: settings.SaltLaunch == model.SaltLaunchModule,
	}
}

// NewQueryID returns a random Salt job ID for a query, such as a ping. It avoids IDs that were already used to launch
// commands on the given machines, because a minion ignores a repeated ID.
func (c *Connections) NewQueryID(machines []string) model.LaunchID {
	view := c.opts.State.View()
	for {
		// Salt job IDs are timestamps, and launches use the current time. A future launch with the same ID would be
		// lost, so go back one to two hours. Only a leader whose clock is an hour off could produce this ID again.
		age := time.Hour + rand.N(time.Hour)
		id := model.LaunchIDAt(c.opts.Wall().Add(-age))

		// Also avoid the past launches that are still known. A collision with one only loses this request's response.
		usedOnMachine := func(machine string) bool { return len(view.TargetsOfLaunchOnMachine(id, machine)) > 0 }
		if !slices.ContainsFunc(machines, usedOnMachine) {
			return id
		}
	}
}

func (c *Connections) settings() *model.Settings { return c.opts.State.View().Settings() }

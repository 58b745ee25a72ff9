package salt

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/errgroup"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/app/peer"
	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/config"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/sleep"
	"github.com/syscollective/saltpeter/saltclient"
	"github.com/syscollective/saltpeter/wsgateway"
)

// Cluster is the part of cluster.Node that Connections needs.
type Cluster interface {
	Barrier(ctx context.Context) (index uint64, err error)
	Status() cluster.Status
}

// Options configures Connections. All fields are required except Own, the Salt master on this host.
type Options struct {
	Node      *config.Node
	ClusterID string
	Own       Master // the Salt master on this host, or nil; see FindLocalMaster
	State     *fsm.Store
	// Changed returns a channel that is closed on the next change of State.
	Changed func() <-chan struct{}
	Cluster Cluster
	Peers   *peer.Client
	Term    func() uint64                 // returns the term in which this node leads, or 0
	URLs    func(*saltpeter.Job) []string // returns the gateway URLs for a job's wrappers
	Secrets func(saltpeter.LaunchID) (token, pin string, err error)
	// PlayedKey returns the key with which a simulated machine on this host proves its identity. See local.Options.Key.
	PlayedKey func(launch saltpeter.LaunchID, machine string) (name string, key ed25519.PrivateKey, ok bool)
	Wall      func() time.Time
	Log       *slog.Logger
	Metrics   prometheus.Registerer
}

// Connections manages this node's ways of reaching machines: the Salt masters and the local launcher.
type Connections struct {
	Client *saltclient.Masters

	opts          Options
	endpoints     saltAPIPool
	localLauncher atomic.Pointer[cachedLocalLauncher] // cached for the most recently requested settings
}

// New returns Connections for the given options. Call Run to start them.
func New(opts Options) *Connections {
	c := &Connections{opts: opts}
	c.Client = saltclient.NewMasters(saltclient.Options{
		Masters:     c.listMasters,
		Publication: c.buildLaunchPublication,
		Waiting:     c.buildStandbyPublication,
		Together:    func() bool { return c.opts.State.View().Settings().SaltLaunch != saltpeter.SaltLaunchModule },
		QuestionID:  c.NewQueryID,
		Leads:       func() bool { return c.opts.Term() != 0 },
		Logger:      opts.Log.With("component", "saltclient"),
		Registerer:  opts.Metrics,
	})
	return c
}

// Run maintains the connection to the Salt master on this host, if any, and monitors all masters until ctx is done. It
// first waits until the active settings select Salt, because a cluster that only simulates machines must not touch this
// host's master.
func (c *Connections) Run(ctx context.Context) error {
	// Wait for a barrier first, because a starting node replays outdated settings from its log.
	for {
		if _, err := c.opts.Cluster.Barrier(ctx); err == nil {
			break
		}
		if !sleep.For(ctx, time.Second) {
			return nil
		}
	}
	for {
		changed := c.opts.Changed()
		if rev := c.opts.State.View().Revision(); rev.Number > 0 && rev.Settings.Launcher == saltpeter.LauncherSalt {
			break
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return nil
		}
	}
	g, ctx := errgroup.WithContext(ctx)
	if c.opts.Own != nil {
		g.Go(func() error { return c.opts.Own.Run(ctx) })
	}
	g.Go(func() error { return c.Client.Run(ctx) })
	return g.Wait()
}

// These are the message and hint that users see when the settings select Salt but no master is available.
const (
	NoMaster     = "no Salt connection: no node runs on a Salt master and no salt-api endpoint is configured"
	NoMasterHint = "start a node on a Salt master, set salt_api in saltpeter_config, " +
		"or set launcher: local in saltpeter_config to simulate the machines on this host"
)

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

// Problem returns a user-facing explanation of why no machine can be reached, or "" if machines are reachable.
func (c *Connections) Problem() string {
	if c.opts.State.View().Settings().Launcher == saltpeter.LauncherLocal {
		return ""
	}
	states := c.Client.States()
	if len(states) == 0 {
		return NoMaster + ", so scheduled times are skipped (" + NoMasterHint + ")"
	}
	var problems []string
	expectation := "works"
	for _, s := range states {
		if s.Failing == "" && !s.Silent {
			return ""
		}
		if s.Silent {
			expectation = "reaches a machine"
		}
		problems = append(problems, cmp.Or(s.Failing, silentMasterProblem(s.Name, s.Health.Minions)))
	}
	return "no Salt master " + expectation + ": " + strings.Join(problems, "; ")
}

// Status returns the status of each Salt master as this node sees it.
func (c *Connections) Status() []api.SaltMaster { return toAPIMasters(c.Client.States()) }

func toAPIMasters(states []saltclient.MasterState) (out []api.SaltMaster) {
	for _, s := range states {
		m := api.SaltMaster{
			Name:       s.Name,
			Version:    s.Health.Version,
			Problem:    s.Failing,
			Notes:      s.Health.Notes,
			Since:      api.Time(s.Since.UnixMilli()),
			PingMillis: s.Health.Took.Milliseconds(),
			Minions:    s.Health.Minions,
			Silent:     s.Silent,
			Waiting:    s.Waiting,
			InFlight:   s.InFlight,
		}
		if s.Unasked {
			m.Problem = s.Name + ": not asked yet"
		}
		out = append(out, m)
	}
	return out
}

// flagMastersWithSilentMinions sets the Problem field of each working Salt master whose minions are all unresponsive.
//
// Minions may be connected to just one of several masters. So if any master gets responses, the silent masters get only
// a note.
func flagMastersWithSilentMinions(masters []api.SaltMaster) {
	anyResponsive := slices.ContainsFunc(masters, func(m api.SaltMaster) bool { return m.Problem == "" && !m.Silent })
	for i := range masters {
		m := &masters[i]
		if !m.Silent || m.Problem != "" {
			continue
		}
		if anyResponsive {
			m.Notes = strings.TrimPrefix(m.Notes+"; no minion answers through it", "; ")
		} else {
			m.Problem = silentMasterProblem(m.Name, m.Minions)
		}
	}
}

func silentMasterProblem(master string, minions int) string {
	return fmt.Sprintf("%s answers, but none of its minions respond (accepted keys: %d): run spctl doctor",
		master, minions)
}

// buildLaunchPublication returns the Salt publication (a command sent to minions) that starts the wrappers for a
// launch.
func (c *Connections) buildLaunchPublication(
	launch *saltpeter.Launch, job *saltpeter.Job, window time.Duration,
) (*saltclient.Publication, error) {
	return c.newPublicationBuilder().Publication(launch, job, window)
}

// buildStandbyPublication returns the Salt publication (a command sent to minions) that starts a job's wrappers in
// advance, as standbys.
func (c *Connections) buildStandbyPublication(
	job *saltpeter.Job, spread time.Duration,
) (*saltclient.Publication, error) {
	return c.newPublicationBuilder().StandbyPublication(job, spread)
}

func (c *Connections) newPublicationBuilder() *saltclient.PublicationBuilder {
	settings := c.opts.State.View().Settings()
	return &saltclient.PublicationBuilder{
		Cluster:  c.opts.ClusterID,
		URLs:     c.opts.URLs,
		Secrets:  c.opts.Secrets,
		Identity: func() string { return settings.WrapperIdentity },
		Module:   settings.SaltLaunch == saltpeter.SaltLaunchModule,
	}
}

// NewQueryID returns a random Salt job ID for a request that launches nothing, such as a ping.
//
// Salt job IDs are timestamps, and minions ignore an ID that they have seen before. So the ID avoids two collisions:
//   - With a future launch, which would be lost. Launches use the current time, whereas this ID is one to two hours
//     in the past. Only a leader's clock that is an hour off could produce it again.
//   - With a known past launch on the given machines. That would only lose this request's response.
func (c *Connections) NewQueryID(machines []string) saltpeter.LaunchID {
	v := c.opts.State.View()
	for {
		id := saltpeter.LaunchIDAt(c.opts.Wall().Add(-time.Hour - rand.N(time.Hour)))
		if !slices.ContainsFunc(machines, func(m string) bool { return len(v.TargetsOfLaunchOnMachine(id, m)) > 0 }) {
			return id
		}
	}
}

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

// Cluster is what Connections need of this node's place in the cluster.
type Cluster interface {
	Barrier(ctx context.Context) (index uint64, err error)
	Status() cluster.Status
}

// Options are what Connections are made of. All are required but Own.
type Options struct {
	Node      *config.Node
	ClusterID string
	Own       Master // the Salt master on this host, nil where there is none: see OnHost
	State     *fsm.Store
	Changed   func() <-chan struct{} // closed at the next change of Machine
	Cluster   Cluster
	Peers     *peer.Client
	Term      func() uint64                 // in which this node leads, 0 = it doesn't
	URLs      func(*saltpeter.Job) []string // where a job's wrappers may dial
	Secrets   func(saltpeter.LaunchID) (token, pin string, err error)
	// PlayedKey gives what a machine that this host plays proves itself by: see local.Options.
	PlayedKey func(launch saltpeter.LaunchID, machine string) (name string, key ed25519.PrivateKey, ok bool)
	Wall      func() time.Time
	Log       *slog.Logger
	Metrics   prometheus.Registerer
}

// Connections lead to machines.
type Connections struct {
	Client *saltclient.Masters

	o         Options
	endpoints endpoints
	played    atomic.Pointer[host] // by the settings that were asked for last
}

// New makes Connections.
func New(o Options) *Connections {
	c := &Connections{o: o}
	c.Client = saltclient.NewMasters(saltclient.Options{
		Masters: c.list, Publication: c.publication, Waiting: c.waiting,
		Together:   func() bool { return c.o.State.View().Settings().SaltLaunch != saltpeter.SaltLaunchModule },
		QuestionID: c.QuestionID, Leads: func() bool { return c.o.Term() != 0 }, Logger: o.Log.With("component", "saltclient"), Registerer: o.Metrics,
	})
	return c
}

// Run serves this host's master and watches all, from when the active settings first name Salt: where hosts play the
// machines, a master that one of them has is no business of ours.
func (c *Connections) Run(ctx context.Context) error {
	// A node that starts goes through settings of its past.
	for _, err := c.o.Cluster.Barrier(ctx); err != nil; _, err = c.o.Cluster.Barrier(ctx) {
		if !sleep.For(ctx, time.Second) {
			return nil
		}
	}
	for {
		changed := c.o.Changed()
		if rev := c.o.State.View().Revision(); rev.Number > 0 && rev.Settings.Launcher == saltpeter.LauncherSalt {
			break
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return nil
		}
	}
	g, ctx := errgroup.WithContext(ctx)
	if c.o.Own != nil {
		g.Go(func() error { return c.o.Own.Run(ctx) })
	}
	g.Go(func() error { return c.Client.Run(ctx) })
	return g.Wait()
}

// What people are told where Salt is to launch and nothing leads to it.
const (
	NoMaster     = "no Salt connection: no node runs on a Salt master and no endpoint is given"
	NoMasterHint = "start a node on a Salt master, set salt_api in saltpeter_config, or set launcher: local in saltpeter_config to simulate the machines on this host"
)

// Keys gives the keys that masters have accepted for a machine: see wsgateway.ReadKeys.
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

// Problem says for people why machines can't be reached; empty where they can.
func (c *Connections) Problem() string {
	if c.o.State.View().Settings().Launcher == saltpeter.LauncherLocal {
		return ""
	}
	states := c.Client.States()
	if len(states) == 0 {
		return NoMaster + ", so scheduled times are skipped (" + NoMasterHint + ")"
	}
	failing, what := []string(nil), "works"
	for _, s := range states {
		if s.Failing == "" && !s.Silent {
			return ""
		}
		if s.Silent {
			what = "reaches a machine"
		}
		failing = append(failing, cmp.Or(s.Failing, noneAnswers(s.Name, s.Health.Minions)))
	}
	return "no Salt master " + what + ": " + strings.Join(failing, "; ")
}

// Status tells how each master is for this node.
func (c *Connections) Status() []api.SaltMaster { return statusOf(c.Client.States()) }

func statusOf(states []saltclient.MasterState) (out []api.SaltMaster) {
	for _, s := range states {
		m := api.SaltMaster{
			Name: s.Name, Version: s.Health.Version, Problem: s.Failing, Notes: s.Health.Notes, Since: api.Time(s.Since.UnixMilli()),
			PingMillis: s.Health.Took.Milliseconds(), Minions: s.Health.Minions, Silent: s.Silent, Waiting: s.Waiting, InFlight: s.InFlight,
		}
		if s.Unasked {
			m.Problem = s.Name + ": not asked yet"
		}
		out = append(out, m)
	}
	return out
}

// judgeSilence says of masters through which no minion answers that something is wrong, or makes it a remark where another master is heard: minions may
// listen to one of several.
func judgeSilence(masters []api.SaltMaster) {
	heard := slices.ContainsFunc(masters, func(m api.SaltMaster) bool { return m.Problem == "" && !m.Silent })
	for i := range masters {
		switch m := &masters[i]; {
		case !m.Silent || m.Problem != "":
		case heard:
			m.Notes = strings.TrimPrefix(m.Notes+"; no minion answers through it", "; ")
		default:
			m.Problem = noneAnswers(m.Name, m.Minions)
		}
	}
}

func noneAnswers(master string, minions int) string {
	return fmt.Sprintf("%s answers, but none of its minions does (accepted keys: %d): run spctl doctor", master, minions)
}

// publication makes what starts a launch's wrappers.
func (c *Connections) publication(launch *saltpeter.Launch, job *saltpeter.Job, window time.Duration) (*saltclient.Publication, error) {
	return c.starter().Publication(launch, job, window)
}

// waiting makes what has wrappers wait.
func (c *Connections) waiting(job *saltpeter.Job, spread time.Duration) (*saltclient.Publication, error) {
	return c.starter().Waiting(job, spread)
}

func (c *Connections) starter() *saltclient.Starter {
	set := c.o.State.View().Settings()
	return &saltclient.Starter{
		Cluster: c.o.ClusterID, URLs: c.o.URLs, Secrets: c.o.Secrets,
		Identity: func() string { return set.WrapperIdentity }, Module: set.SaltLaunch == saltpeter.SaltLaunchModule,
	}
}

// QuestionID draws an id for a publication that is no launch. A minion does not do an id that it has done already, so it must
// never be the one of a launch to come. The state machine hands out max(last + 1, the leader's now): each is larger than all
// before, and none lies an hour in the past unless a clock that is off by as much led. One that a launch of that hour had
// costs at most this question's answer; the replicated state is looked at all the same.
func (c *Connections) QuestionID(machines []string) saltpeter.LaunchID {
	v := c.o.State.View()
	for {
		id := saltpeter.LaunchIDAt(c.o.Wall().Add(-time.Hour - rand.N(time.Hour)))
		if !slices.ContainsFunc(machines, func(m string) bool { return len(v.LaunchedOn(id, m)) > 0 }) {
			return id
		}
	}
}

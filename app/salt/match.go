package salt

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/app/health"
	"github.com/syscollective/saltpeter/app/peer"
	"github.com/syscollective/saltpeter/saltclient"
	"github.com/syscollective/saltpeter/scheduler"
)

// pingLimit is how long machines are waited for where somebody wants to know who is up.
const pingLimit = 10 * time.Second

// Masters tells how the masters are for this node, and what waits for them at the leader, which launches. Of a leader that doesn't
// answer nothing is known; what waits here is told then.
func (c *Connections) Masters(ctx context.Context) []api.SaltMaster {
	if c.o.State.View().Settings().Launcher != saltpeter.LauncherSalt {
		return nil
	}
	out := c.Status()
	ctx, cancel := context.WithTimeout(ctx, peer.AnswerLimit)
	defer cancel()
	leaders, _ := peer.Ask[[]api.SaltMaster](ctx, c.o.Peers, c.o.Cluster.Status().LeaderID, peer.SaltMasters, nil)
	for _, l := range leaders {
		if i := slices.IndexFunc(out, func(m api.SaltMaster) bool { return m.Name == l.Name }); i >= 0 {
			out[i].Waiting, out[i].InFlight, out[i].Silent = l.Waiting, l.InFlight, l.Silent
		}
	}
	judgeSilence(out)
	return out
}

// Match gives what an expression matches now. Any node can tell: it has the masters that the leader has.
func (c *Connections) Match(ctx context.Context, kind string, targets []string, ping bool) (api.Matched, error) {
	set := c.o.State.View().Settings()
	l := c.Launcher(set)
	if l == nil {
		return api.Matched{}, noMaster(c.Problem())
	}
	out := api.Matched{TargetType: kind, Targets: targets, Launcher: set.Launcher, Pinged: ping, Machines: []api.MatchedMachine{}}
	var err error
	if set.Launcher == saltpeter.LauncherLocal {
		var found []saltpeter.Resolved
		found, err = l.Resolve(ctx, saltpeter.Job{TargetType: kind, Targets: targets}, nil, false)
		addPlayed(&out, found)
	} else {
		err = c.look(ctx, &out)
	}
	if err != nil {
		return api.Matched{}, err
	}
	var known []string
	for _, m := range out.Machines {
		if m.Known {
			known = append(known, m.Machine)
		}
	}
	if out.Unknown = len(out.Machines) - len(known); !ping {
		return out, nil
	}
	up, err := pinged(ctx, l, known)
	if err != nil {
		return api.Matched{}, saltpeter.Errorf(saltpeter.CodeUnavailable, "can't ping the machines: %w", err).WithHint("see: spctl doctor")
	}
	for i := range out.Machines {
		m := &out.Machines[i]
		_, yes := slices.BinarySearch(up, m.Machine)
		m.Up = &yes
	}
	return out, nil
}

// pinged gives those of the machines that are up, sorted.
func pinged(ctx context.Context, l scheduler.Launcher, machines []string) ([]string, error) {
	if len(machines) == 0 {
		return nil, nil
	}
	ctx, cancel := context.WithTimeout(ctx, pingLimit)
	defer cancel()
	up, err := l.Ping(ctx, machines)
	slices.Sort(up)
	return up, err
}

// addPlayed adds what the local launcher matches: those of a list that this host does not play are down.
func addPlayed(out *api.Matched, found []saltpeter.Resolved) {
	for _, f := range found {
		out.Machines = append(out.Machines, api.MatchedMachine{Machine: f.Machine, Known: f.Up})
	}
	slices.SortFunc(out.Machines, func(a, b api.MatchedMachine) int { return strings.Compare(a.Machine, b.Machine) })
}

// look adds what the masters match.
func (c *Connections) look(ctx context.Context, out *api.Matched) error {
	seen, failed, err := c.Client.Look(ctx, saltclient.Expression{Type: out.TargetType, Text: out.Targets})
	switch {
	case errors.Is(err, saltclient.ErrExpression):
		return saltpeter.Errorf(saltpeter.CodeConfig, "%s: %s: %s", out.TargetType, strings.Join(out.Targets, ","), health.OneLine(err)).
			WithHint("correct the job's targets or target_type; nodegroups and range servers are defined in the master's configuration")
	case err != nil && ctx.Err() == nil:
		return noMaster(health.OneLine(err))
	case err != nil:
		return err
	}
	for _, f := range failed {
		out.Failed = append(out.Failed, f.Error())
	}
	for _, s := range seen {
		out.Machines = append(out.Machines, api.MatchedMachine{Machine: s.Machine, Masters: s.Masters, Known: len(s.Masters) > 0})
	}
	return nil
}

func noMaster(why string) error {
	return saltpeter.Errorf(saltpeter.CodeUnavailable, "no Salt master could match the targets: %s", why).WithHint("see: spctl doctor")
}

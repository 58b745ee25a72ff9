package launchers

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/app/peer"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/saltclient"
)

// This file describes the state of the Salt masters to users. A master is "silent" if it works, but none of its minions
// respond.

// These are the message and hint that users see when the settings select Salt but no master is available.
const (
	NoMaster     = "no Salt connection: no node runs on a Salt master and no salt-api endpoint is configured"
	NoMasterHint = "start a node on a Salt master, set salt_api in saltpeter_config, " +
		"or set launcher: local in saltpeter_config to simulate the machines on this host"
)

// Fault returns a user-facing explanation of why no machine can be reached, or "" if machines are reachable.
func (c *Connections) Fault() string {
	if c.settings().Launcher == model.LauncherLocal {
		return ""
	}
	states := c.Client.States()
	if len(states) == 0 {
		return NoMaster + ", so scheduled times are skipped (" + NoMasterHint + ")"
	}

	// One master that works and reaches its minions is enough.
	var problems []string
	anySilent := false
	for _, s := range states {
		errorText := s.ErrText
		if errorText == "" && !s.NoMinionReplies {
			return ""
		}
		if s.NoMinionReplies {
			anySilent = true
		}
		problems = append(problems, cmp.Or(errorText, silentMasterProblem(s.Name, s.Health.Minions)))
	}

	if anySilent {
		return "no Salt master reaches a machine: " + strings.Join(problems, "; ")
	}
	return "no Salt master works: " + strings.Join(problems, "; ")
}

// Status returns the status of each Salt master as this node sees it.
func (c *Connections) Status() []api.SaltMaster { return toAPIMasters(c.Client.States()) }

// Masters returns the status of each Salt master, or nil if the cluster does not use Salt. It is like
// [Connections.Status], but adds what only the leader knows.
func (c *Connections) Masters(ctx context.Context) []api.SaltMaster {
	if c.settings().Launcher != model.LauncherSalt {
		return nil
	}
	masters := c.Status()

	// Only the leader launches commands, so take the request counts and the minions' responsiveness from it. If the
	// leader does not respond, this node's own values remain.
	ctx, cancel := context.WithTimeout(ctx, peer.StatusTimeout)
	defer cancel()
	leaderID := c.opts.Cluster.Status().LeaderID
	leaderMasters, _ := peer.Ask[[]api.SaltMaster](ctx, c.opts.Peers, leaderID, peer.SaltMasters, nil)
	for _, onLeader := range leaderMasters {
		i := slices.IndexFunc(masters, func(m api.SaltMaster) bool { return m.Name == onLeader.Name })
		if i >= 0 {
			masters[i].Waiting = onLeader.Waiting
			masters[i].InFlight = onLeader.InFlight
			masters[i].Silent = onLeader.Silent
		}
	}

	flagMastersWithSilentMinions(masters)
	return masters
}

func toAPIMasters(states []saltclient.MasterState) (out []api.SaltMaster) {
	for _, s := range states {
		m := api.SaltMaster{
			Name:       s.Name,
			Version:    s.Health.Version,
			Problem:    s.ErrText,
			Notes:      s.Health.Warnings,
			Since:      api.Time(s.Since.UnixMilli()),
			PingMillis: s.Health.ResponseTime.Milliseconds(),
			Minions:    s.Health.Minions,
			Silent:     s.NoMinionReplies,
			Waiting:    s.QueuedCalls,
			InFlight:   s.InFlight,
		}
		if s.IsUnchecked {
			m.Problem = s.Name + ": not asked yet"
		}
		out = append(out, m)
	}
	return out
}

// flagMastersWithSilentMinions adds a warning to the status of a Salt master if the master itself works, but none of
// its minions respond.
func flagMastersWithSilentMinions(masters []api.SaltMaster) {
	anyResponsive := slices.ContainsFunc(masters, func(m api.SaltMaster) bool { return m.Problem == "" && !m.Silent })
	for i := range masters {
		m := &masters[i]
		if !m.Silent || m.Problem != "" {
			continue
		}

		// Minions may be connected to just one of several masters. As long as any master reaches them, a note will do.
		if anyResponsive {
			// no "; " if Warnings was empty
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

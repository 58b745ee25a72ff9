package doctor

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/app/health"
	"github.com/syscollective/saltpeter/saltclient"
)

const (
	// maxUnfilteredMinions is the number of minions above which a master gets a warning if zmq_filtering is off.
	// Without that setting, every minion receives everything that the master publishes.
	maxUnfilteredMinions = 500
)

// findings collects the check results of one diagnosis.
type findings struct{ health.Findings }

// brokenSaltVersions maps Salt versions with known problems to a description of the problem.
var brokenSaltVersions = map[string]string{
	"3008.0": "its API tokens expire within a minute, and its runners report all minions as up",
	"3008.1": "its API tokens expire within a minute, and its runners report all minions as up",
}

// checkMasters checks the connections to the Salt masters.
func (f *findings) checkMasters(states []saltclient.MasterState) {
	if len(states) == 0 {
		f.Add(api.LevelFail, "launcher", "",
			"start a node on a Salt master, set salt_api in saltpeter_config, "+
				"or set launcher: local there to simulate the machines on this host",
			"no node runs on a Salt master and no salt-api endpoint is configured: nothing can be started")
		return
	}
	anyMasterWorks := slices.ContainsFunc(states, func(s saltclient.MasterState) bool { return s.Err == nil })
	anyMinionResponds := slices.ContainsFunc(states, func(s saltclient.MasterState) bool {
		return s.Err == nil && !s.Silent
	})
	for i := range states {
		if s := &states[i]; s.Err == nil {
			if reason, hint := explainSilentMaster(s); s.Silent {
				level := api.LevelFail
				// The minions may be connected to only one of several masters.
				if anyMinionResponds {
					level = api.LevelWarn
				}
				f.Add(level, "minions", "", hint, "%s", reason)
			}
			f.checkMasterHealth(s.Name, &s.Health)
			continue
		}
		level := api.LevelFail
		hint := "is salt-master running there? systemctl status salt-master; see also the log of the node on that host"
		if anyMasterWorks {
			level = api.LevelWarn // the other masters can still launch
		}
		if errors.Is(states[i].Err, saltclient.ErrDenied) {
			hint = "the node must run as the master's user, or its API user needs the rights that spctl help salt " +
				"lists, and netapi_enable_clients must include local_async, runner and wheel"
		}
		f.Add(level, "master", "", hint, "%s", health.OneLine(states[i].Err))
	}
}

// explainSilentMaster returns the likely reason why none of a working master's minions respond, and a hint for fixing
// it.
func explainSilentMaster(s *saltclient.MasterState) (reason, hint string) {
	hint = "delete minion_master.pub in the minions' pki_dir (/etc/salt/pki/minion), and restart salt-minion there"
	if s.NewKey {
		return s.Name + " has a new key, and minions refuse a master whose key has changed", hint
	}
	return s.Name + " works, but none of its minions answers",
		"is salt-minion running there? If it is, the master probably got a new key, which minions refuse: " + hint
}

// checkMasterHealth checks the version and settings of a master that responds.
func (f *findings) checkMasterHealth(name string, h *saltclient.Health) {
	countBefore := len(f.Findings)
	if reason := brokenSaltVersions[h.Version]; reason != "" {
		f.Add(api.LevelWarn, "master", "", "upgrade to 3008.2 or newer",
			"%s runs Salt %s, which is known to be broken: %s", name, h.Version, reason)
	}
	switch {
	case h.Version == "":
		// An API user with only the permissions listed in docs/salt.md may not query the version.
		f.Add(api.LevelWarn, "master", "",
			"check on the master: salt --version (salt-api of 3008.0 and 3008.1 is broken) and salt-run config.get "+
				"zmq_filtering (True suits many minions)",
			"%s: version and zmq_filtering are unknown with this login", name)
	case !h.Filtered && h.Minions > maxUnfilteredMinions:
		f.Add(api.LevelWarn, "master", "", "set zmq_filtering: True on the master and on all minions, and restart them",
			"%s sends every publish to all of its %d minions (zmq_filtering is off)", name, h.Minions)
	}
	// If the keys could not be counted, Notes explains that instead.
	if h.Minions == 0 && h.Notes == "" {
		f.Add(api.LevelWarn, "master", "", "accept the minions' keys: salt-key -L, salt-key -a MINION",
			"%s has no accepted keys", name)
	}
	if h.Notes != "" {
		f.Add(api.LevelWarn, "master", "", "", "%s: %s", name, h.Notes)
	}
	if len(f.Findings) == countBefore {
		f.Add(api.LevelOK, "master", "", "", "%s answers in %s: Salt %s, %d accepted keys",
			name, h.Took.Round(time.Millisecond), h.Version, h.Minions)
	}
}

// addLocalLauncherFinding adds a passing check that says that Salt is not used.
func (f *findings) addLocalLauncherFinding() {
	f.Add(api.LevelOK, "launcher", "", "", "this host simulates the machines (launcher: local), Salt is not used")
}

// checkIdentityMode checks the wrapper_identity setting, which selects how machines authenticate.
func (f *findings) checkIdentityMode(mode string) {
	if mode == saltpeter.IdentityToken {
		f.Add(api.LevelWarn, "identity", "",
			"set wrapper_identity: salt-key where wrappers can read their minion's key (see: spctl help security)",
			"wrapper_identity: token: anyone who can read Salt's event bus can pose as any machine of a run")
		return
	}
	f.Add(api.LevelOK, "identity", "", "", "machines authenticate with their Salt keys")
}

// checkNodeClocks checks that the members' clocks agree with the leader's. If there is no leader, it reports that
// instead.
func (f *findings) checkNodeClocks(status *api.Cluster) {
	if status.Leader == "" {
		f.Add(api.LevelFail, "leader", "", "see: spctl cluster health", "no leader is known: nothing starts")
		return
	}
	countBefore := len(f.Findings)
	for i := range status.Members {
		if m := &status.Members[i]; m.ClockMillis != nil {
			f.CheckClock(m.Name, time.Duration(*m.ClockMillis)*time.Millisecond)
		}
	}
	if len(f.Findings) == countBefore {
		f.Add(api.LevelOK, "clock", "", "", "the nodes' clocks agree")
	}
}

// checkGatewayURLs checks the URLs at which wrappers are told to contact the nodes. Each must be valid and resolve to
// an address. A loopback address is correct only if Salt is not used, so that all machines are simulated on this host.
func (f *findings) checkGatewayURLs(
	ctx context.Context, urls []string, usesSalt bool, lookup func(context.Context, string) ([]string, error),
) {
	countBefore := len(f.Findings)
	for _, rawURL := range urls {
		u, err := url.Parse(rawURL)
		if err != nil {
			f.Add(api.LevelFail, "gateway", "", "see --advertise and default_saltpeter_server_host",
				"wrappers are sent to %q, which is not an address", rawURL)
			continue
		}
		addrs := []string{u.Hostname()}
		if _, err := netip.ParseAddr(u.Hostname()); err != nil {
			if addrs, err = lookup(ctx, u.Hostname()); err != nil {
				f.Add(api.LevelWarn, "gateway", "",
					"write an address, or a name that machines can resolve: --advertise of that node, "+
						"or default_saltpeter_server_host",
					"wrappers are sent to %s, which this node can't resolve: %v", rawURL, err)
				continue
			}
		}
		if usesSalt && slices.ContainsFunc(addrs, isLoopbackOrUnspecified) {
			f.Add(api.LevelWarn, "gateway", "",
				"give the nodes addresses that machines can reach: --advertise, or default_saltpeter_server_host in "+
					"saltpeter_config",
				"wrappers are sent to %s, which other hosts can't reach", rawURL)
		}
	}
	if len(f.Findings) == countBefore {
		f.Add(api.LevelOK, "gateway", "", "", "wrappers are sent to %s", formatTruncatedList(urls))
	}
}

// isLoopbackOrUnspecified reports whether text is an IP address that other hosts can't use to reach this one.
func isLoopbackOrUnspecified(text string) bool {
	addr, err := netip.ParseAddr(text)
	return err == nil && (addr.IsLoopback() || addr.IsUnspecified())
}

// formatTruncatedList joins the first few names with commas, and adds how many were omitted.
func formatTruncatedList(names []string) string {
	const maxShown = 5
	if len(names) <= maxShown {
		return strings.Join(names, ", ")
	}
	return fmt.Sprintf("%s and %d more", strings.Join(names[:maxShown], ", "), len(names)-maxShown)
}

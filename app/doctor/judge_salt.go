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
	// unfilteredMinions is how many minions may take every publish before that is worth a warning.
	unfilteredMinions = 500
)

// findings are checks of machines and of the way to them.
type findings struct{ health.Findings }

// brokenSalt are versions of Salt that are known not to work well, and why.
var brokenSalt = map[string]string{
	"3008.0": "its API tokens expire within a minute, and its runners report all minions as up",
	"3008.1": "its API tokens expire within a minute, and its runners report all minions as up",
}

// masters judges the connections to Salt.
func (f *findings) masters(states []saltclient.MasterState) {
	if len(states) == 0 {
		f.Add(api.LevelFail, "launcher", "", "start a node on a Salt master, set salt_api in saltpeter_config, or set launcher: local there to simulate the machines on this host",
			"no node runs on a Salt master and no endpoint is given: nothing can be started")
		return
	}
	works := slices.ContainsFunc(states, func(s saltclient.MasterState) bool { return s.Err == nil })
	heard := slices.ContainsFunc(states, func(s saltclient.MasterState) bool { return s.Err == nil && !s.Silent })
	for i := range states {
		if s := &states[i]; s.Err == nil {
			if why, hint := unheard(s); s.Silent {
				level := api.LevelFail
				if heard { // minions may listen to one of several
					level = api.LevelWarn
				}
				f.Add(level, "minions", "", hint, "%s", why)
			}
			f.master(s.Name, &s.Health)
			continue
		}
		level, hint := api.LevelFail, "is salt-master running there? systemctl status salt-master; see also the log of the node on that host"
		if works {
			level = api.LevelWarn // the others launch
		}
		if errors.Is(states[i].Err, saltclient.ErrDenied) {
			hint = "the node must run as the master's user, or its API user needs the rights that spctl help salt names, and netapi_enable_clients must name local_async, runner and wheel"
		}
		f.Add(level, "master", "", hint, "%s", health.OneLine(states[i].Err))
	}
}

// unheard says of a master that answers while none of its minions does what may be wrong, and what to do.
func unheard(s *saltclient.MasterState) (why, hint string) {
	hint = "delete minion_master.pub in the minions' pki_dir (/etc/salt/pki/minion), and restart salt-minion there"
	if s.NewKey {
		return s.Name + " has a new key, and minions refuse a master whose key has changed", hint
	}
	return s.Name + " works, but none of its minions answers", "is salt-minion running there? If it is, the master probably got a new key, which minions refuse: " + hint
}

// master judges one that answers.
func (f *findings) master(name string, h *saltclient.Health) {
	before := len(f.Findings)
	if why := brokenSalt[h.Version]; why != "" {
		f.Add(api.LevelWarn, "master", "", "upgrade to 3008.2 or newer", "%s runs Salt %s, which is known to be broken: %s", name, h.Version, why)
	}
	switch {
	case h.Version == "": // an API user with the rights of docs/salt.md may not ask
		f.Add(api.LevelWarn, "master", "", "check on the master: salt --version (salt-api of 3008.0 and 3008.1 is broken) and salt-run config.get zmq_filtering (True suits many minions)",
			"%s: version and zmq_filtering are unknown with this login", name)
	case !h.Filtered && h.Minions > unfilteredMinions:
		f.Add(api.LevelWarn, "master", "", "set zmq_filtering: True on the master and on all minions, and restart them",
			"%s sends every publish to all of its %d minions (zmq_filtering is off)", name, h.Minions)
	}
	if h.Minions == 0 && h.Notes == "" { // the notes say where it can't be counted
		f.Add(api.LevelWarn, "master", "", "accept the minions' keys: salt-key -L, salt-key -a MINION", "%s has accepted no key", name)
	}
	if h.Notes != "" {
		f.Add(api.LevelWarn, "master", "", "", "%s: %s", name, h.Notes)
	}
	if len(f.Findings) == before {
		f.Add(api.LevelOK, "master", "", "", "%s answers in %s: Salt %s, %d accepted keys", name, h.Took.Round(time.Millisecond), h.Version, h.Minions)
	}
}

// noSalt says that there is nothing to judge.
func (f *findings) noSalt() {
	f.Add(api.LevelOK, "launcher", "", "", "this host simulates the machines (launcher: local), Salt is not used")
}

// identity judges how machines prove who they are.
func (f *findings) identity(kind string) {
	if kind == saltpeter.IdentityToken {
		f.Add(api.LevelWarn, "identity", "", "set wrapper_identity: salt-key where wrappers can read their minion's key (see: spctl help security)",
			"wrapper_identity: token: anyone who can read Salt's event bus can pose as any machine of a run")
		return
	}
	f.Add(api.LevelOK, "identity", "", "", "machines authenticate with their Salt keys")
}

// clocks judges the members' clocks; that nobody leads leaves them unknown.
func (f *findings) clocks(cl *api.Cluster) {
	if cl.Leader == "" {
		f.Add(api.LevelFail, "leader", "", "see: spctl cluster health", "no leader is known: nothing starts")
		return
	}
	before := len(f.Findings)
	for i := range cl.Members {
		if m := &cl.Members[i]; m.ClockMillis != nil {
			f.Clock(m.Name, time.Duration(*m.ClockMillis)*time.Millisecond)
		}
	}
	if len(f.Findings) == before {
		f.Add(api.LevelOK, "clock", "", "", "the nodes' clocks agree")
	}
}

// gateways judges the addresses that launches carry. Loopback is right only where all machines are this host.
func (f *findings) gateways(ctx context.Context, urls []string, salt bool, lookup func(context.Context, string) ([]string, error)) {
	before := len(f.Findings)
	for _, text := range urls {
		u, err := url.Parse(text)
		if err != nil {
			f.Add(api.LevelFail, "gateway", "", "see --advertise and default_saltpeter_server_host", "wrappers are sent to %q, which is not an address", text)
			continue
		}
		addrs := []string{u.Hostname()}
		if _, err := netip.ParseAddr(u.Hostname()); err != nil {
			if addrs, err = lookup(ctx, u.Hostname()); err != nil {
				f.Add(api.LevelWarn, "gateway", "", "write an address, or a name that machines can resolve: --advertise of that node, or default_saltpeter_server_host",
					"wrappers are sent to %s, which this node can't resolve: %v", text, err)
				continue
			}
		}
		if salt && slices.ContainsFunc(addrs, nowhere) {
			f.Add(api.LevelWarn, "gateway", "", "give the nodes addresses that machines reach: --advertise, or default_saltpeter_server_host in saltpeter_config",
				"wrappers are sent to %s, which other hosts can't reach", text)
		}
	}
	if len(f.Findings) == before {
		f.Add(api.LevelOK, "gateway", "", "", "wrappers are sent to %s", list(urls))
	}
}

// nowhere reports whether an address leads other hosts to themselves, or nowhere.
func nowhere(text string) bool {
	addr, err := netip.ParseAddr(text)
	return err == nil && (addr.IsLoopback() || addr.IsUnspecified())
}

// list gives some names of many.
func list(names []string) string {
	const most = 5
	if len(names) <= most {
		return strings.Join(names, ", ")
	}
	return fmt.Sprintf("%s and %d more", strings.Join(names[:most], ", "), len(names)-most)
}

package doctor

import (
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/app/health"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/sys/sets"
	"github.com/syscollective/saltpeter/saltclient"
)

const (
	// maxUnfilteredMinions is how many minions a Salt master may have before the doctor recommends zmq_filtering.
	// Without that setting, every minion receives everything that the master publishes.
	maxUnfilteredMinions = 500
)

// brokenSaltVersions maps Salt versions with known problems to a description of the problem.
var brokenSaltVersions = map[string]string{
	"3008.0": "its API tokens expire within a minute, and its runners report all minions as up",
	"3008.1": "its API tokens expire within a minute, and its runners report all minions as up",
}

// checkMasters checks the connections to the Salt masters.
func (f *findings) checkMasters(states []saltclient.MasterState) {
	if len(states) == 0 {
		f.addProblem(api.LevelFail, "launcher",
			"start a node on a Salt master (it looks for master and master.d/*.conf in its salt_config, "+
				"by default /etc/salt), set salt_api in saltpeter_config, "+
				"or set launcher: local there to simulate the machines on this host",
			"no node runs on a Salt master and no salt-api endpoint is configured: nothing can be started")
		return
	}
	anyMasterWorks := slices.ContainsFunc(states, func(s saltclient.MasterState) bool { return s.Err == nil })
	anyMinionResponds := slices.ContainsFunc(states, func(s saltclient.MasterState) bool {
		return s.Err == nil && !s.NoMinionReplies
	})

	for i := range states {
		s := &states[i]
		if s.Err != nil {
			level := api.LevelFail
			if anyMasterWorks {
				level = api.LevelWarn // the other masters can still launch
			}
			f.addProblem(level, "master", masterErrorHint(s.Err), "%s", health.OneLine(s.Err))
			continue
		}
		if s.NoMinionReplies { // the master works, but none of its minions respond
			level := api.LevelFail
			if anyMinionResponds {
				level = api.LevelWarn // the minions may be connected to only one of several masters
			}
			reason, hint := explainUnresponsiveMinions(s)
			f.addProblem(level, "minions", hint, "%s", reason)
		}
		f.checkMasterHealth(s.Name, &s.Health)
	}
}

// checkMastersShareKeys warns of the minions that a master couldn't take over from another. Masters without a common
// minion serve separate fleets.
func (f *findings) checkMastersShareKeys(minionsByMaster map[string][]string) {
	masters := slices.Sorted(maps.Keys(minionsByMaster))
	for _, master := range masters {
		hasKey := sets.Of(minionsByMaster[master])
		for _, other := range masters {
			all := minionsByMaster[other]
			missing := slices.DeleteFunc(slices.Clone(all), func(minion string) bool { return hasKey[minion] })
			if len(missing) > 0 && len(missing) < len(all) {
				f.addProblem(api.LevelWarn, "keys", "accept those keys there, or delete them everywhere: salt-key -L",
					"%s lacks the key of %s, which %s has accepted", master, formatTruncatedList(missing), other)
			}
		}
	}
}

// masterErrorHint returns advice for the user about an error from a Salt master.
func masterErrorHint(err error) string {
	if errors.Is(err, saltclient.ErrDenied) {
		return "the node must run as the master's user, or its API user needs the rights that spctl help salt " +
			"lists, and netapi_enable_clients must include local_async, runner and wheel"
	}
	return "is salt-master running there? systemctl status salt-master; see also the log of the node on that host"
}

// explainUnresponsiveMinions explains why a Salt master works but none of its minions respond. It returns the likely
// reason, and a hint for fixing the problem.
func explainUnresponsiveMinions(s *saltclient.MasterState) (reason, hint string) {
	hint = "delete minion_master.pub in the minions' pki_dir (/etc/salt/pki/minion), and restart salt-minion there"
	if s.KeyChanged {
		return s.Name + " has a new key, and minions refuse a master whose key has changed", hint
	}
	return s.Name + " works, but none of its minions answers",
		"is salt-minion running there? salt-api also needs the master's job_cache. " +
			"Otherwise, the master probably got a new key, which minions refuse: " + hint
}

// checkMasterHealth checks the version and settings of a master that responds.
func (f *findings) checkMasterHealth(name string, h *saltclient.Health) {
	countBefore := len(f.Findings)
	if reason := brokenSaltVersions[h.Version]; reason != "" {
		f.addProblem(api.LevelWarn, "master", "upgrade to 3008.2 or newer",
			"%s runs Salt %s, which is known to be broken: %s", name, h.Version, reason)
	}
	switch {
	case h.Version == "":
		// An API user with only the permissions listed in docs/salt.md may not query the version.
		f.addProblem(api.LevelWarn, "master",
			"check on the master: salt --version (salt-api of 3008.0 and 3008.1 is broken) and salt-run config.get "+
				"zmq_filtering (True suits many minions)",
			"%s: version and zmq_filtering are unknown with this login", name)
	case !h.HasZMQFiltering && h.Minions > maxUnfilteredMinions:
		f.addProblem(api.LevelWarn, "master",
			"set zmq_filtering: True on the master and on all minions, and restart them",
			"%s sends every publish to all of its %d minions (zmq_filtering is off)", name, h.Minions)
	}
	// If the keys could not be counted, Warnings explains that instead.
	if h.Minions == 0 && h.Warnings == "" {
		f.addProblem(api.LevelWarn, "master", "accept the minions' keys: salt-key -L, salt-key -a MINION",
			"%s has no accepted keys", name)
	}
	if h.Warnings != "" {
		f.addProblem(api.LevelWarn, "master", noHint, "%s: %s", name, h.Warnings)
	}

	if len(f.Findings) == countBefore { // no problem was found
		f.addOK("master", "%s answers in %s: Salt %s, %d accepted keys",
			name, h.ResponseTime.Round(time.Millisecond), h.Version, h.Minions)
	}
}

// addLocalLauncherFinding notes that this host simulates the machines, so there is no Salt master to check.
func (f *findings) addLocalLauncherFinding() {
	f.addOK("launcher", "this host simulates the machines (launcher: local), Salt is not used")
}

// checkIdentityMode checks the wrapper_identity setting, which selects how machines authenticate.
func (f *findings) checkIdentityMode(mode string) {
	if mode == model.IdentityToken {
		f.addProblem(api.LevelWarn, "identity",
			"set wrapper_identity: salt-key where wrappers can read their minion's key (see: spctl help security)",
			"wrapper_identity: token: anyone who can read Salt's event bus can pose as any machine of a run")
		return
	}
	f.addOK("identity", "machines authenticate with their Salt keys")
}

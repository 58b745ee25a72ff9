package saltclient

import (
	"slices"
	"sync"
	"time"

	"github.com/syscollective/saltpeter"
)

const (
	// rememberedLaunches is of how many launches it is remembered how they went out.
	rememberedLaunches = 4096
	// homesLimit bounds the machines whose master is remembered, and those whose last contact is.
	homesLimit = 100_000
)

// launchHistory remembers through which masters launches went out, and which machines only another master than the preferred one
// reaches: with failover between masters, a minion listens to one of those that have its key, and Salt doesn't tell to which.
type launchHistory struct {
	mu       sync.Mutex // guards the following
	launches map[saltpeter.LaunchID]*outgoing
	order    []saltpeter.LaunchID // of launches, oldest first
	homes    map[string]string    // machine → master
	lastSeen map[string]time.Time // machine → when a wrapper came on it last
	silent   map[string]time.Time // machine → when it did not answer a ping, if no wrapper came since
}

// outgoing is how one launch went out.
type outgoing struct {
	masters []string             // that published it
	bundles []saltpeter.LaunchID // publications of several launches in which it went out
	again   map[string]string    // machine → master that was tried after another one
}

func newLaunchHistory() launchHistory {
	return launchHistory{launches: make(map[saltpeter.LaunchID]*outgoing), homes: make(map[string]string), lastSeen: make(map[string]time.Time), silent: make(map[string]time.Time)}
}

// sent gives the masters through which a launch went out, and the publications of several launches that held it.
func (s *launchHistory) sent(id saltpeter.LaunchID) (masters []string, bundles []saltpeter.LaunchID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if o := s.launches[id]; o != nil {
		return slices.Clone(o.masters), slices.Clone(o.bundles)
	}
	return nil, nil
}

// published says that a master has published a launch for machines.
func (s *launchHistory) published(id saltpeter.LaunchID, master string, machines []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	o := s.launch(id)
	if !slices.Contains(o.masters, master) {
		o.masters = append(o.masters, master)
	}
	if len(o.masters) < 2 {
		return
	}
	if o.again == nil {
		o.again = make(map[string]string)
	}
	for _, machine := range machines {
		o.again[machine] = master
	}
}

// bundled notes that a launch goes out in a publication of several.
func (s *launchHistory) bundled(id, publication saltpeter.LaunchID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	o := s.launch(id)
	o.bundles = append(o.bundles, publication)
}

// launch gives how one went out so far. s.mu must be held.
func (s *launchHistory) launch(id saltpeter.LaunchID) *outgoing {
	if o := s.launches[id]; o != nil {
		return o
	}
	if s.order = append(s.order, id); len(s.order) > rememberedLaunches {
		delete(s.launches, s.order[0])
		s.order = s.order[1:]
	}
	o := new(outgoing)
	s.launches[id] = o
	return o
}

// wrapperCame says that a launch's wrapper came on a machine. If it did only after a second master was tried, that one is
// where the machine listens.
func (s *launchHistory) wrapperCame(id saltpeter.LaunchID, machine string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, known := s.lastSeen[machine]; !known && len(s.lastSeen) >= homesLimit {
		clear(s.lastSeen) // a fleet of just that many must not lose them at each
	}
	s.lastSeen[machine] = time.Now()
	delete(s.silent, machine)
	o := s.launches[id]
	if o == nil || o.again[machine] == "" {
		return
	}
	if len(s.homes) >= homesLimit {
		clear(s.homes)
	}
	s.homes[machine] = o.again[machine]
	delete(o.again, machine)
}

// pinged notes who of the machines that were asked did not answer.
func (s *launchHistory) pinged(asked, answered []string) {
	up := setOf(answered)
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.silent) >= homesLimit {
		clear(s.silent)
	}
	for _, machine := range asked {
		if up[machine] {
			delete(s.silent, machine)
		} else {
			s.silent[machine] = time.Now()
		}
	}
}

// silentSince reports whether a machine did not answer its last ping, after an instant.
func (s *launchHistory) silentSince(machine string, at time.Time) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.silent[machine].After(at)
}

// seenSince reports whether a wrapper came on a machine after an instant.
func (s *launchHistory) seenSince(machine string, at time.Time) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.lastSeen[machine].After(at)
}

// home gives the master at which a machine is known to listen; empty where it isn't known.
func (s *launchHistory) home(machine string) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.homes[machine]
}

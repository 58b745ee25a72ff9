package sim

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/internal/test/testenv"
	"github.com/syscollective/saltpeter/saltclient"
	"github.com/syscollective/saltpeter/saltclient/salttest"
)

// These are the values that a copy of a machine's role can have. Jobs target wantedRole.
const (
	wantedRole   = "db"
	otherRole    = "web"
	lostCopy     = "lost"
	brokenPillar = "broken"
)

// roleTargets lists ways to target wantedRole. Each is a value for testJob.roleTargets.
var roleTargets = []string{"G@role:db", "I@role:db", "m* and G@role:db", "not I@role:web"}

// TestSimSalt changes roles and targets, and breaks masters, caches and pillars, while jobs run for a few minutes.
func TestSimSalt(t *testing.T) {
	events := []string{eventExcluded, eventKept, eventRoleMoved, eventRanWithoutWrapper}
	runSeeds(t, newSaltPlan, testenv.Seeds(4, 60), events)
}

func newSaltPlan(seed uint64) *plan {
	rng := rand.New(rand.NewPCG(seed, 8))
	p := newScenarioPlan(3, nil)
	p.seed = seed
	p.maxNetworkDelay = randDurationBetween(rng, 0, 30*time.Millisecond)
	p.faultDuration = randDurationBetween(rng, 2*time.Minute, 4*time.Minute)
	p.generateSaltFaults(rng)
	if rng.IntN(3) > 0 {
		p.salt = saltFaults{maxDelay: p.salt.maxDelay}
	}
	p.salt.usesFailover = rng.IntN(2) == 0
	p.salt.omitsUncached = rng.IntN(2) == 0
	if rng.IntN(3) == 0 {
		p.settings = append(p.settings, "waiting_wrappers: false")
	}

	count := 3 + rng.IntN(3)
	if rng.IntN(12) == 0 {
		count = 24 // launches for over 16 machines take turns
	}
	p.machines = nil
	for i := range count {
		p.machines = append(p.machines, fmt.Sprint("m", i+1))
		if i > 1 && rng.IntN(4) == 0 {
			p.salt.withoutRole = append(p.salt.withoutRole, p.machines[i])
		}
	}

	for i := range 2 + rng.IntN(2) {
		p.jobs = append(p.jobs, testJob{
			name: fmt.Sprint("job", i+1), seconds: []string{"*/20", "*/30", "5,35"}[rng.IntN(3)],
			script: commandScript{
				duration: randDurationBetween(rng, 0, 4*time.Second).Round(time.Millisecond),
				exitCode: []int{0, 0, 3}[rng.IntN(3)], onSIGTERM: "exit",
			},
			roleTargets: roleTargets[rng.IntN(len(roleTargets))], lacksWrapper: i > 0 && rng.IntN(3) == 0,
			extraYAML: []string{"overlap: machine", "timeout: 20s"},
		})
	}

	kinds := []string{
		"master-dead", "master-dead", "master-hang", "cache-lost", "cache-lost", "pillar-broken", "role", "role",
		"failover", "targets", "kill-leader", "transfer", "isolate-leader", "machine-reboot", "start", "kill-run",
	}
	if seed%3 == 0 { // the strictest checks apply only while all masters and nodes work
		kinds = []string{"role", "role", "role", "pillar-broken", "cache-lost", "failover", "targets"}
	}
	for range 4 + rng.IntN(10) {
		p.addEventNear(rng, randDurationBetween(rng, 3*time.Second, p.faultDuration), kinds...)
		p.events[len(p.events)-1].duration = randDurationBetween(rng, 5*time.Second, 90*time.Second)
	}
	slices.SortFunc(p.events, func(a, b event) int { return cmp.Compare(a.at, b.at) })
	return p
}

// minionFact is what Salt knows about a machine from a certain time on.
type minionFact struct {
	at      time.Time
	masters []string                  // to which the minion listens
	cached  map[string]*salttest.Data // by master; nil if lost
	own     []salttest.Data           // one for each of its masters
	isDown  bool
	role    string // in its sources
	// isUnclear is true if its sources don't render, or differ between the masters.
	isUnclear bool
}

// changeMinion changes a minion, and records the facts that result.
func (s *fakeSalt) changeMinion(name string, change func(*salttest.Minion)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.UpdateMinion(name, func(m *salttest.Minion) {
		change(m)
		fact := minionFact{at: time.Now(), masters: m.Masters, cached: map[string]*salttest.Data{}, isDown: m.Down}
		fact.role = s.roles[name]
		fact.isUnclear = s.isBroken[name] || s.outdatedMaster != ""
		for _, master := range s.masters {
			fact.cached[master.Name()] = nil
			if data, exists := m.CopyOn(master.Name()); exists {
				fact.cached[master.Name()] = &data
			}
		}
		for _, master := range m.Masters {
			fact.own = append(fact.own, m.CopyFor(master))
		}
		s.facts[name] = append(s.facts[name], fact)
	})
}

// sourcesOf returns the data that a master would compile for a machine now. s.mu must be held.
func (s *fakeSalt) sourcesOf(name, master string) salttest.Data {
	role := map[string]string{"role": s.roles[name]}
	if master == s.outdatedMaster {
		return salttest.Data{Grains: role, Pillar: map[string]string{"role": s.firstRole(name)}}
	}
	if s.isBroken[name] {
		return salttest.Data{Grains: role, Pillar: map[string]string{"_errors": "x"}}
	}
	return salttest.Data{Grains: role, Pillar: role}
}

// refresh reloads a minion's data through those of its masters that work. s.mu must be held.
func (s *fakeSalt) refresh(name string, m *salttest.Minion) {
	for _, master := range s.masters {
		if slices.Contains(m.Masters, master.Name()) && !m.Down && master.isWorking() {
			m.Refresh(master.Name(), s.sourcesOf(name, master.Name()))
		}
	}
}

func (m *saltMaster) isWorking() bool { return !m.outages.isOpen() }

// setPower records that a machine was switched off, or has booted.
func (s *fakeSalt) setPower(name string, isOn bool) {
	s.Restart(name)
	s.changeMinion(name, func(m *salttest.Minion) {
		m.Down = !isOn
		s.refresh(name, m)
	})
}

// injectEvent carries out an event if it concerns Salt, and reports whether it does.
func (s *fakeSalt) injectEvent(ev event, machine *machine) bool {
	master := s.masters[ev.choice2%uint64(len(s.masters))]
	switch ev.kind {
	case "master-dead":
		s.stopMaster(ev, master, salttest.Fault{Err: saltclient.ErrUnreachable})
	case "master-hang":
		s.stopMaster(ev, master, salttest.Fault{Hang: true, Delivered: ev.choice1%2 == 0})
	case "failover":
		s.w.history.recordFault(ev.kind, "%s from %s", machine.name, master.Name())
		s.failOver(machine.name, master)
	case "cache-lost":
		s.w.history.recordFault(ev.kind, "on %s, and on both: %t", master.Name(), ev.choice1%3 == 0)
		for _, other := range s.masters {
			if other == master || ev.choice1%3 == 0 {
				s.loseCache(other)
			}
		}
	case "pillar-broken":
		s.changeSources(machine, ev.choice2%2 == 0, func() { s.isBroken[machine.name] = !s.isBroken[machine.name] })
	case "role":
		s.changeSources(machine, ev.choice2%2 == 0, func() {
			opposite := map[string]string{wantedRole: otherRole, otherRole: wantedRole}
			s.roles[machine.name] = opposite[s.roles[machine.name]]
		})
	case "targets":
		s.w.files.editTargets(ev)
	default:
		return false
	}
	return true
}

// stopMaster makes a master fail for the event's duration. Its failover minions move a little later.
func (s *fakeSalt) stopMaster(ev event, master *saltMaster, fault salttest.Fault) {
	if !master.isWorking() {
		return
	}
	s.w.history.recordFault(ev.kind, "%s for %s", master.Name(), ev.duration)
	endOutage := master.outages.begin()
	master.InjectFault(fault)
	s.w.wg.Go(func() {
		noticedAfter := min(ev.duration, 10*time.Second)
		s.w.sleepUnlessFaultsStop(noticedAfter)
		for _, name := range s.w.plan.machines {
			s.failOver(name, master)
		}
		s.w.sleepUnlessFaultsStop(ev.duration - noticedAfter)
		master.ClearFaults()
		endOutage()
		s.w.history.logf("%s of %s is over", ev.kind, master.Name())
	})
}

// failOver moves a minion to the other master, if it listens only to the given one.
func (s *fakeSalt) failOver(name string, from *saltMaster) {
	s.changeMinion(name, func(m *salttest.Minion) {
		for _, other := range s.masters {
			if other != from && other.isWorking() && slices.Equal(m.Masters, []string{from.Name()}) {
				m.FailOver(other.Name())
			}
		}
	})
}

func (s *fakeSalt) loseCache(master *saltMaster) {
	for _, name := range s.w.plan.machines {
		s.changeMinion(name, func(m *salttest.Minion) { m.LoseCache(master.Name()) })
	}
}

// changeSources changes what a machine's grains and pillar are made from. Then the minion either refreshes them, which
// ends its standby wrappers, or runs a highstate, which updates only the masters.
func (s *fakeSalt) changeSources(machine *machine, isHighstate bool, change func()) {
	s.changeMinion(machine.name, func(m *salttest.Minion) {
		change()
		s.w.history.recordFault("sources", "%s: %s, broken %t, highstate %t",
			machine.name, s.roles[machine.name], s.isBroken[machine.name], isHighstate)
		if !isHighstate {
			s.refresh(machine.name, m)
			return
		}
		for _, master := range s.masters {
			if slices.Contains(m.Masters, master.Name()) && !m.Down && master.isWorking() {
				m.CompilePillar(master.Name(), s.sourcesOf(machine.name, master.Name()))
			}
		}
	})
	if !isHighstate {
		machine.reportReload()
	}
}

package saltclient_test

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/saltclient"
	"github.com/syscollective/saltpeter/saltclient/salttest"
)

// The judge knows each machine's true role and every copy of it, but not how the leader decides. A copy is "db", "web",
// "broken" or "lost". The job wants the role db.

type judgedMachine struct {
	name, role, own string
	cached          [2]string // by master
	isDown, hasKey  bool
	inMaintenance   bool
	hasBeenRefused  bool
	calmRuns        int // since it or the masters last changed
}

func (m *judgedMachine) refresh() { m.own, m.cached = m.role, [2]string{m.role, m.role} }

func (m *judgedMachine) isCachedAs(role string) bool { return slices.Contains(m.cached[:], role) }

type judgedSite struct {
	*site
	rng        *rand.Rand
	job        *saltpeter.Job
	usesPillar bool
	machines   []*judgedMachine
	stopLeader context.CancelFunc
	history    []string
	isDead     [2]bool // by master, during the next match
}

// alwaysWanted is a machine that some of the targets select by its ID.
const alwaysWanted = "x0"

func TestJobsHaveTheRightMachines(t *testing.T) {
	seeds, err := strconv.ParseUint(cmp.Or(os.Getenv("TARGET_SEEDS"), "300"), 10, 64)
	if err != nil {
		t.Fatal(err)
	}
	for seed := uint64(0); seed < seeds && !t.Failed(); seed++ {
		synctest.Test(t, func(t *testing.T) {
			s := newJudgedSite(t, seed)
			for range 12 {
				s.runAndJudge(s.disturb())
			}

			for _, m := range s.machines {
				m.isDown = false
				m.calmRuns = 0
				m.refresh()
			}
			s.runAndJudge(false)
			s.runAndJudge(false)
			for _, m := range s.machines {
				s.check(m, slices.Contains(s.members, m.name) == (m.hasKey && s.wants(m, m.role)), "after the recovery")
			}
		})
	}
}

func newJudgedSite(t *testing.T, seed uint64) *judgedSite {
	s := &judgedSite{site: &site{Fleet: salttest.NewFleet(), t: t}, rng: rand.New(rand.NewPCG(seed, 0))}
	s.OmitsUncached = s.rng.IntN(2) == 0
	s.masters = []saltclient.Master{s.NewMaster("0"), s.NewMaster("1")}
	targets := []string{"G@role:db", "I@role:db", "not G@role:web", "not I@role:web", "I@role:db or x*"}[s.rng.IntN(5)]
	s.usesPillar = strings.Contains(targets, "I@")
	s.job = compoundJob(targets)
	if s.rng.IntN(3) == 0 {
		s.DefineNodegroup("group", targets)
		s.job.TargetType = "nodegroup"
		s.job.Targets = []string{"group"}
	}
	s.history = []string{fmt.Sprint("seed ", seed, ": ", s.job.TargetType, " ", targets)}

	names := []string{"m0", "m1", "m2"}
	if strings.HasSuffix(targets, "x*") {
		names[2] = alwaysWanted
	}
	for _, name := range names {
		m := &judgedMachine{name: name, role: []string{"db", "web"}[s.rng.IntN(2)], hasKey: true}
		m.refresh()
		if s.rng.IntN(8) == 0 { // it has been off since the masters were set up
			m.isDown = true
			m.cached = [2]string{"lost", "lost"}
		}
		s.machines = append(s.machines, m)
	}
	s.stopLeader = func() {}
	s.electLeader()
	return s
}

func (s *judgedSite) electLeader() {
	s.stopLeader()
	s.replaceLeader()
	var ctx context.Context
	ctx, s.stopLeader = context.WithCancel(s.t.Context())
	go s.Run(ctx)
}

func (s *judgedSite) wants(m *judgedMachine, role string) bool {
	return role == "db" || m.name == alwaysWanted
}

// disturb makes a few random changes, and reports whether lookups fail.
func (s *judgedSite) disturb() (doLookupsFail bool) {
	for range s.rng.IntN(4) {
		m, master := s.machines[s.rng.IntN(len(s.machines))], s.rng.IntN(2)
		m.calmRuns = 0
		switch choice := s.rng.IntN(16); {
		case choice < 2:
			m.role = map[string]string{"db": "web", "web": "db"}[m.role]
			m.cached[master] = m.role // as after a highstate
		case choice < 4 && !m.isDown:
			m.refresh()
		case choice == 4:
			m.cached = [2]string{"web", "web"} // as after rendering another environment
		case choice == 5:
			m.cached[master] = "lost"
		case choice == 6:
			m.cached = [2]string{"lost", "lost"}
		case choice == 7 && s.usesPillar:
			m.cached[master] = "broken"
		case choice == 8 && s.usesPillar:
			m.own = "broken"
		case choice == 9:
			m.isDown = !m.isDown
		case choice == 10 && m != s.machines[0]: // a master without any key counts as down
			m.hasKey = !m.hasKey
		case choice == 11:
			m.inMaintenance = !m.inMaintenance
		case choice == 12:
			s.electLeader()
		case choice == 13:
			doLookupsFail = true
			failing := s.masters[master].(*salttest.FakeMaster)
			lookups := []string{"resolve", "standings"}
			failing.InjectFault(salttest.Fault{Ops: lookups[:1], Calls: 1 + s.rng.IntN(2)}) // these succeed
			failing.InjectFault(salttest.Fault{Ops: lookups[s.rng.IntN(2):], Err: saltclient.ErrUnreachable})
		case choice == 15: // the leader's host dies, and its master with it
			doLookupsFail = true
			s.isDead[master] = true
			s.electLeader()
			s.masters[master].(*salttest.FakeMaster).InjectFault(salttest.Fault{Err: saltclient.ErrUnreachable})
		case choice == 14 && s.membersBeforeEdit == nil: // the targets are reworded
			s.membersBeforeEdit = s.members
			s.members = nil
		}
	}
	return doLookupsFail
}

func (s *judgedSite) applyToFleet(m *judgedMachine) {
	dataOf := func(role string) salttest.Data {
		data := map[string]string{"role": role}
		if role == "broken" {
			data = map[string]string{"_errors": "failed to render"}
		}
		return salttest.Data{Grains: data, Pillar: data}
	}
	s.UpdateMinion(m.name, func(minion *salttest.Minion) {
		own := dataOf(m.own)
		minion.Grains, minion.Pillar, minion.Down, minion.NoKey = own.Grains, own.Pillar, m.isDown, !m.hasKey
		minion.CachedOn, minion.UncachedOn = map[string]salttest.Data{}, nil
		for master, role := range m.cached {
			minion.CachedOn[fmt.Sprint(master)] = dataOf(role)
			if role == "lost" {
				minion.UncachedOn = append(minion.UncachedOn, fmt.Sprint(master))
			}
		}
	})
}

// run does what the scheduler would. It returns the run's machines except the unmatched ones, and where it ran.
func (s *judgedSite) run() (machines []string, ran map[string]int, err error) {
	found, err := s.Resolve(s.t.Context(), *s.job, nil, false)
	for _, master := range s.masters {
		master.(*salttest.FakeMaster).ClearFaults()
	}
	launch := &saltpeter.Launch{ID: s.nextID(nil)}
	for _, f := range found {
		machines = append(machines, f.Machine)
		isSkipped := func(m *judgedMachine) bool { return m.name == f.Machine && m.inMaintenance }
		if f.Hold == "" && !slices.ContainsFunc(s.machines, isSkipped) {
			launch.Machines = append(launch.Machines, f.Machine)
		}
	}
	s.Publish(s.t.Context(), launch, s.job, time.Minute)
	for _, refusal := range s.Refused(s.t.Context(), launch.ID, launch.Machines) {
		machines = slices.DeleteFunc(machines,
			func(id string) bool { return refusal.Unmatched && id == refusal.Machine })
	}
	return machines, s.Executions(launch.ID), err
}

func (s *judgedSite) runAndJudge(doLookupsFail bool) {
	s.otherJobsMembers = nil
	for _, m := range s.machines {
		s.applyToFleet(m)
		if m.hasKey { // another job with the same targets has every machine
			s.otherJobsMembers = append(s.otherJobsMembers, m.name)
		}
		if m.hasKey && !m.isDown && s.rng.IntN(2) == 0 { // it has just run some other job
			s.WrapperConnected(0, m.name)
		}
		s.history = append(s.history, fmt.Sprintf("%+v", *m))
	}
	machines, ran, err := s.run()
	s.history = append(s.history, fmt.Sprint("  lookups fail: ", doLookupsFail, machines, ran, err))

	for _, m := range s.machines {
		if doLookupsFail {
			m.calmRuns = -1
		}
		if err == nil || !doLookupsFail {
			s.judge(m, slices.Contains(machines, m.name), ran[m.name] > 0)
		}
		m.calmRuns++
	}
	if err == nil {
		s.members, s.membersBeforeEdit = machines, nil
	}
	s.isDead = [2]bool{}
	time.Sleep(70 * time.Second)
}

func (s *judgedSite) judge(m *judgedMachine, isInRun, hasRun bool) {
	// After an edit, a cache that denies the role looks like the edit's purpose, unless the minion can object.
	canObject := m.own == "db" && !m.isDown
	wasMemberBeforeEdit := slices.Contains(s.membersBeforeEdit, m.name)
	wasMember := slices.Contains(s.members, m.name) || (wasMemberBeforeEdit && (canObject || !m.isCachedAs("web")))
	canRun := m.hasKey && !m.isDown && !m.inMaintenance
	isByID := m.name == alwaysWanted
	hasLookups, isCalm := m.calmRuns >= 0, m.calmRuns >= 1
	isMatched := (m.cached[0] == "db" && !s.isDead[0]) || (m.cached[1] == "db" && !s.isDead[1])
	isDisputed := m.isCachedAs("web") && !isMatched && !isByID

	if wasMember && m.hasKey && m.role == "db" && m.own != "web" {
		s.check(m, isInRun, "a member with its role has dropped out silently")
	}
	if (wasMember || isInRun) && canRun && m.own == "db" && !(isDisputed && s.usesPillar) {
		s.check(m, hasRun, "a healthy machine was skipped")
	}
	if !wasMember && !wasMemberBeforeEdit && m.isDown && !m.isCachedAs("db") && !isByID {
		s.check(m, !isInRun, "a silent minion has joined without data")
	}
	if hasLookups && m.hasKey && m.isDown && (isByID || m.isCachedAs("db")) {
		s.check(m, isInRun, "a machine that should run is down, and nobody is told")
	}
	if !s.wants(m, m.own) || (hasLookups && s.usesPillar && isDisputed && m.cached[0] == m.cached[1]) {
		s.check(m, !hasRun, "it ran against its own data, or the pillar of all masters")
	}
	if hasLookups && (!m.hasKey || (canRun && m.own == "web" && !isByID)) {
		s.check(m, !isInRun, "a machine that has left fails the run")
	}
	if isCalm && canRun && m.own == "db" && !isDisputed && !m.hasBeenRefused {
		s.check(m, hasRun, "a machine with the role has not joined")
	}
	// The leader can't notice a new role if the cache was filled and lost again between two runs.
	m.hasBeenRefused = (m.hasBeenRefused || m.own != "db") && !hasRun
}

func (s *judgedSite) check(m *judgedMachine, holds bool, fault string) {
	if !holds {
		s.t.Fatalf("%s: %s\n%s", m.name, fault, strings.Join(s.history, "\n"))
	}
}

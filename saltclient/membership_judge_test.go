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
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/model/targeting"
	"github.com/syscollective/saltpeter/saltclient"
	"github.com/syscollective/saltpeter/saltclient/salttest"
)

// This test simulates operators and faults on two masters and their minions. It never sets a copy of a role itself:
// the fake ages the copies as Salt does. After each run, it compares the run with those copies. A copy says "db",
// "web", "broken" or "lost", and the job wants the role db.

// alwaysWanted is a machine that some of the targets select by its ID.
const alwaysWanted = "x0"

var siteMasters = []string{"0", "1"}

type siteMachine struct {
	*salttest.Minion
	name string
	role string // in the grains file or the pillar's sources

	isPillarBroken bool // its sources don't render
	inMaintenance  bool
	wasUnreachable bool // a run has reported that since the machine was last up
	hasBeenRefused bool // its minion has said no, and it has not run since
	calmRuns       int  // since it or the masters last changed

	mastersAtLastRun []string
}

type simulatedSite struct {
	*site
	rng        *rand.Rand
	job        *model.Job
	usesPillar bool
	machines   []*siteMachine
	stopLeader context.CancelFunc
	history    []string

	usesFailover  bool   // minions use one master at a time, instead of both
	deadMaster    string // or ""
	doLookupsFail bool   // during the next match
}

// siteRun is what a run did.
type siteRun struct {
	machines []string // without the unmatched ones
	ran      map[string]int
	disputed []string
}

func TestJobsHaveTheRightMachines(t *testing.T) {
	seeds, err := strconv.ParseUint(cmp.Or(os.Getenv("TARGET_SEEDS"), "300"), 10, 64)
	if err != nil {
		t.Fatal(err)
	}
	for seed := range seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { newSimulatedSite(t, seed).simulate() })
		})
	}
}

func newSimulatedSite(t *testing.T, seed uint64) *simulatedSite {
	s := &simulatedSite{site: &site{Fleet: salttest.NewFleet(), t: t}, rng: rand.New(rand.NewPCG(seed, 0))}
	s.OmitsUncached = s.rng.IntN(2) == 0
	s.usesFailover = s.rng.IntN(2) == 0
	s.masters = []saltclient.Master{s.NewMaster("0"), s.NewMaster("1")}
	targets := []string{"G@role:db", "I@role:db", "not G@role:web", "not I@role:web", "I@role:db or x*"}[s.rng.IntN(5)]
	s.usesPillar = strings.Contains(targets, "I@")
	s.job = compoundJob(targets)
	if s.rng.IntN(3) == 0 {
		s.DefineNodegroup("group", targets)
		s.job.TargetType = "nodegroup"
		s.job.Targets = []string{"group"}
	}
	s.note("%s %s, failover: %t", s.job.TargetType, targets, s.usesFailover)

	names := []string{"m0", "m1", "m2"}
	if strings.HasSuffix(targets, "x*") {
		names[2] = alwaysWanted
	}
	for _, name := range names {
		s.addMachine(name)
	}
	s.stopLeader = func() {}
	s.electLeader()
	return s
}

func (s *simulatedSite) addMachine(name string) {
	m := &siteMachine{name: name, role: []string{"db", "web"}[s.rng.IntN(2)]}
	s.UpdateMinion(name, func(minion *salttest.Minion) {
		m.Minion = minion
		m.Sources = func(string) salttest.Data { return m.sources() }
		m.Down = true
		m.UncachedOn = slices.Clone(siteMasters)
		if isDeadKey := s.rng.IntN(8) == 0; !isDeadKey {
			s.boot(m)
		}
	})
	s.machines = append(s.machines, m)
}

func (s *simulatedSite) simulate() {
	for range 12 {
		for range s.rng.IntN(4) {
			s.disturb()
		}
		s.runAndCheck()
	}

	s.reviveMaster()
	for _, m := range s.machines {
		m.isPillarBroken = false
		m.inMaintenance = false
		m.calmRuns = 0
		s.UpdateMinion(m.name, func(*salttest.Minion) {
			s.boot(m)
			for _, master := range siteMasters {
				m.CompilePillar(master, m.sources())
			}
		})
	}
	s.runAndCheck()
	s.runAndCheck()
	for _, m := range s.machines {
		isWanted := !m.NoKey && (m.role == "db" || m.name == alwaysWanted)
		s.check(m, slices.Contains(s.members, m.name) == isWanted, "it is wrong after the recovery")
	}
}

func (s *simulatedSite) note(format string, args ...any) {
	s.history = append(s.history, fmt.Sprintf(format, args...))
}

func (s *simulatedSite) electLeader() {
	s.stopLeader()
	s.replaceLeader()
	var ctx context.Context
	ctx, s.stopLeader = context.WithCancel(s.t.Context())
	go s.Run(ctx)
}

func (s *simulatedSite) fakeMaster(name string) *salttest.FakeMaster {
	return s.masters[slices.Index(siteMasters, name)].(*salttest.FakeMaster)
}

// sources returns the data that Salt would load now.
func (m *siteMachine) sources() salttest.Data {
	data := salttest.Data{Grains: map[string]string{"role": m.role}, Pillar: map[string]string{"role": m.role}}
	if m.isPillarBroken {
		data.Pillar = map[string]string{"_errors": "failed to render"}
	}
	return data
}

func (s *simulatedSite) livingMasters() []string {
	return slices.DeleteFunc(slices.Clone(siteMasters), func(name string) bool { return name == s.deadMaster })
}

// mastersOf returns the masters that the minion uses, or has used last if it is off.
func (s *simulatedSite) mastersOf(m *siteMachine) []string {
	if s.usesFailover {
		return m.Masters
	}
	return s.livingMasters()
}

func (s *simulatedSite) pick(names []string) string { return names[s.rng.IntN(len(names))] }

func (s *simulatedSite) boot(m *siteMachine) {
	m.Down = false
	m.wasUnreachable = false
	if s.usesFailover {
		m.Masters = []string{s.pick(s.livingMasters())}
	}
	s.refresh(m)
	if !s.usesFailover && s.deadMaster != "" { // it will load that pillar when it first connects
		delete(m.PillarFrom, s.deadMaster)
		m.Pillar = m.sources().Pillar
	}
}

func (s *simulatedSite) refresh(m *siteMachine) {
	for _, master := range s.mastersOf(m) {
		m.Refresh(master, m.sources())
	}
}

func (s *simulatedSite) killMaster(name string) {
	s.reviveMaster()
	s.deadMaster = name
	s.fakeMaster(name).InjectFault(salttest.Fault{Err: saltclient.ErrUnreachable})
	for _, m := range s.machines {
		if s.usesFailover && !m.Down {
			s.UpdateMinion(m.name, func(*salttest.Minion) { m.FailOver(s.livingMasters()[0]) })
		}
	}
}

func (s *simulatedSite) reviveMaster() {
	if s.deadMaster != "" {
		s.fakeMaster(s.deadMaster).ClearFaults()
		s.deadMaster = ""
		time.Sleep(15 * time.Second) // until its next health check
	}
}

// disturb makes one random change.
func (s *simulatedSite) disturb() {
	master := s.pick(siteMasters)
	switch choice := s.rng.IntN(20); {
	case choice == 0:
		s.note("new leader")
		s.electLeader()
	case choice == 1:
		s.note("master %s dies", master)
		s.killMaster(master)
	case choice == 2:
		s.note("master %s dies with the leader", master)
		s.killMaster(master)
		s.electLeader()
	case choice < 6:
		s.note("all masters are up")
		s.reviveMaster()
	case choice == 6 && s.deadMaster == "":
		s.note("lookups on %s fail", master)
		s.doLookupsFail = true
		lookups := []string{"resolve", "standings"}
		s.fakeMaster(master).InjectFault(salttest.Fault{Ops: lookups[:1], Calls: 1 + s.rng.IntN(2)}) // these succeed
		s.fakeMaster(master).InjectFault(salttest.Fault{Ops: lookups[s.rng.IntN(2):], Err: saltclient.ErrUnreachable})
	case choice == 7 && s.membersBeforeEdit == nil:
		s.note("the targets are reworded")
		s.membersBeforeEdit = s.members
		s.members = nil
	default:
		m := s.machines[s.rng.IntN(len(s.machines))]
		m.calmRuns = 0
		s.UpdateMinion(m.name, func(*salttest.Minion) { s.note("%s: %s", m.name, s.disturbMachine(m, master)) })
		return
	}
	for _, m := range s.machines {
		m.calmRuns = 0
	}
}

// disturbMachine makes one random change to a machine, and describes it.
func (s *simulatedSite) disturbMachine(m *siteMachine, master string) string {
	choice := s.rng.IntN(14)
	if choice < 4 {
		m.role = map[string]string{"db": "web", "web": "db"}[m.role]
	}
	canLoad := !m.Down && !m.NoKey
	switch {
	case (choice < 2 || choice == 4) && canLoad:
		s.refresh(m)
		return "refreshes as " + m.role
	case (choice == 2 || choice == 5) && canLoad:
		master = s.pick(s.mastersOf(m))
		m.CompilePillar(master, m.sources())
		return "a highstate as " + m.role + " through " + master
	case choice == 6 || choice == 7:
		m.LoseCache(master)
		return "its copy on " + master + " is lost"
	case choice == 8 && s.usesPillar:
		m.isPillarBroken = !m.isPillarBroken
		return fmt.Sprint("its pillar is broken: ", m.isPillarBroken)
	case (choice == 9 || choice == 10) && !m.Down:
		m.Down = true
		return "is switched off"
	case choice == 9 || choice == 10:
		s.boot(m)
		return "boots"
	case choice == 11 && m != s.machines[0]: // a master without any key counts as down
		m.NoKey = !m.NoKey
		return fmt.Sprint("its key is deleted: ", m.NoKey)
	case choice == 12:
		m.inMaintenance = !m.inMaintenance
		return fmt.Sprint("maintenance: ", m.inMaintenance)
	case choice == 13 && s.usesFailover && canLoad:
		m.FailOver(s.pick(s.livingMasters()))
		return "fails over to " + m.Masters[0]
	}
	return "its sources say " + m.role
}

// settle applies the rulings on some machines of a run, and returns the machines that don't get the launch.
func (s *simulatedSite) settle(run *siteRun, machines []string, cause targeting.Suspicion) (ended []string) {
	var mu sync.Mutex
	s.RuleOnSuspects(s.t.Context(), s.job, machines, cause, func(machine string, ruling targeting.Ruling) {
		mu.Lock()
		defer mu.Unlock()
		switch ruling.State {
		case model.Launched:
			return
		case model.Unmatched:
			run.machines = slices.DeleteFunc(run.machines, func(name string) bool { return name == machine })
		default:
			run.disputed = append(run.disputed, machine)
		}
		ended = append(ended, machine)
	})
	return ended
}

// run does what the scheduler would: it settles disputes, publishes, repeats that for silent machines, and then pings
// them.
func (s *simulatedSite) run() (siteRun, error) {
	ctx := s.t.Context()
	s.SearchForUnmatchedSuspects(ctx, s.job)
	found, err := s.Resolve(ctx, *s.job, nil, false)
	for _, master := range s.livingMasters() {
		s.fakeMaster(master).ClearFaults()
	}
	var run siteRun
	id := s.nextID(nil)
	var silent []string
	for _, f := range found {
		run.machines = append(run.machines, f.Machine)
		isSkipped := func(m *siteMachine) bool { return m.name == f.Machine && m.inMaintenance }
		if !slices.ContainsFunc(s.machines, isSkipped) {
			silent = append(silent, f.Machine)
		}
	}

	drop := func(ended []string) {
		silent = slices.DeleteFunc(silent, func(name string) bool { return slices.Contains(ended, name) })
	}
	drop(s.settle(&run, s.FindSuspects(s.job, silent), targeting.FoundByMatch))
	run.ran = make(map[string]int)
	s.OnExecute(func(minion string, _ *saltclient.Publication) saltclient.Return {
		run.ran[minion]++
		return saltclient.Return{Success: true}
	})

	for attempt, isFirst := 0, true; attempt < 6 && len(silent) > 0; attempt++ {
		s.Publish(ctx, &model.Launch{ID: id, Machines: silent, IsFirstAttempt: isFirst}, s.job, time.Minute)
		isFirst = false
		for _, refusal := range s.LaunchFailures(ctx, id, silent) {
			ended := []string{refusal.Machine}
			if refusal.Unmatched {
				ended = s.settle(&run, ended, targeting.Declined)
			}
			isFirst = isFirst || len(ended) == 0
			drop(ended)
		}
		for _, name := range silent {
			if run.ran[name] > 0 {
				s.WrapperConnected(id, name)
			}
		}
		silent = slices.DeleteFunc(silent, func(name string) bool { return run.ran[name] > 0 })
		time.Sleep(5 * time.Second)
	}
	if len(silent) > 0 {
		s.PingMachines(ctx, silent, func(string) {})
	}
	return run, err
}

func (s *simulatedSite) runAndCheck() {
	s.otherJobsMembers = nil
	for _, m := range s.machines {
		if !m.NoKey { // another job with the same targets has every machine
			s.otherJobsMembers = append(s.otherJobsMembers, m.name)
		}
		s.note("  %s: caches %s, own copies %s, masters %s, off: %t",
			m.name, s.cachedRoles(m, siteMasters), s.ownRoles(m), s.mastersOf(m), m.Down)
	}
	run, err := s.run()
	s.note("run: %+v, %v", run, err)

	doAllAnswer := s.deadMaster == "" && !s.doLookupsFail
	for _, m := range s.machines {
		if err == nil || doAllAnswer {
			s.checkMachine(m, run, doAllAnswer)
		}
		m.mastersAtLastRun = slices.Clone(m.Masters)
		m.calmRuns++
		if !doAllAnswer {
			m.calmRuns = 0
		}
		m.wasUnreachable = m.wasUnreachable || (m.Down && !m.inMaintenance && slices.Contains(run.machines, m.name))
		m.hasBeenRefused = (m.hasBeenRefused || !isAll(s.ownRoles(m), "db")) && run.ran[m.name] == 0
	}
	if len(run.machines) > 0 || err == nil {
		s.members, s.membersBeforeEdit = run.machines, nil
	}
	s.doLookupsFail = false
	time.Sleep(70 * time.Second)
}

func (s *simulatedSite) roleIn(data salttest.Data) string {
	if s.usesPillar {
		return cmp.Or(data.Pillar["role"], "broken")
	}
	return data.Grains["role"]
}

func (s *simulatedSite) cachedRoles(m *siteMachine, masters []string) (roles []string) {
	for _, master := range masters {
		role := "lost"
		if data, exists := m.CopyOn(master); exists {
			role = s.roleIn(data)
		}
		roles = append(roles, role)
	}
	return roles
}

func (s *simulatedSite) ownRoles(m *siteMachine) (roles []string) {
	for _, master := range s.mastersOf(m) {
		roles = append(roles, s.roleIn(m.CopyFor(master)))
	}
	return roles
}

func isAll(roles []string, want string) bool {
	return !slices.ContainsFunc(roles, func(role string) bool { return role != want })
}

func hasUnusable(roles []string) bool {
	return slices.Contains(roles, "lost") || slices.Contains(roles, "broken")
}

func (s *simulatedSite) checkMachine(m *siteMachine, run siteRun, doAllAnswer bool) {
	isInRun, hasRun := slices.Contains(run.machines, m.name), run.ran[m.name] > 0
	isMember := slices.Contains(s.members, m.name)
	wasInLastRun := isMember || slices.Contains(s.membersBeforeEdit, m.name)
	canRun := !m.NoKey && !m.Down && !m.inMaintenance
	if m.NoKey {
		s.check(m, !hasRun && !(isInRun && doAllAnswer), "it has no key")
		return
	}
	if m.name == alwaysWanted {
		s.check(m, !doAllAnswer || (isInRun && hasRun == canRun), "its ID matches")
		return
	}

	own, cached := s.ownRoles(m), s.cachedRoles(m, siteMasters)
	cachedOnItsMasters := s.cachedRoles(m, s.mastersOf(m))
	hasRole := isAll(own, "db")
	isRefused := slices.Contains(cached, "web") && !slices.Contains(cached, "db")

	// docs/salt.md: "A change counts once Salt has compiled it for that machine"
	if canRun && doAllAnswer && !m.isPillarBroken && slices.Contains(cachedOnItsMasters, m.role) {
		s.check(m, m.role == "db" || !hasRun, "it ran, although its sources have taken the role")
		s.check(m, m.role == "web" || isInRun, "its sources give it the role, and the run doesn't report it")
	}
	if slices.Contains(run.disputed, m.name) {
		isAgreed := isAll(slices.Concat(own, cachedOnItsMasters), m.role) && !m.Down
		s.check(m, !hasRun && !isAgreed, "it is disputed without a reason")
		return
	}

	// A machine that is off can't say which master it uses. The design lets it stay until a run has reported it, or
	// for good if the leader last saw it on a master without its data.
	isInDoubt := wasInLastRun && (hasUnusable(cachedOnItsMasters) || (m.Down && hasUnusable(cached)))
	if doAllAnswer && isRefused && !isInDoubt && !m.inMaintenance {
		s.check(m, !isInRun, "all usable data excludes it")
	}

	// A silent machine leaves if its own master has a wrong copy that looks healthy.
	isRefusedByItsMaster := m.Down && s.deadMaster == "" && isRefused && slices.Contains(cachedOnItsMasters, "web")
	// DESIGN.md: "A minion that is silent or slow counts as using the master through which it was last reached".
	hasMoved := !slices.Equal(m.Masters, m.mastersAtLastRun)
	mayHaveLeftWhileOff := doAllAnswer && isRefused && m.Down && (m.wasUnreachable || m.inMaintenance || hasMoved)
	if isMember && hasRole && m.role == "db" && !isRefusedByItsMaster && !mayHaveLeftWhileOff {
		s.check(m, isInRun, "it has its role, and has dropped out")
	}

	if !slices.Contains(own, "db") {
		s.check(m, !hasRun, "it ran against its own data")
	}
	if isInRun && canRun && hasRole {
		s.check(m, hasRun, "a healthy machine was skipped")
	}
	if canRun && isAll(own, "web") {
		s.check(m, !isInRun, "a machine that has left fails the run")
	}
	if !wasInLastRun && m.Down && !slices.Contains(cached, "db") && doAllAnswer {
		s.check(m, !isInRun, "a silent minion has joined without data")
	}
	if doAllAnswer && slices.Contains(cachedOnItsMasters, "db") && hasRole && m.role == "db" {
		s.check(m, isInRun, "a master expects it, and the run doesn't")
	}
	// The leader can't notice a new role if the cache was filled and lost again between two runs.
	isCompiled := !isRefused && !slices.Contains(cachedOnItsMasters, "web")
	if doAllAnswer && m.calmRuns > 0 && canRun && hasRole && isCompiled && !m.hasBeenRefused {
		s.check(m, hasRun, "a machine with the role has not joined")
	}
}

func (s *simulatedSite) check(m *siteMachine, holds bool, fault string) {
	if !holds {
		s.t.Fatalf("%s: %s\n%s", m.name, fault, strings.Join(s.history, "\n"))
	}
}

package fsm

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/syscollective/saltpeter/internal/model"
)

// This file adds planned starts and catch-up runs to the random simulation, and checks G1 and G2 for them.

// laterStartModel follows planned starts and catch-up runs through commands, answers and runs. It does not read the
// state's own bookkeeping of awaited machines.
type laterStartModel struct {
	planned map[string]*modelPlannedStart // by ID
	runs    map[string]*modelRun          // by ID; kept after retention deletes the run
	lastRun uint64
	// plannedRuns and catchUpGrants count how often the checks had something to check.
	plannedRuns, catchUpGrants int
}

type modelPlannedStart struct {
	at       int64
	canceled bool
}

// modelRun is a first attempt together with its retries.
type modelRun struct {
	scheduled   *modelRun       // the run that a catch-up run is for, or the run itself
	unreachable map[string]bool // machines that were unreachable in some attempt
	// grantedIn maps a machine to the run that started the command there, among a scheduled run and its catch-up runs.
	grantedIn map[string]*modelRun
	// unrequested holds the machines that the simulation added to a run on other machines, which no leader does.
	unrequested map[string]bool
}

func newLaterStartModel() *laterStartModel {
	return &laterStartModel{planned: make(map[string]*modelPlannedStart), runs: make(map[string]*modelRun)}
}

// check updates the model after the command c returned result, and fails the test if a guarantee is broken.
func (m *laterStartModel) check(t testingT, s *state, c Command, env Envelope, result any) {
	t.Helper()
	if _, ok := result.(Restored); ok { // the restored runs replace the known ones, and may reuse their IDs
		m.runs = make(map[string]*modelRun)
	}
	m.checkPlannedStarts(t, s, c, env, result)
	for _, r := range s.runs.all() {
		m.checkCatchUp(t, r, r.Num > m.lastRun)
	}
	m.lastRun = s.LastRun
}

func (m *laterStartModel) checkPlannedStarts(t testingT, s *state, c Command, env Envelope, result any) {
	t.Helper()
	switch c := c.(type) {
	case *StartRun:
		if _, isStored := s.planned.byID.Get(runIDOf(result)); isStored && m.planned[runIDOf(result)] == nil {
			m.planned[runIDOf(result)] = &modelPlannedStart{at: c.Request.At}
		}
	case *CancelPlannedStart:
		if p := m.planned[c.ID]; p != nil && result == (Done{}) {
			p.canceled = true
		}
	}
	for _, r := range s.runs.all() {
		if r.Num <= m.lastRun || r.PlannedMillis == 0 {
			continue
		}
		if p := m.planned[r.ID]; p == nil || p.canceled || env.Millis < p.at*1000 {
			t.Fatalf("run %s began at %d, but its planned start %+v was used, canceled or not due", r.ID, env.Millis, p)
		}
		delete(m.planned, r.ID)
		m.plannedRuns++
	}
	for id, p := range m.planned {
		stored, ok := s.planned.byID.Get(id)
		switch {
		case ok && !stored.isPending():
			p.canceled = true
		case !ok && p.canceled:
			delete(m.planned, id)
		case !ok || p.canceled:
			t.Fatalf("planned start %s vanished, or is pending after it ended: %+v", id, stored)
		}
	}
	for _, p := range s.planned.allPending() {
		if _, ok := s.jobs.Get(p.Request.Job); !ok || s.runs.findByID(p.ID) != nil {
			t.Fatalf("pending start %s has no job, or a run has its ID", p.ID)
		}
	}
}

func runIDOf(result any) string {
	started, _ := result.(RunStarted)
	return started.RunID
}

func (m *laterStartModel) checkCatchUp(t testingT, r *run, isNew bool) {
	t.Helper()
	if isNew {
		m.runs[r.ID] = m.modelForNewRun(t, r)
	}
	chain := m.runs[r.ID]
	if chain == nil {
		return
	}
	for i := range r.numTargets() {
		target := r.targetAt(i)
		machine := target.machine.Value()
		if target.State == model.Unreachable {
			chain.unreachable[machine] = true
		}
		if len(r.Machines) > 0 && !slices.Contains(r.Machines, machine) {
			chain.scheduled.unrequested[machine] = true
		}
		if target.GrantedMillis == 0 || chain.scheduled.unrequested[machine] {
			continue
		}
		switch other := chain.scheduled.grantedIn[machine]; {
		case other == nil:
			chain.scheduled.grantedIn[machine] = chain
			m.catchUpGrants += boolToInt(chain.scheduled != chain)
		case other != chain:
			t.Fatalf("%s started in %s, and in another run for the same scheduled time", machine, r.ID)
		}
	}
}

// modelForNewRun returns the model of a scheduled run, a catch-up run, or a retry of either. For other runs it returns
// nil.
func (m *laterStartModel) modelForNewRun(t testingT, r *run) *modelRun {
	t.Helper()
	chain := &modelRun{
		unreachable: map[string]bool{}, grantedIn: map[string]*modelRun{}, unrequested: map[string]bool{},
	}
	switch {
	case r.Cause == model.CauseRetry:
		return m.runs[r.Parent]
	case r.Tick != 0:
		chain.scheduled = chain
	case r.Cause == model.CauseCatchUp:
		chain.scheduled = m.runs[r.Parent]
		if chain.scheduled == nil ||
			slices.ContainsFunc(r.Machines, func(name string) bool { return !chain.scheduled.unreachable[name] }) {
			t.Fatalf("run %s catches up on %q, which were not all unreachable in %s", r.ID, r.Machines, r.Parent)
		}
	default:
		return nil
	}
	return chain
}

// laterStartStep plans, starts or cancels a planned start, or catches up on some machines.
func (sim *simulation) laterStartStep() {
	s := sim.primary.store.state
	if !s.rulesActive(CodeRules5) {
		return
	}
	job := pick(sim, "job", "a", "a", "a", "b", "c")
	id := pick(sim, "planned", append(s.planned.byID.Keys(), "a_1")...)
	switch sim.intn(8, "later") {
	case 0, 1:
		sim.apply(&StartRun{Request: model.StartRequest{
			Job: job, IdempotencyKey: fmt.Sprint("p", sim.intn(6, "key")),
			At:       sim.now/1000 + pick[int64](sim, "at", 1, 1, 5, 0),
			Machines: pick(sim, "on", nil, []string{"m1"}),
		}})
	case 2, 3:
		sim.now += pick[int64](sim, "time", 0, 1000)
		due, _ := sim.primary.store.View().DuePlannedStarts(sim.now, 2)
		sim.apply(&StartPlanned{IDs: append(due, id)})
	case 4:
		sim.apply(&CancelPlannedStart{ID: id})
	default:
		sim.apply(&CatchUp{Job: job, Machines: []string{"m0", "m1", "m2", "m3", "m4"}[sim.intn(3, "back"):]})
	}
}

// configureCatchUp activates a configuration with one job "a", which usually catches up.
func (sim *simulation) configureCatchUp() {
	j := testJob("a")
	j.CatchUp = pick(sim, "catch up", time.Hour, time.Hour, time.Hour, 0)
	j.Retry = pick(sim, "retry", model.Retry{Times: 3}, model.Retry{})
	j.MaxUnreachable = pick(sim, "unreachable", 0, model.FullShare)
	j.Batch.Size = pick(sim, "batch", 0, 0, 2)
	pick(sim, "overlap",
		func() {},
		func() { j.AllowOverlap = true },
		func() { j.OverlapScope = model.OverlapMachine },
		func() { j.OverlapAction = pick(sim, "queue", model.QueueWait, model.QueueReplace) },
	)()
	encoded := must(j.Encode())
	sim.configs++
	sim.apply(&PutDefinitions{Encoded: [][]byte{encoded}})
	sim.apply(&ApplyConfig{
		ID: fmt.Sprint("c", sim.configs), Last: true, Settings: []byte("{}"),
		Jobs: []model.JobDigest{{Name: j.Name, Digest: model.DigestOf(encoded)}},
	})
}

// claimNextTick advances the clock by a second, and claims that tick for job "a".
func (sim *simulation) claimNextTick() {
	sim.now += 1000
	if j, ok := sim.primary.store.state.jobs.Get("a"); ok {
		sim.apply(&ClaimRuns{Claims: []model.Claim{{Job: j.Name, Digest: j.Digest, Tick: sim.now / 1000}}})
	}
}

// catchUpAndRetry catches up on the machines that answer, and starts the retries that are due, in either order.
func (sim *simulation) catchUpAndRetry() {
	steps := []func(){
		func() {
			sim.primary.store.View().CatchUpCandidates(sim.now, func(job string, machines []string) {
				sim.apply(&CatchUp{Job: job, Machines: machines[sim.intn(len(machines), "still off"):]})
			})
		},
		func() {
			due, _ := sim.primary.store.View().DueRetries(sim.now, 3)
			sim.apply(&RetryRuns{Runs: due})
		},
	}
	for _, step := range rapid.Permutation(steps).Draw(sim.t, "order")[:1+sim.intn(2, "both")] {
		step()
	}
}

// driveRunToResults launches the next batch of one unfinished run, and ends its machines with random results.
func (sim *simulation) driveRunToResults() {
	num := pick(sim, "run", append(sim.primary.store.state.unfinished.Keys(), 999_999)...)
	current := func() *run {
		r, _ := sim.primary.store.state.runs.Get(num)
		return r
	}
	if r := current(); r != nil && r.State == model.RunClaimed {
		machines := r.Machines
		if len(machines) == 0 {
			machines = []string{"m1", "m2", "m3"}
		}
		if sim.intn(6, "launch fails") == 3 {
			sim.apply(&EndRun{Run: num, State: model.RunLaunchFailed})
		}
		sim.apply(&SetTargets{Run: num, ListID: "all", Last: true, Machines: machines})
	}
	if current() == nil {
		return
	}
	launched, _ := sim.apply(&LaunchBatch{Run: num, Batch: len(current().Batches)}).(BatchLaunched)
	if launched.Launch == nil {
		return
	}
	for i, target := range launched.Launch.Targets {
		if rapid.Bool().Draw(sim.t, "unreachable") {
			end := model.TargetEnd{Target: target, From: model.Launched, State: model.Unreachable}
			sim.apply(&EndTargets{Run: num, Ends: []model.TargetEnd{end}})
			continue
		}
		request := newGrantRequest(launched.Launch, i, 1)
		sim.apply(&StartTarget{Request: request})
		sim.apply(&Report{Reports: []model.Report{{
			Ref: request.Ref, Nonce: request.Nonce, Updates: []model.Update{resultUpdate(1, sim.intn(2, "code"))},
		}}})
	}
}

// The general simulation rarely finishes a run with unreachable machines and then catches up, so this one favors those
// steps.
func TestRandomLaterStarts(t *testing.T) {
	plannedRuns, catchUpGrants := 0, 0
	for series := 0; (plannedRuns == 0 || catchUpGrants == 0) && !t.Failed(); series++ {
		if series == 10 {
			t.Fatalf("%d planned runs and %d catch-up grants were checked, want both", plannedRuns, catchUpGrants)
		}

		rapid.Check(t, func(t *rapid.T) {
			sim := newSimulation(t)
			sim.apply(NewestRules())
			sim.configureCatchUp()

			for range rapid.IntRange(5, 15).Draw(t, "rounds") {
				pick(sim, "step", sim.claimNextTick, sim.laterStartStep, sim.catchUpAndRetry, sim.laterStartStep,
					sim.step, sim.configureCatchUp)()
				for range sim.intn(3, "results") {
					sim.driveRunToResults()
				}
				sim.catchUpAndRetry()
			}
			sim.finish()
			plannedRuns += sim.laterStarts.plannedRuns
			catchUpGrants += sim.laterStarts.catchUpGrants
		})
	}

	t.Logf("checked %d planned runs and %d grants of catch-up runs", plannedRuns, catchUpGrants)
}

// advanceOneRun takes a single step in one unfinished run, so that the steps of several runs interleave.
func (sim *simulation) advanceOneRun() {
	s := sim.primary.store.state
	if s.unfinished.Len() == 0 {
		sim.catchUpAndRetry()
		return
	}
	r, _ := s.runs.Get(pick(sim, "run", s.unfinished.Keys()...))
	if r.State == model.RunClaimed {
		sim.apply(pick[Command](sim, "resolve",
			&SetTargets{Run: r.Num, ListID: "all", Last: true, Launch: true, Machines: r.Machines},
			&EndRun{Run: r.Num, State: model.RunLaunchFailed}))
		return
	}

	var commands []Command
	for i := range r.numTargets() {
		commands = append(commands, nextCommandsForTarget(r, i)...)
	}
	sim.apply(pick(sim, "next", commands...))
}

// nextCommandsForTarget returns the commands that a leader or a wrapper could send next about target i of r.
func nextCommandsForTarget(r *run, i uint32) []Command {
	t := r.targetAt(i)
	ref := model.TargetRef{Run: r.Num, Target: i}
	nonce := model.Nonce{1}
	end := func(state model.TargetState) Command {
		return &EndTargets{Run: r.Num, Ends: []model.TargetEnd{{Target: i, From: t.State, State: state}}}
	}
	exit := func(code int) Command {
		report := model.Report{Ref: ref, Nonce: nonce, Updates: []model.Update{resultUpdate(1, code)}}
		return &Report{Reports: []model.Report{report}}
	}

	switch t.State {
	case model.Waiting:
		return []Command{&LaunchBatch{Run: r.Num, Batch: len(r.Batches)}}
	case model.Launched:
		wrapper := model.WrapperInfo{Launch: r.Batches[t.Batch].Launch, Machine: t.machine.Value()}
		grant := &StartTarget{Request: model.GrantRequest{Wrapper: wrapper, Ref: ref, Nonce: nonce}}
		return []Command{grant, end(model.NotStarted), end(model.Unreachable)}
	case model.Granted:
		return []Command{exit(0), exit(1), end(model.Lost)}
	default:
		return nil
	}
}

// All runs of this simulation belong to one scheduled time, at which every machine was unreachable.
func TestRandomCatchUpsAndRetriesStartEachMachineOnce(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		sim := newSimulation(t)
		sim.apply(NewestRules())
		sim.configureCatchUp()
		sim.claimNextTick()
		sim.apply(&SetTargets{
			Run: 1, ListID: "all", Last: true, Machines: []string{"m1", "m2"}, DownIndexes: []int{0, 1},
		})

		for range 40 {
			sim.now += pick[int64](sim, "time", 0, retryPostponementMillis)
			pick(sim, "step", sim.advanceOneRun, sim.catchUpAndRetry, sim.advanceOneRun)()
		}

		sim.finish()
	})
}

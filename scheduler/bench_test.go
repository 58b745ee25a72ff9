package scheduler

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
)

// newModelWithJobs returns a model with n jobs, each of which is modified by configure.
func newModelWithJobs(n int, configure func(*model.Job)) *stateModel {
	m := newModel(time.Now)
	m.quiet = true
	for i := range n {
		j := newTestJob(fmt.Sprintf("job-%05d", i))
		configure(j)
		m.putJob(j, 1_767_225_600)
	}
	return m
}

// BenchmarkPlan measures planning 10,000 jobs that are due in the same second. This is the delay between the tick and
// the proposal.
func BenchmarkPlan(b *testing.B) {
	m := newModelWithJobs(10_000, func(*model.Job) {})
	p := newTickPlanner()
	p.syncJobsFromView(modelView{m}, func(job string, err error) { b.Fatal(err) })
	now := timeAfterTick(1_767_225_600, 0)
	for b.Loop() {
		now = now.Add(time.Minute)
		if n := len(p.planDueClaims(now, true)); n != 10_000 {
			b.Fatalf("got %d claims, want 10000", n)
		}
	}
}

// BenchmarkPlanIdle measures one wakeup of a planner with 10,000 jobs, none of which is due.
func BenchmarkPlanIdle(b *testing.B) {
	m := newModelWithJobs(10_000, func(j *model.Job) { j.Schedule.Hour = "23" })
	p := newTickPlanner()
	p.syncJobsFromView(modelView{m}, func(job string, err error) { b.Fatal(err) })
	now := timeAfterTick(1_767_225_600, 0)
	for b.Loop() {
		if len(p.planDueClaims(now, true)) > 0 {
			b.Fatal("got claims, want none while idle")
		}
	}
}

// BenchmarkSync measures syncing 10,000 jobs of which one has changed. The result includes the model's overhead.
func BenchmarkSync(b *testing.B) {
	m := newModelWithJobs(10_000, func(*model.Job) {})
	p := newTickPlanner()
	onBadSchedule := func(job string, err error) { b.Fatal(err) }
	p.syncJobsFromView(modelView{m}, onBadSchedule)
	for b.Loop() {
		m.jobs["job-05000"].mark++
		p.syncJobsFromView(modelView{m}, onBadSchedule)
	}
}

// BenchmarkTakeover measures a new leader's first sync of 10,000 jobs with distinct schedules. The schedules are
// compiled only in the first iteration.
func BenchmarkTakeover(b *testing.B) {
	n := 0
	m := newModelWithJobs(10_000, func(j *model.Job) {
		j.Schedule.Sec = fmt.Sprint(n % 60)
		j.Schedule.Min = fmt.Sprint(n / 60 % 60)
		j.Schedule.Hour = fmt.Sprint(n / 3600)
		n++
	})
	for b.Loop() {
		newTickPlanner().syncJobsFromView(modelView{m}, func(job string, err error) { b.Fatal(err) })
	}
}

// BenchmarkMissed measures counting an hour of missed ticks for a job that is due every second.
func BenchmarkMissed(b *testing.B) {
	m := newModelWithJobs(1, func(j *model.Job) { j.Schedule.Sec = "*" })
	for b.Loop() {
		p := newTickPlanner()
		p.syncJobsFromView(modelView{m}, func(job string, err error) { b.Fatal(err) })
		if c := p.planDueClaims(timeAfterTick(1_767_225_600+3660, 0), true); c[0].Count != 3600 {
			b.Fatalf("got %d missed ticks, want 3600", c[0].Count)
		}
	}
}

// BenchmarkContact measures one heartbeat while 20,000 targets are watched.
func BenchmarkContact(b *testing.B) {
	tracker, refs := newTrackerWithTargets(20_000)
	clock := newActiveTimeClock()
	i := 0
	for b.Loop() {
		tracker.recordContact(refs[i%len(refs)], clock.now())
		i++
	}
}

// BenchmarkSweepIdle measures one sweep over 20,000 targets that send their heartbeats on time. Each target is
// evaluated once per minute.
func BenchmarkSweepIdle(b *testing.B) {
	tracker, refs := newTrackerWithTargets(20_000)
	m := newModel(time.Now)
	run := &modelRun{targets: make([]model.Target, len(refs))}
	for i := range run.targets {
		run.targets[i] = model.Target{Ref: refs[i], Machine: "m", State: model.Started}
	}
	m.runs[1] = run
	now := time.Duration(0)
	for b.Loop() {
		now += silenceSweepInterval
		for i := range len(refs) / 20 { // each target sends a heartbeat every 5 s
			tracker.recordContact(refs[(i*20+int(now/silenceSweepInterval))%len(refs)], now)
		}
		if result := tracker.checkDueTargets(modelView{m}, now); len(result.ends) > 0 {
			b.Fatal("an idle sweep ended a target")
		}
	}
}

// BenchmarkStillRunning measures handling the response that 10,000 machines are still running a command without a
// wrapper. Such a response arrives every 15 s.
func BenchmarkStillRunning(b *testing.B) {
	tracker, refs := newTrackerWithTargets(10_000)
	direct := &wrapperlessLaunch{
		leader: &leaderTermState{clock: newActiveTimeClock(), silence: tracker},
		launch: &model.Launch{Run: 1, Machines: machineNames(len(refs))},
	}
	unfinished := make([]model.Target, len(refs))
	for i, ref := range refs {
		direct.launch.Targets = append(direct.launch.Targets, ref.Target)
		unfinished[i] = model.Target{Ref: ref, Machine: direct.launch.Machines[i], State: model.Granted}
	}
	for b.Loop() {
		direct.recordMachinesAlive(direct.launch.Machines)
		if n := len(direct.reportsForNewlyStarted(unfinished, direct.launch.Machines)); n != len(refs) {
			b.Fatalf("%d targets reported as started, want all", n)
		}
	}
}

func newTrackerWithTargets(n int) (*silenceTracker, []model.TargetRef) {
	tracker := newSilenceTracker()
	targets, refs := make([]uint32, n), make([]model.TargetRef, n)
	for i := range targets {
		targets[i], refs[i] = uint32(i), model.TargetRef{Run: 1, Target: uint32(i)}
	}
	batch := &watchedLaunchBatch{launch: 1}
	tracker.watchTargets(batch, 1, targets, machineNames(n), 0)
	return tracker, refs
}

// BenchmarkStep measures the controller step that follows each update in a run with 10,000 machines.
func BenchmarkStep(b *testing.B) {
	r, _ := newGrantedRunDriver(b, 10_000)
	for b.Loop() {
		if next, err := r.performNextStep(b.Context()); next != stepIdle || err != nil {
			b.Fatal(next, err)
		}
	}
}

// newGrantedRunDriver returns the controller of a run with n granted targets, and a counter of its target lookups.
func newGrantedRunDriver(t testing.TB, n int) (r *runController, lookups *int) {
	m := newModel(time.Now)
	m.quiet = true
	m.term = 1
	lookups = new(int)
	m.putJob(newTestJob("j"), time.Now().Unix())
	num := m.createRun(m.jobs["j"], 0, "manual")
	state := memoryState{m, 1}
	found := make([]model.ResolvedMachine, n)
	for i, name := range machineNames(n) {
		found[i] = model.ResolvedMachine{Machine: name, Up: true}
	}
	if err := state.SetTargets(t.Context(), num, found); err != nil {
		t.Fatal(err)
	}
	if _, err := state.LaunchBatch(t.Context(), num, 0); err != nil {
		t.Fatal(err)
	}
	m.setTargetState(num, "*", model.Granted)
	s := New(Options{State: func(uint64) ReplicatedState { return countingState{state, lookups} }})
	return newRunController(newLeaderTermState(s, 1), num), lookups
}

type countingState struct {
	memoryState
	lookups *int
}

func (r countingState) View() View { return countingView{modelView{r.model}, r.lookups} }

type countingView struct {
	modelView
	lookups *int
}

func (v countingView) Target(ref model.TargetRef) (model.Target, bool) {
	*v.lookups++
	return v.modelView.Target(ref)
}

// BenchmarkDrive measures driving 10,000 single-machine runs against the model, from their claims until they finish.
func BenchmarkDrive(b *testing.B) {
	for b.Loop() {
		driveTenThousandRuns(b)
	}
}

func driveTenThousandRuns(b *testing.B) {
	m := newModelWithJobs(10_000, func(j *model.Job) { j.Schedule.Year = "2026" })
	start := time.Now()
	m.wall = func() time.Time { return timeAfterTick(1_767_225_660, 0).Add(time.Since(start)) }
	m.term = 1
	launcher := &fakeLauncher{model: m, machines: []string{"a"}}
	var finished atomic.Int64
	s := New(Options{
		State:     func(term uint64) ReplicatedState { return memoryState{m, term} },
		Launcher:  func(*model.Settings) Launcher { return launcher },
		Clocks:    singleNodeClocks{},
		WallClock: m.wall,
	})
	m.onChange = s.NotifyStateChanged
	ctx, cancel := context.WithCancel(b.Context())
	defer cancel()
	launcher.onPublish = func(l *model.Launch) {
		s.WrapperConnected(model.WrapperInfo{Launch: l.ID, Machine: "a"})
		for _, state := range []model.TargetState{model.Granted, model.Started, model.OK} {
			m.setTargetState(l.Run, "a", state)
		}
		if finished.Add(1) == 10_000 {
			cancel()
		}
	}
	if err := s.Lead(ctx, 1); err != nil {
		b.Fatal(err)
	}
}

type singleNodeClocks struct{}

func (singleNodeClocks) OffsetFromMajority(context.Context) (time.Duration, bool, error) {
	return 0, true, nil
}

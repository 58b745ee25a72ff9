package scheduler

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/syscollective/saltpeter"
)

// jobsOf gives a model with n jobs.
func jobsOf(n int, change func(*saltpeter.Job)) *model {
	m := newModel(time.Now)
	m.quiet = true
	for i := range n {
		j := testJob(fmt.Sprintf("job-%05d", i))
		change(j)
		m.put(j, 1_767_225_600)
	}
	return m
}

// BenchmarkPlan plans 10,000 jobs that are due in one second: the time between the tick and the proposal.
func BenchmarkPlan(b *testing.B) {
	m := jobsOf(10_000, func(*saltpeter.Job) {})
	p := newPlanner()
	p.sync(view{m}, func(job string, err error) { b.Fatal(err) })
	now := at(1_767_225_600, 0)
	for b.Loop() {
		now = now.Add(time.Minute)
		if n := len(p.due(now, true)); n != 10_000 {
			b.Fatalf("%d claims", n)
		}
	}
}

// BenchmarkPlanIdle is one wake of a planner with 10,000 jobs none of which is due.
func BenchmarkPlanIdle(b *testing.B) {
	m := jobsOf(10_000, func(j *saltpeter.Job) { j.Schedule.Hour = "23" })
	p := newPlanner()
	p.sync(view{m}, func(job string, err error) { b.Fatal(err) })
	now := at(1_767_225_600, 0)
	for b.Loop() {
		if len(p.due(now, true)) > 0 {
			b.Fatal("something is due")
		}
	}
}

// BenchmarkSync looks at 10,000 jobs of which one changed; the model's own share is in it.
func BenchmarkSync(b *testing.B) {
	m := jobsOf(10_000, func(*saltpeter.Job) {})
	p := newPlanner()
	bad := func(job string, err error) { b.Fatal(err) }
	p.sync(view{m}, bad)
	for b.Loop() {
		m.jobs["job-05000"].mark++
		p.sync(view{m}, bad)
	}
}

// BenchmarkTakeover is the first look at 10,000 jobs with schedules of their own, which are compiled in the first round alone.
func BenchmarkTakeover(b *testing.B) {
	n := 0
	m := jobsOf(10_000, func(j *saltpeter.Job) {
		j.Schedule.Sec, j.Schedule.Min, j.Schedule.Hour = fmt.Sprint(n%60), fmt.Sprint(n/60%60), fmt.Sprint(n/3600)
		n++
	})
	for b.Loop() {
		newPlanner().sync(view{m}, func(job string, err error) { b.Fatal(err) })
	}
}

// BenchmarkMissed counts an hour of missed ticks of a job that is due each second.
func BenchmarkMissed(b *testing.B) {
	m := jobsOf(1, func(j *saltpeter.Job) { j.Schedule.Sec = "*" })
	for b.Loop() {
		p := newPlanner()
		p.sync(view{m}, func(job string, err error) { b.Fatal(err) })
		if c := p.due(at(1_767_225_600+3660, 0), true); c[0].Count != 3600 {
			b.Fatalf("%d missed", c[0].Count)
		}
	}
}

// BenchmarkContact is one heartbeat among 20,000 watched targets.
func BenchmarkContact(b *testing.B) {
	t, refs := tableOf(20_000)
	c := newRunningClock()
	i := 0
	for b.Loop() {
		t.contact(refs[i%len(refs)], c.now())
		i++
	}
}

// BenchmarkSweepIdle is one beat over 20,000 watched targets that report in time: a minute's beats look at each once.
func BenchmarkSweepIdle(b *testing.B) {
	t, refs := tableOf(20_000)
	m := newModel(time.Now)
	run := &modelRun{targets: make([]saltpeter.Target, len(refs))}
	for i := range run.targets {
		run.targets[i] = saltpeter.Target{Ref: refs[i], Machine: "m", State: saltpeter.Started}
	}
	m.runs[1] = run
	now := time.Duration(0)
	for b.Loop() {
		now += beatEvery
		for i := range len(refs) / 20 { // every 5 s
			t.contact(refs[(i*20+int(now/beatEvery))%len(refs)], now)
		}
		if f := t.sweep(view{m}, now); len(f.ends) > 0 {
			b.Fatal("somebody was lost")
		}
	}
}

// BenchmarkStillRunning takes the answer of 10,000 machines that they run a command that Salt alone runs: one comes every 15 s.
func BenchmarkStillRunning(b *testing.B) {
	t, refs := tableOf(10_000)
	e := &directRun{l: &leadership{clock: newRunningClock(), silence: t}, launch: &saltpeter.Launch{Run: 1, Machines: names(len(refs))}}
	open := make([]saltpeter.Target, len(refs))
	for i, ref := range refs {
		e.launch.Targets = append(e.launch.Targets, ref.Target)
		open[i] = saltpeter.Target{Ref: ref, Machine: e.launch.Machines[i], State: saltpeter.Granted}
	}
	for b.Loop() {
		e.contact(e.launch.Machines)
		if n := len(e.started(open, e.launch.Machines)); n != len(refs) {
			b.Fatalf("%d are told as started", n)
		}
	}
}

func tableOf(n int) (*silence, []saltpeter.TargetRef) {
	t := newSilence()
	targets, refs := make([]uint32, n), make([]saltpeter.TargetRef, n)
	for i := range targets {
		targets[i], refs[i] = uint32(i), saltpeter.TargetRef{Run: 1, Target: uint32(i)}
	}
	b := &batch{launch: 1}
	t.watch(b, 1, targets, names(n), 0)
	return t, refs
}

// BenchmarkStep is what the driver does whenever one of the 10,000 machines of a run said something.
func BenchmarkStep(b *testing.B) {
	r, _ := stepping(b, 10_000)
	for b.Loop() {
		if next, err := r.step(b.Context()); next != idle || err != nil {
			b.Fatal(next, err)
		}
	}
}

// stepping gives the driver of a run that was granted on n machines, and counts how often it looks one of them up.
func stepping(t testing.TB, n int) (r *runDriver, looks *int) {
	m := newModel(time.Now)
	m.quiet, m.term, looks = true, 1, new(int)
	m.put(testJob("j"), time.Now().Unix())
	num := m.begin(m.jobs["j"], 0, "manual")
	rec := memoryState{m, 1}
	found := make([]saltpeter.Resolved, n)
	for i, name := range names(n) {
		found[i] = saltpeter.Resolved{Machine: name, Up: true}
	}
	if err := rec.SetTargets(t.Context(), num, found); err != nil {
		t.Fatal(err)
	}
	if _, err := rec.LaunchBatch(t.Context(), num, 0); err != nil {
		t.Fatal(err)
	}
	m.set(num, "*", saltpeter.Granted)
	s := New(Options{State: func(uint64) ReplicatedState { return countingRecord{rec, looks} }})
	return newRunDriver(newLeadership(s, 1), num), looks
}

type countingRecord struct {
	memoryState
	looks *int
}

func (r countingRecord) View() View { return countingView{view{r.m}, r.looks} }

type countingView struct {
	view
	looks *int
}

func (v countingView) Target(ref saltpeter.TargetRef) (saltpeter.Target, bool) {
	*v.looks++
	return v.view.Target(ref)
}

// BenchmarkDrive is 10,000 runs of one machine each, from the claim of one tick to their end, against the model.
func BenchmarkDrive(b *testing.B) {
	for b.Loop() {
		drive10000(b)
	}
}

func drive10000(b *testing.B) {
	m := jobsOf(10_000, func(j *saltpeter.Job) { j.Schedule.Year = "2026" })
	start := time.Now()
	m.wall = func() time.Time { return at(1_767_225_660, 0).Add(time.Since(start)) }
	m.term = 1
	f := &launcher{m: m, machines: []string{"a"}}
	var finished atomic.Int64
	s := New(Options{
		State: func(term uint64) ReplicatedState { return memoryState{m, term} }, Launcher: func(*saltpeter.Settings) Launcher { return f },
		Clocks: alone{}, Wall: m.wall,
	})
	m.told = s.Changed
	ctx, cancel := context.WithCancel(b.Context())
	defer cancel()
	f.started = func(l *saltpeter.Launch) {
		s.Came(saltpeter.WrapperInfo{Launch: l.ID, Machine: "a"})
		for _, state := range []saltpeter.TargetState{saltpeter.Granted, saltpeter.Started, saltpeter.OK} {
			m.set(l.Run, "a", state)
		}
		if finished.Add(1) == 10_000 {
			cancel()
		}
	}
	if err := s.Lead(ctx, 1); err != nil {
		b.Fatal(err)
	}
}

type alone struct{}

func (alone) Agreed(context.Context) (time.Duration, bool, error) { return 0, true, nil }

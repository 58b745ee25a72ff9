package scheduler

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/sys/sets"
)

// busyFleet has the wrappers of a leader that can grant 20 starts a second, and lacks CPU while it does.
type busyFleet struct {
	*harness
	hasStandbys bool
	cpu         chan struct{}
	wrappers    sync.WaitGroup
	newWrappers atomic.Int64

	mu                     sync.Mutex
	inFlight, mostInFlight int // wrappers whose launch or request the leader has to answer
	requests               int
	started                map[string][]string  // machines, by job
	idleSince              map[string]time.Time // by machine; a standby wrapper exits five minutes later
}

// runBusyFleet leads for a while.
func runBusyFleet(t *testing.T, machines int, hasStandbys bool, d time.Duration, jobs ...*model.Job) *busyFleet {
	f := &busyFleet{
		harness: newHarness(t), hasStandbys: hasStandbys, cpu: make(chan struct{}, 1), started: map[string][]string{},
		idleSince: map[string]time.Time{},
	}
	ctx, cancel := context.WithCancel(t.Context())
	f.sched.options.Standbys = busyStandbys{f, ctx.Done()}
	f.launcher.uncertain = true
	f.launcher.onPublish = func(launch *model.Launch) {
		f.newWrappers.Add(int64(len(launch.Machines)))
		f.startWrappers(ctx.Done(), launch)
	}
	f.launcher.machines = nil
	for i := range machines {
		f.launcher.machines = append(f.launcher.machines, fmt.Sprintf("m%03d", i))
	}
	f.restartIdleTimeouts(f.launcher.machines)
	for _, job := range jobs {
		f.model.putJob(job, time.Now().Unix())
	}

	f.lead()
	time.Sleep(d)
	f.depose()
	cancel()
	f.wrappers.Wait()
	return f
}

func newJobDueAt(name, seconds string) *model.Job {
	job := newTestJob(name)
	job.Schedule.Sec = seconds
	job.Schedule.Min = "0"
	return job
}

type busyStandbys struct {
	*busyFleet
	stopped <-chan struct{}
}

func (s busyStandbys) HasStandby(machine, _ string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.hasStandbys && !s.hasExitedLocked(machine)
}

func (busyStandbys) AwaitFirstReports(context.Context) {}

func (s busyStandbys) Renew(_ context.Context, _ string, machines []string) {
	s.restartIdleTimeouts(machines)
}

func (s busyStandbys) Deliver(_ context.Context, _ string, launch *model.Launch, _ model.LaunchedRun) []uint32 {
	s.restartIdleTimeouts(launch.Machines)
	s.count(len(launch.Targets), 0)
	s.startWrappers(s.stopped, launch)
	return nil
}

func (f *busyFleet) hasExitedLocked(machine string) bool {
	since, hasStarted := f.idleSince[machine]
	return hasStarted && time.Since(since) >= 5*time.Minute
}

func (f *busyFleet) restartIdleTimeouts(machines []string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, machine := range machines {
		if !f.hasExitedLocked(machine) {
			f.idleSince[machine] = time.Now()
		}
	}
}

func (f *busyFleet) count(inFlight, requests int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.inFlight += inFlight
	f.mostInFlight = max(f.mostInFlight, f.inFlight)
	f.requests += requests
}

func (f *busyFleet) startWrappers(stopped <-chan struct{}, launch *model.Launch) {
	for i, machine := range launch.Machines {
		f.wrappers.Go(func() {
			defer f.awaitTurn(model.TargetRef{Run: launch.Run, Target: launch.Targets[i]})()
			defer f.count(-1, 0)
			select {
			case f.cpu <- struct{}{}:
				defer func() { <-f.cpu }()
			case <-stopped:
				return
			}
			time.Sleep(50 * time.Millisecond)
			if l := f.sched.current.Load(); l != nil {
				l.queue.resize(time.Second)
				f.completeTarget(launch.Run, machine)
				f.started[launch.Job] = append(f.started[launch.Job], machine)
			}
		})
	}
}

func (f *busyFleet) awaitTurn(ref model.TargetRef) (done func()) {
	for delay := time.Duration(0); done == nil; {
		time.Sleep(delay)
		f.count(0, 1)
		f.sched.RecordContact(ref)
		done, delay = f.sched.AdmitGrantRequest(context.Background(), &model.GrantRequest{Ref: ref})
	}
	if !f.hasStandbys {
		f.count(1, 0)
	}
	return done
}

// The work takes longer than the start window.
func TestOverloadOnlyDelays(t *testing.T) {
	tests := []struct {
		name                     string
		hasStandbys              bool
		newWrappers, maxRequests int // for each command
	}{
		{"standby wrappers", true, 0, 1},
		{"wrappers that Salt starts", false, 1, 8},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var jobs []*model.Job
				for i := range 10 {
					jobs = append(jobs, newJobDueAt(fmt.Sprint("j", i), "1"))
				}

				f := runBusyFleet(t, 200, test.hasStandbys, 130*time.Second, jobs...)

				for _, job := range jobs {
					if got := len(f.started[job.Name]); got != 200 {
						t.Errorf("%s started %d of 200 commands", job.Name, got)
					}
				}
				if f.mostInFlight > 3*minWindowSize || f.requests > 2000*test.maxRequests {
					t.Errorf("%d requests, and %d in flight", f.requests, f.mostInFlight)
				}
				log := drainLogLines(f.harness, "ping", "end")
				if got := int(f.newWrappers.Load()); got != 2000*test.newWrappers || log != "" {
					t.Errorf("Salt started %d wrappers; pings and ends: %.500s", got, log)
				}
			})
		})
	}
}

// The last machines get their first launch after more than six minutes.
func TestQueuedMachinesKeepTheirWrappers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var jobs []*model.Job
		for i := range 20 {
			jobs = append(jobs, newJobDueAt(fmt.Sprint("j", i), "1"))
		}

		f := runBusyFleet(t, 400, true, 7*time.Minute, jobs...)

		if log := drainLogLines(f.harness, "publish"); log != "" || len(f.started["j0"]) != 400 {
			t.Errorf("j0 started %d of 400 commands; want no publish, got %.200q", len(f.started["j0"]), log)
		}
	})
}

// The machines are off, so only the handshakes of other wrappers limit the rate.
func TestQueuedHandshakesSlowSaltButNeverStopIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t)
		defer h.depose()
		var published sync.Map
		h.launcher.uncertain = true
		h.launcher.onPublish = func(launch *model.Launch) {
			for _, machine := range launch.Machines {
				published.Store(machine, true)
			}
		}
		for i := range 1000 {
			h.launcher.machines = append(h.launcher.machines, fmt.Sprint("m", i))
		}
		h.model.putJob(newJobDueAt("j", "1"), time.Now().Unix())

		h.lead()
		for range 110 {
			time.Sleep(100 * time.Millisecond)
			h.sched.HandshakesQueued()
		}

		count := 0
		for range published.Range {
			count++
		}
		if waiting := h.sched.Backlog()["j"].Machines; count < 150 || count > 200 || waiting < 800 {
			t.Errorf("Salt got %d machines in ten seconds, and the backlog has %d", count, waiting)
		}
	})
}

func TestLargeLaunchFailsInTimeWithoutSalt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t)
		defer h.depose()
		h.launcher.uncertain = true
		h.launcher.publishFault = "hang"
		for i := range 5000 {
			h.launcher.machines = append(h.launcher.machines, fmt.Sprint("m", i))
		}
		h.model.putJob(newJobDueAt("j", "1"), time.Now().Unix())

		h.lead()
		time.Sleep(150 * time.Second)

		for run := range (modelView{h.model}).UnfinishedRuns {
			t.Errorf("run %d has not ended: %v", run.Num, run.Counts)
		}
	})
}

// Only machine b confirms its grains, so the other standby wrappers are of no use.
func TestUnconfirmedMachinesGetTheirLaunchesFromSalt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, standbys := newStandbyHarness(t, map[string]bool{})
		defer h.depose()
		for i := range 20 {
			h.launcher.machines = append(h.launcher.machines, fmt.Sprint("m", i))
			standbys.connected[fmt.Sprint("m", i)] = true
		}
		h.targetByGrain()
		second := *h.model.jobs["j"].job
		second.Name = "k"
		h.model.putJob(&second, time.Now().Unix())

		h.lead()
		for range 9 {
			time.Sleep(10 * time.Second)
			h.sched.StandbyStarted("m0")
		}

		for run := range (modelView{h.model}).UnfinishedRuns {
			t.Errorf("run %d has not ended: %v", run.Num, run.Counts)
		}
	})
}

func TestJobsTakeTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		urgent := newJobDueAt("urgent", "10")
		urgent.StartWithin = 55 * time.Second

		f := runBusyFleet(t, 800, true, 50*time.Second, newJobDueAt("first", "1"), newJobDueAt("later", "10"), urgent)

		if later, urgent := len(f.started["later"]), len(f.started["urgent"]); later < 80 || urgent < 3*later {
			t.Errorf("the later job started %d commands, and the one with a deadline %d", later, urgent)
		}
	})
}

func TestNextRunBeginsWithMachinesThatMissedTheirTurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		job := newJobDueAt("j", "1,30")
		job.StartWithin = 5 * time.Second

		f := runBusyFleet(t, 800, true, time.Minute, job)

		started := f.started["j"]
		if len(started) < 200 || len(started) > 500 || len(sets.Of(started)) != len(started) {
			t.Errorf("two short runs started %d commands on %d machines", len(started), len(sets.Of(started)))
		}
		for run := range (modelView{f.model}).UnfinishedRuns {
			t.Errorf("run %d has not ended", run.Num)
		}
	})
}

func TestOverlappingRunsDoNotPileUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		job := newJobDueAt("j", "1-40")
		job.AllowOverlap = true

		f := runBusyFleet(t, 100, true, 65*time.Second, job)

		skips := strings.Count(drainLogLines(f.harness, "skip"), "overload")
		if started := len(f.started["j"]); started < 800 || started != 100*(40-skips) {
			t.Errorf("%d commands started, and %d of 40 starts were skipped", started, skips)
		}
	})
}

// slowLog commits the machines of 100 runs a second, on a leader that lacks CPU.
type slowLog struct {
	memoryState
	sched                *Scheduler
	cpu                  chan struct{}
	mu                   sync.Mutex
	waiting, mostWaiting int
}

func (l *slowLog) count(change int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.waiting += change
	l.mostWaiting = max(l.mostWaiting, l.waiting)
}

func (l *slowLog) SetTargetsAndLaunch(
	ctx context.Context, num uint64, machines []model.ResolvedMachine,
) (*model.Launch, error) {
	l.count(1)
	defer l.count(-1)
	l.cpu <- struct{}{}
	defer func() { <-l.cpu }()
	time.Sleep(10 * time.Millisecond)
	if leader := l.sched.current.Load(); leader != nil {
		leader.newRuns.resize(time.Second)
	}
	return l.memoryState.SetTargetsAndLaunch(ctx, num, machines)
}

func TestSmallRunsDoNotFillTheLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t)
		log := &slowLog{sched: h.sched, cpu: make(chan struct{}, 1)}
		h.sched.options.State = func(term uint64) ReplicatedState {
			log.memoryState = memoryState{h.model, term}
			return log
		}
		for i := range 400 {
			job := newJobDueAt(fmt.Sprint("j", i), "1-9")
			job.AllowOverlap = true
			h.model.putJob(job, time.Now().Unix())
		}

		h.lead()
		time.Sleep(10 * time.Second)
		warning := h.sched.Backlog().Warning()
		h.depose()

		if log.mostWaiting == 0 || log.mostWaiting > 2*minWindowSize {
			t.Errorf("%d runs waited for the log at once", log.mostWaiting)
		}
		if !strings.Contains(warning, "starts were skipped") {
			t.Errorf("warning = %q, want one about skipped starts", warning)
		}
	})
}

func TestWindowFollowsOnlyCPU(t *testing.T) {
	q := newLaunchQueue(newActiveTimeClock())
	sizeAfter := func(cpuWait time.Duration) int {
		for range 100 {
			q.resize(cpuWait)
		}
		return q.size
	}
	initial := q.size

	idle := sizeAfter(time.Second)
	q.update(func() { q.addLocked(&queueTicket{waiting: 10_000}) })
	q.answering = 1
	stalled := sizeAfter(0)
	q.answering = 0
	slowLink := sizeAfter(0)
	busy := sizeAfter(time.Second)

	if idle != initial || stalled != initial || slowLink != maxWindowSize || busy != minWindowSize {
		t.Errorf("sizes: idle %d, stalled %d, slow link %d, busy %d", idle, stalled, slowLink, busy)
	}
}

package scheduler

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
)

// splitFleet has two masters. Machines whose names begin with "b" are known only to the second one.
type splitFleet struct {
	*harness
	*fakeLauncher
	standbys *fakeStandbys

	areBothDown, isSecondDown atomic.Bool
	latency                   time.Duration // of a master that works
	started                   atomic.Int64  // commands that Salt has started
}

func newSplitFleet(t *testing.T, machines []string) *splitFleet {
	h, standbys := newStandbyHarness(t, map[string]bool{})
	f := &splitFleet{harness: h, fakeLauncher: h.launcher, standbys: standbys}
	f.machines = machines
	h.sched.options.Launcher = func(*model.Settings) Launcher { return f }
	f.changeJob(func(job *model.Job) { job.Schedule = newJobDueAt("j", "1").Schedule })
	return f
}

func (f *splitFleet) changeJob(change func(*model.Job)) {
	job := *f.harness.model.jobs["j"].job
	change(&job)
	f.harness.model.putJob(&job, time.Now().Unix())
}

// Publish waits five seconds for a master that is down, as package saltclient does.
func (f *splitFleet) Publish(ctx context.Context, launch *model.Launch, _ *model.Job, _ time.Duration) error {
	unreached := model.UnreachedError{}
	for _, machine := range launch.Machines {
		switch {
		case f.areBothDown.Load() || (f.isSecondDown.Load() && strings.HasPrefix(machine, "b")):
			unreached[machine] = "the master hangs"
		case !strings.HasSuffix(machine, "off"):
			f.started.Add(1)
			f.completeTarget(launch.Run, machine)
		}
	}

	delay := f.latency
	if len(unreached) > 0 {
		delay = 5 * time.Second
	}
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(delay):
	}
	switch len(unreached) {
	case 0:
		return nil
	case len(launch.Machines):
		return errors.New("the master hangs")
	default:
		return unreached
	}
}

// ConfirmMatch confirms all machines, until they are demoted.
func (f *splitFleet) ConfirmMatch(
	ctx context.Context, _ *model.Job, machines []string, onConfirmed func(string),
) error {
	if f.isDemoted.Load() {
		<-ctx.Done()
		return nil
	}
	for _, machine := range machines {
		onConfirmed(machine)
	}
	return nil
}

func (f *splitFleet) countUnfinishedRuns() (count int) {
	for range (modelView{f.harness.model}).UnfinishedRuns {
		count++
	}
	return count
}

func numberedNames(format string, count int) (names []string) {
	for i := range count {
		names = append(names, fmt.Sprintf(format, i))
	}
	return names
}

func TestDeadMasterFailsOnlyItsOwnMachines(t *testing.T) {
	first, second := numberedNames("c%04d", 1800), numberedNames("b%04d", 1800)
	var mixed []string
	for i := range first {
		mixed = append(mixed, first[i], second[i])
	}
	tests := []struct {
		name     string
		machines []string
	}{
		{"mixed", mixed},
		{"its machines come first", slices.Concat(second, first)},
		{"its machines come last", slices.Concat(first, second)},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newSplitFleet(t, test.machines)
				defer f.depose()
				f.sched.options.Standbys = nil
				f.isSecondDown.Store(true)

				f.lead()
				time.Sleep(8 * time.Minute)

				if got := f.started.Load(); got != 1800 || f.countUnfinishedRuns() > 0 {
					t.Errorf("%d of 1800 commands started, and %d runs have not ended", got, f.countUnfinishedRuns())
				}
			})
		})
	}
}

// Queued handshakes make the launch last longer than the start window.
func TestShortSaltOutageLosesNoQueuedMachine(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newSplitFleet(t, numberedNames("c%04d", 2000))
		defer f.depose()
		f.sched.options.Standbys = nil

		f.lead()
		for tenths := range 2000 {
			f.areBothDown.Store(tenths >= 100 && tenths < 200)
			f.sched.HandshakesQueued()
			time.Sleep(100 * time.Millisecond)
		}

		if got := f.started.Load(); got != 2000 {
			t.Errorf("%d of 2000 commands started", got)
		}
	})
}

func TestWaitForSaltIsNoOverload(t *testing.T) {
	tests := []struct {
		name    string
		isDown  bool
		latency time.Duration
	}{
		{"the masters hang", true, 0},
		{"the masters are slow", false, 4 * time.Second},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newSplitFleet(t, append(numberedNames("c%03d-off", 800), "c"))
				defer f.depose()
				f.standbys.connected["c"] = true
				f.areBothDown.Store(test.isDown)
				f.latency = test.latency
				f.changeJob(func(job *model.Job) {
					job.AllowOverlap = true
					job.Schedule.Min = "*"
					job.Schedule.Sec = "*/10"
				})

				f.lead()
				time.Sleep(305 * time.Second)

				if got := strings.Count(drainLogLines(f.harness, "hand"), "to c"); got != 30 {
					t.Errorf("the connected machine got %d of 30 starts", got)
				}
				if got := f.countUnfinishedRuns(); got > 12 {
					t.Errorf("%d runs have piled up", got)
				}
			})
		})
	}
}

func TestWrapperThatConnectsDuringSaltOutageGetsItsLaunch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newSplitFleet(t, append(numberedNames("c%04d", 3000), "last"))
		defer f.depose()
		f.areBothDown.Store(true)
		f.lead()
		time.Sleep(10 * time.Second)

		f.standbys.mu.Lock()
		f.standbys.connected["last"] = true
		f.standbys.mu.Unlock()
		time.Sleep(3 * time.Minute)

		if got := drainLogLines(f.harness, "hand"); strings.Count(got, "to last") != 1 {
			t.Errorf("the standby wrapper got %q, want one launch", got)
		}
	})
}

// Minion c reloads its grains just before the run, and doesn't confirm them again. Its own master works.
func TestDeadMasterDoesNotSkipGrainCheckElsewhere(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newSplitFleet(t, append(numberedNames("b%03d", 300), "c"))
		defer f.depose()
		f.standbys.connected["c"] = true
		f.changeJob(func(job *model.Job) {
			job.TargetType = "grain"
			job.Schedule.Sec = "30"
		})
		f.lead()
		time.Sleep(29500 * time.Millisecond)

		f.isDemoted.Store(true)
		f.isSecondDown.Store(true)
		f.sched.StandbyStarted("c")
		time.Sleep(2 * time.Minute)

		if got := drainLogLines(f.harness, "hand"); got != "" || f.started.Load() != 1 {
			t.Errorf("Salt got %d launches, want 1; the standby wrapper got %q", f.started.Load(), got)
		}
	})
}

func TestNewLeaderWatchesRunningCommandsForRestarts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newSplitFleet(t, []string{"c-off", "d-off"})
		defer f.depose()
		f.lead()
		time.Sleep(2 * time.Second)
		f.harness.model.setTargetState(1, "c-off", model.Granted)
		f.harness.model.applyExternal(func() ([]uint64, bool) {
			target := &f.harness.model.runs[1].targets[0]
			target.HasGrantHolder = true
			target.BootID = "first"
			return nil, false
		})

		f.depose()
		f.lead()
		time.Sleep(45 * time.Second)

		if !f.sched.current.Load().reboots.isRebootSuspected(model.TargetRef{Run: 1}) {
			t.Error("the leader doesn't check whether the silent machine has restarted")
		}
	})
}

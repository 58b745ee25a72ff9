package scheduler

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
	"unicode/utf8"

	"github.com/syscollective/saltpeter/internal/model"
)

// No claim is made before its tick or much later, even if the wall clock runs slower or faster than the timers.
func TestClaimNeverBeforeTick(t *testing.T) {
	for _, rate := range []float64{0.93, 0.999, 1, 1.001, 1.07} {
		t.Run(fmt.Sprint(rate), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				h := newHarness(t)
				defer h.depose()
				start := time.Now()
				h.sched.options.WallClock = func() time.Time {
					return start.Add(time.Duration(float64(time.Since(start)) * rate))
				}
				h.model.wall = h.sched.options.WallClock
				h.noLauncher.Store(true)
				j := newTestJob("j")
				j.Schedule.Sec = "*"
				h.model.putJob(j, start.Unix())
				h.lead()
				time.Sleep(100500 * time.Millisecond)
				h.model.mu.Lock()
				defer h.model.mu.Unlock()
				want := int(100.5 * rate)
				if n := len(h.model.jobs["j"].skips); n != want {
					t.Errorf("%d claims, want %d", n, want)
				}
				for _, line := range h.model.log {
					if strings.Contains(line, "early") || strings.Contains(line, "missed") {
						t.Fatal(line)
					}
				}
			})
		})
	}
}

// A claim that is rejected as early is proposed again without a busy loop, and a pending configuration waits for it.
func TestEarlyClaimIsPlannedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t)
		defer h.depose()
		h.noLauncher.Store(true)

		// The commands' timestamps lag behind the scheduler's clock.
		h.model.wall = func() time.Time { return h.wall().Add(-300 * time.Millisecond) }
		h.model.putJob(newTestJob("j"), time.Now().Unix())
		h.lead()
		time.Sleep(60*time.Second + 100*time.Millisecond)
		h.applyConfig()
		time.Sleep(time.Second)
		var early, claimed, config int
		h.model.mu.Lock()
		defer h.model.mu.Unlock()
		for i, line := range h.model.log {
			switch {
			case strings.Contains(line, "early"):
				early++
			case strings.Contains(line, "skip"):
				claimed = i
			case strings.Contains(line, "config"):
				config = i
			}
		}
		if early == 0 || early > 40 || claimed == 0 || config < claimed {
			t.Errorf("%d early results, claim at line %d, config at line %d, want 1 to 40, claim first",
				early, claimed, config)
		}
	})
}

// A node that can't commit a claim must stop leading.
func TestClaimErrorEndsLeadership(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t)
		brokenErr := errors.New("store is broken")
		h.model.putJob(newTestJob("j"), time.Now().Unix())
		h.model.term = 3
		h.model.injectErr = func(command string) error { return brokenErr }
		err := h.sched.Lead(t.Context(), 3)
		if !errors.Is(err, brokenErr) || !strings.Contains(err.Error(), "lead term 3: claim 1 scheduled times") {
			t.Errorf("Lead = %v, want the wrapped claim error", err)
		}
		if status := h.sched.Status(); status.Leading {
			t.Errorf("status after the error = %+v, want not leading", status)
		}
		if err := h.sched.ApplyConfig(t.Context(), nil); !errors.Is(err, ErrNotLeading) {
			t.Errorf("Apply after the error = %v, want ErrNotLeading", err)
		}

		// These calls must be harmless while the node is not leading.
		h.sched.NotifyStateChanged([]uint64{1}, true)
		h.sched.RecordContact(model.TargetRef{Run: 1})
		h.sched.WrapperConnected(model.WrapperInfo{Launch: 1, Machine: "a"})
	})
}

// A run whose proposals are rejected is retried with backoff, while other runs continue.
func TestRejectedProposalsDoNotBlockOtherRuns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t)
		defer h.depose()
		h.model.putJob(newTestJob("j"), time.Now().Unix())
		rejections := 0
		h.model.injectErr = func(command string) error {
			if command == "targets" && rejections < 10 {
				rejections++
				return errors.New("refused")
			}
			return nil
		}
		h.lead()
		time.Sleep(121 * time.Second)
		h.model.mu.Lock()
		first, second := h.model.runs[1].State, h.model.runs[2].State
		h.model.mu.Unlock()
		if rejections < 8 || first != model.RunClaimed || (second == model.RunClaimed && rejections < 10) {
			t.Errorf("%d rejections, runs %s and %s, want at least 8 and only the first run blocked",
				rejections, first, second)
		}

		time.Sleep(120 * time.Second)
		h.model.mu.Lock()
		defer h.model.mu.Unlock()
		if h.model.runs[1].State == model.RunClaimed || h.model.runs[2].State == model.RunClaimed {
			t.Error("a run is still claimed after the rejections stopped")
		}
	})
}

// concurrencyCountingLauncher is a local launcher that records the peak number of concurrent Resolve calls.
type concurrencyCountingLauncher struct {
	*fakeLauncher
	current, peak atomic.Int32
}

func (c *concurrencyCountingLauncher) Resolve(
	ctx context.Context, job model.Job, subset []string, needUp bool,
) ([]model.ResolvedMachine, error) {
	if current := c.current.Add(1); current > c.peak.Load() {
		c.peak.Store(current)
	}
	defer c.current.Add(-1)
	time.Sleep(time.Millisecond)
	return c.fakeLauncher.Resolve(ctx, job, subset, needUp)
}

// Many runs that are due together must all get their targets, without using up all of this host's CPUs.
func TestResolveLimitsLocalConcurrency(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t)
		defer h.depose()
		counting := &concurrencyCountingLauncher{fakeLauncher: h.launcher}
		h.sched.options.Launcher = func(*model.Settings) Launcher { return counting }
		const jobs = 200
		for i := range jobs {
			h.model.putJob(newTestJob(fmt.Sprint("j", i)), time.Now().Unix())
		}
		h.lead()
		time.Sleep(61 * time.Second)
		h.model.mu.Lock()
		defer h.model.mu.Unlock()
		for num, run := range h.model.runs {
			if run.State == model.RunClaimed {
				t.Errorf("run %d has no targets", num)
			}
		}
		if peak := counting.peak.Load(); len(h.model.runs) != jobs || peak == 0 || peak > maxLocalResolves {
			t.Errorf("%d runs, %d concurrent resolves, want one run per job and 1 to maxLocalResolves",
				len(h.model.runs), peak)
		}
	})
}

// If a proposal is rejected because a restored backup lacks the run, the controller exits without logging an error.
func TestDriverIgnoresRunRemovedByRestore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t)
		defer h.depose()
		var log bytes.Buffer
		h.sched.options.Logger = slog.New(slog.NewTextHandler(&log, nil))
		h.model.putJob(newTestJob("j"), time.Now().Unix())
		removed := 0
		h.model.injectErr = func(command string) error {
			if command != "targets" || removed > 0 {
				return nil
			}
			removed++
			delete(h.model.runs, 1)
			h.model.order = nil
			return model.Errorf(model.CodeNotFound, "run number 1 is not in the replicated state")
		}
		h.lead()
		time.Sleep(121 * time.Second)

		// The unfinished run belongs to the second tick.
		if status := h.sched.Status(); removed != 1 || status.UnfinishedRuns != 1 {
			t.Errorf("removed %d runs, status = %+v, want 1 removed and 1 unfinished", removed, status)
		}
		if strings.Contains(log.String(), "failed to advance run") {
			t.Errorf("the removed run was logged as a failure: %s", log.String())
		}
	})
}

// A run whose definition is missing from the replicated state stays unfinished, and other runs still start.
func TestMissingDefinitionDoesNotBlockOtherRuns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t)
		defer h.depose()
		h.model.putJob(newTestJob("j"), time.Now().Unix())
		h.model.order, h.model.runs[1] = []uint64{1}, &modelRun{Num: 1, ID: "lost_1"}
		h.lead()
		time.Sleep(61 * time.Second)
		if status := h.sched.Status(); status.UnfinishedRuns != 2 || status.WatchedTargets != 2 {
			t.Errorf("status = %+v, want 2 unfinished and 2 watched", status)
		}
	})
}

// Apply returns when its context expires, and a rejected configuration does not end the leadership.
func TestApplyReturnsTimeoutAndRejection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t)
		defer h.depose()
		h.lead()
		synctest.Wait()
		gate := make(chan struct{})
		h.model.mu.Lock()
		h.model.gate = gate
		h.model.mu.Unlock()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if err := h.sched.ApplyConfig(ctx, nil); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("Apply = %v, want DeadlineExceeded", err)
		}

		close(gate)
		synctest.Wait()
		rejectedErr := errors.New("wrong")
		h.model.mu.Lock()
		h.model.injectErr = func(string) error { return rejectedErr }
		h.model.mu.Unlock()
		if err := h.sched.ApplyConfig(t.Context(), nil); !errors.Is(err, rejectedErr) {
			t.Errorf("Apply of a rejected configuration = %v, want the rejection", err)
		}
		if status := h.sched.Status(); !status.Leading {
			t.Error("a rejected configuration ended the leadership")
		}
	})
}

// A job that a new configuration adds is claimed in the very next second.
func TestApplyPlansNewJobImmediately(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t)
		defer h.depose()
		h.noLauncher.Store(true)

		// The job must be planned even without a change notification.
		h.model.onChange = func([]uint64, bool) {}
		h.lead()
		time.Sleep(1500 * time.Millisecond)
		err := h.sched.ApplyConfig(t.Context(), func() {
			j := newTestJob("new")
			j.Schedule.Sec = "*"
			h.model.putJob(j, h.wall().Unix())
		})
		time.Sleep(time.Second)
		h.model.mu.Lock()
		defer h.model.mu.Unlock()
		if n := len(h.model.jobs["new"].skips); err != nil || n != 1 {
			t.Errorf("got %d ticks, %v, want 1", n, err)
		}
	})
}

// A manual run uses all requested machines without pinging them first. A machine that the launcher returns twice
// becomes a single target.
func TestManualRunUsesRequestedMachines(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t)
		defer h.depose()
		h.launcher.machines, h.launcher.down["c"] = []string{"a", "b", "a", "c", "c"}, true
		j := newTestJob("j")
		j.NumberOfTargets = 1
		h.model.putJob(j, time.Now().Unix())
		h.lead()
		h.model.applyExternal(func() ([]uint64, bool) {
			num := h.model.createRun(h.model.jobs["j"], 0, "manual")
			h.model.runs[num].Machines = []string{"a", "c"}
			return []uint64{num}, false
		})
		synctest.Wait()
		h.model.mu.Lock()
		got := fmt.Sprint(h.model.runs[1].launches[0].Machines)
		h.model.mu.Unlock()
		if got != "[a c]" {
			t.Errorf("launched on %s, want [a c]", got)
		}

		h.model.applyExternal(func() ([]uint64, bool) {
			num := h.model.createRun(h.model.jobs["j"], 0, "manual")
			h.model.runs[num].Machines = []string{"x"}
			return []uint64{num}, false
		})
		synctest.Wait()
		r, _ := (modelView{h.model}).Run(2)
		if r.State != model.RunNoTargets || r.Text != `glob "*" matches none of the machines asked for: x` {
			t.Errorf("run is %s: %s, want RunNoTargets naming machine x", r.State, r.Text)
		}
	})
}

func TestNoMatchTextTruncatesLongList(t *testing.T) {
	job := newTestJob("j")
	job.TargetType, job.Targets = "list", machineNames(1000)
	text := noMachinesMatchedMessage(&model.Run{}, job)
	if len(text) > maxQuotedExpressionBytes+50 ||
		!strings.HasPrefix(text, `no machine matches list "m00000,m00001,`) || !strings.HasSuffix(text, `…"`) {
		t.Error(text)
	}
}

// A new leader publishes an inherited launch under the same ID, and only to the machines that have no wrapper.
func TestTakeoverPublishesSameLaunch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t)
		defer h.depose()
		var published []model.Launch
		h.launcher.onPublish = func(l *model.Launch) { published = append(published, *l) }
		h.model.putJob(newTestJob("j"), time.Now().Unix())
		h.lead()
		time.Sleep(61 * time.Second)
		for _, granted := range []string{"none", "a"} {
			h.depose()
			h.model.setTargetState(1, granted, model.Granted)
			h.lead()
			synctest.Wait()
		}
		got := ""
		for _, l := range published {
			got += fmt.Sprintf("%d %v %v %v; ", l.ID, l.Machines, l.Targets, l.AllMatched)
		}
		if want := "10 [a b] [0 1] true; 10 [a b] [0 1] false; 10 [b] [1] false; "; got != want {
			t.Errorf("published %s, want %s", got, want)
		}
	})
}

// Launches for one machine are published as its wrappers connect. The rest are published after half of the start
// window.
func TestPublishLimitsPendingLaunchesPerMachine(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t)
		defer h.depose()
		h.launcher.uncertain = true
		h.model.quiet = true
		h.launcher.machines = machineNames(1)
		var mu sync.Mutex
		sent := make(map[model.LaunchID]bool)
		connected := 0
		h.launcher.onPublish = func(l *model.Launch) {
			mu.Lock()
			defer mu.Unlock()
			sent[l.ID] = true
			if connected < maxPendingLaunchesPerMachine { // the wrappers of later launches never connect
				connected++
				time.AfterFunc(time.Second, func() {
					h.sched.WrapperConnected(model.WrapperInfo{Launch: l.ID, Machine: l.Machines[0]})
				})
			}
		}
		for i := range 10 * maxPendingLaunchesPerMachine {
			h.model.putJob(newTestJob(fmt.Sprint("j", i)), time.Now().Unix())
		}
		h.lead()
		due := time.Now().Truncate(time.Minute).Add(time.Minute)
		for _, c := range []struct {
			after time.Duration
			want  int
		}{
			{900 * time.Millisecond, maxPendingLaunchesPerMachine},
			{1900 * time.Millisecond, 2 * maxPendingLaunchesPerMachine},
			{5900 * time.Millisecond, 2 * maxPendingLaunchesPerMachine},
			{7 * time.Second, 3 * maxPendingLaunchesPerMachine},
			{29 * time.Second, 7 * maxPendingLaunchesPerMachine},
			{32 * time.Second, 10 * maxPendingLaunchesPerMachine},
		} {
			time.Sleep(time.Until(due.Add(c.after)))
			mu.Lock()
			if len(sent) != c.want {
				t.Errorf("%d launches published after %s, want %d", len(sent), c.after, c.want)
			}
			mu.Unlock()
		}
	})
}

// A launch is not sent to a busy machine again, either by name or through the job's target expression.
func TestRepublishSkipsBusyMachines(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t)
		defer h.depose()
		h.launcher.uncertain = true
		var published []string
		h.launcher.onPublish = func(l *model.Launch) {
			published = append(published, fmt.Sprint(l.Machines, l.AllMatched))
		}
		h.model.putJob(newTestJob("j"), time.Now().Unix())
		h.lead()
		time.Sleep(64 * time.Second)
		h.sched.WrapperConnected(model.WrapperInfo{Launch: 99, Machine: "a"})
		time.Sleep(12 * time.Second)
		synctest.Wait()
		if want := []string{"[a b] true", "[b] false", "[a b] true"}; !slices.Equal(published, want) {
			t.Errorf("published %q, want %q", published, want)
		}
	})
}

// If committing a launch took longer than maxLeadershipProofAge, the launch is not executed until it has been committed
// again.
func TestStaleLaunchIsNotExecuted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t)
		defer h.depose()
		j := newTestJob("j")
		j.UseWrapper = false
		h.model.putJob(j, time.Now().Unix())
		first := true
		h.model.injectErr = func(command string) error {
			if command == "launch" && first {
				first = false
				h.model.mu.Unlock()
				time.Sleep(3 * time.Second)
				h.model.mu.Lock()
			}
			return nil
		}
		h.lead()
		time.Sleep(70 * time.Second)
		log := strings.Join(h.model.drainLog(), "\n")
		if strings.Count(log, "execute 10 on a b") != 1 || strings.Contains(log, "+63.000s execute") {
			t.Error(log)
		}
	})
}

// A job that runs on only some of its matching machines does not always pick the same machines.
func TestTargetSubsetIsShuffled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t)
		defer h.depose()
		h.launcher.machines = machineNames(50)
		for name, number := range map[string]int{"some": 1, "all": 0} {
			j := newTestJob(name)
			j.Schedule.Sec, j.NumberOfTargets = "*", number
			h.model.putJob(j, time.Now().Unix())
		}
		h.lead()
		time.Sleep(20500 * time.Millisecond)
		firstMachines := map[string]map[string]bool{"some": {}, "all": {}}
		h.model.mu.Lock()
		defer h.model.mu.Unlock()
		for _, r := range h.model.runs {
			firstMachines[r.Job][r.targets[0].Machine] = true
		}
		if len(firstMachines["some"]) < 5 || len(firstMachines["all"]) != 1 {
			t.Errorf("distinct first machines: %d with a subset, %d without, want at least 5 and exactly 1",
				len(firstMachines["some"]), len(firstMachines["all"]))
		}
	})
}

// A step follows every update in a run, which may have 10,000 targets, so it must not look up each target again.
func TestStepDoesNotRescanTargets(t *testing.T) {
	r, lookups := newGrantedRunDriver(t, 10)
	for i := range 5 {
		if next, err := r.performNextStep(t.Context()); next != stepIdle || err != nil || *lookups > 10 {
			t.Fatalf("step %d = %d, %v with %d lookups, want stepIdle and at most 10 lookups", i, next, err, *lookups)
		}
	}
}

// A thousand runs that start at the same time all finish, and the scheduler keeps no state for them afterward.
func TestManyRunsFinishWithoutLeaks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t)
		defer h.depose()
		h.model.quiet = true
		h.launcher.machines = machineNames(3)
		for i := range 1000 {
			h.model.putJob(newTestJob(fmt.Sprint("j", i)), time.Now().Unix())
		}
		h.launcher.onPublish = func(l *model.Launch) {
			for i, name := range l.Machines[:2] { // the third wrapper never connects
				h.model.setTargetState(l.Run, name, model.Granted)
				h.sched.RecordContact(model.TargetRef{Run: l.Run, Target: l.Targets[i]})
				h.model.setTargetState(l.Run, name, model.Started)
				h.model.setTargetState(l.Run, name, model.OK)
			}
		}
		h.lead()
		time.Sleep(60*time.Second + time.Millisecond)
		for i := range 1000 { // pause the jobs so that each runs only once
			h.model.applyExternal(func() ([]uint64, bool) {
				h.model.jobs[fmt.Sprint("j", i)].paused = true
				return nil, true
			})
		}
		synctest.Wait()
		if status := h.sched.Status(); status.UnfinishedRuns != 1000 || status.WatchedTargets > 3000 ||
			status.WatchedTargets < 1000 {
			t.Errorf("initial status = %+v, want 1000 unfinished and 1000 to 3000 watched", status)
		}

		time.Sleep(61 * time.Second)
		if status := h.sched.Status(); status.UnfinishedRuns != 0 || status.WatchedTargets != 0 {
			t.Errorf("final status = %+v, want nothing unfinished or watched", status)
		}

		l := h.sched.current.Load()
		if len(l.silence.machines)+len(l.silence.byLaunch)+len(l.silence.heap.items) > 0 {
			t.Error("the silence tracker still holds state of finished runs")
		}

		h.model.mu.Lock()
		defer h.model.mu.Unlock()
		for num, r := range h.model.runs {
			if r.State != model.RunFailed || r.targets[2].State != model.NotStarted {
				t.Fatalf("run %d is %s with targets %+v, want failed with the third not started",
					num, r.State, r.targets)
			}
		}
	})
}

// An expression can name thousands of machines, and each master repeats it in its error. The run must still end.
func TestLongResolveErrorIsTruncated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t)
		defer h.depose()
		h.model.putJob(newTestJob("j"), time.Now().Unix())
		h.launcher.resolveFault = "Invalid compound target: " + strings.Repeat("web-ü.example.com, ", 20_000)
		h.lead()
		time.Sleep(3 * time.Minute)
		r, ok := modelView{h.model}.Run(1)
		if !ok || r.State != model.RunLaunchFailed || len(r.Text) > 2*maxLauncherErrorBytes ||
			!utf8.ValidString(r.Text) ||
			!strings.Contains(r.Text, "Invalid compound target: web-ü") {
			t.Errorf("run is %s: %.100q, want RunLaunchFailed with a truncated, valid UTF-8 error", r.State, r.Text)
		}
	})
}

// A machine that the launcher does not know is unreachable without the usual 20 seconds of waiting and pinging.
func TestUnknownMachinesAreUnreachableImmediately(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t)
		defer h.depose()
		h.launcher.machines = []string{"a", "stranger"}
		h.model.putJob(newTestJob("j"), time.Now().Unix())
		h.lead()
		time.Sleep(62 * time.Second) // the job is due after 60 s
		states := map[string]model.TargetState{}
		modelView{h.model}.TargetsOf(1, 0, func(t model.Target) bool { states[t.Machine] = t.State; return true })
		if states["a"] != model.Launched || states["stranger"] != model.Unreachable {
			t.Errorf("states after 2s = %v, want a launched and stranger unreachable", states)
		}
	})
}

// A machine that is killed between two attempts to send the command ends as soon as the next attempt is over.
func TestKillOfUnreachedMachineEndsItWhileOthersAreRetried(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t)
		defer h.depose()
		j := newTestJob("j")
		j.UseWrapper = false
		h.model.putJob(j, time.Now().Unix())
		h.launcher.publishFault = "unreached: no master works"
		h.lead()
		time.Sleep(61 * time.Second)
		h.model.kill(1, "a")
		time.Sleep(10 * time.Second)
		target, _ := (modelView{h.model}).Target(model.TargetRef{Run: 1})
		if log := strings.Join(h.model.drainLog(), "\n"); !target.State.Final() ||
			!strings.Contains(log, "killed before it was started") {
			t.Errorf("machine a is %s, want it killed before it was started:\n%s", target.State, log)
		}
	})
}

package scheduler

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/sys/sleep"
)

// fakeStandbys implements StandbyWrappers with simulated standby wrappers.
type fakeStandbys struct {
	harness *harness
	mu      sync.Mutex
	// connected has an entry for each machine with a standby wrapper. If the value is false, the wrapper receives
	// launches but never requests the grant.
	connected map[string]bool
}

func (f *fakeStandbys) HasStandby(machine, place string) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	_, ok := f.connected[machine]
	return ok && place == "here"
}

// start connects a new standby wrapper on the machine.
func (f *fakeStandbys) start(machine string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.harness.sched.StandbyStarted(machine)
	f.connected[machine] = true
}

func (f *fakeStandbys) disconnect(machine string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.connected, machine)
}

func (*fakeStandbys) AwaitFirstReports(context.Context) {}

func (*fakeStandbys) Renew(context.Context, string, []string) {}

func (f *fakeStandbys) Deliver(
	_ context.Context, _ string, launch *model.Launch, run model.LaunchedRun,
) (undelivered []uint32) {
	f.mu.Lock()
	defer f.mu.Unlock()
	var dispatched []string
	for i, name := range launch.Machines {
		responsive, ok := f.connected[name]
		if !ok {
			undelivered = append(undelivered, launch.Targets[i])
			continue
		}
		dispatched = append(dispatched, name)
		if responsive {
			ref := model.TargetRef{Run: run.Ref.Run, Target: launch.Targets[i]}
			go func() {
				f.harness.sched.WrapperConnected(model.WrapperInfo{Launch: launch.ID, Machine: name})
				f.harness.sched.RecordContact(ref)
				f.harness.completeTarget(run.Ref.Run, name)
			}()
		}
	}
	if len(dispatched) > 0 {
		f.harness.model.logf("hand %d to %s", launch.ID, strings.Join(dispatched, " "))
	}
	return undelivered
}

// completeTarget simulates the command starting and succeeding on machine.
func (h *harness) completeTarget(run uint64, machine string) {
	for _, state := range []model.TargetState{model.Granted, model.Started, model.OK} {
		h.model.setTargetState(run, machine, state)
	}
}

func (f *fakeLauncher) StandbyKey(*model.Job) string { return "here" }

func (f *fakeLauncher) ExpandedTargets(*model.Job) string {
	return fmt.Sprint(f.redefinitions.Load())
}

func (f *fakeLauncher) NeedsMatchConfirmation(job *model.Job) bool { return job.TargetType == "grain" }

// ConfirmMatch reports that only machine b has matching grains.
func (f *fakeLauncher) ConfirmMatch(
	ctx context.Context, job *model.Job, machines []string, onConfirmed func(string),
) error {
	if err := f.injectFault(ctx, &f.confirmFault); err != nil {
		return err
	}
	f.model.logf("judge %s for %s", strings.Join(machines, " "), job.Name)
	if f.isDemoted.Load() {
		<-ctx.Done() // a minion that doesn't match stays silent
	} else if slices.Contains(machines, "b") {
		onConfirmed("b")
	}
	return nil
}

func (f *fakeLauncher) StartStandby(ctx context.Context, job *model.Job, machines []string, _ time.Duration) error {
	f.model.logf("ring %s for %s", strings.Join(machines, " "), job.Name)
	err := f.injectFault(ctx, &f.publishFault)
	sleep.For(ctx, time.Duration(f.summonDelay.Load()))
	return err
}

// failCallsToMinions makes questions and publishes fail. Matches still work, because they only read a cache.
func (f *fakeLauncher) failCallsToMinions(fault string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.confirmFault, f.publishFault = fault, fault
}

// newStandbyHarness returns a harness with standby wrappers, and a job that runs on machines a and b every minute.
func newStandbyHarness(t *testing.T, connected map[string]bool) (*harness, *fakeStandbys) {
	h := newHarness(t)
	standbys := &fakeStandbys{harness: h, connected: connected}
	h.sched.options.Standbys = standbys
	h.launcher.uncertain = true
	h.launcher.onPublish = func(launch *model.Launch) {
		for _, name := range launch.Machines {
			h.sched.WrapperConnected(model.WrapperInfo{Launch: launch.ID, Machine: name})
			go h.completeTarget(launch.Run, name)
		}
	}
	j := newTestJob("j")
	j.UseWrapper = true
	h.model.putJob(j, time.Now().Unix())
	return h, standbys
}

// targetByGrain changes job j to target by grain, so that machines must confirm that they match.
func (h *harness) targetByGrain() {
	j := *h.model.jobs["j"].job
	j.TargetType = "grain"
	h.model.putJob(&j, time.Now().Unix())
}

// drainLogLines clears the model's log, and returns the timestamped lines whose message starts with one of the
// prefixes.
func drainLogLines(h *harness, prefixes ...string) string {
	var out []string
	for _, line := range h.model.drainLog() {
		timestamp, message, _ := strings.Cut(line, " ")
		if slices.ContainsFunc(prefixes, func(prefix string) bool { return strings.HasPrefix(message, prefix) }) {
			out = append(out, strings.TrimSuffix(strings.TrimSuffix(timestamp, "s"), ".000")+" "+message)
		}
	}
	// The two ways of sending a launch run concurrently.
	for i := 1; i < len(out); i++ {
		timestamp, _, isHand := strings.Cut(out[i], " hand ")
		if isHand && strings.HasPrefix(out[i-1], timestamp+" publish ") {
			out[i-1], out[i] = out[i], out[i-1]
		}
	}
	return strings.Join(out, "\n")
}

func TestLaunchIsDispatchedToStandbyWrappers(t *testing.T) {
	for name, c := range map[string]struct {
		connected map[string]bool
		want      string
	}{
		"both":        {map[string]bool{"a": true, "b": true}, "+60 hand 10 to a b"},
		"one":         {map[string]bool{"a": true}, "+45 ring b for j\n+60 hand 10 to a\n+60 publish 10 to b"},
		"nobody":      {nil, "+45 ring a b for j\n+60 publish 10 to a b"},
		"one is deaf": {map[string]bool{"a": true, "b": false}, "+60 hand 10 to a b\n+61 publish 10 to b"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				h, _ := newStandbyHarness(t, c.connected)
				defer h.depose()
				h.lead()
				time.Sleep(70 * time.Second)
				if got := drainLogLines(h, "ring", "hand", "publish"); got != c.want {
					t.Errorf("got\n%s\nwant\n%s", got, c.want)
				}
			})
		})
	}
}

func TestJobsWithTheSameTargetsPrefetchTheirOwnMembers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, _ := newStandbyHarness(t, map[string]bool{"a": true, "b": true, "c": true})
		defer h.depose()
		other := *h.model.jobs["j"].job
		other.Name = "k"
		h.model.putJob(&other, time.Now().Unix())
		h.launcher.members = map[string][]string{"k": {"c"}}
		h.lead()

		time.Sleep(55 * time.Second)
		h.launcher.mu.Lock()
		h.launcher.resolveFault = "hang"
		h.launcher.members["j"] = []string{"a"} // a change since the prefetch must not make the run wait
		h.launcher.mu.Unlock()
		time.Sleep(6 * time.Second)

		got := drainLogLines(h, "hand") + "\n"
		if !strings.Contains(got, "to a b\n") || !strings.Contains(got, "to a b c\n") {
			t.Errorf("got\n%swant one launch with c, and one without", got)
		}
	})
}

func TestJobsWithDifferentMembersShareOneConfirmation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, _ := newStandbyHarness(t, map[string]bool{"a": true, "b": true, "c": true})
		defer h.depose()
		h.targetByGrain()
		other := *h.model.jobs["j"].job
		other.Name = "k"
		h.model.putJob(&other, time.Now().Unix())
		h.launcher.members = map[string][]string{"k": {"c"}}
		h.launcher.isDemoted.Store(true) // so the question takes a while

		h.lead()
		time.Sleep(70 * time.Second)

		got := drainLogLines(h, "judge")
		for _, machine := range []string{" a ", " b ", " c "} {
			if strings.Count(got, machine) != 1 {
				t.Errorf("got\n%s\nwant one question for each machine", got)
			}
		}
	})
}

// A job is due ten seconds after the election, and the leader learns of a's waiting wrapper only after a second.
func TestNewLeaderPostponesWrappersUntilNodesHaveReportedTheirs(t *testing.T) {
	tests := []struct {
		name    string
		hadRuns bool
		want    string
	}{
		{"new cluster", false, "+110 ring a b for j"},
		{"after an election", true, "+113 ring b for j"},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				h, standbys := newStandbyHarness(t, map[string]bool{})
				defer h.depose()
				if test.hadRuns {
					h.lead()
				}
				time.Sleep(100 * time.Second)
				h.depose()
				time.Sleep(10 * time.Second)
				h.model.drainLog()

				h.lead()
				time.Sleep(time.Second)
				standbys.mu.Lock()
				standbys.connected["a"] = true
				standbys.mu.Unlock()
				time.Sleep(20 * time.Second)

				if got := drainLogLines(h, "ring"); got != test.want {
					t.Errorf("got %q, want %q", got, test.want)
				}
			})
		})
	}
}

// Maintenance does not count as a failed attempt to start a standby wrapper, so it causes no backoff.
func TestStandbyWrapperStartsRightAfterMaintenance(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, _ := newStandbyHarness(t, map[string]bool{"a": true})
		defer h.depose()
		h.model.maintenance["b"] = true
		h.lead()
		time.Sleep(5*time.Minute + time.Second)
		h.model.mu.Lock()
		delete(h.model.maintenance, "b")
		h.model.mu.Unlock()
		time.Sleep(time.Minute)
		if got, want := drainLogLines(h, "ring"), "+345 ring b for j"; got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	})
}

// If a job targets grains, launches are dispatched only to machines that confirmed that they match. The other machines
// get the launch through the launcher, and check their grains then.
func TestDispatchRequiresGrainConfirmation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, _ := newStandbyHarness(t, map[string]bool{"a": true, "b": true})
		defer h.depose()
		h.targetByGrain()
		h.lead()
		time.Sleep(11*time.Minute + time.Second) // just past the 11th tick
		got := drainLogLines(h, "judge", "hand", "publish")
		if !strings.HasPrefix(got, "+45 judge a b for j\n+60 hand 10 to b\n+60 publish 10 to a\n") ||
			strings.Count(got, "b for j") != 2 || strings.Count(got, "to b") != 11 {
			t.Error(got)
		}
	})
}

func TestNewStandbyWrapperNeedsNewConfirmation(t *testing.T) {
	tests := []struct {
		name       string
		reloadAt   time.Duration // the runs are due at 60 s and 120 s
		isDemoted  bool
		wantHanded bool
	}{
		{"same role", 70 * time.Second, false, true},
		{"demoted", 70 * time.Second, true, false},
		{"demoted just before the run", 119 * time.Second, true, false},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				h, _ := newStandbyHarness(t, map[string]bool{"b": true})
				h.targetByGrain()
				defer h.depose()
				h.lead()
				time.Sleep(test.reloadAt)
				h.model.drainLog()

				h.launcher.isDemoted.Store(test.isDemoted)
				h.sched.StandbyStarted("b")
				time.Sleep(130*time.Second - test.reloadAt)

				if got := drainLogLines(h, "hand"); (got != "") != test.wantHanded {
					t.Errorf("launches to waiting wrappers: %q, want any: %t", got, test.wantHanded)
				}
			})
		})
	}
}

// Salt starts the wrappers at 45 s, for the run at 60 s. Machine a is off.
func TestMachineIsAskedOnceAfterItsWrapperHasConnected(t *testing.T) {
	for name, test := range map[string]struct {
		connectsAt time.Duration
		losesRole  bool // while its wrapper starts
		want       string
	}{
		"quick":      {46200 * time.Millisecond, false, "+47 judge b for j\n+60 hand 10 to b"},
		"slow":       {58200 * time.Millisecond, false, "+59 judge b for j\n+60 hand 10 to b"},
		"loses role": {46200 * time.Millisecond, true, "+47 judge b for j"},
		"was off":    {106200 * time.Millisecond, false, "+107 judge b for j\n+120 hand 20 to b"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				h, standbys := newStandbyHarness(t, map[string]bool{})
				h.targetByGrain()
				defer h.depose()
				h.lead()
				time.Sleep(test.connectsAt)

				h.launcher.isDemoted.Store(test.losesRole)
				standbys.start("b")
				time.Sleep(20 * time.Second)

				if got := drainLogLines(h, "judge", "hand"); got != test.want {
					t.Errorf("got %q, want %q", got, test.want)
				}
			})
		})
	}
}

// Only machine a has a waiting wrapper at first, and its minion hangs.
func TestSilentMachineDelaysNoOtherConfirmation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, standbys := newStandbyHarness(t, map[string]bool{"a": true})
		h.targetByGrain()
		h.launcher.isDemoted.Store(true)
		defer h.depose()
		h.lead()
		time.Sleep(46 * time.Second)

		h.launcher.isDemoted.Store(false)
		standbys.start("b")
		time.Sleep(20 * time.Second)

		if got, want := drainLogLines(h, "hand"), "+60 hand 10 to b"; got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	})
}

// Machine a is off, and is tried again at 225 s. The wrapper of b exits a second later.
func TestMachineThatStaysOffDelaysNoPrefetch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, standbys := newStandbyHarness(t, map[string]bool{"b": true})
		h.targetByGrain()
		defer h.depose()
		h.lead()
		time.Sleep(220 * time.Second)
		h.model.drainLog()

		time.Sleep(6 * time.Second)
		standbys.disconnect("b")
		time.Sleep(14 * time.Second)

		if got, want := drainLogLines(h, "ring"), "+225 ring a for j\n+235 ring b for j"; got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	})
}

// The minion of b loses its role after the first run, but the masters still match it. Salt starts a new wrapper there
// 15 s before a run, and fails before b has answered.
func TestOldConfirmationDoesNotCoverWrapperThatSaltHasStarted(t *testing.T) {
	for name, prepare := range map[string]func(*harness){
		"same leader": func(*harness) {},
		"new leader": func(h *harness) {
			h.depose()
			h.lead()
		},
		"slow master": func(h *harness) { h.launcher.summonDelay.Store(int64(3 * time.Second)) },
		"second attempt": func(h *harness) {
			h.launcher.failCallsToMinions("down")
			time.Sleep(time.Minute)
			h.launcher.failCallsToMinions("")
		},
		"a glob job is due too": func(h *harness) {
			other := newTestJob("k")
			other.UseWrapper = true
			h.model.putJob(other, time.Now().Unix())
		},
	} {
		for _, fault := range []string{"hang", "down"} {
			t.Run(name+"/"+fault, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					h, standbys := newStandbyHarness(t, map[string]bool{"b": true})
					h.targetByGrain()
					h.launcher.onPublish = func(launch *model.Launch) {
						for _, machine := range launch.Machines {
							go h.model.setTargetState(launch.Run, machine, model.Unmatched)
						}
					}
					defer h.depose()
					h.lead()
					time.Sleep(70 * time.Second)
					standbys.disconnect("b")
					prepare(h)
					time.Sleep(36 * time.Second)

					h.launcher.failCallsToMinions(fault)
					standbys.start("b")
					time.Sleep(3 * time.Minute)

					if runs := h.runsCompletedOn("j", "b"); runs != 1 {
						t.Errorf("b has run the job %d times, want only the first run", runs)
					}
				})
			})
		}
	}
}

// runsCompletedOn counts the runs of a job that have succeeded on a machine.
func (h *harness) runsCompletedOn(job, machine string) (count int) {
	h.model.mu.Lock()
	defer h.model.mu.Unlock()
	for _, run := range h.model.runs {
		for _, target := range run.targets {
			if run.Job == job && target.Machine == machine && target.State == model.OK {
				count++
			}
		}
	}
	return count
}

// Salt fails at 70 s, after the first run. The job must keep running on b, whatever happens to its wrapper.
func TestGrainJobKeepsRunningWhileSaltFails(t *testing.T) {
	reconnectAfterPrefetch := func(standbys *fakeStandbys) {
		standbys.disconnect("b")
		time.Sleep(40 * time.Second)
		standbys.start("b")
	}
	for name, disturb := range map[string]func(*harness, *fakeStandbys){
		"handover":        func(_ *harness, standbys *fakeStandbys) { standbys.start("b") },
		"lost connection": func(_ *harness, standbys *fakeStandbys) { reconnectAfterPrefetch(standbys) },
		"lost connection and new leader": func(h *harness, standbys *fakeStandbys) {
			h.depose()
			h.lead()
			reconnectAfterPrefetch(standbys)
		},
	} {
		for _, fault := range []string{"hang", "down"} {
			t.Run(name+"/"+fault, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					h, standbys := newStandbyHarness(t, map[string]bool{"b": true})
					h.launcher.machines = []string{"b"}
					h.targetByGrain()
					defer h.depose()
					end := time.After(2*time.Hour + 30*time.Second)
					h.lead()
					time.Sleep(70 * time.Second)

					h.launcher.failCallsToMinions(fault)
					disturb(h, standbys)
					<-end

					if runs := h.runsCompletedOn("j", "b"); runs != 120 {
						t.Errorf("b has run the job %d times in two hours, want 120", runs)
					}
				})
			})
		}
	}
}

// Machine a runs the job once through Salt, and doesn't confirm afterwards. Salt fails before the second run.
func TestLastRunDoesNotCoverMachineThatHasSinceNotConfirmed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, _ := newStandbyHarness(t, map[string]bool{"a": true, "b": true})
		h.targetByGrain()
		defer h.depose()
		h.lead()
		time.Sleep(110 * time.Second)

		h.launcher.failCallsToMinions("down")
		time.Sleep(3 * time.Minute)

		if runs := h.runsCompletedOn("j", "a"); runs != 1 {
			t.Errorf("a has run the job %d times, want only the first run", runs)
		}
	})
}

// A new leader asks a, and Salt fails before the wrapper of b has reconnected.
func TestLastRunCoversMachineThatNewLeaderHasNotAsked(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, standbys := newStandbyHarness(t, map[string]bool{"a": true, "b": true})
		h.targetByGrain()
		defer h.depose()
		h.lead()
		time.Sleep(65 * time.Second)
		h.depose()
		standbys.disconnect("b")
		time.Sleep(41 * time.Second)
		h.lead()
		time.Sleep(time.Second)

		h.launcher.failCallsToMinions("down")
		standbys.start("b")
		time.Sleep(20 * time.Second)

		if runs := h.runsCompletedOn("j", "b"); runs != 2 {
			t.Errorf("b has run the job %d times, want 2", runs)
		}
	})
}

func TestMachineThatMissesOneConfirmationIsAskedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, _ := newStandbyHarness(t, map[string]bool{"b": true})
		h.targetByGrain()
		defer h.depose()
		h.lead()
		time.Sleep(70 * time.Second)
		h.model.drainLog()

		h.launcher.isDemoted.Store(true) // it stays silent
		h.sched.StandbyStarted("b")
		time.Sleep(time.Minute)
		h.launcher.isDemoted.Store(false)
		time.Sleep(time.Minute)

		if got := drainLogLines(h, "hand"); !strings.HasPrefix(got, "+180 hand") {
			t.Errorf("launches to waiting wrappers: %q, want only the third run's", got)
		}
	})
}

func TestMachineThatMissesRegularConfirmationIsAskedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, _ := newStandbyHarness(t, map[string]bool{"b": true})
		h.targetByGrain()
		defer h.depose()
		h.lead()
		time.Sleep(70 * time.Second)

		h.launcher.isDemoted.Store(true) // it stays silent
		time.Sleep(grainsConfirmationInterval + time.Minute)
		h.launcher.isDemoted.Store(false)
		h.model.drainLog()
		time.Sleep(2 * time.Minute)

		if got := drainLogLines(h, "hand"); got == "" {
			t.Error("no launch went to the waiting wrapper")
		}
	})
}

// The wrapper of b ends when b regains its role, and another job's preparation starts the next one.
func TestMachineIsAskedAsSoonAsItHasNewWrapper(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, _ := newStandbyHarness(t, map[string]bool{"b": true})
		h.targetByGrain()
		job := *h.model.jobs["j"].job
		job.Schedule.Sec = "*/10"
		h.model.putJob(&job, time.Now().Unix())
		h.launcher.isDemoted.Store(true)
		defer h.depose()
		h.lead()
		time.Sleep(61 * time.Second)

		h.launcher.isDemoted.Store(false)
		h.sched.StandbyStarted("b")
		time.Sleep(30 * time.Second)

		// The launch at 70 s may come before or after the answer.
		got := drainLogLines(h, "judge", "hand")
		if !strings.Contains(got, "+70 judge b") || !strings.Contains(got, "+80 hand") {
			t.Errorf("got\n%s\nwant a question at 70 s, and a launch to the waiting wrapper at 80 s", got)
		}
	})
}

// Machine b is too busy to answer the first question, but then runs the command. Machine a is off.
func TestMachineThatRunsUnconfirmedIsAskedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, _ := newStandbyHarness(t, map[string]bool{"b": true})
		h.launcher.onPublish = func(launch *model.Launch) {
			if slices.Contains(launch.Machines, "b") {
				go h.completeTarget(launch.Run, "b")
			}
		}
		h.launcher.down = map[string]bool{"a": true}
		h.launcher.isDemoted.Store(true)
		h.targetByGrain()
		defer h.depose()
		h.lead()
		time.Sleep(70 * time.Second)
		h.model.drainLog()

		h.launcher.isDemoted.Store(false)
		time.Sleep(time.Minute)

		if got, want := drainLogLines(h, "judge", "hand"), "+105 judge b for j\n+120 hand 20 to b"; got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	})
}

// A job that can't use standby wrappers doesn't prevent the confirmation for another job with the same targets.
func TestPrefetchConfirmsGrainsWhenJobsShareTargets(t *testing.T) {
	for range 30 { // the order of the jobs varies
		synctest.Test(t, func(t *testing.T) {
			h, _ := newStandbyHarness(t, map[string]bool{"a": true, "b": true})
			defer h.depose()
			h.targetByGrain()
			wrapperless := *h.model.jobs["j"].job
			wrapperless.Name = "wrapperless"
			wrapperless.UseWrapper = false
			h.model.putJob(&wrapperless, time.Now().Unix())
			h.lead()
			time.Sleep(50 * time.Second)
			if got, want := drainLogLines(h, "judge"), "+45 judge a b for j"; got != want {
				t.Errorf("got\n%s\nwant\n%s", got, want)
			}
		})
	}
}

// If the settings or the job rule out standby wrappers, launches go only through the launcher.
func TestStandbyWrappersAreNotUsedWhenDisabled(t *testing.T) {
	for name, change := range map[string]func(h *harness, j *model.Job){
		"switched off": func(h *harness, _ *model.Job) { h.model.settings.DisableStandby = true },
		"token as identity": func(h *harness, _ *model.Job) {
			h.model.settings.WrapperIdentity = model.IdentityToken
		},
		"no wrapper": func(_ *harness, j *model.Job) { j.UseWrapper = false },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				h, _ := newStandbyHarness(t, map[string]bool{"a": true, "b": true})
				defer h.depose()
				j := *h.model.jobs["j"].job
				change(h, &j)
				h.model.putJob(&j, time.Now().Unix())
				h.lead()
				time.Sleep(70 * time.Second)

				if got := drainLogLines(h, "ring", "hand"); got != "" {
					t.Error(got)
				}
			})
		})
	}
}

// A slow or hanging launcher does not delay a run whose targets were prefetched.
func TestPrefetchResolvesTargetsBeforeTick(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, _ := newStandbyHarness(t, nil)
		defer h.depose()
		h.lead()
		time.Sleep(55 * time.Second)
		h.launcher.mu.Lock()
		h.launcher.resolveFault = "hang"
		h.launcher.mu.Unlock()
		time.Sleep(6 * time.Second)
		if got := drainLogLines(h, "publish"); got != "+60 publish 10 to a b" {
			t.Error(got)
		}
	})
}

func TestEditOfLauncherSettingsOutdatesPrefetchedTargets(t *testing.T) {
	for name, edit := range map[string]func(*model.Settings){
		"launcher":      func(s *model.Settings) { s.Launcher = model.LauncherLocal },
		"local_minions": func(s *model.Settings) { s.LocalMinions = []string{"a", "c"} },
		"salt_api":      func(s *model.Settings) { s.SaltAPI = []model.SaltAPI{{URL: "https://salt-2"}} },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				h, _ := newStandbyHarness(t, nil)
				defer h.depose()
				h.lead()
				time.Sleep(55 * time.Second) // the targets of the first tick are prefetched by now
				h.launcher.mu.Lock()
				h.launcher.machines = []string{"a", "c"}
				h.launcher.mu.Unlock()
				h.model.mu.Lock()
				edit(&h.model.settings)
				h.model.mu.Unlock()
				time.Sleep(6 * time.Second)

				if got, want := drainLogLines(h, "publish"), "+60 publish 10 to a c"; got != want {
					t.Errorf("got %q, want %q", got, want)
				}
			})
		})
	}
}

// While no master responds, a new leader has no confirmations from the machines, so it dispatches to the machines of
// the job's last run.
func TestNewLeaderUsesLastRunWhenGrainsAreUnconfirmed(t *testing.T) {
	// Each pair holds the faults for Resolve and for ConfirmMatch.
	for _, faults := range [][2]string{{"hang", ""}, {"down", ""}, {"", "hang"}, {"", "down"}} {
		synctest.Test(t, func(t *testing.T) {
			h, _ := newStandbyHarness(t, map[string]bool{"a": true, "b": true})
			defer h.depose()
			h.targetByGrain()

			// Machine a reports that its grains don't match.
			h.launcher.onPublish = func(launch *model.Launch) {
				h.sched.WrapperConnected(model.WrapperInfo{Launch: launch.ID, Machine: "a"})
				go h.model.setTargetState(launch.Run, "a", model.Unmatched)
			}
			h.lead()
			time.Sleep(65 * time.Second)
			h.depose()
			h.launcher.mu.Lock()
			h.launcher.resolveFault = faults[0]
			h.launcher.confirmFault = faults[1]
			h.launcher.publishFault = "salt is down"
			h.launcher.mu.Unlock()
			h.lead()
			time.Sleep(5 * time.Minute)
			want := "+60 hand 10 to b"
			for i := 2; i <= 6; i++ {
				want += fmt.Sprintf("\n+%d hand %d to b", 60*i, 10*i)
			}
			// If a question fails just at the tick, the launch may be sent twice. Only one start is granted.
			lines := slices.Compact(strings.Split(drainLogLines(h, "hand"), "\n"))
			if got := strings.Join(lines, "\n"); got != want {
				t.Errorf("faults %s: unexpected dispatches:\n%s", faults, got)
			}

			h.model.mu.Lock()
			defer h.model.mu.Unlock()
			// If Resolve still works, it returns machine a, so the run keeps waiting for that machine.
			if state := h.model.runs[4].State; faults[0] != "" && state != model.RunOK {
				t.Errorf("faults %s: run 4 is %s, want ok", faults, state)
			}
		})
	}
}

// The new leader's question hangs until a second after the tick, and so does the publish of the launch.
func TestLaunchGoesToStandbyWrapperOnceQuestionHasFailed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, _ := newStandbyHarness(t, map[string]bool{"a": true, "b": true})
		defer h.depose()
		h.targetByGrain()
		h.lead()
		time.Sleep(65 * time.Second)
		h.depose()
		h.launcher.failCallsToMinions("hang")
		time.Sleep(41 * time.Second)
		h.model.drainLog()

		h.lead()
		time.Sleep(30 * time.Second)

		if got, want := drainLogLines(h, "hand"), "+121 hand 20 to a b"; got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	})
}

// While all masters are down, jobs keep running on time on machines with standby wrappers, even under a new leader.
// Without standby wrappers, the runs end as launch-failed.
func TestStandbyWrappersRunJobsWhileMastersAreDown(t *testing.T) {
	for _, hasStandby := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			h, standbys := newStandbyHarness(t, map[string]bool{"a": true, "b": true})
			defer h.depose()
			h.lead()
			time.Sleep(65 * time.Second)
			h.launcher.mu.Lock()
			h.launcher.resolveFault, h.launcher.publishFault = "hang", "salt is down"
			h.launcher.mu.Unlock()
			if !hasStandby {
				standbys.mu.Lock()
				clear(standbys.connected)
				standbys.mu.Unlock()
			}
			time.Sleep(5 * time.Minute)
			h.depose()
			h.launcher.mu.Lock()
			h.launcher.resolveFault = "down"
			h.launcher.mu.Unlock()
			h.lead()
			time.Sleep(5 * time.Minute)
			var want []string
			for i := range 11 {
				want = append(want, fmt.Sprintf("+%d hand %d to a b", 60*(i+1), 10*(i+1)))
			}
			if !hasStandby {
				want = want[:1]
			}
			if got := drainLogLines(h, "hand"); got != strings.Join(want, "\n") {
				t.Errorf("standby %t: unexpected dispatches:\n%s", hasStandby, got)
			}

			h.model.mu.Lock()
			defer h.model.mu.Unlock()
			state := h.model.runs[3].State
			if hasStandby != (state == model.RunOK) || (!hasStandby && state != model.RunLaunchFailed) {
				t.Errorf("standby %t: run 3 is %s, want RunOK with a standby, else RunLaunchFailed", hasStandby, state)
			}
		})
	}
}

// A failing job's status can show a run that is hours old. While all masters are down, the job still uses the machines
// of its last run.
func TestFailingJobUsesLastRunWhileMastersAreDown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, _ := newStandbyHarness(t, map[string]bool{"a": true, "b": true})
		defer h.depose()
		h.model.jobs["j"].failedRun = 1
		h.lead()
		time.Sleep(2*maxFallbackAge + 5*time.Second)
		h.model.drainLog()
		h.launcher.mu.Lock()
		h.launcher.resolveFault = "down"
		h.launcher.publishFault = "salt is down"
		h.launcher.mu.Unlock()
		time.Sleep(5 * time.Minute)
		if got := drainLogLines(h, "hand"); strings.Count(got, "to a b") != 5 {
			t.Errorf("want five dispatches to a and b, got:\n%s", got)
		}
	})
}

// A standby wrapper that connects late gets the launches on its machine for which no wrapper has reported.
func TestPendingLaunchIsDispatchedToNewStandby(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, standbys := newStandbyHarness(t, map[string]bool{"a": true})
		defer h.depose()
		h.launcher.publishFault = "salt is down"
		h.lead()
		time.Sleep(65 * time.Second)
		standbys.mu.Lock()
		standbys.connected["b"] = true
		standbys.mu.Unlock()
		h.sched.StandbysConnected([]string{"b", "a", "c"})
		time.Sleep(time.Second)
		if got := drainLogLines(h, "hand"); got != "+60 hand 10 to a\n+65 hand 10 to b" {
			t.Error(got)
		}

		h.model.mu.Lock()
		defer h.model.mu.Unlock()
		if state := h.model.runs[1].State; state != model.RunOK {
			t.Errorf("the run is %s, want ok", state)
		}
	})
}

// A machine that comes back must soon have a waiting wrapper again, but attempts mustn't come with every tick.
func TestStandbyBackoffWhenNoWrapperConnects(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, _ := newStandbyHarness(t, map[string]bool{"a": true})
		defer h.depose()
		h.lead()
		time.Sleep(2 * time.Hour)
		h.model.drainLog()

		time.Sleep(time.Hour)

		if attempts := strings.Count(drainLogLines(h, "ring"), "ring b for j"); attempts != 30 {
			t.Errorf("%d attempts in the third hour, want one every two minutes", attempts)
		}
	})
}

// The second run falls back on the first, because Salt is down by then.
func TestMachineThatWasStoredAsHeldRunsNothingWithoutSalt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, _ := newStandbyHarness(t, map[string]bool{"a": true, "b": true})
		defer h.depose()
		h.lead()
		time.Sleep(70 * time.Second)
		h.model.drainLog()

		h.model.mu.Lock()
		h.model.runs[1].targets[1].Text = "the masters' pillar for it doesn't match the targets, so it runs nothing"
		h.model.mu.Unlock()
		h.launcher.mu.Lock()
		h.launcher.resolveFault = "down"
		h.launcher.mu.Unlock()
		time.Sleep(time.Minute)

		if got, want := drainLogLines(h, "hand", "publish"), "+120 hand 20 to a"; got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	})
}

// The machine b stays in the job, as it does while a master is down. Only its confirmation decides.
func TestConfirmationEndsWhenNodegroupIsRedefined(t *testing.T) {
	for _, isDemoted := range []bool{false, true} {
		t.Run(fmt.Sprint("demoted ", isDemoted), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				h, _ := newStandbyHarness(t, map[string]bool{"b": true})
				h.targetByGrain()
				defer h.depose()
				h.lead()
				time.Sleep(70 * time.Second)
				h.model.drainLog()

				h.launcher.isDemoted.Store(isDemoted)
				h.launcher.redefinitions.Add(1)
				time.Sleep(time.Minute)

				if got := drainLogLines(h, "hand"); (got == "") != isDemoted {
					t.Errorf("launches to waiting wrappers: %q, want any: %t", got, !isDemoted)
				}
			})
		})
	}
}

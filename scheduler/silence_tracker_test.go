package scheduler

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
)

// newTrackerWithBatch returns a tracker that watches one batch, with a launched target on each of the machines.
func newTrackerWithBatch(machines ...string) (*silenceTracker, *watchedLaunchBatch) {
	tracker := newSilenceTracker()
	b := &watchedLaunchBatch{launch: 7}
	targets := make([]uint32, len(machines))
	for i := range targets {
		targets[i] = uint32(i)
	}
	tracker.watchTargets(b, 1, targets, machines, 0)
	return tracker, b
}

// The cases use the default settings, apart from the start window. A target is lost after 60 s, is pinged after 5 s of
// silence, and has 15 s to respond to the ping.
func TestEvaluateSilence(t *testing.T) {
	const s = time.Second
	settings := model.DefaultSettings()
	settings.StartWindow = 50 * s // differs from LostAfter, so that the two can't be confused
	markReached := func(target *watchedTarget) { target.reachedAt = 1 * s }
	markFailed := func(target *watchedTarget) { target.failState, target.failReason = model.NotStarted, "refused" }
	withPing := func(p lastPingState) func(*watchedTarget) {
		return func(target *watchedTarget) { markReached(target); target.machine.ping = p }
	}

	tests := []struct {
		name  string
		state model.TargetState
		now   time.Duration
		setup func(*watchedTarget)
		want  string // such as "end 253", "ping" or "wait 50s"
	}{
		{"started and reported lately", model.Started, 60*s - 1, nil, "wait 1m0s"},
		{"started and silent", model.Started, 60 * s, nil, "end 253"},
		{"granted and silent", model.Granted, 60 * s, nil, "end 253"},
		{"granted, a heartbeat moves the deadline", model.Granted, 60 * s,
			func(target *watchedTarget) { target.recordContact(10 * s) }, "wait 1m10s"},
		{"not published yet", model.Launched, 20 * s, nil, "wait 50s"},
		{"not published in the window", model.Launched, 50 * s,
			func(target *watchedTarget) { target.publishFailure = "no route" }, "end 254 launch failed: no route"},
		{"the window runs from the first attempt", model.Launched, 50 * s,
			func(target *watchedTarget) { target.reachedAt = 49 * s }, "end 254"},
		{"published, before the ping", model.Launched, 5 * s, markReached, "wait 6s"},
		{"published and silent", model.Launched, 6 * s, markReached, "ping"},
		{"it said hello: no ping", model.Launched, 20 * s,
			func(target *watchedTarget) { markReached(target); target.recordContact(3 * s) }, "wait 53s"},
		{"the launch failed", model.Launched, 4 * s, markFailed, "end 254 refused"},
		{"the launch failed, but a wrapper said hello", model.Launched, 4 * s,
			func(target *watchedTarget) { markFailed(target); target.recordContact(3 * s) }, "wait 53s"},
		{"hello and then nothing", model.Launched, 53 * s,
			func(target *watchedTarget) { markReached(target); target.recordContact(3 * s) }, "end 254 reported"},
		{"its machine reported for another run", model.Launched, 6 * s,
			func(target *watchedTarget) { markReached(target); target.machine.lastContact = 4 * s }, "wait 9s"},
		{"another run's ping is under way", model.Launched, 6 * s,
			withPing(lastPingState{running: true, startedAt: 0}),
			"wait 15.25s"},
		{"another run's ping was before this publish", model.Launched, 16 * s,
			withPing(lastPingState{startedAt: 0, endedAt: 15 * s, conclusive: true}), "ping"},
		{"unanswered, too early", model.Launched, 21*s - 1,
			withPing(lastPingState{startedAt: 6 * s, endedAt: 20 * s, conclusive: true}), "wait 21s"},
		{"unanswered for 20 s", model.Launched, 21 * s,
			withPing(lastPingState{startedAt: 6 * s, endedAt: 20 * s, conclusive: true}), "end 255"},
		{"unanswered, but the launcher could not ask", model.Launched, 26 * s,
			withPing(lastPingState{startedAt: 6 * s, endedAt: 21 * s}), "ping"},
		{"the launcher could not ask just now", model.Launched, 22 * s,
			withPing(lastPingState{startedAt: 6 * s, endedAt: 21 * s}), "wait 26s"},
		{"unanswered, then a heartbeat of another run", model.Launched, 30 * s, func(target *watchedTarget) {
			withPing(lastPingState{startedAt: 6 * s, endedAt: 21 * s, conclusive: true})(target)
			target.machine.lastContact = 22 * s
		}, "ping"},
		{"answered", model.Launched, 30 * s,
			withPing(lastPingState{startedAt: 6 * s, endedAt: 7 * s, conclusive: true, answered: true}), "wait 50s"},
		{"answered, and the window is over", model.Launched, 50 * s,
			withPing(lastPingState{startedAt: 6 * s, endedAt: 7 * s, conclusive: true, answered: true}),
			"end 254 answered ping"},
		{"nothing known, and the window is over", model.Launched, 50 * s, markReached, "end 254 did not report"},
		{"publishing is executing, and failed", model.Granted, 60 * s, func(target *watchedTarget) {
			target.batch.wrapperless, target.publishFailure = true, "broken pipe"
		}, "end 253 broken pipe"},
	}

	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			tracker, _ := newTrackerWithBatch("web-1")
			target := tracker.targets[model.TargetRef{Run: 1}]
			if test.setup != nil {
				test.setup(target)
			}
			decision := decideSilentTargetAction(target, test.state, &settings, 60*s, test.now)
			got := "wait " + decision.nextCheck.String()
			switch {
			case decision.end != nil:
				got = fmt.Sprintf("end %d %s", decision.end.State.Code(), decision.end.Text)
				if decision.end.From != test.state {
					t.Errorf("From = %s, want the target's current state", decision.end.From)
				}
			case decision.ping:
				got = "ping"
			}

			action, text, _ := strings.Cut(test.want, " ")
			code, text, _ := strings.Cut(text, " ")
			if !strings.HasPrefix(got, strings.TrimSpace(action+" "+code)) || !strings.Contains(got, text) {
				t.Errorf("%q, want %q", got, test.want)
			}
			if decision.nextCheck <= test.now {
				t.Errorf("next check at %s, want after %s", decision.nextCheck, test.now)
			}
		})
	}
}

// A machine accepts a limited number of launches at a time. A launch frees its slot when its wrapper reports, fails to
// start or stays silent. A batch does not wait if another of its machines has capacity.
func TestAdmitLimitsPendingLaunches(t *testing.T) {
	const timeout = 5 * time.Second
	tracker := newSilenceTracker()

	launch := func(run uint64, machines ...string) *watchedLaunchBatch {
		b := &watchedLaunchBatch{launch: model.LaunchID(run)}
		targets := make([]uint32, len(machines))
		for i := range targets {
			targets[i] = uint32(i)
		}
		tracker.watchTargets(b, run, targets, machines, 0)
		return b
	}

	assertAdmit := func(b *watchedLaunchBatch, now time.Duration, want bool) {
		t.Helper()
		if got := tracker.tryReserveMachineCapacity(b, now, timeout); got != want {
			t.Errorf("reserving capacity for launch %d at %s = %v, want the opposite", b.launch, now, got)
		}
	}

	var sent []*watchedLaunchBatch
	for i := range maxPendingLaunchesPerMachine {
		sent = append(sent, launch(uint64(i+1), "a"))
		assertAdmit(sent[i], time.Second, true)
	}
	queued := launch(50, "a")
	assertAdmit(queued, time.Second, false)
	assertAdmit(launch(51, "b"), time.Second, true)
	assertAdmit(launch(52, "a", "b"), time.Second, true)

	tracker.recordWrapperConnected(sent[0].launch, "a", 2*time.Second)
	// The launch for both machines is still pending too.
	assertAdmit(queued, 2*time.Second, false)

	tracker.recordLaunchRefusals(sent[1].launch, []model.WrapperlessResult{{Machine: "a", Text: "no such file"}},
		2*time.Second)
	assertAdmit(queued, 2*time.Second, true)

	last := launch(53, "a")
	assertAdmit(last, 2*time.Second, false)

	// A wrapper connected recently, so the machine is just busy.
	assertAdmit(last, time.Second+timeout, false)
	assertAdmit(launch(54, "a", "b"), time.Second+timeout, true)
	assertAdmit(last, time.Second+timeout, false)

	tracker.recordWrapperConnected(54, "a", time.Second+timeout)
	// A much later launch connected, so the first launches no longer count as pending.
	assertAdmit(last, time.Second+timeout, true)

	tracker.unwatchBatch(last)
	// The batch has ended, so it has no machines to wait for.
	assertAdmit(last, time.Second, true)

	fleet := machineNames(maxThrottledBatchSize + 1)
	for i := range 2 * maxPendingLaunchesPerMachine {
		assertAdmit(launch(uint64(100+i), fleet...), time.Minute, true)
	}
	assertAdmit(launch(200, fleet[:maxThrottledBatchSize]...), time.Minute, false)
}

// The tracker keeps no state for targets and machines that it no longer watches.
func TestSilenceTrackerReleasesState(t *testing.T) {
	m := newModel(time.Now)
	m.runs[1] = &modelRun{}
	tracker, _ := newTrackerWithBatch("a", "b", "c")
	other := &watchedLaunchBatch{launch: 8}
	tracker.watchTargets(other, 2, []uint32{0}, []string{"a"}, 0)
	tracker.watchTargets(other, 2, []uint32{0}, []string{"a"}, 0) // watching twice is harmless
	if result := tracker.checkDueTargets(modelView{m}, 0); len(result.ends) > 0 || tracker.targetCount() != 0 {
		t.Errorf("result = %+v with %d watched, want unknown targets dropped without ending them",
			result, tracker.targetCount())
	}

	tracker, b := newTrackerWithBatch("a", "b", "c")
	tracker.targets[model.TargetRef{Run: 1, Target: 2}].machine.ping.running = true
	tracker.unwatchBatch(b)
	if len(tracker.targets)+len(tracker.byLaunch)+len(tracker.heap.items) > 0 || len(tracker.machines) != 1 {
		t.Errorf("tracker has %d targets, %d launches, %d machines, want only the pinged machine",
			len(tracker.targets), len(tracker.byLaunch), len(tracker.machines))
	}

	tracker.recordPing([]string{"c", "unknown"}, pingUnanswered, 0)
	if len(tracker.machines) != 0 {
		t.Error("a machine is still tracked after its ping finished")
	}

	// Contact from targets that are not watched is harmless.
	tracker.recordContact(model.TargetRef{Run: 1}, 0)
	tracker.recordWrapperConnected(7, "a", 0)
}

// The delay before a ping starts when a publish reaches the machine, however long publishing took.
func TestRecordPublishReschedulesCheck(t *testing.T) {
	tracker, b := newTrackerWithBatch("a")
	target := b.targets[0]
	target.nextCheck = time.Minute
	tracker.heap.push(target)
	for i, c := range []struct {
		err            error
		reachedAt      time.Duration
		publishFailure string
		nextCheck      time.Duration
	}{
		{errors.New("first"), never, "first", time.Minute},
		{model.UnreachedError{"a": "second"}, never, "second", time.Minute},
		{model.UnreachedError{"b": "third"}, 2 * time.Second, "", 2 * time.Second},
		{errors.New("fourth"), 2 * time.Second, "", 2 * time.Second},
	} {
		changed := tracker.recordPublishAttempt(b, nil, time.Duration(i)*time.Second, c.err)
		if target.reachedAt != c.reachedAt || target.publishFailure != c.publishFailure ||
			target.nextCheck != c.nextCheck || changed != (i == 2) {
			t.Errorf("after error %v: target = %+v, changed = %v, want the values in the table", c.err, target, changed)
		}
	}
}

// An inherited batch is already watched when it is marked as direct, so a sweep may be reading it.
func TestTrackWrapperlessLaunchChangesBatchUnderLock(t *testing.T) {
	tracker, b := newTrackerWithBatch("a")
	leader := &leaderTermState{clock: newActiveTimeClock(), silence: tracker}
	controller := &runController{leader: leader, num: 1, batches: []*watchedLaunchBatch{b}}
	ctx, cancel := context.WithCancel(t.Context())
	cancel() // no polling is needed
	tracker.mu.Lock()
	leader.wrapperlessLaunches.Go(func() {
		controller.trackWrapperlessLaunch(ctx, &model.Launch{ID: b.launch}, nil, time.Time{}, nil)
	})
	waitUntilBlockedOnMutex("trackWrapperlessLaunch")
	changedEarly := b.wrapperless
	tracker.mu.Unlock()
	leader.wrapperlessLaunches.Wait()
	if changedEarly || !b.wrapperless {
		t.Errorf("direct is %t while the tracker is locked, and %t afterwards", changedEarly, b.wrapperless)
	}
}

// waitUntilBlockedOnMutex returns once a goroutine that is inside the named function waits for a mutex. synctest can't
// wait for that.
func waitUntilBlockedOnMutex(function string) {
	buf := make([]byte, 4<<20)
	for {
		for stack := range strings.SplitSeq(string(buf[:runtime.Stack(buf, true)]), "\n\n") {
			if strings.Contains(stack, "[sync.Mutex.Lock") && strings.Contains(stack, function) {
				return
			}
		}
		runtime.Gosched()
	}
}

// A wrapper's connection counts for the target of its launch. If that launch is not watched, it counts only for the
// machine.
func TestRecordConnectUpdatesTargetAndMachine(t *testing.T) {
	tracker, b := newTrackerWithBatch("a", "b")
	tracker.recordWrapperConnected(7, "a", 3*time.Second)
	tracker.recordWrapperConnected(99, "b", 4*time.Second)
	// An out-of-order contact does not move any time backward.
	tracker.recordWrapperConnected(7, "b", 2*time.Second)
	tracker.recordWrapperConnected(7, "c", 5*time.Second)
	a, other := b.targets[0], b.targets[1]
	if !a.wrapperSeen || a.lastContact != 3*time.Second || a.machine.lastContact != 3*time.Second {
		t.Errorf("same launch: target = %+v, machine = %+v, want reported, both contacted at 3s", a, a.machine)
	}
	if other.lastContact != 2*time.Second || other.machine.lastContact != 4*time.Second {
		t.Errorf("other launch: target = %+v, machine = %+v, want last contact at 2s and 4s", other, other.machine)
	}
}

// A target may get the grant and go silent during a long start window, so it must be checked again within lost_after.
func TestLongStartWindowDoesNotDelayLossCheck(t *testing.T) {
	settings := model.DefaultSettings()
	settings.StartWindow = 10 * time.Minute
	_, b := newTrackerWithBatch("a")
	decision := decideSilentTargetAction(b.targets[0], model.Launched, &settings, time.Minute, 7*time.Second)
	if decision.nextCheck != 67*time.Second {
		t.Errorf("next check at %s, want 67s", decision.nextCheck)
	}
}

// The running clock counts all time while it is advanced regularly, but only one second of a suspension.
func TestRunningClockExcludesSuspendedTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		clock := newActiveTimeClock()
		time.Sleep(600 * time.Millisecond)
		if got := clock.now(); got != 600*time.Millisecond {
			t.Errorf("clock between advances = %s, want 600ms", got)
		}

		for range 8 {
			clock.advance()
			time.Sleep(silenceSweepInterval)
		}
		if got := clock.now(); got != 2600*time.Millisecond {
			t.Errorf("clock after regular advances = %s, want 2.6s", got)
		}

		clock.advance()
		time.Sleep(90 * time.Second)
		before := clock.now()
		if got := clock.advance(); got != 3600*time.Millisecond || before != got {
			t.Errorf("clock after a suspension = %s, then %s, want 3.6s both times", before, got)
		}
	})
}

// A missing ping response proves nothing if this process was suspended during the ping.
func TestPingIsInconclusiveAfterSuspension(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t)
		h.model.term = 1
		l := newLeaderTermState(h.sched, 1)
		tracker, b := newTrackerWithBatch("a")
		l.silence = tracker
		h.launcher.down["a"] = true
		machine := b.targets[0].machine
		for _, clockAdvances := range []bool{false, true} {
			machine.ping.running = true
			done := make(chan struct{})
			go func() { l.pingMachines(t.Context(), []string{"a"}); close(done) }()
			for range 60 {
				time.Sleep(silenceSweepInterval)
				if clockAdvances {
					l.clock.advance()
				}
			}
			<-done
			if machine.ping.conclusive != clockAdvances || machine.ping.running {
				t.Errorf("clock advances = %v: ping = %+v, want it done, conclusive only if the clock advances",
					clockAdvances, machine.ping)
			}
		}
	})
}

// A new leader measures silence only from its own barrier.
func TestTakeoverSilenceBeginsAtBarrier(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t)
		defer h.depose()
		h.model.putJob(newTestJob("j"), time.Now().Unix())
		h.lead()
		time.Sleep(61 * time.Second)
		h.model.setTargetState(1, "*", model.Granted)
		for range 10 { // each leadership ends before 60 s of silence
			time.Sleep(50 * time.Second)
			h.depose()
			h.model.applyExternal(func() ([]uint64, bool) { h.model.jobs["j"].paused = true; return nil, true })
			h.lead()
		}
		time.Sleep(59 * time.Second)
		if ends := filterEndLines(h.model.drainLog()); len(ends) > 0 {
			t.Fatalf("targets ended too early: %q", ends)
		}

		time.Sleep(2 * time.Second)
		if ends := filterEndLines(h.model.drainLog()); len(ends) != 2 || !strings.Contains(ends[0], "253") {
			t.Errorf("ends after 60s of silence = %q, want 2, the first with code 253", ends)
		}
	})
}

func filterEndLines(log []string) []string {
	return slices.DeleteFunc(log, func(line string) bool { return !strings.Contains(line, " end ") })
}

// A machine is busy while it is starting launches from the same time as the batch or shortly before. It is not busy if
// its last wrapper belongs to a newer launch or a very old launch.
func TestBusyTargets(t *testing.T) {
	launchIDAt := func(d time.Duration) model.LaunchID {
		return model.LaunchIDAt(time.Unix(1_800_000_000, 0).Add(d))
	}

	tests := []struct {
		launchOffset time.Duration // time of the last wrapper's launch, relative to the batch
		connectedAgo time.Duration
		busy         bool
	}{
		{-10 * time.Second, time.Second, true},
		{500 * time.Millisecond, time.Second, true},
		{0, 3 * time.Second, false},
		{2 * time.Second, time.Second, false},
		{-time.Hour, time.Second, false},
	}

	for _, test := range tests {
		t.Run(fmt.Sprintf("launch=%s,connected=%s", test.launchOffset, test.connectedAgo), func(t *testing.T) {
			tracker, b := newTrackerWithBatch("a")
			b.launch = launchIDAt(0)
			tracker.recordPublishAttempt(b, nil, 0, nil)
			tracker.recordWrapperConnected(launchIDAt(test.launchOffset), "a", time.Minute-test.connectedAgo)
			if busy := tracker.targetsOnBusyMachines(b, time.Minute); len(busy) > 0 != test.busy {
				t.Errorf("busy targets = %v, want busy = %t", busy, test.busy)
			}
		})
	}

	tracker, b := newTrackerWithBatch("a")
	tracker.recordPublishAttempt(b, nil, 0, nil)
	if busy := tracker.targetsOnBusyMachines(b, time.Second); len(busy) > 0 {
		t.Errorf("busy targets = %v, want none before any wrapper connects", busy)
	}

	tracker, b = newTrackerWithBatch("a")
	b.launch = launchIDAt(0)
	tracker.recordPublishAttempt(b, nil, 0, model.UnreachedError{"a": "its master fails"})
	tracker.recordWrapperConnected(launchIDAt(0)-1, "a", time.Second)
	if busy := tracker.targetsOnBusyMachines(b, time.Second); len(busy) > 0 {
		t.Errorf("busy targets = %v, want none when the launch did not reach the machine", busy)
	}
}

// Only the targets of one batch, or of the machines that responded to a ping, may be scanned. Scanning all targets
// would block every connecting wrapper.
func TestUnreportedByLaunchScansOnlySelectedTargets(t *testing.T) {
	tracker, b := newTrackerWithBatch("a", "b")
	tracker.watchTargets(&watchedLaunchBatch{launch: 8}, 2, []uint32{0}, []string{"c"}, 0)
	tracker.recordPublishAttempt(b, nil, time.Second, nil)
	tracker.recordPing([]string{"a"}, pingAnswered, 3*time.Second)
	tracker.recordPing([]string{"b"}, pingUnanswered, 3*time.Second)
	tracker.machines["a"].ping.startedAt = 2 * time.Second
	// This entry causes a panic if it is examined.
	tracker.targets[model.TargetRef{Run: 2}] = nil
	for name, selectTargets := range map[string]func() []*watchedTarget{
		"a batch":  func() []*watchedTarget { return b.targets },
		"machines": func() []*watchedTarget { return tracker.targetsOnMachinesLocked([]string{"a", "b", "unknown"}) },
	} {
		unreported := tracker.onlineMachinesWithoutWrapper(selectTargets)
		if len(unreported) != 1 || !slices.Equal(unreported[7], []string{"a"}) {
			t.Errorf("%s: unreported = %v, want only machine a of launch 7", name, unreported)
		}
	}
}

// A frequent job keeps its machine from ever being pinged.
func TestMachineThatRunsOtherJobsIsAskedForItsRefusal(t *testing.T) {
	tracker, b := newTrackerWithBatch("a", "b")
	tracker.recordPublishAttempt(b, nil, time.Second, nil)

	tracker.recordWrapperConnected(b.launch+1, "a", 2*time.Second)

	asked := tracker.onlineMachinesWithoutWrapper(func() []*watchedTarget { return b.targets })
	if !slices.Equal(asked[b.launch], []string{"a"}) {
		t.Errorf("asked = %v, want only machine a", asked)
	}
}

func TestUnansweredPingCountsWhileNextOneRuns(t *testing.T) {
	settings := model.DefaultSettings()
	tracker, batch := newTrackerWithBatch("a")
	target := batch.targets[0]
	target.reachedAt = time.Second
	target.machine.ping = lastPingState{running: true, startedAt: 6 * time.Second}
	tracker.recordPing([]string{"a"}, pingUnanswered, 21*time.Second)
	target.machine.ping = lastPingState{running: true, startedAt: 21 * time.Second} // for a newer run

	decision := decideSilentTargetAction(target, model.Launched, &settings, time.Minute, 22*time.Second)

	if decision.end == nil || decision.end.State != model.Unreachable {
		t.Errorf("decision = %+v, want the machine unreachable", decision)
	}
}

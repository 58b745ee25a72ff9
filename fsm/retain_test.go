package fsm

import (
	"slices"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
)

// settingsWithLimits returns settings in which history is effectively unlimited, except for the limits that change
// sets.
func settingsWithLimits(change func(*model.Settings)) model.Settings {
	settings := model.DefaultSettings()
	settings.HistoryRuns = 1 << 30
	settings.HistoryTargets = 1 << 30
	settings.OutputTotal = 1 << 40
	settings.HistoryAge = 1000 * 24 * time.Hour
	change(&settings)
	return settings
}

// runToEnd runs a job on one machine, one second later. The command prints ten bytes and exits with code. It returns
// the run's number.
func (h *harness) runToEnd(name string, code int) uint64 {
	h.t.Helper()
	h.now += 1000
	r, launch := h.launchRun(name, h.now/1000, "m")
	h.requestGrant(launch, 0, 1)
	h.report(targetRef(launch, 0), 1, outputUpdate(1, "0123456789"), resultUpdate(2, code))
	return r.Num
}

// keptRuns returns the numbers of all runs in the history, oldest first.
func (h *harness) keptRuns() []uint64 { return h.store.state.runs.runNumbers() }

func (h *harness) assertKeptRuns(want ...uint64) {
	h.t.Helper()
	if got := h.keptRuns(); !slices.Equal(got, want) {
		h.t.Fatalf("kept runs = %v, want %v", got, want)
	}
	checkConsistent(h.t, h.store.state)
}

const hourMillis = 3600 * 1000

func TestRetainEnforcesRunsPerJob(t *testing.T) {
	h := newHarness(t)
	h.configure(settingsWithLimits(func(s *model.Settings) { s.HistoryRuns = 3 }), testJob("a"), testJob("b"))

	ok, fail := h.runToEnd("a", 0), h.runToEnd("a", 1)
	nums := []uint64{ok, fail}
	for range 4 {
		nums = append(nums, h.runToEnd("a", 1))
	}
	other := h.runToEnd("b", 0)
	h.now += hourMillis - 2000
	if got := h.apply(&Retain{}).(Retained); got.Runs != 3 {
		t.Fatalf("Retain = %+v, want 3 runs deleted (older than an hour, except the last success)", got)
	}
	h.assertKeptRuns(ok, nums[4], nums[5], other)

	h.now += 10 * hourMillis
	if got := h.apply(&Retain{}).(Retained); got != (Retained{}) {
		t.Fatalf("Retain = %+v, want nothing deleted", got)
	}

	for range 3 {
		h.runToEnd("a", 0)
	}
	h.now += hourMillis
	h.apply(&Retain{})
	h.assertKeptRuns(6, 7, 9, 10) // a's newest failure, b's run, and two more of a
}

func TestRetainEnforcesHistoryAge(t *testing.T) {
	h := newHarness(t)
	h.configure(settingsWithLimits(func(s *model.Settings) { s.HistoryAge = 2 * time.Hour }), testJob("a"))
	first := h.runToEnd("a", 0)
	second := h.runToEnd("a", 0)
	last := h.runToEnd("a", 0)
	h.now = h.run(first).EndedMillis + 2*hourMillis
	h.apply(&Retain{})
	h.assertKeptRuns(first, second, last)
	h.now++
	h.apply(&Retain{})
	h.assertKeptRuns(second, last)
	h.now += 100 * hourMillis
	h.apply(&Retain{})
	h.assertKeptRuns(last) // a job's newest success is kept
}

// A removed job's definition is deleted along with its runs, because it may contain a secret.
func TestRetainDeletesRemovedJob(t *testing.T) {
	h := newHarness(t)
	settings := settingsWithLimits(func(s *model.Settings) { s.HistoryAge = 2 * time.Hour })
	h.configure(settings, testJob("a"), testJob("b"))
	h.runToEnd("a", 0)
	h.runToEnd("a", 1)
	b := h.runToEnd("b", 0)
	h.configure(settings, testJob("b"))
	h.now += 2*hourMillis + 1
	h.apply(&Retain{})
	h.assertKeptRuns(b)
	h.now += removedJobTTLSeconds * 1000
	h.apply(&Retain{})
	h.configure(settings, testJob("b"))
	if _, ok := h.store.state.jobs.Get("a"); ok || h.store.state.definitions.Len() != 1 {
		t.Errorf("job a exists = %t, %d definitions; want false and 1", ok, h.store.state.definitions.Len())
	}
}

// A run that was claimed by a clock that was days ahead is kept until its time comes. It does not keep any limit from
// deleting other runs, either before or after that time.
func TestFutureRunDoesNotBlockRetention(t *testing.T) {
	tests := []struct {
		name  string
		limit func(*model.Settings)
	}{
		{"by age", func(s *model.Settings) { s.HistoryAge = 10 * time.Hour }},
		{"by number", func(s *model.Settings) { s.HistoryRuns = 10 }},
	}

	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			h := newHarness(t)
			h.configure(settingsWithLimits(test.limit), testJob("a"))

			correctTime := h.now
			h.now += 4 * 24 * hourMillis
			futureRun := h.runToEnd("a", 0)
			h.now = correctTime
			h.applyAsLeader(&PullMarks{RewindToUnix: h.now / 1000})

			for range 5 * 24 {
				h.now += hourMillis - 1000
				h.runToEnd("a", 0)
				h.apply(&Retain{})
				if _, ok := h.store.View().Run(futureRun); !ok && h.now < correctTime+4*24*hourMillis {
					t.Fatal("the future run was deleted early, so its tick could be claimed again")
				}
				if n := len(h.keptRuns()); n > 12 {
					t.Fatalf("%d runs are kept after %d hours, want at most 12", n, (h.now-correctTime)/hourMillis)
				}
			}
		})
	}
}

func TestRetainKeepsAssumedResultsForOneDay(t *testing.T) {
	h := newHarness(t)
	h.configure(settingsWithLimits(func(s *model.Settings) { s.HistoryAge = 0 }), testJob("a"))
	h.now += 1000
	r, launch := h.launchRun("a", h.now/1000, "m")
	h.requestGrant(launch, 0, 1)
	h.markLost(targetRef(launch, 0))
	fail := h.runToEnd("a", 1)
	h.now = h.run(r.Num).EndedMillis + 24*hourMillis - 1
	h.apply(&Retain{})
	h.assertKeptRuns(r.Num, fail)
	h.now += 2
	h.apply(&Retain{})
	h.assertKeptRuns(fail)
}

// A machine that never got a grant can't send a late result, so its run is not kept longer than others.
func TestUnreachableMachineDoesNotDelayRetention(t *testing.T) {
	h := newHarness(t)
	h.configure(settingsWithLimits(func(s *model.Settings) { s.HistoryRuns = 3 }), testJob("a"))
	for range 10 {
		h.now += 1000
		num := h.claim("a", h.now/1000).Run
		h.applyAsLeader(&SetTargets{
			Run: num, ListID: "1", Last: true, Machines: []string{"up", "down", "silent"}, DownIndexes: []int{1},
		})
		launch := h.applyAsLeader(&LaunchBatch{Run: num}).(BatchLaunched).Launch
		h.requestGrant(launch, 0, 1)
		h.report(targetRef(launch, 0), 1, resultUpdate(1, 0))
		h.applyAsLeader(&EndTargets{
			Run: num, Ends: []model.TargetEnd{{Target: 2, From: model.Launched, State: model.Unreachable}},
		})
	}
	h.now += 2 * hourMillis
	h.apply(&Retain{})
	h.assertKeptRuns(8, 9, 10)
}

func TestRetainEnforcesTotalsOnYoungRuns(t *testing.T) {
	tests := []struct {
		name  string
		limit func(*model.Settings)
		kept  []uint64
	}{
		{"targets", func(s *model.Settings) { s.HistoryTargets = 3 }, []uint64{1, 4, 5}},
		{"almost", func(s *model.Settings) { s.HistoryTargets = 1 }, []uint64{5}},
		{"nothing", func(s *model.Settings) { s.HistoryTargets = 0 }, nil},
	}

	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			h := newHarness(t)
			h.configure(settingsWithLimits(test.limit), testJob("a"))

			h.runToEnd("a", 0) // only the newest failure outlasts the newest success
			for range 4 {
				h.runToEnd("a", 1)
			}
			res := h.apply(&Retain{}).(Retained)

			if res.Runs != 5-len(test.kept) || res.Early != res.Runs ||
				h.store.View().RunsDeletedEarly() != uint64(res.Early) {
				t.Fatalf("Retain = %+v, DroppedEarly = %d; want the excess runs deleted and counted as early",
					res, h.store.View().RunsDeletedEarly())
			}
			h.assertKeptRuns(test.kept...)
			if stat, ok := h.store.Output().Stat(outputKeyOf(model.TargetRef{Run: 2})); ok {
				t.Fatalf("the output of a deleted run is still stored: %+v", stat)
			}
		})
	}
}

// No limit deletes a run that is unfinished, has a reconnected target, or has a tick that would be claimed again.
func TestRetainNeverDeletesRunsStillNeeded(t *testing.T) {
	h := newHarness(t)
	j := testJob("a")
	j.AllowOverlap = true
	h.configure(settingsWithLimits(func(s *model.Settings) {
		s.HistoryTargets = 0
		s.HistoryAge = 0
		s.HistoryRuns = 0
	}), j)

	claimed := h.claim("a", t0)
	if claimed.Outcome == model.ClaimRun {
		t.Fatal("the tick at which the job was committed was claimed as a run")
	}

	h.now += 1000
	running, _ := h.launchRun("a", h.now/1000, "m")
	h.now += 1000
	reconnected, launch := h.launchRun("a", h.now/1000, "m")
	h.requestGrant(launch, 0, 1)
	h.markLost(targetRef(launch, 0))
	h.report(targetRef(launch, 0), 1, model.Update{Kind: model.UpdateStarted})
	futureRun := h.runToEnd("a", 0)
	h.applyAsLeader(&PullMarks{RewindToUnix: h.now/1000 - 1})
	killed := h.apply(&StartRun{Request: model.StartRequest{Job: "a", IdempotencyKey: "k"}}).(RunStarted)
	h.apply(&Kill{Run: killed.Run})
	h.now += 48 * hourMillis
	h.apply(&Retain{})
	h.assertKeptRuns(running.Num, reconnected.Num, futureRun)
}

func TestRetainCountsRunsWithoutTargets(t *testing.T) {
	h := newHarness(t)
	h.configure(settingsWithLimits(func(s *model.Settings) { s.HistoryTargets = 2 }), testJob("a"))
	for range 4 {
		h.now += 1000
		h.applyAsLeader(&EndRun{Run: h.claim("a", h.now/1000).Run, State: model.RunNoTargets})
	}
	if got := h.apply(&Retain{}).(Retained); got.Runs != 2 || got.Targets != 0 {
		t.Fatalf("Retain = %+v, want 2 runs and 0 targets deleted", got)
	}
	h.assertKeptRuns(3, 4)
}

func TestRetainAppliesEachRoundOnceInOrder(t *testing.T) {
	h := newHarness(t)
	h.configure(settingsWithLimits(func(s *model.Settings) { s.HistoryTargets = 2 }), testJob("a"))

	for range 3 {
		h.runToEnd("a", 1)
	}
	first := h.apply(&Retain{Round: 1})
	h.runToEnd("a", 1)
	if again := h.apply(&Retain{Round: 1}); again != first || first != (Retained{Runs: 1, Targets: 1, Early: 1}) {
		t.Fatalf("repeated round = %+v, first = %+v; want 1 run deleted early in both", again, first)
	}
	for _, round := range []uint64{3, 99} {
		if got := h.apply(&Retain{Round: round}); got != (Retained{}) {
			t.Fatalf("round %d: Retain = %+v, want nothing deleted", round, got)
		}
	}
	h.assertKeptRuns(2, 3, 4)
	if h.store.View().NextRetentionRound() != 2 {
		t.Fatal("NextRetentionNumber() is not 2")
	}

	h.apply(&Retain{Round: 2})
	h.assertKeptRuns(3, 4)
}

// A round deletes a bounded amount, and reports that more remains.
func TestRetainLimitsWorkPerRound(t *testing.T) {
	h := newHarness(t)
	j := testJob("job-00000")
	h.configure(settingsWithLimits(func(s *model.Settings) { s.HistoryTargets = 100 }), j)

	addFinishedRuns(h, 2*maxDropsPerRound, 2)
	view := h.store.View()
	for round, want := range []Retained{
		{Runs: maxDropsPerRound / 2, Targets: maxDropsPerRound, Early: 0, More: true},
		{Runs: maxDropsPerRound / 2, Targets: maxDropsPerRound, Early: 200, More: true},
	} {
		got := h.apply(&Retain{}).(Retained)
		got.Early = min(got.Early, want.Early)
		if got != want {
			t.Fatalf("round %d: Retain = %+v, want %+v", round, got, want)
		}
		checkConsistent(t, h.store.state)
	}

	for h.apply(&Retain{}).(Retained).More {
	}
	if h.store.state.targetCount != 100 || view.TargetCount() != 4*maxDropsPerRound {
		t.Fatalf("%d targets are kept, the earlier view has %d; want 100 and the view unchanged",
			h.store.state.targetCount, view.TargetCount())
	}

	n := 0
	view.RunsOfJob(j.Name, 0, func(*model.Run) bool { n++; return true })
	if n != 2*maxDropsPerRound {
		t.Fatalf("the view has %d runs of the job, want 2*maxDropsPerRound", n)
	}
}

// The scan of jobs with too many runs resumes where the previous round stopped, so no job starves.
func TestEnforceRunsPerJobResumesAtCursor(t *testing.T) {
	h := newHarness(t)
	h.configure(settingsWithLimits(func(s *model.Settings) { s.HistoryRuns = 0 }), testJob("job-00000"))

	addFinishedRuns(h, 2, 1)
	s := h.store.state
	round := retentionRound{a: &applier{s: s, env: &Envelope{Millis: h.now}, effects: noEffects{}}, s: s}
	for i := range maxDropsPerRound {
		s.overfullJobs.Set("job-1"+string(rune('a'+i%26))+string(rune('a'+i/26)), struct{}{})
	}
	s.overfullJobs.Set("y", struct{}{})
	round.enforceRunsPerJob()
	if s.RetainCursor == "" {
		t.Fatal("the first pass did not stop at a cursor")
	}

	round.enforceRunsPerJob()
	if s.RetainCursor != "" {
		t.Fatalf("RetainCursor = %q after the second pass, want it empty", s.RetainCursor)
	}
	if _, ok := s.overfullJobs.Get("y"); ok {
		t.Fatal("job y was never processed")
	}
}

func TestRetainAppliesLoweredRunLimit(t *testing.T) {
	h := newHarness(t)
	h.configure(settingsWithLimits(func(*model.Settings) {}), testJob("a"))
	for range 5 {
		h.runToEnd("a", 0)
	}
	h.configure(settingsWithLimits(func(s *model.Settings) { s.HistoryRuns = 2 }), testJob("a"))
	h.now += 2 * hourMillis
	h.apply(&Retain{})
	h.assertKeptRuns(4, 5)
}

// A view that was taken before a retention round still lists the deleted runs, in order.
func TestViewKeepsDeletedRuns(t *testing.T) {
	h := newHarness(t)
	h.configure(settingsWithLimits(func(s *model.Settings) { s.HistoryTargets = 3 }), testJob("a"))
	h.runToEnd("a", 0)
	for range 4 {
		h.runToEnd("a", 1)
	}
	v := h.store.View()
	h.apply(&Retain{})
	h.assertKeptRuns(1, 4, 5)
	var got []uint64
	v.RunsOfJob("a", 0, func(r *model.Run) bool {
		got = append(got, r.Num)
		return true
	})
	if !slices.Equal(got, []uint64{5, 4, 3, 2, 1}) {
		t.Fatalf("runs in the view = %v, want [5 4 3 2 1]", got)
	}
}

// checkRetention applies numbered retention rounds until no work is left, as the leader does every few seconds.
func (h *harness) checkRetention(clockSuspect bool) {
	h.t.Helper()
	for h.apply(&Retain{Round: h.store.View().NextRetentionRound(), ClockUntrusted: clockSuspect}).(Retained).More {
	}
}

// A leader whose clock jumps far ahead runs a few retention checks before the jump is noticed. They must not delete
// runs, maintenance windows or idempotency keys.
func TestRetainKeepsHistoryWhenClockJumpsAhead(t *testing.T) {
	h := newHarness(t)
	h.configure(settingsWithLimits(func(s *model.Settings) { s.HistoryAge = 30 * 24 * time.Hour }), testJob("a"))

	deploy := &StartRun{Request: model.StartRequest{Job: "a", IdempotencyKey: "deploy-7"}}
	started := h.apply(deploy)
	h.apply(&Kill{Run: 1})
	h.runToEnd("a", 0)
	h.runToEnd("a", 0)
	h.apply(&SetWindow{Window: model.Window{Scope: model.ScopeAll, UntilMillis: h.now + 3*hourMillis}})
	h.checkRetention(false)

	correctTime := h.now
	for range 10 {
		h.now = correctTime + 40*24*hourMillis
		h.checkRetention(false)
	}
	h.now = correctTime + 1000
	h.checkRetention(false)
	h.assertKeptRuns(1, 2, 3)

	if got := h.claim("a", h.now/1000); got.Skip != model.SkipMaintenance {
		t.Errorf("claim = %+v, want SkipMaintenance after the clock jump", got)
	}

	if got := h.apply(deploy); got != started {
		t.Errorf("start with the same key = %+v, want the original run", got)
	}
}

// After a shutdown, the retention clock catches up over several checks. A suspect clock does not move it, and a clock
// that is far behind moves it back by only one step.
func TestRetentionClockAdvancesInSteps(t *testing.T) {
	h := newHarness(t)
	h.configure(settingsWithLimits(func(s *model.Settings) { s.HistoryAge = 2 * time.Hour }), testJob("a"))

	old := h.runToEnd("a", 0)
	newest := h.runToEnd("a", 0)
	h.checkRetention(false)

	h.now += 48 * hourMillis
	for range 100 {
		h.checkRetention(true)
	}
	checks := 0
	for ; len(h.keptRuns()) > 1; checks++ {
		if checks == 5 {
			h.now -= 365 * 24 * hourMillis
			h.checkRetention(false)
			h.now += 365 * 24 * hourMillis
		}
		h.assertKeptRuns(old, newest)
		h.checkRetention(false)
	}
	if want := 2*hourMillis/maxRetentionClockStepMillis + 1; checks < want || checks > want+1 {
		t.Errorf("deleted after %d retention rounds, want %d or one more", checks, want)
	}
}

func TestRetainEnforcesTotalsWithSuspectClock(t *testing.T) {
	h := newHarness(t)
	h.configure(settingsWithLimits(func(s *model.Settings) { s.HistoryTargets = 2 }), testJob("a"))
	for range 4 {
		h.runToEnd("a", 1)
	}
	h.checkRetention(true)
	h.assertKeptRuns(3, 4)
}

// A retention round is due immediately if a total is exceeded. Otherwise it is due only at intervals, which are shorter
// while a job has too many runs.
func TestRetainDue(t *testing.T) {
	h := newHarness(t)
	settings := model.DefaultSettings()
	settings.HistoryRuns = 2
	settings.HistoryDelay = time.Nanosecond
	h.configure(settings, testJob("j"))

	isDue := func(after int64, clockSuspect bool) bool {
		return h.store.View().RetentionDue(h.now+after, &Retain{ClockUntrusted: clockSuspect})
	}
	if !isDue(0, false) {
		t.Error("the first round is not due")
	}

	h.apply(&Retain{Round: h.store.View().NextRetentionRound()})
	if isDue(maxRetentionClockStepMillis-1, false) || !isDue(maxRetentionClockStepMillis, false) ||
		isDue(maxRetentionClockStepMillis, true) ||
		!isDue(-1, false) {
		t.Error("with nothing to delete, retention is not due at the expected interval")
	}
	for i := range int64(3) {
		r, launch := h.launchRun("j", t0+1+i, "m")
		h.requestGrant(launch, 0, 1)
		h.report(targetRef(launch, 0), 1,
			model.Update{Kind: model.UpdateOutput, Seq: 1, Data: make([]byte, 1000)}, resultUpdate(2, 0))
		if h.run(r.Num).State != model.RunOK {
			t.Fatal("the run did not end ok")
		}
	}
	if isDue(0, false) || !isDue(overfullIntervalMillis, false) || !isDue(0, true) {
		t.Error("with an overfull job, retention is not due at the expected interval")
	}

	tests := []struct {
		name   string
		change func(*model.Settings)
	}{
		{"output_total", func(s *model.Settings) { s.OutputTotal = 1000 }},
		{"history_targets", func(s *model.Settings) { s.HistoryTargets = 2 }},
	}

	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			lowered := settings
			test.change(&lowered)
			h.configure(lowered, testJob("j"))
			if !isDue(0, false) {
				t.Errorf("retention is not due immediately when %s is exceeded", test.name)
			}
		})
	}

	h.configure(settings, testJob("j"))
	if small := (&Retain{MaxOutputBytes: 1000}); !h.store.View().RetentionDue(h.now, small) ||
		h.store.View().RetentionDue(h.now, &Retain{MaxOutputBytes: 1 << 20}) {
		t.Error("retention is not due exactly when the output exceeds the disk-based limit")
	}
}

// The Retain command carries the capacity of the smallest disk, so that all nodes delete the same runs. The capacity is
// ignored before Rules3, because older versions don't know the field and would keep more.
func TestSmallDiskLowersOutputTotal(t *testing.T) {
	for _, withRules3 := range []bool{false, true} {
		h := newHarnessWithRules(t, noRules)
		h.configure(settingsWithLimits(func(*model.Settings) {}), testJob("a"))
		if withRules3 {
			h.apply(&Rules3{})
		}
		var runs []uint64
		for range 4 {
			runs = append(runs, h.runToEnd("a", 0))
		}
		usedBytes := int64(h.store.View().s.outputBytes)
		h.apply(&Retain{MaxOutputBytes: 1 << 40})
		h.assertKeptRuns(runs...)
		h.apply(&Retain{MaxOutputBytes: usedBytes / 2})
		if withRules3 {
			runs = runs[2:]
		}
		h.assertKeptRuns(runs...)
	}
}

package fsm

import (
	"fmt"
	"reflect"
	"testing"

	"github.com/syscollective/saltpeter/internal/model"
)

// A window takes effect when it is committed, even for a leader whose clock is behind the clock that set it (G5 in
// docs/promises.md).
func TestWindowTakesEffectAtCommit(t *testing.T) {
	h := newHarness(t)
	j := testJob("j")
	j.AllowOverlap = true
	h.configure(model.DefaultSettings(), j)

	h.now = (t0 + 20) * 1000
	_, launch := h.launchRun("j", t0+1, "m")
	h.apply(&SetWindow{Window: model.Window{Scope: model.ScopeMachine, Name: "m"}})
	h.apply(&SetWindow{Window: model.Window{Scope: model.ScopeAll}})
	h.now -= 10_000
	if res := h.claim("j", t0+10); res.Skip != model.SkipMaintenance {
		t.Fatalf("claim = %+v, want a maintenance skip", res)
	}

	if h.requestGrant(launch, 0, 1).Granted {
		t.Fatal("a start was granted under maintenance")
	}

	mustReject(t, h.apply(&StartRun{Request: model.StartRequest{Job: "j", IdempotencyKey: "k"}}), model.CodeConflict)
	if got := h.apply(&LiftWindow{Scope: model.ScopeAll}).(LiftWindowResult); got.Count != 1 {
		t.Fatalf("LiftWindow = %+v, want 1 window lifted", got)
	}

	mustAccept(t, h.apply(&StartRun{Request: model.StartRequest{Job: "j", IdempotencyKey: "k"}}))
	if res := h.claim("j", t0+10); res.Skip != model.SkipMaintenance {
		t.Fatalf("repeated claim = %+v, want the earlier maintenance skip", res) // the tick was already decided
	}
}

func TestTickInsideWindowIsSkippedWhenDecidedLater(t *testing.T) {
	tests := []struct {
		name  string
		until int64 // ms after the window began; 0 means that it is canceled after 10 s
		tick  int64 // seconds after the window began
		skip  bool
	}{
		{"before one that was lifted", 0, -5, true}, // canceling also skips earlier undecided ticks
		{"inside one that was lifted", 0, 5, true},
		{"when it was lifted", 0, 10, false},
		{"before one that ended", 10_000, -5, false},
		{"at the beginning of one", 10_000, 0, true},
		{"inside one that ended", 10_000, 9, true},
		{"when it ended", 10_000, 10, false},
		{"after one that ended", 10_000, 11, false},
		{"a second of one that ended in", 10_500, 10, true},
	}

	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			h := newHarness(t)
			h.configure(model.DefaultSettings(), testJob("j"))

			h.now = (t0 + 10) * 1000
			win := model.Window{Scope: model.ScopeGroup, Name: "g"}
			if test.until != 0 {
				win.UntilMillis = h.now + test.until
			}
			mustAccept(t, h.apply(&SetWindow{Window: win}))
			h.now += 10_000
			if test.until == 0 {
				h.apply(&LiftWindow{Scope: model.ScopeGroup, Name: "g"})
			}
			h.now += 10_000

			if got := h.claim("j", t0+10+test.tick); (got.Skip == model.SkipMaintenance) != test.skip {
				t.Fatalf("claim = %+v, want a maintenance skip exactly if the window covers the tick", got)
			}
		})
	}
}

// A window that was set and canceled by a clock that was ahead must not cause ticks to be skipped until that time.
func TestWindowEntirelyInFutureSkipsNoTicks(t *testing.T) {
	h := newHarness(t)
	h.configure(model.DefaultSettings(), testJob("j"))
	h.now = (t0 + 3600) * 1000
	h.apply(&SetWindow{Window: model.Window{Scope: model.ScopeAll}})
	h.now += 1000
	h.apply(&LiftWindow{Scope: model.ScopeAll})
	h.now = (t0 + 10) * 1000
	if got := h.claim("j", t0+10); got.Outcome != model.ClaimRun {
		t.Fatalf("claim = %+v, want a run", got)
	}
}

// A window ends when its cancellation is committed, even if the cancellation has a timestamp in the future.
func TestWindowCanceledByFastClockEndsAtOnce(t *testing.T) {
	h := newHarness(t)
	j := testJob("j")
	j.AllowOverlap = true
	h.configure(model.DefaultSettings(), j)
	h.now = (t0 + 10) * 1000
	h.apply(&SetWindow{Window: model.Window{Scope: model.ScopeAll}})
	h.now += hourMillis
	h.apply(&LiftWindow{Scope: model.ScopeAll})
	for _, offset := range []int64{30, 31, 3600, 3610, 3620} {
		h.now = (t0+offset)*1000 + 5
		if got := h.claim("j", t0+offset); got.Outcome != model.ClaimRun {
			t.Errorf("claim %d s after the window began = %+v, want a run", offset-10, got)
		}
	}
	h.now = (t0 + 3700) * 1000
	got := h.applyClaims(model.Claim{Job: "j", Digest: h.jobStatus("j").Digest, Tick: t0 + 3690})[0]
	if got.Outcome != model.ClaimRun {
		t.Errorf("late claim = %+v, want a run", got)
	}
}

// A claim may have an earlier timestamp than a cancellation that was committed before it. A tick that was under
// maintenance is still skipped.
func TestTickJustBeforeCancellationIsSkipped(t *testing.T) {
	for _, offset := range []int64{410, 400, 390, 0} {
		h := newHarness(t)
		h.configure(model.DefaultSettings(), testJob("j"))
		h.now = (t0 + 10) * 1000
		h.apply(&SetWindow{Window: model.Window{Scope: model.ScopeAll}})
		h.now = (t0+20)*1000 + 400
		h.apply(&LiftWindow{Scope: model.ScopeAll})
		h.now = (t0+20)*1000 + offset
		if got := h.claim("j", t0+20); got.Skip != model.SkipMaintenance {
			t.Errorf("claim %d ms after the tick = %+v, want a maintenance skip", offset, got)
		}
	}
}

func TestSetWindowRejectsInvalidWindows(t *testing.T) {
	h := newHarness(t)
	h.configure(model.DefaultSettings(), testJob("j"))

	tests := map[string]struct {
		win  model.Window
		want model.ErrorCode
	}{
		"no scope":        {model.Window{}, model.CodeInvalid},
		"unknown scope":   {model.Window{Scope: 9, Name: "x"}, model.CodeInvalid},
		"all with a name": {model.Window{Scope: model.ScopeAll, Name: "x"}, model.CodeInvalid},
		"a group without": {model.Window{Scope: model.ScopeGroup}, model.CodeInvalid},
		"a paused machine": {model.Window{Scope: model.ScopeMachine, Name: "m", Pause: true},
			model.CodeInvalid},
		"an unknown paused": {model.Window{Scope: model.ScopeJob, Name: "x", Pause: true},
			model.CodeNotFound},
		"over before it began": {model.Window{Scope: model.ScopeAll, UntilMillis: h.now},
			model.CodeInvalid},
	}

	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			mustReject(t, h.apply(&SetWindow{Window: test.win}), test.want)
		})
	}
}

func TestSetWindowAndLiftWindowAreIdempotent(t *testing.T) {
	h := newHarness(t)
	h.configure(model.DefaultSettings(), testJob("j"))

	setWindow := &SetWindow{Window: model.Window{Scope: model.ScopeMachine, Name: "m", Reason: "RAM"}}
	first := h.apply(setWindow).(SetWindowResult)
	h.now += 5000
	if again := h.apply(setWindow); again != first {
		t.Fatalf("repeated SetWindow = %+v, want %+v", again, first)
	}

	setWindow.Window.UntilMillis = h.now + 1000
	longer := h.apply(setWindow).(SetWindowResult).Window
	if longer.FromMillis != first.Window.FromMillis || len(h.store.View().Windows()) != 1 || longer.Actor != "tester" {
		t.Fatalf("windows = %+v, want one with its original start and actor", h.store.View().Windows())
	}

	cancel := &LiftWindow{Scope: model.ScopeMachine, Name: "m"}
	if got := h.apply(cancel).(LiftWindowResult); got.Count != 1 || got.File {
		t.Fatalf("LiftWindow = %+v, want 1 window lifted", got)
	}

	if got := h.apply(cancel).(LiftWindowResult); got.Count != 1 || got.File {
		t.Fatalf("repeated LiftWindow = %+v, want 1 window lifted again", got)
	}

	h.now++
	if got := h.apply(cancel).(LiftWindowResult); got.Count != 0 || got.File {
		t.Fatalf("later LiftWindow = %+v, want nothing lifted", got)
	}

	count := make(map[model.EventType]int)
	for _, e := range h.events() {
		count[e.Type]++
	}
	if count[model.EventWindowSet] != 2 || count[model.EventWindowLifted] != 1 {
		t.Fatalf("event counts = %v, want 2 windows set and 1 lifted", count)
	}
}

// Windows and retention change no high-water marks or definitions, so they must not make the scheduler plan again.
// Scanning 10,000 jobs after each pause would delay claims.
func TestWindowsAndRetentionDoNotTriggerReplanning(t *testing.T) {
	h := newHarness(t)
	h.configure(settingsWithLimits(func(s *model.Settings) { s.HistoryTargets = 0 }), testJob("j"))
	h.runToEnd("j", 0)
	var needsReplan bool
	h.store.opts.OnChange = func(c Change) { needsReplan = needsReplan || c.NeedsReplan }
	h.apply(&SetWindow{Window: model.Window{Scope: model.ScopeJob, Name: "j", Pause: true}})
	h.apply(&LiftWindow{Scope: model.ScopeJob, Name: "j", Pause: true})
	if got := h.apply(&Retain{}).(Retained); got.Runs != 1 || needsReplan {
		t.Errorf("Retain = %+v, replan = %t; want 1 run deleted and no replan", got, needsReplan)
	}
	h.applyAsLeader(&PullMarks{RewindToUnix: t0})
	if !needsReplan {
		t.Error("PullMarks did not trigger a replan")
	}
}

func TestWindowsFromConfigurationFiles(t *testing.T) {
	h := newHarness(t)
	applyFiles := func(maintenance model.FileMaintenance) {
		t.Helper()
		c := &ApplyConfig{ID: fmt.Sprint(h.index), Last: true, Settings: []byte("{}"), Maintenance: maintenance}
		mustAccept(t, h.applyAsLeader(c))
	}

	activeWindows := func() (names []string) {
		for _, win := range h.store.state.windows.list {
			if isWindowActive(win, h.now) {
				names = append(names, fmt.Sprint(win.Scope, win.Name, win.FromFiles))
			}
		}
		return names
	}

	applyFiles(model.FileMaintenance{Global: true, Machines: []string{"a", "b", "b"}})
	if got := h.apply(&LiftWindow{Scope: model.ScopeAll}).(LiftWindowResult); got.Count != 0 || !got.File {
		t.Fatalf("LiftWindow = %+v, want nothing lifted and File set", got)
	}

	h.apply(&SetWindow{Window: model.Window{Scope: model.ScopeMachine, Name: "a"}})
	h.now -= 60_000 // the next revision comes from a node whose clock lags behind
	applyFiles(model.FileMaintenance{Machines: []string{"b", "c"}})
	h.now += 120_000
	want := []string{"machinebtrue", "machineafalse", "machinectrue"}
	if got := activeWindows(); !reflect.DeepEqual(got, want) {
		t.Fatalf("active windows = %v, want %v", got, want)
	}

	applyFiles(model.FileMaintenance{})
	if got, want := activeWindows(), []string{"machineafalse"}; !reflect.DeepEqual(got, want) {
		t.Fatalf("active windows = %v, want %v", got, want)
	}
}

func TestRetainDeletesEndedWindows(t *testing.T) {
	h := newHarness(t)
	h.configure(model.DefaultSettings(), testJob("j"))

	h.apply(&SetWindow{Window: model.Window{Scope: model.ScopeAll, UntilMillis: h.now + 1000}})
	h.apply(&SetWindow{Window: model.Window{Scope: model.ScopeMachine, Name: "m"}})
	h.now += 1000 + endedWindowTTLMillis
	h.apply(&Retain{})
	if n := len(h.store.View().Windows()); n != 2 {
		t.Fatalf("%d windows, want 2", n)
	}

	h.now++
	h.apply(&Retain{})
	if list := h.store.View().Windows(); len(list) != 1 || list[0].Name != "m" {
		t.Fatalf("windows = %+v, want only the one for m", list)
	}

	list := make([]*model.Window, maxStoredWindows+10)
	for i := range list {
		list[i] = &model.Window{
			Scope:          model.ScopeMachine,
			Name:           fmt.Sprint(i),
			FromMillis:     h.now,
			CanceledMillis: h.now - int64(boolToInt(i >= 5)),
		}
	}
	list[0].CanceledMillis = 0
	h.store.state.windows = newWindowSet(list)
	h.apply(&Retain{})
	if got := h.store.state.windows.list; len(got) != maxStoredWindows || got[0] != list[0] || got[1] != list[11] {
		t.Fatalf("%d windows are kept, want maxStoredWindows with the oldest ended ones deleted", len(got))
	}
}

func TestBeginEpoch(t *testing.T) {
	h := newHarnessWithActiveRuns(t)
	h.now = (t0 + 50) * 1000
	granted, launched := model.TargetRef{Run: 1}, model.TargetRef{Run: 1, Target: 3}
	ended := h.run(4).EndedMillis
	mustAccept(t, h.apply(&BeginEpoch{Epoch: 2, Reason: "restored"}))
	v := h.store.View()
	if v.Epoch() != 2 || v.UnfinishedCount() != 0 || h.jobStatus("a").DecidedThrough != t0+50 ||
		h.jobStatus("b").DecidedThrough != t0+50 {
		t.Fatalf("epoch %d, %d unfinished, marks %d and %d; want 2, 0 and both marks at t0+50",
			v.Epoch(), v.UnfinishedCount(), h.jobStatus("a").DecidedThrough, h.jobStatus("b").DecidedThrough)
	}
	for _, ref := range []model.TargetRef{granted, launched, {Run: 2}, {Run: 2, Target: 1}} {
		if got := h.target(ref); got.State != model.Lost || !got.Assumed || got.Text != "restored" {
			t.Fatalf("target = %+v, want presumed lost with text \"restored\"", got)
		}
	}
	if r := h.run(3); r.State != model.RunLaunchFailed || r.Text != "restored" || h.run(4).EndedMillis != ended {
		t.Fatalf("run 3 = %+v, want launch-failed with text \"restored\", and run 4 unchanged", r)
	}

	// The new epoch begins under maintenance.
	mustReject(t, h.apply(&StartRun{Request: model.StartRequest{Job: "a", IdempotencyKey: "k"}}), model.CodeConflict)
	if resp := h.report(granted, 1, resultUpdate(1, 0)); !resp.Done {
		t.Fatalf("report of the grant holder = %+v, want Done", resp)
	}

	h.apply(&LiftWindow{Scope: model.ScopeAll})
	h.now += 1000
	events := h.store.View().NextEventSeq()
	h.apply(&BeginEpoch{Epoch: 2})
	h.apply(&BeginEpoch{Epoch: 1})
	if h.store.View().Epoch() != 2 || h.store.View().NextEventSeq() != events {
		t.Fatal("BeginEpoch with a current or older epoch had an effect")
	}

	// Run numbers jump ahead, because wrappers may still refer to numbers that the lost state had assigned.
	got := h.apply(&StartRun{Request: model.StartRequest{Job: "a", IdempotencyKey: "k"}}).(RunStarted)
	if got.Run <= epochRunNumberGap {
		t.Fatalf("run number = %d, want more than epochRunNumberGap", got.Run)
	}
}

func TestPullMarksKeepsRunsOfFutureTicks(t *testing.T) {
	h := newHarness(t)
	a, b := testJob("a"), testJob("b")
	a.AllowOverlap = true
	h.configure(model.DefaultSettings(), a, b)

	h.now = (t0 + 1000) * 1000
	futureClaim := h.claim("a", t0+1000)
	h.now = (t0 + 10) * 1000
	h.applyAsLeader(&PullMarks{RewindToUnix: t0 + 10})
	if h.jobStatus("a").DecidedThrough != t0+10 || h.jobStatus("b").DecidedThrough != t0 {
		t.Fatalf("marks = %d and %d, want t0+10 and t0", h.jobStatus("a").DecidedThrough,
			h.jobStatus("b").DecidedThrough)
	}

	h.now += 1000
	if got := h.claim("a", t0+11); got.Outcome != model.ClaimRun || got.Run == futureClaim.Run {
		t.Fatalf("claim = %+v, want a new run", got)
	}

	h.now = (t0 + 1000) * 1000
	if got := h.claim("a", t0+1000); got != futureClaim {
		t.Fatalf("claim = %+v, want the tick's existing run", got)
	}
	if h.jobStatus("a").DecidedThrough != t0+1000 {
		t.Fatalf("mark = %d, want t0+1000", h.jobStatus("a").DecidedThrough)
	}
}

// If the first tick in a series of skips already has a run, from a clock that was ahead, the claim decides only that
// tick.
func TestPullMarksThenSkipSeriesOverExistingRun(t *testing.T) {
	h := newHarness(t)
	h.configure(model.DefaultSettings(), testJob("j"))

	h.now = (t0 + 100) * 1000
	futureClaim := h.claim("j", t0+100)
	h.now = (t0 + 10) * 1000
	h.applyAsLeader(&PullMarks{RewindToUnix: t0 + 10})
	h.now = (t0 + 200) * 1000

	missed := func(tick int64, count uint64) model.ClaimResult {
		c := model.Claim{
			Job:      "j",
			Digest:   h.jobStatus("j").Digest,
			Tick:     tick,
			Skip:     model.SkipMissed,
			LastTick: t0 + 130,
			Count:    count,
		}
		return h.applyAsLeader(&ClaimRuns{Claims: []model.Claim{c}}).(ClaimRunsResult).Results[0]
	}

	if got := missed(t0+100, 3); got != futureClaim || h.jobStatus("j").DecidedThrough != t0+100 {
		t.Fatalf("claim = %+v, mark = %d; want the existing run and t0+100", got, h.jobStatus("j").DecidedThrough)
	}
	if got := missed(t0+110, 2); got.Outcome != model.ClaimSkipped || h.jobStatus("j").DecidedThrough != t0+130 {
		t.Fatalf("claim = %+v, mark = %d; want a skip and t0+130", got, h.jobStatus("j").DecidedThrough)
	}
}

func TestWindowEndIsExclusive(t *testing.T) {
	h := newHarness(t)
	h.configure(model.DefaultSettings(), testJob("j"))
	_, launch := h.launchRun("j", t0+1, "a", "b")
	h.apply(&SetWindow{Window: model.Window{Scope: model.ScopeMachine, Name: "a", UntilMillis: h.now + 1000}})
	h.apply(&SetWindow{Window: model.Window{Scope: model.ScopeMachine, Name: "b", UntilMillis: h.now + 1001}})
	h.now += 1000
	if !h.requestGrant(launch, 0, 1).Granted || h.requestGrant(launch, 1, 1).Granted {
		t.Fatal("want a start granted on a (window ended) and denied on b (1 ms left)")
	}
}

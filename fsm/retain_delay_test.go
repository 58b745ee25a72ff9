package fsm

import (
	"encoding/json"
	"slices"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/storage/backup"
)

// advanceTime advances the clock and the retention clock by d, with a retention round every ten minutes.
func (h *harness) advanceTime(d time.Duration) {
	for end := h.now + d.Milliseconds(); h.now < end; {
		h.now = min(h.now+maxRetentionClockStepMillis, end)
		h.apply(&Retain{Round: h.store.View().NextRetentionRound()})
	}
}

// storedHistory returns the number of runs and the bytes of their output.
func (h *harness) storedHistory() DeletionEstimate {
	return DeletionEstimate{Runs: len(h.keptRuns()), OutputBytes: h.store.View().OutputBytes()}
}

var limitReductions = map[string]func(*model.Settings){
	"history_age":     func(s *model.Settings) { s.HistoryAge = time.Hour },
	"history_runs":    func(s *model.Settings) { s.HistoryRuns = 2 },
	"history_targets": func(s *model.Settings) { s.HistoryTargets = 5 },
	"output_total":    func(s *model.Settings) { s.OutputTotal = 4500 },
}

// fillHistory stores ten runs with output, which end two hours before it returns.
func (h *harness) fillHistory() {
	h.configure(settingsWithLimits(func(*model.Settings) {}), testJob("j"))
	for range 10 {
		h.runWithOutput("j", 1000, 0)
	}
	h.advanceTime(2 * time.Hour)
}

func TestLoweredLimitDeletesEstimatedAmountAfterDelay(t *testing.T) {
	for name, lower := range limitReductions {
		forOldAndNewRules(t, func(t *testing.T, h *harness, isRules5 bool) {
			h.fillHistory()
			before, estimate := h.storedHistory(), h.store.View().EstimateDeletion(settingsWithLimits(lower), h.now)
			h.configure(settingsWithLimits(lower), testJob("j"))
			h.advanceTime(59 * time.Minute)
			if kept := h.storedHistory() == before; kept != isRules5 {
				t.Errorf("%s: all history kept during the delay = %t, want true under Rules5 only", name, kept)
			}
			h.advanceTime(time.Minute)
			after := h.storedHistory()
			runs, output := before.Runs-after.Runs, before.OutputBytes-after.OutputBytes
			estimateError := max(output-estimate.OutputBytes, estimate.OutputBytes-output)
			if output == 0 || runs != estimate.Runs || estimateError > before.OutputBytes/10 {
				t.Errorf("%s: deleted %d runs and %d bytes, want about the estimate %+v", name, runs, output, estimate)
			}
		})
	}
}

func TestEstimateCountsOldestRunsFirst(t *testing.T) {
	for _, runs := range []int{60, 2 * maxSamples} {
		h := newHarness(t)
		h.skipChecks, h.store.state.runs.runPackingConfig = true, defaultRunPackingConfig(nil)
		h.configure(settingsWithLimits(func(*model.Settings) {}), testJob("narrow"), testJob("wide"))
		for range runs {
			h.endAll(h.launchNext(h.resolveTo(h.startManually("narrow", nil), "m1")), 0)
		}
		for range runs / 10 {
			h.endAll(h.launchNext(h.resolveTo(h.startManually("wide", nil), "a", "b", "c", "d", "e")), 0)
		}
		lower := settingsWithLimits(func(s *model.Settings) { s.HistoryTargets = runs })
		if got := h.store.View().EstimateDeletion(lower, h.now); got.Runs != runs/2 {
			t.Errorf("estimated %+v, want %d of the narrow runs", got, runs/2)
		}
	}
}

func TestLoweredLimitCanBeReverted(t *testing.T) {
	for name, lower := range limitReductions {
		h := newHarness(t)
		h.fillHistory()
		before := h.storedHistory()
		h.configure(settingsWithLimits(lower), testJob("j"))
		h.advanceTime(30 * time.Minute)
		h.configure(settingsWithLimits(func(*model.Settings) {}), testJob("j"))
		ends := h.store.View().DeletionDelayEndMillis()
		h.advanceTime(2 * time.Hour)
		if got := h.storedHistory(); got != before || ends != 0 {
			t.Errorf("%s: history = %+v, want %+v; the delay ends at %d, want 0", name, got, before, ends)
		}
	}
}

func TestOnlyLoweringRestartsDelay(t *testing.T) {
	h := newHarness(t)
	h.fillHistory()
	for _, step := range []struct {
		runs     int
		restarts bool
	}{{5, true}, {5, false}, {6, false}, {2, true}} {
		want := h.store.View().DeletionDelayEndMillis()
		if step.restarts {
			want = h.now + hourMillis
		}
		h.configure(settingsWithLimits(func(s *model.Settings) { s.HistoryRuns = step.runs }), testJob("j"))
		if got := h.store.View().DeletionDelayEndMillis(); got != want {
			t.Errorf("history_runs: %d: the delay ends at %d, want %d", step.runs, got, want)
		}
		h.advanceTime(10 * time.Minute)
	}
}

func TestRaisingHistoryTargetsEndsItsWarning(t *testing.T) {
	forOldAndNewRules(t, func(t *testing.T, h *harness, isRules5 bool) {
		h.configure(settingsWithLimits(func(s *model.Settings) { s.HistoryTargets = 1 }), testJob("j"))
		h.runToEnd("j", 0)
		h.runToEnd("j", 0)
		h.apply(&Retain{})
		h.configure(settingsWithLimits(func(s *model.Settings) { s.HistoryTargets = 100 }), testJob("j"))
		if got := h.store.View().RunsDeletedEarly(); got != uint64(boolToInt(!isRules5)) {
			t.Errorf("DroppedEarly() = %d, want 0 under Rules5 and 1 before", got)
		}
	})
}

func TestOutputTotalDeletesOlderOutputBeforeNewest(t *testing.T) {
	h := newHarnessWithOutputTotal(t, 10_000)
	// These are the oldest runs, but too small to be worth deleting.
	tiny := []uint64{h.runWithOutput("quiet", 10, 0), h.runWithOutput("quiet", 10, 0)}
	var routine []uint64
	for range 4 {
		routine = append(routine, h.runWithOutput("chatty", 1000, 0)) // within the job's fair share
	}
	large := h.runWithOutput("flood", 7000, 0)
	h.assertOutputAfterRetain(slices.Concat(tiny, routine[2:], []uint64{large})...)
}

func TestLastSuccessLosesOutputBeforeLastFailure(t *testing.T) {
	h := newHarnessWithOutputTotal(t, 10_000)
	failure := h.runWithOutput("quiet", 4000, 1)
	h.runWithOutput("chatty", 4000, 0)
	newest := h.runWithOutput("flood", 4000, 1)
	h.assertOutputAfterRetain(failure, newest)
}

func TestNewestFailureKeepsOutputAboveTotal(t *testing.T) {
	h := newHarnessWithOutputTotal(t, 10_000)
	old, newer := h.runWithOutput("quiet", 1000, 0), h.runWithOutput("quiet", 1000, 0)
	flood := h.startWithOutput("flood", 50_000)
	h.assertOutputAfterRetain(old, newer, flood.Run)
	h.report(flood, 1, resultUpdate(2, 1))
	h.assertOutputAfterRetain(old, newer, flood.Run)
	next := h.runWithOutput("chatty", 1000, 1)
	h.assertOutputAfterRetain(old, newer, next)
}

func TestPreviewBackupUsesLimitsThatBecomeActive(t *testing.T) {
	keepRuns := func(n int) model.Settings {
		return settingsWithLimits(func(s *model.Settings) { s.HistoryRuns = n })
	}
	for pushed, wantDeleted := range map[bool]int{false: 8, true: 3} {
		h := newHarness(t)
		h.fillHistory()
		active := h.store.View().Revision()
		mustAccept(t, h.applyAsLeader(&ApplyConfig{
			ID: "new", Last: true, BaseRevision: active.Number, Pushed: pushed,
			Jobs: active.Jobs, Settings: must(json.Marshal(keepRuns(7))),
		}))
		var chunks [][]byte
		for _, part := range h.takeBackup(false) {
			if part.Kind == backup.KindSnapshot {
				chunks = append(chunks, part.Data)
			}
		}
		got, err := PreviewBackup(chunks, keepRuns(2), h.now)
		if err != nil || got.ConfigPushed != pushed || got.Deletes.Runs != wantDeleted {
			t.Errorf("pushed %t: got %+v, %v; want %d runs deleted", pushed, got, err, wantDeleted)
		}
	}
}

package fsm

import (
	"encoding/json"
	"slices"
	"testing"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/backup"
)

// passTime lets the clock and the state's age advance, with a round of retention every ten minutes.
func (w *world) passTime(d time.Duration) {
	for end := w.now + d.Milliseconds(); w.now < end; {
		w.now = min(w.now+maxClockStepMillis, end)
		w.do(&Retain{Round: w.m.View().NextRetain()})
	}
}

// storedHistory returns the number of runs and the bytes of their output.
func (w *world) storedHistory() Deletion {
	return Deletion{Runs: len(w.kept()), Output: w.m.View().OutputBytes()}
}

var lowerLimits = map[string]func(*saltpeter.Settings){
	"history_age":     func(s *saltpeter.Settings) { s.HistoryAge = time.Hour },
	"history_runs":    func(s *saltpeter.Settings) { s.HistoryRuns = 2 },
	"history_targets": func(s *saltpeter.Settings) { s.HistoryTargets = 5 },
	"output_total":    func(s *saltpeter.Settings) { s.OutputTotal = 4500 },
}

// fillHistory stores ten runs with output, which end two hours before it returns.
func (w *world) fillHistory() {
	w.config(limits(func(*saltpeter.Settings) {}), testJob("j"))
	for range 10 {
		w.printed("j", 1000, 0)
	}
	w.passTime(2 * time.Hour)
}

func TestLoweredLimitDeletesWhatWasEstimatedAfterDelay(t *testing.T) {
	for name, lower := range lowerLimits {
		forOldAndNewRules(t, func(t *testing.T, w *world, isNew bool) {
			w.fillHistory()
			before, estimate := w.storedHistory(), w.m.View().WouldDelete(limits(lower), w.now)
			w.config(limits(lower), testJob("j"))
			w.passTime(59 * time.Minute)
			if kept := w.storedHistory() == before; kept != isNew {
				t.Errorf("%s: everything is kept during the delay: %t", name, kept)
			}
			w.passTime(time.Minute)
			after := w.storedHistory()
			runs, output := before.Runs-after.Runs, before.Output-after.Output
			miss := max(output-estimate.Output, estimate.Output-output)
			if output == 0 || runs != estimate.Runs || miss > before.Output/10 {
				t.Errorf("%s: deleted %d runs and %d bytes, estimated %+v", name, runs, output, estimate)
			}
		})
	}
}

func TestEstimateCountsOldestRunsFirst(t *testing.T) {
	for _, runs := range []int{60, 2 * maxSamples} {
		w := newWorld(t)
		w.do(&Rules5{})
		w.unchecked, w.m.state.runs.packingConfig = true, defaultPacking(nil)
		w.config(limits(func(*saltpeter.Settings) {}), testJob("narrow"), testJob("wide"))
		for range runs {
			w.endAll(w.launchNext(w.resolveTo(w.startManually("narrow", nil), "m1")), 0)
		}
		for range runs / 10 {
			w.endAll(w.launchNext(w.resolveTo(w.startManually("wide", nil), "a", "b", "c", "d", "e")), 0)
		}
		lower := limits(func(s *saltpeter.Settings) { s.HistoryTargets = runs })
		if got := w.m.View().WouldDelete(lower, w.now); got.Runs != runs/2 {
			t.Errorf("estimated %+v, want %d of the narrow runs", got, runs/2)
		}
	}
}

func TestLoweredLimitCanBeTakenBack(t *testing.T) {
	for name, lower := range lowerLimits {
		w := newWorld(t)
		w.do(&Rules5{})
		w.fillHistory()
		before := w.storedHistory()
		w.config(limits(lower), testJob("j"))
		w.passTime(30 * time.Minute)
		w.config(limits(func(*saltpeter.Settings) {}), testJob("j"))
		ends := w.m.View().DelayEnds()
		w.passTime(2 * time.Hour)
		if got := w.storedHistory(); got != before || ends != 0 {
			t.Errorf("%s: %+v is left of %+v, and the delay ends at %d", name, got, before, ends)
		}
	}
}

func TestOnlyLoweringRestartsDelay(t *testing.T) {
	w := newWorld(t)
	w.do(&Rules5{})
	w.fillHistory()
	for _, step := range []struct {
		runs     int
		restarts bool
	}{{5, true}, {5, false}, {6, false}, {2, true}} {
		want := w.m.View().DelayEnds()
		if step.restarts {
			want = w.now + hour
		}
		w.config(limits(func(s *saltpeter.Settings) { s.HistoryRuns = step.runs }), testJob("j"))
		if got := w.m.View().DelayEnds(); got != want {
			t.Errorf("history_runs: %d: the delay ends at %d, want %d", step.runs, got, want)
		}
		w.passTime(10 * time.Minute)
	}
}

func TestRaisingHistoryTargetsEndsItsWarning(t *testing.T) {
	forOldAndNewRules(t, func(t *testing.T, w *world, isNew bool) {
		w.config(limits(func(s *saltpeter.Settings) { s.HistoryTargets = 1 }), testJob("j"))
		w.ended("j", 0)
		w.ended("j", 0)
		w.do(&Retain{})
		w.config(limits(func(s *saltpeter.Settings) { s.HistoryTargets = 100 }), testJob("j"))
		if got := w.m.View().DroppedEarly(); got != uint64(boolToInt(!isNew)) {
			t.Errorf("%d runs count as deleted early", got)
		}
	})
}

func TestOlderOutputOfLargeJobsGoesBeforeNewest(t *testing.T) {
	w := outputWorld(t, 10_000)
	w.do(&Rules5{})
	tiny := []uint64{w.printed("quiet", 10, 0), w.printed("quiet", 10, 0)} // the oldest, but not worth deleting
	var routine []uint64
	for range 4 {
		routine = append(routine, w.printed("chatty", 1000, 0)) // within its share
	}
	large := w.printed("flood", 7000, 0)
	w.wantOutput(slices.Concat(tiny, routine[2:], []uint64{large})...)
}

func TestLastSuccessLosesOutputBeforeLastFailure(t *testing.T) {
	w := outputWorld(t, 10_000)
	w.do(&Rules5{})
	failure := w.printed("quiet", 4000, 1)
	w.printed("chatty", 4000, 0)
	newest := w.printed("flood", 4000, 1)
	w.wantOutput(failure, newest)
}

func TestNewestFailureStaysAboveTotal(t *testing.T) {
	w := outputWorld(t, 10_000)
	w.do(&Rules5{})
	old, newer := w.printed("quiet", 1000, 0), w.printed("quiet", 1000, 0)
	flood := w.printing("flood", 50_000)
	w.wantOutput(old, newer, flood.Run)
	w.say(flood, 1, saltpeter.Update{Kind: saltpeter.UpdateResult, Seq: 2, Code: 1})
	w.wantOutput(old, newer, flood.Run)
	next := w.printed("chatty", 1000, 1)
	w.wantOutput(old, newer, next)
}

func TestPreviewBackupUsesLimitsThatBecomeActive(t *testing.T) {
	keepRuns := func(n int) saltpeter.Settings { return limits(func(s *saltpeter.Settings) { s.HistoryRuns = n }) }
	for pushed, wantDeleted := range map[bool]int{false: 8, true: 3} {
		w := newWorld(t)
		w.do(&Rules5{})
		w.fillHistory()
		active := w.m.View().Revision()
		mustDone(t, w.plan(&ApplyConfig{
			ID: "new", Last: true, From: active.Number, Pushed: pushed,
			Jobs: active.Jobs, Settings: must(json.Marshal(keepRuns(7))),
		}))
		var chunks [][]byte
		for _, part := range w.save(false) {
			if part.Kind == backup.KindRecord {
				chunks = append(chunks, part.Data)
			}
		}
		got, err := PreviewBackup(chunks, keepRuns(2), w.now)
		if err != nil || got.Pushed != pushed || got.Deletes.Runs != wantDeleted {
			t.Errorf("pushed %t: got %+v, %v; want %d runs deleted", pushed, got, err, wantDeleted)
		}
	}
}

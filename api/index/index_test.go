package index

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"github.com/syscollective/saltpeter/internal/model"
)

// fakeView is a mutable fake of the replicated state.
type fakeView struct {
	index   uint64
	runs    []*model.Run // run n is at index n-1; nil if it was deleted
	targets map[uint64][]model.Target
}

func (r *fakeView) Index() uint64 { return r.index }

func (r *fakeView) Run(num uint64) (*model.Run, bool) {
	if num == 0 || num > uint64(len(r.runs)) || r.runs[num-1] == nil {
		return nil, false
	}
	return r.runs[num-1], true
}

func (r *fakeView) Runs(before uint64, yield func(*model.Run) bool) {
	for _, run := range slices.Backward(r.runs) {
		if run != nil && (before == 0 || run.Num < before) && !yield(run) {
			return
		}
	}
}

func (r *fakeView) RunsOfJob(job string, before uint64, yield func(*model.Run) bool) {
	r.Runs(before, func(run *model.Run) bool { return run.Job != job || yield(run) })
}

func (r *fakeView) TargetsOf(num uint64, from uint32, yield func(model.Target) bool) {
	for _, t := range r.targets[num][from:] {
		if !yield(t) {
			return
		}
	}
}

func (r *fakeView) TargetStates(num uint64, yield func(uint32, string, model.TargetState) bool) {
	r.TargetsOf(num, 0, func(t model.Target) bool { return yield(t.Ref.Target, t.Machine, t.State) })
}

// updateRun replaces a run with a modified copy, as the replicated state does.
func (r *fakeView) updateRun(num uint64, modify func(*model.Run, []model.Target)) {
	run, targets := *r.runs[num-1], slices.Clone(r.targets[num])
	modify(&run, targets)
	run.Counts = model.Counts{}
	for _, t := range targets {
		run.Counts[t.State]++
	}
	r.runs[num-1], r.targets[num] = &run, targets
}

const baseMillis = int64(1_800_000_000_000)

// mutateRandomRun adds or changes a random run, and returns its number.
func (r *fakeView) mutateRandomRun(rnd *rand.Rand, now int64) uint64 {
	if len(r.runs) == 0 || rnd.IntN(3) == 0 {
		num := uint64(len(r.runs) + 1)
		job := fmt.Sprint("job", rnd.IntN(4))
		r.runs = append(r.runs, &model.Run{
			Num: num, ID: fmt.Sprint(num), Job: job, Group: job[3:], State: model.RunRunning, ClaimedMillis: now,
		})
		for i := range 1 + rnd.IntN(3) {
			r.targets[num] = append(r.targets[num], model.Target{
				Ref:            model.TargetRef{Run: num, Target: uint32(i)},
				Machine:        fmt.Sprint("m", i+rnd.IntN(2)*3),
				LaunchedMillis: now,
			})
		}
		return num
	}
	num := uint64(1 + rnd.IntN(len(r.runs)))
	if r.runs[num-1] == nil {
		return num
	}
	r.updateRun(num, func(run *model.Run, targets []model.Target) {
		for i := range targets {
			targets[i].State = []model.TargetState{
				model.Started, model.OK, model.Failed, model.Unreachable,
			}[rnd.IntN(4)]
			targets[i].StartedMillis, targets[i].EndedMillis = now, now
		}
		run.State = []model.RunState{model.RunOK, model.RunFailed, model.RunKilled}[rnd.IntN(3)]
		run.EndedMillis = now
	})
	return num
}

// indexContents holds all summaries of an Index.
type indexContents struct {
	Jobs    []*Job
	Minutes [MinutesBack + 1]MinuteRunCounts
	Fleet   map[string]Machine
}

func mustReadIndex(t *testing.T, x *Index, r *fakeView, now int64) (out indexContents) {
	t.Helper()
	var err error
	if out.Jobs, err = x.Jobs(t.Context(), []string{"job0", "job1", "job2", "job3"}, r.index); err != nil {
		t.Fatal(err)
	}
	out.Minutes, err = x.RunCountsPerMinute(
		t.Context(),
		now/1000,
		r.index,
		func(group string) bool { return group != "3" },
	)
	if err != nil {
		t.Fatal(err)
	}
	out.Fleet = map[string]Machine{}
	err = x.ForEachMachine(t.Context(), r.index, func(m *Machine) {
		clone := *m
		clone.Results, clone.Failed = slices.Clone(m.Results), slices.Clone(m.Failed)
		out.Fleet[m.Name] = clone
	})
	if err != nil {
		t.Fatal(err)
	}
	return out
}

// An index that is updated incrementally must equal one that is built from scratch.
func TestIncrementalUpdateMatchesRebuild(t *testing.T) {
	for seed := range uint64(20) {
		rnd := rand.New(rand.NewPCG(seed, 1))
		r := &fakeView{targets: map[uint64][]model.Target{}}
		view := func(context.Context) (View, error) { return r, nil }
		tracker := NewChangeTracker()
		incremental := New(tracker, view)
		now := baseMillis
		for range 300 {
			now += int64(rnd.IntN(40_000))
			r.index++
			if rnd.IntN(5) == 0 {
				tracker.Advance(r.index)
				continue
			}
			tracker.Record(r.index, []uint64{r.mutateRandomRun(rnd, now)}, false)
			if rnd.IntN(4) > 0 {
				continue
			}
			got, want := mustReadIndex(t, incremental, r, now), mustReadIndex(t, New(nil, view), r, now)
			if !reflect.DeepEqual(got.Jobs, want.Jobs) {
				t.Fatalf("seed %d, index %d: jobs differ", seed, r.index)
			}
			if got.Minutes != want.Minutes {
				t.Fatalf("seed %d, index %d: minutes\n%v, want\n%v", seed, r.index, got.Minutes, want.Minutes)
			}
			for name, m := range want.Fleet {
				if other := got.Fleet[name]; !reflect.DeepEqual(other.Results, m.Results) {
					t.Fatalf("seed %d, index %d: %s is\n%+v, want\n%+v", seed, r.index, name, other, m)
				}
			}
			if len(got.Fleet) != len(want.Fleet) {
				t.Fatalf("machines = %v, want %v",
					slices.Collect(maps.Keys(got.Fleet)), slices.Collect(maps.Keys(want.Fleet)))
			}
		}
	}
}

// The index must not outgrow the replicated state.
func TestIndexDropsMachinesOfDeletedRuns(t *testing.T) {
	r := &fakeView{index: 1, targets: map[uint64][]model.Target{}}
	tracker := NewChangeTracker()
	x := New(tracker, func(context.Context) (View, error) { return r, nil })
	rnd := rand.New(rand.NewPCG(1, 1))
	tracker.Record(1, []uint64{r.mutateRandomRun(rnd, baseMillis)}, false)
	if n := len(mustReadIndex(t, x, r, baseMillis).Fleet); n == 0 {
		t.Fatal("the index has no machines before the deletion")
	}
	r.runs[0] = nil
	if n := len(mustReadIndex(t, x, r, baseMillis).Fleet); n != 0 {
		t.Errorf("got %d machines after their runs were deleted, want 0", n)
	}
	if n := len(mustReadIndex(t, x, r, baseMillis+61*60_000).Minutes); n != MinutesBack+1 || len(x.minutes.runs) != 0 ||
		len(x.minutes.counts) != 0 {
		t.Errorf("after an hour: %d runs in %d minutes, want none and a full range of minutes",
			len(x.minutes.runs), len(x.minutes.counts))
	}
}

// After startup, a machine that last ran long ago must appear eventually, and no step may exceed its budget.
func TestFleetLoadsHistoryInSteps(t *testing.T) {
	const perStep = workPerStep/(workPerRun+1) + 1
	r := &fakeView{index: 1, targets: map[uint64][]model.Target{}}
	for num := uint64(1); num <= 2*perStep+1; num++ {
		run := &model.Run{Num: num}
		target := model.Target{Machine: "busy", State: model.OK, StartedMillis: baseMillis}
		if num == 1 {
			target.Machine = "rare"
		}
		if num == 2 {
			target.State = model.Failed
		}
		run.Counts[target.State]++
		r.runs, r.targets[num] = append(r.runs, run), []model.Target{target}
	}
	x := New(nil, func(context.Context) (View, error) { return r, nil })
	if err := x.ForEachMachine(t.Context(), 0, func(*Machine) {}); err != nil || len(x.fleet) != 1 {
		t.Fatalf("the first step loaded %d machines, error %v, want 1", len(x.fleet), err)
	}
	if more, last := x.loadNextHistoryBatch(t.Context()), x.loadNextHistoryBatch(t.Context()); !more || last {
		t.Errorf("more history after step 2 = %t, after step 3 = %t, want true, false", more, last)
	}
	if busy := x.fleet["busy"]; x.fleet["rare"] == nil || len(busy.Failed) != 1 || len(busy.Results) != maxRecent ||
		busy.lastRunNumber() != 2*perStep+1 {
		t.Errorf("rare = %+v, busy = %+v, want both loaded from the whole history", x.fleet["rare"], busy)
	}
}

// Summarizing a job that has always failed must not scan its whole history.
func TestSummarizeJobLimitsStreak(t *testing.T) {
	r := &fakeView{}
	for num := range uint64(5000) {
		r.runs = append(r.runs, &model.Run{
			Num: num + 1, Job: "j", State: model.RunFailed, ClaimedMillis: baseMillis, EndedMillis: baseMillis + 10,
		})
	}
	if j := summarizeJob(r, "j"); j.Streak != MaxStreak || len(j.Recent) != maxRecent || j.Usual != 0 {
		t.Errorf("InARow = %d, %d recent runs, want MaxInARow, maxRecent and Usual 0", j.Streak, len(j.Recent))
	}
}

func TestUsualDurationIgnoresCatchUpRuns(t *testing.T) {
	r := &fakeView{}
	for i, cause := range []string{model.CauseTick, model.CauseCatchUp, model.CauseCatchUp} {
		r.runs = append(r.runs, &model.Run{
			Num: uint64(i + 1), Job: "j", State: model.RunOK, Cause: cause, ClaimedMillis: baseMillis,
			EndedMillis: baseMillis + 10,
		})
	}
	r.runs[0].EndedMillis = baseMillis + 5000
	if got := summarizeJob(r, "j").Usual.Milliseconds(); got != 5000 {
		t.Errorf("Usual = %d ms, want the 5000 of the scheduled run", got)
	}
}

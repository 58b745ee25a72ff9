package fsm

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/syscollective/saltpeter"
)

// limits gives settings in which nothing is limited but what change sets.
func limits(change func(*saltpeter.Settings)) saltpeter.Settings {
	set := saltpeter.DefaultSettings()
	set.HistoryRuns, set.HistoryTargets, set.OutputTotal, set.HistoryAge = 1<<30, 1<<30, 1<<40, 1000*24*time.Hour
	change(&set)
	return set
}

// ended makes a run of a job that ends at once with a code, and gives its number.
func (w *world) ended(name string, code int) uint64 {
	w.t.Helper()
	w.now += 1000
	r, l := w.running(name, w.now/1000, "m")
	w.ask(l, 0, 1)
	w.say(refOf(l, 0), 1, saltpeter.Update{Kind: saltpeter.UpdateOutput, Seq: 1, Data: []byte("0123456789")}, saltpeter.Update{Kind: saltpeter.UpdateResult, Seq: 2, Code: code})
	return r.Num
}

// kept lists the runs, oldest first.
func (w *world) kept() []uint64 { return w.m.state.runs.numbers() }

func (w *world) wantKept(want ...uint64) {
	w.t.Helper()
	if got := w.kept(); !slices.Equal(got, want) {
		w.t.Fatalf("kept are %v, want %v", got, want)
	}
	checkConsistent(w.t, w.m.state)
}

const hour = 3600 * 1000

func TestRunsPerJob(t *testing.T) {
	w := newWorld(t)
	w.config(limits(func(s *saltpeter.Settings) { s.HistoryRuns = 3 }), testJob("a"), testJob("b"))
	ok, fail := w.ended("a", 0), w.ended("a", 1)
	nums := []uint64{ok, fail}
	for range 4 {
		nums = append(nums, w.ended("a", 1))
	}
	other := w.ended("b", 0)
	w.now += hour - 2000
	if got := w.do(&Retain{}).(Retained); got.Runs != 3 {
		t.Fatalf("%+v: all that ended an hour ago may go, but the newest success", got)
	}
	w.wantKept(ok, nums[4], nums[5], other)
	w.now += 10 * hour
	if got := w.do(&Retain{}).(Retained); got != (Retained{}) {
		t.Fatalf("%+v", got)
	}
	for range 3 {
		w.ended("a", 0)
	}
	w.now += hour
	w.do(&Retain{})
	w.wantKept(6, 7, 9, 10) // the newest failure, b's run, and with it three of a
}

func TestAge(t *testing.T) {
	w := newWorld(t)
	w.config(limits(func(s *saltpeter.Settings) { s.HistoryAge = 2 * time.Hour }), testJob("a"))
	first, second, last := w.ended("a", 0), w.ended("a", 0), w.ended("a", 0)
	w.now = w.run(first).EndedMillis + 2*hour
	w.do(&Retain{})
	w.wantKept(first, second, last)
	w.now++
	w.do(&Retain{})
	w.wantKept(second, last)
	w.now += 100 * hour
	w.do(&Retain{})
	w.wantKept(last) // a job's newest success stays
}

// TestARemovedJobIsForgotten: with its runs goes its definition, in which a secret may stand.
func TestARemovedJobIsForgotten(t *testing.T) {
	w := newWorld(t)
	set := limits(func(s *saltpeter.Settings) { s.HistoryAge = 2 * time.Hour })
	w.config(set, testJob("a"), testJob("b"))
	w.ended("a", 0)
	w.ended("a", 1)
	b := w.ended("b", 0)
	w.config(set, testJob("b"))
	w.now += 2*hour + 1
	w.do(&Retain{})
	w.wantKept(b)
	w.now += removedJobTTLSeconds * 1000
	w.do(&Retain{})
	w.config(set, testJob("b"))
	if _, ok := w.m.state.jobs.Get("a"); ok || w.m.state.definitions.Len() != 1 {
		t.Errorf("job a is known: %t; %d definitions", ok, w.m.state.definitions.Len())
	}
}

// TestARunOfTheFutureKeepsNoOthers: what a clock that was days ahead has claimed and ended stays until then, and stands in the
// way of no limit, not even when those days are over.
func TestARunOfTheFutureKeepsNoOthers(t *testing.T) {
	for name, limit := range map[string]func(*saltpeter.Settings){
		"by age":    func(s *saltpeter.Settings) { s.HistoryAge = 10 * time.Hour },
		"by number": func(s *saltpeter.Settings) { s.HistoryRuns = 10 },
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			w.config(limits(limit), testJob("a"))
			right := w.now
			w.now += 4 * 24 * hour
			ahead := w.ended("a", 0)
			w.now = right
			w.plan(&PullMarks{To: w.now / 1000})
			for range 5 * 24 {
				w.now += hour - 1000
				w.ended("a", 0)
				w.do(&Retain{})
				if _, ok := w.m.View().Run(ahead); !ok && w.now < right+4*24*hour {
					t.Fatal("its tick would be claimed again")
				}
				if n := len(w.kept()); n > 12 {
					t.Fatalf("%d runs are kept after %d hours", n, (w.now-right)/hour)
				}
			}
		})
	}
}

func TestAssumedOutcomesStayForADay(t *testing.T) {
	w := newWorld(t)
	w.config(limits(func(s *saltpeter.Settings) { s.HistoryAge = 0 }), testJob("a"))
	w.now += 1000
	r, l := w.running("a", w.now/1000, "m")
	w.ask(l, 0, 1)
	w.lose(refOf(l, 0))
	fail := w.ended("a", 1)
	w.now = w.run(r.Num).EndedMillis + 24*hour - 1
	w.do(&Retain{})
	w.wantKept(r.Num, fail)
	w.now += 2
	w.do(&Retain{})
	w.wantKept(fail)
}

// TestAMachineThatIsDownKeepsNoRuns: what was never granted a start has no late word to wait for.
func TestAMachineThatIsDownKeepsNoRuns(t *testing.T) {
	w := newWorld(t)
	w.config(limits(func(s *saltpeter.Settings) { s.HistoryRuns = 3 }), testJob("a"))
	for range 10 {
		w.now += 1000
		num := w.claim("a", w.now/1000).Run
		w.plan(&SetTargets{Run: num, Attempt: "1", Last: true, Machines: []string{"up", "down", "silent"}, Down: []int{1}})
		l := w.plan(&LaunchBatch{Run: num}).(BatchLaunched).Launch
		w.ask(l, 0, 1)
		w.say(refOf(l, 0), 1, result(1, 0))
		w.plan(&EndTargets{Run: num, Ends: []saltpeter.TargetEnd{{Target: 2, From: saltpeter.Launched, State: saltpeter.Unreachable}}})
	}
	w.now += 2 * hour
	w.do(&Retain{})
	w.wantKept(8, 9, 10)
}

func TestTotalsAreHard(t *testing.T) {
	tests := map[string]struct {
		limit func(*saltpeter.Settings)
		kept  []uint64
	}{
		"targets": {func(s *saltpeter.Settings) { s.HistoryTargets = 3 }, []uint64{1, 4, 5}},
		"output":  {func(s *saltpeter.Settings) { s.OutputTotal = 20 }, []uint64{1, 5}},
		"almost":  {func(s *saltpeter.Settings) { s.HistoryTargets = 1 }, []uint64{5}},
		"nothing": {func(s *saltpeter.Settings) { s.HistoryTargets = 0 }, nil},
	}
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			w.config(limits(test.limit), testJob("a"))
			w.ended("a", 0) // the newest success: goes last but for the newest failure
			for range 4 {
				w.ended("a", 1)
			}
			res := w.do(&Retain{}).(Retained)
			if res.Runs != 5-len(test.kept) || res.Early != res.Runs || w.m.View().DroppedEarly() != uint64(res.Early) {
				t.Fatalf("%+v, %d early", res, w.m.View().DroppedEarly())
			}
			w.wantKept(test.kept...)
			if st, ok := w.m.Output().Stat(outKey(saltpeter.TargetRef{Run: 2})); ok {
				t.Fatalf("the output of a run that was dropped is there: %+v", st)
			}
		})
	}
}

// TestTooMuchOutputCostsOnlyRunsThatHaveSome: most of it may be that of a run that goes on.
func TestTooMuchOutputCostsOnlyRunsThatHaveSome(t *testing.T) {
	w := newWorld(t)
	w.config(limits(func(s *saltpeter.Settings) { s.OutputTotal = 100 }), testJob("long"), testJob("loud"), testJob("silent"))
	for range 5 {
		w.now += 1000
		_, l := w.running("silent", w.now/1000, "m")
		w.ask(l, 0, 1)
		w.say(refOf(l, 0), 1, saltpeter.Update{Kind: saltpeter.UpdateResult, Seq: 1})
	}
	loud := w.ended("loud", 0)
	w.now += 1000
	long, l := w.running("long", w.now/1000, "m")
	w.ask(l, 0, 1)
	w.say(refOf(l, 0), 1, out(1, strings.Repeat("x", 200)))
	if got := w.do(&Retain{}).(Retained); got != (Retained{Runs: 1, Targets: 1, Early: 1}) {
		t.Errorf("%+v", got)
	}
	w.wantKept(1, 2, 3, 4, 5, long.Num)
	if _, ok := w.m.View().Run(loud); ok {
		t.Error("the run with output is there")
	}
}

// TestWhatLivesStays: no limit takes a run that is not finished, whose machine came back, or whose tick would be claimed again.
func TestWhatLivesStays(t *testing.T) {
	w := newWorld(t)
	j := testJob("a")
	j.AllowOverlap = true
	w.config(limits(func(s *saltpeter.Settings) { s.HistoryTargets, s.HistoryAge, s.HistoryRuns = 0, 0, 0 }), j)
	claimed := w.claim("a", t0)
	if claimed.Outcome == saltpeter.ClaimRun {
		t.Fatal("claimed the tick of the job's own commit")
	}
	w.now += 1000
	running, _ := w.running("a", w.now/1000, "m")
	w.now += 1000
	back, l := w.running("a", w.now/1000, "m")
	w.ask(l, 0, 1)
	w.lose(refOf(l, 0))
	w.say(refOf(l, 0), 1, saltpeter.Update{Kind: saltpeter.UpdateStarted})
	ahead := w.ended("a", 0)
	w.plan(&PullMarks{To: w.now/1000 - 1})
	gone := w.do(&StartRun{Request: saltpeter.StartRequest{Job: "a", Key: "k"}}).(RunStarted)
	w.do(&Kill{Run: gone.Run})
	w.now += 48 * hour
	w.do(&Retain{})
	w.wantKept(running.Num, back.Num, ahead)
}

func TestRunsWithoutTargetsCount(t *testing.T) {
	w := newWorld(t)
	w.config(limits(func(s *saltpeter.Settings) { s.HistoryTargets = 2 }), testJob("a"))
	for range 4 {
		w.now += 1000
		w.plan(&EndRun{Run: w.claim("a", w.now/1000).Run, State: saltpeter.RunNoTargets})
	}
	if got := w.do(&Retain{}).(Retained); got.Runs != 2 || got.Targets != 0 {
		t.Fatalf("%+v", got)
	}
	w.wantKept(3, 4)
}

func TestRoundsOfRetention(t *testing.T) {
	w := newWorld(t)
	w.config(limits(func(s *saltpeter.Settings) { s.HistoryTargets = 2 }), testJob("a"))
	for range 3 {
		w.ended("a", 1)
	}
	first := w.do(&Retain{Round: 1})
	w.ended("a", 1)
	if again := w.do(&Retain{Round: 1}); again != first || first != (Retained{Runs: 1, Targets: 1, Early: 1}) {
		t.Fatalf("%+v, first %+v", again, first)
	}
	for _, round := range []uint64{3, 99} {
		if got := w.do(&Retain{Round: round}); got != (Retained{}) {
			t.Fatalf("round %d: %+v", round, got)
		}
	}
	w.wantKept(2, 3, 4)
	if w.m.View().NextRetain() != 2 {
		t.Fatal("the next round is not the second")
	}
	w.do(&Retain{Round: 2})
	w.wantKept(3, 4)
}

// TestOneRoundIsShort: a round drops so much and no more, and says that there is more.
func TestOneRoundIsShort(t *testing.T) {
	w := newWorld(t)
	j := testJob("job-00000")
	w.config(limits(func(s *saltpeter.Settings) { s.HistoryTargets = 100 }), j)
	finishedRuns(w, 2*maxDropsPerRound, 2)
	view := w.m.View()
	for round, want := range []Retained{
		{Runs: maxDropsPerRound / 2, Targets: maxDropsPerRound, Early: 0, More: true},
		{Runs: maxDropsPerRound / 2, Targets: maxDropsPerRound, Early: 200, More: true},
	} {
		got := w.do(&Retain{}).(Retained)
		if got.Early = min(got.Early, want.Early); got != want {
			t.Fatalf("round %d: %+v, want %+v", round, got, want)
		}
		checkConsistent(t, w.m.state)
	}
	for w.do(&Retain{}).(Retained).More {
	}
	if w.m.state.targetCount != 100 || view.TargetCount() != 4*maxDropsPerRound {
		t.Fatalf("%d targets are kept; the view has %d", w.m.state.targetCount, view.TargetCount())
	}
	n := 0
	view.RunsOfJob(j.Name, 0, func(*saltpeter.Run) bool { n++; return true })
	if n != 2*maxDropsPerRound {
		t.Fatalf("the view shows %d runs of the job", n)
	}
}

// TestNoJobStarves: the look at jobs with too many runs goes on where the last one stopped.
func TestNoJobStarves(t *testing.T) {
	w := newWorld(t)
	w.config(limits(func(s *saltpeter.Settings) { s.HistoryRuns = 0 }), testJob("job-00000"))
	finishedRuns(w, 2, 1)
	s := w.m.state
	d := retentionRound{a: &applier{s: s, env: &Envelope{Millis: w.now}, effects: noEffects{}}, s: s}
	for i := range maxDropsPerRound {
		s.overfullJobs.Set("job-1"+string(rune('a'+i%26))+string(rune('a'+i/26)), struct{}{})
	}
	s.overfullJobs.Set("y", struct{}{})
	if d.enforceRunsPerJob(); s.RetainCursor == "" {
		t.Fatal("the look did not stop")
	}
	if d.enforceRunsPerJob(); s.RetainCursor != "" {
		t.Fatalf("the look goes on at %q", s.RetainCursor)
	}
	if _, ok := s.overfullJobs.Get("y"); ok {
		t.Fatal("y starved")
	}
}

func TestALowerLimitIsSeen(t *testing.T) {
	w := newWorld(t)
	w.config(limits(func(*saltpeter.Settings) {}), testJob("a"))
	for range 5 {
		w.ended("a", 0)
	}
	w.config(limits(func(s *saltpeter.Settings) { s.HistoryRuns = 2 }), testJob("a"))
	w.now += 2 * hour
	w.do(&Retain{})
	w.wantKept(4, 5)
}

// TestViewsKeepWhatIsDropped: a view taken before still lists the runs, in order.
func TestViewsKeepWhatIsDropped(t *testing.T) {
	w := newWorld(t)
	w.config(limits(func(s *saltpeter.Settings) { s.HistoryTargets = 3 }), testJob("a"))
	w.ended("a", 0)
	for range 4 {
		w.ended("a", 1)
	}
	v := w.m.View()
	w.do(&Retain{})
	w.wantKept(1, 4, 5)
	var got []uint64
	v.RunsOfJob("a", 0, func(r *saltpeter.Run) bool {
		got = append(got, r.Num)
		return true
	})
	if !slices.Equal(got, []uint64{5, 4, 3, 2, 1}) {
		t.Fatalf("the view lists %v", got)
	}
}

// look does what a leader does every few seconds.
func (w *world) look(doubt bool) {
	w.t.Helper()
	for w.do(&Retain{Round: w.m.View().NextRetain(), Doubt: doubt}).(Retained).More {
	}
}

// TestAClockFarAheadCostsNoHistory: until it is noticed a leader looks a few times by the wrong time. Neither runs nor what keeps
// commands from starting may go with it.
func TestAClockFarAheadCostsNoHistory(t *testing.T) {
	w := newWorld(t)
	w.config(limits(func(s *saltpeter.Settings) { s.HistoryAge = 30 * 24 * time.Hour }), testJob("a"))
	deploy := &StartRun{Request: saltpeter.StartRequest{Job: "a", Key: "deploy-7"}}
	started := w.do(deploy)
	w.do(&Kill{Run: 1})
	w.ended("a", 0)
	w.ended("a", 0)
	w.do(&SetWindow{Window: saltpeter.Window{Scope: saltpeter.ScopeAll, UntilMillis: w.now + 3*hour}})
	w.look(false)
	right := w.now
	for range 10 {
		w.now = right + 40*24*hour
		w.look(false)
	}
	w.now = right + 1000
	w.look(false)
	w.wantKept(1, 2, 3)
	if got := w.claim("a", w.now/1000); got.Skip != saltpeter.SkipMaintenance {
		t.Errorf("the maintenance is forgotten: %+v", got)
	}
	if got := w.do(deploy); got != started {
		t.Errorf("the same key starts another run: %+v", got)
	}
}

// TestTheRecordGrowsOlderStepByStep: after a stop it is up to date within some looks; a clock that is in doubt counts for
// nothing, one that was far behind for little.
func TestTheRecordGrowsOlderStepByStep(t *testing.T) {
	w := newWorld(t)
	w.config(limits(func(s *saltpeter.Settings) { s.HistoryAge = 2 * time.Hour }), testJob("a"))
	old := w.ended("a", 0)
	newest := w.ended("a", 0)
	w.look(false)
	w.now += 48 * hour
	for range 100 {
		w.look(true)
	}
	looks := 0
	for ; len(w.kept()) > 1; looks++ {
		if looks == 5 {
			w.now -= 365 * 24 * hour
			w.look(false)
			w.now += 365 * 24 * hour
		}
		w.wantKept(old, newest)
		w.look(false)
	}
	if want := 2*hour/maxClockStepMillis + 1; looks < want || looks > want+1 {
		t.Errorf("it is gone after %d looks, want %d", looks, want)
	}
}

// TestTotalsHoldWhateverTheTime: they are hard also while the leader's clock is in doubt.
func TestTotalsHoldWhateverTheTime(t *testing.T) {
	w := newWorld(t)
	w.config(limits(func(s *saltpeter.Settings) { s.HistoryTargets = 2 }), testJob("a"))
	for range 4 {
		w.ended("a", 1)
	}
	w.look(true)
	w.wantKept(3, 4)
}

// A round that would do nothing is not due, and one that drops something is: at once beyond the totals, else within its pace.
func TestRetainDue(t *testing.T) {
	w := newWorld(t)
	set := saltpeter.DefaultSettings()
	set.HistoryRuns = 2
	w.config(set, testJob("j"))
	due := func(after int64, doubt bool) bool { return w.m.View().RetainDue(w.now+after, &Retain{Doubt: doubt}) }
	if !due(0, false) {
		t.Error("the first round is not due")
	}
	w.do(&Retain{Round: w.m.View().NextRetain()})
	if due(maxClockStepMillis-1, false) || !due(maxClockStepMillis, false) || due(maxClockStepMillis, true) || !due(-1, false) {
		t.Error("with nothing to drop it is due at another pace")
	}
	for i := range int64(3) {
		r, l := w.running("j", t0+1+i, "m")
		w.ask(l, 0, 1)
		w.say(refOf(l, 0), 1, saltpeter.Update{Kind: saltpeter.UpdateOutput, Seq: 1, Data: make([]byte, 1000)}, saltpeter.Update{Kind: saltpeter.UpdateResult, Seq: 2})
		if w.run(r.Num).State != saltpeter.RunOK {
			t.Fatal("a run is not over")
		}
	}
	if due(0, false) || !due(overfullIntervalMillis, false) || !due(0, true) {
		t.Error("a job with too many runs is looked at, at another pace")
	}
	for what, change := range map[string]func(*saltpeter.Settings){
		"output_total": func(s *saltpeter.Settings) { s.OutputTotal = 1000 }, "history_targets": func(s *saltpeter.Settings) { s.HistoryTargets = 2 },
	} {
		less := set
		change(&less)
		w.config(less, testJob("j"))
		if !due(0, false) {
			t.Errorf("beyond %s it is not due at once", what)
		}
	}
	w.config(set, testJob("j"))
	w.do(&Rules3{})
	if small := (&Retain{Output: 1000}); !w.m.View().RetainDue(w.now, small) || w.m.View().RetainDue(w.now, &Retain{Output: 1 << 20}) {
		t.Error("beyond what the smallest disk has room for it is not due at once, or always")
	}
}

// TestSmallDisksLowerTheTotals: the room of the smallest disk comes with the entry, so that all nodes drop the same. Programs that don't know it
// would keep more, so nothing follows it before its rules.
func TestSmallDisksLowerTheTotals(t *testing.T) {
	for _, rules := range []bool{false, true} {
		w := newWorld(t)
		w.config(limits(func(*saltpeter.Settings) {}), testJob("a"))
		if rules {
			w.do(&Rules3{})
		}
		var runs []uint64
		for range 4 {
			runs = append(runs, w.ended("a", 0))
		}
		held := int64(w.m.View().s.outputBytes)
		w.do(&Retain{Output: 1 << 40})
		w.wantKept(runs...)
		w.do(&Retain{Output: held / 2})
		if rules {
			runs = runs[2:]
		}
		w.wantKept(runs...)
	}
}

package fsm

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/syscollective/saltpeter"
)

// retried is a job that is tried again 5 minutes after it failed.
func retried(times int) *saltpeter.Job {
	j := testJob("j")
	j.Retry = saltpeter.Retry{Times: times, Delay: 5 * time.Minute}
	return j
}

// end has the machines of a launch end with these codes; -1 = unreachable, -2 = lost.
func (w *world) end(l *saltpeter.Launch, codes ...int) {
	w.t.Helper()
	for i, code := range codes {
		if code == -1 {
			w.plan(&EndTargets{Run: l.Run, Ends: []saltpeter.TargetEnd{{Target: l.Targets[i], From: saltpeter.Launched, State: saltpeter.Unreachable}}})
			continue
		}
		w.ask(l, i, byte(i+1))
		if code == -2 {
			w.plan(&EndTargets{Run: l.Run, Ends: []saltpeter.TargetEnd{{Target: l.Targets[i], From: saltpeter.Granted, State: saltpeter.Lost}}})
			continue
		}
		w.say(refOf(l, i), byte(i+1), saltpeter.Update{Kind: saltpeter.UpdateResult, Seq: 1, Code: code})
	}
}

// again tries a run again, and launches that on the machines that it names.
func (w *world) again(num uint64) (*saltpeter.Run, *saltpeter.Launch) {
	w.t.Helper()
	next := w.plan(&RetryRuns{Runs: []uint64{num}}).(Retried).Runs[0]
	if next == 0 {
		w.t.Fatalf("run %d is not tried again: %+v", num, w.run(num).Attempt)
	}
	mustDone(w.t, w.plan(&SetTargets{Run: next, Attempt: "1", Last: true, Machines: w.run(next).Machines}))
	return w.run(next), w.plan(&LaunchBatch{Run: next}).(BatchLaunched).Launch
}

func TestARunIsTriedAgainWhereItFailed(t *testing.T) {
	w := newWorld(t)
	w.config(saltpeter.DefaultSettings(), retried(2))
	_, l := w.running("j", t0+1, "a", "b", "c", "d")
	w.end(l, 0, 3, -1, -2)
	first := w.run(l.Run)
	due := w.now + 300_000
	if a := first.Attempt; first.State != saltpeter.RunFailed || a == nil || a.RetryMillis != due || w.job("j").LastEnd != nil {
		t.Fatalf("%s, %+v, decided %+v", first.State, a, w.job("j").LastEnd)
	}
	if got, next := w.m.View().Retries(due-1, 9); len(got) != 0 || next != due {
		t.Errorf("due are %v, next %d", got, next)
	}
	w.now = due - 1
	if got := w.plan(&RetryRuns{Runs: []uint64{l.Run}}).(Retried); got.Runs[0] != 0 || w.run(l.Run).Attempt.RetryMillis != due {
		t.Fatalf("before its time: %+v", got)
	}
	w.now = due
	second, l2 := w.again(l.Run)
	if !slices.Equal(second.Machines, []string{"b", "c"}) || second.Parent != first.ID || second.Cause != "retry" || second.Key != "retry 1 of "+first.ID || second.Tick != 0 {
		t.Fatalf("%+v", second)
	}
	if got := w.plan(&RetryRuns{Runs: []uint64{l.Run, 77}}).(Retried); !slices.Equal(got.Runs, []uint64{second.Num, 0}) || w.m.View().s.runs.Len() != 2 {
		t.Fatalf("again: %+v", got)
	}
	w.end(l2, 0, 1)
	w.now += 300_000
	third, l3 := w.again(second.Num)
	if !slices.Equal(third.Machines, []string{"c"}) {
		t.Fatalf("%+v", third)
	}
	w.end(l3, 0)
	if got := w.run(third.Num); got.State != saltpeter.RunFailed || got.Text != "3 of 4 machines ok, after 2 retries" || got.TriedAgain() {
		t.Fatalf("with a machine that is lost: %s, %s, %+v", got.State, got.Text, got.Attempt)
	}
	w.say(refOf(l, 3), 4, saltpeter.Update{Kind: saltpeter.UpdateResult, Seq: 1}) // it was ok
	if got := w.run(third.Num); got.State != saltpeter.RunOK || got.Text != "4 of 4 machines ok, after 2 retries" || w.job("j").LastEnd.Num != third.Num {
		t.Fatalf("with its late result: %s, %s", got.State, got.Text)
	}
	var ends []int64
	for _, e := range w.events() {
		if e.Type == saltpeter.EventRunFinished {
			ends = append(ends, e.RetryMillis)
		}
	}
	if len(ends) != 3 || ends[0] != due || ends[1] == 0 || ends[2] != 0 {
		t.Errorf("told were %v", ends)
	}
}

// What is tried again where the outcome is only assumed: nothing, unless the job puts up with a command that runs twice.
func TestLostMachinesAreTriedAgainOnlyIfTheJobSaysSo(t *testing.T) {
	for _, lost := range []bool{false, true} {
		w := newWorld(t)
		j := retried(1)
		j.Retry.Lost = lost
		w.config(saltpeter.DefaultSettings(), j)
		_, l := w.running("j", t0+1, "a", "b")
		w.end(l, -2, -2)
		if got := w.run(l.Run); got.TriedAgain() != lost {
			t.Fatalf("lost: %v: %+v", lost, got.Attempt)
		}
		if !lost {
			continue
		}
		w.say(refOf(l, 1), 2, saltpeter.Update{Kind: saltpeter.UpdateStarted}) // it is back, and runs
		w.now += 300_000
		next, _ := w.again(l.Run)
		if !slices.Equal(next.Machines, []string{"a"}) {
			t.Errorf("%v", next.Machines)
		}
	}
}

func TestWhatKeepsARunFromBeingTriedAgain(t *testing.T) {
	window := func(win saltpeter.Window) func(*world, *saltpeter.Launch) {
		return func(w *world, _ *saltpeter.Launch) { w.do(&SetWindow{Window: win}) }
	}
	for why, before := range map[string]func(w *world, l *saltpeter.Launch){
		"the next start came first: j_": func(w *world, _ *saltpeter.Launch) { w.now += 60_000; w.claim("j", w.now/1000) },
		"another start came first: j_": func(w *world, _ *saltpeter.Launch) {
			w.do(&StartRun{Request: saltpeter.StartRequest{Job: "j", Key: "k"}})
		},
		"maintenance of all by tester": window(saltpeter.Window{Scope: saltpeter.ScopeAll}),
		`pause of job "j" by tester`:   window(saltpeter.Window{Scope: saltpeter.ScopeJob, Name: "j", Pause: true}),
		"killed by tester": func(w *world, l *saltpeter.Launch) {
			mustDone(w.t, w.do(&Kill{Run: l.Run}))
			mustDone(w.t, w.do(&Kill{Run: l.Run}))
		},
		"the job is no longer there":     func(w *world, _ *saltpeter.Launch) { w.config(saltpeter.DefaultSettings(), testJob("other")) },
		"the job is not tried again any": func(w *world, _ *saltpeter.Launch) { w.config(saltpeter.DefaultSettings(), testJob("j")) },
		restoredText:                     func(w *world, _ *saltpeter.Launch) { w.do(&BeginEpoch{Epoch: 9, Reason: "r"}) },
		"it is ok after all": func(w *world, l *saltpeter.Launch) {
			w.say(refOf(l, 0), 1, saltpeter.Update{Kind: saltpeter.UpdateResult, Seq: 1})
		},
	} {
		t.Run(why, func(t *testing.T) {
			w := newWorld(t)
			j := retried(1)
			codes := []int{1}
			if why == "it is ok after all" {
				codes[0], j.Retry.Lost = -2, true
			}
			w.config(saltpeter.DefaultSettings(), j)
			_, l := w.running("j", t0+1, "a")
			w.end(l, codes...)
			before(w, l)
			runs := w.m.View().s.runs.Len()
			w.now += 300_000
			if got := w.plan(&RetryRuns{Runs: []uint64{l.Run}}).(Retried); got.Runs[0] != 0 || w.m.View().s.runs.Len() != runs {
				t.Fatalf("%+v", got)
			}
			if got := w.run(l.Run); got.TriedAgain() || !strings.HasPrefix(got.Attempt.Dropped, why) {
				t.Errorf("%+v", got.Attempt)
			}
			all := w.events()
			i := slices.IndexFunc(all, func(e saltpeter.Event) bool { return e.Type == saltpeter.EventRetryDropped })
			if i < 0 || all[i].State != w.run(l.Run).State.String() || !strings.HasPrefix(all[i].Text, why) {
				t.Errorf("event %d of %+v", i, all)
			}
		})
	}
}

// A run that is over only after the next one began is not tried again, and one that a person ended is not either.
func TestNoRetryIsPlannedInVain(t *testing.T) {
	w := newWorld(t)
	j := retried(1)
	j.AllowOverlap = true
	w.config(saltpeter.DefaultSettings(), j)
	_, l := w.running("j", t0+1, "a")
	second, l2 := w.running("j", t0+2, "a")
	w.end(l, 1)
	if got := w.run(l.Run).Attempt; got == nil || got.RetryMillis != 0 || got.Dropped != "the next start came first: "+second.ID {
		t.Errorf("%+v", got)
	}
	w.do(&Kill{Run: l2.Run})
	if got := w.run(l2.Run); got.State != saltpeter.RunKilled || got.Attempt != nil {
		t.Errorf("killed: %s, %+v", got.State, got.Attempt)
	}
}

// A new leader finds what is to be tried again, also one that was given a snapshot; retention leaves it alone.
func TestARetryOutlivesSnapshotAndRetention(t *testing.T) {
	w := newWorld(t)
	j := retried(1)
	j.Retry.Delay = 7 * 24 * time.Hour
	w.config(limits(func(s *saltpeter.Settings) { s.HistoryAge, s.HistoryTargets = time.Hour, 1 }), j, testJob("other"))
	_, l := w.running("j", t0+1, "a")
	w.end(l, 1)
	w.ended("other", 0)
	w.now += 6 * 24 * hour
	w.do(&Retain{})
	if s, _, err := readSnapshot(strings.NewReader(string(encodeState(t, w.m))), eagerPacking); err != nil {
		t.Fatal(err)
	} else if due, _ := (&View{s}).Retries(w.now+2*24*hour, 9); !slices.Equal(due, []uint64{l.Run}) {
		t.Errorf("due are %v", due)
	}
}

// The share of machines that must be ok is that of the whole start.
func TestARetryIsJudgedWithWhatWentBefore(t *testing.T) {
	w := newWorld(t)
	j := retried(1)
	j.Success = 7500
	w.config(saltpeter.DefaultSettings(), j)
	_, l := w.running("j", t0+1, "a", "b", "c", "d")
	w.end(l, 0, 0, 1, 1)
	w.now += 300_000
	next, l2 := w.again(l.Run)
	w.end(l2, 0, 1)
	if got := w.run(next.Num); got.State != saltpeter.RunOK || got.Text != "3 of 4 machines ok, after a retry" {
		t.Errorf("%s: %s", got.State, got.Text)
	}
}

// A run that found no machines is tried again as a whole.
func TestARunThatCouldNotBeLaunchedIsTriedAgain(t *testing.T) {
	w := newWorld(t)
	w.config(saltpeter.DefaultSettings(), retried(1))
	w.now += 1000
	num := w.claim("j", w.now/1000).Run
	w.plan(&EndRun{Run: num, State: saltpeter.RunLaunchFailed, Text: "no master"})
	w.now += 300_000
	next := w.plan(&RetryRuns{Runs: []uint64{num}}).(Retried).Runs[0]
	if next == 0 || w.run(next).Machines != nil || !w.run(next).Attempt.Whole {
		t.Fatalf("%+v", w.run(num).Attempt)
	}
	w.plan(&EndRun{Run: next, State: saltpeter.RunLaunchFailed, Text: "no master"})
	if got := w.run(next); got.TriedAgain() || w.job("j").LastEnd.Num != next {
		t.Errorf("%+v", got)
	}
}

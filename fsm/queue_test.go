package fsm

import (
	"strings"
	"testing"
	"time"

	"github.com/syscollective/saltpeter"
)

// waitingWorld has a job whose second start waits for the first one, which runs on machine a.
func waitingWorld(t *testing.T, queue string) (w *world, l *saltpeter.Launch, second uint64) {
	w = newWorld(t)
	w.do(&Rules3{})
	j := testJob("j")
	j.Queue, j.Notify, j.Retry = queue, []string{"ops"}, saltpeter.Retry{Times: 1}
	w.config(saltpeter.DefaultSettings(), j)
	_, l = w.running("j", t0+1, "a")
	w.ask(l, 0, 1)
	w.now += 1000
	res := w.claim("j", t0+2)
	if r := w.run(res.Run); r.State != saltpeter.RunClaimed || r.Tick != t0+2 || w.m.View().Held(r.Num) == nil {
		t.Fatalf("%+v", r)
	}
	return w, l, res.Run
}

func TestOneStartWaits(t *testing.T) {
	w, l, second := waitingWorld(t, saltpeter.QueueWait)
	w.now += 1000
	if third := w.claim("j", t0+3); third.Skip != saltpeter.SkipOverlap {
		t.Fatalf("%+v", third)
	}
	mustRefuse(t, w.do(&StartRun{Request: saltpeter.StartRequest{Job: "j", Key: "k"}}), saltpeter.CodeConflict)
	mustRefuse(t, w.plan(&SetTargets{Run: second, Attempt: "1", Last: true, Machines: []string{"a"}}), saltpeter.CodeConflict)

	changed := testJob("j")
	changed.Queue, changed.Command = saltpeter.QueueWait, "another"
	w.config(saltpeter.DefaultSettings(), changed)
	w.end(l, 0)
	r := w.run(second)
	if def, _ := w.m.View().Definition(r.Digest); w.m.View().Held(second) != nil || r.Tick != t0+2 || def.Command != "another" {
		t.Errorf("after the end of the first run the second is %+v with command %q", r, def.Command)
	}
	mustDone(t, w.plan(&SetTargets{Run: second, Attempt: "1", Last: true, Machines: []string{"a"}}))
}

// What keeps the job from starting when its turn comes ends the waiting start, and nobody is told of a failure.
func TestAWaitingStartMayBeNeedless(t *testing.T) {
	for name, keep := range map[string]func(w *world){
		"maintenance": func(w *world) {
			w.do(&SetWindow{Window: saltpeter.Window{Scope: saltpeter.ScopeJob, Name: "j", FromMillis: w.now}})
		},
		"deleted": func(w *world) { w.config(saltpeter.DefaultSettings(), testJob("other")) },
	} {
		w, l, second := waitingWorld(t, saltpeter.QueueWait)
		keep(w)
		w.end(l, 0)
		if r := w.run(second); r.State != saltpeter.RunNoTargets || r.Text == "" || w.m.state.mutJob("j").FailureStreak != 0 {
			t.Errorf("%s: it is %s %q after %d failures", name, r.State, r.Text, w.m.state.mutJob("j").FailureStreak)
		}
	}
}

// The run that the next start replaces is killed, and has failed: a job that never gets done must be noticed. The start waits for its end.
func TestTheNextStartReplacesTheLast(t *testing.T) {
	w, l, second := waitingWorld(t, saltpeter.QueueReplace)
	first := w.run(l.Run)
	if !strings.Contains(first.KilledBy, w.run(second).ID) || first.State.Final() || w.m.View().Held(second) == nil {
		t.Fatalf("%+v", first)
	}
	w.say(refOf(l, 0), 1, saltpeter.Update{Kind: saltpeter.UpdateResult, Seq: 1, Code: 143, Cause: saltpeter.EndKill})
	if got := w.run(l.Run); got.State != saltpeter.RunKilled || w.m.state.mutJob("j").FailureStreak != 1 || got.Attempt != nil && got.Attempt.RetryMillis != 0 {
		t.Errorf("it is %s, after %d failures: %+v", got.State, w.m.state.mutJob("j").FailureStreak, got.Attempt)
	}
	if w.m.View().Held(second) != nil || w.run(second).State != saltpeter.RunClaimed {
		t.Error("the next one is still held")
	}
}

// start_within is for retries too: nothing of a start begins later.
func TestNoRetryAfterStartWithin(t *testing.T) {
	w := newWorld(t)
	w.do(&Rules3{})
	j := testJob("j")
	j.StartWithin, j.Retry = time.Minute, saltpeter.Retry{Times: 5, Delay: 50 * time.Second}
	w.config(saltpeter.DefaultSettings(), j)
	_, l := w.running("j", t0+1, "a")
	if by, why := w.m.View().StartBy(l.Run); by != (t0+61)*1000 || !strings.Contains(why, "1m") {
		t.Errorf("it must start by %d: %s", by, why)
	}
	w.end(l, 1)
	first := w.run(l.Run)
	if first.Attempt == nil || first.Attempt.RetryMillis == 0 {
		t.Fatalf("%+v", first.Attempt)
	}
	w.now = first.Attempt.RetryMillis
	w.plan(&RetryRuns{Runs: []uint64{l.Run}})
	again, ok := w.m.View().RunByID(w.run(l.Run).Attempt.Next)
	if !ok {
		t.Fatal("no retry")
	}
	mustDone(t, w.plan(&EndRun{Run: again.Num, State: saltpeter.RunLaunchFailed, Text: "x"}))
	if got := w.run(again.Num).Attempt; got.RetryMillis != 0 || !strings.Contains(got.Dropped, "start_within") {
		t.Errorf("%+v", got)
	}
}

// A job that comes after several starts once each has succeeded since it started last; one that comes after a failure, when no retry is left.
func TestAfterSeveralAndAfterFailure(t *testing.T) {
	w := newWorld(t)
	w.do(&Rules3{})
	a, b, both, ticket := testJob("a"), testJob("b"), testJob("both"), testJob("ticket")
	a.Retry = saltpeter.Retry{Times: 1}
	both.AfterAll, ticket.AfterFailure = []string{"a", "b"}, "a"
	w.config(saltpeter.DefaultSettings(), a, b, both, ticket)
	tick := int64(t0)
	run := func(job string, code int) uint64 {
		t.Helper()
		tick++
		w.now = max(w.now, tick*1000)
		_, l := w.running(job, tick, "m")
		w.end(l, code)
		return l.Run
	}
	count := func(job string) (n int) {
		w.m.View().RunsOfJob(job, 0, func(*saltpeter.Run) bool { n++; return true })
		return n
	}
	for i, step := range []struct {
		job  string
		code int
		want int
	}{{"a", 0, 0}, {"a", 0, 0}, {"b", 0, 1}, {"b", 0, 1}, {"b", 1, 1}, {"a", 0, 2}} {
		run(step.job, step.code)
		if got := count("both"); got != step.want {
			t.Errorf("after step %d it has started %d times, want %d", i, got, step.want)
		}
		w.m.View().RunsOfJob("both", 0, func(r *saltpeter.Run) bool { // its own runs must be over
			w.plan(&EndRun{Run: r.Num, State: saltpeter.RunNoTargets})
			return true
		})
	}
	failed := run("a", 1)
	if count("ticket") != 0 {
		t.Error("it starts while a retry is to come")
	}
	w.now = w.run(failed).Attempt.RetryMillis
	w.plan(&RetryRuns{Runs: []uint64{failed}})
	again, _ := w.m.View().RunByID(w.run(failed).Attempt.Next)
	mustDone(t, w.plan(&EndRun{Run: again.Num, State: saltpeter.RunLaunchFailed, Text: "x"}))
	if count("ticket") != 1 {
		t.Errorf("after the last attempt it has started %d times", count("ticket"))
	}
	w.m.View().RunsOfJob("ticket", 0, func(r *saltpeter.Run) bool {
		if r.Parent != again.ID || r.Cause != saltpeter.CauseAfter {
			t.Errorf("%+v", r)
		}
		return true
	})
}

// A start that nobody could make is a failure too: the jobs that come after one start, once for a series.
func TestAfterAMissedStart(t *testing.T) {
	w := newWorld(t)
	w.do(&Rules3{})
	a, ticket := testJob("a"), testJob("ticket")
	ticket.AfterFailure = "a"
	w.config(saltpeter.DefaultSettings(), a, ticket)
	w.now += 100_000
	st, _ := w.m.View().Job("a")
	w.plan(&ClaimRuns{Claims: []saltpeter.Claim{{Job: "a", Digest: st.Digest, Tick: t0 + 1, Last: t0 + 60, Count: 60, Skip: saltpeter.SkipMissed}}})
	n := 0
	w.m.View().RunsOfJob("ticket", 0, func(r *saltpeter.Run) bool {
		if n++; r.Cause != saltpeter.CauseAfter || r.Parent != "" {
			t.Errorf("%+v", r)
		}
		return true
	})
	if n != 1 {
		t.Errorf("it has started %d times", n)
	}
}

// A person may start a job that is paused. That holds until the turn of such a start has come, also where it only waits for a resource.
func TestAStartByHandWaitsThroughAPause(t *testing.T) {
	w := newWorld(t)
	w.do(&Rules3{})
	set := saltpeter.DefaultSettings()
	set.Resources = map[string]saltpeter.Resource{"db": {Most: 1}}
	j := testJob("j")
	j.Queue, j.Uses = saltpeter.QueueWait, []string{"db"}
	w.config(set, j)
	_, l := w.running("j", t0+1, "a")
	w.ask(l, 0, 1)
	w.do(&SetWindow{Window: saltpeter.Window{Scope: saltpeter.ScopeJob, Name: "j", Pause: true, FromMillis: w.now}})
	second := w.do(&StartRun{Request: saltpeter.StartRequest{Job: "j", Key: "k"}}).(RunStarted).Run
	w.end(l, 0)
	mustDone(t, w.plan(&SetTargets{Run: second, Attempt: "1", Last: true, Machines: []string{"a"}}))
	if l := w.plan(&LaunchBatch{Run: second}).(BatchLaunched).Launch; l == nil {
		t.Errorf("it is not launched: %+v", w.run(second))
	}
}

// Starts on some machines neither wait for each other nor replace each other where these are different ones. A retry replaces nothing.
func TestStartsOnOtherMachinesAreNotInTheWay(t *testing.T) {
	w := newWorld(t)
	w.do(&Rules3{})
	j := testJob("j")
	j.Queue, j.Retry = saltpeter.QueueReplace, saltpeter.Retry{Times: 1}
	w.config(saltpeter.DefaultSettings(), j)
	start := func(key string, machines ...string) uint64 {
		return w.do(&StartRun{Request: saltpeter.StartRequest{Job: "j", Key: key, Machines: machines}}).(RunStarted).Run
	}
	launch := func(run uint64, machines ...string) *saltpeter.Launch {
		t.Helper()
		mustDone(t, w.plan(&SetTargets{Run: run, Attempt: "1", Last: true, Machines: machines}))
		l := w.plan(&LaunchBatch{Run: run}).(BatchLaunched).Launch
		for i := range l.Targets {
			w.ask(l, i, byte(i+1))
		}
		return l
	}
	first := launch(start("1", "a", "b"), "a", "b")
	other := launch(start("2", "c"), "c")
	w.end(first, 1, 0)
	again := w.run(first.Run).Attempt
	w.now = again.RetryMillis
	w.plan(&RetryRuns{Runs: []uint64{first.Run}})
	retry, _ := w.m.View().RunByID(w.run(first.Run).Attempt.Next)
	if w.run(other.Run).KilledBy != "" || w.m.View().Held(retry.Num) != nil {
		t.Fatalf("a retry on %v has killed a run on c, or waits for it", retry.Machines)
	}
	launch(retry.Num, "a")
	all := start("3")
	if w.run(other.Run).KilledBy == "" || w.run(retry.Num).KilledBy == "" {
		t.Error("a start on all machines replaces those on some")
	}
	w.say(refOf(other, 0), 1, saltpeter.Update{Kind: saltpeter.UpdateResult, Seq: 1, Code: 143, Cause: saltpeter.EndKill})
	if w.m.View().Held(all) == nil {
		t.Error("it does not wait for the second of them")
	}
}

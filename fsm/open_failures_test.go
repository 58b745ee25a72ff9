package fsm

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/syscollective/saltpeter"
)

// by starts a job by hand on some machines, or on all of a list for none, and gives the launch.
func (w *world) by(job string, some []string, all ...string) *saltpeter.Launch {
	w.t.Helper()
	w.now += 1000
	res := w.do(&StartRun{Request: saltpeter.StartRequest{Job: job, Key: fmt.Sprint("k", w.index), Machines: some}})
	started, ok := res.(RunStarted)
	if !ok {
		w.t.Fatalf("start on %v: %+v", some, res)
	}
	if some != nil {
		all = some
	}
	mustDone(w.t, w.plan(&SetTargets{Run: started.Run, Attempt: "1", Last: true, Machines: all}))
	return w.plan(&LaunchBatch{Run: started.Run}).(BatchLaunched).Launch
}

// wantOwed checks on which machines a job fails, and by which run.
func (w *world) wantOwed(job string, by uint64, machines ...string) {
	w.t.Helper()
	got := w.m.state.failingMachines(job)
	if !slices.Equal(got, machines) || by != 0 && w.job(job).LastEnd.Num != by {
		w.t.Fatalf("%s fails on %v, by %+v; want %v, by %d", job, got, w.job(job).LastEnd, machines, by)
	}
}

// success gives what the last run-finished says of the job.
func (w *world) success() (last string) {
	for _, e := range w.events() {
		if e.Type == saltpeter.EventRunFinished {
			last = e.Success
		}
	}
	return last
}

// A run on the healthy machine says nothing of the broken one: the failure, its retry and the silence of the heartbeat stay until that has succeeded.
func TestAFailureEndsWhereItWas(t *testing.T) {
	w := newRules(t)
	j := telling("j", 0, "ops")
	j.Retry = saltpeter.Retry{Times: 1, Delay: 5 * time.Minute}
	w.config(saltpeter.DefaultSettings(), follower("b"), j)
	first := w.by("j", nil, "m1", "m2")
	w.end(first, 0, 1)
	w.end(w.by("j", []string{"m1"}), 0)
	if got := w.run(first.Run); !got.TriedAgain() || w.success() != "no" || w.startsAfter("b") != nil {
		t.Fatalf("after a run on the healthy machine: %+v, ok: %s", got.Attempt, w.success())
	}
	w.now += 300_000
	next, l := w.again(first.Run)
	w.end(l, 1)
	w.wantOwed("j", next.Num, "m2")
	w.end(w.by("j", []string{"m1"}), 0)
	w.wantOwed("j", next.Num, "m2")
	w.wantTold("alert-raised failed j ops")
	fixed := w.by("j", []string{"m2"})
	w.end(fixed, 0)
	w.wantOwed("j", fixed.Run)
	w.wantTold("alert-raised failed j ops", "alert-ended failed j ops")
	if got := w.startsAfter("b"); w.success() != "yes" || len(got) != 1 || got[0] != w.run(fixed.Run).ID {
		t.Fatalf("once the machine that failed has succeeded: %s, after %v", w.success(), got)
	}
	if w.end(w.by("j", []string{"m1"}), 0); w.success() != "no" || len(w.startsAfter("b")) != 1 {
		t.Error("a run on a machine of a job that is ok counts as a success of the whole")
	}
}

// A run on the failed machine that comes before its retry takes its place, and ends what would have been a failure.
func TestARetryLeavesOutWhatOthersHaveSettled(t *testing.T) {
	w := newRules(t)
	j := telling("j", 0, "ops")
	j.Retry = saltpeter.Retry{Times: 1, Delay: 5 * time.Minute}
	w.config(saltpeter.DefaultSettings(), j)
	first := w.by("j", nil, "m1", "m2", "m3")
	w.end(first, 0, 1, 1)
	w.end(w.by("j", []string{"m2"}), 0)
	w.now += 300_000
	next, l := w.again(first.Run)
	if !slices.Equal(next.Machines, []string{"m3"}) {
		t.Fatalf("tried again on %v", next.Machines)
	}
	if w.end(l, 0); w.run(next.Num).Text != "3 of 3 machines ok, after a retry" || w.success() != "yes" {
		t.Errorf("%+v", w.run(next.Num))
	}
	first = w.by("j", nil, "m1", "m2")
	w.end(first, 0, 1)
	w.end(w.by("j", []string{"m2"}), 0)
	if a := w.run(first.Run).Attempt; a.RetryMillis != 0 || a.Dropped != nothingToRetryText || w.success() != "yes" {
		t.Errorf("%+v, %s", a, w.success())
	}
	w.wantTold()
}

// While a long run goes on elsewhere, a machine that failed in it may be settled already.
func TestAFailureMayBeSettledBeforeItsRunEnds(t *testing.T) {
	w := newRules(t)
	j := telling("j", 0, "ops")
	j.Retry = saltpeter.Retry{Times: 1, Delay: time.Minute}
	w.config(saltpeter.DefaultSettings(), j)
	long := w.by("j", nil, "m1", "m2")
	w.ask(long, 0, 1)
	w.ask(long, 1, 1)
	w.say(refOf(long, 1), 1, saltpeter.Update{Kind: saltpeter.UpdateResult, Seq: 1, Code: 1})
	w.end(w.by("j", []string{"m2"}), 0)
	if w.success() != "no" {
		t.Fatal("the long run has not ended")
	}
	w.say(refOf(long, 0), 1, saltpeter.Update{Kind: saltpeter.UpdateResult, Seq: 1})
	if r := w.run(long.Run); r.State != saltpeter.RunFailed || r.TriedAgain() || w.success() != "yes" || w.job("j").LastEnd.State != saltpeter.RunOK {
		t.Errorf("%+v, %s", r, w.success())
	}
	w.wantTold()
}

// With overlap: machine, a job that hangs on one machine fails there until it has succeeded there, however well it goes on the others.
func TestARunThatLeavesAMachineOutSaysNothingOfIt(t *testing.T) {
	w := newRules(t)
	j := telling("j", 0, "ops")
	j.Overlap = saltpeter.OverlapMachine
	w.config(saltpeter.DefaultSettings(), j)
	first := w.by("j", nil, "m1", "m2")
	w.end(first, 0, 1)
	hangs := w.by("j", nil, "m1", "m2")
	w.ask(hangs, 0, 1)
	w.ask(hangs, 1, 1)
	w.say(refOf(hangs, 0), 1, saltpeter.Update{Kind: saltpeter.UpdateResult, Seq: 1})
	for range 3 {
		w.end(w.by("j", nil, "m1", "m2"), 0)
		w.wantOwed("j", first.Run, "m2")
	}
	w.say(refOf(hangs, 1), 1, saltpeter.Update{Kind: saltpeter.UpdateResult, Seq: 1, Code: 1})
	w.wantOwed("j", hangs.Run, "m2")
	w.wantTold("alert-raised failed j ops")
	w.end(w.by("j", nil, "m1", "m2"), 0, 0)
	w.wantOwed("j", 0)
	w.wantTold("alert-raised failed j ops", "alert-ended failed j ops")
}

func TestWhatARunSettles(t *testing.T) {
	for name, c := range map[string]struct {
		job  func(*saltpeter.Job)
		then func(w *world)
		want []string
	}{
		"a success of the whole job settles what it no longer matches": {nil, func(w *world) { w.end(w.by("j", nil, "m1"), 0) }, nil},
		"a failure of it settles the machines that are ok":             {nil, func(w *world) { w.end(w.by("j", nil, "m1", "m2", "m3"), 1, 0, 1) }, []string{"m1", "m3"}},
		"a run on two machines settles one and adds the other":         {nil, func(w *world) { w.end(w.by("j", []string{"m1", "m2"}), 1, 0) }, []string{"m1", "m3"}},
		"a machine that doesn't exist is no failure": {nil, func(w *world) {
			w.now += 1000
			num := w.do(&StartRun{Request: saltpeter.StartRequest{Job: "j", Key: "typo", Machines: []string{"mm"}}}).(RunStarted).Run
			w.plan(&EndRun{Run: num, State: saltpeter.RunNoTargets})
			num = w.do(&StartRun{Request: saltpeter.StartRequest{Job: "j", Key: "typos", Machines: []string{"mm", "m2"}}}).(RunStarted).Run
			mustDone(w.t, w.plan(&SetTargets{Run: num, Attempt: "1", Last: true, Machines: []string{"m2"}}))
			w.end(w.plan(&LaunchBatch{Run: num}).(BatchLaunched).Launch, 0)
		}, []string{"m3"}},
		"a kill settles nothing": {nil, func(w *world) {
			l := w.by("j", nil, "m1", "m2", "m3")
			w.do(&Kill{Run: l.Run})
		}, []string{"m2", "m3"}},
		"a success that the job puts up with settles all":        {func(j *saltpeter.Job) { j.Success = 5000 }, func(w *world) { w.end(w.by("j", nil, "m1", "m2", "m3", "m4"), 0, 1, 1, 0) }, nil},
		"as many machines as the job asks for are the whole job": {func(j *saltpeter.Job) { j.NumberOfTargets = 3 }, func(w *world) { w.end(w.by("j", []string{"m4", "m5", "m6"}), 0, 0, 0) }, nil},
		"a launch that failed is of the whole job": {nil, func(w *world) {
			w.now += 1000
			num := w.do(&StartRun{Request: saltpeter.StartRequest{Job: "j", Key: "launch"}}).(RunStarted).Run
			w.plan(&EndRun{Run: num, State: saltpeter.RunLaunchFailed})
			w.end(w.by("j", []string{"m2", "m3"}), 0, 0)
		}, []string{""}},
		"until it is known on which machines": {nil, func(w *world) {
			w.now += 1000
			num := w.do(&StartRun{Request: saltpeter.StartRequest{Job: "j", Key: "launch"}}).(RunStarted).Run
			w.plan(&EndRun{Run: num, State: saltpeter.RunLaunchFailed})
			w.end(w.by("j", nil, "m1", "m2", "m3"), 0, 1, 0)
		}, []string{"m2"}},
	} {
		t.Run(name, func(t *testing.T) {
			w := newRules(t)
			j := testJob("j")
			if c.job != nil {
				c.job(j)
			}
			w.config(saltpeter.DefaultSettings(), j)
			w.end(w.by("j", nil, "m1", "m2", "m3"), 0, 1, 1)
			w.wantOwed("j", 0, "m2", "m3")
			c.then(w)
			w.wantOwed("j", 0, c.want...)
			s, _, err := readSnapshot(strings.NewReader(string(encodeState(t, w.m))), eagerPacking)
			if err != nil || !slices.Equal(s.failingMachines("j"), c.want) {
				t.Errorf("in a snapshot: %v, %v", s.failingMachines("j"), err)
			}
		})
	}
}

// A late result settles what was assumed, also where another attempt answers for it by now, and nothing that went wrong after it.
func TestALateResultSettlesItsOwnFailure(t *testing.T) {
	w := newRules(t)
	j := telling("j", 0, "ops")
	j.Retry = saltpeter.Retry{Times: 1, Delay: time.Minute}
	w.config(saltpeter.DefaultSettings(), follower("b"), j)
	first := w.by("j", nil, "m1", "m2", "m3")
	w.end(first, 0, -2, 1)
	w.now += 60_000
	next, l := w.again(first.Run)
	w.end(l, 0)
	w.wantOwed("j", next.Num, "m2")
	w.end(w.by("j", []string{"m1"}), 0)
	w.say(refOf(first, 1), 2, saltpeter.Update{Kind: saltpeter.UpdateResult, Seq: 1})
	w.wantOwed("j", next.Num)
	w.wantTold("alert-raised failed j ops", "alert-ended failed j ops")
	if got := w.startsAfter("b"); len(got) != 1 {
		t.Errorf("started after %v", got)
	}
	first = w.by("j", nil, "m1", "m2")
	w.end(first, 0, -2)
	newer := w.by("j", []string{"m2"})
	w.end(newer, 1)
	w.say(refOf(first, 1), 2, saltpeter.Update{Kind: saltpeter.UpdateResult, Seq: 1})
	if w.wantOwed("j", 0, "m2"); !w.run(newer.Run).TriedAgain() {
		t.Error("the newer failure was taken for settled")
	}
}

// What jobs owe when the rule begins follows from their newest runs: in a cluster that was upgraded, and in a backup from before.
func TestTheRuleBeginsWithWhatJobsOweByThen(t *testing.T) {
	w := newWorld(t)
	mustDone(t, w.do(&Rules2{}))
	j := telling("j", 0, "ops")
	j.Retry = saltpeter.Retry{Times: 1, Delay: time.Minute}
	w.config(saltpeter.DefaultSettings(), telling("hung", 0), j, telling("ok", 0))
	w.end(w.by("ok", nil, "m1", "m2"), 0, 1)
	w.end(w.by("ok", nil, "m1", "m2"), 0, 0)
	first := w.by("j", nil, "m1", "m2", "m3")
	w.end(first, 0, -2, 1)
	w.now += 60_000
	next, l := w.again(first.Run)
	w.end(l, 1)
	hung := w.by("hung", nil, "m1", "m2")
	w.ask(hung, 0, 1)
	w.ask(hung, 1, 1)
	w.say(refOf(hung, 1), 1, saltpeter.Update{Kind: saltpeter.UpdateResult, Seq: 1, Code: 1})
	parts := w.save(false)
	check := func() {
		w.t.Helper()
		w.wantOwed("j", next.Num, "m2", "m3")
		w.wantOwed("ok", 0)
	}
	mustDone(t, w.do(NewestRules()))
	check()
	w.say(refOf(hung, 0), 1, saltpeter.Update{Kind: saltpeter.UpdateResult, Seq: 1})
	w.wantOwed("hung", hung.Run, "m2")
	w.end(w.by("j", []string{"m2", "m3"}), 0, 0)
	w.wantTold("alert-raised failed j ops", "alert-ended failed j ops")
	w.restore("r", parts)
	check()
}

// Who is told of a missed start hears that it is over when the whole job was ok, and not one that began before. What comes after the job doesn't
// wait for that.
func TestAMissedStartIsOwedByTheWholeJob(t *testing.T) {
	w := newRules(t)
	w.config(saltpeter.DefaultSettings(), follower("b"), telling("j", 0, "ops"))
	before := w.by("j", nil, "m1")
	w.now += 10_000
	w.plan(&ClaimRuns{Claims: []saltpeter.Claim{{Job: "j", Digest: w.job("j").Digest, Tick: w.now/1000 - 5, Last: w.now/1000 - 5, Count: 1, Skip: saltpeter.SkipMissed}}})
	w.end(before, 0)
	w.end(w.by("j", []string{"m1"}), 0)
	w.wantTold("alert-raised missed j ops")
	if got := w.startsAfter("b"); !slices.Equal(got, []string{w.run(before.Run).ID}) {
		t.Errorf("started after %v, not after the run that was ok", got)
	}
	w.end(w.by("j", nil, "m1"), 0)
	w.wantTold("alert-raised missed j ops", "alert-ended missed j ops")
}

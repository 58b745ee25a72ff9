package fsm

import (
	"slices"
	"strings"
	"testing"

	"github.com/syscollective/saltpeter"
)

// drawn is a job that runs on some of the machines that it matches, and is tried again at once.
func drawn(n, times int, lost bool) *saltpeter.Job {
	j := testJob("j")
	j.NumberOfTargets, j.Retry = n, saltpeter.Retry{Times: times, Lost: lost}
	return j
}

// redraw tries a run again, with machines that match in an order; those after a "-" are down. It gives the machines that are taken.
func (w *world) redraw(num uint64, matched ...string) (*saltpeter.Launch, []string) {
	w.t.Helper()
	next := w.plan(&RetryRuns{Runs: []uint64{num}}).(Retried).Runs[0]
	if next == 0 {
		w.t.Fatalf("run %d is not tried again: %+v", num, w.run(num).Attempt)
	}
	if len(w.run(next).Machines) > 0 {
		w.t.Fatalf("it is for %v only", w.run(next).Machines)
	}
	set := &SetTargets{Run: next, Attempt: "1", Last: true, Machines: matched}
	for i, name := range matched {
		if strings.HasPrefix(name, "-") {
			set.Machines[i] = name[1:]
			set.Down = append(set.Down, i)
		}
	}
	mustDone(w.t, w.plan(set))
	l := w.plan(&LaunchBatch{Run: next}).(BatchLaunched).Launch
	if l == nil {
		return nil, nil
	}
	return l, l.Machines
}

// A run may end after its job was changed and then deleted: nobody needs that definition any more, and it is forgotten.
func TestARunOutlivesTheDefinitionOfItsJob(t *testing.T) {
	w := newRules(t)
	w.config(saltpeter.DefaultSettings(), retried(1))
	_, l := w.running("j", t0+1, "a")
	changed := retried(2)
	w.config(saltpeter.DefaultSettings(), changed)
	w.config(saltpeter.DefaultSettings(), testJob("other"))
	w.config(saltpeter.DefaultSettings(), testJob("another"))
	w.end(l, 1)
	if got := w.run(l.Run); got.State != saltpeter.RunFailed || got.Attempt.Dropped != "the job is no longer there" {
		t.Errorf("%s, %+v", got.State, got.Attempt)
	}
}

func TestARetryPicksAgain(t *testing.T) {
	w := newRules(t)
	w.config(saltpeter.DefaultSettings(), drawn(1, 4, true))
	_, l := w.running("j", t0+1, "a", "b", "c", "d")
	for i, step := range []struct {
		code    int
		matched []string
		want    string
	}{
		{1, []string{"a", "b", "c"}, "b"},   // who has not failed
		{-2, []string{"b", "-c", "a"}, "a"}, // who was lost comes last, who is down is left out
		{-1, []string{"a", "b"}, "b"},
		{1, []string{"b", "a"}, "b"}, // a was lost, b failed twice
	} {
		w.end(l, step.code)
		var got []string
		if l, got = w.redraw(l.Run, step.matched...); !slices.Equal(got, []string{step.want}) {
			t.Fatalf("retry %d is on %v, want %s", i+1, got, step.want)
		}
		if w.m.View().s.namedMachines != 0 {
			t.Errorf("%d machines are still named", w.m.View().s.namedMachines)
		}
	}
	w.end(l, 0)
	if r := w.run(l.Run); r.State != saltpeter.RunOK || r.Text != "1 of 1 machines ok, after 4 retries" {
		t.Errorf("%s, %s", r.State, r.Text)
	}
}

// Where a start has succeeded it does not run again, nor where its command may still run.
func TestARetryPicksNobodyTwice(t *testing.T) {
	w := newRules(t)
	w.config(saltpeter.DefaultSettings(), drawn(4, 2, false))
	r, l := w.running("j", t0+1, "ok", "fails", "lost", "away")
	w.end(l, 0, 1, -2, -1)
	lost := saltpeter.TargetRef{Run: r.Num, Target: 2}
	l, got := w.redraw(l.Run, "ok", "lost", "fails", "away", "new")
	if !slices.Equal(got, []string{"new", "fails"}) {
		t.Fatalf("it is on %v", got)
	}
	w.say(lost, 3, saltpeter.Update{Kind: saltpeter.UpdateResult, Seq: 1}) // it is ok after all
	w.end(l, 0, 0)
	if r := w.run(l.Run); r.State != saltpeter.RunOK || r.Text != "4 of 4 machines ok, after a retry" {
		t.Errorf("%s, %s", r.State, r.Text)
	}
}

func TestARetryFindsNobody(t *testing.T) {
	w := newRules(t)
	w.config(saltpeter.DefaultSettings(), drawn(2, 1, false))
	_, l := w.running("j", t0+1, "ok", "gone")
	w.end(l, 0, 1)
	if l, _ := w.redraw(l.Run, "ok"); l != nil {
		t.Errorf("it runs on %v", l.Machines)
	}
	if r := w.m.View().newest("j"); r.State != saltpeter.RunFailed {
		t.Errorf("%s, %s", r.State, r.Text)
	}
}

// newest gives a job's newest run.
func (v *View) newest(job string) *saltpeter.Run {
	j, _ := v.s.jobs.Get(job)
	r, _ := v.Run(j.Runs[len(j.Runs)-1])
	return r
}

// Machines that a person named, and those of older entries, are tried again themselves.
func TestNamedMachinesAreTriedAgain(t *testing.T) {
	for name, w := range map[string]*world{"named": newRules(t), "old rules": newWorld(t)} {
		w.config(saltpeter.DefaultSettings(), drawn(1, 1, false))
		var r *saltpeter.Run
		if name == "named" {
			started := w.do(&StartRun{Request: saltpeter.StartRequest{Job: "j", Key: "k", Machines: []string{"a"}}}).(RunStarted)
			mustDone(t, w.plan(&SetTargets{Run: started.Run, Attempt: "1", Last: true, Machines: []string{"a"}}))
			w.end(w.plan(&LaunchBatch{Run: started.Run}).(BatchLaunched).Launch, 1)
			r = w.run(started.Run)
		} else {
			var l *saltpeter.Launch
			r, l = w.running("j", t0+1, "a", "b")
			w.end(l, 1)
		}
		if next, _ := w.again(r.Num); !slices.Equal(next.Machines, []string{"a"}) {
			t.Errorf("%s: %v", name, next.Machines)
		}
	}
}

func TestWhyARunIsNotTriedAgain(t *testing.T) {
	const lost = ", and the command may still run there (`retry: {lost: true}` retries those too)"
	for _, c := range []struct {
		name  string
		times int
		codes []int
		kill  bool
		want  string
	}{
		{"lost", 2, []int{0, -2}, false, "b was lost" + lost},
		{"several lost", 2, []int{-2, -2, -2}, false, "a and 2 more were lost" + lost},
		{"killed", 2, []int{1}, true, "killed by tester"},
		{"no retries", 0, []int{1}, false, ""},
		{"all is well", 2, []int{0}, false, ""},
	} {
		w := newRules(t)
		w.config(saltpeter.DefaultSettings(), retried(c.times))
		r, l := w.running("j", t0+1, []string{"a", "b", "c"}[:len(c.codes)]...)
		if c.kill {
			w.do(&Kill{Run: r.Num})
		} else {
			w.end(l, c.codes...)
		}
		got := ""
		if a := w.run(r.Num).Attempt; a != nil {
			got = a.Dropped
		}
		if got != c.want {
			t.Errorf("%s: %q, want %q", c.name, got, c.want)
		}
	}
	w := newRules(t)
	w.config(saltpeter.DefaultSettings(), retried(1))
	_, l := w.running("j", t0+1, "a", "b")
	w.end(l, 1, -2)
	w.now += 300_000
	next, l := w.again(l.Run)
	w.end(l, 1)
	if got := w.run(next.Num).Attempt.Dropped; got != "its job is tried again once at most" {
		t.Errorf("after the last: %q", got)
	}
}

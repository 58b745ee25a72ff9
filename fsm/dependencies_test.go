package fsm

import (
	"strings"
	"testing"

	"github.com/syscollective/saltpeter"
)

// follower is a job that comes after j.
func follower(name string) *saltpeter.Job {
	j := testJob(name)
	j.After = "j"
	return j
}

// startsAfter gives the runs of a job that began after another, by their parents.
func (w *world) startsAfter(name string) (parents []string) {
	w.m.View().RunsOfJob(name, 0, func(r *saltpeter.Run) bool {
		if r.Cause == saltpeter.CauseAfter {
			parents = append(parents, r.Parent)
		}
		return true
	})
	return parents
}

func TestASuccessStartsWhatComesAfter(t *testing.T) {
	w := newWorld(t)
	w.config(saltpeter.DefaultSettings(), follower("b"), follower("c"), testJob("j"))
	w.ended("j", 1)
	if got := w.startsAfter("b"); got != nil {
		t.Fatalf("after a failure: %v", got)
	}
	ok := w.run(w.ended("j", 0))
	for _, name := range []string{"b", "c"} {
		if got := w.startsAfter(name); len(got) != 1 || got[0] != ok.ID {
			t.Errorf("%s was started after %v, want %s", name, got, ok.ID)
		}
	}
	if r := w.job("b").LastRun; r.State != saltpeter.RunClaimed || r.Tick != 0 || r.Actor != "schedule" {
		t.Errorf("%+v", r)
	}
	w.ended("j", 0)
	if got := w.m.View().Skips("b"); len(got) != 1 || got[0].Reason != saltpeter.SkipOverlap || !strings.HasPrefix(got[0].Detail, "b_") || !strings.Contains(got[0].Detail, " goes on; due after j_") {
		t.Errorf("while its last run goes on: %+v", got)
	}
}

// What comes after is found again from a snapshot, and no longer there when the files say so.
func TestWhatComesAfterFollowsTheConfiguration(t *testing.T) {
	w := newWorld(t)
	w.config(saltpeter.DefaultSettings(), follower("b"), testJob("j"))
	s, _, err := readSnapshot(strings.NewReader(string(encodeState(t, w.m))), eagerPacking)
	if err != nil || len(s.dependents.onSuccess["j"]) != 1 {
		t.Errorf("%v, %v", s.dependents, err)
	}
	w.config(saltpeter.DefaultSettings(), testJob("b"), testJob("j"))
	w.ended("j", 0)
	if got := w.startsAfter("b"); got != nil {
		t.Errorf("%v", got)
	}
}

func TestWhatKeepsAJobFromComingAfter(t *testing.T) {
	for want, win := range map[saltpeter.SkipReason]saltpeter.Window{
		saltpeter.SkipMaintenance: {Scope: saltpeter.ScopeJob, Name: "b"},
		saltpeter.SkipPaused:      {Scope: saltpeter.ScopeJob, Name: "b", Pause: true},
	} {
		w := newWorld(t)
		w.config(saltpeter.DefaultSettings(), follower("b"), testJob("j"))
		w.do(&SetWindow{Window: win})
		w.ended("j", 0)
		if got := w.m.View().Skips("b"); len(got) != 1 || got[0].Reason != want || w.startsAfter("b") != nil {
			t.Errorf("%s: %+v, started after %v", want, got, w.startsAfter("b"))
		}
	}
	w := newWorld(t)
	w.config(saltpeter.DefaultSettings(), follower("b"), testJob("j"))
	num := w.do(&StartRun{Request: saltpeter.StartRequest{Job: "j", Key: "k", Machines: []string{"a"}}}).(RunStarted).Run
	mustDone(t, w.plan(&SetTargets{Run: num, Attempt: "1", Last: true, Machines: []string{"a"}}))
	w.end(w.plan(&LaunchBatch{Run: num}).(BatchLaunched).Launch, 0)
	if got := w.startsAfter("b"); got != nil || w.run(num).State != saltpeter.RunOK {
		t.Errorf("a run by hand on one machine started it: %v", got)
	}
}

// The last attempt starts what comes after, and so does a lost machine that was ok after all, once.
func TestWhatComesAfterStartsOnceForEachStart(t *testing.T) {
	w := newWorld(t)
	j := retried(1)
	w.config(saltpeter.DefaultSettings(), follower("b"), j)
	_, l := w.running("j", t0+1, "a", "c")
	w.end(l, 0, 1)
	w.now += 300_000
	next, l2 := w.again(l.Run)
	w.end(l2, 0)
	if got := w.startsAfter("b"); len(got) != 1 || got[0] != next.ID {
		t.Errorf("after %v, want %s", got, next.ID)
	}
	w = newWorld(t)
	w.config(saltpeter.DefaultSettings(), follower("b"), testJob("j"))
	r, l := w.running("j", t0+1, "a")
	w.end(l, -2)
	if got := w.startsAfter("b"); got != nil {
		t.Errorf("after a lost machine: %v", got)
	}
	w.say(refOf(l, 0), 1, saltpeter.Update{Kind: saltpeter.UpdateResult, Seq: 1})
	if got := w.startsAfter("b"); len(got) != 1 || got[0] != r.ID {
		t.Errorf("after its late result: %v", got)
	}
}

package fsm

import (
	"testing"

	"github.com/syscollective/saltpeter"
)

func (w *world) restart(ref saltpeter.TargetRef, from saltpeter.TargetState) {
	w.t.Helper()
	end := &EndTargets{Run: ref.Run, Ends: []saltpeter.TargetEnd{{Target: ref.Target, From: from, State: saltpeter.Failed, Text: "restarted"}}}
	for range 2 { // the second time nothing happens
		mustDone(w.t, w.plan(end))
	}
}

// askFrom has a wrapper of another boot ask to start the first target of a launch.
func (w *world) askFrom(l *saltpeter.Launch, boot string) {
	w.do(&StartTarget{Ask: saltpeter.GrantRequest{Ref: refOf(l, 0), Nonce: saltpeter.Nonce{9}, Ask: 1,
		Sight: saltpeter.WrapperInfo{Launch: l.ID, Machine: l.Machines[0], BootID: boot}}})
}

// What ran on a machine that was restarted has certainly ended, and is tried again; also where it was taken for lost before.
func TestTheEndOfACommandWhoseMachineWasRestarted(t *testing.T) {
	for _, from := range []saltpeter.TargetState{saltpeter.Granted, saltpeter.Started, saltpeter.Lost} {
		w := newRules(t)
		w.config(saltpeter.DefaultSettings(), retried(1))
		r, l := w.running("j", t0+1, "a")
		ref := refOf(l, 0)
		if from == saltpeter.Lost {
			w.end(l, -2)
			if a := w.run(r.Num).Attempt; a.RetryMillis != 0 || a.Dropped == "" {
				t.Fatalf("a lost machine is tried again: %+v", a)
			}
		} else if w.ask(l, 0, 1); from == saltpeter.Started {
			w.say(ref, 1, saltpeter.Update{Kind: saltpeter.UpdateStarted})
		}
		w.restart(ref, from)
		got, _ := w.m.View().Target(ref)
		run := w.run(r.Num)
		if got.State != saltpeter.Failed || got.Presumed || got.Code != 137 || got.Text != "restarted" || got.StartedMillis == 0 && from != saltpeter.Lost || run.State != saltpeter.RunFailed {
			t.Errorf("%s: %+v, %s", from, got, run.State)
		}
		if a := run.Attempt; a.RetryMillis == 0 || a.Dropped != "" {
			t.Errorf("%s: it is not tried again: %+v", from, a)
		}
		if w.askFrom(l, "another"); w.target(ref).TwoHosts {
			t.Errorf("%s: the machine that was restarted counts as two", from)
		}
	}
}

// Where two hosts have one id, where the winner is back, and by older rules a new boot id proves nothing.
func TestWhatANewBootIDDoesNotProve(t *testing.T) {
	for name, prepare := range map[string]func(w *world, l *saltpeter.Launch){
		"two hosts": func(w *world, l *saltpeter.Launch) { w.askFrom(l, "another") },
		"old rules": nil,
	} {
		w := newWorld(t)
		if prepare != nil {
			w = newRules(t)
		}
		w.config(saltpeter.DefaultSettings(), retried(1))
		_, l := w.running("j", t0+1, "a")
		if w.ask(l, 0, 1); prepare != nil {
			prepare(w, l)
		}
		if w.restart(refOf(l, 0), saltpeter.Granted); w.target(refOf(l, 0)).State != saltpeter.Granted {
			t.Errorf("%s: it has ended", name)
		}
	}
}

// TestDoubtfulRunsByTheirEnds: who looks for them asks for those of the last hour alone, however many there were before.
func TestDoubtfulRunsByTheirEnds(t *testing.T) {
	w := newWorld(t)
	w.config(saltpeter.DefaultSettings(), testJob("j"))
	var ends []int64
	for i := range 3 {
		r, l := w.running("j", t0+1+int64(10*i), "a", "b")
		w.end(l, -2, 0)
		ends = append(ends, w.run(r.Num).EndedMillis)
	}
	found := 0
	w.m.View().Doubtful(ends[0], func(r *saltpeter.Run) bool {
		found++
		if r.EndedMillis != ends[found] {
			t.Errorf("run %d ended at %d, want %d", r.Num, r.EndedMillis, ends[found])
		}
		return true
	})
	if found != 2 {
		t.Errorf("%d runs were found", found)
	}
}

package fsm

import (
	"testing"

	"github.com/syscollective/saltpeter"
)

// executed claims a run and launches its first batch by publishing that is executing.
func (w *world) executed(tick int64, machines ...string) (*saltpeter.Run, *saltpeter.Launch) {
	w.t.Helper()
	w.now = max(w.now, tick*1000)
	num := w.claim("j", tick).Run
	mustDone(w.t, w.plan(&SetTargets{Run: num, Attempt: "1", Last: true, Machines: machines}))
	l := w.plan(&ExecuteBatch{Run: num}).(BatchLaunched).Launch
	return w.run(num), l
}

// tell brings what came back of an execution.
func (w *world) tell(l *saltpeter.Launch, i int, words ...saltpeter.Update) saltpeter.ReportResponse {
	w.t.Helper()
	rep := saltpeter.Report{Ref: refOf(l, i), Nonce: saltpeter.ExecutionNonce(l.ID), Updates: words}
	return w.do(&Report{Reports: []saltpeter.Report{rep}}).(Reported).Answers[0]
}

func TestLaunchIsTheGrant(t *testing.T) {
	w := newWorld(t)
	w.config(saltpeter.DefaultSettings(), testJob("j"))
	r, l := w.executed(t0+1, "a", "b")
	if got := w.plan(&ExecuteBatch{Run: r.Num}).(BatchLaunched); got.Launch == nil || got.Launch.ID != l.ID || len(w.run(r.Num).Batches) != 1 {
		t.Fatalf("again: %+v", got)
	}
	for i := range 2 {
		if got := w.target(refOf(l, i)); got.State != saltpeter.Granted || got.GrantedMillis == 0 || got.Nonce != saltpeter.ExecutionNonce(l.ID) {
			t.Fatalf("%+v", got)
		}
	}
	// No wrapper starts there, not even one that says the winner's nonce.
	forged := askOf(l, 0, 1)
	for _, nonce := range []saltpeter.Nonce{{1}, saltpeter.ExecutionNonce(l.ID)} {
		if forged.Nonce = nonce; w.do(&StartTarget{Ask: forged}).(TargetAsked).Granted {
			t.Errorf("%x was granted", nonce)
		}
	}
	if ans := w.tell(l, 0, saltpeter.Update{Kind: saltpeter.UpdateOutput, Seq: 1, Data: []byte("hi")}, saltpeter.Update{Kind: saltpeter.UpdateResult, Seq: 2, Code: 3}); !ans.Done {
		t.Errorf("%+v", ans)
	}
	if ans := w.tell(l, 0, saltpeter.Update{Kind: saltpeter.UpdateResult, Seq: 1}); !ans.Done || ans.Next != 3 {
		t.Errorf("a second return: %+v", ans)
	}
	if got := w.target(refOf(l, 0)); got.State != saltpeter.Failed || got.Code != 3 || got.Stored != 2 || got.Presumed {
		t.Errorf("%+v", got)
	}
}

// What may be assumed of a command that Salt alone runs, and never of one that a wrapper runs.
func TestForcedOutcomes(t *testing.T) {
	for _, c := range []struct {
		what    string
		started bool
		killed  bool
		to      saltpeter.TargetState
		taken   bool
	}{
		{"granted is lost", false, false, saltpeter.Lost, true},
		{"started is lost", true, false, saltpeter.Lost, true},
		{"started, timeout", true, false, saltpeter.TimedOut, true},
		{"granted, timeout", false, false, saltpeter.TimedOut, false},
		{"granted, killed", false, true, saltpeter.Killed, true},
		{"started, killed", true, true, saltpeter.Killed, true},
		{"killed by nobody", true, false, saltpeter.Killed, false},
		{"not started", false, false, saltpeter.NotStarted, false},
		{"ok", true, false, saltpeter.OK, false},
	} {
		for _, wrapper := range []bool{false, true} {
			w := newWorld(t)
			w.config(saltpeter.DefaultSettings(), testJob("j"))
			var l *saltpeter.Launch
			nonce, from := saltpeter.Nonce{1}, saltpeter.Granted
			if wrapper {
				_, l = w.running("j", t0+1, "a")
				w.ask(l, 0, 1)
			} else {
				_, l = w.executed(t0+1, "a")
				nonce = saltpeter.ExecutionNonce(l.ID)
			}
			if c.started {
				from = saltpeter.Started
				w.do(&Report{Reports: []saltpeter.Report{{Ref: refOf(l, 0), Nonce: nonce, Updates: []saltpeter.Update{{Kind: saltpeter.UpdateStarted}}}}})
			}
			if c.killed {
				w.do(&Kill{Run: l.Run})
			}
			w.plan(&EndTargets{Run: l.Run, Ends: []saltpeter.TargetEnd{{Target: 0, From: from, State: c.to, Text: "silent"}}})
			want := c.taken && (!wrapper || c.to == saltpeter.Lost)
			got := w.target(refOf(l, 0))
			if (got.State == c.to && got.Presumed) != want || !want && got.State != from {
				t.Errorf("%s, wrapper %v: %+v", c.what, wrapper, got)
			}
			if !want || wrapper {
				continue
			}
			w.tell(l, 0, saltpeter.Update{Kind: saltpeter.UpdateResult, Seq: 1})
			if got := w.target(refOf(l, 0)); got.State != saltpeter.OK || got.Presumed || !got.Replaced {
				t.Errorf("%s, then a return: %+v", c.what, got)
			}
		}
	}
}

// A machine under maintenance, and a run that was killed, are not executed.
func TestExecutionKeepsMaintenance(t *testing.T) {
	w := newWorld(t)
	w.config(saltpeter.DefaultSettings(), testJob("j"))
	w.now = (t0 + 1) * 1000
	num := w.claim("j", t0+1).Run
	mustDone(t, w.plan(&SetTargets{Run: num, Attempt: "1", Last: true, Machines: []string{"a", "b"}}))
	w.do(&SetWindow{Window: saltpeter.Window{Scope: saltpeter.ScopeMachine, Name: "a"}})
	if l := w.plan(&ExecuteBatch{Run: num}).(BatchLaunched).Launch; l == nil || len(l.Machines) != 1 || l.Machines[0] != "b" {
		t.Errorf("%+v", l)
	}
	w.tell(&saltpeter.Launch{ID: w.run(num).Batches[0].Launch, Run: num, Targets: w.run(num).Batches[0].Targets}, 0,
		saltpeter.Update{Kind: saltpeter.UpdateResult, Seq: 1})
	w.now += 1000
	num = w.claim("j", t0+2).Run
	mustDone(t, w.plan(&SetTargets{Run: num, Attempt: "1", Last: true, Machines: []string{"b"}}))
	w.do(&Kill{Run: num})
	if l, ok := w.plan(&ExecuteBatch{Run: num}).(BatchLaunched); ok && l.Launch != nil {
		t.Errorf("a killed run was launched: %+v", l)
	}
}

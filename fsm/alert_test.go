package fsm

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/syscollective/saltpeter"
)

// told gives the alerts of the change feed, in short.
func (w *world) told() (all []string) {
	w.t.Helper()
	for _, e := range w.events() {
		if len(e.Channels) > 0 {
			all = append(all, fmt.Sprint(e.Type, " ", e.State, " ", e.Job, " ", strings.Join(e.Channels, ",")))
		}
	}
	return all
}

func (w *world) wantTold(want ...string) {
	w.t.Helper()
	if got := w.told(); !slices.Equal(got, want) {
		w.t.Fatalf("told\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

func newRules(t *testing.T) *world {
	w := newWorld(t)
	mustDone(t, w.do(NewestRules()))
	return w
}

func telling(name string, after int, channels ...string) *saltpeter.Job {
	j := testJob(name)
	j.Notify, j.NotifyAfter = channels, after
	return j
}

// People are told when a job begins to fail and when it is ok again, and of nothing in between; through a snapshot too.
func TestAJobIsToldOfWhenItsStateChanges(t *testing.T) {
	w := newRules(t)
	w.config(saltpeter.DefaultSettings(), telling("j", 0, "ops", "chat"), testJob("silent"), telling("third", 3, "ops"))
	for _, code := range []int{0, 1, 1, 0, 0} {
		w.ended("j", code)
		w.ended("silent", code)
	}
	w.wantTold("alert-raised failed j ops,chat", "alert-ended failed j ops,chat")
	for _, code := range []int{1, 1, 0, 1, 1} {
		w.ended("third", code)
	}
	w.wantTold(w.told()[:2]...)
	s, _, err := readSnapshot(strings.NewReader(string(encodeState(t, w.m))), eagerPacking)
	if err != nil {
		t.Fatal(err)
	}
	if j, _ := s.jobs.Get("third"); j.FailureStreak != 2 || len(s.AlertEvents) != 2 {
		t.Errorf("in a snapshot: %d failures in a row, told %+v", j.FailureStreak, s.AlertEvents)
	}
	w.ended("third", 1)
	w.wantTold("alert-raised failed j ops,chat", "alert-ended failed j ops,chat", "alert-raised failed third ops")
	last := w.m.View().Told()[2]
	if last.Code != 3 || last.Counted != 1 || last.OK != 0 || last.Run == "" || last.Ref.Run == 0 || last.Since == 0 {
		t.Errorf("%+v", last)
	}
	w.config(saltpeter.DefaultSettings(), telling("j", 0, "ops"))
	w.wantTold(append(w.told()[:3], "alert-ended failed third ops")...) // nobody waits for a job that is no more
}

// What is known, or under maintenance, is told to nobody, and what is still wrong afterwards is.
func TestNobodyIsToldOfWhatIsKnownOrMaintained(t *testing.T) {
	w := newRules(t)
	w.config(saltpeter.DefaultSettings(), telling("j", 2, "ops"))
	w.ended("j", 1)
	mustDone(t, w.do(&MarkKnown{Job: "j"}))
	w.ended("j", 1)
	mustDone(t, w.do(&MarkKnown{Job: "j", Off: true}))
	w.wantTold()
	_, l := w.running("j", w.now/1000+1, "m", "n")
	mustDone(t, w.do(&SetWindow{Window: saltpeter.Window{Scope: saltpeter.ScopeGroup, Name: "g"}}))
	w.end(l, 1, 1)
	w.wantTold()
	mustDone(t, w.do(&LiftWindow{Scope: saltpeter.ScopeGroup, Name: "g"}))
	_, l = w.running("j", w.now/1000+1, "m", "n")
	mustDone(t, w.do(&SetWindow{Window: saltpeter.Window{Scope: saltpeter.ScopeMachine, Name: "n"}}))
	w.end(l, 0, -1)
	if r := w.run(l.Run); r.State != saltpeter.RunFailed {
		t.Fatalf("%+v", r)
	}
	w.wantTold() // only a machine under maintenance went wrong
	w.ended("j", 1)
	w.wantTold("alert-raised failed j ops")
}

// A late result may turn a failure into a success: people hear of it.
func TestALateResultEndsTheAlert(t *testing.T) {
	w := newRules(t)
	w.config(saltpeter.DefaultSettings(), telling("j", 0, "ops"))
	_, l := w.running("j", w.now/1000+1, "m")
	w.end(l, -2)
	w.wantTold("alert-raised failed j ops")
	w.say(refOf(l, 0), 1, saltpeter.Update{Kind: saltpeter.UpdateResult, Seq: 1})
	w.wantTold("alert-raised failed j ops", "alert-ended failed j ops")
	if j, _ := w.m.state.jobs.Get("j"); j.FailureStreak != 0 {
		t.Errorf("%d failures", j.FailureStreak)
	}
}

// A start that nobody could make in time is told once, however many follow; a job that ran nowhere has failed.
func TestMissedStartsAreTold(t *testing.T) {
	w := newRules(t)
	w.config(saltpeter.DefaultSettings(), telling("j", 0, "ops"))
	st := w.job("j")
	w.now += 100_000
	skip := func(from, to int64) {
		w.plan(&ClaimRuns{Claims: []saltpeter.Claim{{Job: "j", Digest: st.Digest, Tick: from, Last: to, Count: uint64(to - from + 1), Skip: saltpeter.SkipMissed}}})
	}
	skip(t0+1, t0+10)
	skip(t0+11, t0+20)
	w.wantTold("alert-raised missed j ops")
	if e := w.m.View().Told()[0]; e.Code != t0+1 || e.Counted != 10 {
		t.Errorf("%+v", e)
	}
	res := w.claim("j", w.now/1000)
	w.plan(&EndRun{Run: res.Run, State: saltpeter.RunNoTargets})
	w.wantTold("alert-raised missed j ops", "alert-raised failed j ops")
	w.ended("j", 0)
	w.wantTold("alert-raised missed j ops", "alert-raised failed j ops", "alert-ended failed j ops")
}

// Readers of channels begin and end with the settings, and no restored backup takes back what people were told.
func TestChannelsAreReadersOfTheEvents(t *testing.T) {
	w := newRules(t)
	set := saltpeter.DefaultSettings()
	set.Channels = []saltpeter.Channel{{Name: "chat"}, {Name: "ops"}}
	w.config(set, telling("j", 0, "ops"))
	parts := w.save(false)
	began := w.next(saltpeter.ReaderOfChannel("ops"))
	w.ended("j", 1)
	if e := w.m.View().Told()[0]; began == 0 || e.Seq < began {
		t.Errorf("event %d is told from %d on", e.Seq, began)
	}
	w.restore("r", parts)
	told := w.told()
	mustDone(t, w.do(&LiftWindow{Scope: saltpeter.ScopeAll}))
	w.ended("j", 1)
	w.wantTold(told...)
	w.ended("j", 0)
	w.wantTold(append(told, "alert-ended failed j ops")...)
	set.Channels = set.Channels[:1]
	w.config(set, testJob("j"))
	if w.next(saltpeter.ReaderOfChannel("chat")) != began || w.next(saltpeter.ReaderOfChannel("ops")) != 0 {
		t.Errorf("readers: %+v", w.m.View().Readers())
	}
}

// Of several attempts people hear what the last one came to, as of one run.
func TestRetriesAreToldAsOne(t *testing.T) {
	w := newRules(t)
	j := telling("j", 0, "ops")
	j.Retry = saltpeter.Retry{Times: 1, Delay: time.Second}
	w.config(saltpeter.DefaultSettings(), j)
	first, l := w.running("j", w.now/1000+1, "m", "n")
	w.end(l, 0, 1)
	w.wantTold()
	w.now += 1000
	next, l := w.again(first.Num)
	w.end(l, 1)
	w.wantTold("alert-raised failed j ops")
	if e := w.m.View().Told()[0]; e.Ref.Run != next.Num || e.OK != 1 || e.Counted != 2 || e.Code != 1 {
		t.Errorf("%+v", e)
	}
	w.ended("j", 0)
	_, l = w.running("j", w.now/1000+1, "m")
	w.end(l, 1)
	w.wantTold("alert-raised failed j ops", "alert-ended failed j ops")
	w.running("j", w.now/1000+1, "m") // takes the retry's place: the failure stands
	w.wantTold("alert-raised failed j ops", "alert-ended failed j ops", "alert-raised failed j ops")
}

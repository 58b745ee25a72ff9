package fsm

import (
	"fmt"
	"slices"
	"testing"

	"github.com/syscollective/saltpeter"
)

// claimLate claims ticks that nobody could claim when they were due, as a new leader does.
func (w *world) claimLate(name string, from, to int64) {
	w.t.Helper()
	st, _ := w.m.View().Job(name)
	cmd := &ClaimRuns{}
	for tick := from; tick <= to; tick++ {
		cmd.Claims = append(cmd.Claims, saltpeter.Claim{Job: name, Digest: st.Digest, Tick: tick, Cause: saltpeter.CauseMisfire})
	}
	w.plan(cmd)
}

func (w *world) skips(name string) (told []string) {
	for _, s := range w.m.View().Skips(name) {
		told = append(told, fmt.Sprintf("%s %d", s.Reason, s.Count))
	}
	return told
}

// finished runs a tick's command, which takes some ms.
func (w *world) finished(name string, tick, millis int64) {
	w.t.Helper()
	_, l := w.running(name, tick, "a")
	w.ask(l, 0, 1)
	w.now += millis
	w.say(refOf(l, 0), 1, saltpeter.Update{Kind: saltpeter.UpdateStarted}, saltpeter.Update{Kind: saltpeter.UpdateResult, Seq: 1})
}

// After an outage one run makes up for it. That the others' ticks have none is no fault of the command, unless it takes longer than from one to the next.
func TestAnOutageIsNoOverlap(t *testing.T) {
	for name, test := range map[string]struct {
		rules  bool
		takes  int64 // ms
		during bool  // a run is in progress when the outage begins
		want   []string
	}{
		"a short command":                            {true, 300, false, []string{"missed 19"}},
		"one that was in progress":                   {true, 300, true, []string{"missed 20"}},
		"a command that takes longer than the ticks": {true, 1500, false, []string{"overlap 19"}},
		"before all nodes know the difference":       {false, 300, false, []string{"overlap 19"}},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			w.config(saltpeter.DefaultSettings(), testJob("j"))
			if test.rules {
				mustDone(t, w.do(NewestRules()))
			}
			w.finished("j", t0+1, test.takes)
			last := int64(t0 + 1)
			if test.during {
				last = t0 + 3
				w.running("j", last, "a")
			}
			w.now = (last + 21) * 1000
			w.claimLate("j", last+1, last+20)
			if got := w.skips("j"); !slices.Equal(got, test.want) {
				t.Errorf("%v, want %v", got, test.want)
			}
			w.now += 1000
			if w.claim("j", last+21); w.skips("j")[len(w.skips("j"))-1] != "overlap 1" && test.takes < 1000 && test.rules {
				t.Errorf("a tick in time behind an unfinished run: %v", w.skips("j"))
			}
		})
	}
}

// Each maintenance that kept ticks from running is named, in the replicated state and by an event.
func TestSkipsKeepTheirReasons(t *testing.T) {
	for _, rules := range []bool{true, false} {
		w := newWorld(t)
		w.config(saltpeter.DefaultSettings(), testJob("j"))
		if rules {
			mustDone(t, w.do(NewestRules()))
		}
		for i, reason := range []string{"new disk", "old kernel"} {
			w.do(&SetWindow{Window: saltpeter.Window{Scope: saltpeter.ScopeJob, Name: "j", Reason: reason}})
			for tick := range int64(3) {
				w.now += 1000
				w.claim("j", t0+int64(i)*3+tick+1)
			}
		}
		told := 0
		for _, e := range w.events() {
			told += boolToInt(e.Type == saltpeter.EventSkipped)
		}
		want := []string{"maintenance 3", "maintenance 3"}
		if !rules {
			want = []string{"maintenance 6"}
		}
		if got := w.skips("j"); !slices.Equal(got, want) || told != len(want) {
			t.Errorf("with new rules %t: %v, %d events", rules, got, told)
		}
	}
}

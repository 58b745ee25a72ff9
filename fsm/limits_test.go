package fsm

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/syscollective/saltpeter"
)

// ruled is a world in which the newest rules are active.
func ruled(t *testing.T, set saltpeter.Settings, jobs ...*saltpeter.Job) *world {
	t.Helper()
	w := newWorld(t)
	w.config(set, jobs...)
	mustDone(t, w.do(NewestRules()))
	return w
}

func TestMaintenancesHaveALimit(t *testing.T) {
	w := ruled(t, saltpeter.DefaultSettings(), testJob("j"))
	many := func(prefix string) *SetWindows {
		c := &SetWindows{}
		for i := range maxOpenWindows / 2 {
			c.Windows = append(c.Windows, saltpeter.Window{Scope: saltpeter.ScopeMachine, Name: fmt.Sprint(prefix, i)})
		}
		return c
	}
	for range 2 { // again, they need no more room
		mustDone(t, w.do(many("a")))
		mustDone(t, w.do(many("b")))
	}
	one := &SetWindow{Window: saltpeter.Window{Scope: saltpeter.ScopeMachine, Name: "c"}}
	mustRefuse(t, w.do(one), saltpeter.CodeTooMany)
	mustRefuse(t, w.do(&SetWindows{Windows: []saltpeter.Window{one.Window}}), saltpeter.CodeTooMany)
	mustRefuse(t, w.do(&SetWindow{Window: saltpeter.Window{Scope: saltpeter.ScopeJob, Name: "j", Pause: true}}), saltpeter.CodeTooMany)
	mustDone(t, w.do(&SetWindow{Window: saltpeter.Window{Scope: saltpeter.ScopeMachine, Name: "a0", Reason: "another"}}))
	mustDone(t, w.do(&LiftWindow{Scope: saltpeter.ScopeMachine, Name: "a0"}))
	mustDone(t, w.do(one))
}

func TestStartsByHandHaveLimits(t *testing.T) {
	job := testJob("j")
	job.AllowOverlap = true
	set := saltpeter.DefaultSettings()
	set.HistoryTargets = 150
	w := ruled(t, set, job)
	n := 0
	start := func(machines ...string) any {
		n++
		return w.do(&StartRun{Request: saltpeter.StartRequest{Job: "j", Key: fmt.Sprint(n), Machines: machines}})
	}
	names := strings.Split(strings.Repeat("m,", 99)+"m", ",")
	mustDone(t, start(names...))
	mustRefuse(t, start(names...), saltpeter.CodeTooMany)
	for range 149 {
		mustDone(t, start())
	}
	mustRefuse(t, start(), saltpeter.CodeTooMany)
	w.now += 1000
	if res := w.claim("j", t0+1); res.Skip != saltpeter.SkipOverlap {
		t.Errorf("%+v", res)
	}
}

// docs/limits.md says what the limits are.
func TestLimitsAreDocumented(t *testing.T) {
	page, err := os.ReadFile("../docs/limits.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, line := range []string{
		"except those in files | 20,000 |", "with a pattern | 200 |", "manual runs per day | 500,000 |", "`allow_overlap` | 10,000, on a million machines", "but at least 100 runs",
	} {
		if !strings.Contains(string(page), line) {
			t.Errorf("there is no line with: %s", line)
		}
	}
	if maxOpenWindows != 20_000 || maxPatternWindows != 200 || maxStartKeys != 500_000 || maxActiveRunsLimit != 10_000 || minActiveRunsLimit != 100 {
		t.Error("a limit changed: write it into docs/limits.md, and here")
	}
}

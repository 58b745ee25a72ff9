package fsm

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/syscollective/saltpeter/internal/model"
)

// newConfiguredHarness returns a harness with the given settings and jobs, in which the newest rules are active.
func newConfiguredHarness(t *testing.T, settings model.Settings, jobs ...*model.Job) *harness {
	t.Helper()
	h := newHarnessWithRules(t, noRules)
	h.configure(settings, jobs...)
	mustAccept(t, h.apply(NewestRules()))
	return h
}

func TestOpenWindowLimit(t *testing.T) {
	h := newConfiguredHarness(t, model.DefaultSettings(), testJob("j"))
	halfOfLimit := func(prefix string) *SetWindows {
		c := &SetWindows{}
		for i := range maxOpenWindows / 2 {
			c.Windows = append(c.Windows, model.Window{Scope: model.ScopeMachine, Name: fmt.Sprint(prefix, i)})
		}
		return c
	}

	for range 2 { // setting the same windows again does not count twice
		mustAccept(t, h.apply(halfOfLimit("a")))
		mustAccept(t, h.apply(halfOfLimit("b")))
	}
	extra := &SetWindow{Window: model.Window{Scope: model.ScopeMachine, Name: "c"}}
	mustReject(t, h.apply(extra), model.CodeTooMany)
	mustReject(t, h.apply(&SetWindows{Windows: []model.Window{extra.Window}}), model.CodeTooMany)
	mustReject(t, h.apply(&SetWindow{Window: model.Window{Scope: model.ScopeJob, Name: "j", Pause: true}}),
		model.CodeTooMany)
	mustAccept(t,
		h.apply(&SetWindow{Window: model.Window{Scope: model.ScopeMachine, Name: "a0", Reason: "another"}}))
	mustAccept(t, h.apply(&LiftWindow{Scope: model.ScopeMachine, Name: "a0"}))
	mustAccept(t, h.apply(extra))
}

func TestManualRunLimits(t *testing.T) {
	job := testJob("j")
	job.AllowOverlap = true
	settings := model.DefaultSettings()
	settings.HistoryTargets = 150
	h := newConfiguredHarness(t, settings, job)

	n := 0
	start := func(machines ...string) any {
		n++
		return h.apply(&StartRun{Request: model.StartRequest{
			Job: "j", IdempotencyKey: fmt.Sprint(n), Machines: machines,
		}})
	}

	names := strings.Split(strings.Repeat("m,", 99)+"m", ",")
	mustAccept(t, start(names...))
	mustReject(t, start(names...), model.CodeTooMany)
	for range 149 {
		mustAccept(t, start())
	}
	mustReject(t, start(), model.CodeTooMany)
	h.now += 1000

	if res := h.claim("j", t0+1); res.Skip != model.SkipOverlap {
		t.Errorf("claim = %+v, want SkipOverlap", res)
	}
}

// The limits in the code must match docs/limits.md.
func TestLimitsAreDocumented(t *testing.T) {
	page, err := os.ReadFile("../docs/limits.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, line := range []string{
		"except those in files | 20,000 |", "with a pattern | 200; then HTTP 409 |", "manual runs per day | 500,000 |",
		"`allow_overlap` | 10,000, on a million machines", "but at least 100 runs",
	} {
		if !strings.Contains(string(page), line) {
			t.Errorf("docs have no line containing: %s", line)
		}
	}
	if maxOpenWindows != 20_000 || maxPatternWindows != 200 || maxIdempotencyKeys != 500_000 ||
		maxActiveRunsLimit != 10_000 || minActiveRunsLimit != 100 {
		t.Error("a limit changed: update docs/limits.md and this test")
	}
}

package fsm

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/syscollective/saltpeter/internal/model"
)

// applyAs applies a command for an owner such as "token ann", one millisecond after the previous one.
func (h *harness) applyAs(owner string, c Command) any {
	h.t.Helper()
	h.now++
	env := h.envelope()
	_, env.Actor, _ = strings.Cut(owner, " ")
	if strings.HasPrefix(owner, "person ") {
		env.Actor += fmt.Sprintf("-%06d", h.index) // each session has another name
	}
	env.KeyPrefix = owner + " "
	result := h.applyWith(env, c)
	mustAccept(h.t, result)
	return result
}

// assertOpenWindows checks the reasons of the active and planned windows.
func (h *harness) assertOpenWindows(want ...string) {
	h.t.Helper()
	var got []string
	for _, w := range h.store.View().Windows() {
		if w.CanceledMillis == 0 {
			got = append(got, w.Reason)
		}
	}
	slices.Sort(got)
	if !slices.Equal(got, want) {
		h.t.Fatalf("open windows = %q, want %q", got, want)
	}
}

func stopMachine(name, reason string) *SetWindow {
	return &SetWindow{Window: model.Window{Scope: model.ScopeMachine, Name: name, Reason: reason}}
}

func TestWindowsOfDifferentOwnersOverlap(t *testing.T) {
	h := newHarness(t)
	for _, owner := range []string{"token ann", "person ann", "login ann", "person ann"} {
		h.applyAs(owner, stopMachine("m", owner))
	}
	h.assertOpenWindows("login ann", "person ann", "token ann")

	h.applyAs("token bob", &LiftWindow{Scope: model.ScopeMachine, Name: "m"})
	h.applyAs("person ann", &LiftWindow{Scope: model.ScopeMachine, Name: "m"})
	h.assertOpenWindows("login ann", "token ann")

	result := h.applyAs("token bob", &LiftWindow{Scope: model.ScopeMachine, Name: "m", AnyOwner: true})
	h.assertOpenWindows()
	if ended := result.(LiftWindowResult).Ended; len(ended) != 2 || ended[0].Owner != "token ann" {
		t.Errorf("ended = %+v, want both windows with their owners", ended)
	}
}

func TestWindowsFromBeforeRules10KeepTheirOwners(t *testing.T) {
	h := newHarnessWithRules(t, &Rules9{})
	owners := []string{"login root", "person ann-lee", "token deploy-ci"}
	for i, owner := range owners {
		h.applyAs(owner, stopMachine(fmt.Sprint("m", i), owner))
	}
	mustAccept(t, h.apply(&Rules10{}))

	for i, owner := range owners {
		off := &LiftWindow{Scope: model.ScopeMachine, Name: fmt.Sprint("m", i)}
		h.applyAs("token other", off)
		h.applyAs("person deploy", off)
		h.assertOpenWindows(owners[i:]...)
		h.applyAs(owner, off)
		h.assertOpenWindows(owners[i+1:]...)
	}
}

func TestRestoreKeepsCurrentWindows(t *testing.T) {
	h := newConfiguredHarness(t, model.DefaultSettings(), testJob("a"))
	h.applyAs("token ann", stopMachine("changed", "old text"))
	h.applyAs("token ann", stopMachine("ended", "backup's"))
	parts := h.takeBackup(false)
	h.applyAs("token ann", stopMachine("changed", "changed"))
	h.applyAs("token ann", &LiftWindow{Scope: model.ScopeMachine, Name: "ended"})
	h.applyAs("token bob", &SetWindows{Windows: []model.Window{
		{Scope: model.ScopeAll, Reason: "everything"},
		{Scope: model.ScopeMachine, Name: "changed", Planned: true, FromMillis: h.now + 60_000, Reason: "planned"},
	}})

	mustAccept(t, h.restore("r", parts))

	h.assertOpenWindows("backup's", "changed", "everything", "planned", "restored from a backup")
	h.applyAs("token bob", &LiftWindow{Scope: model.ScopeAll})
	h.assertOpenWindows("backup's", "changed", "everything", "planned")
	h.applyAs("token bob", &LiftWindow{Scope: model.ScopeAll})
	h.assertOpenWindows("backup's", "changed", "planned")
}

func TestWindowsFollowJobThatRestoreRenames(t *testing.T) {
	h := newConfiguredHarness(t, model.DefaultSettings(), testJob("old"))
	h.applyAs("token ann", &SetWindow{Window: model.Window{Scope: model.ScopeJob, Name: "old", Reason: "both"}})
	parts := h.takeBackup(false)
	h.configure(model.DefaultSettings(), testJob("new"))
	h.applyAs("token bob", &SetWindow{
		Window: model.Window{Scope: model.ScopeJob, Name: "new", Reason: "later"},
	})

	mustAccept(t, h.restore("r", parts))
	h.applyAs("token bob", &LiftWindow{Scope: model.ScopeAll})

	h.assertOpenWindows("both", "later")
	h.applyAs("token ann", &LiftWindow{Scope: model.ScopeJob, Name: "old"})
	h.assertStoppedJobs("old")
}

func TestAnybodyEndsWindowOfOlderRestoreOrRecovery(t *testing.T) {
	for name, beginEpoch := range map[string]func(*harness){
		"restore":  func(h *harness) { mustAccept(h.t, h.restore("r", h.takeBackup(false))) },
		"recovery": func(h *harness) { h.applyAs("login saltpeter recover", &BeginEpoch{Epoch: 9}) },
	} {
		t.Run(name, func(t *testing.T) {
			h := newHarnessWithRules(t, &Rules9{})
			h.configure(model.DefaultSettings(), testJob("a"))
			beginEpoch(h)
			mustAccept(t, h.apply(&Rules10{}))
			h.applyAs("login tester", &SetWindow{Window: model.Window{Scope: model.ScopeAll, Reason: "own"}})

			h.applyAs("token bob", &LiftWindow{Scope: model.ScopeAll})

			h.assertOpenWindows("own")
		})
	}
}

func TestJobShowsPauseThatEndsLast(t *testing.T) {
	h := newConfiguredHarness(t, model.DefaultSettings(), testJob("a"))
	pause := model.Window{Scope: model.ScopeJob, Name: "a", Pause: true}
	h.applyAs("token ann", &SetWindow{Window: pause})
	pause.UntilMillis = h.now + 3000
	h.applyAs("token bob", &SetWindow{Window: pause})

	if status, _ := h.store.View().Job("a"); !status.PausedAt(h.now + 5000) {
		t.Errorf("pause = %+v, want the one without an end", status.Paused)
	}
}

package fsm

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/test/manual"
)

// TestStatesDoc checks that the table in docs/states.md matches the code. Run it with -update to regenerate it.
func TestStatesDoc(t *testing.T) {
	manual.CheckTables(t, "../docs/states.md", "go test ./fsm -update",
		map[string]string{"targets": targetTable()})
}

func targetTable() string {
	var out strings.Builder
	out.WriteString("| state | final | code | may be followed by |\n|---|---|---|---|\n")
	for _, s := range model.TargetStates() {
		code := ""
		if s.Final() {
			code = fmt.Sprint(s.Code())
		}
		if s == model.Failed {
			code = "the command's"
		}
		fmt.Fprintf(&out, "| %s | %s | %s | %s |\n", s, yesOrBlank(s.Final()), code, joinStates(s.Successors()))
	}
	return out.String()
}

func yesOrBlank(b bool) string {
	if b {
		return "yes"
	}
	return ""
}

func joinStates(states []model.TargetState) string {
	var list []string
	for _, s := range states {
		list = append(list, s.String())
	}
	return strings.Join(list, ", ")
}

// TestTargetStateTransitions checks the properties that the table of target states must always have.
func TestTargetStateTransitions(t *testing.T) {
	endsAfterSilence := map[model.TargetState][]model.TargetState{
		model.Waiting:  {model.NotStarted, model.Unreachable},
		model.Launched: {model.NotStarted, model.Unreachable},
		model.Granted:  {model.Lost},
		model.Started:  {model.Lost},
	}
	for _, s := range model.TargetStates() {
		if s.Final() != (len(s.Successors()) == 0) {
			t.Errorf("%s: Final = %t, successors %v; want final exactly if there are none",
				s, s.Final(), s.Successors())
		}
		for _, next := range s.Successors() {
			if !s.CanBecome(next) || next <= s {
				t.Errorf("%s lists successor %s, which is not allowed or not a later state", s, next)
			}
		}
		if got, ok := model.ParseTargetState(s.String()); !ok || got != s {
			t.Errorf("%s does not round-trip through ParseTargetState", s)
		}
		for _, to := range model.TargetStates() {
			want := slices.Contains(endsAfterSilence[s], to)
			if got := isValidEndForSilentMachine(s, to); got != want || (got && !s.CanBecome(to)) {
				t.Errorf("silence in %s may end as %s: %t, want %t; CanBecome = %t", s, to, got, want, s.CanBecome(to))
			}
		}
	}
	if model.Waiting.CanBecome(model.Granted) || isReachableState(model.NotStarted, model.Granted) {
		t.Error("Granted is reachable without a launch")
	}
}

package fsm

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/test/manual"
)

// TestStatesDoc checks that the tables in docs/states.md match the code. Run it with -update to regenerate them.
func TestStatesDoc(t *testing.T) {
	manual.CheckTables(t, "../docs/states.md", "go test ./fsm -update",
		map[string]string{"runs": runTable(), "targets": targetTable(), "silence": silenceTable()})
}

func runTable() string {
	var out strings.Builder
	out.WriteString("| state | final |\n|---|---|\n")
	for s := saltpeter.RunClaimed; s <= saltpeter.RunNoTargets; s++ {
		fmt.Fprintf(&out, "| %s | %s |\n", s, yesOrBlank(s.Final()))
	}
	return out.String()
}

func targetTable() string {
	var out strings.Builder
	out.WriteString("| state | final | code | may be followed by |\n|---|---|---|---|\n")
	for _, s := range saltpeter.TargetStates() {
		code := ""
		if s.Final() {
			code = fmt.Sprint(s.Code())
		}
		if s == saltpeter.Failed {
			code = "the command's"
		}
		fmt.Fprintf(&out, "| %s | %s | %s | %s |\n", s, yesOrBlank(s.Final()), code, joinStates(s.Successors()))
	}
	return out.String()
}

func silenceTable() string {
	var out strings.Builder
	out.WriteString("| silence in | may be recorded as | which is |\n|---|---|---|\n")
	for _, from := range saltpeter.TargetStates() {
		if from.Final() {
			continue
		}
		to := slices.DeleteFunc(saltpeter.TargetStates(), func(s saltpeter.TargetState) bool {
			return !isValidEndForSilentMachine(from, s)
		})
		certainty := "confirmed"
		if commandMayHaveRun(from) {
			certainty = "assumed"
		}
		fmt.Fprintf(&out, "| %s | %s | %s |\n", from, joinStates(to), certainty)
	}
	return out.String()
}

func yesOrBlank(b bool) string {
	if b {
		return "yes"
	}
	return ""
}

func joinStates(states []saltpeter.TargetState) string {
	var list []string
	for _, s := range states {
		list = append(list, s.String())
	}
	return strings.Join(list, ", ")
}

// TestTargetStateTransitions checks the properties that the table of target states must always have.
func TestTargetStateTransitions(t *testing.T) {
	for _, s := range saltpeter.TargetStates() {
		if s.Final() != (len(s.Successors()) == 0) {
			t.Errorf("%s: Final = %t, successors %v; want final exactly if there are none",
				s, s.Final(), s.Successors())
		}
		for _, next := range s.Successors() {
			if !s.CanBecome(next) || next <= s {
				t.Errorf("%s lists successor %s, which is not allowed or not a later state", s, next)
			}
		}
		if got, ok := saltpeter.ParseTargetState(s.String()); !ok || got != s {
			t.Errorf("%s does not round-trip through ParseTargetState", s)
		}
		for _, to := range saltpeter.TargetStates() {
			if isValidEndForSilentMachine(s, to) && !s.CanBecome(to) {
				t.Errorf("a silent machine may end as %s from %s, but CanBecome forbids it", to, s)
			}
		}
	}
	if saltpeter.Waiting.CanBecome(saltpeter.Granted) || isReachableState(saltpeter.NotStarted, saltpeter.Granted) {
		t.Error("Granted is reachable without a launch")
	}
}

package saltstate

import (
	"fmt"
	"strings"
	"testing"
)

// summarizeStep returns the last line for a failed orchestration step with the ID "s". It masks the word "hunter2".
func summarizeStep(function, name, comment, changes string) string {
	step := fmt.Sprintf(`"salt_|-s_|-%s_|-%s": {"result": false, "comment": %q, "changes": %s}`,
		name, function, comment, changes)
	mask := func(text string) string { return strings.ReplaceAll(text, "hunter2", "***") }
	lines, _ := ReadCallResult(strings.NewReader(answerOf(step)), mask).Summarize(SaltCallExit{}, false)
	return lines[len(lines)-1]
}

var failedStates = "{" + strings.Join([]string{
	state("x.y", "later", 3, `"result": false, "comment": "Bad"`),
	state("x.y", "blocked", 0, `"result": false, "__skip_reason__": "require_failed"`),
	state("x.y", "edited", 1, changed),
	state("x.y", "first", 2, `"result": false, "comment": "No hunter2", "changes": {"diff": "secret"}`),
}, ", ") + "}"

func TestStepNamesCause(t *testing.T) {
	const comment = "It failed on minions: b"
	for _, tc := range []struct{ function, name, result, want string }{
		{"state", "s", failedStates, "b: failed x.y first: No ***"},
		{"state", "s", `["Bad template\n---\nsecret", "Other"]`, "b: error: Bad template"},
		{"state", "s", `false`, "b: no answer"},
		{"state", "s", `{` + state("x.y", "a", 0, changed) + `}`, comment},
		{"function", "state.apply", failedStates, "b: failed x.y first: No ***"},
		{"function", "cmd.run", `"one\ntwo\nhunter2\n"`, "b: two / ***"},
		{"function", "cmd.run", `"x -psecret : Timed out after 1 seconds"`, "b: Timed out after 1 seconds"},
		{"function", "cmd.run", `"Passed invalid arguments: x\n\n  Manual"`, "b: Passed invalid arguments: x"},
		{"function", "cmd.run_all", `{"retcode": 3, "stderr": "no disk"}`, "b: exit code 3: no disk"},
		{"function", "x.y", `"'x.y' is not available."`, "b: 'x.y' is not available."},
		{"function", "x.y", `false`, "b: returned False, or no answer"},
		{"function", "x.y", `"secret"`, comment},
		{"function", "x.y", `{"name": "secret"}`, comment},
	} {
		got := summarizeStep(tc.function, tc.name, comment, `{"ret": {"a": ["Tolerated"], "b": `+tc.result+`}}`)
		if want := "failed salt." + tc.function + " s: " + tc.want; got != want {
			t.Errorf("%s returns %s: got %q, want %q", tc.name, tc.result, got, want)
		}
	}
}

func TestStepCountsOtherFailedMinions(t *testing.T) {
	got := summarizeStep("function", "cmd.run", "It failed on minions: c, a, b Function cmd.run ran on a, b, c, d.",
		`{"ret": {"c": "3", "a": "1", "b": "2", "d": "4"}}`)
	if want := "failed salt.function s: a (and 2 more): 1"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestStepNamesCauseInNestedOrchestration(t *testing.T) {
	got := summarizeStep("runner", "state.orchestrate", "Failed", `{"return": {"data": {"m": `+failedStates+`}}}`)
	if want := "failed salt.runner s: failed x.y first: No ***"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

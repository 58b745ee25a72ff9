// Package saltstate understands runs of Salt states. [Call] inspects the arguments of salt-call, [ReadAnswer] and
// [Answer.Summarize] turn its JSON output into a few lines and an exit code, and [ParseLine] reads such a line back.
//
// The package starts no processes and no goroutines.
package saltstate

import (
	"slices"
	"strconv"
	"strings"
)

// Call holds the arguments of salt-call, beginning with the function's name.
type Call []string

// stateFunctions are the Salt functions that apply states on the minion and accept the argument "queue".
var stateFunctions = []string{
	"state.apply", "state.highstate", "state.sls", "state.sls_id", "state.single", "state.top", "state.test",
	"state.high", "state.template", "state.template_str",
}

// orchestrationRunners are the names of the runner that applies states on the master.
var orchestrationRunners = []string{"state.orchestrate", "state.orch", "state.sls"}

// waitInQueue makes salt-call wait for other state runs on the machine. With queue=True, it would instead hand the work
// to the minion and exit with 0. The number is how many runs may be ahead.
const waitInQueue = "queue=100"

// AppliesStates reports whether the call's result is a set of state results.
func (c Call) AppliesStates() bool { return c.appliesMinionStates() || c.isOrchestration() }

func (c Call) appliesMinionStates() bool { return len(c) > 0 && slices.Contains(stateFunctions, c[0]) }

func (c Call) isOrchestration() bool {
	return len(c) > 1 && c[0] == "saltutil.runner" && slices.Contains(orchestrationRunners, c[1])
}

// IsTest reports whether the call only reports what would change.
func (c Call) IsTest() bool {
	return (len(c) > 0 && c[0] == "state.test") || isTrue(c.keyword("test"))
}

// HandsOffToMinion reports whether the call has queue=True. If another state run is active, salt-call then exits with 0
// before any state is applied.
func (c Call) HandsOffToMinion() bool { return c.appliesMinionStates() && isTrue(c.keyword("queue")) }

// WithWaiting returns a call that waits for other state runs on the machine. It keeps an explicit number or False in
// the argument "queue".
func (c Call) WithWaiting() Call {
	queue := c.keyword("queue")
	if _, err := strconv.Atoi(queue); err == nil || isFalse(queue) || !c.appliesMinionStates() {
		return c
	}
	isQueue := func(arg string) bool { return strings.HasPrefix(arg, "queue=") }
	return append(slices.DeleteFunc(slices.Clone(c), isQueue), waitInQueue)
}

// keyword returns the value of the last argument of the form name=value, or "" if there is none.
func (c Call) keyword(name string) string {
	for _, arg := range slices.Backward(c) {
		if value, ok := strings.CutPrefix(arg, name+"="); ok {
			return strings.TrimSpace(value)
		}
	}
	return ""
}

// isTrue reports whether Salt reads text as the YAML boolean true.
func isTrue(text string) bool {
	return slices.Contains([]string{"true", "yes", "on"}, strings.ToLower(text))
}

// isFalse reports whether Salt reads text as the YAML boolean false.
func isFalse(text string) bool {
	return slices.Contains([]string{"false", "no", "off"}, strings.ToLower(text))
}

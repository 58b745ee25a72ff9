// Package saltstate understands runs of Salt states. [Call] inspects the arguments of salt-call, [ReadAnswer] and
// [Answer.Summarize] turn its JSON output into a few lines and an exit code, and [ParseLine] reads such a line back.
//
// The package starts no processes and no goroutines.
package saltstate

import (
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// Call holds the arguments of salt-call, beginning with the function's name.
type Call []string

// stateFunctions are the Salt functions that apply states on the minion and accept the argument "queue".
var stateFunctions = []string{
	"state.apply", "state.highstate", "state.sls", "state.sls_id", "state.single", "state.top", "state.test",
	"state.high", "state.template", "state.template_str", "state.run_request",
}

// unqueuedStateFunctions apply states on the minion, but have no argument "queue".
var unqueuedStateFunctions = []string{"state.orchestrate", "state.pkg"}

// orchestrationRunners are the names of the runner that applies states on the master.
var orchestrationRunners = []string{"state.orchestrate", "state.orch", "state.sls"}

// stateFunctionPattern finds the name of a function or runner that applies states, also within an argument of another
// function, such as salt.execute.
var stateFunctionPattern = regexp.MustCompile(
	`\b(state|chroot|docker)\.(apply|highstate|high|low|sls|sls_id|single|top|request|` +
		`orch|orchestrate(_single|_high)?)\b`)

// waitInQueue makes salt-call wait for other state runs on the machine. With queue=True, it would instead hand the work
// to the minion and exit with 0. The number is how many runs may be ahead.
const waitInQueue = "queue=100"

// AppliesStates reports whether the call's result is a set of state results.
func (c Call) AppliesStates() bool {
	return c.canQueue() || c.isOneOf(unqueuedStateFunctions...) || slices.Contains(orchestrationRunners, c.runner())
}

// HasUnreadableStates reports whether the call applies states, but its result can't be summarized.
func (c Call) HasUnreadableStates() bool {
	return !c.AppliesStates() && slices.ContainsFunc(c, stateFunctionPattern.MatchString)
}

// StateFunctions returns the names of the functions whose results can be summarized.
func StateFunctions() []string { return slices.Concat(stateFunctions, unqueuedStateFunctions) }

// IsMock reports whether Salt only pretends to run the states, and reports them all as correct.
func (c Call) IsMock() bool { return c.AppliesStates() && isSwitchedOn(c.keyword("mock")) }

func (c Call) canQueue() bool { return c.isOneOf(stateFunctions...) }

func (c Call) isOneOf(functions ...string) bool {
	return len(c) > 0 && slices.Contains(functions, c[0])
}

// runner returns the name of the runner that the call starts on the master, or "" if it starts none.
func (c Call) runner() string {
	if !c.isOneOf("saltutil.runner") {
		return ""
	}
	if name := c.keyword("name"); name != "" {
		return name
	}
	for _, arg := range c[1:] {
		if strings.Contains(arg, ".") && !strings.ContainsAny(arg, "=/") {
			return arg
		}
	}
	return ""
}

// IsTest reports whether the call only reports what would change.
func (c Call) IsTest() bool {
	return c.isOneOf("state.test") || isSwitchedOn(c.keyword("test"))
}

// HandsOffToMinion reports whether the call has queue=True. If another state run is active, salt-call then exits with 0
// before any state is applied.
func (c Call) HandsOffToMinion() bool { return c.canQueue() && isTrue(c.keyword("queue")) }

// WithWaiting returns a call that waits for other state runs on the machine. It keeps an explicit number or False in
// the argument "queue".
func (c Call) WithWaiting() Call {
	queue := c.keyword("queue")
	if _, err := strconv.Atoi(queue); err == nil || isFalse(queue) || !c.canQueue() {
		return c
	}
	isQueue := func(arg string) bool { return strings.HasPrefix(arg, "queue=") }
	return append(slices.DeleteFunc(slices.Clone(c), isQueue), waitInQueue)
}

// WithoutFullReturn removes the argument "full_return" from a runner's call. It would wrap the state results in another
// structure, and the summary shows none of what it adds.
func (c Call) WithoutFullReturn() Call {
	return slices.DeleteFunc(slices.Clone(c), func(arg string) bool {
		return c.runner() != "" && strings.HasPrefix(arg, "full_return=")
	})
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

// isSwitchedOn reports whether text is a boolean or number that Python treats as true.
func isSwitchedOn(text string) bool {
	number, _ := strconv.Atoi(text)
	return isTrue(text) || number != 0
}

// isTrue reports whether Salt reads text as the YAML boolean true.
func isTrue(text string) bool {
	return slices.Contains([]string{"true", "yes", "on"}, strings.ToLower(text))
}

// isFalse reports whether Salt reads text as the YAML boolean false.
func isFalse(text string) bool {
	return slices.Contains([]string{"false", "no", "off"}, strings.ToLower(text))
}

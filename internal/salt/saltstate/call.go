// Package saltstate understands runs of Salt states. [CallArgs] inspects the arguments of salt-call, [ReadCallResult]
// and [CallResult.Summarize] turn its JSON output into a few lines and an exit code, and [ParseSummaryLine] reads such
// a line back.
//
// Salt's replies give many causes only as sentences, so the package matches on those. It also parses its own summary
// lines, because they are stored as a job's output.
//
// The package starts no processes and no goroutines.
package saltstate

import (
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// CallArgs holds the arguments of salt-call, beginning with the function's name.
type CallArgs []string

// queuedStateFunctions are the Salt functions that apply states on the minion and accept the argument "queue".
var queuedStateFunctions = []string{
	"state.apply", "state.highstate", "state.sls", "state.sls_id", "state.single", "state.top", "state.test",
	"state.high", "state.template", "state.template_str", "state.run_request",
}

// unqueuedStateFunctions are the Salt functions that apply states on the minion, but don't accept the argument "queue".
var unqueuedStateFunctions = []string{"state.orchestrate", "state.pkg"}

// orchestrationRunners lists the names of Salt's orchestration function, which applies states on the Salt master.
var orchestrationRunners = []string{"state.orchestrate", "state.orch", "state.sls"}

// stateFunctionPattern matches the name of any Salt function that applies states, such as state.apply. It is not
// anchored, so it also finds a name inside an argument, as in a call of salt.execute.
var stateFunctionPattern = regexp.MustCompile(
	`\b(state|chroot|docker)\.(apply|highstate|high|low|sls|sls_id|single|top|request|` +
		`orch|orchestrate(_single|_high)?)\b`)

var minionOptionPattern = regexp.MustCompile(`^(-c|--(config|id|proxyid|saltfile)\b)`)

// AppliesStates reports whether the call applies Salt states and returns a result for each, as state.apply does.
func (c CallArgs) AppliesStates() bool {
	return c.acceptsQueueArg() || c.isOneOf(unqueuedStateFunctions...) ||
		slices.Contains(orchestrationRunners, c.runnerName())
}

// AppliesStatesWithoutSummary reports whether the call seems to apply Salt states through a function whose result this
// package can't summarize, such as chroot.apply.
func (c CallArgs) AppliesStatesWithoutSummary() bool {
	return !c.AppliesStates() && slices.ContainsFunc(c, stateFunctionPattern.MatchString)
}

// StateFunctions returns the names of the Salt functions whose results this package can summarize, such as state.apply.
func StateFunctions() []string { return slices.Concat(queuedStateFunctions, unqueuedStateFunctions) }

// IsMock reports whether the call applies states with mock=True. Salt then runs none of the states, and reports success
// for all of them.
func (c CallArgs) IsMock() bool { return c.AppliesStates() && isPythonTruthy(c.keywordArg("mock")) }

func (c CallArgs) acceptsQueueArg() bool { return c.isOneOf(queuedStateFunctions...) }

func (c CallArgs) isOneOf(functions ...string) bool {
	return len(c) > 0 && slices.Contains(functions, c[0])
}

// runnerName returns the name of the Salt runner (a function that runs on the master) that the call starts through
// saltutil.runner. It returns "" for any other call.
func (c CallArgs) runnerName() string {
	if !c.isOneOf("saltutil.runner") {
		return ""
	}
	if name := c.keywordArg("name"); name != "" {
		return name
	}
	// Otherwise, the name is the first positional argument that looks like "module.function".
	for _, arg := range c[1:] {
		if strings.Contains(arg, ".") && !strings.ContainsAny(arg, "=/") {
			return arg
		}
	}
	return ""
}

// IsTest reports whether the call is a dry run: it has test=True, or its function is state.test.
func (c CallArgs) IsTest() bool { return c.isOneOf("state.test") || c.HasTestArgument() }

// HasTestArgument reports whether the call applies states with test=True.
func (c CallArgs) HasTestArgument() bool {
	return c.AppliesStates() && isPythonTruthy(c.keywordArg("test"))
}

// ExitCodeReflectsStates reports whether salt-call exits with 0 only if Salt counts the call's states as successful.
// That isn't so for an orchestration.
func (c CallArgs) ExitCodeReflectsStates() bool { return c.acceptsQueueArg() }

// SelectsMinion reports whether the call has an option that chooses salt-call's configuration or minion ID.
func (c CallArgs) SelectsMinion() bool {
	return slices.ContainsFunc(c, minionOptionPattern.MatchString)
}

// HasQueueTrue reports whether the call applies states with the argument queue=True. Such a call doesn't wait if Salt
// is busy with another state run. It hands its work to the minion, and exits with 0 before any state is applied.
func (c CallArgs) HasQueueTrue() bool { return c.acceptsQueueArg() && isTrue(c.keywordArg("queue")) }

// WaitsForOtherStateRuns reports whether the call applies states on the minion, and doesn't have queue=False.
func (c CallArgs) WaitsForOtherStateRuns() bool {
	return c.isOneOf(StateFunctions()...) && !isFalse(c.keywordArg("queue"))
}

// WithoutQueue returns the call with queue=False, if its function accepts that. The argument also overrides the
// minion's setting state_queue.
func (c CallArgs) WithoutQueue() CallArgs {
	if !c.acceptsQueueArg() {
		return c
	}
	isQueue := func(arg string) bool { return strings.HasPrefix(arg, "queue=") }
	return append(slices.DeleteFunc(slices.Clone(c), isQueue), "queue=False")
}

// WithoutFullReturn returns a copy of the call. If the call starts a Salt runner, the copy has no "full_return"
// argument. That argument would wrap the state results in extra data, which the summary doesn't need.
func (c CallArgs) WithoutFullReturn() CallArgs {
	return slices.DeleteFunc(slices.Clone(c), func(arg string) bool {
		return c.runnerName() != "" && strings.HasPrefix(arg, "full_return=")
	})
}

// keywordArg returns the value of the last argument of the form name=value, or "" if there is none.
func (c CallArgs) keywordArg(name string) string {
	for _, arg := range slices.Backward(c) {
		if value, ok := strings.CutPrefix(arg, name+"="); ok {
			return strings.TrimSpace(value)
		}
	}
	return ""
}

// isPythonTruthy reports whether Salt treats an argument's value as true: it is a YAML true or a non-zero integer.
func isPythonTruthy(text string) bool {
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

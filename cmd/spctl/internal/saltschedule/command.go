package saltschedule

import (
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/syscollective/saltpeter/cmd/spctl/internal/crontab"
	"github.com/syscollective/saltpeter/internal/salt/saltstate"
)

// maskedValue is the placeholder that Salt's pillar.items prints instead of each string, since Salt 3008.
const maskedValue = "**********"

// functionKeys are the keys that can name a schedule entry's function. If an entry has several, Salt uses the one that
// is last in this list.
var functionKeys = []string{"fun", "func", "function"}

var (
	functionName = regexp.MustCompile(`^[A-Za-z_]\w*\.[A-Za-z_]\w*$`)
	// runnerName matches well-known Salt runners. These functions run on a master, not on minions.
	runnerName = regexp.MustCompile(`^(state\.orch.*|(cache|fileserver|git_pillar|jobs|manage|queue|survey)\..*)$`)
)

// saltFunctionCall is the function call of a schedule entry.
type saltFunctionCall struct {
	function string
	args     []any
	kwargs   map[string]any
}

// buildCommand returns a partial job that does the same work as this Salt schedule entry. The job either calls a Salt
// function or runs a shell command. Only the fields that describe the command are set, such as its user and working
// directory.
func (e *scheduleEntry) buildCommand() (job crontab.Job, err error) {
	call, err := e.readFunctionCall()
	if err != nil {
		return job, err
	}
	if e.master {
		return e.buildRunnerCommand(call)
	}

	if runnerName.MatchString(call.function) {
		advice := call.function + " looks like a runner: if this is a master's file, pass --master and MINION=FILE"
		if e.targets.matchesAll() {
			return job, errors.New(advice)
		}
		e.addDifference("%s", advice)
	}
	if err := e.checkMinionFunction(call.function); err != nil {
		return job, err
	}

	// For a function such as cmd.run, run the command directly if that gives the same result.
	if slices.Contains(shellFunctions, call.function) {
		if err := call.moveCommandToKeyword(); err != nil {
			return job, err
		}
		if err := call.checkShellOptions(); err != nil {
			return job, err
		}
		shellJob, ok := call.shellCommand()
		if ok && !mayNeedBash(shellJob.Command) {
			if shellJob.User != "" {
				e.addDifference("Salt read the login profile of %s, but the job doesn't: check PATH", shellJob.User)
			}
			return shellJob, nil
		}
	}

	// In all other cases, the job calls the Salt function.
	commandLine := saltstate.CallArgs{call.function}
	if commandLine.AppliesStates() {
		call.moveStateOptionsToKeywords()
		e.adjustStateRunArguments(call)
	}
	job.Function, err = formatCall(call.function, call.args, call.kwargs)
	return job, err
}

// stateJobTimeout is the timeout of jobs that apply states. Without one, a hung state would block all later runs.
const stateJobTimeout = "1h"

// appliesStates reports whether the job's function applies Salt states.
func appliesStates(job crontab.Job) bool {
	return saltstate.CallArgs(strings.Fields(job.Function)).AppliesStates()
}

// readFunctionCall returns the function that the entry calls, with its arguments. The caller may modify call.kwargs.
func (e *scheduleEntry) readFunctionCall() (call saltFunctionCall, err error) {
	for _, key := range functionKeys {
		if e.has(key) {
			call.function, _ = e.fields[key].(string)
		}
	}
	if e.fromScheduleList && !slices.ContainsFunc(functionKeys, e.has) {
		return call, errors.New("has no function in schedule.list, which hides fun and func: " +
			"if it has one of those, Salt runs it, so import its file")
	}
	if call.function == "" {
		return call, errors.New("has no function, or several")
	}
	if call.function == maskedValue {
		return call, errors.New("its values are masked: use --minions, or pillar.items unmask=True")
	}
	if words := strings.Fields(call.function); len(words) > 1 { // the other words could be secret
		return call, fmt.Errorf("the function has more words after %.40q, so Salt doesn't run it: move them to args",
			words[0])
	}
	if !functionName.MatchString(call.function) {
		return call, fmt.Errorf("the function %q is not module.name, so Salt doesn't run it", call.function)
	}

	args, ok := e.fields["args"].([]any)
	if !ok && e.has("args") {
		return call, errors.New("args is not a list, so Salt fails or passes each character separately")
	}
	kwargs, ok := asTextKeyedMap(e.fields["kwargs"])
	if !ok && e.has("kwargs") {
		return call, errors.New("kwargs is not a mapping of names, so Salt doesn't run it")
	}

	call.args = args
	call.kwargs = make(map[string]any)
	maps.Copy(call.kwargs, kwargs)
	// Keywords that start with __pub_ are Salt's own metadata about a call.
	maps.DeleteFunc(call.kwargs, func(name string, _ any) bool { return strings.HasPrefix(name, "__pub_") })
	return call, nil
}

// buildRunnerCommand is like buildCommand, but for an entry in a Salt master's schedule. The returned job uses salt-run
// to call the entry's function.
func (e *scheduleEntry) buildRunnerCommand(call saltFunctionCall) (job crontab.Job, err error) {
	if e.targets.matchesAll() {
		return job, errors.New("is a master's entry, so it must not run on all machines: " +
			"name the minion on that master, as in MINION=FILE")
	}
	if err := checkRunnerFunction(call.function); err != nil {
		return job, err
	}
	words, err := formatCall(call.function, call.args, call.kwargs)
	e.addDifference("salt-run exits with 0 even if a runner doesn't exist: check with salt-run -d %s", call.function)
	asMinionCall := saltstate.CallArgs{"saltutil.runner", call.function} // AppliesStates expects salt-call's arguments
	if asMinionCall.AppliesStates() {
		e.addDifference("salt-run prints diffs, which are stored with the output: " +
			"to list only the steps, use saltutil.runner; see spctl help salt-states")
	}
	job.Command = "salt-run " + words
	return job, err
}

// moveStateOptionsToKeywords turns the optional positional arguments of a function such as state.sls into keyword
// arguments. This lets the converted job set the "queue" keyword safely, since Salt rejects a call that passes the same
// argument both ways.
func (c *saltFunctionCall) moveStateOptionsToKeywords() {
	signature, ok := stateSignatures[c.function]
	optionalCount := len(c.args) - signature.required
	if !ok || optionalCount <= 0 || optionalCount > len(signature.optional) {
		return
	}
	names := signature.optional[:optionalCount]
	isAlreadyKeyword := func(name string) bool { return c.kwargs[name] != nil }
	if slices.ContainsFunc(names, isAlreadyKeyword) {
		return
	}

	for i, name := range names {
		if value := c.args[signature.required+i]; value != nil {
			c.kwargs[name] = value
		}
	}
	c.args = c.args[:signature.required]
}

// adjustStateRunArguments handles the "queue" and "test" arguments of a function such as state.apply. It may
// modify call.kwargs.
func (e *scheduleEntry) adjustStateRunArguments(call saltFunctionCall) {
	if call.kwargs["queue"] == true {
		delete(call.kwargs, "queue") // the job always waits for other state runs
	}
	if call.kwargs["test"] == true {
		e.addDifference("with test=True, the job fails on machines where a state would change")
	}
}

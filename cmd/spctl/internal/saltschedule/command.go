package saltschedule

import (
	"errors"
	"fmt"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/syscollective/saltpeter/cmd/spctl/internal/crontab"
	"github.com/syscollective/saltpeter/internal/saltstate"
	"github.com/syscollective/saltpeter/internal/script"
)

// shellFunctions are the Salt functions that run a shell command. Where possible, the converted job runs that command
// directly.
var shellFunctions = []string{"cmd.run", "cmd.run_all", "cmd.shell", "cmd.run_stdout", "cmd.run_stderr", "cmd.retcode"}

// maskedValue is what Salt's pillar.items prints in place of every string, since Salt 3008.
const maskedValue = "**********"

// passwordUse matches commands and Salt calls that are known to take a password, such as "mysqldump -pX" and
// shadow.set_password.
var passwordUse = regexp.MustCompile(strings.Join([]string{
	`\b(mysql|mariadb)[\w-]*\s(.*\s)?-p\S|\bsshpass\s|\w\.\w*passw`,
	`\bcurl\s(.*\s)?(-u|--user)\s|\bredis-cli\s(.*\s)?-a\s|\bmongo\w*\s(.*\s)?-p\s|\bldap\w+\s(.*\s)?-w\s`,
	`\bipmitool\s(.*\s)?-P\s?\S|\b(sqlplus|expdp|impdp|rman)\s(.*\s)?\w+/\S|\bchpasswd\b|(?i:identified by)`,
	`(?i:authorization|api.?key|(_|\b)pw\b)|hooks\.slack\.com/|\bslack\w*\.call_hook\b`,
}, "|"))

// functionKeys are the keys that can name an entry's function. The last one wins.
var functionKeys = []string{"fun", "func", "function"}

var (
	functionName = regexp.MustCompile(`^[A-Za-z_]\w*\.[A-Za-z_]\w*$`)
	variableName = regexp.MustCompile(`^[A-Za-z_]\w*$`)
	// runnerName matches well-known Salt runners. These functions run on a master, not on minions.
	runnerName = regexp.MustCompile(`^(state\.orch.*|(cache|fileserver|git_pillar|jobs|manage|queue|survey)\..*)$`)
)

// saltFunctionCall is the function call of a schedule entry.
type saltFunctionCall struct {
	function string
	args     []any
	kwargs   map[string]any
}

// buildCommand returns a partial job that says only what to run. That is either a Salt function call, or a shell
// command with options such as its user, working directory and environment.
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
	if slices.Contains(shellFunctions, call.function) {
		if err := call.moveCommandToKeyword(); err != nil {
			return job, err
		}
		if err := call.checkShellOptions(); err != nil {
			return job, err
		}
		if job, ok := call.shellCommand(); ok && !mayNeedBash(job.Command) {
			if job.User != "" {
				e.addDifference("Salt read the login profile of %s, but the job doesn't: check PATH", job.User)
			}
			return job, nil
		}
	}
	if (saltstate.CallArgs{call.function}).AppliesStates() {
		call.moveStateOptionsToKeywords()
		e.adjustStateRunArguments(call)
	}
	job.Function, err = formatCall(call.function, call.args, call.kwargs)
	return job, err
}

// moveStateOptionsToKeywords turns the optional positional arguments of a function such as state.apply into keyword
// arguments. This avoids passing "queue" twice, which Salt rejects: the converted job adds it as a keyword argument.
func (c *saltFunctionCall) moveStateOptionsToKeywords() {
	signature, ok := stateSignatures[c.function]
	if !ok || len(c.args) <= signature.required || len(c.args) > signature.required+len(signature.optional) {
		return
	}
	names := signature.optional[:len(c.args)-signature.required]
	isNamed := func(name string) bool { return c.kwargs[name] != nil }
	if slices.ContainsFunc(names, isNamed) {
		return
	}
	for i, name := range names {
		if value := c.args[signature.required+i]; value != nil {
			c.kwargs[name] = value
		}
	}
	c.args = c.args[:signature.required]
}

func (e *scheduleEntry) adjustStateRunArguments(call saltFunctionCall) {
	if call.kwargs["queue"] == true {
		delete(call.kwargs, "queue") // the job always waits for other state runs
	}
	if call.kwargs["test"] == true {
		e.addDifference("with test=True, the job fails on machines where a state would change")
	}
}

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
	if (saltstate.CallArgs{"saltutil.runner", call.function}).AppliesStates() {
		e.addDifference("salt-run prints diffs, which are stored with the output: " +
			"to list only the steps, use saltutil.runner; see spctl help salt-states")
	}
	job.Command = "salt-run " + words
	return job, err
}

func (e *scheduleEntry) readFunctionCall() (call saltFunctionCall, err error) {
	for _, key := range functionKeys {
		if e.has(key) {
			call.function, _ = e.fields[key].(string)
		}
	}
	if e.listed && !slices.ContainsFunc(functionKeys, e.has) {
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
	maps.DeleteFunc(call.kwargs, func(name string, _ any) bool { return strings.HasPrefix(name, "__pub_") })
	return call, nil
}

// warnAboutSecrets adds a warning if the entry's arguments or environment variables look like secrets. The warning
// never includes their values.
func (e *scheduleEntry) warnAboutSecrets() {
	arguments := []any{e.fields["args"], e.fields["kwargs"]}
	call := []any{e.fields["function"], arguments}
	subject := "an argument"
	names := findNestedKeys(arguments, func(name string, value any) bool {
		_, isSwitch := value.(bool)
		return name != "key" && !isSwitch && script.IsSecretName(name) // many functions call a lookup name "key"
	})
	if len(names) > 0 {
		subject = strings.Join(sortedUnique(names), ", ")
	} else if !script.MayContainSecret(formatValue(arguments)) && !passwordUse.MatchString(formatValue(call)) {
		return
	}
	e.addDifference("%s may be secret, but anyone who can read the job sees it: use secrets; see spctl help jobs",
		subject)
}

// warnAboutChangedArguments adds a warning for each argument that behaves differently in the converted job than under
// Salt's scheduler.
func (e *scheduleEntry) warnAboutChangedArguments(job crontab.Job) {
	call, _ := e.readFunctionCall()
	if strings.Contains(formatValue([]any{e.fields["args"], e.fields["kwargs"]}), `"sdb://`) {
		e.addDifference("Salt resolves sdb:// values in configuration files, but the job passes them as text")
	}
	if scheduleChange.MatchString(call.function) {
		e.addDifference("%s changes Salt's schedule, and has no effect on jobs", call.function)
	}
	if !strings.HasPrefix(call.function, "cmd.") {
		return
	}
	if call.function == "cmd.run_bg" || isTruthy(call.kwargs["bg"]) {
		e.addDifference("Salt left the command in the background, but the job waits for it, and skips starts meanwhile")
	}
	if job.Timeout != "" {
		e.addDifference("Salt's timeout killed only the shell; the job's also kills the processes that it started")
	} else if isTruthy(call.kwargs["timeout"]) {
		e.addDifference("the job also waits for processes that outlive Salt's timeout: set the job's timeout")
	}
	if isTruthy(call.kwargs["hide_output"]) {
		e.addDifference("despite hide_output, a failed command's output is stored: redirect it in the command")
	}
}

// moveCommandToKeyword turns the only positional argument of a function such as cmd.run into the keyword argument cmd.
// Salt's command line would otherwise mistake a command that starts with NAME= for a keyword argument.
func (c *saltFunctionCall) moveCommandToKeyword() error {
	if len(c.args) > 0 && c.kwargs["cmd"] != nil {
		return fmt.Errorf("%s has a command in both args and kwargs, so Salt doesn't run it", c.function)
	}
	if len(c.args) == 1 {
		c.kwargs["cmd"] = c.args[0]
		c.args = nil
	}
	if len(c.args) == 0 && !isTruthy(c.kwargs["cmd"]) {
		return fmt.Errorf("%s has no command in its args", c.function)
	}
	return nil
}

// checkShellOptions returns an error if a function such as cmd.run has an option that makes Salt fail before it starts
// the command.
func (c *saltFunctionCall) checkShellOptions() error {
	if timeout, _ := c.kwargs["timeout"].(string); timeout != "" {
		return errors.New("its timeout is text instead of a number, so Salt doesn't run the command")
	}
	if c.kwargs["shell"] == true {
		return errors.New("its shell is True instead of a path, so Salt doesn't run the command")
	}
	return nil
}

// shellCommand converts a call of a function such as cmd.run to a job that runs the shell command directly. It returns
// false if the call has arguments that a job can't express.
func (c *saltFunctionCall) shellCommand() (job crontab.Job, ok bool) {
	for name, v := range c.kwargs {
		text, isText := v.(string)
		switch name {
		case "cmd":
			job.Command = text
			ok = strings.TrimSpace(text) != "" && !strings.Contains(text, "\x00")
		case "runas":
			job.User = text
			ok = isText
		case "cwd":
			job.Cwd = text
			ok = path.IsAbs(text)
		case "env":
			job.Env, ok = readEnvironment(v)
		case "timeout":
			job.Timeout, ok = readTimeout(v)
		case "shell":
			ok = text == "/bin/sh"
		case "stateful":
			ok = true // an argument of the cmd states, which the functions ignore
		default:
			ok = name == "python_shell" && v == true
		}
		if !ok {
			return job, false
		}
	}
	return job, len(c.args) == 0
}

// readTimeout converts v, the timeout argument of a function such as cmd.run, to a job's timeout. If v means no
// timeout, such as 0 or nil, the result is "". Any other v must be a whole number of seconds, or ok is false.
func readTimeout(v any) (timeout string, ok bool) {
	if !isTruthy(v) {
		return "", true
	}
	seconds, ok := v.(int64)
	if !ok || seconds < 0 || seconds > maxInterval {
		return "", false
	}
	return formatSeconds(int(seconds)), true
}

// readEnvironment converts v, the env argument of a function such as cmd.run, to a job's variables. It returns false
// unless v maps variable names to strings or integers. Other values are rejected because Python formats them
// differently from Go, such as True for true.
func readEnvironment(v any) (env []crontab.Variable, ok bool) {
	variables, ok := asTextKeyedMap(v)
	for _, name := range sortedKeys(variables) {
		_, isText := variables[name].(string)
		_, isInteger := variables[name].(int64)
		if !variableName.MatchString(name) || (!isText && !isInteger) {
			return nil, false
		}
		env = append(env, crontab.Variable{Name: name, Value: fmt.Sprint(variables[name])})
	}
	return env, ok
}

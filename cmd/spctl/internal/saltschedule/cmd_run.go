package saltschedule

import (
	"errors"
	"fmt"
	"path"
	"regexp"
	"strings"

	"github.com/syscollective/saltpeter/cmd/spctl/internal/crontab"
	"github.com/syscollective/saltpeter/internal/text/script"
	"github.com/syscollective/saltpeter/internal/text/units"
)

// This file converts a call of cmd.run, or of a similar Salt function, to a job that runs the command itself:
//
//	function: cmd.run              command: backup --all
//	args: [backup --all]     =>    user: postgres
//	kwargs: {runas: postgres}

// shellFunctions are the Salt functions that run a shell command. Where possible, the converted job runs that command
// directly.
var shellFunctions = []string{"cmd.run", "cmd.run_all", "cmd.shell", "cmd.run_stdout", "cmd.run_stderr", "cmd.retcode"}

var variableName = regexp.MustCompile(`^[A-Za-z_]\w*$`)

// moveCommandToKeyword rewrites a call such as "cmd.run COMMAND" to "cmd.run cmd=COMMAND". On Salt's command line, a
// command that starts with NAME= would otherwise be mistaken for a keyword argument. It returns an error if the call
// has no command, or two.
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

// checkShellOptions checks the options in a call to a Salt function such as cmd.run. It returns an error if an invalid
// option would keep Salt from running the command.
func (c *saltFunctionCall) checkShellOptions() error {
	if timeout, _ := c.kwargs["timeout"].(string); timeout != "" {
		return errors.New("its timeout is text instead of a number, so Salt doesn't run the command")
	}
	if c.kwargs["shell"] == true {
		return errors.New("its shell is True instead of a path, so Salt doesn't run the command")
	}
	return nil
}

// shellCommand converts a Salt call such as cmd.run to a job that runs the same shell command directly. It returns
// false if the call has an argument with no equivalent in a job.
func (c *saltFunctionCall) shellCommand() (job crontab.Job, ok bool) {
	// Each case sets ok to whether a job can express that argument.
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
			ok = true // Salt's functions ignore this argument, which is meant for states
		case "python_shell":
			ok = v == true
		default:
			ok = false
		}
		if !ok {
			return job, false
		}
	}
	return job, len(c.args) == 0 // positional arguments are not converted
}

// readTimeout converts the "timeout" argument of a Salt function such as cmd.run to a job's timeout. Values such as 0
// and nil mean no timeout, and convert to "". Any other value must be a whole number of seconds, or ok is false.
func readTimeout(v any) (timeout string, ok bool) {
	if !isTruthy(v) {
		return "", true
	}
	seconds, ok := v.(int64)
	if !ok || seconds < 0 || seconds > maxInterval {
		return "", false
	}
	return units.FormatSeconds(seconds), true
}

// readEnvironment converts the "env" argument of a function such as cmd.run to a job's variables. ok is false unless v
// maps variable names to strings or integers.
func readEnvironment(v any) (env []crontab.Variable, ok bool) {
	variables, isMap := asTextKeyedMap(v)
	for _, name := range sortedKeys(variables) {
		// Python formats other types differently from Go. For example, it writes true as True.
		_, isText := variables[name].(string)
		_, isInteger := variables[name].(int64)
		if !variableName.MatchString(name) || (!isText && !isInteger) {
			return nil, false
		}
		value := fmt.Sprint(variables[name])
		isDefined := func(other string) bool { return variables[other] != nil }
		if script.IsMisreadInEnv(name, value, isDefined) {
			return nil, false // the configuration refuses a value such as $HOME/bin in env
		}
		env = append(env, crontab.Variable{Name: name, Value: value})
	}
	return env, isMap
}

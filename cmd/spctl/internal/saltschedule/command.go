package saltschedule

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/syscollective/saltpeter/cmd/spctl/internal/crontab"
)

// shellFunctions are the Salt functions that run a shell command. Where possible, the converted job runs that command
// directly.
var shellFunctions = []string{"cmd.run", "cmd.run_all", "cmd.shell", "cmd.run_stdout", "cmd.run_stderr", "cmd.retcode"}

// buildCommand returns the job's shell command, user, working directory and environment. A simple call of a Salt
// function such as cmd.run yields the command that it runs. Any other function is called through salt-call, or through
// salt-run on a master.
func (e *scheduleEntry) buildCommand() (command, user, cwd string, env []crontab.Variable, err error) {
	function, ok := e.fields["function"].(string)
	if !ok || function == "" {
		return "", "", "", nil, errors.New("has no function, or several")
	}
	args, err := parseArgs(e.fields["args"])
	if err != nil {
		return "", "", "", nil, err
	}
	kwargs, _ := e.fields["kwargs"].(map[string]any)
	if slices.Contains(shellFunctions, function) && len(args) == 0 && kwargs["cmd"] == nil {
		return "", "", "", nil, fmt.Errorf("%s has no command in its args", function)
	}
	if slices.Contains(shellFunctions, function) && !e.src.Master {
		if commandLine, ok := extractShellCommand(args, kwargs); ok {
			user, _ = kwargs["runas"].(string)
			cwd, _ = kwargs["cwd"].(string)
			variables, _ := kwargs["env"].(map[string]any)
			for _, name := range slices.Sorted(maps.Keys(variables)) {
				env = append(env, crontab.Variable{Name: name, Value: fmt.Sprint(variables[name])})
			}
			return commandLine, user, cwd, env, nil
		}
	}
	words := []string{"salt-call", "--retcode-passthrough", function}
	if e.src.Master {
		words = []string{"salt-run", function}
	}
	for _, arg := range args {
		words = append(words, shellQuote(formatSaltArg(arg)))
	}
	for _, name := range slices.Sorted(maps.Keys(kwargs)) {
		if !strings.HasPrefix(name, "__") {
			words = append(words, shellQuote(name+"="+formatSaltArg(kwargs[name])))
		}
	}
	return strings.Join(words, " "), "", "", nil, nil
}

// extractShellCommand returns the shell command from the arguments of a Salt function such as cmd.run. It returns false
// if the call has arguments that a job can't express.
func extractShellCommand(args []any, kwargs map[string]any) (string, bool) {
	for name, v := range kwargs {
		var supported bool
		switch name {
		case "cmd", "runas", "cwd":
			_, supported = v.(string)
		case "env":
			_, supported = v.(map[string]any)
		case "python_shell":
			supported = v == true
		}
		if !supported {
			return "", false
		}
	}
	if text, ok := kwargs["cmd"].(string); ok && len(args) == 0 {
		return text, true
	}
	if len(args) != 1 {
		return "", false
	}
	text, ok := args[0].(string)
	return text, ok
}

// parseArgs returns the args value of a schedule entry as a list. A single string is a list of one.
func parseArgs(v any) ([]any, error) {
	switch v := v.(type) {
	case nil:
		return nil, nil
	case []any:
		return v, nil
	case string:
		return []any{v}, nil
	}
	return nil, errors.New("its args are not a list")
}

// plainArgPattern matches strings that Salt's command line leaves unchanged. Salt would parse other arguments as YAML.
var plainArgPattern = regexp.MustCompile(`^[A-Za-z_./][A-Za-z0-9_./:@%+,*-]*$`)

var yamlKeywords = []string{"true", "false", "yes", "no", "on", "off", "null", "none", "y", "n"}

// isPlainArg reports whether text can be given unquoted on Salt's command line and still be read as a string.
func isPlainArg(text string) bool {
	return plainArgPattern.MatchString(text) && !strings.HasSuffix(text, ":") &&
		!slices.Contains(yamlKeywords, strings.ToLower(text))
}

// formatSaltArg formats v as an argument for Salt's command line, using JSON unless v is a plain string.
func formatSaltArg(v any) string {
	if text, ok := v.(string); ok && isPlainArg(text) {
		return text
	}
	var text strings.Builder
	enc := json.NewEncoder(&text)
	enc.SetEscapeHTML(false)
	if err := enc.Encode(v); err != nil { // v has a map with non-string keys
		return fmt.Sprint(v)
	}
	return strings.TrimSuffix(text.String(), "\n")
}

// shellSafePattern matches words that need no quoting in a shell.
var shellSafePattern = regexp.MustCompile(`^[A-Za-z0-9_./:@%+,=-]+$`)

func shellQuote(word string) string {
	if shellSafePattern.MatchString(word) {
		return word
	}
	return "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
}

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

// shells are the functions that run a command: it becomes the job's own.
var shells = []string{"cmd.run", "cmd.run_all", "cmd.shell", "cmd.run_stdout", "cmd.run_stderr", "cmd.retcode"}

// command gives what the machine is to run.
func (e *entry) command() (command, user, cwd string, env []crontab.Variable, err error) {
	function, ok := e.fields["function"].(string)
	if !ok || function == "" {
		return "", "", "", nil, errors.New("has no function, or several")
	}
	args, err := listOf(e.fields["args"])
	if err != nil {
		return "", "", "", nil, err
	}
	kwargs, _ := e.fields["kwargs"].(map[string]any)
	if slices.Contains(shells, function) && len(args) == 0 && kwargs["cmd"] == nil {
		return "", "", "", nil, fmt.Errorf("%s has no command in its args", function)
	}
	if slices.Contains(shells, function) && !e.src.Master {
		if run, ok := plainCommand(args, kwargs); ok {
			user, _ = kwargs["runas"].(string)
			cwd, _ = kwargs["cwd"].(string)
			set, _ := kwargs["env"].(map[string]any)
			for _, name := range slices.Sorted(maps.Keys(set)) {
				env = append(env, crontab.Variable{Name: name, Value: fmt.Sprint(set[name])})
			}
			return run, user, cwd, env, nil
		}
	}
	words := []string{"salt-call", "--retcode-passthrough", function}
	if e.src.Master {
		words = []string{"salt-run", function}
	}
	for _, a := range args {
		words = append(words, quote(argument(a)))
	}
	for _, name := range slices.Sorted(maps.Keys(kwargs)) {
		if !strings.HasPrefix(name, "__") {
			words = append(words, quote(name+"="+argument(kwargs[name])))
		}
	}
	return strings.Join(words, " "), "", "", nil, nil
}

// plainCommand gives the command of cmd.run, unless it has arguments that a job's keys can't say.
func plainCommand(args []any, kwargs map[string]any) (string, bool) {
	for name, v := range kwargs {
		_, isText := v.(string)
		_, isMap := v.(map[string]any)
		switch {
		case name == "cmd" && isText, name == "runas" && isText, name == "cwd" && isText, name == "env" && isMap, name == "python_shell" && v == true:
		default:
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

func listOf(v any) ([]any, error) {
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

// plainWord is a text that Salt's command line takes as it is: the others it would read as YAML.
var plainWord = regexp.MustCompile(`^[A-Za-z_./][A-Za-z0-9_./:@%+,*-]*$`)

var yamlWords = []string{"true", "false", "yes", "no", "on", "off", "null", "none", "y", "n"}

// argument writes a value for Salt's command line.
func argument(v any) string {
	if text, ok := v.(string); ok && plainWord.MatchString(text) && !strings.HasSuffix(text, ":") && !slices.Contains(yamlWords, strings.ToLower(text)) {
		return text
	}
	var text strings.Builder
	enc := json.NewEncoder(&text)
	enc.SetEscapeHTML(false)
	if err := enc.Encode(v); err != nil { // a mapping whose keys are no texts
		return fmt.Sprint(v)
	}
	return strings.TrimSuffix(text.String(), "\n")
}

// unquoted are words that no shell changes.
var unquoted = regexp.MustCompile(`^[A-Za-z0-9_./:@%+,=-]+$`)

func quote(word string) string {
	if unquoted.MatchString(word) {
		return word
	}
	return "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
}

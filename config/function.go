package config

import (
	"errors"
	"regexp"
	"slices"
	"strings"

	"github.com/syscollective/saltpeter/internal/salt/saltargs"
	"github.com/syscollective/saltpeter/internal/salt/saltstate"
	"github.com/syscollective/saltpeter/internal/text/plain"
	"github.com/syscollective/saltpeter/internal/text/script"
	"github.com/syscollective/saltpeter/internal/text/suggest"
)

// Instead of a shell command, a job can call a Salt function, as in "function: state.apply nginx test=True". Saltpeter
// runs it on each machine with Salt's salt-call program. Functions such as state.apply are called state functions. They
// work with Salt states (descriptions of how a machine should be configured).
//
// Each error or warning has a hint that says how to fix it. In calls to reportError and warn, the hint comes before
// the message.

// saltFunctionPattern matches the name of a Salt function at the beginning of a text.
var saltFunctionPattern = regexp.MustCompile(`^\s*[A-Za-z_]\w*\.[A-Za-z_]\w*(\s|$)`)

// Users may try to pass arguments to a function with these job keys, as in Salt's own scheduler. That is an error,
// because ignoring the keys would be dangerous. Ignoring "test: true" would turn a dry run into a real one.
var (
	positionalArgumentKeys = []string{"args", "arg", "job_args", "mods"}
	keywordArgumentKeys    = []string{"kwargs", "kwarg", "job_kwargs"}
	stateOptionKeys        = []string{"test", "pillar", "saltenv", "pillarenv", "exclude"}
)

// callsSaltFunction reports whether the job calls a Salt function through the "function" key.
func (r jobReader) callsSaltFunction() bool {
	f, ok := r.mapping.field("function")
	if !ok {
		return false
	}

	// Older files may use "function" for a free-text description, next to "command". So if a job has both keys, the
	// value must look like a Salt function.
	_, hasCommand := r.mapping.field("command")
	return !hasCommand || saltFunctionPattern.MatchString(f.val.text)
}

// readFunction reads the "function" key, which a job can use instead of "command" to call a Salt function. It sets the
// job's command to the equivalent salt-call command line.
func (r jobReader) readFunction() {
	r.job.Function = strings.TrimSpace(r.readString("function", ""))
	r.job.Command = "salt-call " + r.job.Function

	conflicts := []struct{ key, hint string }{
		{"command", "leave one of them out"},
		{"user", "leave it out: salt-call runs as the minion's user"},
		{"shell", "leave it out"},
	}
	for _, conflict := range conflicts {
		if f, ok := r.lookUpKey(conflict.key); ok {
			r.reportError(f, conflict.hint, "can't be combined with function")
		}
	}
	// The "shell" key disables the wrapper too, but that was reported above.
	if f, ok := r.lookUpKey("use_wrapper"); ok && r.job.Shell == "" && r.wrapperDisabled() {
		r.reportError(f, "leave it out", "function needs sp_wrapper on the machines")
	}
	r.rejectSeparateSaltArgs()

	f, ok := r.lookUpKey("function")
	isBlank := ok && f.val.kind == kindString && r.job.Function == ""
	switch {
	case !ok || isBlank:
		r.reportMissingKey("function", "write function: state.apply")
	case r.job.Function == "":
		// readString has already rejected the value, for example because it is a list.
	default:
		r.checkFunction(f)
	}
}

// checkFunction validates the job's "function" value, which must be one Salt function with its arguments. Shell syntax
// such as a pipe or a comment is an error.
func (r jobReader) checkFunction(f yamlField) {
	words, err := script.SplitWords(r.job.Function)
	switch {
	case !saltFunctionPattern.MatchString(r.job.Function):
		r.reportError(f, functionNameHint(r.job.Function), "must begin with a Salt function, such as state.apply")
	case errors.Is(err, script.ErrComment):
		r.reportError(f, "move the comment above the key, or quote the #",
			"can't have a comment, which would hide the arguments after it")
	case errors.Is(err, script.ErrNotSimple) && strings.Contains(r.job.Function, "\n"):
		r.reportError(f, "write function: >, and indent all lines equally", "can't have a line break")
	case errors.Is(err, script.ErrNotSimple):
		r.reportError(f, "quote the character, or write command: salt-call …",
			"can't have a pipe, a redirection or a second command")
	case err != nil:
		r.reportError(f, "quote the arguments as for a shell", "can't be split into arguments: %v", err)
	default:
		r.checkFunctionCall(f, words)
	}
}

// checkFunctionCall reports likely mistakes in a call to a Salt function, such as a mistyped name. words holds the
// function's name and its arguments.
func (r jobReader) checkFunctionCall(f yamlField, words []string) {
	call := saltstate.CallArgs(words)
	isOutputOption := func(word string) bool { return strings.HasPrefix(word, "--out") }
	if call.AppliesStates() && slices.ContainsFunc(words, isOutputOption) {
		r.reportError(f, "leave the option out", "can't choose the output of a state run")
	}

	if _, reboots := r.mapping.field("reboot"); !call.AppliesStates() && !reboots {
		r.noteRunner(f, "fails if the function returns False")
	}
	if call.AppliesStatesWithoutSummary() {
		r.warn(f, "use state.apply, state.single or state.orchestrate",
			"keeps Salt's output and exit code: diffs are stored, and a failed state may count as ok")
	}
	if hint := mistypedStateFunctionHint(words[0]); hint != "" {
		r.warn(f, hint, "looks like a mistyped state function")
	}
	if call.IsMock() {
		r.warn(f, "write test=True for a dry run", "with mock=True, the job succeeds without checking any state")
	}
	if call.HasQueueTrue() {
		r.warnIgnored(f, "leave it out", "queue=True is ignored: the job always waits for other state runs")
	}
	if slices.ContainsFunc(words, func(word string) bool { return strings.HasPrefix(word, "--module-e") }) {
		r.warn(f, "set module_executors in the minion's configuration",
			"with its own executors, the job ignores the minion's blackout and doesn't say where it hangs")
	}
	if offset, _ := findUnquotedLookalikeChar(r.job.Function); offset >= 0 {
		r.markMisread(r.warn(f, "retype it, or quote it",
			"contains a character that only looks like a quote, dash or space"))
	}
}

// otherStateFunctions lists valid "state.*" Salt functions, so that they are not reported as typos. It leaves out
// state.show_* and the functions in [saltstate.StateFunctions].
var otherStateFunctions = []string{
	"state.low", "state.request", "state.check_request", "state.clear_request", "state.clear_cache", "state.running",
	"state.event", "state.enable", "state.disable", "state.list_disabled", "state.pause", "state.resume",
	"state.get_pauses", "state.soft_kill", "state.sls_exists", "state.id_exists", "state.graph",
	"state.graph_highstate",
}

// mistypedStateFunctionHint suggests the state function that was probably meant. It returns "" if there is none.
func mistypedStateFunctionHint(function string) string {
	known := saltstate.StateFunctions()
	if slices.Contains(known, function) || slices.Contains(otherStateFunctions, function) {
		return ""
	}

	// Compare the module and the name separately. Otherwise status.time would look like a typo of state.top.
	module, name, _ := strings.Cut(function, ".")
	resemblesStateModule := len(suggest.Nearest(module, []string{"state"})) > 0
	if !resemblesStateModule || strings.HasPrefix(name, "show_") {
		return ""
	}

	knownNames := make([]string, len(known))
	for i, fullName := range known {
		knownNames[i] = strings.TrimPrefix(fullName, "state.")
	}
	nearest := suggest.Nearest(name, knownNames)
	if len(nearest) == 0 {
		return ""
	}
	return "did you mean state." + strings.Join(nearest, ", state.") + "?"
}

// functionNameHint returns advice for a "function" value that doesn't begin with the name of a Salt function.
func functionNameHint(function string) string {
	program, rest, _ := strings.Cut(function, " ")
	switch program {
	case "salt-call":
		return "write function: " + replaceUnprintable(rest)
	case "salt", "salt-run":
		return "write command instead of function"
	default:
		return "write what follows salt-call; put its options last"
	}
}

// warnIfFunctionExposesSecret warns if the job passes one of its secrets as an argument to its Salt function. The
// arguments are sent to the Salt master, which stores them.
func (r jobReader) warnIfFunctionExposesSecret() {
	f, ok := r.lookUpKey("function")
	if !ok {
		return
	}
	words, _ := script.SplitWords(r.job.Function)
	for _, name := range shellVariablesIn(words) {
		if _, isSecret := r.job.Secrets[name]; isSecret {
			r.warn(f, "read the value from the pillar or the environment",
				"passes the secret %s as an argument, which Salt's job cache stores", name)
		}
	}
}

// warnIfParameterSingleQuoted warns about a job parameter in single quotes, as in state.apply '$NAME'. The shell
// would pass the literal text $NAME to Salt. Only functions that apply Salt states are checked.
func (r jobReader) warnIfParameterSingleQuoted() {
	words, _ := script.SplitWords(r.job.Function)
	if !saltstate.CallArgs(words).AppliesStates() {
		return
	}

	f, _ := r.lookUpKey("function")
	for _, name := range shellVariablesIn(script.SingleQuotedTexts(r.job.Function)) {
		if r.job.Parameters[name] != "" {
			r.markMisread(r.warn(f, "put the argument in double quotes",
				"the parameter %s is not expanded in single quotes", name), "parameters")
		}
	}
}

// warnAboutFunctionVariables warns if the job's function uses a variable that the job doesn't define, or a parameter
// whose value could add keys to a YAML argument. Call it after the job's variables have been read.
func (r jobReader) warnAboutFunctionVariables() {
	if r.job.Function == "" {
		return // looking up an ignored key would hide the warning about it
	}
	f, _ := r.lookUpKey("function")
	for _, name := range saltargs.RequiredVariables(r.job.Function) {
		_, isInEnv := r.job.Env[name]
		_, isSecret := r.job.Secrets[name]
		if !isInEnv && !isSecret && !r.isParameter(name) && !strings.HasPrefix(name, "SP_") {
			r.warn(f, "correct the name, or add it to parameters or env",
				"$%s is not a variable of this job, and may be empty", name)
		}
	}

	words, _ := script.SplitWords(r.job.Function)
	for _, word := range words {
		if name, char := saltargs.FindYAMLEscape(word, r.job.Parameters); name != "" {
			r.warn(f, "allow only the characters that it needs, as in '[\\w.-]+'",
				"the pattern of %s allows %c, with which a value can end its YAML text and add keys", name, char)
		}
	}
}

var variablePattern = regexp.MustCompile(`\$\{?(\w+)`)

// shellVariablesIn returns the names of the shell variables that the texts refer to, as $NAME or ${NAME}.
func shellVariablesIn(texts []string) (names []string) {
	for _, match := range variablePattern.FindAllStringSubmatch(strings.Join(texts, " "), -1) {
		names = append(names, match[1])
	}
	return names
}

// rejectSeparateSaltArgs reports an error if a job passes arguments to its Salt function through keys such as "args" or
// "pillar". The error's hint shows how to put the arguments in the "function" value instead.
func (r jobReader) rejectSeparateSaltArgs() {
	var misplaced []yamlField
	words := []string{r.job.Function} // the suggested "function" value
	for _, key := range slices.Concat(positionalArgumentKeys, keywordArgumentKeys, stateOptionKeys) {
		f, ok := r.lookUpKey(key)
		if !ok {
			continue
		}
		misplaced = append(misplaced, f)
		switch {
		case slices.Contains(stateOptionKeys, key):
			words = append(words, formatFunctionArgument(key+"=", f.val))
		case f.val.kind == kindMap:
			for _, keyword := range f.val.fields {
				words = append(words, formatFunctionArgument(keyword.name+"=", keyword.val))
			}
		case f.val.kind == kindList:
			for _, item := range f.val.list {
				words = append(words, formatFunctionArgument("", item))
			}
		default:
			words = append(words, formatFunctionArgument("", f.val))
		}
	}

	for _, f := range misplaced {
		r.reportError(f, "write function: "+replaceUnprintable(strings.Join(words, " ")),
			"the arguments belong in the line of the function")
	}
}

// formatFunctionArgument formats v as one shell-quoted argument for salt-call. prefix is "name=" for a keyword
// argument, and empty for a positional one.
func formatFunctionArgument(prefix string, v *yamlValue) string {
	if v.isListOrMap() {
		return plain.ShellQuote(prefix + string(v.toJSON()))
	}
	return prefix + plain.ShellQuote(v.text)
}

// warnIfSaltCallIsQueued warns if the job's command uses salt-call to apply states with queue=True. If Salt is already
// applying states, such a command succeeds without applying anything itself.
func (r jobReader) warnIfSaltCallIsQueued(f yamlField, command *script.Command) {
	for _, args := range command.FindCalls("salt-call") {
		start := slices.IndexFunc(args, func(arg string) bool { return strings.HasPrefix(arg, "state.") })
		if start >= 0 && saltstate.CallArgs(args[start:]).HasQueueTrue() {
			r.markMisread(r.warnPreexistingIssuef(f.pos(), r.keyPath(f.name), "write function instead of command",
				"with queue=True, the run succeeds without applying anything if another state run is active"))
		}
	}
}

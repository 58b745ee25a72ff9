package config

import (
	"maps"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/syscollective/saltpeter/internal/model/cronexpr"
	"github.com/syscollective/saltpeter/internal/text/plain"
	"github.com/syscollective/saltpeter/internal/text/script"
)

// reservedVariables lists environment variables that change how programs are found or run. They can't be job
// parameters, because anyone who may start the job could then run arbitrary code.
var reservedVariables = []string{
	"PATH", "IFS", "ENV", "BASH_ENV", "SHELLOPTS", "BASHOPTS", "PS4", "PYTHONPATH", "PERL5LIB", "PERL5OPT", "RUBYOPT",
	"NODE_OPTIONS",
}

// readParameters reads a job's "parameters" key. Parameters are environment variables that a user may set when starting
// the job manually. Each has a regular expression that its value must match.
func (r jobReader) readParameters() {
	f, ok := r.lookUpKey("parameters")
	if !ok {
		return
	}
	if f.val.kind != kindMap {
		r.reportWrongValue(f, "a pattern for each variable", `write parameters: {VERSION: '\d+\.\d+'}`)
		return
	}

	r.job.Parameters = make(map[string]string, len(f.val.fields))
	for _, param := range f.val.fields {
		if r.mustStop() {
			return
		}
		r.readParameter(param)
	}
	r.checkParameterDefaults(f)
	r.warnIfParameterSingleQuoted()
	r.warnIfParameterUnquoted()
}

// readParameter adds one parameter to the job, if it is valid. Its value is either a pattern, or a mapping with a
// pattern and a description.
func (r jobReader) readParameter(param yamlField) {
	if param.val.kind == kindMap {
		patternField, hasPattern := r.readParameterWithDescription(param)
		if !hasPattern {
			return
		}
		param.val = patternField.val
	}

	path := r.keyPath("parameters." + param.name)
	_, isSecret := r.job.Secrets[param.name]
	pattern, err := compileWholeMatch(param.val.text)
	defaultValue, hasDefault := r.job.Env[param.name]
	switch {
	case !variableNamePattern.MatchString(param.name):
		r.errorf(param.key.pos(), path, "write letters, digits and _", "%s is not a valid variable name",
			replaceUnprintable(param.name))
	case isReservedVariable(param.name):
		r.errorf(param.key.pos(), path, "use another name", "%s changes which programs run", param.name)
	case isSecret:
		r.errorf(param.key.pos(), path, "leave one out", "is in secrets too")
	case param.val.isListOrMap() || param.val.text == "":
		r.errorf(param.pos(), path, "write '.*' for any text", "is %s, expected a pattern for the whole value",
			param.val.describe())
	case err != nil:
		r.errorf(param.pos(), path, "see https://github.com/google/re2/wiki/Syntax", "is not a valid pattern: %v", err)
	case hasDefault && !r.isTooSlowToMatch(param.val.text, defaultValue) && !pattern.MatchString(defaultValue):
		r.errorf(param.pos(), path, "change one of them", "does not match the default in env")
	default:
		r.job.Parameters[param.name] = param.val.text
	}
}

// isTooSlowToMatch reports whether untrusted files could keep a core busy with a pattern. Only a push then checks it.
func (r jobReader) isTooSlowToMatch(pattern, text string) bool {
	const maxRepeat, maxSteps = 1000, 100_000_000
	steps := len(pattern) * len(text)
	if strings.Contains(pattern, "{") {
		steps *= maxRepeat
	}
	return r.isUntrusted && steps > maxSteps
}

// isReservedVariable reports whether name is an environment variable that can't be a job parameter.
func isReservedVariable(name string) bool {
	return strings.HasPrefix(name, "SP_") || strings.HasPrefix(name, "LD_") || slices.Contains(reservedVariables, name)
}

// maxParameterDescriptionLength is the maximum number of characters in a parameter's description.
const maxParameterDescriptionLength = 200

// readParameterWithDescription reads a parameter in the form {pattern: …, description: …}. It stores the description in
// the job, and returns the field that holds the pattern.
func (r jobReader) readParameterWithDescription(param yamlField) (pattern yamlField, hasPattern bool) {
	sub := newMapReader(r.diagnosticReport, param.val, r.keyPath("parameters."+param.name))
	pattern, hasPattern = sub.lookUpKey("pattern")
	if !hasPattern {
		r.errorf(param.pos(), sub.path, "write pattern: '.*' for any text", "has no pattern")
	}

	description := plain.MultiLine(sub.readString("description", ""))
	description = strings.Join(strings.Fields(description), " ") // put it on one line
	if length := utf8.RuneCountInString(description); length > maxParameterDescriptionLength {
		f, _ := sub.lookUpKey("description")
		sub.reportError(f, "move the details to the job's description", "has %d characters (at most %d)",
			length, maxParameterDescriptionLength)
	}
	sub.rejectUnknownKeys("a parameter", []string{"pattern", "description"})

	if description != "" {
		if r.job.ParameterDescriptions == nil {
			r.job.ParameterDescriptions = map[string]string{}
		}
		r.job.ParameterDescriptions[param.name] = description
	}
	return pattern, hasPattern
}

// compileWholeMatch compiles pattern so that it matches only a whole string.
func compileWholeMatch(pattern string) (*regexp.Regexp, error) {
	// Check the pattern on its own first, because "a)|(b" would become valid inside the parentheses.
	if _, err := regexp.Compile(pattern); err != nil {
		return nil, err
	}
	return regexp.Compile(`^(?:` + pattern + `)$`)
}

// checkParameterDefaults reports an error at f for each parameter that has no default in the job's "env". A job that
// only starts manually needs no defaults, because the user can supply the values.
func (r jobReader) checkParameterDefaults(f yamlField) {
	hasSchedule := r.job.Schedule.AsWritten != cronexpr.Never
	followsAnotherJob := len(r.job.Predecessors()) > 0 || r.job.AfterFailure != ""
	if !hasSchedule && !followsAnotherJob {
		return
	}
	for _, name := range slices.Sorted(maps.Keys(r.job.Parameters)) {
		if _, hasDefault := r.job.Env[name]; !hasDefault {
			r.reportError(f, "write its default: env: {"+name+": …}, or schedule: never",
				"%s has no value unless someone gives one", name)
		}
	}
}

// warnIfParameterUnquoted warns if the job's command uses a parameter without quotes, as in rm $FILE.
func (r jobReader) warnIfParameterUnquoted() {
	name := script.FindUnquotedVariable(r.job.Command, r.isParameter)
	usesWindowsShell := r.job.Shell != "" // empty means /bin/sh
	if name == "" || usesWindowsShell {
		return
	}
	command, ok := r.lookUpKey("command")
	if !ok { // the command was built from the "function" key
		command, _ = r.lookUpKey("function")
	}
	r.warn(command, `write "$`+name+`"`,
		"$%s is not quoted: the shell splits its value at spaces and expands * to file names", name)
}

func (r jobReader) isParameter(name string) bool { return r.job.Parameters[name] != "" }

// warnIfEnvIsNotPassed warns that the variables in "env" won't reach the job's command. Call it only for a job that
// runs without sp_wrapper, the program that normally sets them.
func (r jobReader) warnIfEnvIsNotPassed() {
	const hint = "put the variables into the command"
	f, ok := r.lookUpKey("env")
	variables := slices.Sorted(maps.Keys(r.job.Env))
	dropped := slices.DeleteFunc(variables, r.isParameter) // parameters are passed even without the wrapper
	if !ok || len(dropped) == 0 {
		return
	}
	message := "is not passed to the command with " + r.keyThatDisabledWrapper() + ", as in the Python program"
	if len(dropped) < len(r.job.Env) {
		message = "only the defaults of parameters are passed to the command with " + r.keyThatDisabledWrapper() +
			", not " + replaceUnprintable(strings.Join(dropped, ", "))
	}
	r.markMisread(r.warnIgnored(f, hint, "%s", message), "use_wrapper", "shell")
}

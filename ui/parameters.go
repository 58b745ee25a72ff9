package ui

import (
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/syscollective/saltpeter/internal/text/units"
)

// A job can have parameters: environment variables that a user may set when starting it manually. Each parameter has a
// regular expression for its valid values, such as "blue|green". This file builds their fields in the Start form.

// parameterField is the input field for one job parameter in the Start form.
type parameterField struct {
	Name, Value string
	Hint        string // help text, made from the parameter's description and Rule
	Rule        string // describes the allowed values; empty if any text is allowed
	Pattern     string // JavaScript regular expression for the allowed values; empty if there is no equivalent
	Required    bool
}

// parameterFields returns the fields of the Start form for the job's parameters.
func (p *page) parameterFields(j *jobData) (fields []parameterField) {
	// Parameters without a default come first, because users must fill them in. The defaults are in Env.
	var withoutDefault, withDefault []string
	for _, name := range slices.Sorted(maps.Keys(j.Job.Parameters)) {
		if _, hasDefault := j.Job.Env[name]; hasDefault {
			withDefault = append(withDefault, name)
		} else {
			withoutDefault = append(withoutDefault, name)
		}
	}

	for _, name := range slices.Concat(withoutDefault, withDefault) {
		pattern := j.Job.Parameters[name]
		rule := describePattern(pattern)
		_, hasDefault := j.Job.Env[name]
		fields = append(fields, parameterField{
			Name:     name,
			Value:    p.initialParameterValue(j, name),
			Hint:     parameterHint(j.Job.ParameterDescriptions[name], rule),
			Rule:     rule,
			Pattern:  toJSRegexp(pattern),
			Required: !hasDefault || !allowsEmptyValue(pattern),
		})
	}
	return fields
}

// initialParameterValue returns the value that the Start form prefills for a job parameter.
func (p *page) initialParameterValue(j *jobData, name string) string {
	// A rejected form keeps the value that the user entered.
	field := parameterFieldPrefix + name
	if p.Rejected != nil && p.Rejected.Form.Has(field) {
		return p.Rejected.Form.Get(field)
	}
	// After a failure, the form offers to repeat the failed run. FailedRun is only a summary, so the parameters come
	// from DecidingRun, which must be the same run.
	lastRun := j.Job.DecidingRun
	lastRunFailed := j.FailedRun != nil && lastRun != nil && lastRun.ID == j.FailedRun.ID
	if lastRunFailed {
		if value, ok := lastRun.Parameters[name]; ok {
			return value
		}
	}
	return j.Job.Env[name] // the default, if there is one
}

func allowsEmptyValue(pattern string) bool {
	re, err := regexp.Compile(`^(?:` + pattern + `)$`)
	return err == nil && re.MatchString("")
}

// literalChoicePattern matches plain text without regular expression syntax. It is applied to each choice in a pattern
// such as "blue|green".
var literalChoicePattern = regexp.MustCompile(`^[\w -]+$`)

// anyTextPattern recognizes catch-all regular expressions, such as ".*" and "(?s).+".
var anyTextPattern = regexp.MustCompile(`^(\(\?[a-zA-Z]+\))?\^?(\.[*+]|\(\.[*+]\))\$?$`)

// mustMatchPrefix is shown before a raw regular expression if describePattern can't describe the expression in words.
const mustMatchPrefix = "must match "

// parameterHint combines a job parameter's description and its rule for valid values into a help text, such as "Target
// color (blue or green)". Either part may be empty.
func parameterHint(description, rule string) string {
	switch {
	case description == "":
		return rule
	case rule == "":
		return description
	case strings.HasPrefix(rule, mustMatchPrefix):
		return description // a raw regular expression would add little to the description
	default:
		return description + " (" + rule + ")"
	}
}

// describePattern describes the values that a job parameter's regular expression accepts, such as "blue or green". It
// returns "" if the expression accepts any text.
func describePattern(pattern string) string {
	if anyTextPattern.MatchString(pattern) {
		return ""
	}
	choices := strings.Split(pattern, "|")
	for _, choice := range choices {
		if !literalChoicePattern.MatchString(choice) {
			return mustMatchPrefix + pattern
		}
	}
	if len(choices) > 1 {
		return units.JoinWith(choices, "or")
	}
	return "only " + pattern
}

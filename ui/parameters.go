package ui

import (
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"regexp/syntax"
	"slices"
	"strings"
	"unicode"
)

// parameterField is the input field for one job parameter in the Start form.
type parameterField struct {
	Name, Value string
	Hint        string // the parameter's description, or else Rule
	Rule        string // describes the allowed values; empty if any text is allowed
	Pattern     string // for the pattern attribute; empty if browsers can't check it
	Required    bool
}

// parameterFields returns a form field for each parameter of the job. A field is prefilled with the first of these that
// exists: the value in a rejected form, the value of the failed run being repeated, the job's default.
func (p *page) parameterFields(j *jobData) (fields []parameterField) {
	hasDefault := func(name string) bool { _, ok := j.Job.Env[name]; return ok }
	names := slices.Sorted(maps.Keys(j.Job.Parameters))
	withoutDefault := slices.DeleteFunc(slices.Clone(names), hasDefault)
	withDefault := slices.DeleteFunc(names, func(name string) bool { return !hasDefault(name) })
	for _, name := range slices.Concat(withoutDefault, withDefault) { // the values that users must enter come first
		pattern := j.Job.Parameters[name]
		field := parameterField{Name: name, Rule: describePattern(pattern), Pattern: toJSRegexp(pattern)}
		field.Hint = parameterHint(j.Job.ParameterDescriptions[name], field.Rule)
		value, isSet := j.Job.Env[name]
		field.Value, field.Required = value, !isSet || !regexpMatchesWhole(pattern, "")
		if j.FailedRun != nil && j.Job.LastEnd != nil && j.Job.LastEnd.ID == j.FailedRun.ID {
			if previous, ok := j.Job.LastEnd.Parameters[name]; ok {
				field.Value = previous
			}
		}
		if p.Rejected != nil && p.Rejected.Form.Has(parameterFieldPrefix+name) {
			field.Value = p.Rejected.Form.Get(parameterFieldPrefix + name)
		}
		fields = append(fields, field)
	}
	return fields
}

func regexpMatchesWhole(pattern, value string) bool {
	re, err := regexp.Compile(`^(?:` + pattern + `)$`)
	return err == nil && re.MatchString(value)
}

var literalChoicePattern = regexp.MustCompile(`^[\w -]+$`)

// anyTextPattern recognizes catch-all regular expressions, such as ".*" and "(?s).+".
var anyTextPattern = regexp.MustCompile(`^(\(\?[a-zA-Z]+\))?\^?(\.[*+]|\(\.[*+]\))\$?$`)

const mustMatchPrefix = "must match "

// parameterHint returns the help text for a job parameter in the Start form, such as "Target color (blue or green)".
// rule describes the valid values. A rule that merely quotes a regular expression is shown only if there is no
// description.
func parameterHint(description, rule string) string {
	if description == "" || rule == "" || strings.HasPrefix(rule, mustMatchPrefix) {
		return cmp.Or(description, rule)
	}
	return description + " (" + rule + ")"
}

// describePattern describes the values that a job parameter's regular expression accepts, such as "blue or green". It
// returns "" if the expression accepts any text.
func describePattern(pattern string) string {
	if anyTextPattern.MatchString(pattern) {
		return ""
	}
	choices := strings.Split(pattern, "|")
	if slices.ContainsFunc(choices, func(c string) bool { return !literalChoicePattern.MatchString(c) }) {
		return mustMatchPrefix + pattern
	}
	if last := len(choices) - 1; last > 0 {
		return strings.Join(choices[:last], ", ") + " or " + choices[last]
	}
	return "only " + pattern
}

// toJSRegexp translates a Go regular expression to JavaScript's syntax, for validating input in the browser. It returns
// "" if the expression uses a feature that browsers lack. In that case, only the API validates the input.
func toJSRegexp(pattern string) string {
	parsed, err := syntax.Parse(pattern, syntax.Perl)
	if err != nil {
		return ""
	}
	var b strings.Builder
	if !writeJSRegexp(&b, parsed) {
		return ""
	}
	return b.String()
}

func writeJSRegexp(b *strings.Builder, re *syntax.Regexp) bool {
	separator, suffix := "", ""
	switch re.Op {
	case syntax.OpEmptyMatch, syntax.OpConcat, syntax.OpCapture:
	case syntax.OpLiteral:
		for _, r := range re.Rune {
			writeJSRegexpRune(b, r, re.Flags&syntax.FoldCase != 0)
		}
	case syntax.OpCharClass:
		b.WriteString("[")
		for i := 0; i+1 < len(re.Rune); i += 2 {
			b.WriteString(escapeJSRegexpRune(re.Rune[i]) + "-" + escapeJSRegexpRune(re.Rune[i+1]))
		}
		b.WriteString("]")
	case syntax.OpAnyChar, syntax.OpAnyCharNotNL: // an input field has no newlines
		b.WriteString(".")
	case syntax.OpBeginText, syntax.OpBeginLine:
		b.WriteString("^")
	case syntax.OpEndText, syntax.OpEndLine:
		b.WriteString("$")
	case syntax.OpAlternate:
		separator = "|"
	case syntax.OpStar:
		suffix = "*"
	case syntax.OpPlus:
		suffix = "+"
	case syntax.OpQuest:
		suffix = "?"
	case syntax.OpRepeat:
		suffix = fmt.Sprintf("{%d,%d}", re.Min, re.Max)
		if re.Max < 0 {
			suffix = fmt.Sprintf("{%d,}", re.Min)
		}
	default:
		return false
	}
	if len(re.Sub) == 0 {
		return true
	}
	b.WriteString("(?:")
	for i, sub := range re.Sub {
		if i > 0 {
			b.WriteString(separator)
		}
		if !writeJSRegexp(b, sub) {
			return false
		}
	}
	b.WriteString(")" + suffix)
	return true
}

func writeJSRegexpRune(b *strings.Builder, r rune, ignoreCase bool) {
	if !ignoreCase {
		b.WriteString(escapeJSRegexpRune(r))
		return
	}
	b.WriteString("[" + escapeJSRegexpRune(r))
	for other := unicode.SimpleFold(r); other != r; other = unicode.SimpleFold(other) {
		b.WriteString(escapeJSRegexpRune(other))
	}
	b.WriteString("]")
}

func escapeJSRegexpRune(r rune) string {
	if r < unicode.MaxASCII && (unicode.IsLetter(r) || unicode.IsDigit(r)) {
		return string(r)
	}
	return fmt.Sprintf(`\u{%x}`, r)
}

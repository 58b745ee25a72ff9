package ui

import (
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
	Hint        string // describes the allowed values
	Pattern     string // for the pattern attribute; empty if browsers can't check it
	Required    bool
}

// parameterFields returns a field for each parameter of the job. A field's value comes from the rejected form, the
// failed run that is being repeated, or the job's default, in that order of preference.
func (p *page) parameterFields(j *jobData) (fields []parameterField) {
	hasDefault := func(name string) bool { _, ok := j.Job.Env[name]; return ok }
	names := slices.Sorted(maps.Keys(j.Job.Parameters))
	withoutDefault := slices.DeleteFunc(slices.Clone(names), hasDefault)
	withDefault := slices.DeleteFunc(names, func(name string) bool { return !hasDefault(name) })
	for _, name := range slices.Concat(withoutDefault, withDefault) { // the values that users must enter come first
		pattern := j.Job.Parameters[name]
		field := parameterField{Name: name, Hint: describePattern(pattern), Pattern: browserPattern(pattern)}
		value, isSet := j.Job.Env[name]
		field.Value, field.Required = value, !isSet || !matchesWhole(pattern, "")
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

func matchesWhole(pattern, value string) bool {
	re, err := regexp.Compile(`^(?:` + pattern + `)$`)
	return err == nil && re.MatchString(value)
}

var literalChoicePattern = regexp.MustCompile(`^[\w -]+$`)

// describePattern describes the values that a pattern accepts, such as "blue or green".
func describePattern(pattern string) string {
	choices := strings.Split(pattern, "|")
	if slices.ContainsFunc(choices, func(c string) bool { return !literalChoicePattern.MatchString(c) }) {
		return "must match " + pattern
	}
	if last := len(choices) - 1; last > 0 {
		return strings.Join(choices[:last], ", ") + " or " + choices[last]
	}
	return "only " + pattern
}

// browserPattern translates a Go regular expression for browsers, which have different escaping rules. It returns "" if
// the pattern uses a feature that browsers lack; only the API checks the value then.
func browserPattern(pattern string) string {
	parsed, err := syntax.Parse(pattern, syntax.Perl)
	if err != nil {
		return ""
	}
	var b strings.Builder
	if !writePattern(&b, parsed) {
		return ""
	}
	return b.String()
}

func writePattern(b *strings.Builder, re *syntax.Regexp) bool {
	separator, suffix := "", ""
	switch re.Op {
	case syntax.OpEmptyMatch, syntax.OpConcat, syntax.OpCapture:
	case syntax.OpLiteral:
		for _, r := range re.Rune {
			writeRune(b, r, re.Flags&syntax.FoldCase != 0)
		}
	case syntax.OpCharClass:
		b.WriteString("[")
		for i := 0; i+1 < len(re.Rune); i += 2 {
			b.WriteString(escapeRune(re.Rune[i]) + "-" + escapeRune(re.Rune[i+1]))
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
		if !writePattern(b, sub) {
			return false
		}
	}
	b.WriteString(")" + suffix)
	return true
}

func writeRune(b *strings.Builder, r rune, fold bool) {
	if !fold {
		b.WriteString(escapeRune(r))
		return
	}
	b.WriteString("[" + escapeRune(r))
	for other := unicode.SimpleFold(r); other != r; other = unicode.SimpleFold(other) {
		b.WriteString(escapeRune(other))
	}
	b.WriteString("]")
}

func escapeRune(r rune) string {
	if r < unicode.MaxASCII && (unicode.IsLetter(r) || unicode.IsDigit(r)) {
		return string(r)
	}
	return fmt.Sprintf(`\u{%x}`, r)
}

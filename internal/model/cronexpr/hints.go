package cronexpr

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
)

// This file writes the messages and hints for invalid cron fields. A hint tells the user what to write instead. The
// messages call the day-of-month field "dom" and the day-of-week field "dow". An argument named lower is the invalid
// text in lower case.

// outOfRangeHint suggests what to write instead of n, which is outside the field's range.
func (p *fieldParser) outOfRangeHint(n int) string {
	switch {
	case p.name == "hour" && n == 24:
		return `write "0" for midnight`
	case p.name == "min" && n == 60:
		return `write "0" for the full hour`
	case p.name == "sec" && n == 60:
		return `write "0" for the full minute`
	case n == 0:
		return `write "1" or more (every n-th value from the first is "*/n")`
	case n < p.min:
		return fmt.Sprintf("write %q or more", strconv.Itoa(p.min))
	}
	return fmt.Sprintf("write %q or less", strconv.Itoa(p.max))
}

// explainBadValue returns the error message and hint for a value that is neither a number nor one of the field's names.
func (p *fieldParser) explainBadValue(lower string) (msg, hint string) {
	msg, hint = p.explainBadName(lower)
	if msg != "" {
		return msg, hint
	}
	switch {
	case lower == "":
		return "a value is missing", fmt.Sprintf("write a number from %d to %d", p.min, p.max)
	case strings.HasPrefix(lower, "+"):
		return "values have no sign", fmt.Sprintf("write %q", strings.TrimLeft(lower, "+"))
	case lower == "?":
		return `"?" can't be combined with anything else`, `write "*" before a step`
	case strings.Contains(lower, "*"):
		return `"*" can only be used alone or before a step`, `write "*" or "*/n"`
	case strings.HasPrefix(lower, "h"): // Jenkins uses H to spread jobs over time
		return "hashed values are not supported", fmt.Sprintf("write a number from %d to %d", p.min, p.max)
	case lower == "l" || strings.ContainsAny(lower, "wz"):
		return "this form is not supported in this field",
			`L, Zn and nW go in dom ("L" is the last day), Ln and nL in dow ("5L" is the last Friday)`
	case strings.Contains(lower, "#"):
		return "n#k is for dow only", `write it in dow, such as "5#2" for the second Friday`
	}
	return "this value is not valid in this field",
		fmt.Sprintf("write a whole decimal number from %d to %d%s", p.min, p.max, p.allowedNamesHint())
}

// explainBadName returns the error message and hint for a misused month or weekday name. The name may be too long, such
// as "january", or in the wrong field. For any other text, both results are empty.
func (p *fieldParser) explainBadName(lower string) (msg, hint string) {
	onlyLetters := strings.Trim(lower, "abcdefghijklmnopqrstuvwxyz") == ""
	if len(lower) < 3 || !onlyLetters {
		return "", ""
	}

	short := lower[:3]
	for _, other := range []*fieldSpec{&fieldSpecs[posMon], &fieldSpecs[posDow]} {
		i := slices.Index(other.names, short)
		if i < 0 || !strings.HasPrefix(fullMonthOrWeekdayName(other.names, i), lower) {
			continue
		}
		if other.name == p.name {
			return "names have three letters", fmt.Sprintf("write %q", short)
		}
		msg = fmt.Sprintf("%q is a name for %s", lower, other.name)
		hint = fmt.Sprintf("write %q in %s, or a number here", short, other.name)
		return msg, hint
	}
	return "", ""
}

// fullMonthOrWeekdayName expands the abbreviation names[i], such as "jan" to "january". names must be monthNames or
// dayNames.
func fullMonthOrWeekdayName(names []string, i int) string {
	if len(names) == len(monthNames) {
		return strings.ToLower(time.Month(i + 1).String())
	}
	return strings.ToLower(time.Weekday(i).String())
}

func (p *fieldParser) allowedNamesHint() string {
	if len(p.names) == 0 {
		return ""
	}
	return fmt.Sprintf(", or one of %s-%s", p.names[0], p.names[len(p.names)-1])
}

// exampleRange returns a range that the field accepts, for use in hints.
func (p *fieldParser) exampleRange() string { return formatRange(p.min+1, p.min+3) }

// suggestForBackwardRange returns a valid replacement for a backward range, such as "22-23,0-2" for the hours 22-2. It
// assumes that the range was meant to wrap around. For years, it swaps the two ends instead.
func (p *fieldParser) suggestForBackwardRange(it fieldItem) string {
	switch {
	case p.pos == posYear:
		return addStepSuffix(formatRange(it.hi, it.lo), it.step)
	case p.pos == posDow && it.lo == 7: // Sunday can also be written as 0
		return addStepSuffix(formatRange(0, it.hi), it.step)
	case it.step > 1: // list the values, because the step continues across the wrap
		var values []string
		valueCount := p.wildcardMax - p.min + 1
		for v := it.lo; v <= it.hi+valueCount; v += it.step {
			wrapped := p.min + (v-p.min)%valueCount
			values = append(values, strconv.Itoa(wrapped))
		}
		return strings.Join(values, ",")
	}
	// Wrap after p.wildcardMax, not p.max. They differ only for the day of the week, where 7 is Sunday again.
	return formatRange(it.lo, p.wildcardMax) + "," + formatRange(p.min, it.hi)
}

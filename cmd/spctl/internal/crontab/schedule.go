package crontab

import (
	"errors"
	"fmt"
	"math/bits"
	"slices"
	"strconv"
	"strings"

	"github.com/syscollective/saltpeter/internal/model/cronexpr"
)

// schedule is the schedule of a crontab line, converted to Saltpeter's syntax.
type schedule struct {
	expr         string // five fields or a macro
	dayMatch     string // the job's day_match, "and" or "or"; empty if one of the two day fields is "*"
	dayMatchNote string // a note for the user about dayMatch, or empty
}

// timeFieldSpec describes one of the five time fields of a crontab line.
type timeFieldSpec struct {
	name      string
	low, high int
	names     string // concatenated three-letter names of the values, starting at low
}

var timeFieldSpecs = [5]timeFieldSpec{
	{"minute", 0, 59, ""},
	{"hour", 0, 23, ""},
	{"day of month", 1, 31, ""},
	{"month", 1, 12, "janfebmaraprmayjunjulaugsepoctnovdec"},
	{"day of week", 0, 7, "sunmontuewedthufrisatsun"},
}

// The positions of the two day fields among the five time fields.
const (
	dayOfMonthIndex = 2
	dayOfWeekIndex  = 4
)

func (f timeFieldSpec) isDayOfMonth() bool { return f == timeFieldSpecs[dayOfMonthIndex] }

func (f timeFieldSpec) isDayOfWeek() bool { return f == timeFieldSpecs[dayOfWeekIndex] }

// macros maps cron's schedule macros to their equivalents in Saltpeter.
var macros = map[string]string{
	"@yearly":       "@yearly",
	"@annually":     "@yearly",
	"@monthly":      "@monthly",
	"@weekly":       "@weekly",
	"@daily":        "@daily",
	"@midnight":     "@daily",
	"@hourly":       "@hourly",
	"@every_minute": "* * * * *",
}

// cutSchedule parses the schedule at the start of a crontab line and returns the rest of the line. It also accepts two
// extensions of cronie, Red Hat's cron: random times such as 0~30, and a leading dash, which turns off logging.
func (r *crontabParser) cutSchedule(body string) (s schedule, rest string, err error) {
	body = strings.TrimPrefix(body, "-")
	if !r.isCertainlyDebian() { // Debian's cron rejects random times
		body = resolveRandomTimes(body)
	}
	return cutStandardSchedule(body)
}

// cutStandardSchedule parses the five time fields or the macro at the start of a crontab line. It also returns the
// rest of the line.
func cutStandardSchedule(body string) (s schedule, rest string, err error) {
	if strings.HasPrefix(body, "@") {
		word, rest, _ := cutWord(body)
		text, ok := macros[word]
		switch {
		case word == "@reboot":
			return s, "", errors.New("@reboot is not imported: use a systemd unit to run a command at boot")
		case !ok:
			return s, "", fmt.Errorf("cron does not support %s", word)
		}
		return schedule{expr: text}, rest, nil
	}

	var fields [5]string
	rest = body
	for i, spec := range timeFieldSpecs {
		field, afterField, found := cutWord(rest)
		rest = afterField
		if !found {
			return s, "", fmt.Errorf("is neither a job nor a variable: expected %d fields and a command",
				len(timeFieldSpecs))
		}
		fields[i], err = spec.translate(field)
		if errors.Is(err, errBackwardRange) {
			// Debian's cron ignores such a range, and runs the line if the rest of the schedule matches.
			return s, "", fmt.Errorf("%w, which selects nothing in cron: check whether this line ran", err)
		}
		if err != nil {
			if used, ok := spec.readLikeDebian(field); ok {
				return s, "", fmt.Errorf("%w; Debian's cron reads the field as %q: check whether this line ran",
					err, used)
			}
			return s, "", fmt.Errorf("cron never ran this line: %w", err)
		}
	}
	s.expr = strings.Join(fields[:], " ")
	s.setDayMatch(body, fields)
	return s, rest, nil
}

// setDayMatch decides whether a day must match both the day of the month and the day of the week, or just one of them.
// body is the crontab line, and fields are its time fields in Saltpeter's syntax.
func (s *schedule) setDayMatch(body string, fields [5]string) {
	if fields[dayOfMonthIndex] == "*" || fields[dayOfWeekIndex] == "*" {
		return
	}

	// Cron requires both if either field is written with a leading star, as in */2.
	original := strings.Fields(body)
	dayOfMonth, dayOfWeek := original[dayOfMonthIndex], original[dayOfWeekIndex]
	if strings.HasPrefix(dayOfMonth, "*") || strings.HasPrefix(dayOfWeek, "*") {
		s.dayMatch = "and"
		return
	}
	s.dayMatch = "or"
	s.dayMatchNote = fmt.Sprintf(
		"runs on days that match either the day of month (%s) or the day of week (%s), as under cron: "+
			"day_match: and would require both", dayOfMonth, dayOfWeek)
}

// translate converts a cron field to Saltpeter's syntax. If Saltpeter accepts the field, it is only lowercased.
// Otherwise it is rewritten as the list of values that it selects under cron.
func (f timeFieldSpec) translate(field string) (string, error) {
	set, err := f.parseValueSet(strings.ToLower(field))
	if err != nil {
		return "", fmt.Errorf("bad %s %q: %w", f.name, field, err)
	}
	if f.isSupported(strings.ToLower(field)) {
		return strings.ToLower(field), nil
	}
	return f.formatValueSet(set), nil
}

// isSupported reports whether Saltpeter's schedule parser accepts the cron field. An accepted field has the same
// meaning as under cron.
func (f timeFieldSpec) isSupported(field string) bool {
	// Parse a schedule in which all other fields are "*".
	fields := []string{"*", "*", "*", "*", "*"}
	fields[slices.Index(timeFieldSpecs[:], f)] = field
	_, _, err := cronexpr.Parse(strings.Join(fields, " "), cronexpr.Options{})
	return err == nil
}

// parseValueSet parses a time field, such as "1,10-30/5", the way cron does. Bit n of the result is set if the field
// selects the value n.
func (f timeFieldSpec) parseValueSet(field string) (set uint64, err error) {
	for item := range strings.SplitSeq(field, ",") {
		first, last, step, err := f.parseItem(item)
		if err != nil {
			return 0, err
		}
		for v := first; v <= last; v += step {
			set |= 1 << v
		}
	}
	return set, nil
}

var errBackwardRange = errors.New("goes backwards")

// parseItem parses one comma-separated item of a cron field, such as "1", "10-30" or "*/5". It returns the first value,
// the last value and the step. For example, "10-30/5" gives 10, 30 and 5.
func (f timeFieldSpec) parseItem(item string) (first, last, step int, err error) {
	rangeText, stepText, hasStep := strings.Cut(item, "/")
	if strings.Contains(rangeText, "~") {
		return 0, 0, 0, errors.New("this random value (~) is not valid, and Debian's cron supports none")
	}
	firstText, lastText, isRange := strings.Cut(rangeText, "-")
	if rangeText == "*" {
		firstText = strconv.Itoa(f.low)
		lastText = strconv.Itoa(f.high)
		isRange = true
	}

	if first, err = f.parseValue(firstText); err != nil {
		return 0, 0, 0, err
	}
	last, step = first, 1
	if isRange {
		if last, err = f.parseValue(lastText); err != nil {
			return 0, 0, 0, err
		}
	}
	if hasStep {
		step, err = strconv.Atoi(stepText)
		if err != nil || step < 1 || !isRange {
			return 0, 0, 0, fmt.Errorf("the step in %q must follow a range and be greater than 0", item)
		}
	}
	if first > last {
		return 0, 0, 0, fmt.Errorf("the range %q %w", rangeText, errBackwardRange)
	}

	// Any larger step also selects only the first value, but adding it could overflow.
	return first, last, min(step, f.high+1), nil
}

// parseValue parses one value of the field, which is a number or a name such as "jan".
func (f timeFieldSpec) parseValue(text string) (int, error) {
	const nameLength = 3
	offset := strings.Index(f.names, text)
	isName := len(text) == nameLength && offset >= 0 && offset%nameLength == 0
	if isName {
		return f.low + offset/nameLength, nil
	}

	n, err := strconv.Atoi(text)
	if err != nil || n < f.low || n > f.high || text[0] == '+' { // Atoi accepts a plus sign, but cron doesn't
		return 0, fmt.Errorf("%q is not between %d and %d", text, f.low, f.high)
	}
	return n, nil
}

// formatValueSet formats a bit set as a comma-separated list, using ranges for three or more consecutive values.
func (f timeFieldSpec) formatValueSet(set uint64) string {
	has := func(value int) bool { return set&(1<<value) != 0 }

	// Sunday is both 0 and 7. Always write it as 0.
	high := f.high
	if f.isDayOfWeek() {
		high = 6
		if has(7) {
			set &^= 1 << 7 // remove 7
			set |= 1 << 0  // add 0
		}
	}
	hasAllValues := bits.OnesCount64(set) == high-f.low+1
	if hasAllValues {
		return "*"
	}

	var parts []string
	for first := f.low; first <= high; first++ {
		startsRange := has(first) && (first == f.low || !has(first-1))
		if !startsRange {
			continue
		}
		last := first
		for last < high && has(last+1) {
			last++
		}
		switch last {
		case first:
			parts = append(parts, strconv.Itoa(first))
		case first + 1:
			parts = append(parts, strconv.Itoa(first), strconv.Itoa(last))
		default:
			parts = append(parts, fmt.Sprintf("%d-%d", first, last))
		}
	}
	return strings.Join(parts, ",")
}

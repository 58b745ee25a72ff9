package saltschedule

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/internal/cronexpr"
)

// cronField describes one field of a cron expression.
type cronField struct {
	low, high int
	names     []string // the names of the values from low on
}

var (
	secondField = cronField{high: 59}
	minuteField = cronField{high: 59}
	hourField   = cronField{high: 23}
	domField    = cronField{low: 1, high: 31}
	monthField  = cronField{low: 1, high: 12, names: strings.Fields("jan feb mar apr may jun jul aug sep oct nov dec")}
	dowField    = cronField{high: 6, names: strings.Fields("sun mon tue wed thu fri sat")}
)

var cronMacros = map[string]string{
	"@hourly": "0 * * * *", "@daily": "0 0 * * *", "@midnight": "0 0 * * *", "@weekly": "0 0 * * 0",
	"@monthly": "0 0 1 * *", "@yearly": "0 0 1 1 *", "@annually": "0 0 1 1 *",
}

var (
	cronItem    = regexp.MustCompile(`^(?:\*|(\w+)(?:-(\w+))?)(?:/([1-9]\d{0,3}))?$`)
	nthWeekday  = regexp.MustCompile(`^([0-6]|sun|mon|tue|wed|thu|fri|sat)#[1-5]$`)
	lastWeekday = regexp.MustCompile(`^l[0-6]$`)
)

// readCron parses the entry's "cron" key into p. Salt evaluates that key with Python's croniter library, whose optional
// sixth field is the seconds. readCron accepts only expressions that mean the same in Salt 3006, 3007 and 3008.
func (e *scheduleEntry) readCron(p *startPlan) error {
	v := e.fields["cron"]
	text, _ := v.(string)
	text = strings.ToLower(text)
	if expanded, ok := cronMacros[text]; ok {
		text = expanded
	}
	fields := strings.Fields(text)
	// With six fields, Salt 3007 doesn't accept 7 for Sunday.
	hasInvalidSunday := len(fields) == 6 && (strings.Contains(fields[4], "7") || strings.Contains(fields[4], "-sun"))
	if len(fields) == 5 {
		fields = append(fields, "0")
	}
	if len(fields) != 6 {
		return fmt.Errorf("cron: %s doesn't have five or six fields", formatValue(v))
	}
	t, daysOK := parseCronDays(fields[2], fields[3], fields[4])
	t.times = parseCronTimes(fields[1], fields[0], fields[5])
	if !daysOK || hasInvalidSunday || len(t.times) == 0 {
		return fmt.Errorf("cron: %q is invalid, or its meaning depends on Salt's version", v)
	}
	if triggersCroniterMarchBug(domField.expand(fields[2]), monthField.expand(fields[3])) {
		e.addDifference("a bug in Salt 3007's croniter can skip March 1 or 2; the job doesn't")
	}
	p.timings = []scheduleTiming{t}
	p.wildcards = fields[0][0] == '*' || fields[1][0] == '*' || fields[5][0] == '*'
	return nil
}

// triggersCroniterMarchBug reports whether a schedule with these days and months triggers a bug in croniter 2, Salt's
// cron library. For example, with the days 1 and 31, croniter treats February 31 as March 3, and so misses March 1.
func triggersCroniterMarchBug(days, months []int) bool {
	for _, februaryLength := range []int{28, 29} {
		next, endsFebruary := slices.BinarySearch(days, februaryLength)
		if !endsFebruary && next < len(days) && days[0] < days[next]-februaryLength {
			return slices.Contains(months, 2) && slices.Contains(months, 3)
		}
	}
	return false
}

// parseCronTimes returns the times of day that match the three cron fields, in seconds since midnight. It returns nil
// if a field is invalid.
func parseCronTimes(hourText, minuteText, secondText string) (times []int) {
	minutes := minuteField.expand(minuteText)
	seconds := secondField.expand(secondText)
	for _, h := range hourField.expand(hourText) {
		for _, m := range minutes {
			for _, s := range seconds {
				times = append(times, h*hour+m*minute+s)
			}
		}
	}
	return times
}

// parseCronDays converts the day-of-month, month and day-of-week fields of a Salt cron expression to a job's syntax. If
// the result restricts both day fields, a day only has to match one of them.
func parseCronDays(dom, month, dow string) (t scheduleTiming, ok bool) {
	t.month = monthField.format(monthField.expand(month), true)
	t.dom = convertDaysOfMonth(dom, strings.Contains(dow, "*"))
	switch {
	case dom == "*" && nthWeekday.MatchString(dow):
		t.dow = dow
	case dom == "*" && lastWeekday.MatchString(dow):
		t.dow = dow[1:] + "L"
	default:
		t.dow = dowField.formatDays(dowField.expand(dow), dow == "*" || strings.Contains(dom, "*"))
	}
	return t, t.dom != "" && t.month != "" && t.dow != "" && dayOfMonthOccurs(t)
}

func convertDaysOfMonth(text string, otherHasWildcard bool) string {
	if text == "l" {
		return "L"
	}
	if others, hasLast := strings.CutSuffix(text, ",l"); hasLast {
		if days := domField.format(domField.expand(others), false); days != "" {
			return days + ",L"
		}
	}
	return domField.formatDays(domField.expand(text), text == "*" || otherHasWildcard)
}

// formatDays formats a day-of-month or day-of-week field. A field with all values becomes "*" if mayBeWildcard is true.
// Any other field is written as values and ranges, never as a step such as */2.
//
// The form matters to croniter, Salt's cron library. A step always counts as a restriction. So does a full range such
// as 1-31, unless the other day field contains a "*".
func (f cronField) formatDays(values []int, mayBeWildcard bool) string {
	return f.format(values, mayBeWildcard && len(values) == f.size())
}

// dayOfMonthOccurs reports whether any of t's days of the month exists in any of t's months. It is false for February
// 30, for example. Salt's croniter library fails on such an expression, even if the day of the week would match.
func dayOfMonthOccurs(t scheduleTiming) bool {
	_, schedule, err := cronexpr.Parse("0 0 "+t.dom+" "+t.month+" *", cronexpr.Options{})
	return err == nil && !schedule.IsNeverDueAfter(time.Unix(0, 0))
}

func (f cronField) size() int { return f.high - f.low + 1 }

func (f cronField) isWeekday() bool { return len(f.names) == 7 }

// expand returns the sorted values of a field, or none if the text is invalid.
func (f cronField) expand(text string) (values []int) {
	for item := range strings.SplitSeq(text, ",") {
		from, to, step, ok := f.parseItem(item)
		if !ok || (item == "*" && text != "*") {
			return nil
		}
		for v := from; v <= to; v += step {
			values = append(values, f.low+(v-f.low)%f.size()) // weekday 7 is 0
		}
	}
	return sortedUnique(values)
}

func (f cronField) parseItem(item string) (from, to, step int, ok bool) {
	match := cronItem.FindStringSubmatch(item)
	if match == nil {
		return 0, 0, 0, false
	}
	step, _ = strconv.Atoi(match[3])
	step = max(step, 1)
	if match[1] == "" {
		return f.low, f.high, step, true
	}
	from, fromOK := f.parseValue(match[1])
	switch {
	case match[2] != "":
		to, ok = f.parseValue(match[2])
		if f.isWeekday() && match[2] == "sun" && from > 0 {
			to = 7
		}
		return from, to, step, fromOK && ok && from < to
	case match[3] != "":
		return from, f.high, step, fromOK && from < f.high && !f.isWeekday()
	}
	return from, from, 1, fromOK
}

func (f cronField) parseValue(text string) (int, bool) {
	if i := slices.Index(f.names, text); i >= 0 {
		return f.low + i, true
	}
	n, err := strconv.Atoi(text)
	return n, err == nil && n >= f.low && (n <= f.high || (f.isWeekday() && n == 7))
}

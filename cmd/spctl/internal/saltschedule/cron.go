package saltschedule

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/internal/model/cronexpr"
)

// Salt evaluates an entry's "cron" key with Python's croniter library. Croniter takes the usual five fields, and the
// seconds as an optional sixth field. For example, "30 2 * * mon 15" means 02:30:15 on Mondays.

var cronMacros = map[string]string{
	"@hourly": "0 * * * *", "@daily": "0 0 * * *", "@midnight": "0 0 * * *", "@weekly": "0 0 * * 0",
	"@monthly": "0 0 1 * *", "@yearly": "0 0 1 1 *", "@annually": "0 0 1 1 *",
}

var (
	// nthWeekday matches a cron field such as "mon#2", which means the second Monday of the month.
	nthWeekday = regexp.MustCompile(`^([0-6]|sun|mon|tue|wed|thu|fri|sat)#[1-5]$`)
	// lastWeekday matches a cron field such as "l5", which means the last Friday of the month.
	lastWeekday = regexp.MustCompile(`^l[0-6]$`)
)

// readCron parses the entry's "cron" key and stores the start times in p. It accepts only expressions that mean the
// same in Salt 3006, 3007 and 3008.
func (e *scheduleEntry) readCron(p *startPlan) error {
	v := e.fields["cron"]
	text, _ := v.(string)
	text = strings.ToLower(text)
	text = cmp.Or(cronMacros[text], text)

	fields := strings.Fields(text)
	if len(fields) != 5 && len(fields) != 6 {
		return fmt.Errorf("cron: %s doesn't have five or six fields", formatValue(v))
	}
	minutes, hours, dom, month, dow := fields[0], fields[1], fields[2], fields[3], fields[4]
	seconds := "0"
	hasInvalidSunday := false
	if len(fields) == 6 {
		seconds = fields[5]
		// With six fields, Salt 3007 doesn't accept 7 for Sunday. At the end of a range, "sun" means 7.
		hasInvalidSunday = strings.Contains(dow, "7") || strings.Contains(dow, "-sun")
	}

	t, daysOK := parseCronDays(dom, month, dow)
	t.times = parseCronTimes(hours, minutes, seconds)
	if !daysOK || hasInvalidSunday || len(t.times) == 0 {
		return fmt.Errorf("cron: %q is invalid, or its meaning depends on Salt's version", v)
	}
	if triggersCroniterMarchBug(domField.expand(dom), monthField.expand(month)) {
		e.addDifference("a bug in Salt 3007's croniter can skip March 1 or 2; the job doesn't")
	}

	p.timings = []daysAndStartTimes{t}
	// Wildcards affect how a job handles daylight saving time, so use them only if the entry does.
	p.useWildcards = minutes[0] == '*' || hours[0] == '*' || seconds[0] == '*'
	return nil
}

// triggersCroniterMarchBug reports whether the given days and months trigger a bug in croniter 2, Salt's cron library.
// The bug skips a scheduled day in early March. For example, if the days are 1 and 31, croniter treats February 31 as
// March 3, and so skips March 1.
func triggersCroniterMarchBug(days, months []int) bool {
	for _, februaryLength := range []int{28, 29} {
		// The bug needs a day beyond the end of February, and no start on February's last day.
		laterIndex, hasLastDay := slices.BinarySearch(days, februaryLength)
		if hasLastDay || laterIndex == len(days) {
			continue
		}
		// Croniter jumps to this day of March, and misses any start before it.
		dayInMarch := days[laterIndex] - februaryLength
		if days[0] < dayInMarch {
			return slices.Contains(months, int(time.February)) && slices.Contains(months, int(time.March))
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

// parseCronDays converts the day-of-month, month and day-of-week fields of a Salt cron expression to a job's syntax. ok
// is false if a field is invalid.
func parseCronDays(dom, month, dow string) (t daysAndStartTimes, ok bool) {
	// For an invalid field, expand returns nil, which is formatted as "".
	t.month = monthField.formatWithWildcards(monthField.expand(month))

	// If both day fields are restricted, a day has to match only one of them. So it matters which fields count as
	// unrestricted. For croniter, "*" always does, and a step such as */2 never does. A full range such as 1-31 does
	// only if the other day field contains a "*".
	domMayBeWildcard := dom == "*" || strings.Contains(dow, "*")
	dowMayBeWildcard := dow == "*" || strings.Contains(dom, "*")
	t.dom = convertDaysOfMonth(dom, domMayBeWildcard)
	switch {
	case dom == "*" && nthWeekday.MatchString(dow):
		t.dow = dow
	case dom == "*" && lastWeekday.MatchString(dow):
		t.dow = dow[1:] + "L" // l5 becomes 5L
	default:
		t.dow = dowField.formatDays(dowField.expand(dow), dowMayBeWildcard)
	}
	return t, t.dom != "" && t.month != "" && t.dow != "" && dayOfMonthOccurs(t)
}

// convertDaysOfMonth converts a cron day-of-month field to Saltpeter's syntax. It returns "" if the field is invalid.
// If mayBeWildcard is false, it never abbreviates the full set of days as "*".
func convertDaysOfMonth(text string, mayBeWildcard bool) string {
	// The letter L means the last day of the month.
	if text == "l" {
		return "L"
	}
	if others, hasLast := strings.CutSuffix(text, ",l"); hasLast {
		if days := domField.formatValues(domField.expand(others)); days != "" {
			return days + ",L"
		}
	}
	return domField.formatDays(domField.expand(text), mayBeWildcard)
}

// dayOfMonthOccurs reports whether the day-of-month and month fields of t match at least one real date. For example, it
// returns false for February 30. Salt fails on such a cron expression, even if the day-of-week field matches.
func dayOfMonthOccurs(t daysAndStartTimes) bool {
	_, schedule, err := cronexpr.Parse("0 0 "+t.dom+" "+t.month+" *", cronexpr.Options{})
	return err == nil && !schedule.IsNeverDueAfter(time.Unix(0, 0))
}

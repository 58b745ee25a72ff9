package cronexpr

import (
	"cmp"
	"fmt"
	"math/bits"
	"slices"
	"strconv"
	"strings"
	"time"
)

// This file describes schedules in words. It reads both the text of the fields and the compiled bit sets s.sec, s.min
// and s.hour, in which bit n is set if the value n matches.

// Description returns a short description of the schedule for use in a table, such as "every 10 s", "02:00 daily" or
// "Mon 04:30". A more complex schedule is shown as its shortest expression. A time zone other than UTC is appended, as
// in "02:00 daily (Europe/Bucharest)".
func (s *Schedule) Description() string { return s.description }

func (s *Schedule) describe() string {
	if s.fields == macros[Never] { // the fields that the expression "never" expands to
		return Never
	}
	return s.describeFields() + s.describeOptions()
}

func (s *Schedule) describeFields() string {
	return cmp.Or(s.describeInWordsIfSimple(), s.fields.shortestExpr())
}

func (s *Schedule) describeOptions() (description string) {
	if s.filter != nil { // Options.Every or Options.Except restricts the days
		description += s.filter.describe()
	}
	if s.loc != time.UTC {
		description += " (" + s.loc.String() + ")"
	}
	return description
}

// shortestExpr formats the fields as a cron expression. Where possible, it omits the year and second fields if they
// have their default values.
func (f Fields) shortestExpr() string {
	texts := f.texts() // second, minute, hour, day of month, month, day of week, year
	for i, text := range texts {
		texts[i] = trimSpace(text)
	}
	switch {
	case texts[posYear] != "*":
		return strings.Join(texts[:], " ")
	case texts[posSec] != "0":
		return strings.Join(texts[posSec:posYear], " ")
	}
	return strings.Join(texts[posMin:posYear], " ")
}

// describeInWordsIfSimple returns a description such as "Mon 04:30", or "" if the schedule is too complex for one.
func (s *Schedule) describeInWordsIfSimple() string {
	if trimSpace(s.fields.Year) != "*" || trimSpace(s.fields.Mon) != "*" {
		return ""
	}
	days, ok := s.describeDays()
	if !ok {
		return ""
	}
	isEveryDay := days == ""

	second, hasOneSecond := onlyValue(s.sec)
	minute, hasOneMinute := onlyValue(s.min)
	hour, hasOneHour := onlyValue(uint64(s.hour))
	if hasOneSecond && hasOneMinute && hasOneHour {
		timeOfDay := formatTimeOfDay(hour, minute, second)
		if isEveryDay {
			return timeOfDay + " daily"
		}
		return days + " " + timeOfDay
	}

	interval := s.describeInterval()
	if interval == "" || isEveryDay {
		return interval
	}
	return days + " " + interval
}

// onlyValue returns the value in a bit set. ok is false unless the set holds exactly one value.
func onlyValue(set uint64) (value int, ok bool) {
	return bits.TrailingZeros64(set), bits.OnesCount64(set) == 1
}

func formatTimeOfDay(h, m, sec int) string {
	if sec == 0 {
		return fmt.Sprintf("%02d:%02d", h, m)
	}
	return fmt.Sprintf("%02d:%02d:%02d", h, m, sec)
}

// describeInterval describes a schedule whose times are evenly spaced within a day. It returns "" for other schedules.
func (s *Schedule) describeInterval() string {
	secField := trimSpace(s.fields.Sec)
	minField := trimSpace(s.fields.Min)
	hourField := trimSpace(s.fields.Hour)

	// Several times a minute, as in "every 10 s".
	second, hasOneSecond := onlyValue(s.sec)
	if !hasOneSecond {
		if minField != "*" || hourField != "*" {
			return ""
		}
		return describeStep(secField, 60, "s", "every second")
	}

	// Several times an hour, as in "every 5 min".
	minute, hasOneMinute := onlyValue(s.min)
	if !hasOneMinute {
		if hourField != "*" {
			return ""
		}
		interval := describeStep(minField, 60, "min", "every minute")
		return joinIntervalAndOffset(interval, describeSecond(second, minField))
	}

	// At most once an hour, as in "every 2 h at :15".
	var offset string
	switch {
	case second != 0:
		offset = fmt.Sprintf(":%02d:%02d", minute, second)
	case minute != 0:
		offset = fmt.Sprintf(":%02d", minute)
	}
	return joinIntervalAndOffset(describeStep(hourField, 24, "h", "hourly"), offset)
}

// describeSecond describes the seconds field of a schedule, for example as "second 15". It uses the short form ":15" if
// the minutes field is "*". It returns "" for second 0.
func describeSecond(second int, minField string) string {
	switch {
	case second == 0:
		return ""
	case minField == "*":
		return fmt.Sprintf(":%02d", second)
	default:
		// "every 5 min at :15" would suggest minute 15.
		return fmt.Sprintf("second %d", second)
	}
}

// joinIntervalAndOffset joins an interval such as "hourly" and an offset such as ":10" into "hourly at :10". It returns
// interval unchanged if either argument is empty.
func joinIntervalAndOffset(interval, offset string) string {
	if interval == "" || offset == "" {
		return interval
	}
	return interval + " at " + offset
}

// describeStep puts a cron field of the form `*/n` into words, such as "every 5 min". For `*` and `*/1`, it returns the
// everyUnit argument, such as "every minute".
//
// It returns "" for any other form, or if n doesn't evenly divide valueCount. valueCount is the number of values that
// the field can have, such as 60 for minutes.
func describeStep(text string, valueCount int, unit, everyUnit string) string {
	if text == "*" || text == "*/1" {
		return everyUnit
	}
	step, ok := strings.CutPrefix(text, "*/")
	n, err := strconv.Atoi(step)
	if !ok || err != nil || n < 1 || valueCount%n != 0 {
		return ""
	}
	return fmt.Sprintf("every %d %s", n, unit)
}

// describeDays describes the days on which the schedule is due, or returns "" for every day. It returns false if there
// is no short description.
func (s *Schedule) describeDays() (string, bool) {
	dom := trimSpace(s.fields.Dom)
	dow := trimSpace(s.fields.Dow)
	allDom := dom == "*" || dom == "?"
	allDow := dow == "*" || dow == "?"
	switch {
	case allDom && allDow:
		return "", true
	case allDow && strings.EqualFold(dom, "L"):
		return "last day", true
	case allDow && strings.EqualFold(dom, "LW"):
		return "last working day", true
	case allDow:
		n, ok := parseDigits(dom)
		return "day " + strconv.Itoa(n), ok
	case allDom:
		items := strings.Split(strings.ToLower(dow), ",")
		// A special item, such as the last Friday of the month, has no short description.
		if !slices.ContainsFunc(items, isSpecialDayOfWeek) {
			return s.describeWeekdays(), true
		}
	}
	return "", false
}

// describeWeekdays lists the matching weekdays, starting with Monday. Three or more consecutive days are written as a
// range.
func (s *Schedule) describeWeekdays() string {
	// This is the bit set of matching days for a month of 28 days that begins on a Monday. In such a month, days 1 to 7
	// are Monday to Sunday.
	matchingDays := s.days[0][time.Monday]

	var parts []string
	consecutive := make([]string, 0, 7) // names of the matching days since the last day that didn't match
	for fromMonday := range 7 {
		dayOfMonth := fromMonday + 1
		if matchingDays&(1<<dayOfMonth) != 0 {
			consecutive = append(consecutive, weekdayName(fromMonday))
			continue
		}
		parts = appendWeekdays(parts, consecutive)
		consecutive = consecutive[:0]
	}
	parts = appendWeekdays(parts, consecutive)
	return strings.Join(parts, ",")
}

// appendWeekdays appends the names of consecutive weekdays to parts. Three or more become one range, such as "Mon-Fri".
func appendWeekdays(parts, names []string) []string {
	if len(names) < 3 {
		return append(parts, names...)
	}
	return append(parts, names[0]+"-"+names[len(names)-1])
}

func weekdayName(fromMonday int) string {
	return time.Weekday((fromMonday + 1) % 7).String()[:3]
}

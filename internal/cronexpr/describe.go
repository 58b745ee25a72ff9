package cronexpr

import (
	"cmp"
	"fmt"
	"math/bits"
	"strconv"
	"strings"
	"time"
)

// Description returns a short description of the schedule for use in a table, such as "every 10 s", "02:00 daily" or
// "Mon 04:30". A more complex schedule is shown as its shortest expression. A time zone other than UTC is appended, as
// in "02:00 daily (Europe/Bucharest)".
func (s *Schedule) Description() string { return s.description }

func (s *Schedule) describe() string {
	if s.fields == macros[Never] {
		return Never
	}
	description := s.describeInWordsIfSimple()
	description = cmp.Or(description, s.fields.shortestExpr())
	if s.filter != nil {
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
	texts := f.texts()
	for i, text := range texts {
		texts[i] = trimSpace(text)
	}
	switch {
	case texts[6] != "*":
		return strings.Join(texts[:], " ")
	case texts[0] != "0":
		return strings.Join(texts[:6], " ")
	}
	return strings.Join(texts[1:6], " ")
}

func (s *Schedule) describeInWordsIfSimple() string {
	if trimSpace(s.fields.Year) != "*" || trimSpace(s.fields.Mon) != "*" {
		return ""
	}
	days, ok := s.describeDays()
	if !ok {
		return ""
	}
	if bits.OnesCount64(s.sec) == 1 && bits.OnesCount64(s.min) == 1 && bits.OnesCount32(s.hour) == 1 {
		timeOfDay := formatTimeOfDay(bits.TrailingZeros32(s.hour), bits.TrailingZeros64(s.min),
			bits.TrailingZeros64(s.sec))
		if days == "" {
			return timeOfDay + " daily"
		}
		return days + " " + timeOfDay
	}
	every := s.describeInterval()
	if every == "" || days == "" {
		return every
	}
	return days + " " + every
}

func formatTimeOfDay(h, m, sec int) string {
	if sec == 0 {
		return fmt.Sprintf("%02d:%02d", h, m)
	}
	return fmt.Sprintf("%02d:%02d:%02d", h, m, sec)
}

// describeInterval describes a schedule whose times are evenly spaced within a day. It returns "" for other schedules.
func (s *Schedule) describeInterval() string {
	sec := trimSpace(s.fields.Sec)
	minute := trimSpace(s.fields.Min)
	hour := trimSpace(s.fields.Hour)
	switch {
	case bits.OnesCount64(s.sec) != 1:
		if minute != "*" || hour != "*" {
			return ""
		}
		return describeStep(sec, 60, "s", "every second")
	case bits.OnesCount64(s.min) != 1:
		if hour != "*" {
			return ""
		}
		return joinIntervalAndOffset(describeStep(minute, 60, "min", "every minute"), s.describeSecondsField(minute))
	}
	offset := fmt.Sprintf(":%02d", bits.TrailingZeros64(s.min))
	switch {
	case s.sec != 1:
		offset += fmt.Sprintf(":%02d", bits.TrailingZeros64(s.sec))
	case s.min == 1:
		offset = ""
	}
	return joinIntervalAndOffset(describeStep(hour, 24, "h", "hourly"), offset)
}

// describeSecondsField describes the schedule's seconds field, which must hold a single value. minute is the text of
// the minutes field. The result is:
//   - "" for second 0.
//   - A form such as ":15" if minute is "*".
//   - A form such as "second 15" otherwise, because "every 5 min at :15" would suggest minute 15.
func (s *Schedule) describeSecondsField(minute string) string {
	second := bits.TrailingZeros64(s.sec)
	switch {
	case second == 0:
		return ""
	case minute == "*":
		return fmt.Sprintf(":%02d", second)
	default:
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

// describeStep describes a cron field of the form `*` or `*/n`. For example, `*/5` becomes "every 5 min". everyUnit is
// the text for a step of 1, such as "every minute". valueCount is the number of values in the field, such as 60.
//
// It returns "" for other forms, and for uneven steps. For example, `*/7` minutes is uneven because 7 does not divide
// 60.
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
	case allDom && !isSpecialDayOfWeek(strings.ToLower(dow)):
		return s.describeWeekdays(), true
	}
	return "", false
}

// describeWeekdays lists the matching weekdays, starting with Monday. Three or more consecutive days are written as a
// range.
func (s *Schedule) describeWeekdays() string {
	week := s.days[0][1] >> 1 & 0x7f // the first week of a month that begins on a Monday
	var parts []string
	for day := 0; day < 7; day++ {
		consecutive := bits.TrailingZeros32(^(week >> day))
		switch {
		case consecutive >= 7:
			return "Mon-Sun"
		case consecutive >= 3:
			parts = append(parts, weekdayName(day)+"-"+weekdayName(day+consecutive-1))
			day += consecutive
		case consecutive > 0:
			parts = append(parts, weekdayName(day))
		}
	}
	return strings.Join(parts, ",")
}

func weekdayName(fromMonday int) string {
	return time.Weekday((fromMonday + 1) % 7).String()[:3]
}

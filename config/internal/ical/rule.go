package ical

import (
	"time"

	"github.com/teambition/rrule-go"
)

// A recurrence rule, such as FREQ=YEARLY;BYMONTH=5;BYDAY=-1MO, divides time into periods: years, months, weeks or days.
// Its filters then select days within each period. This file finds those days by testing them one by one. All days are
// numbers, counted from 1970-01-01.
//
// The rrule library only parses the rules. Its own iterator panics on some of them, and can't be stopped mid-search.

// recurrenceRule describes the days on which an event repeats, such as "the last Monday in May, every year". It is the
// parsed form of an RRULE or EXRULE property.
type recurrenceRule struct {
	freq        rrule.Frequency // the length of a period: a year, month, week or day
	interval    int64           // 1 selects every period, 2 every other period, and so on
	count       int             // the maximum number of occurrences, or 0 for no limit
	first, last int64           // the range of days in which the rule applies
	weekStart   int64           // the weekday on which weeks start; 0 is Monday
	shift       int64           // days to add to each match, to convert a UTC date to the event's local date

	// These filters select days within a period. A nil filter allows every day. A negative position counts from the
	// end: in monthDays, -1 is the last day of the month.
	months     intSet // BYMONTH
	monthDays  intSet // BYMONTHDAY
	yearDays   intSet // BYYEARDAY
	weeks      intSet // BYWEEKNO
	easterDays intSet // BYEASTER, a nonstandard filter: days after Easter Sunday, or before it if negative
	positions  intSet // BYSETPOS: positions among the period's days that pass all other filters

	// weekdays is the BYDAY filter, indexed from Monday. Each set holds the allowed positions of that weekday in the
	// month or year, such as 2 for the second Monday. If hasWeekdays is set, a nil set excludes the weekday.
	weekdays    [7]intSet
	hasWeekdays bool

	monthAssumed bool // a yearly rule has BYMONTHDAY but no BYMONTH, so it uses the month of its first day
	hasBadLimit  bool // COUNT, INTERVAL or UNTIL is empty or not positive, and is ignored
}

// everyPosition is a special position in recurrenceRule.weekdays. For Monday, 2 means "the second Monday", and
// everyPosition means "every Monday".
const everyPosition = 0

// stepsPerRule is the fixed cost of parsing one recurrence rule. It counts toward the work limit, maxSteps.
const stepsPerRule = 200

// forEachMatchingDay calls visit for each day that matches the rule, in order, and returns the number of matches. It
// fails if the search exceeds the reader's work limit.
func (r *recurrenceRule) forEachMatchingDay(reader *Reader, visit func(day int64)) (found int, _ error) {
	if err := reader.chargeWorkBudget(stepsPerRule); err != nil {
		return 0, err
	}

	// Cap the interval to avoid an overflow. With an interval this long, only the first period matters anyway.
	interval := min(r.interval, 10_000_000)
	var days []int64 // reused for each period
	for period := int64(0); ; period += interval {
		periodStart, periodEnd := r.periodBounds(period)
		if periodStart > r.last {
			return found, nil
		}

		var steps int64
		days, steps = r.appendMatchingDays(days[:0], periodStart, periodEnd)
		if err := reader.chargeWorkBudget(steps); err != nil {
			return found, err
		}

		for i, day := range days {
			inRange := r.first <= day && day <= r.last
			if !inRange || !r.positions.allowsPosition(i+1, len(days)) {
				continue
			}
			visit(day + r.shift)
			found++
			if r.count != 0 && found == r.count {
				return found, nil
			}
		}
	}
}

// periodBounds returns the first and last day of the rule's nth period. A period is a year, month, week or day,
// depending on the rule's frequency. Period 0 contains the rule's first day.
func (r *recurrenceRule) periodBounds(n int64) (periodStart, periodEnd int64) {
	switch r.freq {
	case rrule.YEARLY:
		year := dayNumberToTime(r.first).Year() + int(n)
		return firstOfMonth(year, time.January), firstOfMonth(year+1, time.January) - 1
	case rrule.MONTHLY:
		year, month, _ := dayNumberToTime(r.first).Date()
		month += time.Month(n)
		return firstOfMonth(year, month), firstOfMonth(year, month+1) - 1
	case rrule.WEEKLY:
		periodStart = r.startOfWeek(r.first) + 7*n
		return periodStart, periodStart + 6
	default: // daily
		return r.first + n, r.first + n
	}
}

// appendMatchingDays checks the days from periodStart through periodEnd, and appends those that match the rule. It also
// returns how many days it examined, so that the caller can limit the total work.
func (r *recurrenceRule) appendMatchingDays(days []int64, periodStart, periodEnd int64) (_ []int64, steps int64) {
	day := periodStart
	for day <= periodEnd {
		steps++
		if nextMonthStart, excluded := r.excludesMonthOf(day); excluded {
			day = nextMonthStart
			continue
		}
		if r.matches(day) {
			days = append(days, day)
		}
		day++
	}
	return days, steps
}

// excludesMonthOf reports whether the BYMONTH filter excludes the month that contains day. If so, it also returns the
// first day of the next month.
func (r *recurrenceRule) excludesMonthOf(day int64) (nextMonthStart int64, excluded bool) {
	if r.months == nil {
		return 0, false
	}
	year, month, _ := dayNumberToTime(day).Date()
	if r.months.isNilOrContains(int(month)) {
		return 0, false
	}
	return firstOfMonth(year, month+1), true
}

// matches reports whether day passes the rule's filters, such as the month and the weekday. It doesn't check
// r.positions, because that filter depends on which other days match.
func (r *recurrenceRule) matches(day int64) bool {
	weekdayPositions := r.weekdays[weekdayOf(day)]
	if r.hasWeekdays && weekdayPositions == nil {
		return false
	}

	year, month, monthDay := dayNumberToTime(day).Date()
	monthStart := day - int64(monthDay-1)
	monthLength := int(firstOfMonth(year, month+1) - monthStart)
	if !r.months.isNilOrContains(int(month)) || !r.monthDays.allowsPosition(monthDay, monthLength) {
		return false
	}

	// Check a numbered weekday, such as the second Monday.
	yearDay, yearLength := positionInYear(day)
	if !weekdayPositions.isNilOrContains(everyPosition) {
		dayInPeriod, periodLength := yearDay, yearLength
		if r.countsWeekdaysWithinMonth() {
			dayInPeriod, periodLength = monthDay, monthLength
		}
		position, total := nthWeekdayInPeriod(dayInPeriod, periodLength) // 2 and 4 for the second of four Mondays
		if !weekdayPositions.allowsPosition(position, total) {
			return false
		}
	}

	if r.weeks != nil {
		// A week belongs to the year of its fourth day, usually Thursday. Week 10 has the year's 10th Thursday.
		fourthDay := r.startOfWeek(day) + 3
		week, weeksInYear := nthWeekdayInPeriod(positionInYear(fourthDay))
		if !r.weeks.allowsPosition(week, weeksInYear) {
			return false
		}
	}

	if r.easterDays != nil {
		daysAfterEaster := int(day - easterSunday(year))
		if !r.easterDays.isNilOrContains(daysAfterEaster) {
			return false
		}
	}
	return r.yearDays.allowsPosition(yearDay, yearLength)
}

// countsWeekdaysWithinMonth reports whether a numbered weekday, such as 2MO for the second Monday, is counted within
// the month instead of the year.
func (r *recurrenceRule) countsWeekdaysWithinMonth() bool {
	return r.freq == rrule.MONTHLY || r.months != nil
}

// startOfWeek returns the first day of the week that contains day.
func (r *recurrenceRule) startOfWeek(day int64) int64 {
	daysIntoWeek := (weekdayOf(day) - r.weekStart + 7) % 7
	return day - daysIntoWeek
}

// intSet is a set of integers from -maxSetValue to maxSetValue. The element at n+maxSetValue is true if n is a member.
type intSet []bool

// maxSetValue is the largest number that an intSet can hold. It is the number of days in a leap year.
const maxSetValue = 366

// newIntSet returns a set of the given integers, or nil if there are none. It ignores integers beyond ±maxSetValue.
func newIntSet(members ...int) intSet {
	if len(members) == 0 {
		return nil
	}
	s := make(intSet, 2*maxSetValue+1)
	for _, n := range members {
		if -maxSetValue <= n && n <= maxSetValue {
			s[n+maxSetValue] = true
		}
	}
	return s
}

// isNilOrContains reports whether s is nil or contains n.
func (s intSet) isNilOrContains(n int) bool { return s == nil || s[n+maxSetValue] }

// allowsPosition reports whether the set selects item n in a list of total items. Positive members count from the start
// of the list (1 is the first item), and negative ones from its end (-1 is the last). A nil set selects every item.
func (s intSet) allowsPosition(n, total int) bool {
	fromEnd := n - total - 1
	return s.isNilOrContains(n) || s.isNilOrContains(fromEnd)
}

package ical

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
	"time"

	"github.com/teambition/rrule-go"
)

// recurrenceRule is an iCalendar RRULE or EXRULE, evaluated in whole days. Each intSet field filters the days, and
// allows all of them if it is nil. Negative values in a filter count back from the end of the month, year or other
// period.
type recurrenceRule struct {
	freq         rrule.Frequency
	interval     int64
	count        int // 0 means no limit
	first, last  int64
	weekStart    int64 // 0 is Monday
	months       intSet
	monthDays    intSet
	yearDays     intSet
	weeks        intSet
	easterDays   intSet    // days from Easter Sunday; an extension of the standard
	weekdays     [7]intSet // for each weekday, its allowed positions in the month or year; 0 means all
	hasWeekdays  bool
	positions    intSet // BYSETPOS
	shift        int64  // days to add to each match
	monthAssumed bool   // a yearly rule has BYMONTHDAY but no BYMONTH
	hasBadLimit  bool   // COUNT, INTERVAL or UNTIL is empty or not positive, and is ignored
}

// intSet is a set of integers from -maxSetValue to maxSetValue.
type intSet []bool

const maxSetValue = 366

// newIntSet returns a set of the members that are within range. It returns nil if members is empty.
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

// allowsPosition reports whether the set allows the nth of total items. The set may list that position as n, or as a
// negative number that counts from the end (-1 is the last item).
func (s intSet) allowsPosition(n, total int) bool {
	return s.isNilOrContains(n) || s.isNilOrContains(n-total-1)
}

var badLimitPattern = regexp.MustCompile(`^(COUNT=(0*|-\d+)|INTERVAL=0*|UNTIL=)$`)

// parseRecurrenceRule parses an RRULE or EXRULE value of an event with the given timing.
func parseRecurrenceRule(text string, t eventTiming) (*recurrenceRule, error) {
	r := &recurrenceRule{first: t.day, last: maxDay}
	var parts []string
	for part := range strings.SplitSeq(strings.ToUpper(removeSpaces(unescaper.Replace(text))), ";") {
		key, value, _ := strings.Cut(part, "=")
		r.hasBadLimit = r.hasBadLimit || badLimitPattern.MatchString(part)
		if key == "UNTIL" && value != "" {
			until, err := parseDateTime(property{value: value})
			if err != nil {
				return nil, fmt.Errorf("UNTIL: %w", err)
			}
			r.last = min(t.lastStartDay(until), maxDay)
			continue
		}
		isTimeOfDay := key == "BYHOUR" || key == "BYMINUTE" || key == "BYSECOND" // these don't select days
		hasNoEffect := value == "" || strings.HasPrefix(key, "X-") || part == "RSCALE=GREGORIAN" || part == "SKIP=OMIT"
		if !isTimeOfDay && !hasNoEffect {
			parts = append(parts, part)
		}
	}
	opts, err := rrule.StrToROption(strings.Join(parts, ";"))
	if err == nil {
		opts.Dtstart = dayNumberToTime(t.day)
		_, err = rrule.NewRRule(*opts) // validates the ranges of the numbers
	}
	if err != nil {
		return nil, fmt.Errorf("%.100s", err.Error()) // truncated, because the error may quote a long value
	}
	if opts.Freq > rrule.DAILY {
		return nil, errors.New("repeats by hours, minutes or seconds, but only whole days are supported")
	}
	if err := r.setFilters(opts); err != nil {
		return nil, err
	}
	// The rule of an event in UTC may refer either to UTC days or to local days. Use the interpretation that matches
	// the event's start.
	if writtenDay := dayOfWallTime(t.start.wall); writtenDay != t.day && !r.matches(t.day) && r.matches(writtenDay) {
		r.shift = t.day - writtenDay
		r.first, r.last = writtenDay, r.last-r.shift
	}
	return r, nil
}

// setFilters copies the day filters, such as BYMONTH and BYDAY, from opts into r. It derives omitted filters from the
// rule's first day.
func (r *recurrenceRule) setFilters(opts *rrule.ROption) error {
	r.freq = opts.Freq
	r.interval = int64(max(opts.Interval, 1))
	r.count = opts.Count
	r.weekStart = int64(opts.Wkst.Day())
	r.months = newIntSet(opts.Bymonth...)
	r.monthDays = newIntSet(opts.Bymonthday...)
	r.yearDays = newIntSet(opts.Byyearday...)
	r.weeks = newIntSet(opts.Byweekno...)
	r.easterDays = newIntSet(opts.Byeaster...)
	r.positions = newIntSet(opts.Bysetpos...)
	var positions [7][]int
	for _, day := range opts.Byweekday {
		n := day.N()
		if r.freq > rrule.MONTHLY {
			n = 0
		}
		if r.countsWeekdaysWithinMonth() && (n > 5 || n < -5) {
			return fmt.Errorf("BYDAY=%s: a month has at most five of each weekday", day)
		}
		positions[day.Day()] = append(positions[day.Day()], n)
	}
	start := dayNumberToTime(r.first)
	if len(opts.Byyearday)+len(opts.Byweekno)+len(opts.Byeaster)+len(opts.Byweekday) == 0 {
		if r.freq == rrule.YEARLY && r.months == nil {
			r.months = newIntSet(int(start.Month()))
			r.monthAssumed = r.monthDays != nil
		}
		if r.freq <= rrule.MONTHLY && r.monthDays == nil {
			r.monthDays = newIntSet(start.Day())
		}
		if r.freq == rrule.WEEKLY && r.monthDays == nil {
			positions[weekdayOf(r.first)] = []int{0}
		}
	}
	for day, list := range positions {
		r.weekdays[day] = newIntSet(list...)
		r.hasWeekdays = r.hasWeekdays || len(list) > 0
	}
	return nil
}

// countsWeekdaysWithinMonth reports whether a numbered weekday, such as 2MO for the second Monday, is counted within
// the month instead of the year.
func (r *recurrenceRule) countsWeekdaysWithinMonth() bool {
	return r.freq == rrule.MONTHLY || r.months != nil
}

// stepsPerRule is the number of steps charged to the budget for parsing a rule.
const stepsPerRule = 200

// forEachMatchingDay calls visit for each day that matches the rule, in order, and returns the number of matches. It
// avoids the rrule library's iterator, which panics on some rules and can't be interrupted during a search.
func (r *recurrenceRule) forEachMatchingDay(budget *Reader, visit func(day int64)) (int, error) {
	if err := budget.chargeWorkBudget(stepsPerRule); err != nil {
		return 0, err
	}
	found := 0
	var days []int64
	// The cap avoids an overflow. Any longer interval selects the same days.
	interval := min(r.interval, 10_000_000)
	for n := int64(0); ; n += interval {
		from, to := r.periodBounds(n)
		if from > r.last {
			return found, nil
		}
		var steps int64
		days, steps = r.appendMatchingDays(days[:0], from, to)
		if err := budget.chargeWorkBudget(steps); err != nil {
			return found, err
		}
		for i, day := range days {
			if day < r.first || day > r.last || !r.positions.allowsPosition(i+1, len(days)) {
				continue
			}
			visit(day + r.shift)
			found++
			if found == r.count {
				return found, nil
			}
		}
	}
}

// periodBounds returns the first and last day of the rule's nth period. A period is a year, month, week or day,
// depending on the rule's frequency. Period 0 contains the rule's first day.
func (r *recurrenceRule) periodBounds(n int64) (from, to int64) {
	switch r.freq {
	case rrule.YEARLY:
		year := dayNumberToTime(r.first).Year() + int(n)
		return firstOfMonth(year, 1), firstOfMonth(year+1, 1) - 1
	case rrule.MONTHLY:
		year, month, _ := dayNumberToTime(r.first).Date()
		month += time.Month(n)
		return firstOfMonth(year, month), firstOfMonth(year, month+1) - 1
	case rrule.WEEKLY:
		from = r.startOfWeek(r.first) + 7*n
		return from, from + 6
	default:
		return r.first + n, r.first + n
	}
}

// appendMatchingDays appends to days each day from firstDay to lastDay that matches the rule. It also returns the
// number of steps this took, which the caller counts against its work limit.
func (r *recurrenceRule) appendMatchingDays(days []int64, firstDay, lastDay int64) (_ []int64, steps int64) {
	for day := firstDay; day <= lastDay; day++ {
		steps++
		if r.months != nil {
			if year, month, _ := dayNumberToTime(day).Date(); !r.months.isNilOrContains(int(month)) {
				day = firstOfMonth(year, month+1) - 1
				continue
			}
		}
		if r.matches(day) {
			days = append(days, day)
		}
	}
	return days, steps
}

// matches reports whether day passes all filters except BYSETPOS.
func (r *recurrenceRule) matches(day int64) bool {
	positions := r.weekdays[weekdayOf(day)]
	if r.hasWeekdays && positions == nil {
		return false
	}
	year, month, monthDay := dayNumberToTime(day).Date()
	monthLength := int(firstOfMonth(year, month+1)-day) + monthDay - 1
	if !r.months.isNilOrContains(int(month)) || !r.monthDays.allowsPosition(monthDay, monthLength) {
		return false
	}
	yearDay, yearLength := positionInYear(day)
	if !positions.isNilOrContains(0) {
		n, length := yearDay, yearLength
		if r.countsWeekdaysWithinMonth() {
			n, length = monthDay, monthLength
		}
		if !positions.allowsPosition(nthWeekdayInPeriod(n, length)) {
			return false
		}
	}
	// A week belongs to the year that contains its fourth day.
	if r.weeks != nil && !r.weeks.allowsPosition(nthWeekdayInPeriod(positionInYear(r.startOfWeek(day)+3))) {
		return false
	}
	if r.easterDays != nil && !r.easterDays.isNilOrContains(int(day-easterSunday(year))) {
		return false
	}
	return r.yearDays.allowsPosition(yearDay, yearLength)
}

func (r *recurrenceRule) startOfWeek(day int64) int64 { return day - (weekdayOf(day)-r.weekStart+7)%7 }

// nthWeekdayInPeriod returns which occurrence of its weekday a day is, within a month or year. For example, it returns
// (2, 4) for the second of four Mondays. dayInPeriod counts from 1.
func nthWeekdayInPeriod(dayInPeriod, periodLength int) (position, total int) {
	position = (dayInPeriod + 6) / 7
	return position, position + (periodLength-dayInPeriod)/7
}

func positionInYear(day int64) (yearDay, yearLength int) {
	year := dayNumberToTime(day).Year()
	first := firstOfMonth(year, 1)
	return int(day-first) + 1, int(firstOfMonth(year+1, 1) - first)
}

// easterSunday returns the date of Easter Sunday in the given Gregorian year, as days since 1970-01-01.
func easterSunday(year int) int64 {
	golden, century := year%19, year/100
	moon := (19*golden + 15 + century - century/4 - (8*century+13)/25) % 30 // days after March 21
	if moon == 29 || (moon == 28 && golden > 10) {
		moon--
	}
	next := firstOfMonth(year, time.March) + 21 + int64(moon)
	return next + 6 - weekdayOf(next)
}

func dayNumberToTime(day int64) time.Time { return time.Unix(day*secondsPerDay, 0).UTC() }

func firstOfMonth(year int, month time.Month) int64 {
	return time.Date(year, month, 1, 0, 0, 0, 0, time.UTC).Unix() / secondsPerDay
}

// weekdayOf returns the weekday of a day number, from 0 for Monday to 6 for Sunday.
func weekdayOf(day int64) int64 { return (day%7 + 10) % 7 }

package cronexpr

import (
	"fmt"
	"slices"
	"strings"
)

// annualDay is a day that recurs every year, such as `25 dec`, `4th thu nov` or `last mon may`.
type annualDay struct {
	month int // 1 to 12
	day   int // the day of the month, or the weekday (0 is Sunday) if nth is set
	// nth selects an occurrence of the weekday in the month: 1 to 4, or lastOccurrence. It is 0 for a date such as
	// `25 dec`.
	nth int
}

// lastOccurrence is the value of annualDay.nth that selects the last occurrence of a weekday in a month.
const lastOccurrence = 5

// weekdayOrdinals names the occurrences of a weekday in a month. There is no "5th", because a fifth occurrence is
// always the last one.
var weekdayOrdinals = []string{"1st", "2nd", "3rd", "4th", "last"}

// parseAnnualDay parses forms such as `25 dec`, `dec 25`, `4th thu nov` and `last mon may`. Names may also be written
// in full.
func parseAnnualDay(text string) (a annualDay, ok bool) {
	// The month may be in any position. Take it out first.
	tokens := strings.Fields(strings.ToLower(text))
	isMonth := func(token string) bool { return indexOfMonthOrWeekday(monthNames, token) >= 0 }
	monthPos := slices.IndexFunc(tokens, isMonth)
	if monthPos < 0 {
		return a, false
	}
	a.month = indexOfMonthOrWeekday(monthNames, tokens[monthPos]) + 1
	tokens = slices.Delete(tokens, monthPos, monthPos+1)

	switch len(tokens) {
	case 1: // such as "25"
		const leapYear = 2024 // allows February 29
		a.day, ok = parseDigits(tokens[0])
		return a, ok && a.day >= 1 && a.day <= monthLen(leapYear, a.month)
	case 2: // such as "4th thu"
		a.nth = slices.Index(weekdayOrdinals, tokens[0]) + 1 // 0 if the ordinal is unknown
		a.day = indexOfMonthOrWeekday(dayNames, tokens[1])
		return a, a.nth > 0 && a.day >= 0
	}
	return a, false
}

// indexOfMonthOrWeekday returns the index of token in a list of month or weekday names, or -1 if there is no match.
// token may be the full name or its first three letters.
func indexOfMonthOrWeekday(names []string, token string) int {
	if len(token) < 3 {
		return -1
	}
	i := slices.Index(names, token[:3])
	if i < 0 {
		return -1
	}
	if len(token) == 3 || token == fullMonthOrWeekdayName(names, i) {
		return i
	}
	return -1
}

// isNthWeekday reports whether the day is given as a weekday, as in `4th thu nov`, and not as a date.
func (a annualDay) isNthWeekday() bool { return a.nth > 0 }

// epochDayInYear returns the date on which the annual day falls in the given year, as days since 1970-01-01. Outside
// leap years, February 29 becomes March 1.
func (a annualDay) epochDayInYear(year int) int64 {
	monthStart := epochDayOfMonthStart(year, a.month)
	if !a.isNthWeekday() {
		return monthStart + int64(a.day) - 1
	}

	// The year may be 1969, so monthStart may be negative. Adding whole weeks makes it positive and keeps its weekday.
	month := monthLayout{length: monthLen(year, a.month), firstWeekday: weekday(monthStart%7 + 7)}
	if a.nth == lastOccurrence {
		return monthStart + int64(month.lastDateOfWeekday(a.day)) - 1
	}
	return monthStart + int64(month.nthDateOfWeekday(a.day, a.nth)) - 1
}

func (a annualDay) String() string {
	if a.month == 0 {
		return "" // the zero value
	}
	month := monthNames[a.month-1]
	if a.isNthWeekday() {
		return fmt.Sprintf("%s %s %s", weekdayOrdinals[a.nth-1], dayNames[a.day], month)
	}
	return fmt.Sprintf("%d %s", a.day, month)
}

package cronexpr

import "fmt"

// weekdayCycleYears is the number of years after which dates fall on the same weekdays again. It holds between 1901 and
// 2099.
const weekdayCycleYears = 28

// newYearlySpan returns a span of days that recurs every year. If lastDay always comes before firstDay, as in
// "24 dec..2 jan", the span ends in the next year.
func newYearlySpan(firstDay, lastDay annualDay) dateSpan {
	it := dateSpan{yearly: true, first: firstDay, last: lastDay, wraps: lastDay.month < firstDay.month}
	if firstDay.month != lastDay.month || firstDay == lastDay {
		return it
	}
	// The order of the two days can vary by year. In "4th thu nov..4th fri nov", the Friday comes first if November
	// starts on a Friday. That span must not wrap, or it would last a whole year.
	for year := minYear; year < minYear+weekdayCycleYears; year++ {
		if firstDay.epochDayInYear(year) <= lastDay.epochDayInYear(year) {
			return it
		}
	}
	it.wraps = true
	return it
}

// spanInYear returns the first and last day of a yearly span, as days since 1970-01-01. year is the year in which the
// span begins. A result with to < from means that the span is empty in that year.
//
// A span between two weekdays, such as "4th thu nov..4th fri nov", is never empty. Its end moves forward by whole weeks
// if necessary.
func (it dateSpan) spanInYear(year int) (from, to int64) {
	from = it.first.epochDayInYear(year)
	if it.wraps {
		year++
	}
	// In a common year, a span that ends on February 29 ends on the 28th.
	endOfMonth := epochDayOfMonthStart(year, it.last.month) + int64(monthLen(year, it.last.month)) - 1
	to = min(it.last.epochDayInYear(year), endOfMonth)
	if it.first.nth > 0 && it.last.nth > 0 {
		for to < from {
			to += 7
		}
	}
	return from, to
}

// epochDayInYear returns the date on which the annual day falls in the given year, as days since 1970-01-01. Outside
// leap years, February 29 becomes March 1.
func (y annualDay) epochDayInYear(year int) int64 {
	monthStart := epochDayOfMonthStart(year, y.month)
	day := y.day
	if y.nth > 0 {
		day = firstDateOfWeekdayInMonth(y.day, (int(monthStart%7)+11)%7)
		if y.nth == 5 {
			day += (monthLen(year, y.month) - day) / 7 * 7
		} else {
			day += 7 * (y.nth - 1)
		}
	}
	return monthStart + int64(day) - 1
}

// DateRangeWarning returns a warning if text is a valid date range that probably does not mean what its author
// intended. Otherwise it returns "". If the problem occurs only in some years, the warning names the first such year,
// searching from fromYear.
func DateRangeWarning(text string, fromYear int) string {
	it, err := parseDateSpan(text)
	if err != nil || !it.yearly || it.first == it.last || it.first.month != it.last.month {
		return ""
	}
	if it.wraps {
		return fmt.Sprintf("%q ends in the following year, so it excludes more than eleven months", truncateText(text))
	}
	for year := fromYear; year < fromYear+weekdayCycleYears; year++ {
		if from, to := it.spanInYear(year); to < from {
			return fmt.Sprintf("%q ends before it begins in %d, and excludes no day in such years",
				truncateText(text), year)
		}
	}
	return ""
}

package cronexpr

import "fmt"

// weekdayCycle is the number of years after which dates fall on the same weekdays again, between 1901 and 2099.
const weekdayCycle = 28

// newYearlySpan returns the span from first to last in every year. It continues into the next year only if last
// precedes first in all years. Otherwise "4th thu nov..4th fri nov" would last a year when November starts on a Friday.
func newYearlySpan(first, last annualDay) dateItem {
	it := dateItem{yearly: true, first: first, last: last, wraps: last.month < first.month}
	if first.month != last.month || first == last {
		return it
	}
	for year := minYear; year < minYear+weekdayCycle; year++ {
		if first.dayIn(year) <= last.dayIn(year) {
			return it
		}
	}
	it.wraps = true
	return it
}

// spanIn returns the first and last day of the span that begins in year. The span is empty if to is less than from.
func (it dateItem) spanIn(year int) (from, to int64) {
	from = it.first.dayIn(year)
	if it.wraps {
		year++
	}
	// In a common year, a span that ends on February 29 ends on the 28th.
	endOfMonth := monthStartDay(year, it.last.month) + int64(monthLen(year, it.last.month)) - 1
	to = min(it.last.dayIn(year), endOfMonth)
	if it.first.nth > 0 && it.last.nth > 0 {
		for to < from {
			to += 7
		}
	}
	return from, to
}

// dayIn returns y's day in year, as days since 1970-01-01. In a common year, February 29 becomes March 1.
func (y annualDay) dayIn(year int) int64 {
	monthStart := monthStartDay(year, y.month)
	day := y.day
	if y.nth > 0 {
		day = firstDayOnWeekday(y.day, (int(monthStart%7)+11)%7)
		if y.nth == 5 {
			day += (monthLen(year, y.month) - day) / 7 * 7
		} else {
			day += 7 * (y.nth - 1)
		}
	}
	return monthStart + int64(day) - 1
}

// DateWarning returns a warning if text is a valid item of a list of days but probably does not mean what its author
// intended. Otherwise it returns "". If the problem depends on the year, the warning names the first affected year,
// starting at fromYear.
func DateWarning(text string, fromYear int) string {
	it, err := parseDateItem(text)
	if err != nil || !it.yearly || it.first == it.last || it.first.month != it.last.month {
		return ""
	}
	if it.wraps {
		return fmt.Sprintf("%q ends in the following year, so it excludes more than eleven months", truncateText(text))
	}
	for year := fromYear; year < fromYear+weekdayCycle; year++ {
		if from, to := it.spanIn(year); to < from {
			return fmt.Sprintf("%q ends before it begins in %d, and excludes no day in such years",
				truncateText(text), year)
		}
	}
	return ""
}

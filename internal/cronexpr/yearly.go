package cronexpr

import "fmt"

// weekdayCycle is the number of years after which dates fall on the same weekdays again, between 1901 and 2099.
const weekdayCycle = 28

// newYearlySpan returns the span from first to last in every year. It continues into the next year only if last
// precedes first in all years. Otherwise "4th thu nov..4th fri nov" would last a year when November starts on a Friday.
func newYearlySpan(first, last yearDay) dateItem {
	it := dateItem{yearly: true, first: first, last: last, wraps: last.month < first.month}
	if first.month != last.month || first == last {
		return it
	}
	for year := minYear; year < minYear+weekdayCycle; year++ {
		if first.in(year) <= last.in(year) {
			return it
		}
	}
	it.wraps = true
	return it
}

// in returns the first and last day of the span that begins in year. The span is empty if to is less than from.
func (it dateItem) in(year int) (from, to int64) {
	from = it.first.in(year)
	if it.wraps {
		year++
	}
	// In a common year, a span that ends on 29 February ends on the 28th.
	endOfMonth := daysBefore(year, it.last.month) + int64(monthLen(year, it.last.month)) - 1
	to = min(it.last.in(year), endOfMonth)
	if it.first.nth > 0 && it.last.nth > 0 {
		for to < from {
			to += 7
		}
	}
	return from, to
}

// in returns y's day in year, as days since 1970-01-01. In a common year, 29 February becomes 1 March.
func (y yearDay) in(year int) int64 {
	first := daysBefore(year, y.month)
	day := y.day
	if y.nth > 0 {
		day = firstOn(y.day, (int(first%7)+11)%7)
		if y.nth == 5 {
			day += (monthLen(year, y.month) - day) / 7 * 7
		} else {
			day += 7 * (y.nth - 1)
		}
	}
	return first + int64(day) - 1
}

// DateWarning explains why a valid item of a list of days probably doesn't mean what its author intended, or returns
// "". If that depends on the year, it names the first such year from fromYear on.
func DateWarning(text string, fromYear int) string {
	it, err := parseDate(text)
	if err != nil || !it.yearly || it.first == it.last || it.first.month != it.last.month {
		return ""
	}
	if it.wraps {
		return fmt.Sprintf("%q ends in the following year, so it excludes more than eleven months", shown(text))
	}
	for year := fromYear; year < fromYear+weekdayCycle; year++ {
		if from, to := it.in(year); to < from {
			return fmt.Sprintf("%q ends before it begins in %d, and excludes no day in such years", shown(text), year)
		}
	}
	return ""
}

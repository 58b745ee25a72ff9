package cronexpr

import "fmt"

// A yearly span is a range of days that recurs every year, such as "24 dec..2 jan". Either end may be a weekday, such
// as "4th thu nov" for the fourth Thursday of November. The dates of such a span differ from year to year, and even the
// order of its two ends can change.

// weekdayCycleYears is the number of years after which all dates fall on the same weekdays again. This is true between
// 1901 and 2099.
const weekdayCycleYears = 28

// isAlwaysEarlier reports whether a comes before b in every year.
func isAlwaysEarlier(a, b annualDay) bool {
	if a == b {
		return false
	}
	if a.month != b.month {
		return a.month < b.month
	}
	// Within a month, the order can vary by year. In "4th thu nov..4th fri nov", the Friday comes first only if
	// November starts on a Friday. That span must not end in the next year, or it would last twelve months.
	for year := minYear; year < minYear+weekdayCycleYears; year++ {
		if a.epochDayInYear(year) >= b.epochDayInYear(year) {
			return false
		}
	}
	return true
}

// spanInYear returns the first and last day of the span, as days since 1970-01-01. The span begins in the given year,
// and may end in the next one. If the span is empty that year, the last day is before the first.
func (span dateSpan) spanInYear(year int) (from, to int64) {
	from = span.first.epochDayInYear(year)

	endYear := year
	if span.wraps {
		endYear++
	}
	// Outside leap years, a span that ends on February 29 ends on the 28th.
	endOfMonth := epochDayOfMonthStart(endYear, span.last.month) + int64(monthLen(endYear, span.last.month)) - 1
	to = min(span.last.epochDayInYear(endYear), endOfMonth)

	// A span between two weekdays, such as "4th thu nov..4th fri nov", is never empty. Its end moves forward by whole
	// weeks if necessary.
	if span.first.isNthWeekday() && span.last.isNthWeekday() {
		for to < from {
			to += 7
		}
	}
	return from, to
}

// DateRangeWarning returns a warning if text is a valid date range that probably does not mean what its author
// intended. Otherwise it returns "". If the problem occurs only in some years, the warning names the first such year,
// searching from fromYear.
func DateRangeWarning(text string, fromYear int) string {
	span, err := parseDateSpan(text)
	if err != nil || !span.yearly {
		return ""
	}
	isRangeWithinMonth := span.first.month == span.last.month && span.first != span.last
	if !isRangeWithinMonth {
		return ""
	}

	if span.wraps {
		return fmt.Sprintf("%q ends in the following year, so it excludes more than eleven months", truncateText(text))
	}
	for year := fromYear; year < fromYear+weekdayCycleYears; year++ {
		if from, to := span.spanInYear(year); to < from {
			return fmt.Sprintf("%q ends before it begins in %d, and excludes no day in such years",
				truncateText(text), year)
		}
	}
	return ""
}

package cronexpr

import (
	"fmt"
	"strings"
	"time"
)

// DateHint is the hint that shows users how to write dates.
const DateHint = `examples: 2026-12-24, 2026-12-28..2026-12-31, 25 dec or 4th thu nov`

// dateSpan is a range of days that occurs either once, such as `2026-12-28..2026-12-31`, or every year, such as
// `24 dec..2 jan`. Both ends are included, and may be the same day.
type dateSpan struct {
	yearly bool

	// from and to are the ends of a span that occurs once, in days since 1970-01-01.
	from, to int64

	// first and last are the ends of a yearly span.
	first, last annualDay
	wraps       bool // the yearly span ends in the year after it begins
}

// NormalizeDate returns a date or a range of dates in canonical form. For example, "December 25" becomes "25 dec".
func NormalizeDate(text string) (string, error) {
	span, err := parseDateSpan(text)
	if err != nil {
		return "", err
	}
	return span.String(), nil
}

// parseDateSpan parses one day, or two days joined by "..". Either both days have a year, or neither has.
func parseDateSpan(text string) (dateSpan, error) {
	fromText, toText, isRange := strings.Cut(text, "..")
	if !isRange {
		toText = fromText
	}

	// Try two dates with a year first, and then two days that repeat every year.
	from, fromErr := parseDay(fromText)
	to, toErr := parseDay(toText)
	if fromErr == nil && toErr == nil {
		if to < from {
			return dateSpan{}, fmt.Errorf("%q ends before it begins", truncateText(text))
		}
		return dateSpan{from: from, to: to}, nil
	}

	annualFrom, fromIsAnnual := parseAnnualDay(fromText)
	annualTo, toIsAnnual := parseAnnualDay(toText)
	switch {
	case fromIsAnnual && toIsAnnual:
		// A span such as "24 dec..2 jan" ends in the next year.
		return dateSpan{
			yearly: true, first: annualFrom, last: annualTo, wraps: isAlwaysEarlier(annualTo, annualFrom),
		}, nil
	case fromErr == nil && toIsAnnual, toErr == nil && fromIsAnnual:
		return dateSpan{}, fmt.Errorf("%q has a year at one end only", truncateText(text))
	case fromErr != nil:
		return dateSpan{}, fromErr
	default:
		return dateSpan{}, toErr
	}
}

// contains reports whether the span includes a day. epochDay is the day, counted from 1970-01-01, and year is the year
// in which it falls.
func (span dateSpan) contains(epochDay int64, year int) bool {
	if !span.yearly {
		return span.from <= epochDay && epochDay <= span.to
	}
	// A yearly span may have begun in the previous year: "24 dec..2 jan" includes January 1.
	for _, startYear := range [...]int{year - 1, year} {
		from, to := span.spanInYear(startYear)
		if from <= epochDay && epochDay <= to {
			return true
		}
	}
	return false
}

func (span dateSpan) String() string {
	from := formatDate(span.from)
	to := formatDate(span.to)
	if span.yearly {
		from, to = span.first.String(), span.last.String()
	}
	if from == to {
		return from
	}
	return from + ".." + to
}

// parseDay parses a date of the form YYYY-MM-DD, and returns it as days since 1970-01-01.
func parseDay(text string) (int64, error) {
	text = strings.TrimSpace(text)
	t, err := time.Parse(time.DateOnly, text)
	switch {
	case err != nil && looksLikeDate(text):
		return 0, fmt.Errorf("the date %s does not exist", text)
	case err != nil:
		return 0, fmt.Errorf("%q is not a valid date", truncateText(text))
	case t.Year() < minYear || t.Year() > maxYear:
		return 0, fmt.Errorf("%s is not between %d and %d", text, minYear, maxYear)
	}
	return t.Unix() / daySeconds, nil
}

// looksLikeDate reports whether text has the form YYYY-MM-DD, even if that date does not exist.
func looksLikeDate(text string) bool {
	return len(text) == len(time.DateOnly) && text[4] == '-' && text[7] == '-' &&
		strings.Trim(text, "0123456789-") == ""
}

func formatDate(day int64) string { return time.Unix(day*daySeconds, 0).UTC().Format(time.DateOnly) }

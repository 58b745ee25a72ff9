package saltschedule

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"
)

// requireTimeString returns the value of a time setting as a string. It returns an error if the value has another type,
// because Salt's scheduler fails on such values. For example, YAML reads an unquoted 17:00 as a number.
func requireTimeString(key string, v any) (string, error) {
	text, ok := v.(string)
	if !ok {
		return "", fmt.Errorf("%s: Salt reads this time as %s and doesn't run the entry: quote it", key, formatValue(v))
	}
	return text, nil
}

var timeOfDayPattern = regexp.MustCompile(`(?i)^ *(\d{1,2})(?::([0-5]\d)(?::([0-5]\d))?)? ?(am|pm)? *$`)

// parseTimeOfDay parses a time such as 17:00 or 5pm into seconds since midnight. It rejects a bare number, which Salt
// reads as a day of the month.
func parseTimeOfDay(text string) (seconds int, ok bool) {
	match := timeOfDayPattern.FindStringSubmatch(text)
	if match == nil {
		return 0, false
	}
	hourText, minuteText, secondText, amOrPM := match[1], match[2], match[3], match[4]
	if minuteText == "" && amOrPM == "" {
		return 0, false
	}

	// The pattern has checked the digits. The leading "0" turns an omitted part into zero.
	h, _ := strconv.Atoi(hourText)
	m, _ := strconv.Atoi("0" + minuteText)
	s, _ := strconv.Atoi("0" + secondText)
	if amOrPM != "" {
		if h > 12 {
			return 0, false
		}
		h %= 12
		if strings.EqualFold(amOrPM, "pm") {
			h += 12
		}
	}
	return h*hour + m*minute + s, h < 24
}

var dateTimePattern = regexp.MustCompile(`^([\d/-]+)(?:[T ](.+))?$`)

// parseDateTime parses a date such as 2026-12-24 or 12/24/2026, with an optional time of day. Like Salt, it reads
// 01/02/2026 as January 2, but 13/02/2026 as February 13.
func parseDateTime(text string) (time.Time, bool) {
	match := dateTimePattern.FindStringSubmatch(strings.TrimSpace(text))
	if match == nil {
		return time.Time{}, false
	}
	dateText, timeText := match[1], match[2]
	secondsSinceMidnight, ok := parseTimeOfDay(timeText)
	if timeText != "" && !ok {
		return time.Time{}, false
	}

	for _, layout := range []string{"2006-1-2", "2006/1/2", "1/2/2006", "2/1/2006"} {
		if date, err := time.Parse(layout, dateText); err == nil {
			return addSeconds(date, secondsSinceMidnight), true
		}
	}
	return time.Time{}, false
}

// strptimeDirectives maps each supported directive of Python's strptime to a regular expression and a Go time layout.
var strptimeDirectives = map[string]struct{ pattern, layout string }{
	"%Y": {`\d{4}`, "2006"},
	"%y": {`\d\d`, "06"},
	"%m": {`1[0-2]|0?[1-9]`, "1"},
	"%b": {`[a-z]{3}`, "Jan"},
	"%B": {`[a-z]+`, "January"},
	"%d": {`3[01]|[12]\d|0?[1-9]`, "2"},
	"%H": {`2[0-3]|[01]?\d`, "15"},
	"%I": {`1[0-2]|0?[1-9]`, "3"},
	"%p": {`am|pm`, "pm"},
	"%M": {`[0-5]?\d`, "4"},
	"%S": {`[0-5]?\d`, "5"},
}

// strptimeToken matches one part of a strptime format: a directive such as %Y, white space, or literal text.
var strptimeToken = regexp.MustCompile(`%.?|\s+|[^%\s]+`)

// parseWithFormat parses text like Python's strptime. It returns false for a directive that it doesn't support, and for
// a format without a year.
func parseWithFormat(text, format string) (time.Time, bool) {
	// Translate the format to a regular expression that captures the value of each directive.
	var pattern strings.Builder
	var layouts []string
	for _, token := range strptimeToken.FindAllString(format, -1) {
		directive, known := strptimeDirectives[token]
		switch {
		case known && strings.Count(format, token) == 1:
			pattern.WriteString("(" + directive.pattern + ")")
			layouts = append(layouts, directive.layout)
		case token[0] == '%': // an unsupported or repeated directive
			return time.Time{}, false
		case strings.TrimSpace(token) == "":
			pattern.WriteString(`\s+`)
		default:
			pattern.WriteString(regexp.QuoteMeta(token))
		}
	}
	compiled, err := regexp.Compile("(?i)^" + pattern.String() + "$")
	if err != nil || isAmbiguousFormat(format) {
		return time.Time{}, false
	}

	// Extract the values, and let time.Parse interpret them.
	values := compiled.FindStringSubmatch(strings.ToLower(text))
	if values == nil {
		return time.Time{}, false
	}
	at, err := time.Parse(strings.Join(layouts, " "), strings.Join(values[1:], " "))
	hasYear := at.Year() > 0
	return at, err == nil && hasYear
}

// isAmbiguousFormat reports whether a strptime format has %I (12-hour clock) without %p (AM or PM), or the reverse.
// Python and Go parse the hour of such a format differently.
func isAmbiguousFormat(format string) bool {
	return strings.Contains(format, "%I") != strings.Contains(format, "%p")
}

package ui

import (
	"fmt"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/text/units"
)

const (
	secondsPerMinute = 60
	secondsPerHour   = 60 * secondsPerMinute
	secondsPerDay    = 24 * secondsPerHour
)

// formatDuration formats milliseconds in at most two units: "850 ms", "26 s", "14 min 51 s", "1 h 44 min", "3 d". Keep
// it consistent with ui.js, which updates running durations in the browser.
func formatDuration(millis int64) string {
	s := millis / 1000
	switch {
	case millis < 1000:
		return fmt.Sprintf("%d ms", max(millis, 0))
	case s < secondsPerMinute:
		return fmt.Sprintf("%d s", s)
	case s < secondsPerHour:
		return formatTwoUnits(s/secondsPerMinute, "min", s%secondsPerMinute, "s")
	case s < 2*secondsPerDay:
		return formatTwoUnits(s/secondsPerHour, "h", s%secondsPerHour/secondsPerMinute, "min")
	default:
		return fmt.Sprintf("%d d", s/secondsPerDay)
	}
}

func formatTwoUnits(large int64, largeUnit string, small int64, smallUnit string) string {
	if small == 0 {
		return fmt.Sprintf("%d %s", large, largeUnit)
	}
	return fmt.Sprintf("%d %s %02d %s", large, largeUnit, small, smallUnit)
}

// formatDurationRange formats a range of durations, such as "12 to 14 s". Those under a second are shown as "1 s".
func formatDurationRange(minMillis, maxMillis int64) string {
	low, high := formatDuration(max(minMillis, 1000)), formatDuration(max(maxMillis, 1000))
	switch {
	case low == high:
		return low
	case maxMillis < secondsPerMinute*1000:
		low = strings.TrimSuffix(low, " s")
	}
	return low + " to " + high
}

// formatOneUnit formats d in a single unit, rounding down: "26 s", "14 min", "36 h", "3 d".
func formatOneUnit(d time.Duration) string {
	return units.FormatOneUnit(d, " ", "min")
}

// formatTime formats at in the shortest form that is unambiguous relative to now: "03:00", "Wed 03:00", "3 Nov 03:00",
// "3 Nov 2025 03:00".
func formatTime(at, now time.Time) string {
	return dayPrefix(at, now) + at.Format(timeLayoutForRange(at, at))
}

// timeLayoutForRange chooses one layout for formatting both of the given times. The layout is normally "15:04". It
// includes seconds if the times appear to come from a schedule that uses seconds, such as 12:00:30.
func timeLayoutForRange(first, last time.Time) string {
	// A time without a fraction of a second is most likely a scheduled time.
	areWholeSeconds := first.Nanosecond() == 0 && last.Nanosecond() == 0
	if areWholeSeconds && (first.Second() != 0 || last.Second() != 0) {
		return "15:04:05"
	}
	return "15:04"
}

// dayPrefix returns the day to show in front of a clock time, such as "Wed " or "3 Nov ". It returns "" for today.
func dayPrefix(at, now time.Time) string {
	midnight := wallClockTime(now, 0, 0)
	isWithinDays := func(days int) bool {
		return !at.Before(midnight.AddDate(0, 0, -days)) && at.Before(midnight.AddDate(0, 0, days+1))
	}
	switch {
	case isWithinDays(0): // today
		return ""
	case isWithinDays(3): // each weekday occurs once in these seven days
		return at.Format("Mon ")
	case at.Year() == now.Year():
		return at.Format("2 Jan ")
	default:
		return at.Format("2 Jan 2006 ")
	}
}

// wallClockTime returns the given full hour on the day that is daysLater calendar days after t, in t's time zone.
func wallClockTime(t time.Time, daysLater, hour int) time.Time {
	y, m, d := t.Date()
	return time.Date(y, m, d+daysLater, hour, 0, 0, 0, t.Location())
}

// formatRelativeTime formats a time relative to now: "in 17 h", "3 min ago". Keep it consistent with ui.js, which
// updates these texts in the browser.
func formatRelativeTime(at, now time.Time) string {
	d := at.Sub(now)
	if d < 0 {
		return formatOneUnit(-d) + " ago"
	}
	if d >= time.Hour && d < 10*time.Hour {
		return fmt.Sprintf("in %d h %d min", int(d.Hours()), int(d.Minutes())%60)
	}
	return "in " + formatOneUnit(d)
}

// formatTimestamp formats t in UTC for the datetime attribute of an HTML time element.
func formatTimestamp(t api.Time) string { return t.Time().Format("2006-01-02T15:04:05Z") }

// DayOffText formats a day on which a job's schedule does not run, such as "Fri 25 Dec (holidays)". The parentheses
// name the calendar that excludes the day.
func (p *page) DayOffText(off api.DayOff) string {
	day, err := time.Parse(time.DateOnly, off.Day)
	if err != nil {
		return off.Day
	}
	text := day.Format("Mon 2 Jan")
	if day.Year() != p.now.Year() {
		text += day.Format(" 2006")
	}
	reason := off.Reason
	if reason == "" {
		return text
	}
	if reason[0] >= '0' && reason[0] <= '9' { // the reason is just the date again
		return text
	}
	return text + " (" + reason + ")"
}

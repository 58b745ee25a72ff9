package units

import (
	"fmt"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/internal/zones"
)

// TimeSpecHint explains to users how to write a time.
const TimeSpecHint = `write it like 22:00, tomorrow 06:00, sat 22:00, 2026-12-24 22:00 or 2026-12-24T22:00:00Z; ` +
	`a zone may follow, as in 22:00 Europe/Zurich`

// TimeSpec is a time as a user specifies it. It is either a fixed time, or a time of day that recurs daily or on one
// weekday.
type TimeSpec struct {
	fixedTime  time.Time // set only if periodDays is 0
	timeOfDay  time.Duration
	weekday    time.Weekday
	periodDays int // 0 for a fixed time, 1 for daily, 7 for weekly
	zone       *time.Location
}

// ParseTimeSpec parses a time such as "22:00", "6am", "tomorrow 06:00", "sat 22:00" or "2026-12-24 22:00" (see
// TimeSpecHint). The day may come before or after the time of day. It uses the given time zone unless the text names
// another one.
func ParseTimeSpec(text string, now time.Time, zone *time.Location) (TimeSpec, error) {
	text = strings.Join(strings.Fields(text), " ")
	invalidErr := fmt.Errorf("%q is not a time", text)
	if text == "" {
		return TimeSpec{}, invalidErr
	}
	if at, err := time.Parse(time.RFC3339, text); err == nil {
		return TimeSpec{fixedTime: at}, nil
	}
	if i := strings.LastIndexByte(text, ' '); i > 0 {
		if namedZone, err := zones.Load(text[i+1:]); err == nil {
			text, zone = text[:i], namedZone
		}
	}
	for _, layout := range []string{"2006-01-02T15:04", "2006-01-02T15:04:05"} {
		if wall, err := time.Parse(layout, text); err == nil {
			at, err := wallTimeInZone(wall, zone)
			return TimeSpec{fixedTime: at, zone: zone}, err
		}
	}
	m := TimeSpec{periodDays: 1, zone: zone}
	dayName, timeOfDay, ok := splitDayAndTime(strings.ToLower(text))
	if !ok {
		return m, invalidErr
	}
	m.timeOfDay = timeOfDay
	if date, err := time.Parse(time.DateOnly, dayName); err == nil {
		at, err := wallTimeInZone(date.Add(timeOfDay), zone)
		return TimeSpec{fixedTime: at, zone: zone}, err
	}
	dayOffset, isRelativeDay := map[string]int{"yesterday": -1, "today": 0, "tomorrow": 1}[dayName]
	switch {
	case dayName == "":
		return m, nil
	case isRelativeDay:
		at, err := wallTimeInZone(dateAsUTCMidnight(now.In(zone)).AddDate(0, 0, dayOffset).Add(m.timeOfDay), zone)
		return TimeSpec{fixedTime: at, zone: zone}, err
	}
	for day := time.Sunday; day <= time.Saturday; day++ {
		if name := strings.ToLower(day.String()); dayName == name || dayName == name[:3] {
			m.weekday, m.periodDays = day, 7
			return m, nil
		}
	}
	return m, invalidErr
}

// splitDayAndTime splits lower-case text into a day and a time of day, which may come in either order. One of them may
// be missing. The day is not validated.
func splitDayAndTime(text string) (day string, timeOfDay time.Duration, ok bool) {
	text = strings.NewReplacer(" am", "am", " pm", "pm", ", ", " ").Replace(text)
	hasTime := false
	for word := range strings.FieldsSeq(text) {
		parsed, isTime := parseTimeOfDay(word)
		switch {
		case word == "at" || word == "on":
			continue
		case isTime && !hasTime:
			timeOfDay = parsed
			hasTime = true
		case !isTime && day == "":
			day = word
		default:
			return "", 0, false
		}
	}
	return day, timeOfDay, hasTime || day != ""
}

// parseTimeOfDay parses a time such as "18:30", "6:30pm" or "noon", and returns its distance from midnight.
func parseTimeOfDay(word string) (time.Duration, bool) {
	if word == "noon" {
		return 12 * time.Hour, true
	}
	for _, layout := range []string{"15:04", "15:04:05", "3pm", "3:04pm", "3:04:05pm"} {
		if wall, err := time.Parse(layout, word); err == nil {
			return wall.Sub(wall.Truncate(24 * time.Hour)), true
		}
	}
	return 0, false
}

// dateAsUTCMidnight returns midnight UTC on t's local date. In UTC, date arithmetic is not affected by daylight saving
// time.
func dateAsUTCMidnight(t time.Time) time.Time {
	return time.Date(t.Year(), t.Month(), t.Day(), 0, 0, 0, 0, time.UTC)
}

// wallTimeInZone interprets the date and time of day in wall as local time in the given zone. If that local time is
// skipped when daylight saving time begins, it returns a nearby time together with an error.
func wallTimeInZone(wall time.Time, zone *time.Location) (time.Time, error) {
	at := time.Date(wall.Year(), wall.Month(), wall.Day(), wall.Hour(), wall.Minute(), wall.Second(), 0, zone)
	if at.Hour() != wall.Hour() || at.Minute() != wall.Minute() {
		return at, fmt.Errorf("time zone %s skips %s: the clocks go forward at that time",
			zone, wall.Format("2006-01-02 15:04"))
	}
	return at, nil
}

// Zone returns the time zone in which m was parsed, or nil if the text had its own UTC offset.
func (m TimeSpec) Zone() *time.Location { return m.zone }

// IsFixed reports whether m is a single point in time, as opposed to a recurring time.
func (m TimeSpec) IsFixed() bool { return m.periodDays == 0 }

// NextAfter returns the first occurrence of m after t. For a fixed time, it returns that time.
func (m TimeSpec) NextAfter(t time.Time) time.Time { return m.findOccurrence(t, +1) }

// LastAtOrBefore returns the last occurrence of m at or before t. For a fixed time, it returns that time.
func (m TimeSpec) LastAtOrBefore(t time.Time) time.Time { return m.findOccurrence(t, -1) }

func (m TimeSpec) findOccurrence(t time.Time, direction int) time.Time {
	if m.IsFixed() {
		return m.fixedTime
	}
	for day := dateAsUTCMidnight(t.In(m.zone)).AddDate(0, 0, -direction); ; day = day.AddDate(0, 0, direction) {
		if m.periodDays == 7 && day.Weekday() != m.weekday {
			continue
		}
		at, _ := wallTimeInZone(day.Add(m.timeOfDay), m.zone) // if clocks skip this time, the result is off by an hour
		if at.After(t) == (direction > 0) {
			return at
		}
	}
}

// ResolveRange converts two TimeSpecs to a concrete time range. For recurring times, it returns the first range that
// has not ended yet. For example, 22:00 to 06:00 is the current night, even after midnight.
func ResolveRange(startSpec, endSpec TimeSpec, now time.Time) (start, end time.Time) {
	if startSpec.IsFixed() {
		start = startSpec.NextAfter(now)
		if now.After(start) {
			return start, endSpec.NextAfter(now)
		}
		return start, endSpec.NextAfter(start)
	}
	if startSpec.periodDays == 7 && endSpec.periodDays == 1 { // as in "sat 22:00" to "06:00"
		start = startSpec.LastAtOrBefore(now)
		if !endSpec.NextAfter(start).After(now) {
			start = startSpec.NextAfter(now)
		}
		return start, endSpec.NextAfter(start)
	}
	end = endSpec.NextAfter(now)
	return startSpec.LastAtOrBefore(end.Add(-1)), end
}

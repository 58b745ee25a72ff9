package units

import (
	"fmt"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/internal/model/zones"
)

// TimeSpecHint explains to users how to write a time.
const TimeSpecHint = `write it like 22:00, tomorrow 06:00, sat 22:00, 2026-12-24 22:00 or 2026-12-24T22:00:00Z; ` +
	`a zone may follow, as in 22:00 Europe/Zurich`

// TimeSpec is a time as a user specifies it. It is either a fixed time, or a time of day that recurs daily or on one
// weekday.
type TimeSpec struct {
	repeats   repetition
	fixedTime time.Time      // set only for a fixed time
	timeOfDay time.Duration  // the time since midnight; set only for a recurring time
	weekday   time.Weekday   // set only for a weekly time
	zone      *time.Location // nil if the text had its own UTC offset
}

// repetition says how often a TimeSpec recurs.
type repetition int

const (
	once repetition = iota
	daily
	weekly
)

// relativeDays maps words such as "tomorrow" to their distance from today, in days.
var relativeDays = map[string]int{"yesterday": -1, "today": 0, "tomorrow": 1}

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

	// The last word may name a time zone.
	if rest, word, found := strings.CutLast(text, " "); found && rest != "" {
		if namedZone, err := zones.Load(word); err == nil {
			text, zone = rest, namedZone
		}
	}

	for _, layout := range []string{"2006-01-02T15:04", "2006-01-02T15:04:05"} {
		if wall, err := time.Parse(layout, text); err == nil {
			return fixedTimeSpec(wall, zone)
		}
	}

	// All other forms consist of a day, a time of day, or both.
	day, timeOfDay, ok := splitDayAndTime(strings.ToLower(text))
	recurring := TimeSpec{repeats: daily, timeOfDay: timeOfDay, zone: zone}
	if !ok {
		return recurring, invalidErr
	}
	if day == "" {
		return recurring, nil
	}
	if date, err := time.Parse(time.DateOnly, day); err == nil {
		return fixedTimeSpec(date.Add(timeOfDay), zone)
	}
	if daysFromToday, ok := relativeDays[day]; ok {
		date := dateAsUTCMidnight(now.In(zone)).AddDate(0, 0, daysFromToday)
		return fixedTimeSpec(date.Add(timeOfDay), zone)
	}
	if weekday, ok := parseWeekday(day); ok {
		recurring.repeats = weekly
		recurring.weekday = weekday
		return recurring, nil
	}
	return recurring, invalidErr
}

// fixedTimeSpec returns a TimeSpec for a single point in time. It takes the date and clock time from the wall argument,
// and interprets them in the given zone. If a daylight saving change skips that time, it returns both a nearby time and
// an error.
func fixedTimeSpec(wall time.Time, zone *time.Location) (TimeSpec, error) {
	at, err := wallTimeInZone(wall, zone)
	return TimeSpec{fixedTime: at, zone: zone}, err
}

// parseWeekday parses a lowercase weekday name, such as "saturday" or "sat".
func parseWeekday(word string) (time.Weekday, bool) {
	for day := time.Sunday; day <= time.Saturday; day++ {
		name := strings.ToLower(day.String())
		if word == name || word == name[:3] {
			return day, true
		}
	}
	return 0, false
}

// splitDayAndTime splits lowercase text such as "sat 22:00" or "6 pm tomorrow" into a day and a time of day. Either
// part may be missing. The day is returned as written, and is not validated.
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
			midnight := wall.Truncate(24 * time.Hour)
			return wall.Sub(midnight), true
		}
	}
	return 0, false
}

// dateAsUTCMidnight returns midnight UTC on t's local date. In UTC, date arithmetic is not affected by daylight saving
// time.
func dateAsUTCMidnight(t time.Time) time.Time {
	return time.Date(t.Year(), t.Month(), t.Day(), 0, 0, 0, 0, time.UTC)
}

// wallTimeInZone returns the time that has the same date and clock reading as the wall argument, but in the given zone.
// That time may not exist, because daylight saving time skips an hour. The function then returns both a nearby time and
// an error.
func wallTimeInZone(wall time.Time, zone *time.Location) (time.Time, error) {
	at := time.Date(wall.Year(), wall.Month(), wall.Day(), wall.Hour(), wall.Minute(), wall.Second(), 0, zone)
	if at.Hour() != wall.Hour() || at.Minute() != wall.Minute() {
		return at, fmt.Errorf("time zone %s skips %s: the clocks go forward at that time",
			zone, wall.Format("2006-01-02 15:04"))
	}
	return at, nil
}

// Zone returns the time zone in which m was parsed. It returns nil if m was written with a UTC offset, as in
// "2026-12-24T22:00:00Z".
func (m TimeSpec) Zone() *time.Location { return m.zone }

// IsFixed reports whether m is a single point in time, as opposed to a recurring time.
func (m TimeSpec) IsFixed() bool { return m.repeats == once }

// occursOn reports whether the recurring time m has an occurrence on the given day.
func (m TimeSpec) occursOn(day time.Time) bool {
	return m.repeats == daily || day.Weekday() == m.weekday
}

// NextAfter returns the first occurrence of m after t. If m is a fixed date and time, NextAfter ignores t and returns
// the fixed time.
func (m TimeSpec) NextAfter(t time.Time) time.Time {
	if m.IsFixed() {
		return m.fixedTime
	}
	// Start a day early, because a daylight saving change can move an occurrence across midnight.
	dayBefore := dateAsUTCMidnight(t.In(m.zone)).AddDate(0, 0, -1)
	for day := dayBefore; ; day = day.AddDate(0, 0, 1) {
		if !m.occursOn(day) {
			continue
		}
		if at := m.timeOn(day); at.After(t) {
			return at
		}
	}
}

// LastAtOrBefore returns the latest time that matches the spec and is not after t. As an exception, a spec for one
// fixed time always returns that time, even if it is after t.
func (m TimeSpec) LastAtOrBefore(t time.Time) time.Time {
	if m.IsFixed() {
		return m.fixedTime
	}
	// Start a day late, because a daylight saving change can move an occurrence across midnight.
	dayAfter := dateAsUTCMidnight(t.In(m.zone)).AddDate(0, 0, 1)
	for day := dayAfter; ; day = day.AddDate(0, 0, -1) {
		if !m.occursOn(day) {
			continue
		}
		if at := m.timeOn(day); !at.After(t) {
			return at
		}
	}
}

// timeOn combines the given day with m's time of day, in m's time zone. If a daylight saving change skips that local
// time, the result is off by an hour.
func (m TimeSpec) timeOn(day time.Time) time.Time {
	at, _ := wallTimeInZone(day.Add(m.timeOfDay), m.zone)
	return at
}

// ResolveRange converts two TimeSpecs to a concrete time range. For recurring times, it returns the first range that
// has not ended yet. For example, 22:00 to 06:00 is the current night, even after midnight.
func ResolveRange(startSpec, endSpec TimeSpec, now time.Time) (start, end time.Time) {
	// With a fixed start, a recurring end is its first occurrence after both the start and now.
	if startSpec.IsFixed() {
		start = startSpec.fixedTime
		if now.After(start) {
			return start, endSpec.NextAfter(now)
		}
		return start, endSpec.NextAfter(start)
	}

	// In a range such as "sat 22:00" to "06:00", the start decides the day.
	if startSpec.repeats == weekly && endSpec.repeats == daily {
		start = startSpec.LastAtOrBefore(now)
		hasEnded := !endSpec.NextAfter(start).After(now)
		if hasEnded {
			start = startSpec.NextAfter(now)
		}
		return start, endSpec.NextAfter(start)
	}

	// Otherwise, take the next end, and the last start before it.
	end = endSpec.NextAfter(now)
	return startSpec.LastAtOrBefore(end.Add(-time.Nanosecond)), end
}

package ical

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/internal/zones"
)

// allDayFlags are vendor properties that mark an event as all-day even though it has times.
var allDayFlags = []string{"X-MICROSOFT-CDO-ALLDAYEVENT", "X-MICROSOFT-MSNCALENDAR-ALLDAYEVENT", "X-FUNAMBOL-ALLDAY"}

const secondsPerHour = 60 * 60

// dateTime is an iCalendar date, with or without a time of day.
type dateTime struct {
	wall   int64          // seconds since 1970-01-01 00:00, in the local time of zone
	zone   *time.Location // nil if the zone is missing or unknown
	isDate bool
}

// eventTiming describes which days one occurrence of an event covers.
type eventTiming struct {
	day     int64          // the start day; rules and exceptions refer to this day
	offset  int64          // 1 if the start day is only partly covered, else 0
	days    int64          // the number of whole days
	warning *warningReason // nil if the occurrence covers exactly those whole days

	start  dateTime
	zone   *time.Location // the zone to convert times to; nil means no conversion
	allDay bool           // the event has dates instead of times, or one of allDayFlags
}

// readTiming reads the start and end of e. calendarZone is the zone of the whole calendar, and may be nil.
func readTiming(e *component, calendarZone *time.Location) (eventTiming, error) {
	p, ok := e.property("DTSTART")
	if !ok {
		return eventTiming{}, errors.New("has no DTSTART")
	}
	start, err := parseDateTime(p)
	if err != nil {
		return eventTiming{}, fmt.Errorf("DTSTART: %w", err)
	}
	t := eventTiming{start: start, zone: start.zone}
	t.allDay = start.isDate || slices.ContainsFunc(allDayFlags, func(flag string) bool {
		return strings.EqualFold(e.value(flag), "TRUE") || e.value(flag) == "1"
	})
	if start.zone == time.UTC && start.wall%secondsPerDay != 0 && calendarZone != nil && !t.allDay {
		t.zone = calendarZone
	}
	end := start
	if p, ok := e.property("DTEND"); ok && p.value != "" {
		if end, err = parseDateTime(p); err != nil {
			return t, fmt.Errorf("DTEND: %w", err)
		}
	} else if text := e.value("DURATION"); text != "" {
		if end, err = addDuration(start, text); err != nil {
			return t, err
		}
	}
	t.setCoveredDays(start, end)
	return t, nil
}

// setCoveredDays computes the days that an occurrence covers, given its start and end.
func (t *eventTiming) setCoveredDays(start, end dateTime) {
	from := t.toEventWallTime(start)
	to := t.toEventWallTime(end)
	t.day = dayOfWallTime(from)
	t.offset = 0
	t.warning = nil
	if t.allDay {
		// The times of an all-day event are midnights in the author's zone, which may not be the zone that they are
		// written in. The length can be off by an hour across a daylight saving change.
		length := to - from
		t.days = dayOfWallTime(length + secondsPerDay/2)
		deviation := max(length-t.days*secondsPerDay, t.days*secondsPerDay-length)
		if length == 0 || (t.days > 0 && deviation <= secondsPerHour+60) {
			t.day = guessDayFromMidnightInUTC(from)
		} else {
			t.days = dayOfWallTime(to-1) - t.day + 1
		}
		t.days = max(t.days, 1)
		if length < 0 {
			t.warning = warnEndsBeforeStart
		}
		return
	}
	// Many applications write a whole day as 00:00 to 23:59. Some start it at 00:01, and some write midnight with no
	// duration.
	if from == to && from%secondsPerDay == 0 {
		to += secondsPerDay
	}
	first := dayOfWallTime(from-61) + 1
	next := dayOfWallTime(to + 60)
	t.offset = first - t.day
	t.days = max(next-first, 0)
	if t.days == 0 {
		t.warning = warnNoWholeDay
	} else if t.offset > 0 || to > next*secondsPerDay+60 {
		t.warning = warnPartlyCovered
	}
}

// toEventWallTime converts s to the event's time zone. It returns the wall-clock time there, as seconds since
// 1970-01-01 00:00.
func (t *eventTiming) toEventWallTime(s dateTime) int64 {
	if s.zone == nil || t.zone == nil || s.zone == t.zone {
		return s.wall
	}
	w := time.Unix(s.wall, 0).UTC()
	at := time.Date(w.Year(), w.Month(), w.Day(), w.Hour(), w.Minute(), w.Second(), 0, s.zone)
	_, offset := at.In(t.zone).Zone()
	return at.Unix() + int64(offset)
}

// occurrenceStartDay returns the day on which one occurrence of the event starts. s identifies the occurrence by its
// date, with or without a time.
func (t *eventTiming) occurrenceStartDay(s dateTime) int64 {
	wall := t.toEventWallTime(s)
	if s.isDate {
		return dayOfWallTime(wall)
	}
	if t.allDay && !t.start.isDate {
		// Occurrences start at about the same time of day as the first one, which may be the evening before.
		return t.day + dayOfWallTime(wall-t.start.wall+3*secondsPerHour)
	}
	// Outlook refers to a day by its local midnight converted to UTC, and uses zone names that only Windows knows.
	clock := wall - dayOfWallTime(wall)*secondsPerDay
	mayBeMidnight := s.zone == time.UTC && clock%(secondsPerHour/4) == 0 && clock != secondsPerDay/2
	if t.zone == nil && t.start.wall%secondsPerDay == 0 && mayBeMidnight {
		return guessDayFromMidnightInUTC(wall)
	}
	return dayOfWallTime(wall)
}

// lastStartDay returns the last day on which an occurrence may start, given the UNTIL value of its recurrence rule.
func (t *eventTiming) lastStartDay(until dateTime) int64 {
	// Apple ends an all-day series one second before the author's midnight, written in UTC.
	if t.start.isDate && until.zone == time.UTC && (until.wall+1)%(secondsPerHour/4) == 0 {
		return guessDayFromMidnightInUTC(until.wall+1) - 1
	}
	return t.occurrenceStartDay(until)
}

// timingForRDATE returns the timing of the extra occurrence that one RDATE value adds to an event. The value is either
// a start time or a period.
func (t eventTiming) timingForRDATE(item property) (eventTiming, error) {
	var rest string
	item.value, rest, _ = strings.Cut(item.value, "/")
	start, err := parseDateTime(item)
	if err != nil {
		return t, err
	}
	if rest == "" {
		t.day, t.warning = t.occurrenceStartDay(start), nil
		return t, nil
	}
	item.value = rest
	end, err := parseDateTime(item)
	if strings.Contains(rest, "P") {
		end, err = addDuration(start, rest)
	}
	t.setCoveredDays(start, end)
	return t, err
}

// dayOfWallTime converts a wall-clock time, in seconds since 1970-01-01 00:00, to whole days since that date. It rounds
// down.
func dayOfWallTime(wall int64) int64 {
	if wall < 0 {
		wall -= secondsPerDay - 1
	}
	return wall / secondsPerDay
}

// guessDayFromMidnightInUTC guesses which date a UTC time stands for, and returns it as days since 1970-01-01. The time
// is assumed to be midnight in some zone from UTC-10 (Hawaii) to UTC+13 (New Zealand). For example, 23:00 UTC on
// December 24 is midnight in Berlin, so the result is December 25.
func guessDayFromMidnightInUTC(wall int64) int64 { return dayOfWallTime(wall + 13*secondsPerHour) }

var separatorRemover = strings.NewReplacer("-", "", ":", "", " ", "", "\t", "")

// parseDateTime parses a value such as 20261224 or 20261224T120000Z.
func parseDateTime(p property) (dateTime, error) {
	text, isUTC := strings.CutSuffix(strings.ToUpper(separatorRemover.Replace(p.value)), "Z")
	text, endsDay := strings.CutSuffix(text, "T240000")
	const layout = "20060102T150405"
	isDate := len(text) == len("20060102")
	if !isDate && len(text) != len(layout) && len(text) != len("20060102T1504") {
		return dateTime{}, fmt.Errorf("%.40q is not a date such as 20261224 or 20261224T120000", p.value)
	}
	at, err := time.Parse(layout[:len(text)], text)
	if err != nil {
		return dateTime{}, fmt.Errorf("%.40q is not a valid date", p.value)
	}
	s := dateTime{wall: at.Unix(), isDate: isDate && !endsDay}
	if endsDay {
		s.wall += secondsPerDay
	}
	if s.isDate {
		return s, nil
	}
	if isUTC {
		s.zone = time.UTC
	} else {
		s.zone = loadZone(p.param("TZID"))
	}
	return s, nil
}

// loadZone returns the time zone with the given IANA name, or nil if it is unknown.
func loadZone(name string) *time.Location {
	if name == "" {
		return nil
	}
	zone, _ := zones.Load(name) // times in an unknown zone are not converted
	return zone
}

var durationPattern = regexp.MustCompile(
	`^([+-]?)P(?:(\d{1,9})W)?(?:(\d{1,9})D)?(?:T(?:(\d{1,9})H)?(?:(\d{1,9})M)?(?:(\d{1,9})S)?)?$`)

// addDuration returns start plus a duration such as P1D, P2W or PT8H.
func addDuration(start dateTime, text string) (dateTime, error) {
	match := durationPattern.FindStringSubmatch(strings.ToUpper(text))
	if match == nil {
		return start, fmt.Errorf("DURATION %.40q is not a duration such as P1D", text)
	}
	for i, unit := range []int64{7 * secondsPerDay, secondsPerDay, secondsPerHour, 60, 1} {
		n, _ := strconv.ParseInt(match[1]+match[i+2], 10, 64) // an absent unit is 0
		start.wall += n * unit
	}
	return start, nil
}

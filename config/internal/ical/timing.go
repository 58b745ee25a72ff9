package ical

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
)

// Only whole days count as days off, but an event may have times of day, and applications write "the whole day" in many
// ways. This file works out which days an event covers.
//
// A day is a number, counted from 1970-01-01. A wall-clock ("wall") time is what a local clock shows, expressed as
// seconds since 1970-01-01 00:00 on that clock.

// allDayFlags are vendor properties that mark an event as all-day even though it has times.
var allDayFlags = []string{"X-MICROSOFT-CDO-ALLDAYEVENT", "X-MICROSOFT-MSNCALENDAR-ALLDAYEVENT", "X-FUNAMBOL-ALLDAY"}

// midnightTolerance is how many seconds a time can be from midnight and still count as midnight. Many applications end
// a whole day at 23:59, and some start it at 00:01.
const midnightTolerance = secondsPerMinute

// eventTiming describes which days one occurrence of an event covers. For example, an occurrence from Monday noon to
// Thursday noon covers Tuesday and Wednesday: startDay is Monday, daysToFirstWholeDay is 1, and wholeDays is 2.
type eventTiming struct {
	// startDay is the day on which the occurrence starts. Recurrence rules and exclusions refer to this day.
	startDay int64
	// daysToFirstWholeDay is 1 if the occurrence starts in the middle of a day, and otherwise 0.
	daysToFirstWholeDay int64
	wholeDays           int64          // the number of whole days that the occurrence covers
	warning             *warningReason // nil if the occurrence covers exactly those whole days

	start  dateTime       // the event's start as written
	zone   *time.Location // the zone to convert times to; nil means no conversion
	allDay bool           // the event has dates instead of times, or one of allDayFlags
}

// readEventTiming returns the days that the first occurrence of the event e covers. calendarZone is the time zone of
// the whole calendar, and may be nil.
func readEventTiming(e *component, calendarZone *time.Location) (eventTiming, error) {
	p, ok := e.property("DTSTART")
	if !ok {
		return eventTiming{}, errors.New("has no DTSTART")
	}
	start, err := parseDateTime(p)
	if err != nil {
		return eventTiming{}, fmt.Errorf("DTSTART: %w", err)
	}

	// A dateTime's zone is nil if it is a plain date, or if its zone is missing or unknown.
	t := eventTiming{start: start, zone: start.zone}
	t.allDay = start.isDate || hasAllDayFlag(e)

	// Convert a start time in UTC to the calendar's zone, unless it is exactly midnight.
	hasUTCTimeOfDay := !t.allDay && start.zone == time.UTC && start.wall%secondsPerDay != 0
	if hasUTCTimeOfDay && calendarZone != nil {
		t.zone = calendarZone
	}

	end, err := readEnd(e, start)
	if err != nil {
		return t, err
	}
	t.setCoveredDays(start, end)
	return t, nil
}

func hasAllDayFlag(e *component) bool {
	return slices.ContainsFunc(allDayFlags, func(flag string) bool {
		return strings.EqualFold(e.value(flag), "TRUE") || e.value(flag) == "1"
	})
}

// readEnd returns the end of the event e, from its DTEND or DURATION property. An event with neither ends at its start.
func readEnd(e *component, start dateTime) (dateTime, error) {
	if p, ok := e.property("DTEND"); ok && p.value != "" {
		end, err := parseDateTime(p)
		if err != nil {
			return dateTime{}, fmt.Errorf("DTEND: %w", err)
		}
		return end, nil
	}
	if duration := e.value("DURATION"); duration != "" {
		return addDuration(start, duration)
	}
	return start, nil
}

// setCoveredDays computes the days that an occurrence covers, given its start and end.
func (t *eventTiming) setCoveredDays(start, end dateTime) {
	from := t.toEventWallTime(start)
	to := t.toEventWallTime(end)
	t.startDay = dayOfWallTime(from)
	t.daysToFirstWholeDay = 0
	t.warning = nil
	if t.allDay {
		t.setDaysOfAllDayEvent(from, to)
	} else {
		t.setFullyCoveredDays(from, to)
	}
}

// setDaysOfAllDayEvent works out which days an all-day event covers, and stores them in t. The arguments are the
// wall-clock times of the event's start and end. An event always covers at least one day.
func (t *eventTiming) setDaysOfAllDayEvent(from, to int64) {
	// The length should be a whole number of days, but a daylight saving change can add or remove an hour.
	const maxDeviation = secondsPerHour + midnightTolerance
	length := to - from
	roundedDays := dayOfWallTime(length + secondsPerDay/2) // the length, rounded to the nearest number of days
	deviation := length - roundedDays*secondsPerDay
	isWholeDays := roundedDays > 0 && -maxDeviation <= deviation && deviation <= maxDeviation

	if isWholeDays || length == 0 {
		// The times are midnights in the author's zone, which may not be the zone that they are written in.
		t.startDay = guessDayFromMidnightInUTC(from)
		t.wholeDays = roundedDays
	} else {
		// Count every day that the event touches.
		lastDay := dayOfWallTime(to - 1) // the end is exclusive
		t.wholeDays = lastDay - t.startDay + 1
	}
	t.wholeDays = max(t.wholeDays, 1)

	if length < 0 {
		t.warning = warnEndsBeforeStart
	}
}

// setFullyCoveredDays computes the days that lie completely between two wall-clock times. There may be none.
func (t *eventTiming) setFullyCoveredDays(from, to int64) {
	// Some applications write a whole day as midnight with no duration.
	if from == to && from%secondsPerDay == 0 {
		to += secondsPerDay
	}

	// Widen the period by the tolerance. Then round its start up to a midnight, and its end down.
	widenedFrom, widenedTo := from-midnightTolerance, to+midnightTolerance
	firstDay := dayOfWallTime(widenedFrom + secondsPerDay - 1)
	dayAfterLast := dayOfWallTime(widenedTo)
	t.daysToFirstWholeDay = firstDay - t.startDay
	t.wholeDays = max(dayAfterLast-firstDay, 0)

	startsMidDay := t.daysToFirstWholeDay > 0
	endsMidDay := to > dayAfterLast*secondsPerDay+midnightTolerance
	if t.wholeDays == 0 {
		t.warning = warnNoWholeDay
	} else if startsMidDay || endsMidDay {
		t.warning = warnPartlyCovered
	}
}

// toEventWallTime converts dt to a wall-clock time in the event's time zone. If dt or the event has no known zone, it
// returns dt.wall unchanged.
func (t *eventTiming) toEventWallTime(dt dateTime) int64 {
	if dt.zone == nil || t.zone == nil || dt.zone == t.zone {
		return dt.wall
	}
	wall := time.Unix(dt.wall, 0).UTC() // only splits the seconds into a date and a time of day
	instant := time.Date(wall.Year(), wall.Month(), wall.Day(), wall.Hour(), wall.Minute(), wall.Second(), 0, dt.zone)
	_, utcOffset := instant.In(t.zone).Zone()
	return instant.Unix() + int64(utcOffset)
}

// occurrenceStartDay returns the day on which one occurrence of a recurring event starts. The ref argument identifies
// the occurrence by its date or time, as an EXDATE property does.
func (t *eventTiming) occurrenceStartDay(ref dateTime) int64 {
	wall := t.toEventWallTime(ref)
	if ref.isDate {
		return dayOfWallTime(wall)
	}

	// An all-day event that is written with times may seem to start on the evening before. Its occurrences all start at
	// about the same time of day, so count the days since the first one. The tolerance covers an occurrence that starts
	// a little earlier in the day, as after a daylight saving change.
	if t.allDay && !t.start.isDate {
		const tolerance = 3 * secondsPerHour
		daysSinceFirst := dayOfWallTime(wall - t.start.wall + tolerance)
		return t.startDay + daysSinceFirst
	}

	// Outlook refers to a day by its local midnight, converted to UTC. That can't be converted back, because Outlook
	// uses zone names that only Windows knows. Zones differ from UTC by whole quarter hours.
	timeOfDay := wall - dayOfWallTime(wall)*secondsPerDay
	isNoon := timeOfDay == 12*secondsPerHour // taken literally, although it is also midnight in UTC+12
	mayBeLocalMidnight := ref.zone == time.UTC && timeOfDay%secondsPerQuarterHour == 0 && !isNoon
	startsAtMidnightInUnknownZone := t.zone == nil && t.start.wall%secondsPerDay == 0
	if startsAtMidnightInUnknownZone && mayBeLocalMidnight {
		return guessDayFromMidnightInUTC(wall)
	}
	return dayOfWallTime(wall)
}

// lastStartDay returns the last day on which an occurrence may start, given the UNTIL value of its recurrence rule.
func (t *eventTiming) lastStartDay(until dateTime) int64 {
	// Apple ends an all-day series one second before the author's midnight, written in UTC.
	nextSecond := until.wall + 1
	mayBeLocalMidnight := until.zone == time.UTC && nextSecond%secondsPerQuarterHour == 0
	if t.start.isDate && mayBeLocalMidnight {
		dayAfterSeries := guessDayFromMidnightInUTC(nextSecond)
		return dayAfterSeries - 1
	}
	return t.occurrenceStartDay(until)
}

// timingForRDATE returns the timing of the extra occurrence that one RDATE value adds to an event. The value has the
// form START, START/END or START/DURATION. The result is a modified copy of t.
func (t eventTiming) timingForRDATE(item property) (eventTiming, error) {
	startText, endText, _ := strings.Cut(item.value, "/")
	start, err := parseDateTime(property{params: item.params, value: startText})
	if err != nil {
		return t, err
	}
	if endText == "" {
		// The occurrence is as long as the event itself.
		t.startDay = t.occurrenceStartDay(start)
		t.warning = nil
		return t, nil
	}

	var end dateTime
	if strings.Contains(endText, "P") { // a duration, such as P1D
		end, err = addDuration(start, endText)
	} else {
		end, err = parseDateTime(property{params: item.params, value: endText})
	}
	if err != nil {
		return t, err
	}
	t.setCoveredDays(start, end)
	return t, nil
}

// guessDayFromMidnightInUTC takes a local midnight that was converted to UTC, and guesses the local day. For example,
// 23:00 UTC on December 24 is midnight in Berlin, so the result is December 25. The guess is right for zones from
// UTC-10 (Hawaii) to UTC+13 (New Zealand).
func guessDayFromMidnightInUTC(wall int64) int64 { return dayOfWallTime(wall + 13*secondsPerHour) }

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

// allDayFlags mark an event as all-day although it has times.
var allDayFlags = []string{"X-MICROSOFT-CDO-ALLDAYEVENT", "X-MICROSOFT-MSNCALENDAR-ALLDAYEVENT", "X-FUNAMBOL-ALLDAY"}

const hourSeconds = 60 * 60

// stamp is a date, or a date with a time.
type stamp struct {
	wall   int64          // seconds since 1970-01-01 00:00 on the clock of its zone
	zone   *time.Location // nil if it has none or an unknown one
	isDate bool
}

// timing describes which days an occurrence of an event covers.
type timing struct {
	day    int64  // the day on which it starts; rules and exceptions refer to this day
	offset int64  // 1 if that day is covered only partly, else 0
	days   int64  // the number of whole days
	doubt  *doubt // nil if those days are all that it covers

	start  stamp
	zone   *time.Location // in which times are read; nil means as they are written
	allDay bool           // it has dates instead of times, or one of allDayFlags
}

// readTiming reads the start and end of e. calendarZone is the zone of the whole calendar, and may be nil.
func readTiming(e *component, calendarZone *time.Location) (timing, error) {
	p, ok := e.property("DTSTART")
	if !ok {
		return timing{}, errors.New("has no DTSTART")
	}
	start, err := parseStamp(p)
	if err != nil {
		return timing{}, fmt.Errorf("DTSTART: %w", err)
	}
	t := timing{start: start, zone: start.zone}
	t.allDay = start.isDate || slices.ContainsFunc(allDayFlags, func(flag string) bool {
		return strings.EqualFold(e.value(flag), "TRUE") || e.value(flag) == "1"
	})
	if start.zone == time.UTC && start.wall%daySeconds != 0 && calendarZone != nil && !t.allDay {
		t.zone = calendarZone
	}
	end := start
	if p, ok := e.property("DTEND"); ok && p.value != "" {
		if end, err = parseStamp(p); err != nil {
			return t, fmt.Errorf("DTEND: %w", err)
		}
	} else if text := e.value("DURATION"); text != "" {
		if end, err = addDuration(start, text); err != nil {
			return t, err
		}
	}
	t.cover(start, end)
	return t, nil
}

// cover sets the days of an occurrence from start to end.
func (t *timing) cover(start, end stamp) {
	from, to := t.wallTime(start), t.wallTime(end)
	t.day, t.offset, t.doubt = dayAt(from), 0, nil
	if t.allDay {
		// All-day times in another zone are the author's midnights. They differ by an hour across a clock change.
		length := to - from
		t.days = dayAt(length + daySeconds/2)
		deviation := max(length-t.days*daySeconds, t.days*daySeconds-length)
		if length == 0 || (t.days > 0 && deviation <= hourSeconds+60) {
			t.day = nearestDay(from)
		} else {
			t.days = dayAt(to-1) - t.day + 1
		}
		t.days = max(t.days, 1)
		if length < 0 {
			t.doubt = endsBeforeStart
		}
		return
	}
	// Many programs write a whole day as 00:00 to 23:59, some from 00:01, and some as midnight without a length.
	if from == to && from%daySeconds == 0 {
		to += daySeconds
	}
	first, next := dayAt(from-61)+1, dayAt(to+60)
	t.offset, t.days = first-t.day, max(next-first, 0)
	if t.days == 0 {
		t.doubt = noWholeDay
	} else if t.offset > 0 || to > next*daySeconds+60 {
		t.doubt = partlyCovered
	}
}

// wallTime returns the time of s on the event's clock.
func (t *timing) wallTime(s stamp) int64 {
	if s.zone == nil || t.zone == nil || s.zone == t.zone {
		return s.wall
	}
	w := time.Unix(s.wall, 0).UTC()
	at := time.Date(w.Year(), w.Month(), w.Day(), w.Hour(), w.Minute(), w.Second(), 0, s.zone)
	_, offset := at.In(t.zone).Zone()
	return at.Unix() + int64(offset)
}

// dayOf returns the start day of the occurrence that s refers to.
func (t *timing) dayOf(s stamp) int64 {
	wall := t.wallTime(s)
	if s.isDate {
		return dayAt(wall)
	}
	if t.allDay && !t.start.isDate {
		// Occurrences start at about the same time of day as the first one, which may be the evening before.
		return t.day + dayAt(wall-t.start.wall+3*hourSeconds)
	}
	// Outlook refers to a day by its local midnight in UTC, and uses names for zones that only Windows knows.
	clock := wall - dayAt(wall)*daySeconds
	mayBeMidnight := s.zone == time.UTC && clock%(hourSeconds/4) == 0 && clock != daySeconds/2
	if t.zone == nil && t.start.wall%daySeconds == 0 && mayBeMidnight {
		return nearestDay(wall)
	}
	return dayAt(wall)
}

// lastDayOf returns the start day of the last occurrence that a rule's UNTIL allows.
func (t *timing) lastDayOf(until stamp) int64 {
	// Apple ends a series of dates one second before the author's midnight, written in UTC.
	if t.start.isDate && until.zone == time.UTC && (until.wall+1)%(hourSeconds/4) == 0 {
		return nearestDay(until.wall+1) - 1
	}
	return t.dayOf(until)
}

// occurrence returns the timing of an item of RDATE, which is a start or a period.
func (t timing) occurrence(item property) (timing, error) {
	var rest string
	item.value, rest, _ = strings.Cut(item.value, "/")
	start, err := parseStamp(item)
	if err != nil {
		return t, err
	}
	if rest == "" {
		t.day, t.doubt = t.dayOf(start), nil
		return t, nil
	}
	item.value = rest
	end, err := parseStamp(item)
	if strings.Contains(rest, "P") {
		end, err = addDuration(start, rest)
	}
	t.cover(start, end)
	return t, err
}

// dayAt returns the day that contains a wall time.
func dayAt(wall int64) int64 {
	if wall < 0 {
		wall -= daySeconds - 1
	}
	return wall / daySeconds
}

// nearestDay returns the day that begins at a UTC time in a zone between Hawaii (-10) and New Zealand (+13).
func nearestDay(wall int64) int64 { return dayAt(wall + 13*hourSeconds) }

var separatorRemover = strings.NewReplacer("-", "", ":", "", " ", "", "\t", "")

// parseStamp reads a value such as 20261224 or 20261224T120000Z.
func parseStamp(p property) (stamp, error) {
	text, isUTC := strings.CutSuffix(strings.ToUpper(separatorRemover.Replace(p.value)), "Z")
	text, endsDay := strings.CutSuffix(text, "T240000")
	const layout = "20060102T150405"
	isDate := len(text) == len("20060102")
	if !isDate && len(text) != len(layout) && len(text) != len("20060102T1504") {
		return stamp{}, fmt.Errorf("%.40q is not a date such as 20261224 or 20261224T120000", p.value)
	}
	at, err := time.Parse(layout[:len(text)], text)
	if err != nil {
		return stamp{}, fmt.Errorf("%.40q is not a valid date", p.value)
	}
	s := stamp{wall: at.Unix(), isDate: isDate && !endsDay}
	if endsDay {
		s.wall += daySeconds
	}
	switch {
	case s.isDate:
	case isUTC:
		s.zone = time.UTC
	default:
		s.zone = loadZone(p.param("TZID"))
	}
	return s, nil
}

// loadZone returns the zone with an IANA name, or nil.
func loadZone(name string) *time.Location {
	if name == "" {
		return nil
	}
	zone, _ := zones.Load(name) // times in an unknown zone are taken as they are written
	return zone
}

var durationForm = regexp.MustCompile(
	`^([+-]?)P(?:(\d{1,9})W)?(?:(\d{1,9})D)?(?:T(?:(\d{1,9})H)?(?:(\d{1,9})M)?(?:(\d{1,9})S)?)?$`)

// addDuration returns start plus a duration such as P1D, P2W or PT8H.
func addDuration(start stamp, text string) (stamp, error) {
	match := durationForm.FindStringSubmatch(strings.ToUpper(text))
	if match == nil {
		return start, fmt.Errorf("DURATION %.40q is not a duration such as P1D", text)
	}
	for i, unit := range []int64{7 * daySeconds, daySeconds, hourSeconds, 60, 1} {
		n, _ := strconv.ParseInt(match[1]+match[i+2], 10, 64) // an absent unit is 0
		start.wall += n * unit
	}
	return start, nil
}

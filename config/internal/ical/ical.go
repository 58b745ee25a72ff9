// Package ical finds the days off in an iCalendar file (RFC 5545), that is, the days that its events cover completely.
// A [Reader] parses a file into a [Calendar].
//
// Users often download these files without reading them. The package therefore accepts common deviations from the
// standard, rejects incomplete files, reports the events that it ignores, and limits the work that a file can cause. It
// reads no clock and starts no goroutines.
package ical

import (
	"errors"
	"fmt"
	"strings"
	"time"
)

// Days are counted from 1970-01-01. Schedules end with the year 2099, so only days from 0 to maxDay are returned.
const (
	maxDay        = 47481 // 2099-12-31
	secondsPerDay = 24 * 60 * 60
)

// Calendar holds the days off, such as public holidays, that one iCalendar file lists.
type Calendar struct {
	// Spans holds pairs of a first and a last day, counted from 1970-01-01. The spans are sorted, and neither overlap
	// nor touch.
	Spans    [][2]int64
	Warnings []Warning
}

// Warning describes a group of events that were ignored, or may have been misread, for the same reason.
type Warning struct {
	Line    int // line of the first such event
	Message string
	Hint    string
}

// Error explains why a file can't be used.
type Error struct {
	Line    int // 0 if the error concerns the whole file
	Message string
	Hint    string
}

func (e *Error) Error() string { return e.Message }

// maxSteps is the work budget of a Reader. A step examines one day or skips one month. From 2026 to 2099, a yearly
// event needs about 3,000 steps and a weekly one 30,000.
const maxSteps = 20_000_000

var errTooMuchWork = errors.New("the calendar files have too many repeating events")

// Reader reads iCalendar files. It limits the total work spent on all the files that it reads. The zero value is ready
// for use.
type Reader struct {
	steps int64
}

// chargeWorkBudget counts n steps of work against the Reader's limit. It returns errTooMuchWork if the limit is
// exceeded.
func (r *Reader) chargeWorkBudget(n int64) error {
	r.steps += n
	if r.steps > maxSteps {
		return errTooMuchWork
	}
	return nil
}

// Read returns the days off in text, which holds one or more calendars. Its errors are of type *Error.
func (r *Reader) Read(text string) (*Calendar, error) {
	c := &daysOffCollector{reader: r, deltas: make([]int32, maxDay+2)}
	if err := parseCalendars(text, c.addCalendar); err != nil {
		return nil, err
	}
	return &Calendar{Spans: c.mergedDayRanges(), Warnings: c.warnings.toWarnings()}, nil
}

// daysOffCollector accumulates the days off and the warnings of one file.
type daysOffCollector struct {
	reader *Reader
	// deltas holds, for each day, the number of occurrences that begin on it minus those that ended the day before.
	deltas   []int32
	warnings warningCollector
}

// addCalendar adds the events of one VCALENDAR.
func (c *daysOffCollector) addCalendar(cal *component) error {
	cal.events = c.removeMovedEvents(removeSupersededEvents(cal.events))
	allCanceled := strings.EqualFold(cal.value("METHOD"), "CANCEL")
	zone := loadZone(cal.value("X-WR-TIMEZONE"))
	replaced := make(map[string][]dateTime) // RECURRENCE-IDs, by UID
	canceledSeries := make(map[string]bool) // by UID
	marksDaysOff := false
	for _, e := range cal.events {
		if id, ok := e.property("RECURRENCE-ID"); ok && e.value("UID") != "" {
			at, err := parseDateTime(id)
			if err != nil {
				return eventError(e, fmt.Errorf("RECURRENCE-ID: %w", err))
			}
			replaced[e.value("UID")] = append(replaced[e.value("UID")], at)
		}
		if isCanceled(e) && e.value("RRULE") != "" && e.value("RECURRENCE-ID") == "" {
			canceledSeries[e.value("UID")] = true
		}
		marksDaysOff = marksDaysOff || isMarkedDayOff(e)
	}
	for _, e := range cal.events {
		ids := replaced[e.value("UID")]
		id, isReplacement := e.property("RECURRENCE-ID")
		if isReplacement {
			ids = nil
		}
		if strings.EqualFold(id.param("RANGE"), "THISANDFUTURE") {
			c.warnings.add(warnChangesSeries, e)
		}
		inCanceledSeries := isReplacement && canceledSeries[e.value("UID")]
		if allCanceled || isCanceled(e) || inCanceledSeries {
			if !isReplacement {
				c.warnings.add(warnCanceled, e)
			}
			continue
		}
		if isMarkedWorkingDay(e) {
			c.warnings.add(warnMarkedWorkingDay, e)
			continue
		}
		if err := c.addEvent(e, zone, ids, marksDaysOff); err != nil {
			return eventError(e, err)
		}
	}
	return nil
}

func isCanceled(e *component) bool { return strings.EqualFold(e.value("STATUS"), "CANCELLED") }

func eventError(e *component, err error) error {
	hint := "correct or remove the event"
	if errors.Is(err, errTooMuchWork) {
		hint = "remove those that aren't days off, or give them an end date"
	}
	return &Error{e.line, fmt.Sprintf("event %s: %v", e.displayName(), err), hint}
}

// addEvent records every occurrence of the event e as days off. replacedStarts lists occurrences to skip, because other
// events replace them.
//
// Some calendars explicitly mark their days off. If calendarMarksDaysOff is true, an event without the mark causes a
// warning, but is still recorded.
func (c *daysOffCollector) addEvent(
	e *component, zone *time.Location, replacedStarts []dateTime, calendarMarksDaysOff bool,
) error {
	t, err := readTiming(e, zone)
	if err != nil {
		return err
	}
	if t.warning != nil {
		c.warnings.add(t.warning, e)
	}
	lacksDayOffMark := calendarMarksDaysOff && !isMarkedDayOff(e)
	if t.days > 0 && (isWellKnownNonHoliday(e) || lacksDayOffMark) {
		c.warnings.add(warnLikelyWorkingDay, e)
	}
	removed, err := c.excludedStartDays(e, t, replacedStarts)
	if err != nil {
		return err
	}
	add := func(day int64) {
		if !removed[day] {
			c.addDayRange(day+t.offset, t.days)
		}
	}
	for item := range splitListProperties(e.properties["RDATE"]) {
		extra, err := t.timingForRDATE(item)
		if err != nil {
			return fmt.Errorf("RDATE: %w", err)
		}
		if extra.warning != nil {
			c.warnings.add(extra.warning, e)
		}
		if !removed[extra.day] {
			c.addDayRange(extra.day+extra.offset, extra.days)
		}
	}
	if _, isReplacement := e.property("RECURRENCE-ID"); isReplacement {
		add(t.day)
		return nil // some applications copy the series' rule into a replacement, so ignore it
	}
	ended, err := c.expandRules(e, "RRULE", t, add)
	if !ended {
		add(t.day) // the start day counts even if it doesn't match the rule
	}
	return err
}

// excludedStartDays returns the start days of the occurrences of e that must be skipped. An occurrence is skipped if an
// EXDATE or EXRULE excludes it, or if another event replaces it.
func (c *daysOffCollector) excludedStartDays(e *component, t eventTiming, replaced []dateTime) (map[int64]bool, error) {
	removed := make(map[int64]bool)
	for _, at := range replaced {
		removed[t.occurrenceStartDay(at)] = true
	}
	for item := range splitListProperties(e.properties["EXDATE"]) {
		at, err := parseDateTime(item)
		if err != nil {
			return nil, fmt.Errorf("EXDATE: %w", err)
		}
		removed[t.occurrenceStartDay(at)] = true
	}
	if _, err := c.expandRules(e, "EXRULE", t, func(day int64) { removed[day] = true }); err != nil {
		return nil, err
	}
	// Charge for this work, because many events may share a UID and thus one long list of replacements.
	return removed, c.reader.chargeWorkBudget(int64(len(replaced) + 3*len(removed)))
}

// expandRules calls visit for each day that matches one of the event's recurrence rules. propertyName is RRULE or
// EXRULE.
//
// Some applications delete a recurring event by making its rule end before the event's first day. In that case, ended
// is true.
func (c *daysOffCollector) expandRules(
	e *component, propertyName string, t eventTiming, visit func(day int64),
) (ended bool, _ error) {
	if t.days == 0 {
		return false, nil
	}
	for _, p := range e.properties[propertyName] {
		if p.value == "" {
			continue
		}
		r, err := parseRecurrenceRule(p.value, t)
		if err != nil {
			return false, fmt.Errorf("%s: %w", propertyName, err)
		}
		matches, err := r.forEachMatchingDay(c.reader, visit)
		if err != nil {
			return false, err
		}
		ended = ended || r.last < r.first
		if r.hasBadLimit {
			c.warnings.add(warnIgnoredLimit, e)
		}
		if matches == 0 && t.day <= maxDay {
			c.warnings.add(warnNeverRepeats, e)
		} else if r.monthAssumed {
			c.warnings.add(warnMonthAssumed, e)
		}
	}
	return ended, nil
}

func (c *daysOffCollector) addDayRange(first, days int64) {
	from := max(first, 0)
	end := min(first+days, maxDay+1)
	if from < end {
		c.deltas[from]++
		c.deltas[end]--
	}
}

func (c *daysOffCollector) mergedDayRanges() (spans [][2]int64) {
	var active int32
	for day, delta := range c.deltas {
		if active == 0 && delta > 0 {
			spans = append(spans, [2]int64{int64(day), 0})
		}
		active += delta
		if active > 0 {
			spans[len(spans)-1][1] = int64(day)
		}
	}
	return spans
}

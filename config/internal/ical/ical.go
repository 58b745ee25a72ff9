// Package ical finds the days off in an iCalendar file (RFC 5545): the days that its events cover completely.
//
// Files are often downloaded unread. The package therefore accepts the usual deviations from the standard, rejects
// incomplete files, reports the events that it leaves out, and bounds its work. It reads no clock.
package ical

import (
	"errors"
	"fmt"
	"strings"
	"time"
)

// Days are counted from 1970-01-01. Schedules end with 2099, so only days from 0 to lastDay are returned.
const (
	lastDay    = 47481 // 2099-12-31
	daySeconds = 24 * 60 * 60
)

// Calendar holds the days off in one file.
type Calendar struct {
	// Spans are pairs of a first and a last day, counted from 1970-01-01. They are sorted and don't touch.
	Spans    [][2]int64
	Warnings []Warning
}

// Warning names the events that share a reason for doubt.
type Warning struct {
	Line    int // of the first such event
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

// maxSteps is a Reader's budget. A step examines one day or skips one month. From 2026 to 2099, a yearly event
// needs about 3,000 steps and a weekly one 30,000.
const maxSteps = 20_000_000

var errTooMuchWork = errors.New("the calendar files have too many repeating events")

// Reader reads files under one shared limit on the work. The zero value is ready for use.
type Reader struct {
	steps int64
}

// spend charges n steps to the budget.
func (r *Reader) spend(n int64) error {
	r.steps += n
	if r.steps > maxSteps {
		return errTooMuchWork
	}
	return nil
}

// Read returns the days off in text, which holds one or more calendars. Its errors are of type *Error.
func (r *Reader) Read(text string) (*Calendar, error) {
	c := &collector{reader: r, changes: make([]int32, lastDay+2)}
	if err := parse(text, c.addCalendar); err != nil {
		return nil, err
	}
	return &Calendar{Spans: c.spans(), Warnings: c.doubts.warnings()}, nil
}

// collector gathers the days and warnings of one file.
type collector struct {
	reader *Reader
	// changes holds, for each day, the number of occurrences that begin on it minus those that ended the day before.
	changes []int32
	doubts  doubts
}

// addCalendar adds the events of one VCALENDAR.
func (c *collector) addCalendar(cal *component) error {
	cal.events = c.removeMoved(removeSuperseded(cal.events))
	allCanceled := strings.EqualFold(cal.value("METHOD"), "CANCEL")
	zone := loadZone(cal.value("X-WR-TIMEZONE"))
	replaced := make(map[string][]stamp)    // RECURRENCE-IDs, by UID
	canceledSeries := make(map[string]bool) // by UID
	marksDaysOff := false
	for _, e := range cal.events {
		if id, ok := e.property("RECURRENCE-ID"); ok && e.value("UID") != "" {
			at, err := parseStamp(id)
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
			c.doubts.add(changesSeries, e)
		}
		if allCanceled || isCanceled(e) || (isReplacement && canceledSeries[e.value("UID")]) {
			if !isReplacement {
				c.doubts.add(canceled, e)
			}
			continue
		}
		if isMarkedWorkingDay(e) {
			c.doubts.add(markedWorkingDay, e)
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
	return &Error{e.line, fmt.Sprintf("event %s: %v", e.name(), err), hint}
}

// addEvent adds all occurrences of e, except those that other events replace.
func (c *collector) addEvent(e *component, zone *time.Location, replaced []stamp, marksDaysOff bool) error {
	t, err := readTiming(e, zone)
	if err != nil {
		return err
	}
	if t.doubt != nil {
		c.doubts.add(t.doubt, e)
	}
	if t.days > 0 && (looksLikeWorkingDay(e) || (marksDaysOff && !isMarkedDayOff(e))) {
		c.doubts.add(likelyWorkingDay, e)
	}
	removed, err := c.removedDays(e, t, replaced)
	if err != nil {
		return err
	}
	add := func(day int64) {
		if !removed[day] {
			c.addSpan(day+t.offset, t.days)
		}
	}
	for item := range listItems(e.properties["RDATE"]) {
		extra, err := t.occurrence(item)
		if err != nil {
			return fmt.Errorf("RDATE: %w", err)
		}
		if extra.doubt != nil {
			c.doubts.add(extra.doubt, e)
		}
		if !removed[extra.day] {
			c.addSpan(extra.day+extra.offset, extra.days)
		}
	}
	if _, isReplacement := e.property("RECURRENCE-ID"); isReplacement {
		add(t.day)
		return nil // some programs copy the series' rule into it
	}
	ended, err := c.expandRules(e, "RRULE", t, add)
	if !ended {
		add(t.day) // also if it doesn't match the rule
	}
	return err
}

// removedDays returns the days on which no occurrence of e starts, whatever its rules say.
func (c *collector) removedDays(e *component, t timing, replaced []stamp) (map[int64]bool, error) {
	removed := make(map[int64]bool)
	for _, at := range replaced {
		removed[t.dayOf(at)] = true
	}
	for item := range listItems(e.properties["EXDATE"]) {
		at, err := parseStamp(item)
		if err != nil {
			return nil, fmt.Errorf("EXDATE: %w", err)
		}
		removed[t.dayOf(at)] = true
	}
	if _, err := c.expandRules(e, "EXRULE", t, func(day int64) { removed[day] = true }); err != nil {
		return nil, err
	}
	// Many events may share a UID, and with it a long list of replacements.
	return removed, c.reader.spend(int64(len(replaced) + 3*len(removed)))
}

// expandRules calls visit with each day that matches one of e's properties of the given name. It reports whether a
// rule ends before the event starts, which is how some programs delete a series.
func (c *collector) expandRules(e *component, name string, t timing, visit func(day int64)) (ended bool, _ error) {
	if t.days == 0 {
		return false, nil
	}
	for _, p := range e.properties[name] {
		if p.value == "" {
			continue
		}
		r, err := parseRule(p.value, t)
		if err != nil {
			return false, fmt.Errorf("%s: %w", name, err)
		}
		matches, err := r.expand(c.reader, visit)
		if err != nil {
			return false, err
		}
		ended = ended || r.last < r.first
		if r.hasBadLimit {
			c.doubts.add(ignoredLimit, e)
		}
		if matches == 0 && t.day <= lastDay {
			c.doubts.add(neverRepeats, e)
		} else if r.monthAssumed {
			c.doubts.add(monthAssumed, e)
		}
	}
	return ended, nil
}

func (c *collector) addSpan(first, days int64) {
	from, end := max(first, 0), min(first+days, lastDay+1)
	if from < end {
		c.changes[from]++
		c.changes[end]--
	}
}

func (c *collector) spans() (spans [][2]int64) {
	var open int32
	for day, change := range c.changes {
		if open == 0 && change > 0 {
			spans = append(spans, [2]int64{int64(day), 0})
		}
		open += change
		if open > 0 {
			spans[len(spans)-1][1] = int64(day)
		}
	}
	return spans
}

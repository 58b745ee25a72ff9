package ical

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
)

// An event may repeat, which makes it a series of occurrences. These iCalendar properties define the occurrences:
//   - DTSTART is the first occurrence. RRULE adds more by a rule, and RDATE adds more by date.
//   - EXRULE removes occurrences by a rule, and EXDATE removes them by date.
//   - RECURRENCE-ID marks an event as the replacement for one occurrence of the series that has the same UID.
//
// Only whole days count as days off. Days are numbered from 1970-01-01.

// daysOffCollector accumulates the days off and the warnings of one file.
type daysOffCollector struct {
	reader *Reader
	// deltas is indexed by day. Each occurrence adds 1 on its first day, and subtracts 1 on the day after its last.
	// A day is thus a day off if the running sum up to that day is positive.
	deltas   []int32
	warnings warningCollector
}

// addCalendar records the days off that the events of one calendar cover.
func (c *daysOffCollector) addCalendar(cal *component) error {
	cal.events = removeSupersededEvents(cal.events)
	cal.events = c.removeMovedEvents(cal.events)
	series, err := findSeriesChanges(cal.events)
	if err != nil {
		return err
	}
	allCanceled := strings.EqualFold(cal.value("METHOD"), "CANCEL")
	zone := loadZone(cal.value("X-WR-TIMEZONE"))
	someEventHasDayOffMark := slices.ContainsFunc(cal.events, isMarkedDayOff)

	for _, e := range cal.events {
		uid := e.value("UID")
		recurrenceID, isReplacement := e.property("RECURRENCE-ID")
		replacesLaterOccurrences := strings.EqualFold(recurrenceID.param("RANGE"), "THISANDFUTURE")
		if replacesLaterOccurrences {
			c.warnings.add(warnChangesSeries, e) // not supported: only one occurrence is replaced
		}

		inCanceledSeries := isReplacement && series.canceled[uid]
		if allCanceled || isCanceled(e) || inCanceledSeries {
			if !isReplacement { // warn about whole events, not about single occurrences
				c.warnings.add(warnCanceled, e)
			}
			continue
		}
		if isMarkedWorkingDay(e) {
			c.warnings.add(warnMarkedWorkingDay, e)
			continue
		}

		// A series leaves out its replaced occurrences. The replacements share its UID, but must stay.
		var replacedStarts []dateTime
		if !isReplacement {
			replacedStarts = series.replacedStarts[uid]
		}
		lacksDayOffMark := someEventHasDayOffMark && !isMarkedDayOff(e)
		if err := c.addEvent(e, zone, replacedStarts, lacksDayOffMark); err != nil {
			return eventError(e, err)
		}
	}
	return nil
}

// seriesChanges records the changes to a calendar's repeating events. A whole event can be canceled, or a single
// occurrence can be replaced. Both maps are keyed by the event's UID.
type seriesChanges struct {
	replacedStarts map[string][]dateTime // the original start of each replaced occurrence
	canceled       map[string]bool
}

func findSeriesChanges(events []*component) (seriesChanges, error) {
	series := seriesChanges{replacedStarts: make(map[string][]dateTime), canceled: make(map[string]bool)}
	for _, e := range events {
		uid := e.value("UID")
		recurrenceID, isReplacement := e.property("RECURRENCE-ID")
		if isReplacement && uid != "" {
			start, err := parseDateTime(recurrenceID)
			if err != nil {
				return seriesChanges{}, eventError(e, fmt.Errorf("RECURRENCE-ID: %w", err))
			}
			series.replacedStarts[uid] = append(series.replacedStarts[uid], start)
		}

		// A replacement may carry a copy of the series' rule, so RRULE alone doesn't identify the series.
		isSeries := e.value("RRULE") != "" && recurrenceID.value == ""
		if isSeries && isCanceled(e) {
			series.canceled[uid] = true
		}
	}
	return series, nil
}

func isCanceled(e *component) bool { return strings.EqualFold(e.value("STATUS"), "CANCELLED") }

// eventError converts err to an [*Error] that names the event e.
func eventError(e *component, err error) error {
	hint := "correct or remove the event"
	if errors.Is(err, errTooMuchWork) {
		hint = "remove those that aren't days off, or give them an end date"
	}
	return &Error{Line: e.line, Message: fmt.Sprintf("event %s: %v", e.displayName(), err), Hint: hint}
}

// addEvent records the days of a calendar event as days off. It skips any occurrence whose start time is in
// replacedStarts.
//
// Set lacksDayOffMark if the calendar explicitly labels some events as days off, and this event has no such label.
// addEvent then warns that the event may be a working day.
func (c *daysOffCollector) addEvent(
	e *component, calendarZone *time.Location, replacedStarts []dateTime, lacksDayOffMark bool,
) error {
	timing, err := readEventTiming(e, calendarZone)
	if err != nil {
		return err
	}
	if timing.warning != nil {
		c.warnings.add(timing.warning, e)
	}
	if timing.wholeDays > 0 && (isWellKnownNonHoliday(e) || lacksDayOffMark) {
		c.warnings.add(warnLikelyWorkingDay, e)
	}

	excluded, err := c.excludedStartDays(e, timing, replacedStarts)
	if err != nil {
		return err
	}

	// Add the extra occurrences that RDATE lists one by one.
	for item := range splitListProperties(e.properties["RDATE"]) {
		extra, err := timing.timingForRDATE(item)
		if err != nil {
			return fmt.Errorf("RDATE: %w", err)
		}
		if extra.warning != nil {
			c.warnings.add(extra.warning, e)
		}
		if !excluded[extra.startDay] {
			c.addDayRange(extra.startDay+extra.daysToFirstWholeDay, extra.wholeDays)
		}
	}

	// Add the first occurrence, and those that the event's rules generate.
	addOccurrence := func(startDay int64) {
		if !excluded[startDay] {
			c.addDayRange(startDay+timing.daysToFirstWholeDay, timing.wholeDays)
		}
	}
	if _, isReplacement := e.property("RECURRENCE-ID"); isReplacement {
		// A replacement is a single occurrence, even though some applications copy the series' rule into it.
		addOccurrence(timing.startDay)
		return nil
	}
	endsBeforeStart, err := c.expandRules(e, "RRULE", timing, addOccurrence)
	if err != nil {
		return err
	}
	if endsBeforeStart {
		return nil // some applications delete a series this way
	}
	addOccurrence(timing.startDay) // the start day counts even if it doesn't match the rule
	return nil
}

// excludedStartDays returns the days on which an occurrence of the recurring event e must be left out. An occurrence is
// left out if e's EXDATE or EXRULE property excludes it, or if another event replaces it. replacedStarts holds the
// start times of the replaced occurrences.
func (c *daysOffCollector) excludedStartDays(
	e *component, timing eventTiming, replacedStarts []dateTime,
) (map[int64]bool, error) {
	excluded := make(map[int64]bool)
	for _, start := range replacedStarts {
		excluded[timing.occurrenceStartDay(start)] = true
	}
	for item := range splitListProperties(e.properties["EXDATE"]) {
		start, err := parseDateTime(item)
		if err != nil {
			return nil, fmt.Errorf("EXDATE: %w", err)
		}
		excluded[timing.occurrenceStartDay(start)] = true
	}
	exclude := func(day int64) { excluded[day] = true }
	if _, err := c.expandRules(e, "EXRULE", timing, exclude); err != nil {
		return nil, err
	}

	// The reader limits the total work. Count this part too, because many events may share a UID and thus one long list
	// of replacements.
	const stepsPerExcludedDay = 3
	steps := len(replacedStarts) + stepsPerExcludedDay*len(excluded)
	return excluded, c.reader.chargeWorkBudget(int64(steps))
}

// expandRules calls visit for each day that matches one of the event's recurrence rules. propertyName must be RRULE or
// EXRULE, and says which rules to use. endsBeforeStart is true if a rule ends before the event's first day.
func (c *daysOffCollector) expandRules(
	e *component, propertyName string, timing eventTiming, visit func(day int64),
) (endsBeforeStart bool, _ error) {
	if timing.wholeDays == 0 {
		return false, nil // the event covers no whole day, so its repetitions don't matter
	}
	for _, p := range e.properties[propertyName] {
		if p.value == "" {
			continue
		}
		rule, err := parseRecurrenceRule(p.value, timing)
		if err != nil {
			return false, fmt.Errorf("%s: %w", propertyName, err)
		}
		matchCount, err := rule.forEachMatchingDay(c.reader, visit)
		if err != nil {
			return false, err
		}
		if rule.last < rule.first {
			endsBeforeStart = true
		}

		if rule.hasBadLimit {
			c.warnings.add(warnIgnoredLimit, e)
		}
		startsInSupportedRange := timing.startDay <= maxDay // no rule can match after maxDay, the end of 2099
		if matchCount == 0 && startsInSupportedRange {
			c.warnings.add(warnNeverRepeats, e)
		} else if rule.monthAssumed {
			c.warnings.add(warnMonthAssumed, e)
		}
	}
	return endsBeforeStart, nil
}

// addDayRange marks a number of consecutive days as days off, beginning with first. It ignores days before 1970 or
// after maxDay.
func (c *daysOffCollector) addDayRange(first, days int64) {
	from := max(first, 0)
	end := min(first+days, maxDay+1)
	if from < end {
		c.deltas[from]++
		c.deltas[end]--
	}
}

// mergedDayRanges returns the first and last day of each span of consecutive days off, in order.
func (c *daysOffCollector) mergedDayRanges() (spans [][2]int64) {
	var covering int32 // the number of occurrences that cover the current day
	for day, delta := range c.deltas {
		startsSpan := covering == 0 && delta > 0
		covering += delta
		if startsSpan {
			spans = append(spans, [2]int64{int64(day), int64(day)})
		} else if covering > 0 {
			spans[len(spans)-1][1] = int64(day) // extend the current span
		}
	}
	return spans
}

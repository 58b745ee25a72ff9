package config

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	ics "github.com/arran4/golang-ical"
	"github.com/teambition/rrule-go"

	"github.com/syscollective/saltpeter/internal/cronexpr"
)

// iCalEnding is that of files in which companies and countries publish their holidays.
const iCalEnding = ".ics"

func isICal(name string) bool { return strings.HasSuffix(name, iCalEnding) }

// iCal is what an iCalendar file says of whole days.
type iCal struct {
	days    []string // as cronexpr.ParseDate writes them
	partial int      // events that last less than a day
	such    string   // the name of one
}

// maxDays bounds the days of a calendar, each repetition counted.
const maxDays = 1000

// lastYear is the last in which an event is repeated.
const lastYear = 2099

// readICal reads the events of an iCalendar file.
func readICal(data []byte) (c iCal, err error) {
	text, err := decodeText(data)
	if err != nil {
		return c, err
	}
	cal, err := ics.ParseCalendar(strings.NewReader(text))
	if err != nil {
		return c, fmt.Errorf("is not an iCalendar file: %w", err)
	}
	moved := make(map[string][]time.Time) // by event, the days of repetitions that have an event of their own
	for _, e := range cal.Events() {
		if p := e.GetProperty(ics.ComponentPropertyRecurrenceId); p != nil {
			if at, _, err := iCalTime(p.Value); err == nil {
				moved[e.Id()] = append(moved[e.Id()], at)
			}
		}
	}
	for _, e := range cal.Events() {
		name, partial := "", c.partial
		if p := e.GetProperty(ics.ComponentPropertySummary); p != nil {
			name = p.Value
		}
		if err := c.event(e, moved); err != nil {
			return c, fmt.Errorf("event %q: %w", name, err)
		}
		if c.partial > partial {
			c.such = name
		}
		if len(c.days) > maxDays {
			return c, fmt.Errorf("has more than %d days", maxDays)
		}
	}
	c.days = uniqueSorted(c.days)
	return c, nil
}

// event adds the days of one event.
func (c *iCal) event(e *ics.VEvent, moved map[string][]time.Time) error {
	if p := e.GetProperty(ics.ComponentPropertyStatus); p != nil && strings.EqualFold(p.Value, "CANCELLED") {
		return nil
	}
	start := e.GetProperty(ics.ComponentPropertyDtStart)
	if start == nil {
		return errors.New("has no DTSTART")
	}
	from, whole, err := iCalTime(start.Value)
	if err != nil {
		return err
	}
	length, err := iCalLength(e, from, whole)
	if err != nil {
		return err
	}
	if !whole { // it begins in the middle of its first day
		midnight := from.Truncate(24*time.Hour).AddDate(0, 0, 1)
		length -= midnight.Sub(from)
		from = midnight
	}
	days := int(length / (24 * time.Hour))
	if days < 1 {
		c.partial++
		return nil
	}
	rule := e.GetProperty(ics.ComponentPropertyRrule)
	if rule == nil || e.GetProperty(ics.ComponentPropertyRecurrenceId) != nil {
		c.add(from, days)
		return c.extra(e, days)
	}
	return errors.Join(c.repeated(e, rule.Value, from, days, moved[e.Id()]), c.extra(e, days))
}

// extra adds repetitions that stand alone.
func (c *iCal) extra(e *ics.VEvent, days int) error {
	all, err := iCalTimes(e, ics.ComponentPropertyRdate)
	for _, at := range all {
		c.add(at, days)
	}
	return err
}

// iCalTimes reads the lists of times that an event has of one kind.
func iCalTimes(e *ics.VEvent, kind ics.ComponentProperty) (all []time.Time, err error) {
	for _, p := range e.GetProperties(kind) {
		for text := range strings.SplitSeq(p.Value, ",") {
			at, _, err := iCalTime(text)
			if err != nil {
				return nil, err
			}
			all = append(all, at)
		}
	}
	return all, nil
}

func (c *iCal) add(from time.Time, days int) {
	text := from.Format(time.DateOnly)
	if days > 1 {
		text += ".." + from.AddDate(0, 0, days-1).Format(time.DateOnly)
	}
	c.days = append(c.days, text)
}

// repeated adds an event that comes again. What comes each year is written so; all else as its days.
func (c *iCal) repeated(e *ics.VEvent, text string, from time.Time, days int, moved []time.Time) error {
	rule, err := rrule.StrToROption(text)
	if err != nil {
		return fmt.Errorf("RRULE: %w", err)
	}
	left, err := iCalTimes(e, ics.ComponentPropertyExdate)
	if err != nil {
		return err
	}
	moved = slices.Concat(moved, left)
	if yearly := yearlyDay(rule, from); yearly != "" && days == 1 && len(moved) == 0 {
		c.days = append(c.days, yearly)
		return nil
	}
	rule.Dtstart = from
	if !rule.Until.IsZero() {
		rule.Until = rule.Until.Truncate(24 * time.Hour).Add(24*time.Hour - time.Second) // that day counts, whatever its time
	}
	r, err := rrule.NewRRule(*rule)
	if err != nil {
		return fmt.Errorf("RRULE: %w", err)
	}
	next := r.Iterator()
	for at, ok := next(); ok && at.Year() <= lastYear; at, ok = next() {
		if !slices.ContainsFunc(moved, func(m time.Time) bool { return m.Format(time.DateOnly) == at.Format(time.DateOnly) }) {
			c.add(at, days)
		}
		if len(c.days) > maxDays {
			return fmt.Errorf("has more than %d days", maxDays)
		}
	}
	return nil
}

// yearlyDay writes a rule without an end that means one day of each year, such as 25 dec or 4th thu nov; empty if it is another.
func yearlyDay(r *rrule.ROption, from time.Time) string {
	if r.Freq != rrule.YEARLY || r.Interval > 1 || r.Count > 0 || !r.Until.IsZero() || len(r.Bysetpos)+len(r.Byyearday)+len(r.Byweekno)+len(r.Byeaster) > 0 ||
		len(r.Bymonth) > 1 || len(r.Bymonthday) > 1 || len(r.Byweekday) > 1 {
		return ""
	}
	month, day := int(from.Month()), from.Day()
	if len(r.Bymonth) == 1 {
		month = r.Bymonth[0]
	}
	if len(r.Bymonthday) == 1 {
		day = r.Bymonthday[0]
	}
	text := fmt.Sprintf("%d %s", day, time.Month(month))
	if len(r.Byweekday) == 1 {
		n := r.Byweekday[0].N()
		nth := map[int]string{1: "1st", 2: "2nd", 3: "3rd", 4: "4th", -1: "last"}[n]
		if nth == "" || len(r.Bymonthday) > 0 || len(r.Bymonth) == 0 {
			return ""
		}
		text = fmt.Sprintf("%s %s %s", nth, time.Weekday((r.Byweekday[0].Day()+1)%7), time.Month(month))
	}
	written, err := cronexpr.ParseDate(text)
	if err != nil {
		return ""
	}
	return written
}

// iCalLength gives how long an event lasts: until its end, for its duration, or a day where it is given by its date.
func iCalLength(e *ics.VEvent, from time.Time, whole bool) (time.Duration, error) {
	if p := e.GetProperty(ics.ComponentPropertyDtEnd); p != nil {
		to, _, err := iCalTime(p.Value)
		return to.Sub(from), err
	}
	if p := e.GetProperty(ics.ComponentPropertyDuration); p != nil {
		return iCalDuration(p.Value)
	}
	if whole {
		return 24 * time.Hour, nil
	}
	return 0, nil
}

// iCalTime reads a date, or a time as the wall clock of its zone has it. Whole says that it is the beginning of a day.
func iCalTime(text string) (at time.Time, whole bool, err error) {
	text = strings.TrimSuffix(strings.TrimSpace(text), "Z")
	layout := "20060102T150405"
	if !strings.Contains(text, "T") {
		layout = "20060102"
	}
	at, err = time.Parse(layout, text)
	return at, err == nil && at.Equal(at.Truncate(24*time.Hour)), err
}

// iCalDuration reads such as P1D, P2W or PT8H.
func iCalDuration(text string) (d time.Duration, err error) {
	date, clock, _ := strings.Cut(strings.TrimPrefix(strings.TrimPrefix(text, "+"), "P"), "T")
	var n int
	for date != "" {
		var unit byte
		if _, err := fmt.Sscanf(date, "%d%c", &n, &unit); err != nil || unit != 'D' && unit != 'W' {
			return 0, fmt.Errorf("DURATION %q is not understood", text)
		}
		length := 24 * time.Hour
		if unit == 'W' {
			length *= 7
		}
		d += time.Duration(n) * length
		date = date[strings.IndexByte(date, unit)+1:]
	}
	if clock == "" {
		return d, nil
	}
	rest, err := time.ParseDuration(strings.ToLower(clock))
	return d + rest, err
}

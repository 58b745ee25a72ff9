package config

import (
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/internal/cronexpr"
	"github.com/syscollective/saltpeter/internal/units"
)

// calendars maps names to calendars.
type calendars map[string]calendar

// calendar is a named list of days.
type calendar struct {
	days   []string // one item for each date and each file, as a schedule stores them
	broken bool     // it has errors, so days are missing
}

// calendarName keeps names apart from dates, and out of the way of the text that a schedule keeps.
var calendarName = regexp.MustCompile(`^[\pL_][\pL\pN_-]*$`)

// readCalendars reads the key of that name. Beside days, it may name iCalendar files of the directory.
func (l *loader) readCalendars(r *reader) calendars {
	out := make(calendars)
	f, ok := r.get("calendars")
	switch {
	case !ok:
	case f.val.kind != kindMap:
		r.fail(f, "write calendars: {holidays: [25 dec, 2027-03-26]}", "is %s, expected named lists of days", f.val.described())
	default:
		in := newReader(&l.report, f.val, r.inner(f.name))
		for _, one := range f.val.fields {
			if _, err := cronexpr.ParseDate(one.name); err == nil || !calendarName.MatchString(one.name) {
				l.errorf(one.key.at(), in.inner(one.name), "write a name of letters, digits, - and _", "%s is not a valid calendar name", printable(one.name))
				continue
			}
			single := &value{scalar: scalar{kind: kindMap}, fields: []field{one}} // saves a search among all calendars
			out[one.name] = l.readCalendar(newReader(&l.report, single, in.path), one)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(l.iCals)) {
		if !l.iCals[name].used {
			l.warnf(place{src: newSource(name, "")}, "", "for example, calendars: {holidays: "+name+"} in "+configKey, "no calendar uses this file")
		}
	}
	return out
}

// readCalendar reads the dates and files of one calendar.
func (l *loader) readCalendar(in *reader, f field) calendar {
	var c calendar
	errorsBefore, lastDay := l.errors, ""
	for item, text := range in.textItems(f.name, true) {
		if !isICal(text) {
			if day, ok := in.day(item, text, func() string { return "" }); ok {
				c.days = append(c.days, day)
				lastDay = max(lastDay, endDate(day))
			}
			continue
		}
		file := l.iCals[text]
		if file == nil {
			in.fail(item, "put the file into the same directory", "there is no file %s", printable(text))
			continue
		}
		l.readICal(text, file)
		l.guard.enter(f.key.src.name)
		c.broken = c.broken || file.broken
		if file.days != "" {
			c.days = append(c.days, file.days)
			lastDay = max(lastDay, file.lastDay)
		}
	}
	c.broken = c.broken || l.errors > errorsBefore
	switch {
	case c.broken:
	case len(c.days) == 0:
		in.warn(f, "write its days, or leave it out", "has no days")
	case lastDay != "" && lastDay < l.today:
		in.warn(f, "add this year's dates", "has no future dates: the last one was %s", lastDay)
	}
	return c
}

// endDate returns the last day of a date or a span, or "" if it repeats every year.
func endDate(day string) string {
	end := day[max(0, len(day)-len(time.DateOnly)):]
	if _, err := time.Parse(time.DateOnly, end); err != nil {
		return ""
	}
	return end
}

// day reads one item of a list of days. If it is invalid, alternatives supplies the end of the hint.
func (r *reader) day(item field, text string, alternatives func() string) (string, bool) {
	day, err := cronexpr.ParseDate(text)
	if err != nil {
		r.fail(item, cronexpr.DateForms+alternatives(), "%v", err)
		return "", false
	}
	if warning := cronexpr.DateWarning(text, time.Now().UTC().Year()); warning != "" {
		r.warn(item, "correct the span, or list its days separately", "%s", warning)
	}
	return day, true
}

// except returns the days on which a job is not due, as a schedule stores them: each calendar's name with its days.
func (s *scheduleReader) except() string {
	var out []string
	size := 0
	for item, text := range s.textItems("except", true) {
		c, isCalendar := s.calendars[text]
		if !isCalendar {
			if day, ok := s.day(item, text, func() string { return s.suggestCalendar(text) }); ok {
				out = append(out, day)
			}
			continue
		}
		if c.broken {
			s.errors++ // the error is reported once, at the calendar
		}
		for _, days := range c.days {
			size += len(days)
		}
		if size > maxEncoded {
			s.fail(item, "use fewer calendars", "the job's calendars have more than %s", units.ShowSize(maxEncoded))
			return ""
		}
		out = append(out, text+"("+strings.Join(c.days, ",")+")")
	}
	return strings.Join(out, ",")
}

// maxCalendarsInHint is the most calendar names that a hint lists.
const maxCalendarsInHint = 20

// suggestCalendar returns the end of the hint for a text that is neither a date nor a calendar.
func (s *scheduleReader) suggestCalendar(text string) string {
	if near := didYouMeanInJob(s.reader.report, text, s.calendars); near != "" {
		return "; " + near
	}
	if len(s.calendars) == 0 || len(s.calendars) > maxCalendarsInHint {
		return ", or the name of a calendar in " + configKey
	}
	return ", or a calendar: " + strings.Join(slices.Sorted(maps.Keys(s.calendars)), ", ")
}

package config

import (
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/internal/model/cronexpr"
	"github.com/syscollective/saltpeter/internal/text/units"
)

// A calendar is a named list of days, such as public holidays. The saltpeter_config section defines it with dates and
// iCalendar files:
//
//	calendars: {holidays: [25 dec, 2027-03-26, company.ics]}
//
// A job skips those days with "except: holidays". Each such job stores its own copy of the days in its schedule.

// calendars maps calendar names to their definitions.
type calendars map[string]calendar

// calendar is a named list of days.
type calendar struct {
	days      []string // each item is a date, a date range, or all days of one iCalendar file
	hasErrors bool     // the definition has errors, so some days may be missing
}

// namePattern matches a valid name for a calendar or a resource. A leading digit is not allowed, because the name could
// be mistaken for a date. Commas and parentheses are not allowed, because schedules store a calendar in the form
// "holidays(25 dec,1 jan)".
var namePattern = regexp.MustCompile(`^[\pL_][\pL\pN_-]*$`)

// readCalendars reads the "calendars" setting, and warns about iCalendar files that no calendar uses.
func (l *loader) readCalendars(r *mapReader) calendars {
	out := make(calendars)
	if f, ok := r.lookUpKey("calendars"); ok {
		out = l.readCalendarMapping(r, f)
	}

	// l.iCals has all iCalendar files in the directory. Reading the calendars has marked those that they use.
	for _, name := range slices.Sorted(maps.Keys(l.iCals)) {
		if !l.iCals[name].used {
			hint := "for example, calendars: {holidays: " + name + "} in " + configKey
			wholeFile := sourcePosition{src: newSourceFile(name, "")}
			const noKeyPath = ""
			l.warnIgnoredf(wholeFile, noKeyPath, hint, "no calendar uses this file")
		}
	}
	return out
}

// readCalendarMapping reads the value of the "calendars" setting, which maps each calendar's name to its days.
func (l *loader) readCalendarMapping(r *mapReader, f yamlField) calendars {
	out := make(calendars)
	if f.val.kind != kindMap {
		r.reportWrongValue(f, "named lists of days", "write calendars: {holidays: [25 dec, 2027-03-26]}")
		return out
	}

	path := r.keyPath(f.name)
	for _, entry := range f.val.fields {
		_, err := cronexpr.NormalizeDate(entry.name)
		isDate := err == nil
		if isDate || !namePattern.MatchString(entry.name) {
			l.errorf(entry.key.pos(), joinPath(path, entry.name), "write a name of letters, digits, - and _",
				"%s is not a valid calendar name", replaceUnprintable(entry.name))
			continue
		}

		// readCalendar looks up the calendar's key in a mapReader, which searches linearly. Keep that fast with a
		// mapping that holds only this calendar.
		single := &yamlValue{kind: kindMap, fields: []yamlField{entry}}
		entryReader := newMapReader(&l.diagnosticReport, single, path)
		out[entry.name] = l.readCalendar(entryReader, entry)
	}
	return out
}

// readCalendar reads the dates and iCalendar files of one calendar. f is the calendar's entry in r's mapping.
func (l *loader) readCalendar(r *mapReader, f yamlField) calendar {
	var cal calendar
	var lastDay string           // the latest date so far, as YYYY-MM-DD, which sorts correctly as text
	errorsBefore := l.errorCount // r reports its errors to l, so this count includes them
	noHintSuffix := func() string { return "" }

	for item, text := range r.stringItems(f.name, allowScalar) {
		if !isICalFileName(text) {
			if dates, ok := r.readDateItem(item, text, noHintSuffix); ok {
				cal.days = append(cal.days, dates)
				lastDay = max(lastDay, lastDayOfRange(dates))
			}
			continue
		}

		file := l.iCals[text]
		if file == nil {
			r.reportError(item, "put the file into the same directory", "there is no file %s", replaceUnprintable(text))
			continue
		}
		// readICal fills in file on its first use, and reports the file's errors only then.
		l.readICal(text, file)
		l.guard.setCurrentFile(f.key.src.name) // blame a later timeout or panic on the YAML file again
		cal.hasErrors = cal.hasErrors || file.hasErrors
		if file.days != "" {
			cal.days = append(cal.days, file.days)
			lastDay = max(lastDay, file.lastDay)
		}
	}

	cal.hasErrors = cal.hasErrors || l.errorCount > errorsBefore
	if cal.hasErrors {
		return cal
	}
	switch {
	case len(cal.days) == 0:
		r.warn(f, "write its days, or leave it out", "has no days")
	case lastDay != "" && lastDay < l.today:
		r.warn(f, "add this year's dates", "has no future dates: the last one was %s", lastDay)
	}
	return cal
}

// lastDayOfRange returns the last day of a date range or of a single date, as YYYY-MM-DD. It returns "" for a date that
// repeats every year, such as "25 dec".
func lastDayOfRange(dates string) string {
	if len(dates) < len(time.DateOnly) {
		return ""
	}
	end := dates[len(dates)-len(time.DateOnly):]
	if _, err := time.Parse(time.DateOnly, end); err != nil {
		return ""
	}
	return end
}

// readDateItem parses one date or date range, and returns it in canonical form. If the text is invalid, it reports an
// error and returns false. hintSuffix supplies extra advice for that error.
func (r *mapReader) readDateItem(item yamlField, text string, hintSuffix func() string) (string, bool) {
	dates, err := cronexpr.NormalizeDate(text)
	if err != nil {
		r.reportError(item, cronexpr.DateHint+hintSuffix(), "%v", err)
		return "", false
	}
	if warning := cronexpr.DateRangeWarning(text, time.Now().UTC().Year()); warning != "" {
		r.warn(item, "correct the span, or list its days separately", "%s", warning)
	}
	return dates, true
}

// readExcludedDays reads the "except" key, which lists the days on which a job is not due. It returns them in the form
// that a schedule stores, such as "holidays(25 dec,1 jan),2026-12-24".
func (s *scheduleReader) readExcludedDays() string {
	var out []string
	calendarBytes := 0
	for item, text := range s.stringItems("except", allowScalar) {
		cal, isCalendar := s.calendars[text]
		if !isCalendar {
			suggestCalendars := func() string { return s.calendarHintSuffix(text) }
			if dates, ok := s.readDateItem(item, text, suggestCalendars); ok {
				out = append(out, dates)
			}
			continue
		}
		if cal.hasErrors {
			// Make the job invalid without adding a message. The calendar's own error already explains why.
			s.errorCount++
		}

		for _, days := range cal.days {
			calendarBytes += len(days)
		}
		if calendarBytes > maxEncodedSize {
			s.reportError(item, "use fewer calendars", "the job's calendars have more than %s",
				units.FormatSize(maxEncodedSize))
			return ""
		}
		out = append(out, text+"("+strings.Join(cal.days, ",")+")")
	}
	return strings.Join(out, ",")
}

// maxCalendarsInHint is the maximum number of calendar names that a hint lists.
const maxCalendarsInHint = 20

// calendarHintSuffix returns the end of an error hint, such as ", or a calendar: holidays, freeze". The hint is about
// an invalid item in a job's "except" list. The text argument is that item.
func (s *scheduleReader) calendarHintSuffix(text string) string {
	if suggestion := didYouMeanIfFewNames(s.mapReader.diagnosticReport, text, s.calendars); suggestion != "" {
		return "; " + suggestion
	}
	if len(s.calendars) == 0 || len(s.calendars) > maxCalendarsInHint {
		return ", or the name of a calendar in " + configKey
	}
	return ", or a calendar: " + strings.Join(slices.Sorted(maps.Keys(s.calendars)), ", ")
}

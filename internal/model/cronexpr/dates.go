package cronexpr

import (
	"slices"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/internal/text/units"
)

// This file limits the dates on which a schedule is due, beyond its cron fields. Two options do that. Options.Every
// keeps only every nth day, week or month, and Options.Except removes listed days, such as holidays. A day that matches
// the cron fields but is removed by one of the options is "skipped".

// dayFilter restricts a schedule's days according to Options.Every and Options.Except.
type dayFilter struct {
	every  *recurrence // nil if Options.Every is empty
	except *Calendars  // nil if Options.Except is empty

	// usesWorkdays is true if the schedule refers to working days, as in `15W` or `LW`. An excluded day is not a
	// working day, so the two day fields must be evaluated again for each month that has excluded days.
	usesWorkdays       bool
	domItems, dowItems []fieldItem // the day-of-month and day-of-week fields; set only if usesWorkdays is true
	matchEither        bool        // a day needs to match only one of those two fields
}

// compileDayFilter parses opts.Every and opts.Except, and stores the result in s.filter. items holds the schedule's
// parsed cron fields.
func (s *Schedule) compileDayFilter(items [7][]fieldItem, opts Options) (errs Errors) {
	if opts.Every == "" && opts.Except == "" {
		return nil
	}
	s.filter = &dayFilter{matchEither: s.combinesDayFieldsWithOr(opts.DayMatchOr)}

	var err error
	if opts.Every != "" {
		s.filter.every, err = parseRecurrence(opts.Every)
		if err != nil {
			errs = append(errs, FieldError{Field: "every", Len: len(opts.Every), Msg: err.Error(), Hint: everyHint})
		}
	}
	if opts.Except != "" {
		s.filter.except, err = parseCalendarsCached(opts.Except)
		if err != nil {
			errs = append(errs, FieldError{Field: "except", Len: len(opts.Except), Msg: err.Error(), Hint: DateHint})
		}
	}

	isWorkdayItem := func(it fieldItem) bool { return it.kind == kindNearestWorkday || it.kind == kindLastWorkday }
	if slices.ContainsFunc(items[posDom], isWorkdayItem) {
		s.filter.usesWorkdays = true
		s.filter.domItems = items[posDom]
		s.filter.dowItems = items[posDow]
	}
	return errs
}

// filterDaysInMonth applies the filter to one month, and returns the days that remain. d is any date in that month, and
// matchingDays holds the days that match the cron fields. In both matchingDays and the result, bit n stands for day n.
func (f *dayFilter) filterDaysInMonth(d date, matchingDays uint32) uint32 {
	if f.except != nil {
		excluded := f.except.allDays[monthIndex(d)] // one bit per day, like matchingDays
		if f.usesWorkdays && excluded != 0 {
			month := monthLayout{
				length:       monthLen(d.year, d.month),
				firstWeekday: weekday(d.monthStart),
				excludedDays: excluded,
			}
			matchingDays = month.matchDayFields(f.domItems, f.dowItems, f.matchEither)
		}
		matchingDays &^= excluded
	}
	if f.every != nil && matchingDays != 0 {
		matchingDays &= f.every.selectedDaysInMonth(d)
	}
	return matchingDays
}

// maxNamedExceptions is the maximum number of excluded calendars and dates that a schedule's description lists by name.
const maxNamedExceptions = 3

// describe returns the text that the filter adds to a schedule's description, such as ", except holidays".
func (f *dayFilter) describe() string {
	var b strings.Builder
	if f.every != nil {
		b.WriteString(", " + f.every.String())
	}
	if f.except != nil {
		if names := f.except.Names(); len(names) > 0 {
			b.WriteString(", except " + units.JoinNames(names, len(names), maxNamedExceptions))
		}
	}
	return b.String()
}

// ExcludedDateNames returns the names of the calendars and dates that the schedule excludes.
func (s *Schedule) ExcludedDateNames() []string {
	if s.filter == nil || s.filter.except == nil {
		return nil
	}
	return s.filter.except.Names()
}

// SkipReason explains why the schedule skips the day of t even though the cron fields match that day. Examples are
// "holidays" and "every 2 weeks from 2026-01-10". It returns "" if the day is not skipped in this way.
func (s *Schedule) SkipReason(t time.Time) string {
	if s.filter == nil {
		return ""
	}
	return s.skipReasonOn(t.In(s.loc).Date())
}

// ExcludesDay reports whether Options.Except lists the day of t in the schedule's time zone. Unlike SkipReason, it
// doesn't ask whether the schedule would otherwise be due on that day.
func (s *Schedule) ExcludesDay(t time.Time) bool {
	if s.filter == nil || s.filter.except == nil {
		return false
	}
	year, month, day := t.In(s.loc).Date()
	return s.filter.except.NameOfListContaining(year, int(month), day) != ""
}

// skipReasonOn is like SkipReason, for a date in the schedule's time zone. s.filter must not be nil.
func (s *Schedule) skipReasonOn(year int, month time.Month, day int) string {
	for _, entry := range s.entries { // the list itself matches no day
		if reason := entry.skipReasonOn(year, month, day); reason != "" {
			return reason
		}
	}
	if year < minYear || year > maxYear {
		return ""
	}

	d := date{year: year, month: int(month), day: day, monthStart: epochDayOfMonthStart(year, int(month))}
	isSkipped := hasBit(s.daysMatchingCronFields(d), day) && !s.dayMatches(d) // dayMatches also applies the filter
	if !isSkipped {
		return ""
	}

	// The recurrence takes precedence, because the day would be skipped even without the calendar.
	if s.filter.every != nil && !hasBit(s.filter.every.selectedDaysInMonth(d), day) {
		return s.filter.every.String()
	}
	if s.filter.except != nil {
		return s.filter.except.NameOfListContaining(year, int(month), day)
	}
	return ""
}

// skippedDaysBetween returns the days from start to end that are skipped because of Options.Every or Options.Except. It
// returns at most maxExplanationItems days.
func (s *Schedule) skippedDaysBetween(start, end time.Time) (skipped []SkippedDay) {
	if s.filter == nil {
		return nil
	}

	// Step through the dates in UTC. In the schedule's zone, adding a day may land in a clock change, and stay on the
	// same date.
	first := dateAsUTCMidnight(start.In(s.loc))
	last := dateAsUTCMidnight(end.In(s.loc))
	for day := first; !day.After(last) && len(skipped) < maxExplanationItems; day = day.AddDate(0, 0, 1) {
		if reason := s.skipReasonOn(day.Date()); reason != "" {
			skipped = append(skipped, SkippedDay{Day: day.Format(time.DateOnly), Reason: reason})
		}
	}
	return skipped
}

// dateAsUTCMidnight returns midnight in UTC of the date that t has in its own time zone.
func dateAsUTCMidnight(t time.Time) time.Time {
	year, month, day := t.Date()
	return time.Date(year, month, day, 0, 0, 0, 0, time.UTC)
}

// Package cronexpr compiles cron schedules and finds the times at which they are due.
//
// [Parse] compiles a cron expression, [Compile] compiles separate [Fields], and [CompileCached] compiles the schedule
// of a job. Each returns a [Schedule]. The package has its own strict grammar, and its errors suggest what to write
// instead. As a cross-check, the gronx cron library must also accept the fields, and the tests compare the results with
// gronx's. A compiled schedule consists of bit sets, so finding the next time takes a few bit scans and no allocation.
//
// The package starts no goroutines and does not read the clock. A Schedule is safe for concurrent use, and every result
// is a pure function of the fields, the options and the given time. Its only mutable state is a cache of the most
// recent time zone lookup.
//
// For every time t, Next(t) is after t, the schedule is due at Next(t), and it is not due at any time in between.
package cronexpr

import (
	"cmp"
	"math"
	"strings"
	"sync/atomic"
	"time"
)

// Fields holds the text of a schedule's seven fields, in the order of a cron expression. An empty Sec means "0" and an
// empty Year means "*". The other fields are required.
type Fields struct{ Sec, Min, Hour, Dom, Mon, Dow, Year string }

// Options controls how a schedule's fields are interpreted.
type Options struct {
	// Location is the time zone in which the fields are evaluated. Nil means UTC.
	Location *time.Location
	// DayMatchOr corresponds to `day_match: or`: if the day-of-month and day-of-week fields are both restricted, a day
	// needs to match only one of them. As in Vixie cron, a field that starts with `*` or `?` does not count as
	// restricted. So with `*/2`, a day must still match both fields.
	DayMatchOr bool
	// DayMatchAnd corresponds to an explicit `day_match: and`: a day must match both day fields. That is also the
	// default, so this option only confirms the intent when both fields are restricted. Without the confirmation,
	// Compile adds a warning, and Parse rejects an expression with five or six fields. The option is ignored if
	// Options.DayMatchOr is true.
	DayMatchAnd bool
	// Every limits the schedule to every nth day, week or month, as in `2 weeks from 2026-01-10`. Weeks start on
	// Monday.
	Every string
	// Except lists the days on which the schedule is not due, in the syntax of [Calendars]. These days also don't count
	// as working days in forms such as 15W and LW.
	Except string
}

// Schedule is a compiled schedule. Create it with CompileCached, Compile or Parse; it is safe for concurrent use.
type Schedule struct {
	// entries is set only by ParseList. Of the other fields, a list has only filter, loc and the texts.
	entries []*Schedule

	// In these bit sets, bit n is set if second, minute, hour or month n matches.
	sec, min uint64
	hour     uint32
	mon      uint16
	years    [3]uint64 // bit y-minYear is set if year y matches
	// days holds the matching days for each possible layout of a month. The first index is the month's length minus
	// 28, and the second is the weekday on which the month starts. Bit d is set if day d matches.
	days [4][7]uint32

	filter *dayFilter // nil if neither Options.Every nor Options.Except is set

	// firstTimeOfDay is the first matching time of day, in seconds since midnight.
	firstTimeOfDay int64
	// lastWallSecond is the last second of the last matching day, counted from 1970-01-01 00:00 on the local clock. It
	// is negative if no day matches. It lets queries return immediately for a schedule that has ended.
	lastWallSecond int64

	loc            *time.Location
	constantOffset bool                            // the zone's UTC offset never changes after 1969
	offset         int64                           // seconds east of UTC, used if constantOffset is set
	fixedTime      bool                            // none of the fields Sec, Min and Hour starts with `*`
	cachedPeriod   atomic.Pointer[utcOffsetPeriod] // result of the most recent zone lookup

	fields      Fields
	description string
	warnings    []string
	err         error // why compilation failed; such a schedule is never due
}

const (
	minYear = 1970
	maxYear = 2099

	daySeconds = 24 * 60 * 60
)

// Compile compiles a schedule that is given as separate fields. The error is of type Errors and lists every problem in
// every field. Each problem's Offset is relative to the start of its field.
func Compile(fields Fields, opts Options) (*Schedule, error) {
	fields.Sec = cmp.Or(fields.Sec, "0")
	fields.Year = cmp.Or(fields.Year, "*")
	parsed, errs := parseFields(fields)
	if len(errs) > 0 {
		return nil, errs
	}

	s := &Schedule{fields: fields, fixedTime: !hasWildcardTimeField(fields)}
	if errs := s.compileFieldsToBitSets(parsed, opts.DayMatchOr); len(errs) > 0 {
		return nil, errs
	}
	if errs := s.compileDayFilter(parsed, opts); len(errs) > 0 {
		return nil, errs
	}
	s.warnings = findLikelyMistakes(fields, opts)

	s.setZone(opts.Location)
	s.firstTimeOfDay = int64(s.nextTimeOfDay(0))
	s.lastWallSecond = s.endOfLastMatchingDay()
	s.description = s.describe()
	return s, nil
}

func findLikelyMistakes(f Fields, opts Options) (warnings []string) {
	if isDayMatchAmbiguous(f, opts) {
		warnings = append(warnings, "dom and dow are both restricted: the job runs only on days that match both "+
			"(write day_match: and to say so, or day_match: or for days that match either)")
	}
	if trimSpace(f.Dom) == "?" && strings.IndexAny(trimSpace(f.Dow), "1234567") == 0 {
		warnings = append(warnings, "1 is Monday here, but Sunday in Quartz, where the ? comes from "+
			"(write the days' names, such as mon-fri, or * instead of ?)")
	}
	if trimSpace(f.Min) == "*" && strings.HasPrefix(trimSpace(f.Hour), "*/") && trimSpace(f.Hour) != "*/1" {
		warnings = append(warnings, "the minute is *, so the job runs all through each of these hours "+
			"(for one run, write 0 for the minute and any second; otherwise write 0-59)")
	}
	return warnings
}

// isDayMatchAmbiguous reports whether a schedule restricts both the day of the month and the day of the week, but
// doesn't say how to combine them. Vixie cron combines the two fields with OR, whereas Saltpeter uses AND.
func isDayMatchAmbiguous(fields Fields, opts Options) bool {
	return !opts.DayMatchOr && !opts.DayMatchAnd && restrictsBothDayFields(fields)
}

// Next returns the first scheduled time after the given time, or false if there is none. The returned time is a whole
// second, in the schedule's time zone.
func (s *Schedule) Next(after time.Time) (time.Time, bool) {
	unix, ok := s.NextUnix(after.Unix())
	if !ok {
		return time.Time{}, false
	}
	return time.Unix(unix, 0).In(s.loc), true
}

// IsNeverDueAfter reports whether the schedule is never due after the given time.
func (s *Schedule) IsNeverDueAfter(after time.Time) bool {
	_, ok := s.NextUnix(after.Unix())
	return !ok
}

// Warnings returns messages for the user about parts of the schedule that are valid but probably unintended. The caller
// must not modify the slice.
func (s *Schedule) Warnings() []string { return s.warnings }

// Fields returns the fields that the schedule was compiled from, with the defaults for Sec and Year filled in.
func (s *Schedule) Fields() Fields { return s.fields }

// Location returns the time zone in which the schedule is evaluated.
func (s *Schedule) Location() *time.Location { return s.loc }

func (s *Schedule) setZone(loc *time.Location) {
	s.loc = cmp.Or(loc, time.UTC)

	// The offset is constant if the period that covers the start of 1970 never ends.
	const before1970 = -maxOffsetDiff // a Unix time at which it is still 1969 in every zone
	first := utcOffsetPeriodAt(s.loc, before1970)
	s.constantOffset = first.end == math.MaxInt64
	s.offset = first.offset
}

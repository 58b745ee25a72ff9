// Package ical finds the days off in an iCalendar file (RFC 5545), that is, the days that its events cover completely.
// A [Reader] parses a file into a [Calendar].
//
// Users often download these files without reading them. The package therefore accepts common deviations from the
// standard, reports incomplete files and the events that it ignores, and limits the work that a file can cause. It
// reads no clock and starts no goroutines.
package ical

import "errors"

// maxDay is 2099-12-31, in days since 1970-01-01. Schedules end on that date, so the package returns no later days.
const maxDay = 47481

// Calendar holds the days off, such as public holidays, that one iCalendar file lists.
type Calendar struct {
	// DaysOff lists the ranges of consecutive days off, in order. Each span holds its first and its last day, as days
	// since 1970-01-01. DaysOff neither overlap nor touch.
	DaysOff  [][2]int64
	Warnings []Warning
}

// Warning describes a group of events that were ignored, or may have been misread, for the same reason.
type Warning struct {
	Line    int // line of the first such event
	Message string
	Hint    string
	// Ignored is true if something that may be meant as time off has no effect.
	Ignored bool
}

// Error explains why a file can't be used.
type Error struct {
	Line    int // 0 if the error concerns the whole file
	Message string
	Hint    string
}

func (e *Error) Error() string { return e.Message }

// maxSteps limits the total work of a [Reader]. A step is roughly the work of checking one day against the rule of a
// repeating event. For scale, expanding an event from 2026 to 2099 takes about 3,000 steps if it repeats yearly, and
// 30,000 if it repeats weekly.
const maxSteps = 20_000_000

var errTooMuchWork = errors.New("the calendar files have too many repeating events")

// Reader reads iCalendar files. It limits the total work spent on all the files that it reads. The zero value is ready
// for use.
type Reader struct {
	steps int64 // the work done so far, limited by maxSteps
}

// Read returns the days off in text, the contents of an iCalendar file. Any error is of type [*Error].
func (r *Reader) Read(text string) (*Calendar, error) {
	// The collector marks the day after each event's end, so it needs the days 0 to maxDay+1.
	c := &daysOffCollector{reader: r, deltas: make([]int32, maxDay+2)}
	warnings, err := parseCalendars(text, c.addCalendar)
	if err != nil {
		return nil, err
	}
	return &Calendar{DaysOff: c.mergedDayRanges(), Warnings: append(warnings, c.warnings.toWarnings()...)}, nil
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

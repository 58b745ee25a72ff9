package cronexpr

import (
	"encoding/json"
	"errors"
	"strings"
	"time"
)

// Explanation describes what a schedule means. Its JSON form is one of:
//
//	{"valid":true,"never":false,"next":["2026-01-01T00:00:00Z"],
//	 "off":[{"day":"2025-12-25","for":"holidays"}],"warnings":[]}
//	{"valid":false,"errors":[…]}
type Explanation struct {
	Valid       bool         `json:"valid"`
	Never       bool         `json:"never"`    // the schedule is never due again
	Next        []time.Time  `json:"next"`     // the next scheduled times, in UTC
	SkippedDays []SkippedDay `json:"off"`      // the skipped days, up to the last time in Next
	Warnings    []string     `json:"warnings"` // messages for the user
	Errors      Errors       `json:"errors"`
}

// SkippedDay is a day that matches a schedule's cron fields, but is skipped because of [Options.Every] or
// [Options.Except].
type SkippedDay struct {
	Day string `json:"day"` // date in the schedule's time zone
	// Reason is the reason: a calendar name, the excluded date, or a recurrence such as "every 2 weeks from
	// 2026-01-10".
	Reason string `json:"for"`
}

// SkippedByRecurrence reports whether the day is skipped because of a recurrence such as "every 2 weeks", rather than
// because of an excluded date. The released JSON has no field for that, and a calendar's name can't contain a space.
func (d SkippedDay) SkippedByRecurrence() bool { return strings.HasPrefix(d.Reason, "every ") }

// ScheduleText is a schedule as the user writes it.
type ScheduleText struct {
	Expr string // the cron expression
	Zone string // an IANA time zone name, or "" for UTC
	// DayMatch is the day_match setting. It says whether a day must match both the day-of-month and the day-of-week
	// field ("and"), or only one of them ("or"). It may be empty if the expression is unambiguous.
	DayMatch string
	Every    string // an interval such as "2 weeks from 2026-01-10" (see [Options.Every])
	Except   string // the excluded days (see [Options.Except])
}

// maxExplanationItems is the maximum length of each list in an Explanation: the scheduled times and the skipped days.
const maxExplanationItems = 1000

// Explain parses a schedule and lists its next n scheduled times after the given time. It lists at most 1,000 times,
// and fewer if the schedule ends.
func Explain(def ScheduleText, after time.Time, n int) Explanation {
	return ExplainList([]string{def.Expr}, def, after, n)
}

// ExplainList is like Explain, with several expressions in place of def.Expr.
func ExplainList(exprs []string, def ScheduleText, after time.Time, n int) Explanation {
	loc, zoneErr := LoadLocation(def.Zone)
	opts := Options{Location: loc, DayMatchOr: def.DayMatch == "or", DayMatchAnd: def.DayMatch == "and",
		Every: def.Every, Except: def.Except}
	s, parseErr := ParseList(exprs, opts)
	if err := errors.Join(parseErr, zoneErr); err != nil {
		return Explanation{Errors: collectFieldErrors(err)}
	}
	return s.Explain(after, n)
}

// Explain lists the schedule's next n scheduled times after the given time. It lists at most 1,000 times, and fewer if
// the schedule ends.
func (s *Schedule) Explain(after time.Time, n int) Explanation {
	if s.err != nil {
		return Explanation{Errors: collectFieldErrors(s.err)}
	}
	e := Explanation{
		Valid:    true,
		Never:    s.IsNeverDueAfter(after),
		Next:     []time.Time{},
		Warnings: append([]string{}, s.Warnings()...),
	}

	last := after
	for range min(n, maxExplanationItems) {
		next, ok := s.Next(last)
		if !ok {
			break
		}
		e.Next = append(e.Next, next.UTC())
		last = next
	}
	e.SkippedDays = s.skippedDaysBetween(after, last)
	return e
}

// collectFieldErrors returns all FieldErrors in a joined error.
func collectFieldErrors(err error) (errs Errors) {
	if fieldErr, ok := err.(FieldError); ok { //nolint:errorlint // this function unwraps joined errors itself
		return Errors{fieldErr}
	}
	if joined, ok := err.(interface{ Unwrap() []error }); ok {
		for _, inner := range joined.Unwrap() {
			errs = append(errs, collectFieldErrors(inner)...)
		}
	}
	return errs
}

// MarshalJSON writes only the keys that apply, depending on whether the schedule is valid.
func (e Explanation) MarshalJSON() ([]byte, error) {
	if !e.Valid {
		type invalid struct {
			Valid  bool   `json:"valid"`
			Errors Errors `json:"errors"`
		}
		return json.Marshal(invalid{Valid: false, Errors: e.Errors})
	}
	type valid struct {
		Valid    bool         `json:"valid"`
		Never    bool         `json:"never"`
		Next     []time.Time  `json:"next"`
		Off      []SkippedDay `json:"off,omitempty"`
		Warnings []string     `json:"warnings"`
	}
	return json.Marshal(valid{Valid: true, Never: e.Never, Next: e.Next, Off: e.SkippedDays, Warnings: e.Warnings})
}

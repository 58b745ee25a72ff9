package config

import (
	"time"

	"github.com/syscollective/saltpeter/internal/model/cronexpr"
)

// scheduleCompiler compiles the schedules of jobs. Many jobs share a schedule, so it caches the results until the
// configuration has been loaded.
type scheduleCompiler struct {
	cache     map[scheduleInput]scheduleCompileResult
	calendars calendars // the named lists of days that a job's "except" key can refer to
}

// scheduleCompileResult is the outcome of compiling one schedule.
type scheduleCompileResult struct {
	fields   cronexpr.Fields
	warnings []string
	neverDue bool // no date matches the schedule, as with February 30
	err      error
}

// compile compiles a schedule, or returns the cached result. The loc argument must match the time zone name in the
// input.
func (c *scheduleCompiler) compile(input scheduleInput, loc *time.Location) scheduleCompileResult {
	if cached, ok := c.cache[input]; ok {
		return cached
	}

	options := cronexpr.Options{
		Location:    loc,
		DayMatchOr:  input.matchAny,
		DayMatchAnd: input.matchAll,
		Every:       input.every,
		Except:      input.except,
	}
	var result scheduleCompileResult
	var compiled *cronexpr.Schedule
	if input.expr != "" {
		result.fields, compiled, result.err = cronexpr.Parse(input.expr, options)
	} else {
		compiled, result.err = cronexpr.Compile(input.fields, options)
	}

	if result.err == nil {
		result.fields = compiled.Fields()
		result.warnings = compiled.Warnings()
		// Search from 1970 rather than from now, so that the result does not depend on today's date.
		before1970 := time.Unix(-1, 0)
		result.neverDue = compiled.IsNeverDueAfter(before1970)
	}
	c.cache[input] = result
	return result
}

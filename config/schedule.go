package config

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/cronexpr"
)

// scheduleFields lists the keys that define a schedule field by field. All except sec and year are required.
var scheduleFields = []string{"sec", "min", "hour", "dom", "mon", "dow", "year"}

var requiredScheduleFields = []string{"min", "hour", "dom", "mon", "dow"}

// scheduleCompiler compiles schedules and caches them for the duration of one load, because many jobs share a schedule.
type scheduleCompiler struct {
	cache     map[scheduleInput]scheduleCompileResult
	calendars calendars
}

type scheduleInput struct {
	expr               string
	fields             cronexpr.Fields
	zone               string
	matchAny, matchAll bool

	every, except string
}

type scheduleCompileResult struct {
	fields   cronexpr.Fields
	warnings []string
	neverDue bool
	err      error
}

func newScheduleCompiler() *scheduleCompiler {
	return &scheduleCompiler{cache: make(map[scheduleInput]scheduleCompileResult)}
}

func (c *scheduleCompiler) compile(key scheduleInput, loc *time.Location) scheduleCompileResult {
	if cached, ok := c.cache[key]; ok {
		return cached
	}
	options := cronexpr.Options{
		Location: loc, Or: key.matchAny, And: key.matchAll, Every: key.every, Except: key.except,
	}
	var out scheduleCompileResult
	var s *cronexpr.Schedule
	if key.expr != "" {
		out.fields, s, out.err = cronexpr.Parse(key.expr, options)
	} else {
		s, out.err = cronexpr.Compile(key.fields, options)
	}
	if out.err == nil {
		out.fields = s.Fields()
		out.warnings = s.Warnings()
		out.neverDue = s.IsNeverDueAfter(time.Unix(-1, 0))
	}
	c.cache[key] = out
	return out
}

// scheduleReader reads the keys of one job's schedule.
type scheduleReader struct {
	*mapReader
	*scheduleCompiler
	fields map[string]yamlField // the keys that are present, by the name that cronexpr uses in errors
	failed bool
}

// readSchedule reads a job's schedule and reports its problems. The result must not be used if there were errors.
func readSchedule(r *mapReader, c *scheduleCompiler) saltpeter.Schedule {
	s := &scheduleReader{mapReader: r, scheduleCompiler: c, fields: make(map[string]yamlField, 9)}
	var key scheduleInput
	hasExpr := s.readCronExpression(&key)
	// A job without any schedule keys runs only after another job.
	if !hasExpr && len(missingKeys(r.mapping, requiredScheduleFields...)) == len(requiredScheduleFields) {
		hasExpr, key.expr = true, cronexpr.Never
	}
	if !hasExpr {
		for _, name := range missingKeys(r.mapping, requiredScheduleFields...) {
			s.failed = true
			r.errorf(r.mapping.pos(), r.keyPath(name),
				fmt.Sprintf("write %s: '*' for every value, or replace all fields with schedule:", name),
				"%s is missing", name)
		}
		key.fields = cronexpr.Fields{
			Sec:  s.readCronField("sec"),
			Min:  s.readCronField("min"),
			Hour: s.readCronField("hour"),
			Dom:  s.readCronField("dom"),
			Mon:  s.readCronField("mon"),
			Dow:  s.readCronField("dow"),
			Year: s.readCronField("year"),
		}
	}
	key.zone = r.readString("timezone", "")
	s.readDayMatch(&key)
	s.readDayFilters(&key, hasExpr && strings.TrimSpace(key.expr) == cronexpr.Never)
	f, _ := r.lookUpKey("timezone")
	s.fields["timezone"] = f
	loc, err := cronexpr.LoadLocation(key.zone)
	if err != nil {
		s.reportScheduleError(err)
	}
	if hasExpr && key.expr == "" {
		return saltpeter.Schedule{}
	}
	// Compile even if a field was rejected, to find the problems in the other fields.
	return s.toSchedule(key, c.compile(key, loc))
}

// toSchedule converts a compilation result to the job's schedule, and reports the result's errors and warnings.
func (s *scheduleReader) toSchedule(key scheduleInput, result scheduleCompileResult) saltpeter.Schedule {
	if result.err != nil {
		s.reportScheduleError(result.err)
	}
	if s.failed {
		return saltpeter.Schedule{}
	}
	for _, warning := range result.warnings {
		s.warn(s.firstPresentField("dom", "schedule"), "", "%s", warning)
	}
	if result.neverDue && strings.TrimSpace(key.expr) != cronexpr.Never {
		fields := "dom, mon, dow and year"
		if key.every+key.except != "" {
			fields = "the schedule, every and except"
		}
		s.warn(s.firstPresentField("dom", "schedule"), "", "the job is never due: no day matches all of %s", fields)
	}
	f := result.fields
	return saltpeter.Schedule{Sec: f.Sec, Min: f.Min, Hour: f.Hour, Dom: f.Dom, Mon: f.Mon, Dow: f.Dow, Year: f.Year,
		Timezone: key.zone, MatchAny: key.matchAny, Written: key.expr, Every: key.every, Except: key.except,
		LastWorking: strings.Contains(strings.ToUpper(f.Dom), "LW"), PackedDays: cronexpr.HasCompressedDays(key.except)}
}

// readDayFilters reads the keys "every" and "except", which restrict the days on which the schedule is due.
func (s *scheduleReader) readDayFilters(key *scheduleInput, isNever bool) {
	for _, name := range []string{"every", "except"} {
		f, ok := s.lookUpKey(name)
		if !ok {
			continue
		}
		s.fields[name] = f
		if isNever {
			s.warn(f, "leave it out", "has no effect: the job has no schedule")
		}
	}
	key.except = s.readExcludedDays()
	key.every = s.mapReader.readString("every", "")
	if suggestion := suggestSchedule(key.every); suggestion != "" {
		s.reject(s.fields["every"], "write schedule: '"+suggestion+"' alone",
			"selects which days of the schedule are kept, such as 2 weeks from 2026-01-10")
		key.every = ""
	}
}

// readCronExpression copies the cron expression from the "schedule" key into input, and reports whether the job has
// that key.
func (s *scheduleReader) readCronExpression(input *scheduleInput) bool {
	f, ok := s.lookUpKey("schedule")
	if !ok {
		f, ok = s.mapping.field("schedule")
		if ok {
			s.reject(f, `for example, schedule: "*/5 * * * *", or schedule: never`,
				"is empty: the job has no time to run")
		}
		return ok
	}
	s.fields["schedule"] = f
	for _, name := range scheduleFields {
		if other, ok := s.lookUpKey(name); ok {
			s.reject(other, "keep one of the two forms", "%s can't be combined with schedule:", name)
		}
	}
	text := f.val.text
	if f.val.kind == kindList || f.val.kind == kindMap || strings.TrimSpace(text) == "" {
		s.reject(f, `for example, schedule: "*/5 * * * *"`, "is %s, expected 5 to 7 fields or a macro",
			f.val.describe())
		return true
	}
	input.expr = s.fixLookalikeChars(f, text)
	return true
}

func (s *scheduleReader) readDayMatch(key *scheduleInput) {
	f, ok := s.lookUpKey("day_match")
	if !ok {
		return
	}
	mode := f.val.text
	key.matchAny = mode == "or"
	key.matchAll = mode == "and"
	if !key.matchAny && !key.matchAll {
		s.reportError(f, "allowed: and, or", "is %s", f.val.describe())
	}
}

// readCronField returns the text of one schedule field, such as "hour". It reads the value as the Python Saltpeter did,
// but rejects ambiguous numbers such as the octal 010. If the field is invalid, it returns "*" so that the other fields
// can still be compiled. A missing required field also becomes "*".
func (s *scheduleReader) readCronField(name string) string {
	f, ok := s.lookUpKey(name)
	if !ok {
		if !slices.Contains(requiredScheduleFields, name) {
			return ""
		}
		if f, ok := s.mapping.field(name); ok {
			s.reject(f, fmt.Sprintf("write %s: '*' for every value", name), "is empty")
		}
		return "*"
	}
	s.fields[name] = f
	text, _ := f.val.pythonStr()
	if s.rejectInvalidType(f, text) {
		return "*"
	}
	return s.fixLookalikeChars(f, text)
}

// fixLookalikeChars replaces non-ASCII quotes, dashes and spaces in the text of a schedule with ASCII ones. It warns if
// it finds any.
func (s *scheduleReader) fixLookalikeChars(f yamlField, text string) string {
	offset, found := findLookalikeChar(text)
	if offset < 0 || f.val.src.asciiOnly {
		return text
	}
	s.warnf(f.posAtOffset(offset), s.keyPath(f.name), "retype it", "contains %s, which is read as the usual character",
		found.description)
	return replaceLookalikeChars(trimUnicodeSpacesOrQuotes(text))
}

// rejectInvalidType reports an error and returns true if YAML read a schedule field as something unusable, such as a
// boolean, a list or an octal number.
func (s *scheduleReader) rejectInvalidType(f yamlField, text string) bool {
	name := f.name
	base := f.val.nonDecimalBase()
	switch {
	case base != "":
		s.reject(f, fmt.Sprintf("write %s: %s or %s: '%s'", name, text, name, suggestDecimalSpelling(f.val.text)),
			"%s is ambiguous: the Python program read it as %s (%s in YAML), not as %s",
			f.val.text, text, base, suggestDecimalSpelling(f.val.text))
	case f.val.kind == kindBool:
		s.reject(f, fmt.Sprintf("write %s: '*', or a range such as '1-5'", name), "%s is a boolean in YAML", f.val.text)
	case f.val.kind == kindFloat:
		s.reject(f, "write whole numbers, lists in quotes: '1,5'", "%s is a number with a fraction", f.val.text)
	case f.val.kind == kindList:
		s.reject(f, fmt.Sprintf("write %s: '%s'", name, joinValuesWithCommas(f.val.list)), "is a YAML list")
	case f.val.kind == kindMap:
		s.reject(f, "write a string such as '*/5'", "is a mapping")
	case text == "":
		s.reject(f, fmt.Sprintf("write %s: '*' for every value", name), "is empty")
	default:
		return false
	}
	return true
}

func (s *scheduleReader) reject(f yamlField, hint, format string, args ...any) {
	s.failed = true
	s.reportError(f, hint, format, args...)
}

func joinValuesWithCommas(list []*yamlValue) string {
	var parts []string
	for _, v := range list {
		t, _ := v.pythonStr()
		parts = append(parts, t)
	}
	return strings.Join(parts, ",")
}

// firstPresentField returns the field for the first of the named schedule keys that is set. If none is set, it returns
// a placeholder whose position is the whole job.
func (s *scheduleReader) firstPresentField(names ...string) yamlField {
	for _, n := range names {
		if f, ok := s.fields[n]; ok {
			return f
		}
	}
	return yamlField{name: names[0], key: s.mapping, val: s.mapping}
}

// reportScheduleError reports each problem in an error from cronexpr at its position in the file.
func (s *scheduleReader) reportScheduleError(err error) {
	s.failed = true
	if fieldErr, ok := errors.AsType[cronexpr.FieldError](err); ok && !errors.As(err, new(cronexpr.Errors)) {
		err = cronexpr.Errors{fieldErr}
	}
	fieldErrs, ok := errors.AsType[cronexpr.Errors](err)
	if !ok {
		s.reportError(s.firstPresentField("schedule", "min"), "", "%v", err)
		return
	}
	for _, fieldErr := range fieldErrs {
		f := s.firstPresentField(fieldErr.Field, "schedule", "min")
		pos := f.pos()
		if pos.verbatim && fieldErr.Len > 0 {
			pos.col += fieldErr.Offset
			pos.length = fieldErr.Len
		}
		message := fieldErr.Msg
		if fieldErr.Text != "" {
			message = fmt.Sprintf("%q: %s", fieldErr.Text, fieldErr.Msg)
		}
		hint := fieldErr.Hint
		if f.name == "schedule" && f.val != nil {
			if suggestion := suggestSchedule(f.val.text); suggestion != "" {
				hint = "write schedule: '" + suggestion + "'"
			}
		}
		s.errorf(pos, s.keyPath(f.name), hint, "%s", message)
	}
}

package config

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/model/cronexpr"
)

// A job's schedule is written as one cron expression or a list of them, or with a key for each cron field:
//
//	schedule: "30 2 * * 1-5"
//	{min: 30, hour: 2, dom: "*", mon: "*", dow: 1-5}
//
// This file reads these forms and the keys that modify them. Package cronexpr then parses and compiles the text.

// scheduleFields lists the job keys that each hold one cron field. "dom" is the day of the month, and "dow" is the day
// of the week.
var scheduleFields = []string{"sec", "min", "hour", "dom", "mon", "dow", "year"}

// requiredScheduleFields lists the keys that a job must have if it writes its schedule as separate cron fields.
var requiredScheduleFields = []string{"min", "hour", "dom", "mon", "dow"}

// scheduleInput holds the values of a job's schedule keys, before they are compiled.
type scheduleInput struct {
	expr   string          // the cron expression from the "schedule" key
	fields cronexpr.Fields // the separate keys, such as "min" and "hour"; used only if expr is empty
	zone   string          // the name of the time zone

	// The "day_match" key says whether a day must match "dom" or "dow", or both. Without it, both fields are false.
	matchAny bool
	matchAll bool

	every  string // keeps only some days, as in "2 weeks from 2026-01-10"
	except string // the days to skip
}

// isNever reports whether the job deliberately has no scheduled times.
func (in *scheduleInput) isNever() bool { return strings.TrimSpace(in.expr) == cronexpr.Never }

// isSwitchedOff reports whether a job says "schedule: never". It may then keep the keys that modify a schedule.
func (r *mapReader) isSwitchedOff() bool {
	f, ok := r.mapping.field("schedule")
	return ok && strings.TrimSpace(f.val.text) == cronexpr.Never
}

// scheduleReader reads the keys of one job's schedule.
type scheduleReader struct {
	*mapReader // reads the job's YAML mapping and reports problems
	*scheduleCompiler
	keyFields map[string]yamlField // the schedule keys read so far, by name, for finding the position of an error
	entries   []yamlField          // the items of the "schedule" key, if it is a list
	failed    bool                 // the schedule has an error that makes it unusable
}

// readSchedule reads a job's schedule and reports its problems. The result must not be used if there were errors.
func readSchedule(r *mapReader, c *scheduleCompiler) model.Schedule {
	s := &scheduleReader{mapReader: r, scheduleCompiler: c, keyFields: make(map[string]yamlField)}

	var input scheduleInput
	hasScheduleKey := s.readCronExpression(&input)
	if !hasScheduleKey {
		s.readCronFields(&input)
	}
	input.zone = s.readString("timezone", "")
	s.readDayMatch(&input)
	s.readDayFilters(&input)

	s.keyFields["timezone"], _ = s.lookUpKey("timezone")
	loc, err := cronexpr.LoadLocation(input.zone)
	if err != nil {
		s.reportScheduleError(err)
	}

	if len(s.entries) > 0 {
		return s.compileEntries(input, loc)
	}
	if hasScheduleKey && input.expr == "" {
		return model.Schedule{} // there is no expression to compile
	}
	// Compile even if a field was rejected, to find the problems in the other fields.
	return s.toSchedule(input, c.compile(input, loc))
}

// readCronExpression copies the cron expression from the "schedule" key into input, and reports whether the job has
// that key.
func (s *scheduleReader) readCronExpression(input *scheduleInput) (hasKey bool) {
	f, hasValue := s.lookUpKey("schedule")
	if !hasValue {
		// lookUpKey treats an empty value as absent, so check the mapping itself.
		f, hasKey = s.mapping.field("schedule")
		if hasKey {
			s.reject(f, `for example, schedule: "*/5 * * * *", or schedule: never`,
				"is empty: the job has no time to run")
		}
		return hasKey
	}
	s.keyFields["schedule"] = f

	for _, name := range scheduleFields {
		if other, ok := s.lookUpKey(name); ok {
			s.reject(other, "keep one of the two forms", "%s can't be combined with schedule:", name)
		}
	}

	if f.val.kind == kindList {
		s.readEntries(f)
	} else {
		input.expr = s.readExpression(f)
	}
	return true
}

// readExpression returns the text of a cron expression. It returns "" after reporting an error.
func (s *scheduleReader) readExpression(f yamlField) string {
	if f.val.isListOrMap() || strings.TrimSpace(f.val.text) == "" {
		s.reject(f, `for example, schedule: "*/5 * * * *"`, "is %s, expected 5 to 7 fields or a macro",
			f.val.describe())
		return ""
	}
	return s.fixLookalikeChars(f, f.val.text)
}

// readCronFields reads a schedule that is written as separate keys, such as "min" and "hour", into input.
func (s *scheduleReader) readCronFields(input *scheduleInput) {
	missing := missingKeys(s.mapping, requiredScheduleFields...)
	if len(missing) == len(requiredScheduleFields) {
		// The job has no schedule at all, as is usual for one that runs after another job.
		input.expr = cronexpr.Never
		return
	}

	for _, name := range missing {
		s.failed = true
		hint := fmt.Sprintf("write %s: '*' for every value, or replace all fields with schedule:", name)
		s.errorf(s.mapping.pos(), s.keyPath(name), hint, "%s is missing", name)
	}
	input.fields = cronexpr.Fields{
		Sec:  s.readCronField("sec"),
		Min:  s.readCronField("min"),
		Hour: s.readCronField("hour"),
		Dom:  s.readCronField("dom"),
		Mon:  s.readCronField("mon"),
		Dow:  s.readCronField("dow"),
		Year: s.readCronField("year"),
	}
}

// readCronField returns the text of one cron field, such as "hour". It returns "" for an optional field that is absent.
// For a field that is invalid, or required but absent, it returns "*" so that the other fields can still be checked.
func (s *scheduleReader) readCronField(name string) string {
	f, hasValue := s.lookUpKey(name)
	if !hasValue {
		if !slices.Contains(requiredScheduleFields, name) {
			return ""
		}
		// readCronFields reports a missing key. A key without a value is reported here.
		if f, hasKey := s.mapping.field(name); hasKey {
			s.reject(f, fmt.Sprintf("write %s: '*' for every value", name), "is empty")
		}
		return "*"
	}
	s.keyFields[name] = f

	// Convert the value to text in the same way as the Python Saltpeter, this program's predecessor.
	text, _ := f.val.pythonStr()
	if s.rejectInvalidType(f, text) {
		return "*"
	}
	return s.fixLookalikeChars(f, text)
}

// rejectInvalidType reports an error and returns true if YAML read a schedule field as something unusable, such as a
// boolean, a list or an octal number.
func (s *scheduleReader) rejectInvalidType(f yamlField, text string) bool {
	name := f.name
	base := f.val.nonDecimalBase()
	switch {
	case base != "":
		intended := suggestDecimalSpelling(f.val.text)
		s.reject(f, fmt.Sprintf("write %s: %s or %s: '%s'", name, text, name, intended),
			"%s is ambiguous: the Python program read it as %s (%s in YAML), not as %s",
			f.val.text, text, base, intended)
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

func joinValuesWithCommas(list []*yamlValue) string {
	var parts []string
	for _, v := range list {
		t, _ := v.pythonStr()
		parts = append(parts, t)
	}
	return strings.Join(parts, ",")
}

// fixLookalikeChars replaces non-ASCII quotes, dashes and spaces in the text of a schedule with ASCII ones. It warns if
// it finds any.
func (s *scheduleReader) fixLookalikeChars(f yamlField, text string) string {
	offset, found := findLookalikeChar(text)
	fileIsASCII := f.val.src.asciiOnly
	if offset < 0 || fileIsASCII {
		return text
	}
	s.warnf(f.posAtOffset(offset), s.keyPath(f.name), "retype it", "contains %s, which is read as the usual character",
		found.description)
	return replaceLookalikeChars(trimUnicodeSpacesOrQuotes(text))
}

// readDayMatch reads the "day_match" key. It says whether a day must match both the day of the month and the day of the
// week ("and"), or just one of them ("or").
func (s *scheduleReader) readDayMatch(input *scheduleInput) {
	f, ok := s.lookUpKey("day_match")
	if !ok {
		return
	}
	mode := f.val.text
	input.matchAny = mode == "or"
	input.matchAll = mode == "and"
	if !input.matchAny && !input.matchAll {
		s.reportError(f, "allowed: and, or", "is %s", f.val.describe())
	}
}

// readDayFilters reads the keys "every" and "except", which restrict the days on which the schedule is due.
func (s *scheduleReader) readDayFilters(input *scheduleInput) {
	for _, name := range []string{"every", "except"} {
		f, ok := s.lookUpKey(name)
		if !ok {
			continue
		}
		s.keyFields[name] = f
		if input.isNever() && !s.isSwitchedOff() {
			s.markMisread(s.warnIgnored(f, "leave it out", "has no effect: the job has no schedule"), "schedule")
		}
	}

	input.except = s.readExcludedDays()
	input.every = s.readString("every", "")

	// A value such as "hourly" is a whole schedule, and belongs in the "schedule" key.
	if suggestion := suggestSchedule(input.every); suggestion != "" {
		s.reject(s.keyFields["every"], "write schedule: '"+suggestion+"' alone",
			"selects which days of the schedule are kept, such as 2 weeks from 2026-01-10")
		input.every = ""
	}
}

// toSchedule builds the job's schedule from the raw input and its compiled form. It also reports any compile errors and
// warnings.
func (s *scheduleReader) toSchedule(input scheduleInput, result scheduleCompileResult) model.Schedule {
	if result.err != nil {
		s.reportScheduleError(result.err) // sets s.failed
	}
	if s.failed {
		return model.Schedule{}
	}

	for _, warning := range result.warnings {
		s.warn(s.firstPresentField("dom", "schedule"), "", "%s", warning)
	}
	if result.neverDue && !input.isNever() {
		keys := "dom, mon, dow and year"
		if input.every != "" || input.except != "" {
			keys = "the schedule, every and except"
		}
		subject := "the job"
		if len(s.entries) > 1 {
			subject = "this entry"
		}
		s.warnIgnored(s.firstPresentField("dom", "schedule"), "",
			"%s is never due: no day matches all of %s", subject, keys)
	}

	fields := result.fields
	return model.Schedule{
		Sec:            fields.Sec,
		Min:            fields.Min,
		Hour:           fields.Hour,
		Dom:            fields.Dom,
		Mon:            fields.Mon,
		Dow:            fields.Dow,
		Year:           fields.Year,
		Timezone:       input.zone,
		MatchEitherDay: input.matchAny,
		AsWritten:      input.expr,
		Every:          input.every,
		Except:         input.except,

		UsesLastWorkingDay: strings.Contains(strings.ToUpper(fields.Dom), "LW"),
		HasCompressedDays:  cronexpr.HasCompressedDays(input.except),
	}
}

// reject reports an error at f, and marks the schedule as unusable.
func (s *scheduleReader) reject(f yamlField, hint, format string, args ...any) {
	s.failed = true
	s.reportError(f, hint, format, args...)
}

// firstPresentField chooses where to report a problem with the schedule. It returns the field for the first of the
// given keys that is present. If none is present, the returned field points at the whole job.
func (s *scheduleReader) firstPresentField(names ...string) yamlField {
	for _, n := range names {
		if f, ok := s.keyFields[n]; ok {
			return f
		}
	}
	return yamlField{name: names[0], key: s.mapping, val: s.mapping}
}

// reportScheduleError reports the problems in err, which comes from the cron parser, at their positions in the file.
func (s *scheduleReader) reportScheduleError(err error) {
	s.failed = true
	if fieldErrs, ok := errors.AsType[cronexpr.Errors](err); ok {
		for _, fieldErr := range fieldErrs {
			s.reportFieldError(fieldErr)
		}
		return
	}
	if fieldErr, ok := errors.AsType[cronexpr.FieldError](err); ok {
		s.reportFieldError(fieldErr)
		return
	}
	s.reportError(s.firstPresentField("schedule", "min"), "", "%v", err)
}

// reportFieldError reports the cron parser's error about one field of the schedule.
func (s *scheduleReader) reportFieldError(fieldErr cronexpr.FieldError) {
	// Point at the wrong part of the value, if the file spells the value exactly as it was parsed.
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

	// If the user wrote the schedule in words, such as "every day", suggest the cron expression.
	hint := fieldErr.Hint
	if trimListIndex(f.name) == "schedule" && f.val != nil {
		if suggestion := suggestSchedule(f.val.text); suggestion != "" {
			hint = "write schedule: '" + suggestion + "'"
			if len(s.entries) > 0 {
				hint = "write '" + suggestion + "'"
			}
		}
	}
	s.errorf(pos, s.keyPath(f.name), hint, "%s", message)
}

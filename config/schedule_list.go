package config

import (
	"slices"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/model/cronexpr"
)

const maxScheduleEntries = 20

// readEntries stores the items of the list f in s.entries, unless the list as a whole is wrong.
func (s *scheduleReader) readEntries(f yamlField) {
	items := f.val.list
	switch {
	case len(items) == 0:
		s.reject(f, "add an entry, or write schedule: never", "is an empty list: the job has no time to run")
	case hasSplitExpression(items):
		s.reject(f, "put each expression in quotes, as in ['0,30 8 * * *', '0 11 * * *']",
			"has a piece of an expression: in brackets, every comma begins a new entry")
	case len(items) > maxScheduleEntries:
		s.reject(f, "combine entries, as in '0 8,12,18 * * *'", "has %d entries, but at most %d are allowed",
			len(items), maxScheduleEntries)
	default:
		for i, item := range items {
			s.entries = append(s.entries, f.listItem(i, item))
		}
	}
}

// hasSplitExpression reports whether YAML has split an expression at a comma, as in [0,30 8 * * *].
func hasSplitExpression(items []*yamlValue) bool {
	const minFields = 5
	isPiece := func(v *yamlValue) bool {
		return !v.quoted && v.text != "" && v.text != cronexpr.Never && len(strings.Fields(v.text)) < minFields
	}
	return len(items) > 1 && items[0].line == items[1].line && slices.ContainsFunc(items, isPiece)
}

// compileEntries compiles each entry with the other keys in input. A list of one entry equals that entry.
func (s *scheduleReader) compileEntries(input scheduleInput, loc *time.Location) (schedule model.Schedule) {
	var more []string
	for i, f := range s.entries {
		s.keyFields["schedule"] = f
		input.expr = s.readExpression(f)
		if input.isNever() {
			s.reject(f, "remove this entry, or write schedule: never", "never can't be part of a list")
		}
		if input.expr == "" {
			continue
		}
		entry := s.toSchedule(input, s.compile(input, loc))
		input.expr = cronexpr.FieldsOf(&entry).Expr()
		if err := s.compile(input, loc).err; err != nil && !s.failed { // the added fields can make it too long
			s.reportScheduleError(err)
		}
		if i == 0 {
			schedule = entry
		} else {
			more = append(more, input.expr)
		}
	}
	if s.failed {
		return model.Schedule{}
	}

	schedule.ExtraEntries = strings.Join(more, "\n")
	return schedule
}

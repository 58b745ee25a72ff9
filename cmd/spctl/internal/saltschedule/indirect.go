package saltschedule

import (
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"
)

// This file handles states that change the schedule without being schedule states.

var (
	// scheduleChange matches the functions of Salt's schedule module that add, change or remove entries.
	scheduleChange = regexp.MustCompile(
		`(?:^|[\s"])schedule\.(add|modify|delete|purge|move|copy|(?:en|dis)able(?:_job)?|skip_job|postpone_job)\b`)
	wordSeparators = regexp.MustCompile(`[\s"'\\=:,\[\]{}]+`)
)

// reverseConditionKeys are the requisites that add a condition or arguments to the states that they name.
var reverseConditionKeys = []string{"onchanges_in", "onfail_in", "prereq_in", "use_in"}

// readIndirectChanges finds the states in a state file that change a schedule indirectly. Such a state either calls a
// function like schedule.delete, or names another state in a requisite like onchanges_in. The entries that it affects
// are not converted.
//
// It adds a note for each call of a schedule function, and reports whether there was one.
func (r *sourceReader) readIndirectChanges(document map[string]any) (hasCall bool) {
	for _, id := range sortedKeys(document) {
		declaration, _ := asMap(document[id])
		for _, key := range sortedKeys(declaration) {
			items, _ := declaration[key].([]any)
			r.readReverseRequisites(id, items)
			module, _, _ := strings.Cut(key, ".")
			if (module == "module" || module == "cmd") && r.readScheduleCall(id, items) {
				hasCall = true
			}
		}
	}
	return hasCall
}

// readScheduleCall reports whether a state calls a function that changes Salt's schedule, such as schedule.delete.
// items is the state's argument list. For each such call, it adds a note and keeps the affected entries from being
// converted.
func (r *sourceReader) readScheduleCall(id string, items []any) bool {
	text := id + " " + formatValue(items) // a state's ID is its default name
	calls := scheduleChange.FindAllStringSubmatch(text, -1)
	words := wordSeparators.Split(text, -1)
	for _, call := range calls {
		function := call[1]
		reason := "calls schedule." + function + " in " + id + ": import the result, with --minions"
		r.noteSkipped("%s", reason)
		r.addOverride(reason, func(e *scheduleEntry) bool {
			isNamed := slices.Contains(words, e.name) || strings.Contains(text, formatValue(e.name))
			return isNamed || function == "purge" || function == "disable"
		})
	}
	return len(calls) > 0
}

// readReverseRequisites looks for requisites such as onchanges_in in items, the argument list of the state with the
// given ID. They add a condition or arguments to the states that they name, so it keeps the entries of those states
// from being converted.
func (r *sourceReader) readReverseRequisites(id string, items []any) {
	for _, item := range items {
		argument, _ := asMap(item)
		for _, key := range reverseConditionKeys {
			if argument[key] == nil {
				continue
			}
			reason := fmt.Sprintf("names it in %s of %s: import the result, with --minions", key, id)
			r.addOverride(reason, func(e *scheduleEntry) bool {
				return e.stateID != "" && slices.ContainsFunc(asList(argument[key]), e.matchesRequisite)
			})
		}
	}
}

// matchesRequisite reports whether the requisite v, such as "schedule: ID" or just "ID", may refer to the Salt state
// that defines the entry.
func (e *scheduleEntry) matchesRequisite(v any) bool {
	requisite, ok := asMap(v)
	if !ok {
		requisite = map[string]any{"id": v}
	}
	for module, target := range requisite {
		glob := fmt.Sprint(target)
		matchesID, _ := path.Match(glob, e.stateID)
		matchesName, _ := path.Match(glob, e.name)
		if module == "sls" {
			return matchesSLS(glob, e.src.Name)
		}
		if (module == "schedule" || module == "id") && (matchesID || matchesName) {
			return true
		}
	}
	return false
}

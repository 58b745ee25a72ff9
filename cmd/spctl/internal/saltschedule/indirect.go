package saltschedule

import (
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"
)

// A Salt state can change the schedule without being a schedule state such as schedule.present. It can do so in two
// ways: by calling a function such as schedule.delete, or by attaching a condition to a schedule state with a reverse
// requisite such as onchanges_in. The importer can't predict the result, so it leaves out the affected entries.
//
// A state file maps each state's ID to its functions, and each function to a list of arguments:
//
//	stop-backups:
//	  module.run:
//	    - name: schedule.delete
//	    - onchanges_in:
//	      - schedule: nightly-report

var (
	// scheduleChange matches the functions of Salt's schedule module that add, change or remove entries.
	scheduleChange = regexp.MustCompile(
		`(?:^|[\s"])schedule\.(add|modify|delete|purge|move|copy|(?:en|dis)able(?:_job)?|skip_job|postpone_job)\b`)
	wordSeparators = regexp.MustCompile(`[\s"'\\=:,\[\]{}]+`)
)

// reverseRequisiteKeys lists the keys that let one Salt state add a condition or arguments to another. For example,
// "onfail_in: b" in state a acts like "onfail: a" in state b.
var reverseRequisiteKeys = []string{"onchanges_in", "onfail_in", "prereq_in", "use_in"}

// excludeIndirectlyEditedEntries excludes schedule entries from the import if the given Salt state file changes them
// indirectly. It returns true if the file calls a function such as schedule.delete.
func (r *sourceReader) excludeIndirectlyEditedEntries(document map[string]any) (hasCall bool) {
	for _, id := range sortedKeys(document) {
		declaration, _ := asMap(document[id])
		for _, stateFunction := range sortedKeys(declaration) {
			arguments, _ := declaration[stateFunction].([]any)
			r.excludeEntriesNamedByRequisites(id, arguments)

			module, _, _ := strings.Cut(stateFunction, ".")
			canCallFunctions := module == "module" || module == "cmd" // as in module.run and cmd.run
			if !canCallFunctions {
				continue
			}
			if r.excludeEntriesEditedByCalls(id, arguments) {
				hasCall = true
			}
		}
	}
	return hasCall
}

// excludeEntriesEditedByCalls searches one state for calls to functions such as schedule.delete. For each call, it adds
// a note and excludes the affected entries. It reports whether it found a call.
func (r *sourceReader) excludeEntriesEditedByCalls(id string, arguments []any) bool {
	// The call can take many forms, so search the whole state as one line of YAML.
	text := id + " " + formatValue(arguments) // a state's ID is its default name
	calls := scheduleChange.FindAllStringSubmatch(text, -1)
	words := wordSeparators.Split(text, -1)

	for _, call := range calls {
		function := call[1]
		reason := "calls schedule." + function + " in " + id + ": import the result, with --minions"
		r.addSkipNote("%s", reason)
		r.excludeAffectedEntries(reason, func(e *scheduleEntry) bool {
			quotedName := formatValue(e.name) // finds a name that is not a single word
			isNamed := slices.Contains(words, e.name) || strings.Contains(text, quotedName)
			affectsAllEntries := function == "purge" || function == "disable"
			return isNamed || affectsAllEntries
		})
	}
	return len(calls) > 0
}

// excludeEntriesNamedByRequisites excludes a schedule entry from the import if the given Salt state modifies it. A
// state modifies another through a reverse requisite, such as "onfail_in". The id and arguments parameters describe the
// state that has the requisite.
func (r *sourceReader) excludeEntriesNamedByRequisites(id string, arguments []any) {
	for _, item := range arguments {
		argument, _ := asMap(item)
		for _, key := range reverseRequisiteKeys {
			if argument[key] == nil {
				continue
			}
			// The reason is shown for the excluded entry, after the name of this file.
			reason := fmt.Sprintf("names it in %s of %s: import the result, with --minions", key, id)
			r.excludeAffectedEntries(reason, func(e *scheduleEntry) bool {
				return e.isFromState() && slices.ContainsFunc(asList(argument[key]), e.matchesRequisite)
			})
		}
	}
}

// matchesRequisite reports whether a Salt requisite may refer to the state that defines this schedule entry. A
// requisite is a reference from one state to another, under a key such as onchanges_in. v holds one reference, such as
// "schedule: ID" or just "ID".
func (e *scheduleEntry) matchesRequisite(v any) bool {
	requisite, ok := asMap(v)
	if !ok {
		requisite = map[string]any{"id": v}
	}
	for kind, target := range requisite {
		glob := fmt.Sprint(target)
		switch kind {
		case "sls": // refers to all states of a file
			if matchesSLS(glob, e.src.Name) {
				return true
			}
		case "schedule", "id":
			matchesID, _ := path.Match(glob, e.stateID)
			matchesName, _ := path.Match(glob, e.name)
			if matchesID || matchesName {
				return true
			}
		}
	}
	return false
}

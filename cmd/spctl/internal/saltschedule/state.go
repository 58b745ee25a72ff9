package saltschedule

import (
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
)

// A Salt state file can add a schedule entry with a schedule.present state, or remove one with schedule.absent:
//
//	highstate:                   # the state's ID, which is also the entry's name by default
//	  schedule.present:
//	    - function: state.apply
//	    - hours: 1
//
// The importer turns each entry into a job. An entry that another state removes or changes is excluded from the import.
// The reason given to excludeAffectedEntries is shown after the file's name, so it starts with a verb.

// stateEntryKeys lists the arguments that the Salt state "schedule.present" copies into a schedule entry.
var stateEntryKeys = []string{
	"function", "seconds", "minutes", "hours", "days", "when", "cron", "once", "once_fmt", "splay", "range",
	"skip_during_range", "after", "until", "enabled", "maxrunning", "jid_include", "return_job", "metadata",
	"returner", "return_config", "return_kwargs", "run_on_start",
}

// stateControlKeys are general arguments of a Salt state. They have no effect on the schedule entry.
var stateControlKeys = []string{
	"name", "persist", "offline", "test", "order", "failhard", "require_in", "watch_in", "listen", "listen_in",
	"onchanges_in", "onfail_in", "prereq_in", "use_in",
}

// stateRequirementKeys are the arguments that make a Salt state depend on the success of other states. The import
// assumes that those states succeed.
var stateRequirementKeys = []string{"require", "require_any", "watch", "watch_any"}

// stateConditionKeys are the arguments of a Salt state, such as "onlyif", whose effect the importer can't predict. A
// state that has one is not imported.
var stateConditionKeys = []string{
	"onlyif", "unless", "creates", "onchanges", "onchanges_any", "onfail", "onfail_any", "onfail_all", "prereq",
	"names", "use",
}

// saltScheduleState is a Salt state that manages schedule entries, such as schedule.present.
type saltScheduleState struct {
	id       string
	name     string // the name of the entry
	function string // "present", "absent" or "disabled"
	args     map[string]any
}

// scheduleStates returns the schedule states in a state file, sorted by their ID.
func scheduleStates(document map[string]any) (states []saltScheduleState) {
	for _, id := range sortedKeys(document) {
		declaration, _ := asMap(document[id])
		if short, ok := document[id].(string); ok { // a state without arguments
			declaration = map[string]any{short: nil}
		}
		for _, function := range []string{"present", "absent", "disabled"} {
			items, ok := stateArguments(declaration, function)
			if !ok {
				continue
			}
			state := saltScheduleState{id: id, name: id, function: function, args: make(map[string]any)}
			for _, item := range items { // each argument is a mapping of its own, such as {hours: 1}
				argument, _ := asMap(item)
				maps.Copy(state.args, argument)
			}
			if name, ok := state.args["name"].(string); ok {
				state.name = name
			}
			states = append(states, state)
		}
	}
	return states
}

// stateArguments looks for a Salt state such as "schedule.present", and returns its arguments and whether it was found.
// The function parameter is the part after the dot. The declaration parameter is the mapping under one ID in a state
// file.
func stateArguments(declaration map[string]any, function string) ([]any, bool) {
	if items, ok := declaration["schedule."+function]; ok {
		return asList(items), true
	}

	// Salt also accepts the notation "schedule: [present, ...]".
	items, _ := declaration["schedule"].([]any)
	return items, slices.Contains(items, any(function))
}

// readStates adds the schedule entries that the given Salt states define. It adds none if Salt can't compile the file.
func (r *sourceReader) readStates(file *orderedMap, states []saltScheduleState) {
	compileErr := checkStateFile(file)

	// A schedule.absent or schedule.disabled state excludes the entry, in this file and in others.
	removals := entryRemovals(states)
	for _, name := range slices.Sorted(maps.Keys(removals)) {
		function := removals[name]
		if compileErr == nil { // otherwise, the state gets a note below
			r.addSkipNote("%s: has a schedule.%s state", name, function)
		}
		r.excludeAffectedEntries("has a schedule."+function+" state for it"+mergeAdvice, entryNameMatcher(name))
	}

	if compileErr != nil {
		for _, state := range states {
			r.addSkipNote("%s: Salt can't compile this file: %v", state.name, compileErr)
		}
		return
	}
	for _, state := range states {
		_, isRemoved := removals[state.name]
		if state.function == "present" && !isRemoved {
			r.addStateEntry(state)
		}
	}
}

// entryRemovals finds the schedule entries that the given Salt states remove or disable. It maps each entry's name to
// "absent" or "disabled".
func entryRemovals(states []saltScheduleState) map[string]string {
	removals := make(map[string]string)
	for _, state := range states {
		if state.function != "present" {
			for _, name := range state.entryNames() {
				removals[name] = state.function
			}
		}
	}
	return removals
}

// addStateEntry converts a Salt state to a schedule entry, and adds the entry to r. If the state can't be converted, it
// adds a note with the reason instead.
func (r *sourceReader) addStateEntry(state saltScheduleState) {
	e := &scheduleEntry{src: r.src, name: state.name, stateID: state.id, targets: parseTargets(r.src.Targets)}
	if err := e.setStateArguments(state); err != nil {
		r.addSkipNote("%s: %v", state.name, err)
		return
	}
	if e.hasUnparsableValue() {
		// Salt's scheduler may fail on this entry, and then never reach the others.
		r.warnAboutAbortingEntry(e.name, func(other *scheduleEntry) bool { return other != e })
	}
	r.excludeNameIfUnrunnable(e)
	r.entries = append(r.entries, e)
}

// entryNames returns the names of the schedule entries that the state manages. A state with a "names" argument manages
// several.
func (s *saltScheduleState) entryNames() (names []string) {
	if !isTruthy(s.args["names"]) {
		return []string{s.name}
	}

	// Each item is either a name, or a mapping from a name to further arguments.
	for _, item := range asList(s.args["names"]) {
		if m, ok := asMap(item); ok {
			names = append(names, sortedKeys(m)...)
		} else {
			names = append(names, fmt.Sprint(item))
		}
	}
	return names
}

// readExtendSection reads the "extend" section of a Salt state file. That section modifies states in other files. Any
// schedule entry that it modifies is excluded from the import.
func (r *sourceReader) readExtendSection(v any) {
	extended, _ := asMap(v)
	for _, id := range sortedKeys(extended) {
		r.excludeAffectedEntries("changes it with extend: import the result, with --minions",
			func(e *scheduleEntry) bool {
				// Salt matches a state by its ID or by its name.
				return e.isFromState() && (e.stateID == id || e.name == id)
			})
	}
}

// readExcludeSection reads a state file's "exclude" section, which removes single states or whole files. If a removed
// state defines a schedule entry, the entry is not imported.
func (r *sourceReader) readExcludeSection(v any) {
	items, _ := v.([]any)
	for _, item := range items {
		// An item is {id: STATE}, {sls: FILES}, or just FILES.
		selector, ok := asMap(item)
		if !ok {
			selector = map[string]any{"sls": item}
		}
		id, hasID := selector["id"]
		sls, _ := selector["sls"].(string)
		r.excludeAffectedEntries("excludes it", func(e *scheduleEntry) bool {
			matchesID := hasID && e.stateID == fmt.Sprint(id)
			return e.isFromState() && (matchesID || matchesSLS(sls, e.src.Name))
		})
	}
}

// matchesSLS reports whether glob may refer to the given state file. glob uses Salt's dotted names, in which "web.cron"
// means web/cron.sls or web/cron/init.sls.
func matchesSLS(glob, file string) bool {
	// The root directory of the states is unknown, so compare only the last component.
	name := path.Base(strings.TrimSuffix(strings.TrimSuffix(file, ".sls"), "/init"))
	lastComponent := glob[strings.LastIndex(glob, ".")+1:]
	matches, _ := path.Match(lastComponent, name)
	return matches
}

// setStateArguments sets the entry's fields from the arguments of a schedule.present state. It returns an error if Salt
// would not, or might not, add the entry to the schedule.
func (e *scheduleEntry) setStateArguments(state saltScheduleState) error {
	args := state.args
	e.fields = make(map[string]any)
	for _, key := range sortedKeys(args) {
		switch {
		case key == "job_args":
			e.fields["args"] = args[key]
		case key == "job_kwargs":
			e.fields["kwargs"] = args[key]
		case slices.Contains(stateEntryKeys, key):
			e.fields[key] = args[key]
		case slices.Contains(stateConditionKeys, key):
			return fmt.Errorf("depends on %s: import the result, with --minions", key)
		case slices.Contains(stateRequirementKeys, key):
			e.addDifference("Salt added it only where the states in %s succeeded; the job runs on all targets", key)
		case !slices.Contains(stateControlKeys, key):
			e.addDifference("schedule.present ignores %s, and so does the job", key)
		}
	}
	if isTruthy(args["offline"]) {
		e.addDifference("with offline, Salt only saved the entry for the minion's next start: check that it ran")
	}
	return e.checkSchedulePresentArgs(state)
}

// checkSchedulePresentArgs returns an error if Salt's schedule.present state would refuse to add the entry. It checks
// only the rules that are specific to that state.
func (e *scheduleEntry) checkSchedulePresentArgs(state saltScheduleState) error {
	splay, isRange := asMap(e.fields["splay"])
	switch {
	case isTruthy(state.args["test"]):
		return errors.New("has test, so schedule.present doesn't add it: to test states, put test in job_kwargs")
	case state.name == "":
		return errors.New("schedule.present refuses an empty name")
	case isRange && (splay["start"] == nil || splay["end"] == nil):
		return errors.New("schedule.present refuses a splay without start and end")
	case e.hasInterval() && (e.has("when") || e.has("cron")):
		return errors.New("schedule.present refuses an interval together with when or cron")
	}
	return nil
}

package saltschedule

import (
	"errors"
	"fmt"
	"maps"
	"slices"
)

// stateEntryKeys are the arguments that schedule.present copies to the schedule entry.
var stateEntryKeys = []string{
	"function", "seconds", "minutes", "hours", "days", "when", "cron", "once", "once_fmt", "splay", "range",
	"skip_during_range", "after", "until", "enabled", "maxrunning", "jid_include", "return_job", "metadata",
	"returner", "return_config", "return_kwargs", "run_on_start",
}

// stateControlKeys are the arguments of a state that don't affect the entry.
var stateControlKeys = []string{
	"name", "persist", "offline", "order", "failhard", "require", "require_in", "watch", "watch_in",
}

// stateConditionKeys are the arguments with which only the minion can tell whether the state adds the entry.
var stateConditionKeys = []string{
	"onlyif", "unless", "creates", "onchanges", "onchanges_any", "onfail", "onfail_any", "onfail_all", "prereq",
	"names", "use",
}

// scheduleState is a state of Salt's schedule module.
type scheduleState struct {
	name     string
	function string // such as "present"
	args     map[string]any
}

// scheduleStates returns the schedule states in a state file, sorted by their ID.
func scheduleStates(document map[string]any) (states []scheduleState) {
	for _, id := range sortedKeys(document) {
		declaration, _ := asMap(document[id])
		for _, function := range []string{"present", "absent", "disabled"} {
			items, ok := stateArguments(declaration, function)
			if !ok {
				continue
			}
			state := scheduleState{name: id, function: function, args: make(map[string]any)}
			for _, item := range items {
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

// stateArguments accepts both "schedule.present: [...]" and "schedule: [present, ...]".
func stateArguments(declaration map[string]any, function string) ([]any, bool) {
	if items, ok := declaration["schedule."+function]; ok {
		return asList(items), true
	}
	items, _ := declaration["schedule"].([]any)
	return items, slices.Contains(items, any(function))
}

func (r *sourceReader) readStates(states []scheduleState) {
	removedBy := make(map[string]string)
	for _, state := range states {
		if state.function != "present" {
			removedBy[state.name] = state.function
		}
	}
	for _, name := range slices.Sorted(maps.Keys(removedBy)) {
		r.noteSkipped("%s: has a schedule.%s state", name, removedBy[name])
	}
	for _, state := range states {
		if removedBy[state.name] != "" {
			continue
		}
		e := &scheduleEntry{src: r.src, name: state.name, targets: parseTargets(r.src.Targets)}
		if err := e.setStateArguments(state.args); err != nil {
			r.noteSkipped("%s: %v", state.name, err)
			continue
		}
		r.entries = append(r.entries, e)
	}
}

// setStateArguments fills in the fields that a schedule.present state with these arguments would add.
func (e *scheduleEntry) setStateArguments(args map[string]any) error {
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
		case !slices.Contains(stateControlKeys, key):
			e.addDifference("schedule.present ignores %s, and so does the job", key)
		}
	}
	if e.hasInterval() && (e.has("when") || e.has("cron")) {
		return errors.New("schedule.present refuses an interval together with when or cron")
	}
	return nil
}

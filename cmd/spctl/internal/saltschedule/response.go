package saltschedule

import (
	"fmt"
	"regexp"
	"strings"
)

// Salt's schedule.list prints the schedules that minions are running. Its output maps each minion's ID to a response,
// which is either a mapping or, by default, a string that contains YAML:
//
//	{"web-1": "schedule:\n  highstate:\n    function: state.apply\n    hours: 1\n"}
//
// A pillar file with a wrongly nested schedule has a similar structure, so this file also tells the two apart.
// Source.SaltFile helps with that: it is true if the file's name shows a pillar, state or configuration file.

// convertedKey matches JSON keys that may originally have been a number, a boolean or null, such as "80" or "true".
var convertedKey = regexp.MustCompile(`^(-?(0|[1-9]\d*)(\.\d+)?(e[-+]\d+)?|true|false|null)$`)

// readMinionResponses reads the output of Salt's schedule.list, which maps each minion's ID to its response.
func (r *sourceReader) readMinionResponses(document map[string]any) {
	r.fromScheduleList = true
	for _, minion := range sortedKeys(document) {
		response := document[minion]
		schedule, hasSchedule := parseScheduleListResponse(response)
		responseMap, _ := asMap(response) // empty if the response is text
		_, isText := response.(string)

		// The methods that read this minion's entries use these two fields.
		r.keysSorted = isText                           // Salt sorts the keys when it formats a schedule as YAML text
		r.minionDetails = r.src.UnlistedDetails[minion] // what schedule.list doesn't show, from a separate query
		if r.minionDetails.PillarFailed {
			r.addSkipNote("%s: its pillar has errors, so its entries are missing: fix it and import again", minion)
		}

		switch {
		case !hasSchedule && r.src.SaltFile:
			r.addSkipNote(`%s: is not a top-level "schedule" key`, minion) // omit the value, which could be a secret
		case !hasSchedule:
			r.addSkipNote("%s: %s", minion, describeResponse(response))
		case !isText && !r.isScheduleListResponse(schedule):
			r.warnAboutNestedSchedule(minion, responseMap, schedule)
		case isTruthy(responseMap["minion_blackout"]) && responseMap["schedule"] != nil:
			r.addSkipNote("%s: its pillar sets minion_blackout, so Salt runs only whitelisted functions", minion)
		default:
			r.dropSDBEntries(minion, schedule)
			r.minionDetails.restoreOmittedFields(schedule)
			r.resolveNamedTimes(responseMap, schedule)
			r.readSchedule(r.minionsForResponse(minion, len(document)), schedule)
		}
	}
}

// minionsForResponse returns the minions that a schedule.list response applies to. The minion argument is the ID under
// which Salt printed the response.
func (r *sourceReader) minionsForResponse(minion string, responseCount int) targetSet {
	if minion == "local" && responseCount == 1 { // salt-call prints "local" instead of the minion's ID
		return parseTargets(r.src.Targets)
	}
	return targetSet{minions: []string{minion}}
}

// warnAboutNestedSchedule adds a note that Salt ignores the given schedule, because the schedule is nested instead of
// at the top level. The parent argument is the map that contains the schedule, and the key argument is that map's name.
func (r *sourceReader) warnAboutNestedSchedule(key string, parent, schedule map[string]any) {
	_, hasScheduleKey := lookUpScheduleKey(parent)
	if r.src.SaltFile || !hasScheduleKey {
		r.warnAboutMisplacedEntries(key+": ", schedule)
		return
	}

	// The file could also be the output of pillar.items, which nests each pillar under a minion's ID.
	r.addSkipNote("%s: if this is a minion in the output of pillar.items, use --minions, or --out=json; "+
		`in a pillar file, Salt runs only a top-level "schedule" key`, key)
}

// isScheduleListResponse guesses whether a nested schedule is the output of Salt's schedule.list function. It could
// also be a pillar file that was nested by mistake.
func (r *sourceReader) isScheduleListResponse(schedule map[string]any) bool {
	// Salt's own files are rarely JSON. So one sign is enough for JSON, while YAML needs both.
	nameFitsOutput := !r.src.SaltFile
	if r.isJSON {
		return nameFitsOutput || hasScheduleListKeys(schedule)
	}
	return nameFitsOutput && hasScheduleListKeys(schedule)
}

// hasScheduleListKeys reports whether a schedule looks like the output of Salt's schedule.list. It looks for keys that
// a running minion adds to its entries, such as "saved".
func hasScheduleListKeys(schedule map[string]any) bool {
	for _, v := range schedule {
		fields, _ := asMap(v)
		e := scheduleEntry{fields: fields}
		if e.has("saved") || e.has("_next_fire_time") || (e.has("name") && e.has("enabled")) {
			return true
		}
	}
	return false
}

// describeResponse returns a note that explains why no schedule was found in v. v is a minion's response to Salt's
// schedule.list function.
func describeResponse(v any) string {
	switch v := v.(type) {
	case nil:
		return "has no schedule"
	case string:
		if strings.HasPrefix(v, "Passed invalid arguments to schedule.list") { // Salt's message for any TypeError
			return `schedule.list failed, as it does if a key directly below "schedule" has no mapping, ` +
				"such as splay: 30: import the pillar or configuration file instead"
		}
		return fmt.Sprintf("has no schedule in its response: %.120s", v)
	}
	return fmt.Sprintf("has no schedule: %.80s", formatValue(v))
}

// parseScheduleListResponse returns the schedule in one minion's response to schedule.list. The response is either a
// mapping or a string that contains YAML.
func parseScheduleListResponse(v any) (schedule map[string]any, ok bool) {
	if text, isText := v.(string); isText {
		documents, err := parseYAML([]byte(text))
		if err != nil || len(documents) != 1 || !strings.HasPrefix(text, "schedule:") {
			return nil, false
		}
		v = documents[0]
	}
	response, ok := asMap(v)
	if !ok {
		return nil, false
	}
	if schedule, ok := findSchedule(response); ok {
		return schedule, true
	}

	// The response has no entries. It is a valid, empty schedule unless it contains something unexpected.
	for key, value := range response {
		isEmptySchedule := key == "schedule" && value == nil
		if !isEmptySchedule && !isScheduleSetting(key) {
			return nil, false
		}
	}
	return nil, true
}

// undoScheduleListChanges restores a schedule entry to its original form, because Salt's schedule.list function alters
// entries for display. It adds a warning for each change that can't be undone. The last argument is the entry as
// schedule.list printed it.
func (r *sourceReader) undoScheduleListChanges(e *scheduleEntry, printed map[string]any) {
	// schedule.list adds "enabled" to each entry that lacks it, and then removes the keys whose value is null. So if
	// "enabled" is missing, it was null.
	_, hasSaved := printed["saved"] // a key that schedule.list adds
	isKnownScheduleListOutput := hasSaved || r.src.IsScheduleList
	if isKnownScheduleListOutput && !e.has("enabled") {
		e.fields["enabled"] = nil
	}

	if r.keysSorted && e.hasMultiKeyMappingArgument() {
		e.addDifference("schedule.list sorted the keys in its arguments: if their order matters, use --minions")
	}

	// Look for keys in the arguments that JSON may have turned into text.
	call, _ := e.readFunctionCall()
	delete(call.kwargs, "env") // the names of variables are always text
	arguments := []any{call.args, newSortedMap(call.kwargs)}
	keys := findNestedKeys(arguments, func(key string, _ any) bool { return convertedKey.MatchString(key) })
	wasYAMLText := r.keysSorted // YAML text inside the JSON keeps the types of its keys
	if len(keys) > 0 && r.isJSON && !wasYAMLText {
		e.addDifference("JSON turns all keys into text: if %q in its arguments had no quotes, remove them in the job",
			keys[0])
	}
}

package saltschedule

import (
	"maps"
	"regexp"
	"slices"
	"strings"
)

// A Salt schedule maps names to entries. A few keys, such as "splay" here, are settings for all entries instead:
//
//	schedule:
//	  splay: 30
//	  highstate:
//	    function: state.apply
//	    hours: 1
//
// Salt merges the schedules of all files, so one file can disable or replace another file's entry. Such an entry is
// excluded from the import. The reason for the exclusion ends with mergeAdvice, which tells the user what to do.

// inheritedKeys are the keys that can be set directly under "schedule", as defaults for all entries.
var inheritedKeys = []string{"splay", "skip_during_range", "skip_function"}

// internalEntry matches the names of the entries that Salt adds for itself.
var internalEntry = regexp.MustCompile(
	`^__(mine_interval|master_alive.*|master_failback|proxy_keepalive|ping_master|update_grains)$`)

// readSchedule adds the entries of a schedule to r.entries, sorted by name. It omits Salt's internal entries.
func (r *sourceReader) readSchedule(targets targetSet, schedule map[string]any) {
	if enabled, ok := schedule["enabled"]; ok && !isTruthy(enabled) {
		expression, _ := targets.toJobTargets()
		r.addSkipNote("%s: the whole schedule is disabled", strings.Join(expression, ", "))
		r.excludeAffectedEntries("disables the whole schedule"+mergeAdvice, anyEntry)
		return
	}

	var entries []*scheduleEntry
	var crashing []string   // names of the entries that are certain to crash Salt's scheduler
	var unparsable []string // names of the entries that may crash it
	for _, name := range sortedKeys(schedule) {
		if isScheduleSetting(name) || internalEntry.MatchString(name) {
			continue
		}
		crashes := crashesSaltScheduler(schedule[name])
		if crashes {
			crashing = append(crashing, name)
		}
		ownFields, ok := asMap(schedule[name])
		if !ok {
			r.addSkipNote("%s: is not a mapping, so Salt doesn't run it", name)
			r.excludeAffectedEntries("replaces it"+mergeAdvice, entryNameMatcher(name))
			continue
		}

		e := r.newScheduleEntry(name, targets, ownFields, schedule)
		if !crashes && e.hasUnparsableValue() {
			unparsable = append(unparsable, name)
		}
		// Record what keeps the minion from running the entry, such as a missing function.
		e.obstacle = r.minionDetails.checkRunnable(e)
		// A disabled or incomplete entry may be meant to change an entry of the same name in another file.
		r.excludeNameIfUnrunnable(e)
		entries = append(entries, e)
	}

	hasEntries := len(entries) > 0
	r.warnAboutInheritedKeys(schedule, hasEntries)

	// Salt's scheduler never reaches the entries after a crash. Warn about those that may be affected, and exclude
	// those that certainly are.
	r.warnAboutBlockedEntries(entries, crashing, unparsable)
	r.excludeUnreachedEntries(entries, crashing)
	r.entries = append(r.entries, entries...)
}

// newScheduleEntry builds one entry of a Salt schedule. The ownFields map holds the entry's own settings, and the
// schedule map holds the whole schedule.
func (r *sourceReader) newScheduleEntry(
	name string, targets targetSet, ownFields, schedule map[string]any,
) *scheduleEntry {
	e := &scheduleEntry{
		src: r.src, name: name, targets: targets, master: r.master, fromScheduleList: r.fromScheduleList,
	}
	e.setFields(ownFields, schedule)
	if r.fromScheduleList { // the source is the output of Salt's schedule.list function, which alters entries
		r.undoScheduleListChanges(e, ownFields)
	}
	return e
}

// isScheduleSetting reports whether a key directly under "schedule" is a setting for all entries, and not the name of
// an entry.
func isScheduleSetting(key string) bool {
	return key == "enabled" || slices.Contains(inheritedKeys, key)
}

// setFields sets the entry's fields. It starts with the schedule's defaults, and overrides them with ownFields.
func (e *scheduleEntry) setFields(ownFields, schedule map[string]any) {
	e.inherited = inheritedFields(schedule)
	for key := range ownFields {
		delete(e.inherited, key)
	}

	e.fields = maps.Clone(e.inherited)
	maps.Copy(e.fields, ownFields)
	delete(e.fields, "saved") // added by schedule.list, and can differ between minions that have the same entry
}

// inheritedFields returns the defaults, such as "splay", that a schedule sets for all its entries.
func inheritedFields(schedule map[string]any) map[string]any {
	fields := make(map[string]any)
	for _, key := range inheritedKeys {
		if isTruthy(schedule[key]) {
			fields[key] = schedule[key]
		}
	}

	// schedule.list mistakes a default splay for an entry, and prints it as a mapping with the key "enabled". Ignore
	// that mapping. In the output of schedule.list, each entry already has its own copy of the splay.
	if splay, _ := asMap(fields["splay"]); splay["enabled"] != nil {
		delete(fields, "splay")
	}
	return fields
}

// findSchedule returns the Salt schedule in m, or false if there is none. It looks under the "schedule" key first.
// Without that key, it returns m itself if any of m's values looks like an entry.
func findSchedule(m map[string]any) (map[string]any, bool) {
	if inner, ok := lookUpScheduleKey(m); ok {
		return inner, true
	}
	for _, v := range m {
		if fields, _ := asMap(v); fields["function"] != nil {
			return m, true
		}
	}
	return nil, false
}

// lookUpScheduleKey returns the Salt schedule in m["schedule"]. It returns false if that value is not a schedule.
func lookUpScheduleKey(m map[string]any) (map[string]any, bool) {
	inner, ok := asMap(m["schedule"])
	// A mapping with a "function" key is a single entry that happens to be named "schedule".
	return inner, ok && inner["function"] == nil
}

// warnAboutMisplacedEntries adds a note for each entry of a schedule that is not where Salt looks for it. Each note
// starts with prefix.
func (r *sourceReader) warnAboutMisplacedEntries(prefix string, schedule map[string]any) {
	for _, name := range sortedKeys(schedule) {
		if fields, _ := asMap(schedule[name]); fields["function"] != nil {
			r.addSkipNote(`%s%s: is not below a top-level "schedule" key, so Salt doesn't run it`, prefix, name)
		}
	}
}

package saltschedule

import (
	"fmt"
	"slices"

	"go.yaml.in/yaml/v3"
)

// Salt's scheduler goes through the entries in order, and stops at the first one that raises an exception. One bad
// entry therefore keeps all later entries from running, and the import must not silently turn those into active jobs.
//
//   - A "crashing" entry is certain to raise an exception. The entries after it are excluded from the import.
//   - An "unparsable" entry may raise one, but the importer can't tell. The entries after it only get a warning.

// crashesSaltScheduler reports whether the schedule entry v is certain to make Salt's scheduler raise an exception.
// Salt then never reaches the entries after v, even if v is disabled.
func crashesSaltScheduler(v any) bool {
	fields, ok := asMap(v)
	if !ok {
		return true
	}
	e := &scheduleEntry{fields: fields}
	kind, err := e.readScheduleKind()
	switch {
	case err != nil || kind == kindOnce:
		return false
	case kind == kindWhen:
		return slices.ContainsFunc(asList(fields["when"]), isNotText)
	case kind == kindInterval && (e.hasNonNumericInterval() || e.filterHasNonStringTime()):
		return true
	}
	return isTruthy(fields["splay"]) && isUnusableSplay(fields["splay"])
}

// hasUnparsableValue reports whether the entry has a function name, time or splay (random delay) that the importer
// can't parse, such as a time with a time zone. The same value may also cause an exception in Salt's scheduler.
func (e *scheduleEntry) hasUnparsableValue() bool {
	for _, key := range functionKeys {
		if e.has(key) && isNotText(e.fields[key]) {
			return true
		}
	}

	// Parsing adds warnings to an entry. Parse a copy, so that e doesn't get them twice.
	probe := &scheduleEntry{fields: e.fields}
	kind, err := probe.readScheduleKind()
	if err != nil {
		return false // Salt skips the entry
	}
	var hasBadTime bool
	switch kind {
	case kindInterval:
		hasBadTime = e.hasNonNumericInterval()
	case kindWhen:
		hasBadTime = e.hasUnparsableWhenKey()
	case kindCron, kindOnce:
		hasBadTime = probe.readTimings(&startPlan{kind: kind}) != nil
	}
	if hasBadTime {
		return true
	}

	if splay := e.fields["splay"]; isTruthy(splay) {
		if _, _, err := parseSplay(splay); err != nil {
			return true
		}
	}
	return slices.ContainsFunc(filterKeys, e.hasUnparsableFilter)
}

// isSingleTimeFilter reports whether the filter with this key holds one time. The other filters, such as "range", hold
// a mapping with a start and an end.
func isSingleTimeFilter(key string) bool { return key == "after" || key == "until" }

// hasUnparsableFilter reports whether the entry's time filter with the given key contains an invalid time.
func (e *scheduleEntry) hasUnparsableFilter(key string) bool {
	if isSingleTimeFilter(key) {
		_, err := parseAfterOrUntil(key, e.fields[key])
		return e.has(key) && err != nil
	}
	if !e.hasTruthy(key) {
		return false
	}

	span, _ := asMap(e.fields[key])
	start, _ := span["start"].(string)
	end, _ := span["end"].(string)
	_, startOK := parseTimeOfDay(start)
	_, endOK := parseTimeOfDay(end)
	return !startOK || !endOK
}

// hasNonNumericInterval reports whether an interval key such as "minutes" is null, or is text that is not an integer.
func (e *scheduleEntry) hasNonNumericInterval() bool {
	return slices.ContainsFunc(intervalUnits, func(unit intervalUnit) bool {
		v, present := e.fields[unit.key]
		if v == nil {
			return present
		}
		_, isText := v.(string)
		_, isNumber := toInteger(v)
		return isText && !isNumber
	})
}

// filterHasNonStringTime reports whether one of the entry's time filters, such as "range" or "until", has a missing or
// non-string time. This happens with an unquoted 17:00, for example, which YAML reads as a number.
func (e *scheduleEntry) filterHasNonStringTime() bool {
	return slices.ContainsFunc(filterKeys, func(key string) bool {
		if isSingleTimeFilter(key) {
			return e.has(key) && isNotText(e.fields[key])
		}
		span, _ := asMap(e.fields[key])
		return len(span) > 0 && (isNotText(span["start"]) || isNotText(span["end"]))
	})
}

// isUnusableSplay reports whether Salt's scheduler fails on v as an entry's "splay" (random delay).
func isUnusableSplay(v any) bool {
	bounds, isRange := asMap(v)
	if !isRange {
		_, isText := v.(string)
		return isText
	}
	start, startOK := toInteger(bounds["start"])
	end, endOK := toInteger(bounds["end"])
	return !startOK || !endOK || start > end
}

// entryOrder returns the names of the current schedule's entries, in the order in which Salt evaluates them. It returns
// nil if the order is unknown.
func (r *sourceReader) entryOrder() (names []string) {
	if r.fromScheduleList {
		return r.minionDetails.Order
	}

	// For a file, use the order of the keys under the top-level "schedule" key.
	var document struct {
		Schedule yaml.Node `yaml:"schedule"`
	}
	err := yaml.Unmarshal(r.src.Text, &document)
	if err != nil || document.Schedule.Kind != yaml.MappingNode {
		return nil
	}
	for pair := range slices.Chunk(document.Schedule.Content, 2) { // each pair is a key and its value
		names = append(names, pair[0].Value)
	}
	return names
}

// excludeUnreachedEntries excludes from the import any entry that Salt's scheduler never reaches, because an earlier
// entry crashes the scheduler. The crashing argument lists the names of the entries that cause a crash.
func (r *sourceReader) excludeUnreachedEntries(entries []*scheduleEntry, crashing []string) {
	if len(crashing) == 0 {
		return
	}

	order := r.entryOrder()
	firstCrashing := slices.IndexFunc(order, func(name string) bool { return slices.Contains(crashing, name) })
	isOrderKnown := firstCrashing >= 0
	for _, e := range entries {
		if slices.Contains(crashing, e.name) {
			continue // a crashing entry is rejected for its own error
		}
		switch {
		case !isOrderKnown: // the entry may come first, so it only gets a warning
			e.addDifference("Salt's scheduler fails on %s and skips the entries after it: check that this one ran",
				crashing[0])
		case slices.Index(order, e.name) > firstCrashing:
			e.obstacle = fmt.Errorf("the scheduler fails on %s before it reaches this entry, but a minion that "+
				"already had it still runs it until it restarts: check whether you need it", order[firstCrashing])
		}
	}
}

// mayBlockAdvice is the second half of the warning that begins "Salt's scheduler may fail on ENTRY".
const mayBlockAdvice = "and then skip the entries after it: check that this one ran"

// warnAboutBlockedEntries adds a warning to each schedule entry that Salt may never reach because it fails on an
// earlier entry.
//
// All three arguments describe the current file. The first holds its entries, and the other two hold the names of its
// broken entries.
func (r *sourceReader) warnAboutBlockedEntries(entries []*scheduleEntry, crashing, unparsable []string) {
	// Salt merges the files in an unknown order, so any entry of another file may come later.
	if blockers := slices.Concat(crashing, unparsable); len(blockers) > 0 {
		isInOtherFile := func(e *scheduleEntry) bool { return e.src.Name != r.src.Name }
		r.warnAboutAbortingEntry(blockers[0], isInOtherFile)
	}

	// Within this file, excludeUnreachedEntries handles the entries after a crashing one.
	if len(unparsable) == 0 {
		return
	}
	order := r.entryOrder()
	firstUnparsable := slices.IndexFunc(order, func(name string) bool { return slices.Contains(unparsable, name) })
	isOrderKnown := firstUnparsable >= 0
	for _, e := range entries {
		switch {
		case !isOrderKnown && len(crashing) == 0: // with a crashing entry, excludeUnreachedEntries gives the warning
			e.addDifference("Salt's scheduler may fail on %s %s", unparsable[0], mayBlockAdvice)
		case isOrderKnown && slices.Index(order, e.name) > firstUnparsable:
			e.addDifference("Salt's scheduler may fail on %s %s", order[firstUnparsable], mayBlockAdvice)
		}
	}
}

// warnAboutAbortingEntry records a warning that the named entry in the current file may stop Salt's scheduler. The
// affects callback is called later, for the entries of all files. It selects the entries that get the warning.
func (r *sourceReader) warnAboutAbortingEntry(name string, affects func(*scheduleEntry) bool) {
	r.addWarningForEntries("has "+name+", on which Salt's scheduler may fail "+mayBlockAdvice, affects)
}

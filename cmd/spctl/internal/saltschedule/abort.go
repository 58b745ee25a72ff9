package saltschedule

import (
	"fmt"
	"slices"

	"go.yaml.in/yaml/v3"
)

// abortsScheduler reports whether the schedule entry v makes Salt's scheduler raise an exception on every pass over the
// schedule. Salt then never reaches the entries after v, even if v is disabled.
func abortsScheduler(v any) bool {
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

// hasUnparsableValue reports whether this package fails to parse the entry's function name, times or splay. Salt may
// fail on the same value, as it does on a time with a zone. Its scheduler then skips all later entries.
func (e *scheduleEntry) hasUnparsableValue() bool {
	probe := &scheduleEntry{fields: e.fields} // collects the differences, which aren't reported
	if slices.ContainsFunc(functionKeys, func(key string) bool { return e.has(key) && isNotText(e.fields[key]) }) {
		return true
	}
	kind, err := probe.readScheduleKind()
	if err != nil {
		return false // Salt skips the entry
	}
	if kind == kindInterval && e.hasNonNumericInterval() {
		return true
	}
	if kind == kindWhen && e.hasUnparsableWhenKey() {
		return true
	}
	if (kind == kindCron || kind == kindOnce) && probe.readTimings(&startPlan{kind: kind}) != nil {
		return true
	}
	if _, _, err := parseSplay(e.fields["splay"]); err != nil && isTruthy(e.fields["splay"]) {
		return true
	}
	return slices.ContainsFunc(filterKeys, e.hasUnparsableFilter)
}

func (e *scheduleEntry) hasUnparsableFilter(key string) bool {
	if key == "after" || key == "until" {
		_, err := parseAfterOrUntil(key, e.fields[key])
		return e.has(key) && err != nil
	}
	span, _ := asMap(e.fields[key])
	return isTruthy(e.fields[key]) && slices.ContainsFunc([]any{span["start"], span["end"]}, func(v any) bool {
		text, _ := v.(string)
		_, ok := parseTimeOfDay(text)
		return !ok
	})
}

func isNotText(v any) bool {
	_, ok := v.(string)
	return !ok
}

func (e *scheduleEntry) hasNonNumericInterval() bool {
	return slices.ContainsFunc(intervalUnits, func(unit intervalUnit) bool {
		v, present := e.fields[unit.key]
		_, isNumber := toInteger(v)
		return present && !isNumber && (v == nil || !isNotText(v))
	})
}

// filterHasNonStringTime reports whether a time in one of the entry's filters, such as "range" or "until", is missing
// or is not a string. For example, YAML reads an unquoted 17:00 as a number.
func (e *scheduleEntry) filterHasNonStringTime() bool {
	return slices.ContainsFunc(filterKeys, func(key string) bool {
		if key == "after" || key == "until" {
			return e.has(key) && isNotText(e.fields[key])
		}
		span, _ := asMap(e.fields[key])
		return len(span) > 0 && (isNotText(span["start"]) || isNotText(span["end"]))
	})
}

func isUnusableSplay(v any) bool {
	bounds, isRange := asMap(v)
	if !isRange {
		return !isNotText(v)
	}
	start, startOK := toInteger(bounds["start"])
	end, endOK := toInteger(bounds["end"])
	return !startOK || !endOK || start > end
}

// entryOrder returns the names of the current schedule's entries, in the order in which Salt evaluates them. It returns
// nil if the order is unknown. For a file, this is the order of the keys under the top-level "schedule" key.
func (r *sourceReader) entryOrder() (names []string) {
	if r.listed {
		return r.hidden.Order
	}
	var document struct {
		Schedule yaml.Node `yaml:"schedule"`
	}
	if yaml.Unmarshal(r.src.Text, &document) != nil || document.Schedule.Kind != yaml.MappingNode {
		return nil
	}
	for pair := range slices.Chunk(document.Schedule.Content, 2) {
		names = append(names, pair[0].Value)
	}
	return names
}

// markUnreachedEntries excludes entries that Salt never reaches from the import, by setting their obstacle field.
//
// Salt's scheduler stops at the first entry that raises an exception. faulty lists the entries that raise one. If the
// order of the entries is unknown, nothing is excluded, and the remaining entries get a warning.
func (r *sourceReader) markUnreachedEntries(entries []*scheduleEntry, faulty []string) {
	if len(faulty) == 0 {
		return
	}
	order := r.entryOrder()
	first := slices.IndexFunc(order, func(name string) bool { return slices.Contains(faulty, name) })
	for _, e := range entries {
		switch {
		case slices.Contains(faulty, e.name): // has its own reason
		case first < 0:
			e.addDifference("Salt's scheduler fails on %s and skips the entries after it: check that this one ran",
				faulty[0])
		case slices.Index(order, e.name) > first:
			e.obstacle = fmt.Errorf("the scheduler fails on %s before it reaches this entry, but a minion that "+
				"already had it still runs it until it restarts: check whether you need it", order[first])
		}
	}
}

const mayBlockAdvice = "and then skip the entries after it: check that this one ran"

// warnAboutBlockedEntries adds a warning to entries that Salt may never reach. Salt's scheduler stops at the first
// entry that raises an exception. The entries in faulty are certain to raise one, and the entries in unreadable might.
//
// Entries that follow a faulty entry in the same file are left to markUnreachedEntries.
func (r *sourceReader) warnAboutBlockedEntries(entries []*scheduleEntry, faulty, unreadable []string) {
	if blockers := slices.Concat(faulty, unreadable); len(blockers) > 0 {
		r.warnAboutAbortingEntry(blockers[0], func(e *scheduleEntry) bool { return e.src.Name != r.src.Name })
	}
	if len(unreadable) == 0 {
		return
	}
	order := r.entryOrder()
	first := slices.IndexFunc(order, func(name string) bool { return slices.Contains(unreadable, name) })
	for _, e := range entries {
		switch {
		case first < 0 && len(faulty) == 0:
			e.addDifference("Salt's scheduler may fail on %s %s", unreadable[0], mayBlockAdvice)
		case first >= 0 && slices.Index(order, e.name) > first:
			e.addDifference("Salt's scheduler may fail on %s %s", order[first], mayBlockAdvice)
		}
	}
}

// warnAboutAbortingEntry warns that Salt's scheduler may fail on the named entry, and skip all later entries. affects
// selects the entries that get the warning.
func (r *sourceReader) warnAboutAbortingEntry(name string, affects func(*scheduleEntry) bool) {
	r.addWarning("has "+name+", on which Salt's scheduler may fail "+mayBlockAdvice, affects)
}

package ical

import (
	"slices"
	"strconv"
)

// revisionKey identifies an event across its revisions. It includes the date, because some publishers use the same UID
// for different holidays.
type revisionKey struct {
	uid, date     string
	isReplacement bool // date is a RECURRENCE-ID, not a DTSTART
}

func revisionKeyOf(e *component) revisionKey {
	if id, ok := e.property("RECURRENCE-ID"); ok {
		return revisionKey{e.value("UID"), id.value, true}
	}
	return revisionKey{e.value("UID"), e.value("DTSTART"), false}
}

func sequenceOf(e *component) int {
	n, _ := strconv.Atoi(e.value("SEQUENCE")) // a missing or invalid SEQUENCE is 0
	return n
}

// removeSuperseded removes the events that a revision with a higher SEQUENCE replaces, or deletes with an EXDATE.
func removeSuperseded(events []*component) []*component {
	newest := make(map[revisionKey]int)
	for _, e := range events {
		key := revisionKeyOf(e)
		sequence := sequenceOf(e)
		if key.uid == "" || len(key.uid) > maxUIDLength || sequence == 0 {
			continue
		}
		newest[key] = max(newest[key], sequence)
		for item := range listItems(e.properties["EXDATE"]) {
			deleted := revisionKey{key.uid, item.value, true}
			newest[deleted] = max(newest[deleted], sequence)
		}
	}
	return slices.DeleteFunc(events, func(e *component) bool {
		sequence, found := newest[revisionKeyOf(e)]
		return found && sequenceOf(e) < sequence
	})
}

// removeMoved removes the events that a revision with a higher SEQUENCE moved to another date, and warns about each. A
// shared UID alone is weak evidence, so the summaries must be equal too.
func (c *collector) removeMoved(events []*component) []*component {
	keyOf := func(e *component) (key [2]string, ok bool) {
		_, isReplacement := e.property("RECURRENCE-ID")
		return [2]string{e.value("UID"), e.value("SUMMARY")}, e.value("UID") != "" && !isReplacement
	}
	newest := make(map[[2]string]int)
	for _, e := range events {
		if key, ok := keyOf(e); ok {
			newest[key] = max(newest[key], sequenceOf(e))
		}
	}
	return slices.DeleteFunc(events, func(e *component) bool {
		key, ok := keyOf(e)
		if !ok || max(sequenceOf(e), 0) == newest[key] {
			return false
		}
		c.warnings.add(warnMoved, e)
		return true
	})
}

// maxUIDLength bounds the cost of hashing a UID once for each EXDATE.
const maxUIDLength = 1000

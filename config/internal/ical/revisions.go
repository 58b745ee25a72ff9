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

func revisionNumber(e *component) int {
	n, _ := strconv.Atoi(e.value("SEQUENCE")) // a missing or invalid SEQUENCE is 0
	return n
}

// removeSupersededEvents removes outdated revisions of events. A revision is outdated if a newer one replaces it or
// cancels its date with an EXDATE. "Newer" means a higher SEQUENCE number.
func removeSupersededEvents(events []*component) []*component {
	newest := make(map[revisionKey]int)
	for _, e := range events {
		key := revisionKeyOf(e)
		sequence := revisionNumber(e)
		if key.uid == "" || len(key.uid) > maxUIDLength || sequence == 0 {
			continue
		}
		newest[key] = max(newest[key], sequence)
		for item := range splitListProperties(e.properties["EXDATE"]) {
			deleted := revisionKey{key.uid, item.value, true}
			newest[deleted] = max(newest[deleted], sequence)
		}
	}
	return slices.DeleteFunc(events, func(e *component) bool {
		sequence, found := newest[revisionKeyOf(e)]
		return found && revisionNumber(e) < sequence
	})
}

// removeMovedEvents handles events that were moved to another date. It keeps each event's newest revision (highest
// SEQUENCE number), and removes the older ones with a warning. Revisions are matched by both UID and summary, because
// unrelated events can share a UID.
func (c *daysOffCollector) removeMovedEvents(events []*component) []*component {
	keyOf := func(e *component) (key [2]string, ok bool) {
		_, isReplacement := e.property("RECURRENCE-ID")
		return [2]string{e.value("UID"), e.value("SUMMARY")}, e.value("UID") != "" && !isReplacement
	}
	newest := make(map[[2]string]int)
	for _, e := range events {
		if key, ok := keyOf(e); ok {
			newest[key] = max(newest[key], revisionNumber(e))
		}
	}
	return slices.DeleteFunc(events, func(e *component) bool {
		key, ok := keyOf(e)
		if !ok || max(revisionNumber(e), 0) == newest[key] {
			return false
		}
		c.warnings.add(warnMoved, e)
		return true
	})
}

// maxUIDLength limits the length of an event's UID, in bytes. removeSupersededEvents ignores longer UIDs, which would
// be slow to hash once for every EXDATE.
const maxUIDLength = 1000

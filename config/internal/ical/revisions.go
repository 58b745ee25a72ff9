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
		return revisionKey{uid: e.value("UID"), date: id.value, isReplacement: true}
	}
	return revisionKey{uid: e.value("UID"), date: e.value("DTSTART")}
}

func revisionNumber(e *component) int {
	n, _ := strconv.Atoi(e.value("SEQUENCE")) // a missing or invalid SEQUENCE is 0
	return n
}

// maxUIDLength limits the length of an event's UID, in bytes. removeSupersededEvents ignores longer UIDs, which would
// be slow to hash once for every EXDATE.
const maxUIDLength = 1000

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
			deleted := revisionKey{uid: key.uid, date: item.value, isReplacement: true}
			newest[deleted] = max(newest[deleted], sequence)
		}
	}
	return slices.DeleteFunc(events, func(e *component) bool {
		sequence, found := newest[revisionKeyOf(e)]
		return found && revisionNumber(e) < sequence
	})
}

// removeMovedEvents removes each event that a newer revision has moved to another date, and warns about it.
func (c *daysOffCollector) removeMovedEvents(events []*component) []*component {
	// The UID alone doesn't identify an event, because some publishers use one UID for different holidays.
	type eventKey struct{ uid, summary string }
	keyOf := func(e *component) eventKey { return eventKey{uid: e.value("UID"), summary: e.value("SUMMARY")} }
	canBeMoved := func(e *component) bool {
		_, isReplacement := e.property("RECURRENCE-ID")
		return e.value("UID") != "" && !isReplacement
	}

	newest := make(map[eventKey]int)
	for _, e := range events {
		if canBeMoved(e) {
			key := keyOf(e)
			newest[key] = max(newest[key], revisionNumber(e))
		}
	}

	return slices.DeleteFunc(events, func(e *component) bool {
		revision := max(revisionNumber(e), 0) // a negative number counts as 0
		wasMoved := canBeMoved(e) && revision < newest[keyOf(e)]
		if wasMoved {
			c.warnings.add(warnMoved, e)
		}
		return wasMoved
	})
}

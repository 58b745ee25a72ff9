package ical

import (
	"slices"
	"strconv"
)

// A file may contain several revisions of an edited event. They share a UID, and the newest has the highest SEQUENCE
// number. Only the newest revision should count, so this file removes the older ones. A replacement, which is an event
// that overrides one occurrence of a repeating event, has revisions of its own.

// revisionKey identifies a calendar event, so that all revisions of the event get the same key. The key includes the
// date, because some publishers use one UID for different holidays.
type revisionKey struct {
	uid, date     string
	isReplacement bool // date is that of the replaced occurrence (RECURRENCE-ID), not the event's start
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

// maxUIDLength is the length in bytes of the longest UID that removeSupersededEvents considers. That function hashes an
// event's UID once for each excluded date, so a huge UID would make it slow.
const maxUIDLength = 1000

// removeSupersededEvents removes each event that has a newer revision on the same date.
func removeSupersededEvents(events []*component) []*component {
	// Find the highest revision number for each key. Revision 0 is the original, which supersedes nothing.
	newest := make(map[revisionKey]int)
	for _, e := range events {
		key := revisionKeyOf(e)
		revision := revisionNumber(e)
		if key.uid == "" || len(key.uid) > maxUIDLength || revision == 0 {
			continue
		}
		newest[key] = max(newest[key], revision)

		// If this revision excludes an occurrence with EXDATE, older replacements of that occurrence are outdated too.
		for item := range splitListProperties(e.properties["EXDATE"]) {
			deleted := revisionKey{uid: key.uid, date: item.value, isReplacement: true}
			newest[deleted] = max(newest[deleted], revision)
		}
	}

	return slices.DeleteFunc(events, func(e *component) bool {
		newestRevision, found := newest[revisionKeyOf(e)]
		return found && revisionNumber(e) < newestRevision
	})
}

// removeMovedEvents removes the outdated revisions of calendar events that were rescheduled. It adds a warning for each
// one.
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

package saltschedule

import (
	"slices"
	"time"
)

// noteClockChanges adds a warning if the entry starts in an hour that a daylight saving change skips or repeats. Salt
// compares wall-clock times without a zone, so in that hour it behaves differently from the converted job.
func (e *scheduleEntry) noteClockChanges(p *startPlan) {
	if p.kind == kindInterval || !slices.ContainsFunc(p.timings, p.startsDuringClockChange) {
		return
	}
	switch {
	case p.kind != kindCron:
		e.addDifference("in the hour of a clock change, Salt ran it twice, or skipped it and sometimes all later " +
			"times; the job runs once")
	case p.wildcards || isTruthy(e.fields["splay"]) || p.filter.daily:
		e.addDifference("in the hour of a clock change, Salt made up for one skipped start and repeated none; " +
			"for the job, see spctl jobs explain")
	}
}

// startsDuringClockChange reports whether one of t's times of day, including its splay (random delay), falls into an
// hour that a clock change skips or repeats. If t is for a single date, it checks the clock changes around that date.
// Otherwise it checks those of the next twelve months.
func (p *startPlan) startsDuringClockChange(t timing) bool {
	from := p.now
	to := p.now.AddDate(1, 0, 0)
	if !t.date.IsZero() {
		from = addSeconds(t.date, -day)
		to = addSeconds(t.date, 2*day)
	}
	for {
		_, change := from.In(p.location).ZoneBounds()
		if !change.After(from) || change.After(to) {
			return false
		}
		start, length := changedWallClockRange(change)
		// Count from the earliest start whose splay reaches the range.
		first := secondOfDay(start) - p.splay
		isAffected := func(at int) bool { return (at-first+day)%day < p.splay+length }
		if length > 0 && slices.ContainsFunc(t.times, isAffected) {
			return true
		}
		from = change
	}
}

// changedWallClockRange returns the range of wall-clock times that the clock change at the given instant skips or
// repeats. start is stored as UTC, and length is in seconds.
func changedWallClockRange(change time.Time) (start time.Time, length int) {
	_, before := addSeconds(change, -1).Zone()
	_, after := change.Zone()
	return addSeconds(change.UTC(), min(before, after)), max(before, after) - min(before, after)
}

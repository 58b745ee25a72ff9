package saltschedule

import (
	"slices"
	"time"
)

// warnAboutClockChanges adds a warning if the entry starts in an hour that a daylight saving change skips or repeats.
// Salt compares wall-clock times without a zone, so in that hour it behaves differently from the converted job.
func (e *scheduleEntry) warnAboutClockChanges(p *startPlan) {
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

// startsDuringClockChange reports whether a start in t can fall into an hour that is skipped or repeated for daylight
// saving time. It allows for the splay (random delay). For repeating starts, it looks twelve months ahead. For a single
// date, it looks at the surrounding days.
func (p *startPlan) startsDuringClockChange(t scheduleTiming) bool {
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
		start, length := skippedOrRepeatedTimes(change)
		// Count from the earliest start whose splay reaches the range.
		first := secondOfDay(start) - p.splay
		isAffected := func(at int) bool { return (at-first+day)%day < p.splay+length }
		if length > 0 && slices.ContainsFunc(t.times, isAffected) {
			return true
		}
		from = change
	}
}

// skippedOrRepeatedTimes returns the local times that a daylight saving change skips or repeats. For example, if clocks
// jump from 02:00 to 03:00, start is 02:00 and length is 3600 seconds. start is a local clock reading, labeled as UTC.
func skippedOrRepeatedTimes(change time.Time) (start time.Time, length int) {
	_, before := addSeconds(change, -1).Zone()
	_, after := change.Zone()
	return addSeconds(change.UTC(), min(before, after)), max(before, after) - min(before, after)
}

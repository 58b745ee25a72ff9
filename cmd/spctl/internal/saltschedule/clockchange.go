package saltschedule

import (
	"slices"
	"time"
)

// warnAboutClockChanges adds a warning if the entry starts in an hour that a daylight saving change skips or repeats.
// Salt compares local times without their zone, so it handles that hour differently from the converted job.
func (e *scheduleEntry) warnAboutClockChanges(p *startPlan) {
	if p.kind == kindInterval || !slices.ContainsFunc(p.timings, p.startsDuringClockChange) {
		return
	}

	// A cron entry needs a warning only if it has more than fixed start times: a "*" in a time field, a splay, or a
	// filter that excludes a part of each day.
	hasMoreThanFixedTimes := p.useWildcards || e.hasTruthy("splay") || p.filter.daily
	switch {
	case p.kind != kindCron: // the entry has "when" or "once"
		e.addDifference("in the hour of a clock change, Salt ran it twice, or skipped it and sometimes all later " +
			"times; the job runs once")
	case hasMoreThanFixedTimes:
		e.addDifference("in the hour of a clock change, Salt made up for one skipped start and repeated none; " +
			"for the job, see spctl jobs explain")
	}
}

// startsDuringClockChange reports whether the job could start during an hour that is skipped or repeated for daylight
// saving time. It considers the start times in t, plus the job's random delay (splay).
func (p *startPlan) startsDuringClockChange(t daysAndStartTimes) bool {
	// For repeating starts, look twelve months ahead. For a single date, look at the surrounding days.
	from := p.now
	to := p.now.AddDate(1, 0, 0)
	if !t.date.IsZero() {
		from = addSeconds(t.date, -day)
		to = addSeconds(t.date, 2*day)
	}

	// Step from one clock change to the next. A zone such as CEST ends at the next change.
	for {
		_, change := from.In(p.location).ZoneBounds() // zero if the clocks never change again
		if !change.After(from) || change.After(to) {
			return false
		}

		// The splay can delay an earlier start into the skipped or repeated times, so widen the range by the splay.
		start, length := skippedOrRepeatedTimes(change)
		if length > 0 && hasStartInRange(t.times, secondOfDay(start)-p.splay, length+p.splay) {
			return true
		}
		from = change
	}
}

// hasStartInRange reports whether any of the start times is in a range of rangeLength seconds, which may cross
// midnight. The start times and rangeStart are in seconds since midnight.
func hasStartInRange(startTimes []int, rangeStart, rangeLength int) bool {
	for _, at := range startTimes {
		sinceRangeStart := (at - rangeStart + day) % day // day is in seconds too
		if sinceRangeStart < rangeLength {
			return true
		}
	}
	return false
}

// skippedOrRepeatedTimes returns the range of local times that a daylight saving change skips or repeats. For example,
// if clocks jump from 02:00 to 03:00, start is 02:00 and length is 3600 seconds.
//
// The returned start is a local clock time labeled as UTC, not a real instant.
func skippedOrRepeatedTimes(change time.Time) (start time.Time, length int) {
	_, offsetBefore := addSeconds(change, -1).Zone()
	_, offsetAfter := change.Zone()
	smaller, larger := min(offsetBefore, offsetAfter), max(offsetBefore, offsetAfter)
	return addSeconds(change.UTC(), smaller), larger - smaller
}

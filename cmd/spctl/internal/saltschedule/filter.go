package saltschedule

import (
	"errors"
	"fmt"
	"slices"
	"time"
)

// In this file, a time of day is a number of seconds since midnight, and the constant day is in seconds too. A splay is
// the longest random delay of a start, in seconds.

// filterKeys are the keys of a Salt entry that exclude start times, in the order in which Salt checks them. If an entry
// has several, only the one that is last in this list takes effect.
var filterKeys = []string{"range", "skip_during_range", "until", "after"}

// startFilter limits when a Salt entry may start. It comes from a key such as "range" or "until". A filter excludes
// either a part of each day, or everything before or after a date. The zero value excludes nothing.
type startFilter struct {
	key string // the entry's key that defines the filter

	// daily is true if the filter excludes a part of each day. The allowed part is called its window.
	daily bool
	// from and to are the times of day at which a daily range begins and ends. The range doesn't include its end. Salt
	// does include the end, but its clock is always a fraction of a second past it when it checks.
	from, to int
	// outside is true if the window is everything outside that range, and false if it is the range itself.
	outside bool

	// after and until are the dates at which starts begin and cease to be allowed. Zero means no limit.
	after, until time.Time
}

// allowsTimeOfDay reports whether the filter allows a start at the given time of day.
func (f *startFilter) allowsTimeOfDay(at int) bool {
	if !f.daily {
		return true
	}
	isInside := f.from <= at && at < f.to
	if f.outside {
		return !isInside
	}
	return isInside
}

// allowsDate reports whether the given start time is within the filter's date range. The time must still be in range
// after a delay of splay seconds.
func (f *startFilter) allowsDate(at time.Time, splay int) bool {
	if at.Before(f.after) {
		return false
	}
	return f.until.IsZero() || addSeconds(at, splay).Before(f.until)
}

// dailyWindowStart returns the time of day at which the allowed period begins. It applies only to daily filters.
func (f *startFilter) dailyWindowStart() int {
	if f.outside {
		return f.to
	}
	return f.from
}

// secondsUntilWindowEnd returns the number of seconds from the given time of day to the end of the filter's daily
// window. The given time must be inside the window. If the filter has no daily window, the result is maxSplay.
func (f *startFilter) secondsUntilWindowEnd(at int) int {
	switch {
	case !f.daily:
		return maxSplay
	case f.outside:
		return (f.from - at + day) % day // the window ends at the next f.from, which may be tomorrow
	}
	return f.to - at
}

// readFilter parses the keys that restrict when the entry may run, such as "range" and "until". It returns an error if
// any of them is invalid, because Salt doesn't run such an entry.
func (e *scheduleEntry) readFilter(now time.Time) (effective startFilter, err error) {
	if e.has("skip_explicit") {
		return effective, errors.New("has skip_explicit, which can't be carried over: see except in spctl help jobs")
	}

	var keys []string
	for _, key := range filterKeys {
		isTurnedOff := key == "skip_during_range" && !e.hasTruthy(key)
		if e.has(key) && !isTurnedOff {
			keys = append(keys, key)
		}
	}

	// As in Salt, every key must be valid, but only the last one takes effect.
	for _, key := range keys {
		if effective, err = e.parseFilter(key); err != nil {
			return effective, err
		}
		if lastKey := keys[len(keys)-1]; key != lastKey {
			e.addDifference("Salt ignores %q because there is also %q, and so does the job", key, lastKey)
		}
	}

	if !effective.until.IsZero() && !effective.until.After(now) {
		return effective, fmt.Errorf("until %v has passed, so Salt doesn't run it", e.fields["until"])
	}
	if effective.after.Before(now) {
		effective.after = time.Time{} // a date in the past no longer excludes anything
	}
	return effective, nil
}

func (e *scheduleEntry) parseFilter(key string) (startFilter, error) {
	if isSingleTimeFilter(key) {
		return parseAfterOrUntil(key, e.fields[key])
	}
	if e.hasTruthy("skip_function") {
		return startFilter{}, fmt.Errorf("has %s with a skip_function, which can't be carried over", key)
	}
	return parseRange(key, e.fields[key])
}

// parseRange parses the value of an entry's "range" or "skip_during_range" key, such as {start: 8am, end: 5pm}.
func parseRange(key string, v any) (f startFilter, err error) {
	span, _ := asMap(v)
	start, _ := span["start"].(string)
	end, _ := span["end"].(string)
	from, fromOK := parseTimeOfDay(start)
	to, toOK := parseTimeOfDay(end)
	if !fromOK || !toOK {
		return f, fmt.Errorf("%s %s is not a daily time range: quote times such as '17:00'; for dates, see "+
			"spctl maintenance on --from", key, formatValue(v))
	}
	if from >= to {
		return f, fmt.Errorf("%s from %s to %s doesn't end after its start, so Salt doesn't run it", key, start, end)
	}

	outside := key == "skip_during_range" || isTruthy(span["invert"])
	return startFilter{key: key, daily: true, outside: outside, from: from, to: to}, nil
}

// parseAfterOrUntil parses the value of an entry's "after" or "until" key. A time without a date applies each day.
func parseAfterOrUntil(key string, v any) (f startFilter, err error) {
	text, err := requireTimeString(key, v)
	if err != nil {
		return f, err
	}

	if at, ok := parseTimeOfDay(text); ok {
		// "until" allows the range from midnight to the given time, and "after" allows the rest of the day.
		const midnight = 0
		if key == "until" {
			return startFilter{key: key, daily: true, from: midnight, to: at}, nil
		}
		excludesAnything := at > midnight
		return startFilter{key: key, daily: excludesAnything, from: midnight, to: at, outside: true}, nil
	}

	date, ok := parseDateTime(text)
	switch {
	case !ok || date.Year() < 2: // Go's zero time is in the year 1, and would mean no limit
		return f, fmt.Errorf("%s: %q is not a time such as 2026-12-24 15:04", key, text)
	case key == "after":
		return startFilter{key: key, after: date}, nil
	}
	return startFilter{key: key, until: date}, nil
}

// applyFilter removes the start times that p.filter excludes, and sets the first and last day of the plan. It also
// shortens the splay (the random delay), so that a delayed job never starts in an excluded period.
func (e *scheduleEntry) applyFilter(p *startPlan) error {
	removedAny, longestSplay := p.removeExcludedTimes()
	if len(p.timings) == 0 {
		// No start is left. In the first two cases, Salt did run the entry, but at other times.
		switch {
		case p.filter.key == "skip_during_range" && e.hasTruthy("run_after_skip_range"):
			return errors.New("skip_during_range excludes all its times, but with run_after_skip_range, Salt runs it " +
				"when the range ends: write that time in a new schedule")
		case p.kind == kindCron && e.hasTruthy("splay"):
			return fmt.Errorf("%s excludes all its times; with splay, Salt only made up for them later", p.filter.key)
		case removedAny:
			return fmt.Errorf("%s excludes all its times", p.filter.key)
		}
	}

	// In Salt, a splay changes what happens to an excluded start, so check that case. Besides the removed times, Salt
	// excludes starts that the splay delays too far, and recurring starts before the "after" date.
	splayLeavesWindow := p.filter.daily && longestSplay <= p.splay
	waitsForAfter := !p.filter.after.IsZero() && len(p.recurringTimesOfDay()) > 0
	saltExcludesStarts := removedAny || splayLeavesWindow || waitsForAfter
	if saltExcludesStarts {
		if err := e.checkSplayWithTimeFilter(p); err != nil {
			return err
		}
	}

	e.shortenSplay(p, longestSplay)
	if times := p.recurringTimesOfDay(); len(times) > 0 {
		earliest, latest := slices.Min(times), slices.Max(times)+p.splay
		e.setFirstAndLastDay(p, earliest, latest)
	}
	return nil
}

// removeExcludedTimes removes the start times that p.filter does not allow.
//
// The longestSplay result is how many seconds the remaining starts can be delayed and still fall within the allowed
// times of day.
func (p *startPlan) removeExcludedTimes() (removedAny bool, longestSplay int) {
	longestSplay = maxSplay
	for i := range p.timings {
		timing := &p.timings[i] // a set of days, and the times of day that apply on each
		isRecurring := timing.date.IsZero()
		var allowed []int
		for _, at := range timing.times {
			// Only one-time starts are checked against the dates. setFirstAndLastDay handles the recurring ones.
			isDateAllowed := isRecurring || p.filter.allowsDate(addSeconds(timing.date, at), p.splay)
			if !isDateAllowed || !p.filter.allowsTimeOfDay(at) {
				removedAny = true
				continue
			}
			allowed = append(allowed, at)
			longestSplay = min(longestSplay, p.filter.secondsUntilWindowEnd(at))
		}
		timing.times = allowed
	}

	p.timings = slices.DeleteFunc(p.timings, func(t daysAndStartTimes) bool { return len(t.times) == 0 })
	return removedAny, longestSplay
}

// setFirstAndLastDay converts the entry's "after" and "until" keys to the plan's first and last day. The arguments
// earliest and latest are the job's first and last start time on any day, in seconds since midnight.
func (e *scheduleEntry) setFirstAndLastDay(p *startPlan, earliest, latest int) {
	// A job's schedule covers only whole days. If only some of a day's starts are allowed, that day is dropped.
	const droppedDayWarning = "%s falls between its starts on %s, so the job doesn't run on that day"

	if after := p.filter.after; !after.IsZero() {
		// Find the first day whose earliest start is at or after the limit. Adding day-1 rounds up to a midnight.
		minDayStart := addSeconds(after, -earliest)
		p.firstDay = startOfDay(addSeconds(minDayStart, day-1))
		dayBefore := addSeconds(p.firstDay, -day)
		dropsAllowedStart := !addSeconds(dayBefore, latest).Before(after)
		if dropsAllowedStart {
			e.addDifference(droppedDayWarning, "after", dayBefore.Format(time.DateOnly))
		}
	}

	if until := p.filter.until; !until.IsZero() {
		// Find the last day whose latest start is at least one second before the limit.
		maxDayStart := addSeconds(until, -latest-1)
		p.lastDay = startOfDay(maxDayStart)
		dayAfter := addSeconds(p.lastDay, day)
		dropsAllowedStart := addSeconds(dayAfter, earliest).Before(until)
		if dropsAllowedStart {
			e.addDifference(droppedDayWarning, "until", dayAfter.Format(time.DateOnly))
		}
	}
}

package saltschedule

import (
	"errors"
	"fmt"
	"slices"
	"time"
)

// filterKeys are the keys that exclude start times, in the order in which Salt checks them. Each check overwrites the
// result of the previous one, so only the last key that an entry has takes effect.
var filterKeys = []string{"range", "skip_during_range", "until", "after"}

// startFilter represents a key of a Salt entry that excludes start times, such as "range" or "until". It excludes
// either a part of each day, or everything before or after a date. The zero value excludes nothing.
type startFilter struct {
	key string
	// If daily is true, starts are allowed from "from" up to but not including "to", or at all other times if outside
	// is true. Salt includes the end, but its clock has always passed the full second when it checks.
	daily, outside bool
	from, to       int
	after, until   time.Time
}

func (f *startFilter) allows(at int) bool {
	return !f.daily || (f.from <= at && at < f.to) != f.outside
}

// dailyWindowStart returns when a daily filter begins to allow starts, in seconds since midnight.
func (f *startFilter) dailyWindowStart() int {
	if f.outside {
		return f.to
	}
	return f.from
}

// secondsUntilWindowEnd returns the number of seconds from the given time of day until the filter stops allowing
// starts. The filter must allow a start at that time. If the filter is not daily, the result is maxSplay.
func (f *startFilter) secondsUntilWindowEnd(at int) int {
	switch {
	case !f.daily:
		return maxSplay
	case f.outside:
		return (f.from - at + day) % day
	}
	return f.to - at
}

// readFilter parses the entry's keys that exclude start times, such as "range" and "until". If several are set, the
// last one in filterKeys wins, as in Salt. Any invalid key is an error, because Salt then doesn't run the entry.
func (e *scheduleEntry) readFilter(now time.Time) (effective startFilter, err error) {
	if e.has("skip_explicit") {
		return effective, errors.New("has skip_explicit, which can't be carried over: see except in spctl help jobs")
	}
	keys := slices.DeleteFunc(slices.Clone(filterKeys), func(key string) bool {
		return !e.has(key) || (key == "skip_during_range" && !isTruthy(e.fields[key]))
	})
	for i, key := range keys {
		if effective, err = e.parseFilter(key); err != nil {
			return effective, err
		}
		if last := len(keys) - 1; i < last {
			e.addDifference("Salt ignores %q because there is also %q, and so does the job", key, keys[last])
		}
	}
	if !effective.until.IsZero() && !effective.until.After(now) {
		return effective, fmt.Errorf("until %v has passed, so Salt doesn't run it", e.fields["until"])
	}
	if effective.after.Before(now) {
		effective.after = time.Time{}
	}
	return effective, nil
}

func (e *scheduleEntry) parseFilter(key string) (startFilter, error) {
	if key == "after" || key == "until" {
		return parseAfterOrUntil(key, e.fields[key])
	}
	if isTruthy(e.fields["skip_function"]) {
		return startFilter{}, fmt.Errorf("has %s with a skip_function, which can't be carried over", key)
	}
	return parseRange(key, e.fields[key])
}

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
		return startFilter{key: key, daily: at > 0 || key == "until", outside: key == "after", to: at}, nil
	}
	date, ok := parseDateTime(text)
	switch {
	case !ok || date.Year() < 2:
		return f, fmt.Errorf("%s: %q is not a time such as 2026-12-24 15:04", key, text)
	case key == "after":
		return startFilter{key: key, after: date}, nil
	}
	return startFilter{key: key, until: date}, nil
}

// applyFilter removes the starts that the plan's filter excludes. It also shortens the splay (random delay), so that no
// remaining start is delayed into an excluded period.
func (e *scheduleEntry) applyFilter(p *startPlan) error {
	excluded, fittingSplay := p.removeExcludedTimes()
	if len(p.timings) == 0 && p.filter.key == "skip_during_range" && isTruthy(e.fields["run_after_skip_range"]) {
		return errors.New("skip_during_range excludes all its times, but with run_after_skip_range, Salt runs it " +
			"when the range ends: write that time in a new schedule")
	}
	if len(p.timings) == 0 && p.kind == kindCron && isTruthy(e.fields["splay"]) {
		return fmt.Errorf("%s excludes all its times; with splay, Salt only made up for them later", p.filter.key)
	}
	if len(p.timings) == 0 && excluded {
		return fmt.Errorf("%s excludes all its times", p.filter.key)
	}
	splayReachesRange := p.filter.daily && fittingSplay <= p.splay
	waitsForAfter := !p.filter.after.IsZero() && len(p.repeatingTimes()) > 0
	if err := e.checkSplayWithTimeFilter(p, excluded || splayReachesRange || waitsForAfter); err != nil {
		return err
	}
	e.shortenSplay(p, fittingSplay)
	if times := p.repeatingTimes(); len(times) > 0 {
		e.setFirstAndLastDay(p, times[0], slices.Max(times)+p.splay)
	}
	return nil
}

// removeExcludedTimes applies the plan's filter to its start times, and reports whether any were removed. fittingSplay
// is the number of seconds by which every remaining start can be delayed and still pass the filter.
func (p *startPlan) removeExcludedTimes() (excluded bool, fittingSplay int) {
	fittingSplay = maxSplay
	for i := range p.timings {
		t := &p.timings[i]
		allowed := slices.DeleteFunc(slices.Clone(t.times), func(at int) bool {
			return !p.filter.allows(at) || (!t.date.IsZero() && !p.filter.allowsDate(addSeconds(t.date, at), p.splay))
		})
		excluded = excluded || len(allowed) < len(t.times)
		t.times = allowed
		for _, at := range allowed {
			fittingSplay = min(fittingSplay, p.filter.secondsUntilWindowEnd(at))
		}
	}
	p.timings = slices.DeleteFunc(p.timings, func(t scheduleTiming) bool { return len(t.times) == 0 })
	return excluded, fittingSplay
}

func (f *startFilter) allowsDate(at time.Time, splay int) bool {
	return !at.Before(f.after) && (f.until.IsZero() || addSeconds(at, splay).Before(f.until))
}

// setFirstAndLastDay sets the plan's first and last day from the entry's "after" and "until" keys. A job's schedule
// covers only whole days, so a partly covered day is dropped with a warning.
//
// earliest and latest are the first and last daily start time, in seconds since midnight.
func (e *scheduleEntry) setFirstAndLastDay(p *startPlan, earliest, latest int) {
	const difference = "%s falls between its starts on %s, so the job doesn't run on that day"
	if after := p.filter.after; !after.IsZero() {
		p.firstDay = startOfDay(addSeconds(after, day-earliest-1))
		if previous := addSeconds(p.firstDay, -day); !addSeconds(previous, latest).Before(after) {
			e.addDifference(difference, "after", previous.Format(time.DateOnly))
		}
	}
	if until := p.filter.until; !until.IsZero() {
		p.lastDay = startOfDay(addSeconds(until, -latest-1))
		if next := addSeconds(p.lastDay, day); addSeconds(next, earliest).Before(until) {
			e.addDifference(difference, "until", next.Format(time.DateOnly))
		}
	}
}

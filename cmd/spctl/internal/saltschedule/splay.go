package saltschedule

import (
	"errors"
	"fmt"
	"slices"
)

const (
	// minIntervalForSplay is the shortest interval that gets a splay (random delay) by default. The splay keeps the
	// machines from all starting at once. Salt needed none, because each minion counted the interval from its own
	// startup.
	minIntervalForSplay = 5 * minute
	// maxDefaultSplay is the upper limit of the splay that a job gets by default.
	maxDefaultSplay = 10 * minute
	// maxSplay is the longest splay that a job can have.
	maxSplay = day
)

// longSplaySuffix is the shared ending of the warnings that a splay (random delay) is longer than the time between
// starts.
const longSplaySuffix = "a machine's delay, which is the same in every run, so some machines always run it less often"

// parseSplay parses an entry's "splay", a random delay, into its minimum and maximum in seconds. v is either a number,
// or a mapping with "start" and "end". The caller handles values that turn the splay off, such as nil.
func parseSplay(v any) (start, end int, err error) {
	bounds, isRange := asMap(v)
	if !isRange {
		bounds = map[string]any{"start": int64(0), "end": v}
	}
	from, fromOK := bounds["start"].(int64)
	to, toOK := bounds["end"].(int64)
	if !fromOK || !toOK || from < 0 || from > to || to > maxInterval {
		return 0, 0, fmt.Errorf("splay: %s is neither a number of seconds nor a start and a later end", formatValue(v))
	}
	return int(from), int(to), nil
}

// applySplay sets the plan's splay, the random delay of each start. Salt's splay can have a minimum, but a job's can't.
// For "cron" and "when" entries, the minimum is therefore added to the start times.
func (e *scheduleEntry) applySplay(p *startPlan) error {
	if !isTruthy(e.fields["splay"]) {
		if p.interval >= minIntervalForSplay && !e.master {
			p.splay = min(p.interval/4, maxDefaultSplay) / minute * minute
		}
		return nil
	}
	start, end, err := parseSplay(e.fields["splay"])
	switch {
	case err != nil:
		return err
	case p.kind == kindOnce:
		e.addDifference(`Salt ignores "splay" because there is also "once", and so does the job`)
		return nil
	case p.kind == kindInterval:
		interval, _ := e.saltInterval() // readInterval has checked it
		p.splay = end
		job := "runs every " + formatSeconds(p.interval)
		if p.splay >= p.interval {
			job = "is due every " + formatSeconds(p.interval) + ", but skips the times that pass during " +
				longSplaySuffix
		}
		e.addDifference("Salt added the splay to each interval, so it ran every %s to %s; the job %s",
			formatSeconds(interval+start), formatSeconds(interval+end), job)
		return nil
	}
	p.splay = end - start
	if gap := p.shortestGap(); end >= gap {
		job := "doesn't"
		if p.splay >= gap {
			job = "skips those that pass during " + longSplaySuffix
		}
		e.addDifference("Salt skipped the times that passed while it waited for the splay; the job %s", job)
	}
	return p.delayStarts(start)
}

// shortestGap returns a lower bound for the time between two starts.
func (p *startPlan) shortestGap() int {
	times := p.repeatingTimes()
	for _, t := range p.timings {
		if !t.date.IsZero() {
			times = append(times, t.times...)
		}
	}
	times = sortedUnique(times)
	gap := day
	for i := range times {
		if len(times) > 1 {
			gap = min(gap, (times[(i+1)%len(times)]-times[i]+day)%day)
		}
	}
	return gap
}

// delayStarts moves all starts to a later time.
func (p *startPlan) delayStarts(seconds int) error {
	for i := range p.timings {
		t := &p.timings[i]
		everyDay := t.dom == "*" && t.month == "*" && t.dow == "*"
		if !everyDay && slices.Max(t.times)+seconds >= day {
			return errors.New("the start of its splay moves it to another day: write those days in a new schedule")
		}
		for j, at := range t.times {
			t.times[j] = (at + seconds) % day
		}
		slices.Sort(t.times)
	}
	return nil
}

// checkSplayWithTimeFilter reports a Salt quirk that affects entries with both a splay (random delay) and a time
// filter. When the filter excludes a start, Salt keeps that start pending:
//   - A "cron" entry runs as soon as the filter allows. This causes a warning.
//   - A "when" entry never runs again. This causes an error.
//
// skipsStarts is true if the filter excludes at least one start.
func (e *scheduleEntry) checkSplayWithTimeFilter(p *startPlan, skipsStarts bool) error {
	if !skipsStarts || !isTruthy(e.fields["splay"]) {
		return nil
	}
	switch p.kind {
	case kindWhen:
		return fmt.Errorf("has when and splay, so Salt stops running it once %s has excluded a start", p.filter.key)
	case kindCron:
		e.addDifference("with splay, Salt made up for an excluded start as soon as %s allowed it; the job waits for "+
			"its next time", p.filter.key)
	}
	return nil
}

func (e *scheduleEntry) shortenSplay(p *startPlan, limit int) {
	if p.splay <= limit {
		return
	}
	p.splay = limit
	switch {
	case limit == maxSplay:
		e.addDifference("splay is shortened to %s, which is a job's maximum", formatSeconds(limit))
	case isTruthy(e.fields["splay"]):
		e.addDifference("splay is shortened to %s, so that no start violates %s", formatSeconds(limit), p.filter.key)
	}
}

package saltschedule

import (
	"errors"
	"fmt"
	"slices"
)

const (
	// minIntervalForSplay is how long an imported job's interval must be for the job to get a random start delay
	// (splay) by default.
	//
	// Under Salt, minions run a job at different times, because each counts the interval from its own startup. Without
	// the delay, the imported job would start on all minions at once.
	minIntervalForSplay = 5 * minute
	// maxDefaultSplay is the longest splay (random delay) that a job gets by default, in seconds.
	maxDefaultSplay = 10 * minute
	// maxSplay is the longest splay (random delay) that a job can have, in seconds.
	maxSplay = day
)

// longSplaySuffix ends a sentence in two warnings, after words such as "skips the times that pass during". Both warn
// that a job's random start delay (splay) may last until the job is due again.
const longSplaySuffix = "a machine's delay, which is the same in every run, so some machines always run it less often"

// parseSplay parses an entry's "splay", a random delay, into its minimum and maximum in seconds. v is either a number,
// or a mapping with "start" and "end". The caller handles values that turn the splay off, such as nil.
func parseSplay(v any) (minDelay, maxDelay int, err error) {
	bounds, isRange := asMap(v)
	if !isRange {
		bounds = map[string]any{"start": int64(0), "end": v}
	}
	start, startOK := bounds["start"].(int64)
	end, endOK := bounds["end"].(int64)
	isValid := startOK && endOK && 0 <= start && start <= end && end <= maxInterval
	if !isValid {
		return 0, 0, fmt.Errorf("splay: %s is neither a number of seconds nor a start and a later end", formatValue(v))
	}
	return int(start), int(end), nil
}

// applySplay sets the random start delay (splay) in p from the entry's "splay" key. It adds a warning if the converted
// job will be delayed differently than under Salt.
func (e *scheduleEntry) applySplay(p *startPlan) error {
	if !isTruthy(e.fields["splay"]) {
		if p.interval >= minIntervalForSplay && !e.master {
			splay := min(p.interval/4, maxDefaultSplay)
			p.splay = splay - splay%minute // round down to whole minutes
		}
		return nil
	}
	minDelay, maxDelay, err := parseSplay(e.fields["splay"])
	if err != nil {
		return err
	}

	switch p.kind {
	case kindOnce:
		e.addDifference(`Salt ignores "splay" because there is also "once", and so does the job`)
		return nil
	case kindInterval:
		e.applyIntervalSplay(p, minDelay, maxDelay)
		return nil
	}
	return e.applyFixedTimeSplay(p, minDelay, maxDelay)
}

// applyIntervalSplay sets the splay (random delay) for an entry that runs at an interval.
func (e *scheduleEntry) applyIntervalSplay(p *startPlan, minDelay, maxDelay int) {
	p.splay = maxDelay

	jobBehavior := "runs every " + formatSeconds(p.interval)
	if p.splay >= p.interval {
		jobBehavior = "is due every " + formatSeconds(p.interval) + ", but skips the times that pass during " +
			longSplaySuffix
	}
	interval, _ := e.saltInterval() // readInterval has checked it
	e.addDifference("Salt added the splay to each interval, so it ran every %s to %s; the job %s",
		formatSeconds(interval+minDelay), formatSeconds(interval+maxDelay), jobBehavior)
}

// applyFixedTimeSplay converts the random start delay ("splay") of a Salt "cron" or "when" entry. Saltpeter's random
// delay always begins at zero. To keep Salt's minimum delay, the method moves the start times later by minDelay.
func (e *scheduleEntry) applyFixedTimeSplay(p *startPlan, minDelay, maxDelay int) error {
	p.splay = maxDelay - minDelay

	if gap := p.shortestGap(); maxDelay >= gap {
		jobBehavior := "doesn't"
		if p.splay >= gap {
			jobBehavior = "skips those that pass during " + longSplaySuffix
		}
		e.addDifference("Salt skipped the times that passed while it waited for the splay; the job %s", jobBehavior)
	}
	return p.delayStarts(minDelay)
}

// shortestGap returns the shortest interval between two scheduled times of the plan, in seconds. It compares only times
// of day and ignores dates, so the real interval may be longer.
func (p *startPlan) shortestGap() int {
	var times []int
	for _, t := range p.timings {
		times = append(times, t.times...)
	}
	times = sortedUnique(times)
	if len(times) < 2 {
		return day
	}

	gap := times[0] + day - times[len(times)-1] // the gap across midnight
	for i := 1; i < len(times); i++ {
		gap = min(gap, times[i]-times[i-1])
	}
	return gap
}

// delayStarts adds the given number of seconds to every start time in the plan. A daily schedule may wrap past
// midnight. For any other schedule, crossing midnight is an error.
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

// checkSplayWithTimeFilter returns an error if Salt would stop running the entry for good. That can happen when an
// entry has both a splay (random delay) and a time filter. Call it only if the filter excludes at least one start time.
func (e *scheduleEntry) checkSplayWithTimeFilter(p *startPlan) error {
	if !isTruthy(e.fields["splay"]) {
		return nil
	}

	// With a splay, Salt keeps an excluded start pending instead of dropping it.
	switch p.kind {
	case kindWhen:
		return fmt.Errorf("has when and splay, so Salt stops running it once %s has excluded a start", p.filter.key)
	case kindCron:
		e.addDifference("with splay, Salt made up for an excluded start as soon as %s allowed it; the job waits for "+
			"its next time", p.filter.key)
	}
	return nil
}

// shortenSplay reduces the plan's splay (random delay) to at most limit seconds.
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

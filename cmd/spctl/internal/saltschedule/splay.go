package saltschedule

import (
	"errors"
	"fmt"
	"slices"

	"github.com/syscollective/saltpeter/internal/text/units"
)

// A splay is a random delay before each start. This file converts the splay of an entry in a Salt schedule to the splay
// of the imported job, which is stored in a startPlan. All durations are in seconds.

const (
	// minIntervalForSplay is the shortest interval at which a job gets a splay by default.
	//
	// Under Salt, minions run a job at different times, because each counts the interval from its own startup. Without
	// a splay, the imported job would start on all minions at once.
	minIntervalForSplay = 5 * minute
	// maxDefaultSplay is the longest splay that a job gets by default.
	maxDefaultSplay = 10 * minute
	// maxSplay is the longest splay that a job can have.
	maxSplay = day
)

// longSplaySuffix is the shared ending of two warnings. Both warn that a job's start delay (splay) may last until the
// job is due again.
const longSplaySuffix = "a machine's delay, which is the same in every run, so some machines always run it less often"

// parseSplay parses an entry's "splay" into its minimum and maximum. v is either a number, or a mapping with "start"
// and "end". The caller handles values that turn the splay off, such as nil.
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

// applySplay sets p.splay from the entry's "splay" key, or to a default. It adds a warning if the job will be delayed
// differently than under Salt.
func (e *scheduleEntry) applySplay(p *startPlan) error {
	if !e.hasTruthy("splay") {
		runsOnMinions := !e.master
		if p.interval >= minIntervalForSplay && runsOnMinions {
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

// applyIntervalSplay sets the splay for an entry that runs at an interval.
func (e *scheduleEntry) applyIntervalSplay(p *startPlan, minDelay, maxDelay int) {
	p.splay = maxDelay

	jobBehavior := "runs every " + units.FormatSeconds(p.interval)
	if p.splay >= p.interval {
		jobBehavior = "is due every " + units.FormatSeconds(p.interval) + ", but skips the times that pass during " +
			longSplaySuffix
	}
	// p.interval was rounded to one that a job can express, so get the entry's own interval.
	saltInterval, _ := e.saltInterval() // readInterval has checked it
	e.addDifference("Salt added the splay to each interval, so it ran every %s to %s; the job %s",
		units.FormatSeconds(saltInterval+minDelay), units.FormatSeconds(saltInterval+maxDelay), jobBehavior)
}

// applyFixedTimeSplay sets the splay (a random delay) for a "cron" or "when" entry. Salt's splay can have a minimum,
// but the imported job's splay cannot. To get the same effect, the method moves the start times later by minDelay.
func (e *scheduleEntry) applyFixedTimeSplay(p *startPlan, minDelay, maxDelay int) error {
	p.splay = maxDelay - minDelay

	// A delay that lasts until the next start time skips that start.
	gap := p.shortestGap()
	saltSkipsStarts := maxDelay >= gap
	jobSkipsStarts := p.splay >= gap
	if saltSkipsStarts {
		jobBehavior := "doesn't"
		if jobSkipsStarts {
			jobBehavior = "skips those that pass during " + longSplaySuffix
		}
		e.addDifference("Salt skipped the times that passed while it waited for the splay; the job %s", jobBehavior)
	}
	return p.delayStarts(minDelay)
}

// shortestGap returns the shortest interval between two scheduled times of the plan, in seconds. It compares only times
// of day and ignores dates, so the real interval may be longer.
func (p *startPlan) shortestGap() int {
	var times []int // seconds since midnight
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
		t := &p.timings[i] // a set of days, as cron fields, with the start times on those days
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

// checkSplayWithTimeFilter returns an error if Salt would permanently stop running the entry. That can happen when an
// entry has both a splay (a random delay) and a time filter, such as "skip_during_range".
//
// Call this method only if the filter excludes at least one start time.
func (e *scheduleEntry) checkSplayWithTimeFilter(p *startPlan) error {
	if !e.hasTruthy("splay") {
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

// shortenSplay caps p.splay, the longest random delay before the job starts. The limit is in seconds. It is either
// maxSplay, or a lower value that keeps the job within the entry's allowed times.
func (e *scheduleEntry) shortenSplay(p *startPlan, limit int) {
	if p.splay <= limit {
		return
	}
	p.splay = limit
	switch {
	case limit == maxSplay:
		e.addDifference("splay is shortened to %s, which is a job's maximum", units.FormatSeconds(limit))
	case e.hasTruthy("splay"): // a default splay is shortened without a warning
		e.addDifference("splay is shortened to %s, so that no start violates %s",
			units.FormatSeconds(limit), p.filter.key)
	}
}

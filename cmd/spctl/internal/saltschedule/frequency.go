package saltschedule

import (
	"math"
	"strconv"

	"github.com/syscollective/saltpeter/internal/text/units"
)

// An entry can combine an interval with a daily time window, such as every 90 minutes between 08:00 and 17:00. Salt
// counts the interval from the minion's startup, but a job starts at fixed times of day. The number of runs per day
// can therefore change. This file estimates Salt's number, so that the user can be warned.

// warnIfRunsPerDayDiffer warns if the job runs more or less often than the Salt entry did. It checks only entries that
// have both an interval and a daily time window.
func (e *scheduleEntry) warnIfRunsPerDayDiffer(p *startPlan) {
	if p.kind != kindInterval || !p.filter.daily {
		return
	}

	// Count the starts per day, or per interval if the job's interval is several days.
	days := max(p.interval/day, 1)
	saltInterval, _ := e.saltInterval() // readInterval has checked it
	fewest, most, dependsOnStartup := e.saltStartsPerDay(saltInterval, p.filter)
	saltStarts := formatStartCount(fewest * float64(days))
	if upper := formatStartCount(most * float64(days)); upper != saltStarts {
		saltStarts += " to " + upper
	}
	jobStarts := len(p.recurringTimesOfDay())

	// A rounded interval gets the warning even if the counts agree. Otherwise the user would infer a wrong count from
	// the new interval.
	isRounded := saltInterval != p.interval // p.interval is the nearby interval that a job can express
	if saltStarts == strconv.Itoa(jobStarts) && !isRounded {
		return
	}

	period := "per day"
	if days > 1 {
		period = "per " + units.FormatCount(days, "day")
	}
	cause := ""
	switch {
	case fewest == 0:
		cause = ", depending on when the minion started, so some minions never ran it"
	case dependsOnStartup:
		cause = ", depending on when the minion started"
	}
	e.addDifference("with %s, Salt's runs %s averaged %s%s; the job has %d",
		p.filter.key, period, saltStarts, cause, jobStarts)
}

// saltStartsPerDay estimates how many times a day Salt runs the entry. The entry repeats at the given interval, in
// seconds, but only within the daily time window f.
//
// The estimate is a range, because it can differ between minions. dependsOnStartup is true if the estimate depends on
// when a minion was started.
func (e *scheduleEntry) saltStartsPerDay(interval int, f startFilter) (fewest, most float64, dependsOnStartup bool) {
	windowLength := f.secondsUntilWindowEnd(f.dailyWindowStart() % day)

	// Salt postpones a start outside the window until the window opens, if the entry has a splay (a random delay) or
	// the window comes from the "range" key.
	if e.hasTruthy("splay") {
		minDelay, maxDelay, _ := parseSplay(e.fields["splay"]) // applySplay has checked it
		fewest = startsPerDayIfPostponed(interval+maxDelay, windowLength)
		most = startsPerDayIfPostponed(interval+minDelay, windowLength)
		return fewest, most, false
	}
	if f.key == "range" {
		starts := startsPerDayIfPostponed(interval, windowLength)
		return starts, starts, false
	}

	// Otherwise Salt drops such a start. The times of day at which the entry is due are evenly spaced, and repeat after
	// a cycle of days. For example, an interval of 9 hours reaches every third hour of the day once in 3 days.
	spacing := greatestCommonDivisor(interval, day)
	cycleDays := float64(interval / spacing)

	// The minion's startup shifts those times. That decides whether one more of them fits into the window.
	startsPerCycle := float64(windowLength) / float64(spacing)
	fewest = math.Floor(startsPerCycle) / cycleDays
	most = math.Ceil(startsPerCycle) / cycleDays
	return fewest, most, windowLength%spacing != 0
}

// startsPerDayIfPostponed returns how many times a schedule entry runs per day, on average. The entry repeats at the
// given interval, but only within a daily time window. A run that is due outside the window waits until the window
// opens. Both arguments are in seconds.
func startsPerDayIfPostponed(interval, windowLength int) float64 {
	// Begin with a start at the window's opening. Count until another start falls on the opening or is postponed to
	// it. From there on, the pattern repeats.
	starts := 1
	for {
		sinceOpening := (starts * interval) % day
		if sinceOpening == 0 || sinceOpening >= windowLength {
			break
		}
		starts++
	}
	days := math.Ceil(float64(starts*interval) / day)
	return float64(starts) / days
}

func greatestCommonDivisor(a, b int) int {
	for b != 0 {
		a, b = b, a%b
	}
	return a
}

// formatStartCount formats an average number of starts, rounded to two decimals.
func formatStartCount(n float64) string {
	return strconv.FormatFloat(math.Round(n*100)/100, 'f', -1, 64)
}

package saltschedule

import (
	"math"
	"strconv"

	"github.com/syscollective/saltpeter/internal/units"
)

// warnIfRunsPerDayDiffer warns if the job runs more or less often than the Salt entry did. It checks only entries that
// have both an interval and a daily time window.
//
// A rounded interval always gets this warning, even if the number of runs is the same. The user would otherwise infer a
// wrong number from the new interval.
func (e *scheduleEntry) warnIfRunsPerDayDiffer(p *startPlan) {
	if p.kind != kindInterval || !p.filter.daily {
		return
	}
	interval, _ := e.saltInterval() // readInterval has checked it
	days := max(p.interval/day, 1)
	fewest, most, dependsOnStartup := e.saltStartsPerDay(interval, p.filter)
	salt := formatStartCount(fewest * float64(days))
	if upper := formatStartCount(most * float64(days)); upper != salt {
		salt += " to " + upper
	}
	jobStarts := len(p.repeatingTimes())
	if salt == strconv.Itoa(jobStarts) && interval == p.interval {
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
		p.filter.key, period, salt, cause, jobStarts)
}

// saltStartsPerDay estimates how often per day Salt runs an entry with the given interval and the daily time window f.
// The average can differ between minions, so the result is a range. dependsOnStartup is true if the minion's startup
// time affects the average.
//
// Salt normally drops a start outside the window. With a "range" filter or a splay, it postpones the start instead.
func (e *scheduleEntry) saltStartsPerDay(interval int, f startFilter) (fewest, most float64, dependsOnStartup bool) {
	allowed := f.secondsUntilWindowEnd(f.dailyWindowStart() % day)
	if isTruthy(e.fields["splay"]) {
		start, end, _ := parseSplay(e.fields["splay"]) // applySplay has checked it
		return startsPerDayIfPostponed(interval+end, allowed), startsPerDayIfPostponed(interval+start, allowed), false
	}
	if f.key == "range" {
		starts := startsPerDayIfPostponed(interval, allowed)
		return starts, starts, false
	}
	// Over one cycle of days, the entry is due once at each of these evenly spaced times of day.
	spacing := greatestCommonDivisor(interval, day)
	cycleDays := float64(interval / spacing)
	perCycle := float64(allowed) / float64(spacing)
	return math.Floor(perCycle) / cycleDays, math.Ceil(perCycle) / cycleDays, allowed%spacing != 0
}

// startsPerDayIfPostponed returns the average number of daily starts for an interval within a daily time window. It
// assumes that a start outside the window is postponed until the window opens. allowed is the window's length. Both
// arguments are in seconds.
func startsPerDayIfPostponed(interval, allowed int) float64 {
	starts := 1
	for at := interval; at%day != 0 && at%day < allowed; at += interval {
		starts++
	}
	return float64(starts) / math.Ceil(float64(starts*interval)/day)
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

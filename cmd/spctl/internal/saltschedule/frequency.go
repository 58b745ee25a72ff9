package saltschedule

import (
	"math"
	"strconv"

	"github.com/syscollective/saltpeter/internal/units"
)

// noteFrequency adds a difference if a daily filter leaves an interval with another number of starts than the job has.
// The note about a rounded interval suggests a wrong number too, so those entries always get the figures.
func (e *scheduleEntry) noteFrequency(p *startPlan) {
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

// saltStartsPerDay returns the lowest and highest long-term average among minions, for an interval with a daily filter.
// Salt postpones an excluded start if the filter is "range" or the entry has a splay, and otherwise drops it.
func (e *scheduleEntry) saltStartsPerDay(interval int, f startFilter) (fewest, most float64, dependsOnStartup bool) {
	allowed := f.timeUntilClosing(f.opening() % day)
	if isTruthy(e.fields["splay"]) {
		start, end, _ := parseSplay(e.fields["splay"]) // applySplay has checked it
		return postponedStartsPerDay(interval+end, allowed), postponedStartsPerDay(interval+start, allowed), false
	}
	if f.key == "range" {
		starts := postponedStartsPerDay(interval, allowed)
		return starts, starts, false
	}
	// Over one cycle of days, the entry is due once at each of these evenly spaced times of day.
	spacing := greatestCommonDivisor(interval, day)
	cycleDays := float64(interval / spacing)
	perCycle := float64(allowed) / float64(spacing)
	return math.Floor(perCycle) / cycleDays, math.Ceil(perCycle) / cycleDays, allowed%spacing != 0
}

// postponedStartsPerDay returns the average for an entry whose excluded starts wait for the next opening, after which
// starts are allowed for the given time. The pattern repeats from each start at an opening.
func postponedStartsPerDay(interval, allowed int) float64 {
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

// formatStartCount rounds to two decimals.
func formatStartCount(n float64) string {
	return strconv.FormatFloat(math.Round(n*100)/100, 'f', -1, 64)
}

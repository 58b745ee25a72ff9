package saltschedule

import (
	"math"
	"strconv"

	"github.com/syscollective/saltpeter/internal/units"
)

// noteFrequency adds a warning that compares how often Salt ran the entry with how often the job runs. It applies only
// to interval entries that are limited to a part of each day.
//
// It warns if the two numbers differ. It also warns whenever the interval was rounded, because the warning about the
// rounding would by itself suggest a wrong number.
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

// saltStartsPerDay returns how many times per day, on average, Salt starts an interval entry that f limits to a part of
// each day. The average can differ between minions, so it returns the lowest and the highest. dependsOnStartup reports
// whether it depends on when the minion was started.
//
// Salt postpones an excluded start if the filter is "range" or the entry has a splay. Otherwise it drops that start.
func (e *scheduleEntry) saltStartsPerDay(interval int, f startFilter) (fewest, most float64, dependsOnStartup bool) {
	allowed := f.timeUntilClosing(f.openingTimeOfDay() % day)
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

// postponedStartsPerDay returns the average number of starts per day of an interval entry that may only start in a
// daily window. A start that falls outside the window is postponed until the window opens, and the pattern repeats from
// there. allowed is the length of the window. Both arguments are in seconds.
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

// formatStartCount formats an average number of starts, rounded to two decimals.
func formatStartCount(n float64) string {
	return strconv.FormatFloat(math.Round(n*100)/100, 'f', -1, 64)
}

package saltschedule

import (
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/syscollective/saltpeter/internal/text/units"
)

// maxInterval is the longest interval, in seconds, that a job's "every" setting can express.
const maxInterval = 1000 * day

// intervalUnit is a key with which a Salt entry gives its interval, such as "minutes".
type intervalUnit struct {
	key    string
	length int // the unit's length in seconds
}

var intervalUnits = []intervalUnit{{"seconds", 1}, {"minutes", minute}, {"hours", hour}, {"days", day}}

func (e *scheduleEntry) hasInterval() bool {
	return slices.ContainsFunc(intervalUnits, func(unit intervalUnit) bool { return e.has(unit.key) })
}

// saltInterval returns the entry's interval in seconds. It is the sum of the keys "seconds", "minutes", "hours" and
// "days".
func (e *scheduleEntry) saltInterval() (interval int, err error) {
	for _, unit := range intervalUnits {
		if !e.has(unit.key) {
			continue
		}
		n, ok := toInteger(e.fields[unit.key]) // drops any fraction, as Salt does
		if !ok {
			return 0, fmt.Errorf("%s: %s is not a usable number", unit.key, formatValue(e.fields[unit.key]))
		}
		written, isFloat := e.fields[unit.key].(float64)
		if isFloat && written != float64(n) {
			e.addDifference("Salt reads %s: %v as %d, and so does the job", unit.key, written, n)
		}
		interval += n * unit.length
	}

	if interval < 0 {
		return 0, errors.New("has a negative interval, so Salt runs it nonstop")
	}
	if interval == 0 {
		return 0, errors.New("has an interval of 0 once Salt has dropped the fractions, so Salt runs it nonstop")
	}
	if interval > maxInterval {
		return 0, fmt.Errorf("has an interval of more than %d days", maxInterval/day)
	}
	return interval, nil
}

// readInterval converts the entry's interval, such as "minutes: 15", to fixed times of day, and stores them in p.
func (e *scheduleEntry) readInterval(p *startPlan) error {
	interval, err := e.saltInterval()
	if err != nil {
		return err
	}

	p.interval = nearestSupportedInterval(interval)
	if p.interval != interval {
		e.addDifference("ran every %s; the closest regular schedule runs every %s",
			units.FormatSeconds(interval), units.FormatSeconds(p.interval))
	}
	if e.master && interval < minute {
		e.addDifference("a master checks its schedule only every loop_interval, so by default it ran every 1m")
	}

	// Salt runs an overdue entry as soon as its daily time window opens. So align the starts with the window's opening,
	// or with midnight if there is no window.
	firstStart := p.filter.dailyWindowStart() % p.interval
	var times []int
	for at := firstStart; at < day; at += p.interval {
		times = append(times, at)
	}
	p.timings = []daysAndStartTimes{dailyTiming(times)}
	p.useWildcards = true // the job's time fields may use "*"
	return nil
}

// nearestSupportedInterval rounds an interval to the nearest one that a job can express: whole days, or an interval
// that evenly divides a minute, an hour or a day.
func nearestSupportedInterval(interval int) (best int) {
	if interval >= day {
		days := (interval + day/2) / day
		return days * day
	}

	// Compare by ratio, so that half the interval is as far off as twice the interval.
	distance := func(candidate int) float64 {
		ratio := float64(candidate) / float64(interval)
		return math.Abs(math.Log(ratio))
	}

	// Try the seconds that divide a minute, the minutes that divide an hour, and the hours that divide a day.
	scales := []struct{ unit, period int }{{1, minute}, {minute, hour}, {hour, day}}
	best = day
	for _, scale := range scales {
		for candidate := scale.unit; candidate < scale.period; candidate += scale.unit {
			if scale.period%candidate == 0 && distance(candidate) < distance(best) {
				best = candidate
			}
		}
	}
	return best
}

package saltschedule

import (
	"errors"
	"time"

	"github.com/syscollective/saltpeter/internal/model/cronexpr"
)

// In this package, durations are in seconds, and times of day are in seconds since midnight. A date is a time.Time in
// UTC that shows the minion's local time; see wallClock.
const (
	minute = 60
	hour   = 60 * minute
	day    = 24 * hour
)

// The ways in which an entry can give its times. Except for kindInterval, each is the name of a key.
const (
	kindInterval = "interval"
	kindCron     = "cron"
	kindWhen     = "when"
	kindOnce     = "once"
)

// startPlan describes when an entry of a Salt schedule is due. The importer first parses the entry into a startPlan,
// and then converts the plan to job schedules.
type startPlan struct {
	kind     string    // kindInterval, kindCron, kindWhen or kindOnce
	now      time.Time // the current wall-clock time in location
	location *time.Location
	filter   startFilter
	timings  []daysAndStartTimes
	interval int // the interval of a kindInterval entry, rounded to one that a job can express
	splay    int // the longest random delay of a start
	// useWildcards is true if the job's second, minute and hour fields may use "*". A job with such a wildcard simply
	// follows the clock when daylight saving time begins or ends.
	useWildcards bool
	// firstDay and lastDay limit the days of the timings that repeat. Each is zero if there is no limit.
	firstDay, lastDay time.Time
}

// daysAndStartTimes is a set of days, together with the start times that apply on each of them.
type daysAndStartTimes struct {
	dom, month, dow string    // cron fields for the day of the month, the month and the day of the week
	date            time.Time // a single day, used instead of the cron fields unless it is zero
	times           []int     // the start times in seconds since midnight, sorted
}

func dailyTiming(times []int) daysAndStartTimes {
	return daysAndStartTimes{dom: "*", month: "*", dow: "*", times: times}
}

func singleStartTiming(at time.Time) daysAndStartTimes {
	return daysAndStartTimes{date: startOfDay(at), times: []int{secondOfDay(at)}}
}

// translateStartTimes converts the timing of a Salt schedule entry into an equivalent schedule for a job.
func (e *scheduleEntry) translateStartTimes(now time.Time) (p *startPlan, err error) {
	p = &startPlan{}
	if p.location, err = cronexpr.LoadLocation(e.src.Zone); err != nil {
		return nil, err
	}
	p.now = wallClock(now.In(p.location))
	if p.kind, err = e.readScheduleKind(); err != nil {
		return nil, err
	}
	if p.filter, err = e.readFilter(p.now); err != nil {
		return nil, err
	}

	if err := e.readTimings(p); err != nil {
		return nil, err
	}
	if err := e.applySplay(p); err != nil {
		return nil, err
	}
	if err := e.applyFilter(p); err != nil {
		return nil, err
	}
	e.warnIfRunsPerDayDiffer(p)
	e.warnAboutClockChanges(p)
	return p, nil
}

// readScheduleKind returns how the entry gives its times: kindInterval, kindCron, kindWhen or kindOnce.
func (e *scheduleEntry) readScheduleKind() (string, error) {
	var kinds []string
	for _, key := range []string{kindCron, kindWhen, kindOnce} {
		if e.has(key) {
			kinds = append(kinds, key)
		}
	}
	switch {
	case len(kinds) > 1:
		return "", errors.New("has both " + kinds[0] + " and " + kinds[1] + ", so Salt doesn't run it")
	case e.hasInterval():
		if len(kinds) > 0 {
			e.addDifference("Salt ignores %q because there is also an interval, and so does the job", kinds[0])
		}
		return kindInterval, nil
	case len(kinds) == 0:
		return "", errors.New("has no time at which it runs")
	}
	return kinds[0], nil
}

// readTimings parses the entry's start times into p.timings. p.kind selects the keys to read.
func (e *scheduleEntry) readTimings(p *startPlan) (err error) {
	switch p.kind {
	case kindInterval:
		return e.readInterval(p)
	case kindCron:
		return e.readCron(p)
	case kindWhen:
		p.timings, err = parseWhen(e.fields["when"])
	default:
		p.timings, err = e.parseOnceKey()
	}
	return err
}

// recurringTimesOfDay returns the times of day of the plan's recurring starts. It omits one-time starts.
func (p *startPlan) recurringTimesOfDay() (times []int) {
	for _, t := range p.timings {
		if t.date.IsZero() {
			times = append(times, t.times...)
		}
	}
	return sortedUnique(times)
}

// wallClock returns the UTC time that has the same date and clock reading as t has in its own zone. For example, 17:00
// CET becomes 17:00 UTC.
func wallClock(t time.Time) time.Time {
	_, offset := t.Zone()
	return addSeconds(t.UTC(), offset)
}

func addSeconds(t time.Time, seconds int) time.Time {
	return t.Add(time.Duration(seconds) * time.Second)
}

func startOfDay(t time.Time) time.Time { return t.Truncate(day * time.Second) }

func secondOfDay(t time.Time) int { return t.Hour()*hour + t.Minute()*minute + t.Second() }

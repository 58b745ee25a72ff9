package cronexpr

import (
	"math"
	"time"
)

// zonePeriod is a range [start, end) of Unix seconds during which a time zone's UTC offset does not change.
//
// Schedules handle a change of offset, such as daylight saving time, in one of two ways. An interval schedule has a
// second, minute or hour field that starts with `*`, and is due whenever the wall clock matches. Any other schedule is
// a fixed-time schedule, and follows two rules:
//   - If the change skips matching wall times, the schedule is due once, at the moment of the change.
//   - If the change repeats wall times, they do not match a second time.
//
// These rules apply to changes of up to maxClockShift. After a larger change, such as a zone skipping a date, all
// schedules simply follow the wall clock.
type zonePeriod struct {
	start, end         int64 // math.MinInt64 or math.MaxInt64 if the period is unbounded on that side
	offset, prevOffset int64 // seconds east of UTC during the period, and just before start
}

const (
	// maxClockShift is the largest clock change, in seconds, for which a schedule with fixed times of day is adjusted
	// (see zonePeriod).
	maxClockShift = 3 * 60 * 60
	// maxOffsetDiff is an upper bound on the difference between any two UTC offsets, in seconds. All offsets are within
	// 16 hours of UTC.
	maxOffsetDiff = 32 * 60 * 60
)

// NextUnix is like Next, but takes and returns Unix seconds. It returns false if the schedule is never due again. It
// allocates only to look up a UTC offset that is not cached.
func (s *Schedule) NextUnix(after int64) (int64, bool) {
	if after > s.lastWallSecond+maxOffsetDiff {
		return 0, false
	}
	candidate := max(after, -maxOffsetDiff) + 1
	if s.constantOffset {
		wall, ok := s.nextMatchingLocalTime(candidate + s.offset)
		return wall - s.offset, ok
	}
	for period := s.cachedZonePeriodAt(candidate); ; period = zonePeriodAt(s.loc, candidate) {
		if s.fixedTime {
			if candidate == period.start && s.matchesTimeSkippedByClockChange(period) {
				return candidate, true
			}
			candidate = max(candidate, period.start+period.secondsRepeatedByClockChange())
		}
		wall, ok := s.nextMatchingLocalTime(candidate + period.offset)
		if ok && wall-period.offset < period.end {
			return wall - period.offset, true
		}
		if period.end == math.MaxInt64 {
			return 0, false
		}
		if period.end-candidate <= maxOffsetDiff {
			candidate = period.end
			continue
		}
		// After the period ends, the wall clock shows only times later than the candidate's, so no match comes before
		// wall.
		if !ok {
			return 0, false
		}
		candidate = max(period.end, wall-maxOffsetDiff)
	}
}

// Due reports whether the schedule is due at the given time in Unix seconds.
func (s *Schedule) Due(unix int64) bool {
	if unix > s.lastWallSecond+maxOffsetDiff || unix < -maxOffsetDiff {
		return false
	}
	if s.constantOffset {
		return s.matchesLocalTime(unix + s.offset)
	}
	period := s.cachedZonePeriodAt(unix)
	if s.fixedTime {
		if unix == period.start && s.matchesTimeSkippedByClockChange(period) {
			return true
		}
		if unix < period.start+period.secondsRepeatedByClockChange() {
			return false
		}
	}
	return s.matchesLocalTime(unix + period.offset)
}

// matchesTimeSkippedByClockChange reports whether the schedule matches a local time that was skipped when clocks went
// forward at the start of the period.
func (s *Schedule) matchesTimeSkippedByClockChange(period zonePeriod) bool {
	if shift := period.offset - period.prevOffset; shift <= 0 || shift > maxClockShift {
		return false
	}
	wall, ok := s.nextMatchingLocalTime(period.start + period.prevOffset)
	return ok && wall < period.start+period.offset
}

// secondsRepeatedByClockChange returns how many seconds of local time repeat because clocks went back at the start of
// the period. It returns 0 if they went back by more than maxClockShift.
func (z zonePeriod) secondsRepeatedByClockChange() int64 {
	if shift := z.prevOffset - z.offset; shift > 0 && shift <= maxClockShift {
		return shift
	}
	return 0
}

// cachedZonePeriodAt is like zonePeriodAt, but caches the most recent result.
func (s *Schedule) cachedZonePeriodAt(unix int64) zonePeriod {
	if period := s.cachedPeriod.Load(); period != nil && period.start <= unix && unix < period.end {
		return *period
	}
	period := zonePeriodAt(s.loc, unix)
	s.cachedPeriod.Store(&period)
	return period
}

// zonePeriodAt returns the period around the given time during which loc's UTC offset is constant. Adjacent periods may
// have the same offset, because the time package also splits them at year ends and at changes of the zone's name.
func zonePeriodAt(loc *time.Location, unix int64) zonePeriod {
	t := time.Unix(unix, 0).In(loc)
	start, end := t.ZoneBounds()
	period := zonePeriod{start: math.MinInt64, end: math.MaxInt64}
	period.offset = utcOffsetSecondsAt(loc, unix)
	period.prevOffset = period.offset
	if !start.IsZero() {
		period.start = start.Unix()
		period.prevOffset = utcOffsetSecondsAt(loc, period.start-1)
	}
	if !end.IsZero() {
		period.end = end.Unix()
	}
	if period.end <= unix {
		// Beyond its table of transitions, the time package assumes 365-day years when it computes the end.
		period.end = (unix/daySeconds + 1) * daySeconds
	}
	return period
}

func utcOffsetSecondsAt(loc *time.Location, unix int64) int64 {
	_, offset := time.Unix(unix, 0).In(loc).Zone()
	return int64(offset)
}

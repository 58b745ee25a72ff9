package cronexpr

import (
	"math"
	"time"
)

// This file applies a schedule's time zone. The schedule itself matches local ("wall") times, and clock changes such as
// daylight saving time can skip or repeat those. A fixed-time schedule, such as 02:30 daily, is then adjusted:
//   - If the clocks skip 02:30, the schedule is due once, at the moment of the change.
//   - If the clocks repeat 02:30, the schedule is due only the first time.
//
// A schedule is not adjusted, and simply follows the wall clock, in two cases:
//   - Its second, minute or hour field starts with `*`, so it is not a fixed-time schedule.
//   - The change is larger than maxClockShift, as when a zone skips a date.

// utcOffsetPeriod is a range [start, end) of Unix seconds during which a time zone's UTC offset is constant. The clocks
// may change at either end, as they do for daylight saving time.
type utcOffsetPeriod struct {
	start, end         int64 // math.MinInt64 or math.MaxInt64 if the period is unbounded on that side
	offset, prevOffset int64 // seconds east of UTC during the period, and just before start
}

const (
	// maxClockShift is the largest clock change, in seconds, that is treated like daylight saving time. Schedules are
	// not adjusted for larger changes, as when a zone skips a date.
	maxClockShift = 3 * 60 * 60
	// maxOffsetDiff is an upper bound on the difference between any two UTC offsets, in seconds. All offsets are within
	// 16 hours of UTC.
	maxOffsetDiff = 32 * 60 * 60
)

// NextUnix is like Next, but takes and returns Unix seconds. It returns false if the schedule is never due again. It
// allocates only to look up a UTC offset that is not cached.
func (s *Schedule) NextUnix(after int64) (int64, bool) {
	if s.entries != nil {
		return s.nextOfEntries(after)
	}
	if after > s.lastWallSecond+maxOffsetDiff { // the schedule has ended in every time zone
		return 0, false
	}
	// candidate is the earliest time that could be the result. No schedule is due before 1970, local time.
	candidate := max(after, -maxOffsetDiff) + 1

	if s.constantOffset {
		wall, ok := s.nextMatchingLocalTime(candidate + s.offset)
		return wall - s.offset, ok
	}

	// Search one period at a time, because local time advances steadily only within a period.
	period := s.cachedUTCOffsetPeriodAt(candidate)
	for {
		if s.fixedTime {
			if candidate == period.start && s.matchesTimeSkippedByClockChange(period) {
				return candidate, true
			}
			endOfRepeatedTimes := period.start + period.secondsRepeatedByClockChange()
			candidate = max(candidate, endOfRepeatedTimes)
		}

		wall, ok := s.nextMatchingLocalTime(candidate + period.offset)
		match := wall - period.offset
		if ok && match < period.end {
			return match, true
		}

		// This period has no match. Decide where to continue.
		switch {
		case period.end == math.MaxInt64: // there is no later period
			return 0, false
		case period.end-candidate <= maxOffsetDiff:
			// The period ends so soon that the clocks might go back to local times that have not been searched.
			candidate = period.end
		case !ok: // no later local time matches
			return 0, false
		default:
			// The clocks can't go back to before the candidate, so wall is the next matching local time. Its UTC offset
			// is not known yet, so skip to the earliest moment at which any offset could show it.
			candidate = max(period.end, wall-maxOffsetDiff)
		}
		period = utcOffsetPeriodAt(s.loc, candidate)
	}
}

// Due reports whether the schedule is due at the given time in Unix seconds.
func (s *Schedule) Due(unix int64) bool {
	if s.entries != nil {
		return s.isAnyEntryDue(unix)
	}
	if unix > s.lastWallSecond+maxOffsetDiff || unix < -maxOffsetDiff {
		return false
	}
	if s.constantOffset {
		return s.matchesLocalTime(unix + s.offset)
	}

	period := s.cachedUTCOffsetPeriodAt(unix)
	if s.fixedTime {
		if unix == period.start && s.matchesTimeSkippedByClockChange(period) {
			return true
		}
		isRepeatedTime := unix < period.start+period.secondsRepeatedByClockChange()
		if isRepeatedTime {
			return false
		}
	}
	return s.matchesLocalTime(unix + period.offset)
}

// matchesTimeSkippedByClockChange reports whether the given period begins with a clock change that skips a scheduled
// time. For example, a jump from 02:00 to 03:00 skips 02:30.
func (s *Schedule) matchesTimeSkippedByClockChange(period utcOffsetPeriod) bool {
	shift := period.offset - period.prevOffset
	if shift <= 0 || shift > maxClockShift {
		return false
	}
	jumpFrom := period.start + period.prevOffset
	jumpTo := period.start + period.offset
	wall, ok := s.nextMatchingLocalTime(jumpFrom)
	return ok && wall < jumpTo
}

// secondsRepeatedByClockChange returns how far the clocks went back at the start of the period, in seconds. It returns
// 0 for a change larger than maxClockShift.
func (z utcOffsetPeriod) secondsRepeatedByClockChange() int64 {
	if shift := z.prevOffset - z.offset; shift > 0 && shift <= maxClockShift {
		return shift
	}
	return 0
}

// cachedUTCOffsetPeriodAt is like utcOffsetPeriodAt, but caches the most recent result.
func (s *Schedule) cachedUTCOffsetPeriodAt(unix int64) utcOffsetPeriod {
	cached := s.cachedPeriod.Load()
	if cached != nil && cached.start <= unix && unix < cached.end {
		return *cached
	}
	period := utcOffsetPeriodAt(s.loc, unix)
	s.cachedPeriod.Store(&period)
	return period
}

// utcOffsetPeriodAt returns a period that contains the given time, and during which loc's UTC offset is constant. The
// next period may have the same offset.
func utcOffsetPeriodAt(loc *time.Location, unix int64) utcOffsetPeriod {
	// ZoneBounds may also end a period at the end of a year, or where only the zone's name changes.
	t := time.Unix(unix, 0).In(loc)
	start, end := t.ZoneBounds()
	period := utcOffsetPeriod{start: math.MinInt64, end: math.MaxInt64}
	period.offset = utcOffsetSecondsAt(loc, unix)
	period.prevOffset = period.offset
	if !start.IsZero() {
		period.start = start.Unix()
		period.prevOffset = utcOffsetSecondsAt(loc, period.start-1)
	}
	if !end.IsZero() {
		period.end = end.Unix()
	}

	// For dates beyond its table of clock changes, the time package assumes that a year has 365 days. So on the last
	// day of a leap year, it can report an end that has already passed. Use the next midnight UTC instead.
	if period.end <= unix {
		period.end = (unix/daySeconds + 1) * daySeconds
	}
	return period
}

func utcOffsetSecondsAt(loc *time.Location, unix int64) int64 {
	_, offset := time.Unix(unix, 0).In(loc).Zone()
	return int64(offset)
}

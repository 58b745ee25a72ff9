package cronexpr

import "math/bits"

// This file finds the local times that a schedule matches. It ignores time zones, which zone.go handles. A local time
// ("wall" time) is counted in seconds since 1970-01-01 00:00 on the local clock.
//
// The schedule's seconds, minutes, hours, months and days are bit sets, with bit n set if the value n matches. So the
// search for the next match shifts out the earlier values, and counts the zeros before the next set bit.

// nextMatchingLocalTime returns the first local time at or after startLocal that the schedule matches. Both times are
// in seconds since 1970-01-01 00:00 on the local clock.
func (s *Schedule) nextMatchingLocalTime(startLocal int64) (int64, bool) {
	if startLocal > s.lastWallSecond {
		return 0, false
	}
	startLocal = max(startLocal, 0)
	day := startLocal / daySeconds
	timeOfDay := startLocal % daySeconds

	// Try the rest of the same day, and then the first time on the next matching day.
	d := dateFromEpochDay(day)
	if s.dayMatches(d) {
		if t := s.nextTimeOfDay(int(timeOfDay)); t >= 0 {
			return day*daySeconds + int64(t), true
		}
	}
	day, ok := s.nextMatchingDay(d)
	return day*daySeconds + s.firstTimeOfDay, ok
}

// matchesLocalTime reports whether the schedule matches a local time, given in seconds since 1970-01-01 00:00 on the
// local clock.
func (s *Schedule) matchesLocalTime(wall int64) bool {
	if wall < 0 || wall > s.lastWallSecond {
		return false
	}
	timeOfDay := int(wall % daySeconds)
	return hasBit(s.sec, timeOfDay%60) &&
		hasBit(s.min, timeOfDay/60%60) &&
		hasBit(s.hour, timeOfDay/3600) &&
		s.dayMatches(dateFromEpochDay(wall/daySeconds))
}

func (s *Schedule) dayMatches(d date) bool {
	return hasBit(s.dueDaysInMonth(d), d.day)
}

// dueDaysInMonth returns the days of d's month on which the schedule is due, as a bit set.
func (s *Schedule) dueDaysInMonth(d date) uint32 {
	set := s.daysMatchingCronFields(d)
	if s.filter != nil && set != 0 {
		return s.filter.filterDaysInMonth(d, set)
	}
	return set
}

// daysMatchingCronFields returns the days of d's month that match the cron fields, ignoring Options.Every and
// Options.Except. The bit set is empty if the month or the year does not match.
func (s *Schedule) daysMatchingCronFields(d date) uint32 {
	if !hasBit(s.mon, d.month) || !s.yearMatches(d.year) {
		return 0
	}
	// s.days has a precomputed bit set for each combination of a month's length and its first weekday.
	return s.days[monthLen(d.year, d.month)-minMonthLength][weekday(d.monthStart)]
}

func (s *Schedule) yearMatches(year int) bool {
	// s.years is one bit set that spans several words. Bit 0 stands for minYear.
	bit := uint(year - minYear) // an earlier year wraps around to a huge number
	word := bit / 64
	return word < uint(len(s.years)) && hasBit(s.years[word], int(bit%64))
}

// nextTimeOfDay returns the first time at or after timeOfDay that the schedule matches, or -1 if the day has no more
// matches. Both times are in seconds since midnight.
func (s *Schedule) nextTimeOfDay(timeOfDay int) int {
	hour := timeOfDay / 3600
	minute := timeOfDay / 60 % 60
	second := timeOfDay % 60

	if hasBit(s.hour, hour) {
		// Try the rest of this minute.
		remainingSeconds := s.sec >> second
		if hasBit(s.min, minute) && remainingSeconds != 0 {
			return timeOfDay + bits.TrailingZeros64(remainingSeconds)
		}

		// Try the later minutes of this hour.
		if laterMinutes := s.min >> (minute + 1); laterMinutes != 0 {
			nextMinute := minute + 1 + bits.TrailingZeros64(laterMinutes)
			firstSecond := bits.TrailingZeros64(s.sec)
			return hour*3600 + nextMinute*60 + firstSecond
		}
	}

	// Try the later hours.
	laterHours := s.hour >> (hour + 1)
	if laterHours == 0 {
		return -1
	}
	nextHour := hour + 1 + bits.TrailingZeros32(laterHours)
	firstMinute := bits.TrailingZeros64(s.min)
	firstSecond := bits.TrailingZeros64(s.sec)
	return nextHour*3600 + firstMinute*60 + firstSecond
}

// nextMatchingDay returns the first day after d that matches the schedule, as days since 1970-01-01. It returns false
// if there is none.
func (s *Schedule) nextMatchingDay(d date) (int64, bool) {
	if laterDays := s.dueDaysInMonth(d) >> (d.day + 1); laterDays != 0 {
		nextDay := d.day + 1 + bits.TrailingZeros32(laterDays)
		// Subtract 1 because days of the month count from 1.
		return d.monthStart + int64(nextDay) - 1, true
	}

	// Step through the matching months until one has a matching day.
	for {
		if laterMonths := s.mon >> (d.month + 1); laterMonths != 0 {
			d.month += 1 + bits.TrailingZeros16(laterMonths)
		} else {
			d.year++
			d.month = bits.TrailingZeros16(s.mon)
		}
		if d.year > maxYear {
			return 0, false
		}

		d.monthStart = epochDayOfMonthStart(d.year, d.month)
		if days := s.dueDaysInMonth(d); days != 0 {
			firstDay := bits.TrailingZeros32(days)
			return d.monthStart + int64(firstDay) - 1, true
		}
	}
}

// endOfLastMatchingDay returns the local time at which the schedule ends: the last second of its last matching day. It
// returns -1 if no day matches.
func (s *Schedule) endOfLastMatchingDay() int64 {
	for year := maxYear; year >= minYear; year-- {
		for month := 12; month >= 1; month-- {
			monthStart := epochDayOfMonthStart(year, month)
			days := s.dueDaysInMonth(date{year: year, month: month, monthStart: monthStart})
			if days != 0 {
				lastDay := bits.Len32(days) - 1
				nextMidnight := (monthStart + int64(lastDay)) * daySeconds
				return nextMidnight - 1
			}
		}
	}
	return -1
}

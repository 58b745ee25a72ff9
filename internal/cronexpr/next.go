package cronexpr

import "math/bits"

// A wall second is a local date and time, expressed as seconds since 1970-01-01 00:00:00 as if the local time were UTC.

// nextMatchingLocalTime returns the first local time at or after startLocal that the schedule matches. Both times are
// in seconds since 1970-01-01 00:00 on the local clock.
func (s *Schedule) nextMatchingLocalTime(startLocal int64) (int64, bool) {
	if startLocal > s.lastWallSecond {
		return 0, false
	}
	startLocal = max(startLocal, 0)
	day := startLocal / daySeconds
	timeOfDay := startLocal % daySeconds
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
	if s.sec>>(timeOfDay%60)&1 == 0 || s.min>>(timeOfDay/60%60)&1 == 0 || s.hour>>(timeOfDay/3600)&1 == 0 {
		return false
	}
	return s.dayMatches(dateFromEpochDay(wall / daySeconds))
}

func (s *Schedule) dayMatches(d date) bool {
	return s.dueDaysInMonth(d)>>d.day&1 != 0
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
	y := d.year - minYear
	if s.mon>>d.month&1 == 0 || uint(y) >= uint(64*len(s.years)) || s.years[y>>6]>>(y&63)&1 == 0 {
		return 0
	}
	return s.days[monthLen(d.year, d.month)-28][weekday(d.monthStart)]
}

// nextTimeOfDay returns the first matching second of the day at or after timeOfDay, or -1 if there is none.
func (s *Schedule) nextTimeOfDay(timeOfDay int) int {
	h := timeOfDay / 3600
	m := timeOfDay / 60 % 60
	sec := timeOfDay % 60
	if s.hour>>h&1 != 0 {
		if s.min>>m&1 != 0 {
			if rest := s.sec >> sec; rest != 0 {
				return timeOfDay + bits.TrailingZeros64(rest)
			}
		}
		if rest := s.min >> (m + 1); rest != 0 {
			return h*3600 + (m+1+bits.TrailingZeros64(rest))*60 + bits.TrailingZeros64(s.sec)
		}
	}
	rest := s.hour >> (h + 1)
	if rest == 0 {
		return -1
	}
	return (h+1+bits.TrailingZeros32(rest))*3600 + bits.TrailingZeros64(s.min)*60 + bits.TrailingZeros64(s.sec)
}

// nextMatchingDay returns the first matching day after d, as days since 1970-01-01.
func (s *Schedule) nextMatchingDay(d date) (int64, bool) {
	if rest := s.dueDaysInMonth(d) >> (d.day + 1); rest != 0 {
		return d.monthStart + int64(d.day+bits.TrailingZeros32(rest)), true
	}
	for {
		rest := s.mon >> (d.month + 1)
		if rest != 0 {
			d.month += 1 + bits.TrailingZeros16(rest)
		} else {
			d.year++
			d.month = bits.TrailingZeros16(s.mon)
		}
		if d.year > maxYear {
			return 0, false
		}
		d.monthStart = epochDayOfMonthStart(d.year, d.month)
		if days := s.dueDaysInMonth(d); days != 0 {
			return d.monthStart + int64(bits.TrailingZeros32(days)) - 1, true
		}
	}
}

// endOfLastMatchingDay returns the last second of the last day that the schedule matches, in local time, or -1 if no
// day matches. The result lets queries return immediately for a schedule that has ended or is never due.
func (s *Schedule) endOfLastMatchingDay() int64 {
	for y := maxYear; y >= minYear; y-- {
		for m := 12; m >= 1; m-- {
			monthStart := epochDayOfMonthStart(y, m)
			if days := s.dueDaysInMonth(date{year: y, month: m, monthStart: monthStart}); days != 0 {
				return (monthStart+int64(bits.Len32(days))-1)*daySeconds - 1
			}
		}
	}
	return -1
}

// date is a calendar day. monthStart is the first day of its month, in days since 1970-01-01.
type date struct {
	year, month, day int
	monthStart       int64
}

// dateFromEpochDay converts a non-negative number of days since 1970-01-01 to a date. The calculation starts each year
// in March, so that the leap day comes last and every five months have 153 days.
func dateFromEpochDay(day int64) date {
	days := uint64(day) + 719468 // days since 0000-03-01
	era := days / 146097
	dayOfEra := days % 146097
	yearOfEra := (dayOfEra - dayOfEra/1460 + dayOfEra/36524 - dayOfEra/146096) / 365
	dayOfYear := dayOfEra - (365*yearOfEra + yearOfEra/4 - yearOfEra/100)
	monthFromMarch := (5*dayOfYear + 2) / 153
	d := int(dayOfYear-(153*monthFromMarch+2)/5) + 1
	m := int(monthFromMarch) + 3
	y := int(yearOfEra + era*400)
	if m > 12 {
		m -= 12
		y++
	}
	return date{year: y, month: m, day: d, monthStart: day - int64(d) + 1}
}

// epochDayOfMonthStart returns the first day of the given month, in days since 1970-01-01. year must be at least 1.
func epochDayOfMonthStart(year, month int) int64 {
	if month <= 2 {
		month += 12
		year--
	}
	return int64(365*year+year/4-year/100+year/400+(153*(month-3)+2)/5) - 719468
}

// weekday returns the weekday of epochDay, where 0 is Sunday. Days are counted from 1970-01-01, which was a Thursday.
func weekday(epochDay int64) int { return int((epochDay + 4) % 7) }

func monthLen(year, month int) int {
	switch month {
	case 2:
		if isLeap(year) {
			return 29
		}
		return 28
	case 4, 6, 9, 11:
		return 30
	}
	return 31
}

func isLeap(year int) bool { return year%4 == 0 && (year%100 != 0 || year%400 == 0) }

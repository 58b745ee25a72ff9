package ical

import "time"

// This package represents a day as the number of days since 1970-01-01.

const (
	secondsPerMinute      = 60
	secondsPerQuarterHour = 15 * secondsPerMinute
	secondsPerHour        = 60 * secondsPerMinute
	secondsPerDay         = 24 * secondsPerHour
)

// dayOfWallTime converts a wall-clock time, in seconds since 1970-01-01 00:00, to whole days since that date. It rounds
// down.
func dayOfWallTime(wall int64) int64 {
	if wall < 0 {
		wall -= secondsPerDay - 1 // division alone would round toward zero
	}
	return wall / secondsPerDay
}

func dayNumberToTime(day int64) time.Time { return time.Unix(day*secondsPerDay, 0).UTC() }

// firstOfMonth returns the first day of a month, as days since 1970-01-01. Month 13 is January of the next year.
func firstOfMonth(year int, month time.Month) int64 {
	return time.Date(year, month, 1, 0, 0, 0, 0, time.UTC).Unix() / secondsPerDay
}

// weekdayOf returns a day's weekday, from 0 for Monday to 6 for Sunday. The day is counted from 1970-01-01.
func weekdayOf(day int64) int64 {
	const thursday = 3                // the weekday of 1970-01-01
	return (day%7 + 7 + thursday) % 7 // adding 7 keeps the sum positive for earlier days
}

// positionInYear returns a day's position in its year, counted from 1, and the number of days in that year.
func positionInYear(day int64) (yearDay, yearLength int) {
	year := dayNumberToTime(day).Year()
	yearStart := firstOfMonth(year, time.January)
	nextYearStart := firstOfMonth(year+1, time.January)
	return int(day-yearStart) + 1, int(nextYearStart - yearStart)
}

// nthWeekdayInPeriod returns which occurrence of its weekday a day is within a month or year, and the total number of
// occurrences. For example, it returns (2, 4) for the second of four Mondays. dayInPeriod counts from 1.
func nthWeekdayInPeriod(dayInPeriod, periodLength int) (position, total int) {
	position = (dayInPeriod + 6) / 7
	remaining := (periodLength - dayInPeriod) / 7
	return position, position + remaining
}

// easterSunday returns the date of Easter Sunday in the given Gregorian year, as days since 1970-01-01.
func easterSunday(year int) int64 {
	// Gauss's formula gives the church's spring full moon, in days after March 21.
	lunarCycleYear := year % 19
	century := year / 100
	fullMoon := (19*lunarCycleYear + 15 + century - century/4 - (8*century+13)/25) % 30
	// The church's tables move April 19 back by a day, and also April 18 late in the 19-year cycle.
	if fullMoon == 29 || (fullMoon == 28 && lunarCycleYear > 10) {
		fullMoon--
	}

	// Easter is the first Sunday after that full moon.
	const sunday = 6
	march21 := firstOfMonth(year, time.March) + 20
	dayAfterFullMoon := march21 + int64(fullMoon) + 1
	return dayAfterFullMoon + sunday - weekdayOf(dayAfterFullMoon)
}

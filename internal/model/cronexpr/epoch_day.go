package cronexpr

// This file converts between calendar dates and "epoch days", which are days since 1970-01-01.
//
// The conversions are Howard Hinnant's civil_from_days and days_from_civil. They start each year in March, so that the
// leap day comes last and every five months have 153 days. An "era" is 400 years, after which the calendar repeats.

const (
	daysPerEra = 146097
	// daysBeforeEpoch is the number of days from 0000-03-01 to 1970-01-01.
	daysBeforeEpoch = 719468
)

// date is a calendar day.
type date struct {
	year, month, day int
	monthStart       int64 // the first day of the month, in days since 1970-01-01
}

// dateFromEpochDay converts a non-negative number of days since 1970-01-01 to a date.
func dateFromEpochDay(epochDay int64) date {
	days := uint64(epochDay) + daysBeforeEpoch
	era := days / daysPerEra
	dayOfEra := days % daysPerEra

	// Without its leap days, every year has 365 days. There is a leap day every 4 years (1460 days), except every 100
	// years (36524 days), but again at the end of the era.
	leapDays := dayOfEra/1460 - dayOfEra/36524 + dayOfEra/(daysPerEra-1)
	yearOfEra := (dayOfEra - leapDays) / 365
	dayOfYear := dayOfEra - (365*yearOfEra + yearOfEra/4 - yearOfEra/100)

	// From March on, the month lengths repeat as 31, 30, 31, 30, 31. Adding 2 rounds the divisions to fit this pattern.
	monthsSinceMarch := (5*dayOfYear + 2) / 153
	daysBeforeMonth := (153*monthsSinceMarch + 2) / 5
	day := int(dayOfYear-daysBeforeMonth) + 1

	month := int(monthsSinceMarch) + 3
	year := int(yearOfEra + era*400)
	if month > 12 { // January and February belong to the next calendar year
		month -= 12
		year++
	}
	return date{year: year, month: month, day: day, monthStart: epochDay - int64(day) + 1}
}

// epochDayOfMonthStart returns the first day of the given month, in days since 1970-01-01. year must be at least 1.
func epochDayOfMonthStart(year, month int) int64 {
	if month <= 2 { // count January and February as the end of the previous year
		month += 12
		year--
	}
	leapDays := year/4 - year/100 + year/400
	monthsSinceMarch := month - 3
	daysBeforeMonth := (153*monthsSinceMarch + 2) / 5
	return int64(365*year+leapDays+daysBeforeMonth) - daysBeforeEpoch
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

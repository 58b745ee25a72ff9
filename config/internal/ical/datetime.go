package ical

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/internal/model/zones"
)

// dateTime is an iCalendar date, with or without a time of day.
type dateTime struct {
	wall   int64          // the time that a clock in zone shows, as seconds since 1970-01-01 00:00
	zone   *time.Location // nil if the zone is missing or unknown
	isDate bool           // the value has no time of day
}

var separatorRemover = strings.NewReplacer("-", "", ":", "", " ", "", "\t", "")

// parseDateTime parses a value such as 20261224 or 20261224T120000Z.
func parseDateTime(p property) (dateTime, error) {
	text := strings.ToUpper(separatorRemover.Replace(p.value))
	text, isUTC := strings.CutSuffix(text, "Z")
	text, isEndOfDay := strings.CutSuffix(text, "T240000") // time.Parse rejects 24:00

	// The text may end after the date, the minutes or the seconds.
	const layout = "20060102T150405"
	hasOnlyDate := len(text) == len("20060102")
	hasTime := len(text) == len("20060102T1504") || len(text) == len(layout)
	if !hasOnlyDate && !hasTime {
		return dateTime{}, fmt.Errorf("%.40q is not a date such as 20261224 or 20261224T120000", p.value)
	}
	parsed, err := time.Parse(layout[:len(text)], text)
	if err != nil {
		return dateTime{}, fmt.Errorf("%.40q is not a valid date", p.value)
	}

	wall := parsed.Unix()
	if isEndOfDay {
		wall += secondsPerDay // 24:00 is midnight of the next day
	} else if hasOnlyDate {
		return dateTime{wall: wall, isDate: true}, nil
	}
	if isUTC {
		return dateTime{wall: wall, zone: time.UTC}, nil
	}
	return dateTime{wall: wall, zone: loadZone(p.param("TZID"))}, nil
}

// loadZone returns the time zone with the given IANA name, or nil if it is unknown.
func loadZone(name string) *time.Location {
	if name == "" {
		return nil
	}
	zone, _ := zones.Load(name) // times in an unknown zone are not converted
	return zone
}

// durationPattern matches an iCalendar duration. Its groups are the sign, weeks, days, hours, minutes and seconds.
var durationPattern = regexp.MustCompile(
	`^([+-]?)P?(?:(\d{1,9})W)?(?:(\d{1,9})D)?(?:T(?:(\d{1,9})H)?(?:(\d{1,9})M)?(?:(\d{1,9})S)?)?$`)

// addDuration returns start plus an iCalendar duration, such as P1D (one day), P2W (two weeks) or PT8H (eight hours).
func addDuration(start dateTime, text string) (dateTime, error) {
	match := durationPattern.FindStringSubmatch(strings.ToUpper(text))
	if match == nil {
		return start, fmt.Errorf("DURATION %.40q is not a duration such as P1D", text)
	}
	sign, numbers := match[1], match[2:]

	end := start
	secondsPerUnit := []int64{7 * secondsPerDay, secondsPerDay, secondsPerHour, secondsPerMinute, 1}
	for i, number := range numbers {
		n, _ := strconv.ParseInt(sign+number, 10, 64) // an absent unit is 0
		end.wall += n * secondsPerUnit[i]
	}
	return end, nil
}

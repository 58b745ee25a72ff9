package ical

import (
	"regexp"
	"strings"
)

// Public holiday calendars also list observances, which are ordinary working days. The standard has no property for
// that, so each publisher marks them differently.

// appleSpecialDay is the property with which Apple's calendars mark days off and working days.
const appleSpecialDay = "X-APPLE-SPECIAL-DAY"

var (
	// observanceLabel matches a label such as "Observance" at the start of an event's description. Google and
	// Thunderbird use these labels for occasions that are not days off.
	observanceLabel = regexp.MustCompile(
		`(?i)^((local|state|worldwide|united nations|annual monthly) )?observances?( in .*| - .*)?(\n|$)`)

	// googleObservancePattern matches the description that Google Calendar gives to occasions that are not days off. In
	// every language, its second line explains how to hide such events, with a menu path like "Google Calendar Settings
	// > Holidays".
	googleObservancePattern = regexp.MustCompile(`^.+\n.*Google.*>`)

	// commonObservance matches well-known occasions that are working days almost everywhere, such as Halloween.
	commonObservance = regexp.MustCompile(`(?i)valentin(e|stag)|halloween|groundhog|april fool|daylight saving`)
)

// isMarkedWorkingDay reports whether the publisher marked e as a working day, or as an observance that is not a day
// off.
func isMarkedWorkingDay(e *component) bool {
	description := e.unescapedValue("DESCRIPTION")
	isGoogleObservance := strings.HasSuffix(e.value("UID"), "@google.com") &&
		googleObservancePattern.MatchString(description)
	category := strings.ToLower(e.value("CATEGORIES"))
	hasObservanceCategory := category == "observance" || category == "observances"
	isAppleWorkday := strings.EqualFold(e.value(appleSpecialDay), "ALTERNATE-WORKDAY")
	return isGoogleObservance || observanceLabel.MatchString(description) || hasObservanceCategory || isAppleWorkday
}

// isMarkedDayOff reports whether e is marked as a day off with the custom property that Apple's calendars use.
func isMarkedDayOff(e *component) bool {
	return strings.EqualFold(e.value(appleSpecialDay), "WORK-HOLIDAY")
}

// isWellKnownNonHoliday reports whether the event is a well-known occasion that is not a day off, such as Halloween.
// Such an event suggests that the calendar lists working days as well as holidays.
func isWellKnownNonHoliday(e *component) bool {
	return commonObservance.MatchString(e.value("SUMMARY"))
}

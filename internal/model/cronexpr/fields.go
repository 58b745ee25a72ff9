package cronexpr

import (
	"slices"
	"strings"
)

// The positions of the seven fields in a cron expression. "dom" is the day of the month, and "dow" the day of the week.
const (
	posSec = iota
	posMin
	posHour
	posDom
	posMon
	posDow
	posYear
)

// fieldSpec describes the values that one cron field allows.
type fieldSpec struct {
	name     string
	pos      int // position among the seven fields; the gronx cron library numbers them the same way
	min, max int
	// wildcardMax is the last value that `*` and `a/n` cover. It differs from max only for the day of the week, where 7
	// is a second way to write Sunday.
	wildcardMax    int
	names          []string // lowercase names that can replace numbers, such as "jan"
	firstNameValue int      // the number that names[0] stands for
}

var (
	monthNames = []string{"jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec"}
	dayNames   = []string{"sun", "mon", "tue", "wed", "thu", "fri", "sat"}

	fieldSpecs = [7]fieldSpec{
		{name: "sec", pos: posSec, max: 59, wildcardMax: 59},
		{name: "min", pos: posMin, max: 59, wildcardMax: 59},
		{name: "hour", pos: posHour, max: 23, wildcardMax: 23},
		{name: "dom", pos: posDom, min: 1, max: 31, wildcardMax: 31},
		{name: "mon", pos: posMon, min: 1, max: 12, wildcardMax: 12, names: monthNames, firstNameValue: 1},
		{name: "dow", pos: posDow, max: 7, wildcardMax: 6, names: dayNames},
		{name: "year", pos: posYear, min: minYear, max: maxYear, wildcardMax: maxYear},
	}
)

// fieldItem is one element of a cron field's comma-separated list. The field `1-5,L` has the items `1-5` and `L`.
type fieldItem struct {
	kind         fieldItemKind
	lo, hi, step int // their meaning depends on kind
	offset       int // byte offset of text within the field
	text         string
}

// fieldItemKind is the form of an item in a cron field, such as a range or "the last day of the month".
type fieldItemKind int

const (
	// kindAny is the cron item `*` or `?`, which matches every value.
	kindAny fieldItemKind = iota
	// kindSpan is a cron item such as `5`, `1-5` or `*/2`. It matches the values from lo to hi, in increments of step.
	kindSpan
	// kindLast is the cron item `L`, which matches the last day of the month.
	kindLast
	// kindBeforeLast is a cron item that counts days back from the last day of the month. For example, `Z3` is three
	// days before the last day, and `Z0-3` is the last four days.
	kindBeforeLast
	// kindNearestWorkday is a cron item such as `15W`, which matches the working day nearest to the 15th. The item's lo
	// field holds the day.
	kindNearestWorkday
	// kindLastWorkday is the cron item `LW`, which matches the last working day of the month.
	kindLastWorkday
	// kindLastDow is a cron item such as `L5`, which matches the last Friday (weekday 5) of the month. It may cover
	// several weekdays, from lo to hi, as in `L1-5`.
	kindLastDow
	// kindNthDow is a cron item such as `5#2`, which matches the second Friday (weekday 5) of the month. The item's lo
	// field holds the weekday, and hi the occurrence.
	kindNthDow
)

func (f Fields) texts() [7]string {
	return [7]string{f.Sec, f.Min, f.Hour, f.Dom, f.Mon, f.Dow, f.Year}
}

// hasWildcardTimeField reports whether the second, minute or hour field starts with `*`. Such a schedule is not
// adjusted when daylight saving time begins or ends. It simply follows the local clock.
func hasWildcardTimeField(f Fields) bool {
	return slices.ContainsFunc([]string{f.Sec, f.Min, f.Hour}, func(text string) bool {
		return strings.HasPrefix(trimSpace(text), "*")
	})
}

// restrictsBothDayFields reports whether the schedule restricts both the day of the month and the day of the week. A
// field counts as restricted unless it starts with `*` or `?`.
func restrictsBothDayFields(f Fields) bool {
	return !startsWithWildcard(f.Dom) && !startsWithWildcard(f.Dow)
}

func startsWithWildcard(text string) bool {
	text = trimSpace(text)
	return strings.HasPrefix(text, "*") || strings.HasPrefix(text, "?")
}

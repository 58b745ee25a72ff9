package cronexpr

import (
	"fmt"
	"slices"
	"strings"

	"github.com/syscollective/saltpeter/internal/text/units"
)

// recurrence selects every nth day, week or month, counting from a start date.
type recurrence struct {
	n    int
	unit string // "days", "weeks" or "months"
	from int64  // start date, in days since 1970-01-01
}

// maxRecurrenceInterval is the maximum number of days, weeks or months in a recurrence.
const maxRecurrenceInterval = 1000

const everyHint = `example: 2 weeks from 2026-01-10`

// parseRecurrence parses text such as `2 weeks from 2026-01-10`.
func parseRecurrence(text string) (*recurrence, error) {
	tokens := strings.Fields(strings.ToLower(text))
	if len(tokens) < 2 {
		return nil, fmt.Errorf("%q is not a valid interval", truncateText(text))
	}

	n, ok := parseDigits(tokens[0])
	unit := strings.TrimSuffix(tokens[1], "s") + "s" // the singular is accepted too
	switch {
	case !ok || n < 1 || !slices.Contains([]string{"days", "weeks", "months"}, unit):
		return nil, fmt.Errorf("%q is not a valid interval", truncateText(text))
	case n > maxRecurrenceInterval:
		return nil, fmt.Errorf("an interval of %s is too long (limit %d)",
			units.FormatCount(n, strings.TrimSuffix(unit, "s")), maxRecurrenceInterval)
	case len(tokens) != 4 || tokens[2] != "from":
		return nil, fmt.Errorf("%q has no start date", truncateText(text))
	}

	from, err := parseDay(tokens[3])
	return &recurrence{n: n, unit: unit, from: from}, err
}

func (r *recurrence) String() string {
	return "every " + units.FormatCount(r.n, strings.TrimSuffix(r.unit, "s")) + " from " + formatDate(r.from)
}

// selectedDaysInMonth returns the days on which the recurrence falls, in the month that contains the given date. Bit n
// of the result stands for day n. Bits beyond the end of a short month may be set, and must be ignored.
func (r *recurrence) selectedDaysInMonth(d date) (set uint32) {
	start := dateFromEpochDay(r.from)
	monthsSinceStart := (d.year-start.year)*12 + d.month - start.month
	if monthsSinceStart < 0 {
		return 0
	}
	if r.unit == "months" && monthsSinceStart%r.n != 0 {
		return 0
	}

	for day := 1; day <= 31; day++ {
		epochDay := d.monthStart + int64(day) - 1
		if epochDay < r.from {
			continue
		}
		isSelected := true // a selected month includes all its days
		switch r.unit {
		case "days":
			isSelected = (epochDay-r.from)%int64(r.n) == 0
		case "weeks":
			weeksSinceStart := weeksSinceEpoch(epochDay) - weeksSinceEpoch(r.from)
			isSelected = weeksSinceStart%int64(r.n) == 0
		}
		if isSelected {
			set |= 1 << day
		}
	}
	return set
}

// weeksSinceEpoch converts a day, counted from 1970-01-01, to the number of its week. Weeks start on Monday.
func weeksSinceEpoch(epochDay int64) int64 {
	return (epochDay + 3) / 7 // 1970-01-01 was a Thursday, three days into its week
}

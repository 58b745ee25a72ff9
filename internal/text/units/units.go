// Package units parses and formats durations, sizes, counts and times in the form that operators use in configuration
// files, on the command line and in the API. It starts no goroutines.
package units

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
)

// MaxDuration is the longest duration that a setting accepts.
const MaxDuration = 10 * 366 * 24 * time.Hour

// DurationHint explains to users how to write a duration.
const DurationHint = `use a number of seconds, or a duration such as 90s, 5m, 2h, 1d`

// ParseDuration parses seconds ("90", "0.5") or numbers with units ("1h30m", "2d", "1 hour", "500ms").
func ParseDuration(text string) (time.Duration, error) {
	rest := strings.TrimSpace(text)
	if rest == "" {
		return 0, fmt.Errorf("%q is not a duration", text)
	}
	if seconds, err := strconv.ParseFloat(rest, 64); err == nil {
		return secondsToDuration(seconds)
	}

	total := 0.0
	for rest != "" {
		n, unit, after := cutNumberWithUnit(rest)
		scale, ok := unitSeconds(unit)
		value, err := strconv.ParseFloat(n, 64)
		if !ok || err != nil {
			return 0, fmt.Errorf("%q is not a duration", text)
		}
		total += value * scale
		rest = strings.TrimLeft(after, " ")
	}
	return secondsToDuration(total)
}

// durationUnits maps each unit's abbreviations and singular name to its length in seconds.
var durationUnits = map[string]float64{
	"ms":     1e-3,
	"s":      1,
	"sec":    1,
	"second": 1,
	"m":      60,
	"min":    60,
	"minute": 60,
	"h":      3600,
	"hr":     3600,
	"hour":   3600,
	"d":      86400,
	"day":    86400,
	"w":      7 * 86400,
	"week":   7 * 86400,
}

// unitSeconds returns the length in seconds of a unit such as "h", "hour" or "hours".
func unitSeconds(word string) (scale float64, ok bool) {
	word = strings.ToLower(word)
	scale, ok = durationUnits[word]
	if ok {
		return scale, true
	}
	// Try the word as a plural. One-letter units have none, so "hs" is not a unit.
	scale, ok = durationUnits[strings.TrimSuffix(word, "s")]
	return scale, ok && len(word) > 2
}

func secondsToDuration(s float64) (time.Duration, error) {
	switch {
	case math.IsNaN(s) || s < 0:
		return 0, fmt.Errorf("a duration can't be negative")
	case s > MaxDuration.Seconds():
		return 0, fmt.Errorf("a duration can't exceed 10 years")
	}
	return time.Duration(math.Round(s*1e3)) * time.Millisecond, nil
}

// cutNumberWithUnit splits off the leading number and unit of s. For example, it splits "5m30s" into "5", "m" and
// "30s".
func cutNumberWithUnit(s string) (number, unit, rest string) {
	afterNumber := strings.TrimLeft(s, "0123456789.")
	number = strings.TrimSuffix(s, afterNumber)

	unitAndRest := strings.TrimLeft(afterNumber, " ")
	rest = strings.TrimLeftFunc(unitAndRest, isASCIILetter)
	unit = strings.TrimSuffix(unitAndRest, rest)
	return number, unit, rest
}

func isASCIILetter(r rune) bool { return ('a' <= r && r <= 'z') || ('A' <= r && r <= 'Z') }

// SizeHint explains to users how to write a size.
const SizeHint = `use a number of bytes, or a size such as 64KiB, 1MiB, 2GiB`

var sizeUnits = map[string]float64{
	"":    1,
	"b":   1,
	"k":   1 << 10,
	"kib": 1 << 10,
	"m":   1 << 20,
	"mib": 1 << 20,
	"g":   1 << 30,
	"gib": 1 << 30,
	"t":   1 << 40,
	"tib": 1 << 40,
	"kb":  1e3,
	"mb":  1e6,
	"gb":  1e9,
	"tb":  1e12,
}

// ParseSize parses a number of bytes ("1048576") or a number with a unit ("1MiB", "500 kB").
func ParseSize(text string) (int64, error) {
	n, unit, rest := cutNumberWithUnit(strings.TrimSpace(text))
	scale, ok := sizeUnits[strings.ToLower(unit)]
	value, err := strconv.ParseFloat(n, 64)
	if !ok || err != nil || rest != "" {
		return 0, fmt.Errorf("%q is not a size", text)
	}
	value *= scale
	if value > 1<<50 {
		return 0, fmt.Errorf("a size can't exceed 1 PiB")
	}
	return int64(math.Round(value)), nil
}

// displayUnits lists the units in which durations are formatted, longest first.
var displayUnits = []struct {
	unit time.Duration
	name string
}{{24 * time.Hour, "d"}, {time.Hour, "h"}, {time.Minute, "m"}, {time.Second, "s"}}

// FormatDuration formats a duration exactly, in the form that users write. For example, 90s is "1m30s" and 36h is
// "1d12h".
func FormatDuration(d time.Duration) string {
	if d == 0 {
		return "0"
	}
	if d < 0 || d%time.Second != 0 {
		return d.String()
	}
	var b strings.Builder
	for _, u := range displayUnits {
		if n := d / u.unit; n > 0 {
			fmt.Fprintf(&b, "%d%s", n, u.name)
			d -= n * u.unit
		}
	}
	return b.String()
}

// FormatSeconds is like [FormatDuration], for a number of seconds.
func FormatSeconds[T int | int64 | float64](seconds T) string {
	return FormatDuration(time.Duration(float64(seconds) * float64(time.Second)))
}

// FormatOneUnit formats d in a single unit, rounding down. Days begin at 48 hours. separator precedes the unit, and
// minutes names that unit: "14m" and "36h", or "14 min" and "36 h".
func FormatOneUnit(d time.Duration, separator, minutes string) string {
	unit, name := 24*time.Hour, "d"
	switch {
	case d < time.Minute:
		unit, name = time.Second, "s"
	case d < time.Hour:
		unit, name = time.Minute, minutes
	case d < 48*time.Hour:
		unit, name = time.Hour, "h"
	}
	return fmt.Sprintf("%d%s%s", d/unit, separator, name)
}

// FormatUTC formats a Unix time in seconds, such as "2027-03-06 02:00:00 UTC".
func FormatUTC(unixSeconds int64) string {
	return time.Unix(unixSeconds, 0).UTC().Format("2006-01-02 15:04:05 UTC")
}

// FormatRoundedDuration formats a duration rounded to its two largest units. For example, 1h29m59s is "1h30m". A
// negative duration is "0".
func FormatRoundedDuration(d time.Duration) string {
	if d < 0 {
		return "0"
	}
	// Find the largest unit that d reaches when it is rounded to the next smaller unit.
	for i := range len(displayUnits) - 1 {
		larger, smaller := displayUnits[i].unit, displayUnits[i+1].unit
		if rounded := d.Round(smaller); rounded >= larger {
			return FormatDuration(rounded)
		}
	}
	return FormatDuration(d.Round(time.Second))
}

// FormatRoundedSize formats a measured size with one decimal, such as "8.6 MiB".
func FormatRoundedSize[T int64 | uint64](n T) string {
	switch {
	case n < 1<<10:
		return fmt.Sprintf("%d B", n)
	case n < 1<<20:
		return fmt.Sprintf("%.1f KiB", float64(n)/(1<<10))
	case n < 1<<30:
		return fmt.Sprintf("%.1f MiB", float64(n)/(1<<20))
	default:
		return fmt.Sprintf("%.1f GiB", float64(n)/(1<<30))
	}
}

// FormatSize formats a size exactly, in the largest unit that divides it, such as "64KiB".
func FormatSize(n int64) string {
	largestFirst := []struct {
		unit int64
		name string
	}{{1 << 40, "TiB"}, {1 << 30, "GiB"}, {1 << 20, "MiB"}, {1 << 10, "KiB"}}
	for _, u := range largestFirst {
		if n >= u.unit && n%u.unit == 0 {
			return fmt.Sprintf("%d%s", n/u.unit, u.name)
		}
	}
	return fmt.Sprintf("%d bytes", n)
}

// FormatOrdinal formats n as an ordinal number, such as "2nd".
func FormatOrdinal(n int) string {
	switch {
	case n%10 == 1 && n%100 != 11:
		return strconv.Itoa(n) + "st"
	case n%10 == 2 && n%100 != 12:
		return strconv.Itoa(n) + "nd"
	case n%10 == 3 && n%100 != 13:
		return strconv.Itoa(n) + "rd"
	default:
		return strconv.Itoa(n) + "th"
	}
}

// FormatCount formats a number with a noun, such as "1 run" or "2 runs". It forms the plural by appending "s".
func FormatCount(n int, noun string) string {
	if n != 1 {
		noun += "s"
	}
	return fmt.Sprintf("%d %s", n, noun)
}

// JoinNames joins up to limit names and counts the rest, as in "a, b and 3 more". names may itself be incomplete, so
// total is the full count.
func JoinNames(names []string, total, limit int) string {
	names = names[:min(len(names), limit)]
	text := strings.Join(names, ", ")
	if more := total - len(names); more > 0 && len(names) > 0 {
		text += fmt.Sprintf(" and %d more", more)
	}
	return text
}

// JoinWith joins all names, with a conjunction before the last, as in "a, b or c".
func JoinWith(names []string, conjunction string) string {
	last := len(names) - 1
	if last < 1 {
		return strings.Join(names, "")
	}
	return strings.Join(names[:last], ", ") + " " + conjunction + " " + names[last]
}

// FormatLimits formats a command's resource limits on one line, such as "cpu 1m30s, memory 2GiB". It knows the unit of
// each limit, and the caller chooses how to format seconds, counts and bytes.
func FormatLimits(limits model.Limits, formatSeconds, formatCount, formatBytes func(int64) string) string {
	var parts []string
	for _, name := range slices.Sorted(maps.Keys(limits)) {
		var text string
		switch n := limits[name]; {
		case n == model.Unlimited:
			text = "unlimited"
		case name == model.LimitCPUs: // in thousandths of a CPU
			text = strconv.FormatFloat(float64(n)/1000, 'f', -1, 64)
		case name == "cpu": // CPU time
			text = formatSeconds(n)
		case name == "nofile" || name == "nproc" || name == "sigpending":
			text = formatCount(n)
		default:
			text = formatBytes(n)
		}
		parts = append(parts, name+" "+text)
	}
	return strings.Join(parts, ", ")
}

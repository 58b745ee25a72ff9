//go:build system

package schedule

import (
	"cmp"
	"fmt"
	"math"
	"regexp"
	"slices"
	"strconv"
	"testing"
)

var frequencyNote = regexp.MustCompile(
	`^with \w+, Salt's runs per (\d*) ?days? averaged ([\d.]+)(?: to ([\d.]+))?.*; the job has (\d+)$`)

// measuredDays is a multiple of the lengths of the patterns that the entries' starts follow.
const measuredDays = 60

// An interval with a daily filter starts as often as under Salt, or a note has the figures.
func TestImportedFrequency(t *testing.T) {
	t.Parallel()
	salt := startSimulator(t)
	var entries []entry
	for _, interval := range []string{
		"hours: 5", "hours: 8", "hours: 12", "hours: 30", "days: 1", "days: 3", "days: 1, splay: {start: 1, end: 1}",
	} {
		for _, filter := range []string{
			"range: {start: 8am, end: 5pm}", "skip_during_range: {start: 9am, end: 6pm}", "after: 6pm",
		} {
			entries = append(entries, newEntry(fmt.Sprint("e", len(entries)), periods[0], []string{interval, filter}))
		}
	}
	results := importByZone(t, entries)
	for _, e := range entries {
		newComparison(t, salt, e, results[e.name]).checkFrequency()
	}
}

func (c *comparison) checkFrequency() {
	c.request.End = c.from + measuredDays*day
	job := float64(len(c.jobStarts())) / measuredDays
	reported := []float64{job, job, job}
	if match := c.findNote(frequencyNote); match != nil {
		days, _ := strconv.Atoi(match[1])
		for i, text := range []string{match[2], cmp.Or(match[3], match[2]), match[4]} {
			n, _ := strconv.ParseFloat(text, 64)
			reported[i] = n / float64(max(days, 1))
		}
	}
	var salt []float64
	for _, startupHour := range []int64{1, 7, 10, 20} {
		salt = append(salt, c.measureStartsPerDay(startupHour*hour+hour/2))
	}
	measured := []float64{slices.Min(salt), slices.Max(salt), job}
	if !slices.EqualFunc(measured, reported, func(a, b float64) bool { return math.Abs(a-b) < 0.02 }) {
		c.errorf("Salt's fewest and most starts per day, and the job's, are %.2f, but reported as %.2f", measured,
			reported)
	}
}

// measureStartsPerDay returns Salt's average on a minion that started at the given time of day, a week earlier.
func (c *comparison) measureStartsPerDay(startup int64) float64 {
	r := c.request
	r.Startup = c.from - 7*day + startup
	starts := slices.DeleteFunc(c.salt.ask(c.t, r).Times, func(at int64) bool { return at < c.from })
	return float64(len(starts)) / measuredDays
}

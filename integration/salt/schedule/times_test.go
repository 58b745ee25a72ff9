//go:build system

package schedule

import (
	"flag"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/internal/model/cronexpr"
)

var seed = flag.Uint64("seed", 1, "selects the random combinations of schedule keys")

const (
	hour = 3600
	day  = 24 * hour
	// simulatedTime is how long each entry is compared, unless it reaches maxStarts earlier.
	simulatedTime = 21 * day
	maxStarts     = 300
	// longestSplay is the longest splay of the generated entries.
	longestSplay = 2 * hour
)

// Each entry starts at the same times as under Salt, apart from the differences that its notes describe.
func TestImportedStartTimes(t *testing.T) {
	t.Parallel()
	compareEntries(t, generateEntries(*seed))
}

func compareEntries(t *testing.T, entries []entry) {
	t.Helper()
	salt := startSimulator(t)
	results := importByZone(t, entries)
	outcomes := make(map[string]int)
	differences := make(map[string]int)
	for _, e := range entries {
		c := newComparison(t, salt, e, results[e.name])
		outcomes[c.run()]++
		for kind := range c.differences {
			differences[kind]++
		}
	}
	t.Logf("%d entries: %v", len(entries), outcomes)
	t.Logf("named differences: %v", differences)
}

func importByZone(t *testing.T, entries []entry) map[string]*imported {
	t.Helper()
	spctl := buildSpctl(t)
	pillars := make(map[string]map[string]string)
	for _, e := range entries {
		if pillars[e.period.zone] == nil {
			pillars[e.period.zone] = make(map[string]string)
		}
		pillars[e.period.zone][e.name] = e.pillar
	}
	results := make(map[string]*imported)
	for zone := range pillars {
		for name, result := range importPillars(t, spctl, zone, pillars[zone]) {
			results[name] = result
		}
	}
	return results
}

// comparison compares one entry with its jobs.
type comparison struct {
	entry
	*imported
	t        *testing.T
	salt     *simulator
	location *time.Location
	request  request
	from     int64 // starts before it are not compared; request.End is the other limit
	splay    int64 // the jobs' splay
	// differences holds the kinds of notes that were needed to explain the result.
	differences map[string]bool
}

func newComparison(t *testing.T, salt *simulator, e entry, result *imported) *comparison {
	t.Helper()
	location, err := cronexpr.LoadLocation(e.period.zone)
	if err != nil {
		t.Fatal(err)
	}
	from, err := time.ParseInLocation(time.DateOnly, e.period.firstDay, location)
	if err != nil {
		t.Fatal(err)
	}
	c := &comparison{
		entry: e, imported: result, t: t, salt: salt, location: location, from: from.Unix(),
		differences: make(map[string]bool),
	}
	c.request = request{
		Operation: "starts", Pillar: e.pillar, Name: e.name, Zone: offsetsAfter(from),
		Startup: c.from - longestSplay - 7, End: c.from + simulatedTime, MaxStarts: day,
	}
	return c
}

func offsetsAfter(from time.Time) (zone zoneOffsets) {
	_, zone.Before = from.Zone()
	_, zone.After = from.Add(simulatedTime * time.Second).Zone()
	if zone.Before != zone.After {
		_, change := from.ZoneBounds()
		zone.Change = change.Unix()
	}
	return zone
}

func (c *comparison) errorf(format string, args ...any) {
	c.t.Helper()
	var jobs []string
	for _, job := range c.jobs {
		jobs = append(jobs, fmt.Sprintf("%v, splay %v", job.Schedule, job.Splay))
	}
	c.t.Errorf("%s\n%v %sjobs: %q\nreport: %q %q", fmt.Sprintf(format, args...), c.period, c.pillar, jobs, c.leftOut,
		c.notes)
}

// run compares the entry, and returns the outcome for the test's statistics.
func (c *comparison) run() string {
	if len(c.jobs) == 0 {
		return c.checkLeftOut()
	}
	c.splay = int64(c.jobs[0].Splay / time.Second)
	isInterval := intervalKey.MatchString(c.pillar)
	if isInterval {
		c.alignInterval()
	}
	starts := c.jobStarts()
	if len(starts) > maxStarts {
		c.request.End = starts[maxStarts]
	}
	if filterKey.MatchString(c.pillar) {
		c.checkSplayStaysAllowed(starts)
	}
	c.compareStarts(starts, 0)
	if c.splay > 0 && !isInterval && !c.hasShortenedSplay() {
		c.request.Latest = true
		c.compareStarts(starts, c.splay-1)
	}
	if len(c.differences) > 0 {
		return "named difference"
	}
	return "same times"
}

// jobStarts returns the jobs' scheduled times, including those whose splay reaches into the compared period.
func (c *comparison) jobStarts() (starts []int64) {
	for _, job := range c.jobs {
		schedule := cronexpr.CompileCached(&job.Schedule)
		at, ok := schedule.NextUnix(c.from - c.splay - 1)
		for n := 0; ok && at < c.request.End && n <= maxStarts; n++ {
			starts = append(starts, at)
			at, ok = schedule.NextUnix(at)
		}
	}
	slices.Sort(starts)
	return starts
}

// compareStarts compares Salt's starts with the jobs' scheduled times plus delay.
func (c *comparison) compareStarts(scheduled []int64, delay int64) {
	saltStarts := c.salt.ask(c.t, c.request).Times
	if slices.Contains(saltStarts, c.request.Startup) && !c.explainsStartAtStartup() {
		c.errorf("Salt also ran the entry at startup")
	}
	// If all of a day's "when" times have passed, Salt postpones run_on_start until midnight.
	if len(saltStarts) > 0 && saltStarts[0] == c.from && !slices.Contains(scheduled, c.from) &&
		c.excuse("start at startup", startupNote) {
		saltStarts = saltStarts[1:]
	}
	var jobStarts []int64
	for _, at := range scheduled {
		jobStarts = append(jobStarts, at+delay)
	}
	for _, at := range c.unmatched(saltStarts, jobStarts) {
		if !c.explainsSaltStart(at) {
			c.errorf("only Salt starts at %s (latest splay: %v)", c.format(at), c.request.Latest)
			return
		}
	}
	for _, at := range c.unmatched(jobStarts, saltStarts) {
		if !c.explainsJobStart(at, delay, saltStarts) {
			c.errorf("only the job starts at %s (latest splay: %v)", c.format(at), c.request.Latest)
			return
		}
	}
}

// unmatched returns the starts in the compared period that others lacks. Salt's shortest splay is one second and a
// job's is none, so splayed starts may differ by that much.
func (c *comparison) unmatched(starts, others []int64) (missing []int64) {
	tolerance := min(c.splay, 1)
	for _, at := range starts {
		i, _ := slices.BinarySearch(others, at-tolerance)
		if at >= c.from && at < c.request.End-tolerance && (i == len(others) || others[i] > at+tolerance) {
			missing = append(missing, at)
		}
	}
	return missing
}

// checkSplayStaysAllowed checks that neither end of a splay is at a time that Salt excludes. No note excuses that.
func (c *comparison) checkSplayStaysAllowed(starts []int64) {
	var times []int64
	for _, at := range starts[:min(len(starts), maxStarts)] {
		if !c.isNearClockChange(at) || c.findNote(clockChangeNote) == nil {
			times = append(times, at, at+max(c.splay-1, 0))
		}
	}
	if excluded := c.excluded(slices.Compact(times)...); len(excluded) > 0 {
		c.errorf("the job can start at %s, which Salt excludes", c.format(excluded[0]))
	}
}

func (c *comparison) excluded(times ...int64) []int64 {
	if len(times) == 0 {
		return nil
	}
	r := c.request
	r.Operation = "excluded"
	r.Times = times
	return c.salt.ask(c.t, r).Times
}

// checkLeftOut checks that the report names the entry, and that Salt either never starts it or the reason is a known
// limit of the import.
func (c *comparison) checkLeftOut() string {
	if c.leftOut == "" {
		c.errorf("the entry has no job, and the report doesn't say so")
	}
	c.request.MaxStarts = 2
	starts := c.salt.ask(c.t, c.request).Times
	if !slices.ContainsFunc(starts, func(at int64) bool { return at > c.request.Startup }) {
		return "left out, Salt never starts it"
	}
	for _, limit := range importLimits {
		if strings.Contains(c.leftOut, limit.reason) && limit.entry.MatchString(c.pillar) {
			return "left out with a reason"
		}
	}
	c.errorf("the entry is left out, but Salt starts it at %s", c.format(starts[len(starts)-1]))
	return "failed"
}

func (c *comparison) format(at int64) string {
	return time.Unix(at, 0).In(c.location).Format("2006-01-02 15:04:05 MST Mon")
}

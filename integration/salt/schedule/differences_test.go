//go:build system

package schedule

import (
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/internal/text/units"
)

// A note excuses only the starts that it describes, and the numbers in it must be right.
var (
	intervalNote      = regexp.MustCompile(`^Salt timed intervals from each minion's startup.* clock change$`)
	roundedNote       = regexp.MustCompile(`^ran every (\w+); the closest regular schedule runs every (\w+)$`)
	intervalSplayNote = regexp.MustCompile(
		`^Salt added the splay .* every (\w+) to (\w+); the job (?:runs|is due) every (\w+)`)
	shortSplayNote  = regexp.MustCompile(`^splay is shortened to (\w+),`)
	longSplayNote   = regexp.MustCompile(`^Salt skipped the times that passed while it waited for the splay`)
	madeUpNote      = regexp.MustCompile(`^with splay, Salt made up for an excluded start`)
	partialDayNote  = regexp.MustCompile(`^(?:after|until) falls between its starts on ([\d-]+),`)
	clockChangeNote = regexp.MustCompile(`^in the hour of a clock change`)
	stoppedNote     = regexp.MustCompile(`^in the hour of a clock change, .* and sometimes all later times`)
	startupNote     = regexp.MustCompile(`^it also ran when the minion started`)
	marchNote       = regexp.MustCompile(`^a bug in Salt 3007's croniter can skip March 1 or 2`)
	afterRangeNote  = regexp.MustCompile(`^it also ran after each skipped range`)
)

var (
	intervalKey = regexp.MustCompile(`test\.ping.*\b(seconds|minutes|hours|days):`)
	filterKey   = regexp.MustCompile(`(range|after|until):`)
)

var filterKeyNames = []string{"range", "skip_during_range", "after", "until"}

// importLimits lists the reasons for leaving out an entry that Salt runs, each with the entries that it may apply to.
var importLimits = []struct {
	reason string
	entry  *regexp.Regexp
}{
	{"Salt runs it nonstop", regexp.MustCompile(`hours: 0\.5`)},
	{"depends on Salt's version", regexp.MustCompile(`cron: '[^']*(15W|22-2|\* 1/2|5-5|(7|sun) 30|1 \* 5#2)`)},
	{"is not a time in a form", regexp.MustCompile(`when: '(17|Tues 5pm)'`)},
	{"has skip_explicit", regexp.MustCompile(`skip_explicit`)},
	{"with a skip_function", regexp.MustCompile(`skip_function`)},
	{"is not a daily time range", regexp.MustCompile(`start: '2060-`)},
	{"moves it to another day", regexp.MustCompile(`(?s)(23 \* \* SAT|23:59:30).*splay: {start`)},
	{"Salt stops running it once", regexp.MustCompile(`(?s)when:.*splay|splay.*when:`)},
	{"with splay, Salt only made up for them", regexp.MustCompile(`(?s)cron:.*splay|splay.*cron:`)},
}

// findNote returns the submatches of the first note that matches pattern, or nil.
func (c *comparison) findNote(pattern *regexp.Regexp) []string {
	for _, note := range c.notes {
		if match := pattern.FindStringSubmatch(note); match != nil {
			return match
		}
	}
	return nil
}

// excuse reports whether the entry has a note of this kind, and counts it as needed.
func (c *comparison) excuse(kind string, pattern *regexp.Regexp) bool {
	if c.findNote(pattern) == nil {
		return false
	}
	c.differences[kind] = true
	return true
}

func (c *comparison) seconds(text string) int64 {
	d, err := units.ParseDuration(text)
	if err != nil {
		c.errorf("a note has an invalid duration: %v", err)
	}
	return int64(d / time.Second)
}

// alignInterval chooses the minion's startup so that Salt's starts must coincide with the job's. If notes say that the
// job has another interval, it checks their numbers and gives Salt that interval.
func (c *comparison) alignInterval() {
	if c.findNote(intervalNote) == nil {
		c.errorf("the report doesn't say that intervals began at the minion's startup")
	}
	c.checkIntervalSplayNote()
	c.request.Remove = []string{"splay"}
	interval := c.measureInterval(c.request)
	if match := c.findNote(roundedNote); match != nil {
		c.differences["rounded interval"] = true
		rounded := c.seconds(match[2])
		if c.seconds(match[1]) != interval || 2*rounded > 3*interval || 2*interval > 3*rounded {
			c.errorf("Salt's interval is %d s, want that in the note, and a similar one for the job", interval)
		}
		interval = rounded
		c.request.Remove = []string{"splay", "seconds", "minutes", "hours", "days"}
		c.request.Set = map[string]any{"seconds": interval}
	}
	if c.request.Zone.Change != 0 { // intervalNote names the difference after it
		c.request.End = c.request.Zone.Change - hour
	} else {
		c.request.End = max(c.request.End, c.from+3*interval)
	}
	first := c.firstStartAsIfWithoutClockChange()
	c.request.Startup = first - ((first-c.from)/interval+1)*interval
}

func (c *comparison) firstStartAsIfWithoutClockChange() int64 {
	unlimited := *c
	unlimited.splay = 0
	unlimited.request.End = c.from + 365*day
	starts := unlimited.jobStarts()
	if len(starts) == 0 {
		return c.from - 1 // any startup will do
	}
	_, offset := time.Unix(starts[0], 0).In(c.location).Zone()
	return starts[0] + int64(offset-c.request.Zone.Before)
}

// measureInterval returns the time between two of Salt's starts, if nothing excludes one.
func (c *comparison) measureInterval(r request) int64 {
	r.Remove = slices.Concat(r.Remove, filterKeyNames)
	r.Set = map[string]any{"run_on_start": false}
	r.Zone = zoneOffsets{}
	r.End = r.Startup + 365*day
	r.MaxStarts = 2
	starts := c.salt.ask(c.t, r).Times
	if len(starts) < 2 {
		c.errorf("Salt doesn't repeat the entry, but it has a job")
		return day
	}
	return starts[1] - starts[0]
}

func (c *comparison) checkIntervalSplayNote() {
	r := c.request
	shortest := c.measureInterval(r)
	r.Latest = true
	longest := c.measureInterval(r)
	r.Remove = []string{"splay"}
	if longest == c.measureInterval(r) {
		return
	}
	c.differences["splay added to interval"] = true
	match := c.findNote(intervalSplayNote)
	if match == nil || abs(c.seconds(match[1])-shortest) > 1 || abs(c.seconds(match[2])-longest) > 1 {
		c.errorf("Salt ran the entry every %d to %d s, want a note with these numbers", shortest, longest)
	}
}

func (c *comparison) hasShortenedSplay() bool {
	match := c.findNote(shortSplayNote)
	return match != nil && c.seconds(match[1]) == c.splay && c.excuse("shortened splay", shortSplayNote)
}

func (c *comparison) explainsStartAtStartup() bool {
	if c.excuse("start at startup", startupNote) {
		return true
	}
	return intervalKey.MatchString(c.pillar) && strings.Contains(c.salt.venv, "3008")
}

// explainsSaltStart reports whether a note explains why the job lacks this start of Salt's.
func (c *comparison) explainsSaltStart(at int64) bool {
	if match := c.findNote(partialDayNote); match != nil &&
		(strings.HasPrefix(c.format(at), match[1]) || strings.HasPrefix(c.format(at-c.splay), match[1])) {
		return c.excuse("partial day", partialDayNote)
	}
	return (c.isNearClockChange(at) && c.excuse("clock change", clockChangeNote)) ||
		(c.followsExcludedTime(at, 1) && c.excuse("made-up start", madeUpNote)) ||
		(c.followsExcludedTime(at, 2) && c.excuse("start after range", afterRangeNote))
}

// explainsJobStart reports whether a note explains why Salt lacks this start of the job, which includes delay.
func (c *comparison) explainsJobStart(at, delay int64, saltStarts []int64) bool {
	if c.isNearClockChange(at) && c.excuse("clock change", clockChangeNote) {
		return true
	}
	if date := time.Unix(at-delay, 0).In(c.location); date.Month() == time.March && date.Day() <= 2 &&
		c.excuse("croniter bug", marchNote) {
		return true
	}
	i, _ := slices.BinarySearch(saltStarts, at)
	change := c.request.Zone.Change
	if change != 0 && at > change && i == len(saltStarts) && (i == 0 || saltStarts[i-1] < change+hour) {
		return c.excuse("clock change", stoppedNote)
	}
	// Salt drops the times that pass before its previous start. The job's time includes the splay's start.
	if i == 0 || saltStarts[i-1] < at-delay-c.splayStart()-1 {
		return false
	}
	return (c.followsExcludedTime(saltStarts[i-1], 1) && c.excuse("made-up start", madeUpNote)) ||
		c.excuse("splay longer than gap", longSplayNote)
}

var splayStartKey = regexp.MustCompile(`splay: {start: (\d+)`)

func (c *comparison) splayStart() int64 {
	if match := splayStartKey.FindStringSubmatch(c.pillar); match != nil {
		return c.seconds(match[1])
	}
	return 0
}

func (c *comparison) isNearClockChange(at int64) bool {
	return abs(at-c.request.Zone.Change) <= hour+c.splay+c.splayStart()
}

// followsExcludedTime reports whether Salt allows a start at the given time, but not some seconds before it.
func (c *comparison) followsExcludedTime(at, seconds int64) bool {
	return slices.Equal(c.excluded(at-seconds, at), []int64{at - seconds})
}

func abs(n int64) int64 { return max(n, -n) }

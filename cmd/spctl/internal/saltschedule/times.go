package saltschedule

import (
	"errors"
	"fmt"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/internal/cronexpr"
	"github.com/syscollective/saltpeter/internal/units"
)

// jobSchedule is the schedule of a converted job.
type jobSchedule struct {
	expr, dayMatch, every string
	// interval is the time between two starts, for an entry that Salt repeated from the minion's startup onward. It is
	// 0 for an entry with fixed times.
	interval time.Duration
}

// schedulesFor converts the times of a Salt entry to job schedules. A list of times may need several schedules.
func (c *converter) schedulesFor(e *scheduleEntry) ([]jobSchedule, error) {
	if e.fields["cron"] != nil || e.fields["when"] != nil || e.fields["once"] != nil {
		for _, key := range []string{"range", "skip_during_range"} {
			if e.fields[key] != nil {
				c.addNote(e, false, "%s has no effect on fixed times", key)
			}
		}
	}
	switch {
	case e.fields["cron"] != nil:
		t, err := scheduleFromCron(fmt.Sprint(e.fields["cron"]))
		return []jobSchedule{t}, err
	case e.fields["when"] != nil:
		return schedulesFromWhenKey(e.fields["when"])
	case e.fields["once"] != nil:
		t, err := scheduleFromOnceKey(fmt.Sprint(e.fields["once"]))
		return []jobSchedule{t}, err
	}
	interval := time.Duration(0)
	for unit, length := range map[string]time.Duration{
		"seconds": time.Second, "minutes": time.Minute, "hours": time.Hour, "days": 24 * time.Hour,
	} {
		if v, present := e.fields[unit]; present {
			n, ok := toNumber(v)
			if !ok || n < 0 || n > 1e6 {
				return nil, fmt.Errorf("%s: %v is not a number", unit, v)
			}
			interval += time.Duration(n * float64(length))
		}
	}
	if interval < time.Second {
		return nil, errors.New("has no time at which it runs")
	}
	t, err := c.scheduleFromInterval(e, interval)
	return []jobSchedule{t}, err
}

// validateSchedules returns an error if any of the schedules is invalid for a job, for example because its year is out
// of range.
func validateSchedules(timings []jobSchedule) error {
	for _, t := range timings {
		if _, _, err := cronexpr.Parse(t.expr, cronexpr.Options{Or: t.dayMatch == "or", Every: t.every}); err != nil {
			return err
		}
	}
	return nil
}

// scheduleFromInterval converts an interval to a schedule. If no schedule has exactly that interval, it uses the
// nearest one and adds a note.
func (c *converter) scheduleFromInterval(e *scheduleEntry, interval time.Duration) (jobSchedule, error) {
	hours, allDay, err := c.allowedHours(e)
	if err != nil {
		return jobSchedule{}, err
	}
	if days := int(interval / (24 * time.Hour)); days > 0 && interval%(24*time.Hour) == 0 {
		t := jobSchedule{expr: fmt.Sprintf("0 %d * * *", hours[0]), interval: interval}
		if days > 1 {
			t.every = fmt.Sprintf("%d days from %s", days, c.Today.Format(time.DateOnly))
		}
		return t, nil
	}
	nearest := nearestRegularInterval(interval)
	if nearest != interval {
		c.addNote(e, false, "ran every %s; the closest regular schedule runs every %s",
			units.FormatDuration(interval), units.FormatDuration(nearest))
	}
	hour := "*"
	if !allDay {
		hour = formatRanges(hours)
	}
	t := jobSchedule{interval: nearest}
	switch {
	case nearest < time.Minute:
		t.expr = fmt.Sprintf("%s * %s * * *", formatCronStep(int(nearest/time.Second)), hour)
	case nearest < time.Hour:
		t.expr = fmt.Sprintf("%s %s * * *", formatCronStep(int(nearest/time.Minute)), hour)
	default:
		n := int(nearest / time.Hour)
		hours = slices.DeleteFunc(hours, func(h int) bool { return h%n != 0 })
		if len(hours) == 0 {
			return t, errors.New("its range has no hour at which it would run")
		}
		if allDay {
			t.expr = "0 " + formatCronStep(n) + " * * *"
		} else {
			t.expr = "0 " + formatRanges(hours) + " * * *"
		}
	}
	return t, nil
}

// nearestRegularInterval rounds an interval to the nearest one that a cron expression can represent: one that evenly
// divides a minute, an hour or a day.
func nearestRegularInterval(interval time.Duration) (best time.Duration) {
	bestDistance := math.Inf(1)
	for _, unit := range []struct {
		length   time.Duration
		perCycle int
	}{{time.Second, 60}, {time.Minute, 60}, {time.Hour, 24}} {
		for n := 1; n < unit.perCycle; n++ {
			d := time.Duration(n) * unit.length
			distance := math.Abs(math.Log(float64(d) / float64(interval)))
			if unit.perCycle%n == 0 && distance < bestDistance {
				best, bestDistance = d, distance
			}
		}
	}
	return best
}

func formatCronStep(n int) string {
	if n == 1 {
		return "*"
	}
	return "*/" + strconv.Itoa(n)
}

// formatRanges formats a sorted list of numbers as a cron field, using ranges for consecutive values.
func formatRanges(list []int) string {
	var parts []string
	for i := 0; i < len(list); {
		j := i
		for j+1 < len(list) && list[j+1] == list[j]+1 {
			j++
		}
		part := strconv.Itoa(list[i])
		if j > i {
			part += "-" + strconv.Itoa(list[j])
		}
		parts = append(parts, part)
		i = j + 1
	}
	return strings.Join(parts, ",")
}

// allowedHours returns the whole hours of the day in which an entry may run, according to its "range" and
// "skip_during_range" keys.
func (c *converter) allowedHours(e *scheduleEntry) (hours []int, allDay bool, err error) {
	allowed := [24]bool{}
	for h := range allowed {
		allowed[h] = true
	}
	for _, key := range []string{"range", "skip_during_range"} {
		span, ok := e.fields[key].(map[string]any)
		if !ok {
			continue
		}
		from, fromOK := parseTimeOfDay(fmt.Sprint(span["start"]))
		to, toOK := parseTimeOfDay(fmt.Sprint(span["end"]))
		if !fromOK || !toOK || from >= to {
			return nil, false, fmt.Errorf("%s from %v to %v is not a daily time range: see spctl maintenance on --from",
				key, span["start"], span["end"])
		}
		outside := key == "skip_during_range"
		if invert, _ := span["invert"].(bool); invert {
			outside = !outside
		}
		if from%time.Hour != 0 || to%time.Hour != 0 {
			c.addNote(e, false, "%s is carried over for whole hours", key)
		}
		for h := range allowed {
			begin := time.Duration(h) * time.Hour
			end := time.Duration(h+1) * time.Hour
			if outside {
				allowed[h] = allowed[h] && (end <= from || begin >= to)
			} else {
				allowed[h] = allowed[h] && begin >= from && end <= to
			}
		}
	}
	for h, ok := range allowed {
		if ok {
			hours = append(hours, h)
		}
	}
	if len(hours) == 0 {
		return nil, false, errors.New("its range has no whole hour")
	}
	return hours, len(hours) == 24, nil
}

// scheduleFromCron converts the value of Salt's "cron" key to a schedule. Salt uses the syntax of Python's croniter, in
// which the optional seconds field comes last.
func scheduleFromCron(text string) (t jobSchedule, err error) {
	fields := strings.Fields(text)
	if len(fields) == 6 {
		fields = append(fields[5:], fields[:5]...)
	}
	t.expr = strings.Join(fields, " ")
	_, _, err = cronexpr.Parse(t.expr, cronexpr.Options{})
	if err != nil {
		t.dayMatch = "or"
		_, _, err = cronexpr.Parse(t.expr, cronexpr.Options{Or: true})
	}
	return t, err
}

// schedulesFromWhenKey converts the value of Salt's "when" key, which is one time or a list of times. Times that differ
// only in the hour share a schedule.
func schedulesFromWhenKey(v any) (timings []jobSchedule, err error) {
	texts, ok := v.([]any)
	if !ok {
		texts = []any{v}
	}
	hours := make(map[[2]int][]int) // keyed by minute and weekday
	var order [][2]int
	for _, value := range texts {
		day, at, err := parseWeekdayTime(fmt.Sprint(value))
		if err != nil {
			return nil, err
		}
		key := [2]int{int(at % time.Hour / time.Minute), day}
		if hours[key] == nil {
			order = append(order, key)
		}
		hours[key] = append(hours[key], int(at/time.Hour))
	}
	for _, key := range order {
		slices.Sort(hours[key])
		dow := "*"
		if key[1] >= 0 {
			dow = strings.ToLower(time.Weekday(key[1]).String()[:3])
		}
		timings = append(timings, jobSchedule{
			expr: fmt.Sprintf("%d %s * * %s", key[0], formatRanges(slices.Compact(hours[key])), dow),
		})
	}
	return timings, nil
}

// parseWeekdayTime parses a time with an optional weekday, such as `5:00pm` or `Monday 17:00`. The returned day is -1
// if text has no weekday.
func parseWeekdayTime(text string) (day int, at time.Duration, err error) {
	words := strings.Fields(text)
	day = -1
	if len(words) > 1 {
		dayPrefix := strings.ToLower(strings.TrimSuffix(words[0], ","))
		for d := time.Sunday; d <= time.Saturday; d++ {
			if len(dayPrefix) >= 3 && strings.HasPrefix(strings.ToLower(d.String()), dayPrefix) {
				day = int(d)
				words = words[1:]
				break
			}
		}
	}
	at, ok := parseTimeOfDay(strings.Join(words, ""))
	if !ok {
		return 0, 0, fmt.Errorf("when: %q is neither a time of day nor one with its weekday", text)
	}
	return day, at, nil
}

var timeOfDayPattern = regexp.MustCompile(`(?i)^(\d{1,2})(?::(\d{2}))?(?::00)?(am|pm)?$`)

// parseTimeOfDay parses a time such as 17:00 or 5pm and returns its offset from midnight. It rejects a bare number,
// because that may be an unquoted time such as 17:00 that YAML 1.1 read as a base-60 integer.
func parseTimeOfDay(text string) (time.Duration, bool) {
	match := timeOfDayPattern.FindStringSubmatch(strings.ReplaceAll(text, " ", ""))
	if match == nil || (match[2] == "" && match[3] == "") {
		return 0, false
	}
	hour, _ := strconv.Atoi(match[1])
	minute, _ := strconv.Atoi("0" + match[2])
	if match[3] != "" {
		if hour < 1 || hour > 12 {
			return 0, false
		}
		hour %= 12
		if strings.EqualFold(match[3], "pm") {
			hour += 12
		}
	}
	return time.Duration(hour)*time.Hour + time.Duration(minute)*time.Minute, hour < 24 && minute < 60
}

// scheduleFromOnceKey converts the value of Salt's "once" key, a date with a time, to a schedule that is due only then.
func scheduleFromOnceKey(text string) (t jobSchedule, err error) {
	for _, layout := range []string{
		"2006-01-02T15:04:05", "2006-01-02 15:04:05", "2006-01-02T15:04", "2006-01-02 15:04:05 +0000 UTC",
	} {
		if at, err := time.Parse(layout, text); err == nil {
			t.expr = fmt.Sprintf("%d %d %d %d %d * %d",
				at.Second(), at.Minute(), at.Hour(), at.Day(), at.Month(), at.Year())
			return t, nil
		}
	}
	return t, fmt.Errorf("once: %q is not a time such as 2026-12-24T15:04:05", text)
}

func toNumber(v any) (float64, bool) {
	switch v := v.(type) {
	case int:
		return float64(v), true
	case float64:
		return v, true
	case string:
		n, err := strconv.ParseFloat(v, 64)
		return n, err == nil
	}
	return 0, false
}

const (
	// minIntervalForSplay is the shortest interval for which a job's starts are spread out (splayed) by default. Under
	// Salt, each minion counted the interval from its own startup, so the minions did not all run the job at the same
	// time.
	minIntervalForSplay = 5 * time.Minute
	// maxDefaultSplay is the upper limit of the splay that a job gets by default.
	maxDefaultSplay = 10 * time.Minute
)

// splay returns the period over which the job's starts are spread, from the Salt entry's "splay" key. Without that key
// it returns 0, except that a minion's job with a long interval gets a default.
func (e *scheduleEntry) splay(t jobSchedule) time.Duration {
	v := e.fields["splay"]
	if span, ok := v.(map[string]any); ok {
		v = span["end"]
	}
	if n, ok := toNumber(v); ok && n >= 1 {
		return time.Duration(n) * time.Second
	}
	if t.interval >= minIntervalForSplay && !e.src.Master {
		return min(t.interval/4, maxDefaultSplay).Truncate(time.Minute)
	}
	return 0
}

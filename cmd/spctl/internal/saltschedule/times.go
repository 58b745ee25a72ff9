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

// timing is when a job is due.
type timing struct {
	expr, match, every string
	pause              time.Duration // between two starts, where Salt counted it from the minion's own; else 0
}

// times gives the schedules of an entry: several where it has a list of times.
func (c *converter) times(e *entry) ([]timing, error) {
	if e.fields["cron"] != nil || e.fields["when"] != nil || e.fields["once"] != nil {
		for _, key := range []string{"range", "skip_during_range"} {
			if e.fields[key] != nil {
				c.note(e, false, "%s has no effect on fixed times", key)
			}
		}
	}
	switch {
	case e.fields["cron"] != nil:
		t, err := cronTime(fmt.Sprint(e.fields["cron"]))
		return []timing{t}, err
	case e.fields["when"] != nil:
		return whenTimes(e.fields["when"])
	case e.fields["once"] != nil:
		t, err := onceTime(fmt.Sprint(e.fields["once"]))
		return []timing{t}, err
	}
	pause := time.Duration(0)
	for unit, length := range map[string]time.Duration{"seconds": time.Second, "minutes": time.Minute, "hours": time.Hour, "days": 24 * time.Hour} {
		if v, there := e.fields[unit]; there {
			n, ok := number(v)
			if !ok || n < 0 || n > 1e6 {
				return nil, fmt.Errorf("%s: %v is not a number", unit, v)
			}
			pause += time.Duration(n * float64(length))
		}
	}
	if pause < time.Second {
		return nil, errors.New("has no time at which it runs")
	}
	t, err := c.interval(e, pause)
	return []timing{t}, err
}

// checkTimes returns an error if a job can't have one of the schedules, for example because its year is out of range.
func checkTimes(times []timing) error {
	for _, t := range times {
		if _, _, err := cronexpr.Parse(t.expr, cronexpr.Options{Or: t.match == "or", Every: t.every}); err != nil {
			return err
		}
	}
	return nil
}

// interval writes a pause as the schedule with that pause, or the one that is nearest to it.
func (c *converter) interval(e *entry, pause time.Duration) (timing, error) {
	hours, all, err := c.hours(e)
	if err != nil {
		return timing{}, err
	}
	if days := int(pause / (24 * time.Hour)); days > 0 && pause%(24*time.Hour) == 0 {
		t := timing{expr: fmt.Sprintf("0 %d * * *", hours[0]), pause: pause}
		if days > 1 {
			t.every = fmt.Sprintf("%d days from %s", days, c.Today.Format(time.DateOnly))
		}
		return t, nil
	}
	near := nearest(pause)
	if near != pause {
		c.note(e, false, "ran every %s; the closest regular schedule runs every %s", units.ShowDuration(pause), units.ShowDuration(near))
	}
	hour := "*"
	if !all {
		hour = numbers(hours)
	}
	t := timing{pause: near}
	switch {
	case near < time.Minute:
		t.expr = fmt.Sprintf("%s * %s * * *", step(int(near/time.Second)), hour)
	case near < time.Hour:
		t.expr = fmt.Sprintf("%s %s * * *", step(int(near/time.Minute)), hour)
	default:
		n := int(near / time.Hour)
		hours = slices.DeleteFunc(hours, func(h int) bool { return h%n != 0 })
		if len(hours) == 0 {
			return t, errors.New("its range has no hour at which it would run")
		}
		if t.expr = "0 " + step(n) + " * * *"; !all {
			t.expr = "0 " + numbers(hours) + " * * *"
		}
	}
	return t, nil
}

// nearest gives the pause next to another that a schedule can keep up: one that goes into a minute, an hour or a day.
func nearest(pause time.Duration) (best time.Duration) {
	far := math.Inf(1)
	for _, unit := range []struct {
		length time.Duration
		size   int
	}{{time.Second, 60}, {time.Minute, 60}, {time.Hour, 24}} {
		for n := 1; n < unit.size; n++ {
			d := time.Duration(n) * unit.length
			if away := math.Abs(math.Log(float64(d) / float64(pause))); unit.size%n == 0 && away < far {
				best, far = d, away
			}
		}
	}
	return best
}

func step(n int) string {
	if n == 1 {
		return "*"
	}
	return "*/" + strconv.Itoa(n)
}

// numbers writes hours as a list with spans.
func numbers(list []int) string {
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

// hours gives the hours of the day in which range and skip_during_range let a job run.
func (c *converter) hours(e *entry) (list []int, all bool, err error) {
	allowed := [24]bool{}
	for h := range allowed {
		allowed[h] = true
	}
	for _, key := range []string{"range", "skip_during_range"} {
		span, ok := e.fields[key].(map[string]any)
		if !ok {
			continue
		}
		from, okFrom := clockOf(fmt.Sprint(span["start"]))
		to, okTo := clockOf(fmt.Sprint(span["end"]))
		if !okFrom || !okTo || from >= to {
			return nil, false, fmt.Errorf("%s from %v to %v is not a daily time range: see spctl maintenance on --from", key, span["start"], span["end"])
		}
		outside := key == "skip_during_range"
		if invert, _ := span["invert"].(bool); invert {
			outside = !outside
		}
		if from%time.Hour != 0 || to%time.Hour != 0 {
			c.note(e, false, "%s is carried over for whole hours", key)
		}
		for h := range allowed {
			begin, end := time.Duration(h)*time.Hour, time.Duration(h+1)*time.Hour
			if outside {
				allowed[h] = allowed[h] && (end <= from || begin >= to)
			} else {
				allowed[h] = allowed[h] && begin >= from && end <= to
			}
		}
	}
	for h, ok := range allowed {
		if ok {
			list = append(list, h)
		}
	}
	if len(list) == 0 {
		return nil, false, errors.New("its range has no whole hour")
	}
	return list, len(list) == 24, nil
}

// cronTime takes over an expression of croniter, which has the seconds last.
func cronTime(text string) (t timing, err error) {
	fields := strings.Fields(text)
	if len(fields) == 6 {
		fields = append(fields[5:], fields[:5]...)
	}
	t.expr = strings.Join(fields, " ")
	_, _, err = cronexpr.Parse(t.expr, cronexpr.Options{})
	if err != nil {
		t.match = "or"
		_, _, err = cronexpr.Parse(t.expr, cronexpr.Options{Or: true})
	}
	return t, err
}

// whenTimes reads one time or a list of them. Times that differ in their hour alone share a schedule.
func whenTimes(v any) (list []timing, err error) {
	texts, ok := v.([]any)
	if !ok {
		texts = []any{v}
	}
	hours := make(map[[2]int][]int) // by minute and weekday
	var order [][2]int
	for _, one := range texts {
		day, at, err := parseWhen(fmt.Sprint(one))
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
		list = append(list, timing{expr: fmt.Sprintf("%d %s * * %s", key[0], numbers(slices.Compact(hours[key])), dow)})
	}
	return list, nil
}

// parseWhen reads `5:00pm` and `Monday 17:00`; the day is -1 where it is each.
func parseWhen(text string) (day int, at time.Duration, err error) {
	words := strings.Fields(text)
	day = -1
	if len(words) > 1 {
		for d := time.Sunday; d <= time.Saturday; d++ {
			if w := strings.ToLower(strings.TrimSuffix(words[0], ",")); len(w) >= 3 && strings.HasPrefix(strings.ToLower(d.String()), w) {
				day = int(d)
				words = words[1:]
				break
			}
		}
	}
	at, ok := clockOf(strings.Join(words, ""))
	if !ok {
		return 0, 0, fmt.Errorf("when: %q is neither a time of day nor one with its weekday", text)
	}
	return day, at, nil
}

var clockForm = regexp.MustCompile(`(?i)^(\d{1,2})(?::(\d{2}))?(?::00)?(am|pm)?$`)

// clockOf reads a time of day. YAML 1.1 has made seconds or minutes of some, such as 17:00.
func clockOf(text string) (time.Duration, bool) {
	m := clockForm.FindStringSubmatch(strings.ReplaceAll(text, " ", ""))
	if m == nil || m[2] == "" && m[3] == "" {
		return 0, false
	}
	h, _ := strconv.Atoi(m[1])
	minute, _ := strconv.Atoi("0" + m[2])
	if m[3] != "" {
		if h < 1 || h > 12 {
			return 0, false
		}
		h %= 12
		if strings.EqualFold(m[3], "pm") {
			h += 12
		}
	}
	return time.Duration(h)*time.Hour + time.Duration(minute)*time.Minute, h < 24 && minute < 60
}

// onceTime reads a date with its time.
func onceTime(text string) (t timing, err error) {
	for _, layout := range []string{"2006-01-02T15:04:05", "2006-01-02 15:04:05", "2006-01-02T15:04", "2006-01-02 15:04:05 +0000 UTC"} {
		if at, err := time.Parse(layout, text); err == nil {
			t.expr = fmt.Sprintf("%d %d %d %d %d * %d", at.Second(), at.Minute(), at.Hour(), at.Day(), at.Month(), at.Year())
			return t, nil
		}
	}
	return t, fmt.Errorf("once: %q is not a time such as 2026-12-24T15:04:05", text)
}

func number(v any) (float64, bool) {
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
	// spreadFrom is the pause from which minions, which counted it from their own starts, are kept apart; spreadMost is the most of that.
	spreadFrom = 5 * time.Minute
	spreadMost = 10 * time.Minute
)

// splay gives over which time the starts are spread.
func (e *entry) splay(t timing) time.Duration {
	v := e.fields["splay"]
	if span, ok := v.(map[string]any); ok {
		v = span["end"]
	}
	if n, ok := number(v); ok && n >= 1 {
		return time.Duration(n) * time.Second
	}
	if t.pause >= spreadFrom && !e.src.Master {
		return min(t.pause/4, spreadMost).Truncate(time.Minute)
	}
	return 0
}

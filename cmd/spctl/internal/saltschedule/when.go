package saltschedule

import (
	"fmt"
	"slices"
	"strings"
)

// parseWhen converts the value of Salt's "when" key, which is one time or a list of times. Weekdays with the same times
// share a timing.
func parseWhen(v any) (timings []scheduleTiming, err error) {
	var weekdayTimes [7][]int
	for _, item := range asList(v) {
		text, err := requireTimeString("when", item)
		if err != nil {
			return nil, err
		}
		weekdays, clock := cutWeekday(text)
		if at, ok := parseTimeOfDay(clock); ok {
			for _, weekday := range weekdays {
				weekdayTimes[weekday] = sortedUnique(append(weekdayTimes[weekday], at))
			}
			continue
		}
		date, ok := parseDateTime(text)
		if !ok {
			return nil, fmt.Errorf("when: %q is not a time in a form that the import reads, such as Monday 15:00; "+
				"if it is a name from whens, write that time instead", text)
		}
		if !slices.ContainsFunc(timings, func(t scheduleTiming) bool {
			return addSeconds(t.date, t.times[0]).Equal(date)
		}) {
			timings = append(timings, singleStartTiming(date))
		}
	}
	timings = slices.DeleteFunc(timings, func(t scheduleTiming) bool {
		return slices.Contains(weekdayTimes[t.date.Weekday()], t.times[0])
	})
	return append(weeklyTimings(weekdayTimes), timings...), nil
}

// resolveNamedTimes replaces each named time in the entries' "when" keys with the time that it stands for. Salt defines
// these names in "whens", which is either a pillar key or a grain in the minion's configuration.
func (r *sourceReader) resolveNamedTimes(document, schedule map[string]any) {
	if r.master {
		return
	}
	if r.src.Rendered && !r.listed {
		document, _ = asMap(document["grains"])
	}
	whens, ok := asMap(document["whens"])
	if !ok {
		whens = r.hidden.Whens
	}
	for _, name := range sortedKeys(schedule) {
		entry, ok := schedule[name].(*orderedMap)
		if !ok || !entry.has("when") {
			continue
		}
		times := slices.Clone(asList(entry.values["when"]))
		for i, item := range times {
			if text, ok := item.(string); ok && whens[text] != nil {
				times[i] = whens[text]
				entry.set("when", times)
				r.addUniqueNote("%s: whens defines %q as %s: the job won't follow other or later definitions",
					name, text, formatValue(times[i]))
			}
		}
	}
}

// hasUnparsableWhenKey reports whether the entry's "when" key contains a time that can't be parsed.
//
// A string without digits, such as "lunch", is accepted as a name from Salt's "whens" setting. Even an undefined name
// is harmless to other entries.
func (e *scheduleEntry) hasUnparsableWhenKey() bool {
	return slices.ContainsFunc(asList(e.fields["when"]), func(item any) bool {
		text, isText := item.(string)
		_, err := parseWhen(item)
		return err != nil && (!isText || strings.ContainsAny(text, "0123456789"))
	})
}

// cutWeekday splits text such as "Monday 17:00". Without a weekday, it returns all seven and the whole text.
func cutWeekday(text string) (weekdays []int, rest string) {
	first, rest, _ := strings.Cut(strings.TrimSpace(text), " ")
	first = strings.ToLower(strings.TrimSuffix(first, ","))
	for weekday, name := range strings.Fields("sunday monday tuesday wednesday thursday friday saturday") {
		if first == name || first == name[:3] {
			return []int{weekday}, rest
		}
	}
	return dowField.expand("*"), text
}

func weeklyTimings(weekdayTimes [7][]int) (timings []scheduleTiming) {
	for first, times := range weekdayTimes {
		var weekdays []int
		var names []string
		for weekday, other := range weekdayTimes {
			if slices.Equal(other, times) {
				weekdays = append(weekdays, weekday)
				names = append(names, dowField.names[weekday])
			}
		}
		if len(times) == 0 || weekdays[0] != first {
			continue
		}
		t := dailyTiming(times)
		if len(names) < len(weekdayTimes) {
			t.dow = strings.Join(names, ",")
		}
		timings = append(timings, t)
	}
	return timings
}

// parseOnceKey parses the entry's "once" key, the date and time of its only run. The entry's "once_fmt" key gives the
// format.
func (e *scheduleEntry) parseOnceKey() ([]scheduleTiming, error) {
	format := "%Y-%m-%dT%H:%M:%S"
	if e.has("once_fmt") {
		format, _ = e.fields["once_fmt"].(string)
	}
	text, _ := e.fields["once"].(string)
	at, ok := parseWithFormat(text, format)
	if !ok {
		return nil, fmt.Errorf("once: %s can't be read with the format %q", formatValue(e.fields["once"]), format)
	}
	return []scheduleTiming{singleStartTiming(at)}, nil
}

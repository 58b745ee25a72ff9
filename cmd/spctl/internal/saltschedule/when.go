package saltschedule

import (
	"fmt"
	"slices"
	"strings"
)

// parseWhen converts the value of Salt's "when" key, which is one time or a list of times. Weekdays with the same times
// share a timing.
func parseWhen(v any) (timings []timing, err error) {
	var weekdayTimes [7][]int
	for _, item := range asList(v) {
		text, err := timeText("when", item)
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
			return nil, fmt.Errorf("when: %q is neither a time of day nor one with its weekday or date; "+
				"if it is a name from whens, write that time instead", text)
		}
		if !slices.ContainsFunc(timings, func(t timing) bool { return addSeconds(t.date, t.times[0]).Equal(date) }) {
			timings = append(timings, datedTiming(date))
		}
	}
	timings = slices.DeleteFunc(timings, func(t timing) bool {
		return slices.Contains(weekdayTimes[t.date.Weekday()], t.times[0])
	})
	return append(weeklyTimings(weekdayTimes), timings...), nil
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

func weeklyTimings(weekdayTimes [7][]int) (timings []timing) {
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

// parseOnce converts the entry's "once" key, a date with a time in the format once_fmt.
func (e *scheduleEntry) parseOnce() ([]timing, error) {
	format := "%Y-%m-%dT%H:%M:%S"
	if e.has("once_fmt") {
		format, _ = e.fields["once_fmt"].(string)
	}
	text, _ := e.fields["once"].(string)
	at, ok := parseWithFormat(text, format)
	if !ok {
		return nil, fmt.Errorf("once: %s can't be read with the format %q", formatValue(e.fields["once"]), format)
	}
	return []timing{datedTiming(at)}, nil
}

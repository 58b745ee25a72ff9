package saltschedule

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// parseWhen converts the value of Salt's "when" key, which is one time or a list of times. A time can be daily
// ("17:00"), weekly ("Monday 17:00") or on a single date ("2026-12-24 17:00").
func parseWhen(v any) (timings []daysAndStartTimes, err error) {
	var weekdayTimes [7][]int // the sorted times of day for each weekday, starting with Sunday
	var dates []time.Time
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
		if !slices.ContainsFunc(dates, date.Equal) {
			dates = append(dates, date)
		}
	}

	timings = weeklyTimings(weekdayTimes)
	for _, date := range dates {
		isCoveredByWeeklyTime := slices.Contains(weekdayTimes[date.Weekday()], secondOfDay(date))
		if !isCoveredByWeeklyTime {
			timings = append(timings, singleStartTiming(date))
		}
	}
	return timings, nil
}

// cutWeekday splits text such as "Monday 17:00" into its weekday (0 is Sunday) and the rest. If text names no weekday,
// it returns all seven weekdays and the whole text.
func cutWeekday(text string) (weekdays []int, rest string) {
	first, rest, _ := strings.Cut(strings.TrimSpace(text), " ")
	first = strings.ToLower(strings.TrimSuffix(first, ","))
	for weekday, name := range strings.Fields("sunday monday tuesday wednesday thursday friday saturday") {
		if first == name || first == name[:3] {
			return []int{weekday}, rest
		}
	}
	return dowField.expand("*"), text // every day of the week
}

// weeklyTimings groups the days of the week that have the same start times. It returns one daysAndStartTimes for each
// group.
func weeklyTimings(weekdayTimes [7][]int) (timings []daysAndStartTimes) {
	for weekday, times := range weekdayTimes {
		hasSameTimes := func(other []int) bool { return slices.Equal(other, times) }
		isCoveredByEarlierDay := slices.ContainsFunc(weekdayTimes[:weekday], hasSameTimes)
		if len(times) == 0 || isCoveredByEarlierDay {
			continue
		}

		var dayNames []string
		for i, other := range weekdayTimes {
			if hasSameTimes(other) {
				dayNames = append(dayNames, dowField.names[i])
			}
		}
		t := dailyTiming(times)
		if len(dayNames) < len(weekdayTimes) {
			t.dow = strings.Join(dayNames, ",")
		}
		timings = append(timings, t)
	}
	return timings
}

// hasUnparsableWhenKey reports whether the entry's "when" key contains a time that can't be parsed.
func (e *scheduleEntry) hasUnparsableWhenKey() bool {
	return slices.ContainsFunc(asList(e.fields["when"]), func(item any) bool {
		// Text without digits, such as "lunch", is a named time. Even an undefined name is harmless to other entries.
		text, isText := item.(string)
		if isText && !strings.ContainsAny(text, "0123456789") {
			return false
		}
		_, err := parseWhen(item)
		return err != nil
	})
}

// resolveNamedTimes replaces each named time in the schedule, such as "when: tea time", with the time that the name
// stands for. document is the mapping that contains the schedule.
func (r *sourceReader) resolveNamedTimes(document, schedule map[string]any) {
	if r.master {
		return // named times are resolved only in a minion's schedule
	}

	// The names are defined under "whens". That key is at the top of a pillar, or under "grains" in a minion's
	// configuration. The output of schedule.list lacks it, but the minion may have reported the names separately.
	parent := document
	if r.isConfigFile() && !r.fromScheduleList {
		parent, _ = asMap(document["grains"])
	}
	whens, ok := asMap(parent["whens"])
	if !ok {
		whens = r.minionDetails.NamedTimes
	}
	for _, name := range sortedKeys(schedule) {
		entry, ok := schedule[name].(*orderedMap)
		if !ok || !entry.has("when") {
			continue
		}

		// Work on a copy, so that an entry without named times stays as it is.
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

// parseOnceKey parses the entry's "once" key, the date and time of its only run. The entry's "once_fmt" key gives the
// format.
func (e *scheduleEntry) parseOnceKey() ([]daysAndStartTimes, error) {
	format := "%Y-%m-%dT%H:%M:%S"
	if e.has("once_fmt") {
		format, _ = e.fields["once_fmt"].(string)
	}
	text, _ := e.fields["once"].(string)
	at, ok := parseWithFormat(text, format)
	if !ok {
		return nil, fmt.Errorf("once: %s can't be read with the format %q", formatValue(e.fields["once"]), format)
	}
	return []daysAndStartTimes{singleStartTiming(at)}, nil
}

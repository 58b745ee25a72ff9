package saltschedule

import (
	"cmp"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/internal/model/cronexpr"
)

// Durations are in seconds, as are the constants minute, hour and day. A time of day is in seconds since midnight.

// lastScheduleDay is the last day that a job's schedule can express. Dates in this format can be compared as strings.
const lastScheduleDay = "2099-12-31"

// jobSchedule holds the settings that say when a converted job starts.
type jobSchedule struct {
	expr     string // the cron expression
	dayMatch string // "or" if a day has to match only one of the expression's two day fields
	every    string // limits the starts to certain days, such as "3 days from 2026-12-24"
	except   string // a range of dates without starts, such as "2027-01-01..2099-12-31"
}

// toJobSchedules converts the plan to job schedules that together cover all its start times. It omits schedules that
// have no start left in the future, and returns an error if none remains.
func (p *startPlan) toJobSchedules() (schedules []jobSchedule, err error) {
	// p.now is a wall-clock time that is stored as UTC. Convert it back to the real time.
	now := time.Date(p.now.Year(), p.now.Month(), p.now.Day(), 0, 0, secondOfDay(p.now), 0, p.location)

	for _, t := range p.timings {
		firstDay := cmp.Or(t.date, p.firstDay) // t.date is zero for a timing that repeats
		if firstDay.Format(time.DateOnly) > lastScheduleDay {
			return nil, errors.New("starts after " + lastScheduleDay + ", which is the last day that a job can have")
		}
		for _, block := range splitIntoCronBlocks(t.times) {
			s := p.buildJobSchedule(t, block)
			opts := cronexpr.Options{
				Location: p.location, DayMatchOr: s.dayMatch == "or", Every: s.every, Except: s.except,
			}
			_, compiled, err := cronexpr.Parse(s.expr, opts)
			if err != nil {
				return nil, err
			}
			if compiled.IsNeverDueAfter(now) {
				continue
			}
			schedules = append(schedules, s)
		}
	}

	if len(schedules) == 0 {
		return nil, errors.New("has no start left in the future")
	}
	return schedules, nil
}

// buildJobSchedule builds a job's schedule by combining the days in t with the times of day in the given cronTimeBlock.
func (p *startPlan) buildJobSchedule(t daysAndStartTimes, block cronTimeBlock) (s jobSchedule) {
	seconds := p.formatTimeField(secondField, block.seconds)
	minutes := p.formatTimeField(minuteField, block.minutes)
	hours := p.formatTimeField(hourField, block.hours)

	// A single date needs all seven fields, from the second to the year.
	if !t.date.IsZero() {
		year, month, dayOfMonth := t.date.Date()
		s.expr = fmt.Sprintf("%s %s %s %d %d * %d", seconds, minutes, hours, dayOfMonth, month, year)
		return s
	}

	s.expr = strings.Join([]string{minutes, hours, t.dom, t.month, t.dow}, " ")
	if seconds != "0" {
		s.expr = seconds + " " + s.expr
	}
	if t.dom != "*" && t.dow != "*" {
		s.dayMatch = "or"
	}

	// "every" expresses both an interval of several days and a first day.
	if p.interval > day {
		firstDay := cmp.Or(p.firstDay, p.now)
		s.every = fmt.Sprintf("%d days from %s", p.interval/day, firstDay.Format(time.DateOnly))
	} else if !p.firstDay.IsZero() {
		s.every = "1 day from " + p.firstDay.Format(time.DateOnly)
	}

	// "except" expresses a last day, by excluding all later days.
	if !p.lastDay.IsZero() {
		firstExcluded := addSeconds(p.lastDay, day).Format(time.DateOnly)
		if firstExcluded <= lastScheduleDay {
			s.except = firstExcluded + ".." + lastScheduleDay
		}
	}
	return s
}

// formatTimeField formats the second, minute or hour field of a job's cron expression.
func (p *startPlan) formatTimeField(field cronField, values []int) string {
	if p.useWildcards {
		return field.formatWithWildcards(values)
	}
	return field.formatValues(values)
}

// cronTimeBlock is a set of times of day that fits in one cron expression. It contains every combination of its hours,
// minutes and seconds.
type cronTimeBlock struct{ hours, minutes, seconds []int }

// splitIntoCronBlocks groups sorted times of day into a few blocks, each of which fits in one cron expression. For
// example, 08:00, 09:00 and 17:30 need two blocks: one for "0 8-9" and one for "30 17".
func splitIntoCronBlocks(times []int) []cronTimeBlock {
	// Make one block for each minute that has a start.
	var perMinute []cronTimeBlock
	for i, at := range times {
		if i == 0 || at/minute != times[i-1]/minute {
			perMinute = append(perMinute, cronTimeBlock{hours: []int{at / hour}, minutes: []int{at % hour / minute}})
		}
		last := &perMinute[len(perMinute)-1]
		last.seconds = append(last.seconds, at%minute)
	}

	// Merge the blocks within each hour, and then across hours.
	perHour := mergeCronBlocks(perMinute, func(b *cronTimeBlock) *[]int { return &b.minutes })
	return mergeCronBlocks(perHour, func(b *cronTimeBlock) *[]int { return &b.hours })
}

// mergeCronBlocks merges blocks that are equal except in one field, such as the minutes. The field argument returns a
// pointer to that field of a block.
func mergeCronBlocks(blocks []cronTimeBlock, field func(*cronTimeBlock) *[]int) (merged []cronTimeBlock) {
	indexByKey := make(map[string]int)
	for _, block := range blocks {
		// Blocks belong together if they are equal once the field is cleared.
		cleared := block
		*field(&cleared) = nil
		key := fmt.Sprint(cleared)
		i, found := indexByKey[key]
		if !found {
			i = len(merged)
			indexByKey[key] = i
			merged = append(merged, cleared)
		}

		values := field(&merged[i])
		*values = append(*values, *field(&block)...)
	}
	return merged
}

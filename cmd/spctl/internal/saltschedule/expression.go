package saltschedule

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/internal/cronexpr"
)

// lastScheduleDay is the last day that a job's schedule can express.
const lastScheduleDay = "2099-12-31"

// jobSchedule is the schedule of a converted job.
type jobSchedule struct {
	expr, dayMatch, every, except string
}

// toJobSchedules converts the plan to job schedules that together cover all its start times. It omits schedules that
// have no start left in the future, and returns an error if none remains.
func (p *startPlan) toJobSchedules() (schedules []jobSchedule, err error) {
	now := time.Date(p.now.Year(), p.now.Month(), p.now.Day(), 0, 0, secondOfDay(p.now), 0, p.location)
	for _, t := range p.timings {
		if cmp.Or(t.date, p.firstDay).Format(time.DateOnly) > lastScheduleDay {
			return nil, errors.New("starts after " + lastScheduleDay + ", which is the last day that a job can have")
		}
		for _, block := range splitIntoCronBlocks(t.times) {
			s := p.buildJobSchedule(t, block)
			_, compiled, err := cronexpr.Parse(s.expr,
				cronexpr.Options{Location: p.location, Or: s.dayMatch == "or", Every: s.every, Except: s.except})
			if err != nil {
				return nil, err
			}
			if !compiled.IsNeverDueAfter(now) {
				schedules = append(schedules, s)
			}
		}
	}
	if len(schedules) == 0 {
		return nil, errors.New("has no start left in the future")
	}
	return schedules, nil
}

func (p *startPlan) buildJobSchedule(t scheduleTiming, block cronTimeBlock) (s jobSchedule) {
	seconds := secondField.format(block.seconds, p.wildcards)
	s.expr = minuteField.format(block.minutes, p.wildcards) + " " + hourField.format(block.hours, p.wildcards)
	if !t.date.IsZero() {
		s.expr = fmt.Sprintf("%s %s %d %d * %d", seconds, s.expr, t.date.Day(), t.date.Month(), t.date.Year())
		return s
	}
	if seconds != "0" {
		s.expr = seconds + " " + s.expr
	}
	s.expr += " " + t.dom + " " + t.month + " " + t.dow
	if t.dom != "*" && t.dow != "*" {
		s.dayMatch = "or"
	}
	if p.interval > day {
		s.every = fmt.Sprintf("%d days from %s", p.interval/day, cmp.Or(p.firstDay, p.now).Format(time.DateOnly))
	} else if !p.firstDay.IsZero() {
		s.every = "1 day from " + p.firstDay.Format(time.DateOnly)
	}
	if end := addSeconds(p.lastDay, day).Format(time.DateOnly); !p.lastDay.IsZero() && end <= lastScheduleDay {
		s.except = end + ".." + lastScheduleDay
	}
	return s
}

// cronTimeBlock is a set of times of day that a single cron expression can express: every combination of its hours,
// minutes and seconds.
type cronTimeBlock struct{ hours, minutes, seconds []int }

// splitIntoCronBlocks groups sorted times of day into a small number of blocks, each of which fits in one cron
// expression.
func splitIntoCronBlocks(times []int) []cronTimeBlock {
	var perMinute []cronTimeBlock
	for i, at := range times {
		if i == 0 || at/minute != times[i-1]/minute {
			perMinute = append(perMinute, cronTimeBlock{hours: []int{at / hour}, minutes: []int{at % hour / minute}})
		}
		last := &perMinute[len(perMinute)-1]
		last.seconds = append(last.seconds, at%minute)
	}
	perHour := mergeCronBlocks(perMinute, func(b *cronTimeBlock) *[]int { return &b.minutes })
	return mergeCronBlocks(perHour, func(b *cronTimeBlock) *[]int { return &b.hours })
}

// mergeCronBlocks merges the blocks that differ only in the given field.
func mergeCronBlocks(blocks []cronTimeBlock, field func(*cronTimeBlock) *[]int) (merged []cronTimeBlock) {
	index := make(map[string]int)
	for _, block := range blocks {
		rest := block
		*field(&rest) = nil
		key := fmt.Sprint(rest)
		if _, found := index[key]; !found {
			index[key] = len(merged)
			merged = append(merged, rest)
		}
		values := field(&merged[index[key]])
		*values = append(*values, *field(&block)...)
	}
	return merged
}

// format formats sorted values as a cron field. It uses "*" and "*/n" only if wildcards is true.
func (f cronField) format(values []int, wildcards bool) string {
	step := commonStep(values)
	coversField := step > 0 && values[0] == f.low && len(values)*step == f.size()
	switch {
	case wildcards && coversField && step == 1:
		return "*"
	case wildcards && coversField:
		return "*/" + strconv.Itoa(step)
	case step > 1 && len(values) > 4:
		return fmt.Sprintf("%d-%d/%d", values[0], slices.Max(values), step)
	}
	return formatRanges(values)
}

// commonStep returns the distance between consecutive values, or 0 if it varies or there are fewer than two.
func commonStep(values []int) (step int) {
	for i := 1; i < len(values); i++ {
		if i > 1 && values[i]-values[i-1] != step {
			return 0
		}
		step = values[i] - values[i-1]
	}
	return step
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

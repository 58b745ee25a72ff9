package summary

import (
	"context"
	"sync"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/index"
	"github.com/syscollective/saltpeter/internal/model/cronexpr"
)

// This file builds the data for a chart of job starts per minute, from an hour ago to an hour ahead. Past minutes show
// the runs and skipped starts in the history. Future minutes are computed from the jobs' schedules.

// minutesAhead is the number of future minutes in the chart that shows when jobs start.
const minutesAhead = 60

// countStartsPerMinute counts the past and upcoming starts of jobs in each minute around the current time.
func (s *Summarizer) countStartsPerMinute(
	ctx context.Context, jobs []*jobWithHistory, group string,
) (api.Minutes, error) {
	now := s.Now.Unix()
	const currentMinuteIndex = index.MinutesBack
	size := index.MinutesBack + 1 + minutesAhead
	firstMinute := now/60 - index.MinutesBack
	out := api.Minutes{
		From:    unixSecondsToAPITime(firstMinute * 60),
		OK:      make([]int, size),
		Failed:  make([]int, size),
		Skipped: make([]int, size),
		Killed:  make([]int, size),
		Planned: make([]int, size), // all upcoming starts, whether scheduled or planned by a user
	}

	// Count the past runs. past[0] belongs to firstMinute too.
	matchesGroup := func(g string) bool { return group == "" || g == group }
	past, err := s.service.index.RunCountsPerMinute(ctx, now, s.View.Index(), matchesGroup)
	if err != nil {
		return out, err
	}
	for i, m := range past {
		out.OK[i] = m.OK
		out.Failed[i] = m.Failed
		out.Skipped[i] = m.Skipped
		out.Killed[i] = m.Killed
	}

	// Add the skipped starts, which created no run, and the upcoming starts.
	for _, j := range jobs {
		s.addSkippedStartsPerMinute(j, firstMinute, out.Skipped)
		s.addUpcomingStartCounts(j, out.Planned[currentMinuteIndex:])
	}
	return out, nil
}

// addSkippedStartsPerMinute counts how many times j was skipped in each minute, and adds the counts to perMinute.
// perMinute[0] corresponds to firstMinute, which is in minutes since the Unix epoch.
func (s *Summarizer) addSkippedStartsPerMinute(j *jobWithHistory, firstMinute int64, perMinute []int) {
	if j.Skipped == 0 { // the job has never been skipped
		return
	}
	const minRecords = 0
	for _, skip := range s.recentSkippedStarts(j.Job.Name, firstMinute*60, minRecords) {
		// Each record is a series of skipped starts. Go through them from newest to oldest.
		newest := skip.Count - 1
		for back := range skip.Count {
			skippedAtUnix := estimateSkippedStartTime(&skip, newest-back)
			offset := skippedAtUnix/60 - firstMinute
			if offset < 0 {
				break // the rest of the series is before the chart
			}
			if offset < int64(len(perMinute)) {
				perMinute[offset]++
			}
		}
	}
}

// addUpcomingStartCounts counts how often the job will start in each coming minute, and adds the counts to perMinute.
// Index 0 is the current minute.
func (s *Summarizer) addUpcomingStartCounts(j *jobWithHistory, perMinute []int) {
	now := s.Now.Unix()
	currentMinute := now / 60

	// Count the starts that users have planned. An overdue one belongs to the current minute.
	for _, p := range s.unskippedPlannedStarts(j.Job.Name) {
		offset := max(p.Request.At/60-currentMinute, 0)
		if offset < int64(len(perMinute)) {
			perMinute[offset]++
		}
	}

	// Count the scheduled starts, beginning with the minute of the job's next start.
	if j.nextStart == 0 {
		return
	}
	nextStartUnix := int64(j.nextStart) / 1000 // from milliseconds
	firstOffset := nextStartUnix/60 - currentMinute
	if firstOffset >= int64(len(perMinute)) {
		return
	}
	schedule := scheduleOf(j.Job)
	startsPerMinute := s.service.tickCounts.get(currentMinute, schedule)
	for i := firstOffset; i < int64(len(perMinute)); i++ {
		if i == 0 {
			// Part of the current minute has passed, so count only the rest of it.
			perMinute[i] += countScheduledTimes(schedule, now, (currentMinute+1)*60)
		} else {
			perMinute[i] += int(startsPerMinute[i])
		}
	}
}

// scheduledStartsPerMinute holds how often a schedule is due in the current minute, and in each minute of the next
// hour.
type scheduledStartsPerMinute [minutesAhead + 1]uint8

// scheduledStartCountCache caches how often each schedule is due in each upcoming minute. It is reset when the minute
// changes.
type scheduledStartCountCache struct {
	mu         sync.Mutex // guards the fields below
	minute     int64
	bySchedule map[*cronexpr.Schedule]*scheduledStartsPerMinute
}

// get returns how many times the schedule is due in each minute, from the given minute until one hour later. The minute
// argument is a Unix time divided by 60.
func (c *scheduledStartCountCache) get(minute int64, schedule *cronexpr.Schedule) *scheduledStartsPerMinute {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.minute != minute || c.bySchedule == nil {
		c.minute = minute
		c.bySchedule = map[*cronexpr.Schedule]*scheduledStartsPerMinute{}
	}
	if cached := c.bySchedule[schedule]; cached != nil {
		return cached
	}

	out := &scheduledStartsPerMinute{}
	at, due := schedule.NextUnix(minute*60 - 1)
	for due && at/60-minute <= minutesAhead {
		out[at/60-minute]++
		at, due = schedule.NextUnix(at)
	}
	c.bySchedule[schedule] = out
	return out
}

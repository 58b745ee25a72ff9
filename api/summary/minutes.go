package summary

import (
	"context"
	"sync"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/index"
	"github.com/syscollective/saltpeter/internal/cronexpr"
)

// minutesAhead is the number of minutes after the current one for which upcoming starts are counted.
const minutesAhead = 60

// countStartsPerMinute counts the past and upcoming starts of jobs in each minute around the current time.
func (s *Summarizer) countStartsPerMinute(
	ctx context.Context, jobs []*jobWithHistory, group string,
) (api.Minutes, error) {
	now := s.Now.Unix()
	size := index.MinutesBack + 1 + minutesAhead
	firstMinute := now/60 - index.MinutesBack
	out := api.Minutes{
		From:    unixSecondsToAPITime(firstMinute * 60),
		OK:      make([]int, size),
		Failed:  make([]int, size),
		Skipped: make([]int, size),
		Planned: make([]int, size),
	}
	past, err := s.service.index.RunCountsPerMinute(ctx, now, s.View.Index(),
		func(g string) bool { return group == "" || g == group })
	if err != nil {
		return out, err
	}
	for i, m := range past {
		out.OK[i] = m.OK
		out.Failed[i] = m.Failed
		out.Skipped[i] = m.Skipped
		if m.Killed == 0 {
			continue
		}
		if out.Killed == nil {
			out.Killed = make([]int, size)
		}
		out.Killed[i] = m.Killed
	}
	for _, j := range jobs {
		if j.Skipped > 0 {
			for _, skip := range s.recentSkippedStarts(j.Job.Name, firstMinute*60, 0) {
				for i := skip.Count; i > 0; i-- {
					minute := estimateSkippedStartTime(&skip, i-1)/60 - firstMinute
					if minute < 0 {
						break
					}
					if minute < int64(size) {
						out.Skipped[minute]++
					}
				}
			}
		}
		s.addUpcomingStarts(j, out.Planned[index.MinutesBack:])
	}
	return out, nil
}

// addUpcomingStarts adds the job's upcoming starts to a list of counts per minute. The list begins with the current
// minute.
func (s *Summarizer) addUpcomingStarts(j *jobWithHistory, perMinute []int) {
	now := s.Now.Unix()
	for _, p := range s.expectedPlannedStarts(j.Job.Name) {
		if minute := max(p.Request.At/60-now/60, 0); minute < int64(len(perMinute)) {
			perMinute[minute]++
		}
	}
	if j.nextStart == 0 {
		return
	}
	from := int64(j.nextStart)/1000/60 - now/60
	if from >= int64(len(perMinute)) {
		return
	}
	ticks := s.service.tickCounts.get(now/60, cronexpr.CompileCached(&j.Job.Schedule))
	for i := from; i < int64(len(perMinute)); i++ {
		perMinute[i] += int(ticks[i])
	}
	if from == 0 { // part of the current minute has already passed
		perMinute[0] -= int(ticks[0]) - countScheduledTimes(cronexpr.CompileCached(&j.Job.Schedule), now, (now/60+1)*60)
	}
}

// scheduledStartsPerMinute counts how often a schedule is due in each minute, starting with the current one.
type scheduledStartsPerMinute [minutesAhead + 1]uint8

// scheduledStartCountCache caches how often each schedule is due in each upcoming minute. It is reset when the minute
// changes.
type scheduledStartCountCache struct {
	mu         sync.Mutex // guards the fields below
	minute     int64
	bySchedule map[*cronexpr.Schedule]*scheduledStartsPerMinute
}

// get returns how often the schedule is due in each minute, starting with the given one. Minutes are numbered from the
// Unix epoch.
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

package summary

import (
	"slices"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/index"
	"github.com/syscollective/saltpeter/internal/model"
)

// A trend compares a job's usual duration now with its usual duration in past weeks. The usual duration at a given time
// is the median of a sample of successful runs before that time. The sample is built going back in time:
//
//   - The first minSamples runs are taken regardless of their age.
//   - Further runs from the same week are taken until there are consecutiveSamples.
//   - After that, one run per hour is taken until the sample covers a day.

const (
	// minSamples is the minimum number of runs that a trend needs from each period before it reports a job as slower.
	minSamples = 3
	// consecutiveSamples is how many consecutive runs are read when sampling a job's duration. After that many, only
	// one run per hour is read.
	consecutiveSamples = 5
	// maxSampleReads limits how many runs are read to build one sample of durations.
	maxSampleReads = 100
)

// minSlowdown is how much longer a job must take, at least, before it is reported as slower.
const minSlowdown = 5 * time.Second

// weeksPerMonth is how many weeks a duration trend looks back. A job's current duration is compared with its duration
// in each of those weeks.
const weeksPerMonth = 4

// jobDurationTrend reports when a job last succeeded, and whether it has become slower.
func (s *Summarizer) jobDurationTrend(job string) *api.Trend {
	out := &api.Trend{}
	filter := model.RunFilter{Job: job, State: isRunOK}
	lastOK := findNewestRun(s.View, filter)
	if lastOK == nil {
		return out
	}

	currentSamples := s.sampleDurations(filter, lastOK)
	out.NowMillis = median(currentSamples)
	out.LastOK = new(basicRunSummary(lastOK, unknownUsualDuration))
	if j, ok := s.View.Job(job); ok {
		// A run on some of the machines may still have counted as a success of the whole job.
		countedForWholeJob := lastOK.EndedMillis <= j.LastSuccessMillis
		out.LastOKPartial = isRunOnMachineSubset(lastOK) && !countedForWholeJob
	}

	// Compare with each of the past weeks. If the job was faster in several of them, report the earliest.
	pastRun := lastOK
	for weeksAgo := 1; weeksAgo <= weeksPerMonth; weeksAgo++ {
		// Find the newest successful run that is at least weeksAgo weeks old. It is pastRun again, or an earlier run.
		pastFilter := filter
		pastFilter.UntilMillis = s.Now.Add(-time.Duration(weeksAgo) * week).UnixMilli()
		pastRun = newestRunBeforeNumber(s.View, pastFilter, pastRun.Num+1)
		if pastRun == nil {
			break
		}
		if pastRun.ClaimedMillis < pastFilter.UntilMillis-week.Milliseconds() {
			continue // the run was created too early to represent that week
		}

		pastSamples := s.sampleDurations(pastFilter, pastRun)
		pastMillis := median(pastSamples)
		switch weeksAgo {
		case 1:
			out.WeekAgoMillis = pastMillis
		case weeksPerMonth:
			out.MonthAgoMillis = pastMillis
		}

		hasEnoughSamples := len(currentSamples) >= minSamples && len(pastSamples) >= minSamples
		if hasEnoughSamples && isClearlySlower(out.NowMillis, pastMillis) {
			out.SlowerThan = "week"
			if weeksAgo > 1 {
				out.SlowerThan = "month"
			}
			out.FasterWeeksAgo = weeksAgo
			out.FasterMillis = pastMillis
		}
	}
	return out
}

// isClearlySlower reports whether a job's duration has grown by at least 50%, and by at least minSlowdown.
func isClearlySlower(nowMillis, pastMillis int64) bool {
	increase := nowMillis - pastMillis
	return 2*increase >= pastMillis && increase >= minSlowdown.Milliseconds()
}

func isRunOK(state model.RunState) bool { return state == model.RunOK }

// sampleDurations returns the durations of a sample of runs, in milliseconds. The sample begins with r, and continues
// with earlier runs that match f.
func (s *Summarizer) sampleDurations(f model.RunFilter, r *model.Run) (samples []int64) {
	newestMillis := r.ClaimedMillis // when the run was created
	for reads := 0; r != nil && reads < maxSampleReads; reads++ {
		age := time.Duration(newestMillis-r.ClaimedMillis) * time.Millisecond
		exceedsWeek := len(samples) >= minSamples && age > week
		exceedsDay := len(samples) >= consecutiveSamples && age > 24*time.Hour
		if exceedsWeek || exceedsDay {
			break
		}

		if len(r.Machines) == 0 { // omit runs that were limited to some machines, because they may be much shorter
			duration := r.EndedMillis - index.RunStartMillis(r)
			samples = append(samples, max(duration, 1)) // 0 would mean an unknown duration
		}

		if len(samples) >= consecutiveSamples {
			f.UntilMillis = r.ClaimedMillis - time.Hour.Milliseconds() // skip back by an hour
		}
		r = newestRunBeforeNumber(s.View, f, r.Num)
	}
	return samples
}

// median sorts values in place and returns their median, or 0 if values is empty.
func median(values []int64) int64 {
	if len(values) == 0 {
		return 0
	}
	slices.Sort(values)
	return values[len(values)/2]
}

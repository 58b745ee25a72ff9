package summary

import (
	"slices"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/index"
)

// A job's usual duration at a time is the median of some successful runs before it: the last fewSamples, two more if they are of the same
// week, and then one an hour until a day is covered.
const (
	fewSamples  = 3
	someSamples = 5
	maxLooks    = 100 // runs that are read for one median
)

// A job has become slower if it takes half as long again, and at least this much longer.
const slowerBy = 5 * time.Second

// trend tells when a job last succeeded, and whether it has become slower.
func (sc *Summarizer) trend(job string) *api.Trend {
	out, walk := &api.Trend{}, saltpeter.RunFilter{Job: job, State: func(s saltpeter.RunState) bool { return s == saltpeter.RunOK }}
	last := sc.firstRun(walk)
	if last == nil {
		return out
	}
	now := sc.durations(walk, last)
	out.LastOK, out.NowMillis = new(runSummary(last, 0)), median(now)
	for _, then := range []struct {
		word string
		ago  time.Duration
		took *int64
	}{{"week", aWeek, &out.WeekAgoMillis}, {"month", 4 * aWeek, &out.MonthAgoMillis}} {
		walk.Before, walk.UntilMillis = last.Num+1, sc.Now.Add(-then.ago).UnixMilli()
		if last = sc.firstRun(walk); last == nil {
			break
		}
		if last.ClaimedMillis < walk.UntilMillis-aWeek.Milliseconds() {
			continue // it says nothing about that time
		}
		took := sc.durations(walk, last)
		*then.took = median(took)
		if min(len(now), len(took)) >= fewSamples && 2*out.NowMillis >= 3**then.took && out.NowMillis-*then.took >= slowerBy.Milliseconds() {
			out.SlowerThan = then.word
		}
	}
	return out
}

// firstRun gives the newest run that passes a filter, nil if there is none.
func (sc *Summarizer) firstRun(f saltpeter.RunFilter) (found *saltpeter.Run) {
	sc.View.FindRuns(f, func(r *saltpeter.Run, _ *saltpeter.Target) bool { found = r; return false })
	return found
}

// durations samples how long the runs took that pass a filter, from one of them backwards, in ms.
func (sc *Summarizer) durations(f saltpeter.RunFilter, r *saltpeter.Run) (took []int64) {
	newest := r.ClaimedMillis
	for looks := 0; r != nil && looks < maxLooks; looks++ {
		age := time.Duration(newest-r.ClaimedMillis) * time.Millisecond
		if len(took) >= fewSamples && age > aWeek || len(took) >= someSamples && age > 24*time.Hour {
			break
		}
		if len(r.Machines) == 0 { // a run on some of the job's machines may be much shorter
			took = append(took, max(r.EndedMillis-index.Began(r), 1))
		}
		if f.Before = r.Num; len(took) >= someSamples {
			f.UntilMillis = r.ClaimedMillis - time.Hour.Milliseconds()
		}
		r = sc.firstRun(f)
	}
	return took
}

// median gives 0 for no values.
func median(values []int64) int64 {
	if len(values) == 0 {
		return 0
	}
	slices.Sort(values)
	return values[len(values)/2]
}

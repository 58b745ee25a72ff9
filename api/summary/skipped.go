package summary

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
)

// Limits on the summaries of skipped starts.
const (
	maxSkipJobNames  = 20 // jobs named in one summary
	maxSkipSummaries = 100
)

// skipGroupKey identifies a common cause of skipped starts, such as one maintenance window, or one minute in
// which several jobs missed a start.
type skipGroupKey struct {
	reason saltpeter.SkipReason
	detail string
	job    string
	minute int64
}

// recentSkippedStarts returns a job's recent skipped starts. since and minCount are passed to [View.LastSkips]. Skips
// from shadow mode are omitted: in that mode another scheduler starts the jobs, so nothing was really missed.
func (s *Summarizer) recentSkippedStarts(job string, since int64, minCount int) []saltpeter.Skip {
	all := s.View.LastSkips(job, since, minCount)
	if !slices.ContainsFunc(all, isShadowModeSkip) {
		return all
	}
	return slices.DeleteFunc(slices.Clone(all), isShadowModeSkip)
}

// skippedStartsBetween returns the job's skipped starts between two Unix times, in seconds. Each element is a series of
// consecutive skipped starts. A series that continues after toUnix is cut off there, but one that began before fromUnix
// keeps its beginning.
func (s *Summarizer) skippedStartsBetween(job string, fromUnix, toUnix int64) (skips []saltpeter.Skip) {
	for _, skip := range s.recentSkippedStarts(job, fromUnix, 0) {
		if skip.Last < fromUnix || skip.First > toUnix {
			continue
		}
		if _, laterCount := countSkippedStartsSince(&skip, toUnix+1); skip.Last > toUnix && laterCount < skip.Count {
			skip.Last = estimateSkippedStartTime(&skip, skip.Count-laterCount-1)
			skip.Count -= laterCount
		}
		if skip.Last >= fromUnix {
			skips = append(skips, skip)
		}
	}
	return skips
}

func isShadowModeSkip(s saltpeter.Skip) bool { return s.Reason == saltpeter.SkipShadow }

// summarizeSkippedStarts summarizes the skipped starts of the given jobs in a period, newest first. periodEndUnix is in
// seconds. Runs that started on no machine count as skipped too; pass them as the blocked argument.
func (s *Summarizer) summarizeSkippedStarts(
	jobs []*jobWithHistory, blocked *skippedRunCounts, periodStart time.Time, periodEndUnix int64,
) []api.SkipSummary {
	groupByKey := map[skipGroupKey]*skippedStartGroup{}
	var groups []*skippedStartGroup
	for _, j := range jobs {
		if j.Skipped == 0 {
			continue
		}
		for _, skip := range s.skippedStartsBetween(j.Job.Name, periodStart.Unix(), periodEndUnix) {
			key := skipGroupKey{reason: skip.Reason, detail: skip.Detail}
			switch skip.Reason {
			case saltpeter.SkipMissed:
				key.minute = skip.First / 60
			case saltpeter.SkipOverlap:
				key.job = j.Job.Name
				key.detail = "" // the detail names the blocking run, so it differs between skips
			}
			group := groupByKey[key]
			if group == nil {
				group = newSkippedStartGroup(skip.Reason.String(), j)
				groupByKey[key] = group
				groups = append(groups, group)
			}
			group.add(j, &skip, periodStart.Unix())
		}
	}
	slices.SortStableFunc(groups, func(a, b *skippedStartGroup) int { return cmp.Compare(b.Last, a.Last) })
	groups = mergeRepeatedSkipGroups(groups)
	groups = groups[:min(len(groups), maxSkipSummaries)]
	out := make([]api.SkipSummary, len(groups))
	for i, group := range groups {
		s.addSkipCause(group)
		out[i] = group.SkipSummary
	}
	out = append(out, blocked.summarize(jobs)...)
	slices.SortStableFunc(out, func(a, b api.SkipSummary) int { return cmp.Compare(b.Last, a.Last) })
	return out[:min(len(out), maxSkipSummaries)]
}

// mergeRepeatedSkipGroups merges groups of skipped starts that have the same jobs and reason. The newest group absorbs
// the older ones. Groups caused by maintenance windows or pauses stay separate, because each may be due to a different
// user.
func mergeRepeatedSkipGroups(newestFirst []*skippedStartGroup) []*skippedStartGroup {
	newestByKey := map[string]*skippedStartGroup{}
	return slices.DeleteFunc(newestFirst, func(group *skippedStartGroup) bool {
		if group.Reason == saltpeter.SkipMaintenance.String() || group.Reason == saltpeter.SkipPaused.String() {
			return false
		}
		key := fmt.Sprintf("%s %d %q", group.Reason, group.JobCount, group.Jobs)
		newest, isRepeat := newestByKey[key]
		if !isRepeat {
			newestByKey[key] = group
			return false
		}
		newest.First = min(newest.First, group.First)
		newest.Starts += group.Starts
		return true
	})
}

// skippedStartGroup collects skipped starts with a common cause into an [api.SkipSummary].
type skippedStartGroup struct {
	api.SkipSummary
	lastJob *saltpeter.Job // the job that was added last
}

func newSkippedStartGroup(reason string, first *jobWithHistory) *skippedStartGroup {
	return &skippedStartGroup{SkipSummary: api.SkipSummary{
		Reason: reason, Group: first.Job.Group, First: api.Time(farFuture), Jobs: []string{},
	}}
}

func (g *skippedStartGroup) add(j *jobWithHistory, skip *saltpeter.Skip, since int64) {
	first, count := countSkippedStartsSince(skip, since)
	if unixSecondsToAPITime(skip.Last) > g.Last {
		g.Detail = skip.Detail
	}
	g.First = min(g.First, unixSecondsToAPITime(first))
	g.Last = max(g.Last, unixSecondsToAPITime(skip.Last))
	g.Starts += int(count)
	if g.lastJob != j.Job {
		g.lastJob = j.Job
		if g.JobCount < maxSkipJobNames {
			g.Jobs = append(g.Jobs, j.Job.Name)
		}
		g.JobCount++
	}
	if g.Group != j.Job.Group {
		g.Group = ""
	}
}

// countSkippedStartsSince counts the skipped starts in one skip record that were due at or after sinceUnix. It also
// returns when the first of them was due. Times are in Unix seconds.
func countSkippedStartsSince(skip *saltpeter.Skip, sinceUnix int64) (first int64, count uint64) {
	if skip.First >= sinceUnix || skip.Count < 2 || skip.Last <= skip.First {
		return skip.First, skip.Count
	}
	before := uint64(math.Ceil(float64(sinceUnix-skip.First) * float64(skip.Count-1) / float64(skip.Last-skip.First)))
	before = min(before, skip.Count-1)
	return estimateSkippedStartTime(skip, before), skip.Count - before
}

// addSkipCause looks up the run, maintenance window or pause that caused a group of skipped starts, and attaches it to
// the group. It does nothing if the cause is no longer stored.
func (s *Summarizer) addSkipCause(group *skippedStartGroup) {
	switch group.Reason {
	case saltpeter.SkipOverlap.String():
		if r, ok := s.View.RunByID(group.Detail); ok {
			group.Run = new(basicRunSummary(r, 0))
		}
	case saltpeter.SkipMaintenance.String(), saltpeter.SkipPaused.String():
		pause := group.Reason == saltpeter.SkipPaused.String()
		for _, w := range s.View.Windows() {
			if w.Pause == pause && w.CoversJob(group.lastJob.Name, group.lastJob.Group) &&
				w.ActiveAt(int64(group.Last)) {
				group.Window = new(WindowOf(&w, s.Now))
				return
			}
		}
	}
}

// SkipOf converts a series of skipped starts to its API form.
func SkipOf(s *saltpeter.Skip) api.Skip {
	out := api.Skip{
		Reason:       s.Reason.String(),
		First:        unixSecondsToAPITime(s.First),
		Last:         unixSecondsToAPITime(s.Last),
		Count:        s.Count,
		Detail:       s.Detail,
		PlannedStart: s.PlannedStart,
	}
	if s.Reason == saltpeter.SkipOverlap {
		out.BlockingRun = s.BlockingRunID()
	}
	return out
}

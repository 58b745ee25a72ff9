package summary

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/model"
)

// One cause, such as a maintenance window, can make many jobs skip many starts. This file groups the skipped starts by
// their cause, so that the overview and the timeline can show one line for each cause.

// Limits on the summaries of skipped starts.
const (
	// maxSkipJobNames is the maximum number of job names in one summary of skipped starts.
	maxSkipJobNames = 20
	// maxSkipSummaries limits how many summaries of skipped starts one response has.
	maxSkipSummaries = 100
)

// summarizeSkippedStarts lists the reasons why the given jobs did not run as scheduled during a period, newest first.
// The list also includes the runs in skippedRuns. Those runs were created, but never started on any machine.
func (s *Summarizer) summarizeSkippedStarts(
	jobs []*jobWithHistory, skippedRuns *skippedRunCounts, periodStart time.Time, periodEndUnix int64,
) []api.SkipSummary {
	groups := s.groupSkippedStarts(jobs, periodStart.Unix(), periodEndUnix)
	slices.SortStableFunc(groups, func(a, b *skippedStartGroup) int { return cmp.Compare(b.Last, a.Last) })
	groups = mergeRepeatedSkipGroups(groups)
	groups = firstN(groups, maxSkipSummaries)

	out := make([]api.SkipSummary, len(groups))
	for i, group := range groups {
		s.addSkipCause(group)
		out[i] = group.SkipSummary
	}

	out = append(out, skippedRuns.summarize(jobs)...)
	slices.SortStableFunc(out, func(a, b api.SkipSummary) int { return cmp.Compare(b.Last, a.Last) })
	return firstN(out, maxSkipSummaries)
}

// groupSkippedStarts finds the times in a period when the given jobs were skipped, and groups them by cause.
func (s *Summarizer) groupSkippedStarts(jobs []*jobWithHistory, fromUnix, toUnix int64) (groups []*skippedStartGroup) {
	groupByKey := map[skipGroupKey]*skippedStartGroup{}
	for _, j := range jobs {
		if j.Skipped == 0 {
			continue
		}
		for _, skip := range s.skippedStartsBetween(j.Job.Name, fromUnix, toUnix) {
			key := skipGroupKeyOf(j.Job.Name, &skip)
			group := groupByKey[key]
			if group == nil {
				group = newSkippedStartGroup(skip.Reason.String(), j)
				groupByKey[key] = group
				groups = append(groups, group)
			}
			group.add(j, &skip, fromUnix)
		}
	}
	return groups
}

// skipGroupKey identifies a common cause of skipped starts, such as one maintenance window. Skipped starts with the
// same key are summarized together.
type skipGroupKey struct {
	reason model.SkipReason
	detail string
	job    string // set only for overlaps, because each job is blocked by its own runs
	minute int64  // set only for missed starts; those in the same minute probably share a cause
}

func skipGroupKeyOf(job string, skip *model.Skip) skipGroupKey {
	key := skipGroupKey{reason: skip.Reason, detail: skip.Detail}
	switch skip.Reason {
	case model.SkipMissed:
		key.minute = skip.First / 60
	case model.SkipOverlap:
		key.job = job
		key.detail = "" // the detail names the blocking run, so it differs between skips
	}
	return key
}

// mergeRepeatedSkipGroups merges groups of skipped starts if they have the same jobs and the same reason. The newest
// group absorbs the older ones, which are deleted from the slice.
func mergeRepeatedSkipGroups(newestFirst []*skippedStartGroup) []*skippedStartGroup {
	newestByKey := map[string]*skippedStartGroup{}
	return slices.DeleteFunc(newestFirst, func(group *skippedStartGroup) bool {
		// Maintenance windows and pauses stay separate, because different users may have set them.
		if group.Reason == model.SkipMaintenance.String() || group.Reason == model.SkipPaused.String() {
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

// addSkipCause looks up the run, maintenance window or pause that caused a group of skipped starts, and attaches it to
// the group. It does nothing if the cause is no longer stored.
func (s *Summarizer) addSkipCause(group *skippedStartGroup) {
	switch group.Reason {
	case model.SkipOverlap.String():
		if r, ok := s.View.RunByID(group.Detail); ok { // Detail is the ID of the blocking run
			group.Run = new(basicRunSummary(r, unknownUsualDuration))
		}
	case model.SkipMaintenance.String(), model.SkipPaused.String():
		pause := group.Reason == model.SkipPaused.String()
		for _, w := range s.View.Windows() {
			if w.Pause != pause || !w.CoversJob(group.lastJob.Name, group.lastJob.Group) {
				continue
			}
			if w.ActiveAt(int64(group.Last)) {
				group.Window = new(WindowOf(&w, s.Now))
				return
			}
		}
	}
}

// skippedStartGroup collects skipped starts with a common cause into an [api.SkipSummary].
type skippedStartGroup struct {
	api.SkipSummary
	lastJob *model.Job // the job that was added last
}

func newSkippedStartGroup(reason string, first *jobWithHistory) *skippedStartGroup {
	return &skippedStartGroup{
		Reason: reason,
		Group:  first.Job.Group,     // the job group from the configuration
		First:  api.Time(farFuture), // add lowers it
		Jobs:   []string{}}
}

// add adds one of job j's skip records to the group's totals. Skips before sinceUnix are not counted. The caller must
// add all records of one job before moving on to the next job.
func (g *skippedStartGroup) add(j *jobWithHistory, skip *model.Skip, sinceUnix int64) {
	first, count := countSkippedStartsSince(skip, sinceUnix)
	if unixSecondsToAPITime(skip.Last) > g.Last {
		g.Detail = skip.Detail // show the detail of the newest skip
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
		g.Group = "" // the jobs belong to different job groups
	}
}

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

// skipCauseKey identifies a common cause of skipped starts, such as one maintenance window, or one minute in which
// several jobs missed a start.
type skipCauseKey struct {
	reason saltpeter.SkipReason
	detail string
	job    string
	minute int64
}

// lastSkips is like [View.LastSkips], but omits the skips recorded in shadow mode, where another scheduler started the
// job.
func (s *Summarizer) lastSkips(job string, since int64, minCount int) []saltpeter.Skip {
	all := s.View.LastSkips(job, since, minCount)
	if !slices.ContainsFunc(all, isShadowSkip) {
		return all
	}
	return slices.DeleteFunc(slices.Clone(all), isShadowSkip)
}

// skipsBetween returns the job's skipped starts between fromUnix and toUnix, which are in seconds. Each element is a
// series of consecutive skipped starts. A series that continues beyond toUnix is cut off there.
func (s *Summarizer) skipsBetween(job string, fromUnix, toUnix int64) (skips []saltpeter.Skip) {
	for _, skip := range s.lastSkips(job, fromUnix, 0) {
		if skip.Last < fromUnix || skip.First > toUnix {
			continue
		}
		if _, laterCount := seriesSkipsSince(&skip, toUnix+1); skip.Last > toUnix && laterCount < skip.Count {
			skip.Last = estimateSkipTick(&skip, skip.Count-laterCount-1)
			skip.Count -= laterCount
		}
		if skip.Last >= fromUnix {
			skips = append(skips, skip)
		}
	}
	return skips
}

func isShadowSkip(s saltpeter.Skip) bool { return s.Reason == saltpeter.SkipShadow }

// summarizeSkips summarizes the skipped starts of the given jobs in a period, newest first. periodEndUnix is in
// seconds.
func (s *Summarizer) summarizeSkips(jobs []*jobInfo, periodStart time.Time, periodEndUnix int64) []api.SkipSummary {
	groupByKey := map[skipCauseKey]*skipGroup{}
	var groups []*skipGroup
	for _, j := range jobs {
		if j.Skipped == 0 {
			continue
		}
		for _, skip := range s.skipsBetween(j.Job.Name, periodStart.Unix(), periodEndUnix) {
			key := skipCauseKey{reason: skip.Reason, detail: skip.Detail}
			switch skip.Reason {
			case saltpeter.SkipMissed:
				key.minute = skip.First / 60
			case saltpeter.SkipOverlap:
				key.job = j.Job.Name
				key.detail = "" // the detail names the blocking run, so it differs between skips
			}
			group := groupByKey[key]
			if group == nil {
				group = &skipGroup{
					SkipSummary: api.SkipSummary{
						Reason: skip.Reason.String(),
						Group:  j.Job.Group,
						First:  api.Time(farFuture),
						Detail: skip.Detail,
						Jobs:   []string{},
					},
				}
				groupByKey[key] = group
				groups = append(groups, group)
			}
			group.add(j, &skip, periodStart.Unix())
		}
	}
	slices.SortStableFunc(groups, func(a, b *skipGroup) int { return cmp.Compare(b.Last, a.Last) })
	groups = mergeRepeatedSkips(groups)
	groups = groups[:min(len(groups), maxSkipSummaries)]
	out := make([]api.SkipSummary, len(groups))
	for i, group := range groups {
		s.addSkipCause(group)
		out[i] = group.SkipSummary
	}
	return out
}

// mergeRepeatedSkips merges groups with the same jobs and reason into the newest of them. Skips for maintenance windows
// and pauses are not merged, because each window has its own author.
func mergeRepeatedSkips(newestFirst []*skipGroup) []*skipGroup {
	newestByKey := map[string]*skipGroup{}
	return slices.DeleteFunc(newestFirst, func(group *skipGroup) bool {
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

// skipGroup accumulates an [api.SkipSummary].
type skipGroup struct {
	api.SkipSummary
	lastJob *saltpeter.Job // the job that was added last
}

func (g *skipGroup) add(j *jobInfo, skip *saltpeter.Skip, since int64) {
	first, count := seriesSkipsSince(skip, since)
	if tickToAPITime(skip.Last) > g.Last {
		g.Detail = skip.Detail
	}
	g.First = min(g.First, tickToAPITime(first))
	g.Last = max(g.Last, tickToAPITime(skip.Last))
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

// seriesSkipsSince takes a series of consecutive skipped starts and describes the part at or after sinceUnix. It
// returns the first scheduled time in that part, and the number of starts. Times are in Unix seconds.
func seriesSkipsSince(skip *saltpeter.Skip, sinceUnix int64) (first int64, count uint64) {
	if skip.First >= sinceUnix || skip.Count < 2 || skip.Last <= skip.First {
		return skip.First, skip.Count
	}
	before := uint64(math.Ceil(float64(sinceUnix-skip.First) * float64(skip.Count-1) / float64(skip.Last-skip.First)))
	before = min(before, skip.Count-1)
	return estimateSkipTick(skip, before), skip.Count - before
}

// addSkipCause records in the group which run, maintenance window or pause caused the skips, if that cause is still
// stored.
func (s *Summarizer) addSkipCause(group *skipGroup) {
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
	return api.Skip{
		Reason: s.Reason.String(),
		First:  tickToAPITime(s.First),
		Last:   tickToAPITime(s.Last),
		Count:  s.Count,
		Detail: s.Detail,
	}
}

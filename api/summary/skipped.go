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

// skipKey identifies the skips that share a cause, such as those of all jobs under one maintenance window, or of all
// jobs that missed a start in the same minute.
type skipKey struct {
	reason saltpeter.SkipReason
	detail string
	job    string
	minute int64
}

// lastSkips is like [View.LastSkips], but omits shadow skips, because another scheduler made those starts.
func (s *Summarizer) lastSkips(job string, since int64, minCount int) []saltpeter.Skip {
	all := s.View.LastSkips(job, since, minCount)
	if !slices.ContainsFunc(all, isShadowSkip) {
		return all
	}
	return slices.DeleteFunc(slices.Clone(all), isShadowSkip)
}

// skipsBetween returns the job's series of skips in the period from from to to, in Unix seconds. A series that
// continues past the period is cut off at its end.
func (s *Summarizer) skipsBetween(job string, from, to int64) (skips []saltpeter.Skip) {
	for _, skip := range s.lastSkips(job, from, 0) {
		if skip.Last < from || skip.First > to {
			continue
		}
		if _, laterCount := skipsSince(&skip, to+1); skip.Last > to && laterCount < skip.Count {
			skip.Last = estimateSkipTick(&skip, skip.Count-laterCount-1)
			skip.Count -= laterCount
		}
		if skip.Last >= from {
			skips = append(skips, skip)
		}
	}
	return skips
}

func isShadowSkip(s saltpeter.Skip) bool { return s.Reason == saltpeter.SkipShadow }

// summarizeSkips summarizes the starts of jobs that were skipped between since and until, newest first. until is in
// Unix seconds.
func (s *Summarizer) summarizeSkips(jobs []*jobInfo, since time.Time, until int64) []api.SkipSummary {
	groupByKey := map[skipKey]*skipGroup{}
	var groups []*skipGroup
	for _, j := range jobs {
		if j.Skipped == 0 {
			continue
		}
		for _, skip := range s.skipsBetween(j.Job.Name, since.Unix(), until) {
			key := skipKey{reason: skip.Reason, detail: skip.Detail}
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
			group.add(j, &skip, since.Unix())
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
	first, count := skipsSince(skip, since)
	if tickTime(skip.Last) > g.Last {
		g.Detail = skip.Detail
	}
	g.First = min(g.First, tickTime(first))
	g.Last = max(g.Last, tickTime(skip.Last))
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

// skipsSince returns the first tick in a series of skips that is at or after since, and the number of skips from that
// tick on. Times are in Unix seconds.
func skipsSince(skip *saltpeter.Skip, since int64) (first int64, count uint64) {
	if skip.First >= since || skip.Count < 2 || skip.Last <= skip.First {
		return skip.First, skip.Count
	}
	before := uint64(math.Ceil(float64(since-skip.First) * float64(skip.Count-1) / float64(skip.Last-skip.First)))
	before = min(before, skip.Count-1)
	return estimateSkipTick(skip, before), skip.Count - before
}

// addSkipCause adds the run or window that caused the skips to group, if it is still stored.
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
		Reason: s.Reason.String(), First: tickTime(s.First), Last: tickTime(s.Last), Count: s.Count, Detail: s.Detail,
	}
}

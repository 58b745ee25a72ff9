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

// Bounds of what is told of starts that did not happen.
const (
	maxNamed   = 20 // jobs that one summary names
	maxSkipped = 100
)

// skipKey tells what did not start for the same reason: jobs under one maintenance, and those that missed a start in one minute.
type skipKey struct {
	reason saltpeter.SkipReason
	detail string
	job    string
	minute int64
}

// skips gives the starts of a job that should have been and were not. Those that another scheduler makes are none.
// since and few are those of View.LastSkips.
func (sc *Summarizer) skips(job string, since int64, few int) []saltpeter.Skip {
	all := sc.View.LastSkips(job, since, few)
	if !slices.ContainsFunc(all, isShadow) {
		return all
	}
	return slices.DeleteFunc(slices.Clone(all), isShadow)
}

// skipsBetween gives a job's series of skips that lie in a period. Those that go on after it are cut at its end.
func (sc *Summarizer) skipsBetween(job string, from, to int64) (list []saltpeter.Skip) {
	for _, s := range sc.skips(job, from, 0) {
		if s.Last < from || s.First > to {
			continue
		}
		if _, later := skipsSince(&s, to+1); s.Last > to && later < s.Count {
			s.Last, s.Count = skipAt(&s, s.Count-later-1), s.Count-later
		}
		if s.Last >= from {
			list = append(list, s)
		}
	}
	return list
}

func isShadow(s saltpeter.Skip) bool { return s.Reason == saltpeter.SkipShadow }

// skipped sums up what did not start in a period, the newest first; until is a tick.
func (sc *Summarizer) skipped(jobs []*jobView, since time.Time, until int64) []api.SkipSummary {
	found := map[skipKey]*skipSum{}
	var order []*skipSum
	for _, j := range jobs {
		if j.Skipped == 0 {
			continue
		}
		for _, s := range sc.skipsBetween(j.Job.Name, since.Unix(), until) {
			key := skipKey{reason: s.Reason, detail: s.Detail}
			switch s.Reason {
			case saltpeter.SkipMissed:
				key.minute = s.First / 60
			case saltpeter.SkipOverlap:
				key.job, key.detail = j.Job.Name, "" // the detail names the run that was in the way
			}
			sum := found[key]
			if sum == nil {
				sum = &skipSum{SkipSummary: api.SkipSummary{Reason: s.Reason.String(), Group: j.Job.Group, First: api.Time(forever), Detail: s.Detail, Jobs: []string{}}}
				found[key] = sum
				order = append(order, sum)
			}
			sum.add(j, &s, since.Unix())
		}
	}
	slices.SortStableFunc(order, func(a, b *skipSum) int { return cmp.Compare(b.Last, a.Last) })
	order = joinRepeats(order)
	order = order[:min(len(order), maxSkipped)]
	out := make([]api.SkipSummary, len(order))
	for i, sum := range order {
		sc.explainSkip(sum)
		out[i] = sum.SkipSummary
	}
	return out
}

// joinRepeats joins the summaries of the same jobs and reason into the newest of them. Maintenances and pauses stay apart: each has its author.
func joinRepeats(newestFirst []*skipSum) []*skipSum {
	first := map[string]*skipSum{}
	return slices.DeleteFunc(newestFirst, func(sum *skipSum) bool {
		if sum.Reason == saltpeter.SkipMaintenance.String() || sum.Reason == saltpeter.SkipPaused.String() {
			return false
		}
		key := fmt.Sprintf("%s %d %q", sum.Reason, sum.JobCount, sum.Jobs)
		newest, repeats := first[key]
		if !repeats {
			first[key] = sum
			return false
		}
		newest.First, newest.Starts = min(newest.First, sum.First), newest.Starts+sum.Starts
		return true
	})
}

// skipSum is a summary on its way.
type skipSum struct {
	api.SkipSummary
	job *saltpeter.Job // the newest one
}

func (sum *skipSum) add(j *jobView, s *saltpeter.Skip, since int64) {
	first, count := skipsSince(s, since)
	if tick(s.Last) > sum.Last {
		sum.Detail = s.Detail
	}
	sum.First, sum.Last = min(sum.First, tick(first)), max(sum.Last, tick(s.Last))
	sum.Starts += int(count)
	if sum.job != j.Job {
		if sum.job = j.Job; sum.JobCount < maxNamed {
			sum.Jobs = append(sum.Jobs, j.Job.Name)
		}
		sum.JobCount++
	}
	if sum.Group != j.Job.Group {
		sum.Group = ""
	}
}

// skipsSince gives the first of a series' starts that was due at an instant or later, and how many there are from then on.
func skipsSince(s *saltpeter.Skip, since int64) (first int64, count uint64) {
	if s.First >= since || s.Count < 2 || s.Last <= s.First {
		return s.First, s.Count
	}
	before := uint64(math.Ceil(float64(since-s.First) * float64(s.Count-1) / float64(s.Last-s.First)))
	before = min(before, s.Count-1)
	return skipAt(s, before), s.Count - before
}

// explainSkip adds what was in the way.
func (sc *Summarizer) explainSkip(sum *skipSum) {
	switch sum.Reason {
	case saltpeter.SkipOverlap.String():
		if r, ok := sc.View.RunByID(sum.Detail); ok {
			sum.Run = new(runSummary(r, 0))
		}
	case saltpeter.SkipMaintenance.String(), saltpeter.SkipPaused.String():
		pause := sum.Reason == saltpeter.SkipPaused.String()
		for _, w := range sc.View.Windows() {
			if w.Pause == pause && w.CoversJob(sum.job.Name, sum.job.Group) && w.ActiveAt(int64(sum.Last)) {
				sum.Window = new(WindowOf(&w, sc.Now))
				return
			}
		}
	}
}

// SkipOf gives the shape of starts that did not happen.
func SkipOf(s *saltpeter.Skip) api.Skip {
	return api.Skip{Reason: s.Reason.String(), First: tick(s.First), Last: tick(s.Last), Count: s.Count, Detail: s.Detail}
}

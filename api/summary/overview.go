package summary

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/index"
	"github.com/syscollective/saltpeter/internal/cronexpr"
)

// Bounds of an overview.
const (
	maxFailing    = 100
	maxRecovered  = 20
	maxRunning    = 50
	maxNextListed = 10
	lately        = 24 * time.Hour
	frequent      = 10 * time.Minute // jobs that are due more often are not listed among the next
)

// Overview gives the overview of a group, or of everything. Failures that began after since are new; the zero time means 24 hours ago.
func (sc *Summarizer) Overview(ctx context.Context, group string, since time.Time) (api.Overview, error) {
	if since.IsZero() {
		since = sc.Now.Add(-lately)
	}
	out := api.Overview{Failing: []api.JobSummary{}, Recovered: []api.JobSummary{}, Next: []api.Planned{}, Maintenance: []api.Window{}}
	jobs, err := sc.jobs(ctx, group)
	if err != nil {
		return out, err
	}
	out.Jobs = len(jobs)
	var failed, recovered []*jobView
	for _, j := range jobs {
		switch {
		case failing(&j.JobStatus):
			failed = append(failed, j)
		case sc.failedLately(j):
			recovered = append(recovered, j)
		}
	}
	byEnd := func(a, b *jobView) int { return cmp.Compare(b.LastEnd.EndedMillis, a.LastEnd.EndedMillis) }
	slices.SortStableFunc(failed, byEnd)
	slices.SortStableFunc(recovered, byEnd)
	out.Failures = len(failed)
	said := sc.listen(ctx)
	out.Triage = sc.triage(failed, since, said)
	for _, j := range failed[:min(len(failed), maxFailing)] {
		out.Failing = append(out.Failing, sc.jobSummary(j, said))
	}
	for _, j := range recovered[:min(len(recovered), maxRecovered)] {
		out.Recovered = append(out.Recovered, sc.jobSummary(j, nil))
	}
	out.Next, out.FrequentLeftOut = sc.upcoming(jobs)
	out.Skipped = sc.skipped(jobs, sc.Now.Add(-lately), forever)
	out.Running, out.RunningCount = sc.running(jobs, group)
	for _, w := range sc.View.Windows() {
		if shape := WindowOf(&w, sc.Now); shape.Active && !shape.Pause {
			out.Maintenance = append(out.Maintenance, shape)
		}
	}
	out.Minutes, err = sc.minutes(ctx, jobs, group)
	return out, err
}

// jobView is a job with how it has been doing.
type jobView struct {
	saltpeter.JobStatus
	was      *index.Job
	next     api.Time
	machines int    // of its last run on all machines
	place    string // in the list: by group, then by name. No name has a line feed in it
}

// jobLists are all jobs, by name and by place.
type jobLists struct{ named, placed []*jobView }

// jobs gives the jobs of a group, by name. The list is the caller's own.
func (sc *Summarizer) jobs(ctx context.Context, group string) ([]*jobView, error) {
	all, err := sc.allJobs(ctx)
	if err != nil {
		return nil, err
	}
	return slices.DeleteFunc(slices.Clone(all.named), func(j *jobView) bool { return group != "" && j.Job.Group != group }), nil
}

// allJobs makes the lists once: whoever has this state asks for the same.
func (sc *Summarizer) allJobs(ctx context.Context) (*jobLists, error) {
	sc.listsMu.Lock()
	defer sc.listsMu.Unlock()
	if sc.lists != nil {
		return sc.lists, nil
	}
	jobs, names := []*jobView{}, []string{}
	sc.View.Jobs("", func(j saltpeter.JobStatus) bool {
		view := &jobView{JobStatus: j, machines: sc.lastMachineCount(&j), place: j.Job.Group + "\n" + j.Job.Name}
		jobs, names = append(jobs, view), append(names, j.Job.Name)
		return true
	})
	was, err := sc.m.index.Jobs(ctx, names, sc.View.Index())
	if err != nil {
		return nil, err
	}
	for i, j := range jobs {
		j.was = was[i]
		j.next = sc.next(&j.JobStatus, j.was.Usual)
	}
	placed := slices.SortedFunc(slices.Values(jobs), func(a, b *jobView) int { return strings.Compare(a.place, b.place) })
	sc.lists = &jobLists{jobs, placed}
	return sc.lists, nil
}

// failedLately reports whether a job that is ok had a failure in the last 24 hours.
func (sc *Summarizer) failedLately(j *jobView) bool {
	if j.LastEnd == nil || j.LastEnd.State != saltpeter.RunOK || j.LastFail == 0 {
		return false
	}
	r, ok := sc.View.Run(j.LastFail)
	return ok && index.Failed(r.State) && !r.TriedAgain() && r.EndedMillis >= sc.Now.Add(-lately).UnixMilli()
}

// upcoming lists the next starts of the jobs that are not due every few minutes, and counts those that are.
func (sc *Summarizer) upcoming(jobs []*jobView) (next []api.Planned, left int) {
	next = []api.Planned{}
	for _, j := range jobs {
		if j.next == 0 {
			continue
		}
		after, again := cronexpr.Of(&j.Job.Schedule).NextUnix(int64(j.next) / 1000)
		if again && after-int64(j.next)/1000 < int64(frequent/time.Second) {
			left++
			continue
		}
		next = append(next, api.Planned{Job: j.Job.Name, Group: j.Job.Group, At: j.next, Machines: j.machines})
	}
	slices.SortStableFunc(next, func(a, b api.Planned) int { return cmp.Compare(a.At, b.At) })
	return next[:min(len(next), maxNextListed)], left
}

// running lists the runs that go on.
func (sc *Summarizer) running(jobs []*jobView, group string) (runs []api.RunSummary, count int) {
	usual := make(map[string]time.Duration, len(jobs))
	for _, j := range jobs {
		usual[j.Job.Name] = j.was.Usual
	}
	runs = []api.RunSummary{}
	for r := range sc.View.Unfinished {
		if group != "" && r.Group != group {
			continue
		}
		if count++; count <= maxRunning {
			runs = append(runs, sc.told(r, usual[r.Job]))
		}
	}
	return runs, count
}

package summary

import (
	"context"
	"sync"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/index"
	"github.com/syscollective/saltpeter/internal/cronexpr"
)

// minutesAhead is how many minutes after the present one are planned.
const minutesAhead = 60

// minutes counts the starts of jobs.
func (sc *Summarizer) minutes(ctx context.Context, jobs []*jobView, group string) (api.Minutes, error) {
	now := sc.Now.Unix()
	size := index.MinutesBack + 1 + minutesAhead
	first := now/60 - index.MinutesBack
	out := api.Minutes{From: tick(first * 60), OK: make([]int, size), Failed: make([]int, size), Skipped: make([]int, size), Planned: make([]int, size)}
	past, err := sc.m.index.Minutes(ctx, now, sc.View.Index(), func(g string) bool { return group == "" || g == group })
	if err != nil {
		return out, err
	}
	for i, m := range past {
		out.OK[i], out.Failed[i] = m.OK, m.Failed
	}
	for _, j := range jobs {
		if j.Skipped > 0 {
			for _, s := range sc.skips(j.Job.Name, first*60, 0) {
				for i := s.Count; i > 0; i-- {
					at := skipAt(&s, i-1)/60 - first
					if at < 0 {
						break
					}
					if at < int64(size) {
						out.Skipped[at]++
					}
				}
			}
		}
		sc.plan(j, out.Planned[index.MinutesBack:])
	}
	return out, nil
}

// plan adds the starts of a job that will happen, from the present minute on.
func (sc *Summarizer) plan(j *jobView, minutes []int) {
	if j.next == 0 {
		return
	}
	now := sc.Now.Unix()
	from := int64(j.next)/1000/60 - now/60
	if from >= int64(len(minutes)) {
		return
	}
	p := sc.m.plans.from(now/60, cronexpr.Of(&j.Job.Schedule))
	for i := from; i < int64(len(minutes)); i++ {
		minutes[i] += int(p[i])
	}
	if from == 0 { // a part of the present minute is over
		minutes[0] -= int(p[0]) - startsUntil(cronexpr.Of(&j.Job.Schedule), now, (now/60+1)*60)
	}
}

// plan is how often a schedule is due in each of the next minutes.
type plan [minutesAhead + 1]uint8

// plans keeps the plan of each schedule for the time of a minute.
type plans struct {
	mu     sync.Mutex // guards the others
	minute int64
	known  map[*cronexpr.Schedule]*plan
}

// from gives the plan of a schedule from a minute on.
func (p *plans) from(minute int64, s *cronexpr.Schedule) *plan {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.minute != minute || p.known == nil {
		p.minute, p.known = minute, map[*cronexpr.Schedule]*plan{}
	}
	if known := p.known[s]; known != nil {
		return known
	}
	out := &plan{}
	for at, due := s.NextUnix(minute*60 - 1); due && at/60-minute <= minutesAhead; at, due = s.NextUnix(at) {
		out[at/60-minute]++
	}
	p.known[s] = out
	return out
}

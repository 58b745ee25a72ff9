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
	"github.com/syscollective/saltpeter/internal/grep"
)

// Bounds of a timeline.
const (
	maxLanes     = 60
	maxEvents    = 200
	maxDrawn     = 100_000 // runs; of older ones, only those that did not succeed are read
	maxRead      = 2000    // failed runs whose messages are read
	spansInRange = 500     // spans closer than this part of the range are one
	maxRange     = 36 * 24 * time.Hour
)

// laneView is a job on its way to a lane.
type laneView struct {
	*jobView
	runs    int
	failed  []uint64                                 // numbers of runs
	spans   struct{ ok, failed, running []api.Span } // newest first
	skips   []saltpeter.Skip
	trouble int64 // ms: when it last did not go as planned
}

// Timeline tells what happened between two times, and what will.
func (sc *Summarizer) Timeline(ctx context.Context, from, to time.Time, f JobFilter) (api.Timeline, error) {
	out := api.Timeline{Lanes: []api.Lane{}, Calm: []string{}, Events: []api.TimelineEvent{}}
	if err := checkPeriod(from, to, maxRange, "36 days"); err != nil {
		return out, err
	}
	jobs, err := sc.jobs(ctx, f.Group)
	if err != nil {
		return out, err
	}
	found := sc.finder(ctx, f.Query)
	if j := sc.commands(); j != nil && (f.Group == "" || f.Group == j.Job.Group) {
		jobs = append(jobs, j)
	}
	jobs = slices.DeleteFunc(jobs, func(j *jobView) bool { return !found(j) })
	lanes, cutAt := sc.lanes(ctx, jobs, from, to)
	out.CutAt = cutAt
	if ctx.Err() != nil {
		return out, ctx.Err()
	}
	var troubled []*laneView
	for _, l := range lanes {
		out.Failed += len(l.failed)
		out.OK += l.runs - len(l.failed)
		for _, s := range l.skips {
			_, n := skipsSince(&s, from.Unix())
			out.Skipped += int(n)
		}
		switch {
		case l.trouble != 0:
			troubled = append(troubled, l)
		case l.runs > 0:
			out.Calm = append(out.Calm, l.Job.Name)
		case l.Job.OneOff: // it is no job that could have had a start
		default:
			out.Quiet++
			out.Later += btoi(sc.firstStart(l.jobView, from, to) != 0)
		}
	}
	slices.SortStableFunc(troubled, func(a, b *laneView) int { return cmp.Compare(b.trouble, a.trouble) })
	out.Troubled = len(troubled)
	shown := troubled[:min(len(troubled), maxLanes)]
	if strings.TrimSpace(f.Query) != "" { // a search shows the calm jobs too
		for _, l := range lanes {
			if l.trouble == 0 && len(shown) < maxLanes {
				shown = append(shown, l)
			}
		}
	}
	for _, l := range shown {
		out.Lanes = append(out.Lanes, sc.lane(l, from, to))
	}
	out.Events = sc.timelineEvents(ctx, jobs, troubled, from, to)
	out.Unlisted = out.Failed + out.Skipped
	for _, e := range out.Events {
		out.Unlisted -= e.N
	}
	return out, nil
}

// lanes gathers what jobs did in a period, in one walk over its runs. It keeps no runs: a month has millions.
// If there are too many, it omits the successful runs before cutAt.
func (sc *Summarizer) lanes(ctx context.Context, jobs []*jobView, from, to time.Time) (lanes []*laneView, cutAt api.Time) {
	lanes = make([]*laneView, len(jobs))
	byName := make(map[string]*laneView, len(jobs))
	for i, j := range jobs {
		lanes[i] = &laneView{jobView: j}
		byName[j.Job.Name] = lanes[i]
	}
	near := nearIn(from, to)
	take := func(r *saltpeter.Run, _ *saltpeter.Target) bool {
		l := byName[r.Job]
		if l == nil {
			return true
		}
		spans := &l.spans.ok
		switch l.runs++; {
		case !r.State.Final():
			spans = &l.spans.running
		case index.Failed(r.State):
			spans, l.failed, l.trouble = &l.spans.failed, append(l.failed, r.Num), max(l.trouble, r.ClaimedMillis)
		}
		span := api.Span{From: max(api.Time(index.Began(r)), api.TimeOf(from)), To: cmp.Or(api.Time(r.EndedMillis), api.TimeOf(sc.Now)), N: 1}
		*spans = addOlderSpan(*spans, span, near)
		return ctx.Err() == nil
	}
	walk, drawn := saltpeter.RunFilter{SinceMillis: from.UnixMilli(), UntilMillis: to.UnixMilli() + 1, Jobs: func(name string) bool { return byName[name] != nil }}, 0
	sc.View.FindRuns(walk, func(r *saltpeter.Run, _ *saltpeter.Target) bool {
		if drawn++; drawn > maxDrawn {
			cutAt, walk.Before = api.Time(r.ClaimedMillis), r.Num+1
			return false
		}
		return take(r, nil)
	})
	if cutAt != 0 {
		walk.State = func(s saltpeter.RunState) bool { return s != saltpeter.RunOK }
		sc.View.FindRuns(walk, take)
	}
	for _, r := range slices.Backward(slices.Collect(sc.View.Unfinished)) {
		if r.ClaimedMillis < from.UnixMilli() && from.Before(sc.Now) {
			take(r, nil)
		}
	}
	for _, l := range lanes {
		if l.Skipped > 0 {
			l.skips = sc.skipsBetween(l.Job.Name, from.Unix(), to.Unix())
		}
		for _, s := range l.skips {
			l.trouble = max(l.trouble, s.Last*1000)
		}
	}
	return lanes, cutAt
}

// nearIn gives the distance below which two spans of a period are drawn as one.
func nearIn(from, to time.Time) api.Time { return api.Time(to.Sub(from).Milliseconds() / spansInRange) }

// addOlderSpan is addSpan for a list that has the newest first. A long span may take in several later ones.
func addOlderSpan(spans []api.Span, s api.Span, near api.Time) []api.Span {
	for n := len(spans); n > 0 && spans[n-1].From-s.To < near; n-- {
		s = api.Span{From: min(s.From, spans[n-1].From), To: max(s.To, spans[n-1].To), N: s.N + spans[n-1].N}
		spans = spans[:n-1]
	}
	return append(spans, s)
}

// lane draws a job.
func (sc *Summarizer) lane(l *laneView, from, to time.Time) api.Lane {
	out, near := api.Lane{Job: l.Job.Name, Group: l.Job.Group, OK: l.spans.ok, Failed: l.spans.failed, Running: l.spans.running}, nearIn(from, to)
	for _, spans := range [][]api.Span{out.OK, out.Failed, out.Running} {
		slices.Reverse(spans)
	}
	for _, s := range l.skips {
		first, n := skipsSince(&s, from.Unix())
		if gap := tick(s.Last-first) / api.Time(max(n, 2)-1); n > 1 && gap > near { // they can be told apart
			for i := s.Count - n; i < s.Count; i++ {
				at := tick(skipAt(&s, i))
				out.Skipped = addSpan(out.Skipped, api.Span{From: at, To: at, N: 1}, near)
			}
			continue
		}
		out.Skipped = addSpan(out.Skipped, api.Span{From: tick(first), To: tick(s.Last), N: int(n)}, near)
	}
	out.Planned = sc.plannedSpans(l.jobView, from, to)
	for _, w := range sc.View.Windows() {
		if begin, end := api.Time(w.FromMillis), cmp.Or(api.Time(w.End()), api.TimeOf(to)); w.CoversJob(l.Job.Name, l.Job.Group) && begin < api.TimeOf(to) && end > api.TimeOf(from) {
			out.Off = append(out.Off, api.Span{From: max(begin, api.TimeOf(from)), To: min(end, api.TimeOf(to)), N: 1})
		}
	}
	for _, list := range []*[]api.Span{&out.OK, &out.Failed, &out.Skipped, &out.Running, &out.Planned, &out.Off} {
		if *list == nil {
			*list = []api.Span{}
		}
	}
	return out
}

// firstStart gives the first start of a job that will happen in a period, in seconds; 0 if there is none.
func (sc *Summarizer) firstStart(j *jobView, from, to time.Time) int64 {
	if j.next == 0 || j.next > api.TimeOf(to) {
		return 0
	}
	at, due := free(cronexpr.Of(&j.Job.Schedule), sc.holds.over(j.Job.Name, j.Job.Group), max(int64(j.next)/1000, from.Unix())-1)
	if !due || at > to.Unix() {
		return 0
	}
	return at
}

// plannedSpans lists the starts of a job that will happen in a period.
func (sc *Summarizer) plannedSpans(j *jobView, from, to time.Time) (spans []api.Span) {
	s, windows, first := cronexpr.Of(&j.Job.Schedule), sc.holds.over(j.Job.Name, j.Job.Group), sc.firstStart(j, from, to)
	for at, due := first, first != 0; due && at <= to.Unix(); at, due = free(s, windows, at) {
		spans = addSpan(spans, api.Span{From: tick(at), To: tick(at), N: 1}, nearIn(from, to))
	}
	return spans
}

// addSpan adds a span to those before it. It is one with the last if it lies near.
func addSpan(spans []api.Span, s api.Span, near api.Time) []api.Span {
	if n := len(spans); n > 0 && s.From-spans[n-1].To < near {
		spans[n-1].To = max(spans[n-1].To, s.To)
		spans[n-1].N += s.N
		return spans
	}
	return append(spans, s)
}

// timelineEvents tells what did not go as planned.
func (sc *Summarizer) timelineEvents(ctx context.Context, jobs []*jobView, lanes []*laneView, from, to time.Time) []api.TimelineEvent {
	var events []api.TimelineEvent
	for _, s := range sc.skipped(jobs, from, to.Unix()) {
		e := api.TimelineEvent{State: s.Reason, First: s.First, Last: s.Last, N: s.Starts, Jobs: s.Jobs, JobCount: s.JobCount, Window: s.Window}
		if s.Run != nil {
			e.Run = s.Run.ID
		}
		events = append(events, e)
	}
	failures := sc.failureEvents(ctx, lanes)
	events = append(events[:min(len(events), max(maxEvents-len(failures), maxEvents/4))], failures...)
	events = events[:min(len(events), maxEvents)]
	slices.SortStableFunc(events, func(a, b api.TimelineEvent) int { return cmp.Compare(b.Last, a.Last) })
	return append([]api.TimelineEvent{}, events...)
}

// failureEvents groups each job's failed runs by message. It reads the newest run of every job first, then the one before, and so on: a job
// that fails all the time hides no other.
func (sc *Summarizer) failureEvents(ctx context.Context, lanes []*laneView) (events []api.TimelineEvent) {
	said, known := sc.listen(ctx), map[[3]string]int{}
	lanes = slices.Clone(lanes)
	for round, read := 0, 0; len(lanes) > 0 && read < maxRead; round++ {
		lanes = slices.DeleteFunc(lanes, func(l *laneView) bool { return len(l.failed) <= round })
		for _, l := range lanes[:min(len(lanes), maxRead-read)] {
			read++
			r, _ := sc.View.Run(l.failed[round])
			e, message := failedEvent(r, said)
			key := [3]string{r.Job, e.State, message}
			if i, ok := known[key]; ok {
				events[i].First = e.First
				events[i].N++
			} else {
				known[key], events = len(events), append(events, e)
			}
		}
	}
	return events
}

// failedEvent also gives the run's message in a form that is equal for runs that failed in the same way.
func failedEvent(r *saltpeter.Run, said *listener) (e api.TimelineEvent, message string) {
	at := cmp.Or(tick(r.Tick), api.Time(r.ClaimedMillis))
	e = api.TimelineEvent{State: r.State.String(), First: at, Last: at, N: 1, Jobs: []string{r.Job}, JobCount: 1, Run: r.ID, Failed: true}
	first := said.first(r)
	if first == nil {
		return e, ""
	}
	if e.State, e.Line = first.State, first.Line; first.Machine != "" {
		e.Line = first.Machine + ": " + first.Line
	}
	return e, failureMessage(first)
}

// failureMessage gives a text that is equal for failures that differ only in numbers and in the machine.
func failureMessage(f *api.FirstFailure) string { return string(grep.Message(nil, f.Line, f.Machine)) }

// SameFailure reports whether two runs failed in the same way.
func SameFailure(a, b *api.FirstFailure) bool {
	return a != nil && b != nil && a.State == b.State && failureMessage(a) == failureMessage(b)
}

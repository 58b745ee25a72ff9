package summary

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/index"
	"github.com/syscollective/saltpeter/internal/grep"
)

// Bounds of messages.
const (
	maxMessages    = 5000 // different ones in an answer
	maxRunMessages = 500  // different ones in one run
	maxExamples    = 5
	maxJobNames    = 10
	maxChartSteps  = 64
)

// Messages groups the lines that match a search by their message. Without a search text it groups the last line of each machine that failed,
// or that has the outcome which the query asks for. Set Budget.
func (sc *Summarizer) Messages(ctx context.Context, s Search) (api.Messages, error) {
	g := newMessageGroups(&s, nil, sc.Now.UnixMilli()) // replaced once the oldest run is known
	var p *grep.Pattern
	if s.Text != "" {
		var err error
		if p, err = s.pattern(); err != nil {
			return g.sorted(s.Limit), err
		}
	}
	end, err := sc.runSearch(ctx, &s, func(scope searchScope) (api.SearchEnd, error) {
		g = newMessageGroups(&s, scope.oldest, sc.Now.UnixMilli())
		if p == nil {
			return sc.groupFailures(ctx, &s, scope, g)
		}
		return sc.groupMatches(ctx, &s, scope, p, g)
	})
	g.out.SearchEnd = end
	return g.sorted(s.Limit), err
}

func (sc *Summarizer) groupMatches(
	ctx context.Context, s *Search, scope searchScope, p *grep.Pattern, g *messageGroups,
) (api.SearchEnd, error) {
	w := sweep[runMessages]{
		add: func(m *runMessages, r *saltpeter.Run, t *saltpeter.Target, l *grep.Line) bool {
			return g.addLine(m, matchingLine(r, t, l, p))
		},
		done:  func(r *saltpeter.Run, m *runMessages) bool { g.addRun(r, m); return true },
		alive: func(uint64) bool { return true },
	}
	return w.run(ctx, sc, s, scope, p)
}

func (sc *Summarizer) groupFailures(
	ctx context.Context, s *Search, scope searchScope, g *messageGroups,
) (api.SearchEnd, error) {
	until := cmp.Or(scope.until, time.Now().Add(time.Hour))
	if s.Outcome == nil {
		s.Outcome = index.IsFailure
	}
	l := &listener{ctx, sc.m, sc.View, until.Add(overtime)}
	for before, first := s.Before, true; ; {
		var err error
		before = s.walkSlice(sc.View, before, func(r *saltpeter.Run, _ *saltpeter.Target) bool {
			if !first && time.Now().After(until) {
				return false
			}
			first = false
			sc.m.searches.pause(func() {})
			err = cmp.Or(ctx.Err(), g.addLastLines(l, &s.RunQuery, r))
			return err == nil
		})
		sc.m.searches.pause(func() {})
		if err = cmp.Or(ctx.Err(), err); err != nil || before == 0 || time.Now().After(until) {
			end := endAt(sc.View, before, scope.oldest)
			end.Missing = g.missing
			return end, err
		}
	}
}

// addLastLines adds the last line of each machine of a run that a query asks about.
func (g *messageGroups) addLastLines(l *listener, q *RunQuery, r *saltpeter.Run) (err error) {
	var m runMessages
	missing := false
	l.v.Outcomes(r.Num, func(i uint32, machine string, state saltpeter.TargetState) bool {
		if !q.PassesTarget(machine, state) {
			return true
		}
		l.v.TargetsOf(r.Num, i, func(t saltpeter.Target) bool {
			gone := t.Stored == 0 && t.LeftOut > 0 // restores before Rules5 didn't set OutputDropped
			missing = missing || gone
			if _, read := l.end(&t); !read {
				err = saltpeter.Errorf(saltpeter.CodeUnavailable, "this node can't read the output of %s in run %s", machine, r.ID).WithHint("try again, or ask another node")
			} else if line := l.lastLine(&t); line == "" && gone {
				m.ungrouped++
				g.out.UngroupedMissing += btoi(r.OutputDropped)
			} else {
				g.addLine(&m, foundLine(r, &t, cmp.Or(t.EndedMillis, r.ClaimedMillis), line))
			}
			return false
		})
		return err == nil
	})
	if missing && r.OutputDropped {
		addMissingRun(&g.missing, r)
	}
	g.addRun(r, &m)
	return err
}

// runMessages are the messages of one run.
type runMessages struct {
	byKey     map[string]*runMessage
	ungrouped int
}

type runMessage struct {
	last     api.FoundLine
	first    api.Time
	lines    int
	machines numberSet
}

// messageGroups collects the messages of runs, which come newest first.
type messageGroups struct {
	out            api.Messages
	byKey          map[string]*messageGroup
	machines, jobs numbering
	allMachines    numberSet
	missing        api.MissingOutput // runs whose last lines are gone
	key            []byte            // reused
}

type messageGroup struct {
	api.Message
	machines, jobs numberSet
}

// numbering gives names small numbers, for a numberSet.
type numbering map[string]int

func (n numbering) of(name string) int {
	number, known := n[name]
	if !known {
		number = len(n)
		n[name] = number
	}
	return number
}

// newMessageGroups lays out the chart: over the time that the search asks about, or else from the oldest run until now.
func newMessageGroups(s *Search, oldest *saltpeter.Run, now int64) *messageGroups {
	from, to := s.SinceMillis, min(cmp.Or(s.UntilMillis, now+1)-1, now)
	if from == 0 && oldest != nil {
		from = oldest.ClaimedMillis
	}
	from = min(cmp.Or(from, to), to)
	step := time.Minute.Milliseconds()
	for factors := []int64{5, 3, 2, 2, 3, 2}; to/step-from/step >= maxChartSteps; { // 5, 15, 30 minutes, 1, 3, 6, 12, 24 hours
		if step *= factors[0]; len(factors) > 1 {
			factors = factors[1:]
		}
	}
	return &messageGroups{byKey: map[string]*messageGroup{}, machines: numbering{}, jobs: numbering{},
		out: api.Messages{ChartFrom: api.Time(from / step * step), ChartStepMillis: step, Chart: make([]int, to/step-from/step+1)}}
}

// addLine adds a line to the messages of its run, and reports whether that is a new message there.
func (g *messageGroups) addLine(to *runMessages, l api.FoundLine) bool {
	if g.key = grep.Message(g.key[:0], l.Line, l.Machine); len(g.key) == 0 {
		g.key = fmt.Appendf(g.key, "\n%s %d", l.State, l.Code) // machines that printed nothing differ by how they ended
	}
	m, known := to.byKey[string(g.key)]
	switch {
	case known:
	case len(to.byKey) == maxRunMessages:
		to.ungrouped++
		return false
	default:
		if m = (&runMessage{last: l, first: l.Time}); to.byKey == nil {
			to.byKey = map[string]*runMessage{}
		}
		to.byKey[string(g.key)] = m
	}
	if l.Time > m.last.Time {
		m.last = l
	}
	m.first, m.lines = min(m.first, l.Time), m.lines+1
	m.machines.add(g.machines.of(l.Machine))
	return !known
}

func (g *messageGroups) addRun(r *saltpeter.Run, said *runMessages) {
	if g.out.Ungrouped += said.ungrouped; len(said.byKey) == 0 {
		return
	}
	step := min(max((r.ClaimedMillis-int64(g.out.ChartFrom))/g.out.ChartStepMillis, 0), int64(len(g.out.Chart)-1))
	job := g.jobs.of(r.Job)
	g.out.Runs++
	g.out.Chart[step]++
	for key, m := range said.byKey {
		g.allMachines.addAll(&m.machines)
		group := g.byKey[key]
		if group == nil && len(g.byKey) == maxMessages {
			g.out.Ungrouped += m.lines
			continue
		}
		if group == nil {
			pattern := string(grep.Message(nil, m.last.Line, m.last.Machine))
			group = &messageGroup{Message: api.Message{Pattern: pattern, First: m.first, Chart: make([]int, len(g.out.Chart))}}
			g.byKey[key] = group
		}
		group.Runs, group.Lines = group.Runs+1, group.Lines+m.lines
		group.First, group.Last = min(group.First, m.first), max(group.Last, m.last.Time)
		group.Chart[step]++
		if len(group.Examples) < maxExamples {
			group.Examples = append(group.Examples, m.last)
		}
		if !group.jobs.has(job) && len(group.JobNames) < maxJobNames {
			group.JobNames = append(group.JobNames, r.Job)
		}
		group.jobs.add(job)
		group.machines.addAll(&m.machines)
	}
}

func (g *messageGroups) sorted(limit int) api.Messages {
	out := g.out
	out.Messages, out.Machines, out.Jobs, out.Items = len(g.byKey), g.allMachines.size(), len(g.jobs), []api.Message{}
	for _, key := range slices.Sorted(maps.Keys(g.byKey)) {
		group := g.byKey[key]
		group.Machines, group.Jobs = group.machines.size(), group.jobs.size()
		out.Items = append(out.Items, group.Message)
	}
	slices.SortStableFunc(out.Items, func(a, b api.Message) int {
		return cmp.Or(cmp.Compare(b.Runs, a.Runs), cmp.Compare(b.Machines, a.Machines), cmp.Compare(b.Last, a.Last))
	})
	if limit > 0 {
		out.Items = out.Items[:min(limit, len(out.Items))]
	}
	return out
}

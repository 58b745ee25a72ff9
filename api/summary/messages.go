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

// Limits on grouping output lines into messages.
const (
	maxMessages    = 5000 // distinct messages in one response
	maxRunMessages = 500  // distinct messages in one run
	maxExamples    = 5
	maxJobNames    = 10
	maxChartSteps  = 64
)

// Messages groups the output lines that match a search by message. A search without text groups the last output line of
// each selected machine instead. search.Outcome selects those machines, and defaults to the failed ones. Callers should
// set search.Budget.
func (s *Summarizer) Messages(ctx context.Context, search Search) (api.Messages, error) {
	// This value is replaced once the oldest run is known.
	groups := newMessageGroups(&search, nil, s.Now.UnixMilli())
	var pattern *grep.Pattern
	if search.Text != "" {
		var err error
		if pattern, err = search.compilePattern(); err != nil {
			return groups.toAPI(search.Limit), err
		}
	}
	end, err := s.runSearch(ctx, &search, func(scope searchScope) (api.SearchEnd, error) {
		groups = newMessageGroups(&search, scope.oldest, s.Now.UnixMilli())
		if pattern == nil {
			return s.groupLastLines(ctx, &search, scope, groups)
		}
		return s.groupMatchingLines(ctx, &search, scope, pattern, groups)
	})
	groups.out.SearchEnd = end
	return groups.toAPI(search.Limit), err
}

// groupMatchingLines adds the output lines that match the pattern to the message groups.
func (s *Summarizer) groupMatchingLines(
	ctx context.Context, search *Search, scope searchScope, pattern *grep.Pattern, groups *messageGroups,
) (api.SearchEnd, error) {
	scanner := runScanner[runMessages]{
		onLine: func(m *runMessages, r *saltpeter.Run, t *saltpeter.Target, line *grep.Line) bool {
			return groups.addLine(m, newMatchingLine(r, t, line, pattern))
		},
		onRun:     func(r *saltpeter.Run, m *runMessages) bool { groups.addRun(r, m); return true },
		keepAlive: func(uint64) bool { return true },
	}
	return scanner.scan(ctx, s, search, scope, pattern)
}

// groupLastLines adds the last output line of each selected machine to the message groups. By default it selects the
// failed machines.
func (s *Summarizer) groupLastLines(
	ctx context.Context, search *Search, scope searchScope, groups *messageGroups,
) (api.SearchEnd, error) {
	deadline := cmp.Or(scope.deadline, time.Now().Add(time.Hour))
	if search.Outcome == nil {
		search.Outcome = index.IsFailure
	}
	lastLines := &lastLineReader{ctx, s.service, s.View, deadline.Add(maxSearchOvertime)}
	for before, isFirstRun := search.Before, true; ; {
		var err error
		before = search.walkOneStep(s.View, before, func(r *saltpeter.Run, _ *saltpeter.Target) bool {
			if !isFirstRun && time.Now().After(deadline) {
				return false
			}
			isFirstRun = false
			s.service.searchLimiter.releaseWorkerDuring(func() {})
			err = cmp.Or(ctx.Err(), groups.addLastLines(lastLines, &search.RunQuery, r))
			return err == nil
		})
		s.service.searchLimiter.releaseWorkerDuring(func() {})
		if err = cmp.Or(ctx.Err(), err); err != nil || before == 0 || time.Now().After(deadline) {
			end := newSearchEnd(s.View, before, scope.oldest)
			end.Missing = groups.missing
			return end, err
		}
	}
}

// addLastLines adds the last output line of each machine in r that matches q.
func (g *messageGroups) addLastLines(lastLines *lastLineReader, q *RunQuery, r *saltpeter.Run) (err error) {
	var messages runMessages
	anyMissing := false
	lastLines.view.Outcomes(r.Num, func(position uint32, machine string, state saltpeter.TargetState) bool {
		if !q.PassesTarget(machine, state) {
			return true
		}
		lastLines.view.TargetsOf(r.Num, position, func(t saltpeter.Target) bool {
			// Restores before Rules5 didn't set OutputDropped, so check the target itself.
			outputMissing := t.Stored == 0 && t.LeftOut > 0
			anyMissing = anyMissing || outputMissing
			if _, ok := lastLines.outputTailOf(&t); !ok {
				err = saltpeter.Errorf(saltpeter.CodeUnavailable, "this node can't read the output of %s in run %s",
					machine, r.ID).WithHint("try again, or ask another node")
			} else if line := lastLines.lastLine(&t); line == "" && outputMissing {
				messages.ungrouped++
				g.out.UngroupedMissing += boolToInt(r.OutputDropped)
			} else {
				g.addLine(&messages, newFoundLine(r, &t, cmp.Or(t.EndedMillis, r.ClaimedMillis), line))
			}
			return false
		})
		return err == nil
	})
	if anyMissing && r.OutputDropped {
		addMissingRun(&g.missing, r)
	}
	g.addRun(r, &messages)
	return err
}

// runMessages holds the messages of one run.
type runMessages struct {
	byKey     map[string]*runMessage
	ungrouped int
}

type runMessage struct {
	lastLine  api.FoundLine
	firstTime api.Time
	lines     int
	machines  bitSet
}

// messageGroups merges the messages of many runs. Runs must be added newest first.
type messageGroups struct {
	out            api.Messages
	byKey          map[string]*messageGroup
	machines, jobs nameIDs
	allMachines    bitSet
	missing        api.MissingOutput // runs whose last lines are no longer stored
	keyBuf         []byte            // reused to avoid allocations
}

type messageGroup struct {
	api.Message
	machines, jobs bitSet
}

// nameIDs assigns small consecutive integers to names, so that they can be stored in a bitSet.
type nameIDs map[string]int

func (n nameIDs) idFor(name string) int {
	id, known := n[name]
	if !known {
		id = len(n)
		n[name] = id
	}
	return id
}

// newMessageGroups returns an empty collection whose chart spans the period of the search. If the search has no period,
// the chart spans the time from oldestRun to the present.
func newMessageGroups(search *Search, oldestRun *saltpeter.Run, nowMillis int64) *messageGroups {
	from := search.SinceMillis
	to := min(cmp.Or(search.UntilMillis, nowMillis+1)-1, nowMillis)
	if from == 0 && oldestRun != nil {
		from = oldestRun.ClaimedMillis
	}
	from = min(cmp.Or(from, to), to)
	step := time.Minute.Milliseconds()
	// The step grows from 1 minute to 5, 15 and 30 minutes, then to 1, 3, 6, 12 and 24 hours, and so on.
	for factors := []int64{5, 3, 2, 2, 3, 2}; to/step-from/step >= maxChartSteps; {
		step *= factors[0]
		if len(factors) > 1 {
			factors = factors[1:]
		}
	}
	return &messageGroups{
		byKey:    map[string]*messageGroup{},
		machines: nameIDs{},
		jobs:     nameIDs{},
		out: api.Messages{
			ChartFrom: api.Time(from / step * step), ChartStepMillis: step, Chart: make([]int, to/step-from/step+1),
		},
	}
}

// addLine adds line to the messages of its run. It reports whether the line started a new message in that run.
func (g *messageGroups) addLine(messages *runMessages, line api.FoundLine) bool {
	g.keyBuf = grep.AppendNormalized(g.keyBuf[:0], line.Line, line.Machine)
	if len(g.keyBuf) == 0 {
		// Machines that printed nothing are grouped by their state and exit code.
		g.keyBuf = fmt.Appendf(g.keyBuf, "\n%s %d", line.State, line.Code)
	}
	msg, known := messages.byKey[string(g.keyBuf)]
	if !known {
		if len(messages.byKey) == maxRunMessages {
			messages.ungrouped++
			return false
		}
		msg = &runMessage{lastLine: line, firstTime: line.Time}
		if messages.byKey == nil {
			messages.byKey = map[string]*runMessage{}
		}
		messages.byKey[string(g.keyBuf)] = msg
	}
	if line.Time > msg.lastLine.Time {
		msg.lastLine = line
	}
	msg.firstTime = min(msg.firstTime, line.Time)
	msg.lines++
	msg.machines.add(g.machines.idFor(line.Machine))
	return !known
}

// addRun merges the messages of the run r into the totals.
func (g *messageGroups) addRun(r *saltpeter.Run, messages *runMessages) {
	g.out.Ungrouped += messages.ungrouped
	if len(messages.byKey) == 0 {
		return
	}
	step := min(max((r.ClaimedMillis-int64(g.out.ChartFrom))/g.out.ChartStepMillis, 0), int64(len(g.out.Chart)-1))
	job := g.jobs.idFor(r.Job)
	g.out.Runs++
	g.out.Chart[step]++
	for key, msg := range messages.byKey {
		g.allMachines.addAll(&msg.machines)
		group := g.byKey[key]
		if group == nil && len(g.byKey) == maxMessages {
			g.out.Ungrouped += msg.lines
			continue
		}
		if group == nil {
			pattern := string(grep.AppendNormalized(nil, msg.lastLine.Line, msg.lastLine.Machine))
			group = &messageGroup{
				Message: api.Message{Pattern: pattern, First: msg.firstTime, Chart: make([]int, len(g.out.Chart))},
			}
			g.byKey[key] = group
		}
		group.Runs++
		group.Lines += msg.lines
		group.First = min(group.First, msg.firstTime)
		group.Last = max(group.Last, msg.lastLine.Time)
		group.Chart[step]++
		if len(group.Examples) < maxExamples {
			group.Examples = append(group.Examples, msg.lastLine)
		}
		if !group.jobs.has(job) && len(group.JobNames) < maxJobNames {
			group.JobNames = append(group.JobNames, r.Job)
		}
		group.jobs.add(job)
		group.machines.addAll(&msg.machines)
	}
}

// toAPI returns up to limit messages, with the message that occurs in the most runs first. A limit of 0 means all.
func (g *messageGroups) toAPI(limit int) api.Messages {
	out := g.out
	out.Messages = len(g.byKey)
	out.Machines = g.allMachines.size()
	out.Jobs = len(g.jobs)
	out.Items = []api.Message{}
	for _, key := range slices.Sorted(maps.Keys(g.byKey)) {
		group := g.byKey[key]
		group.Machines = group.machines.size()
		group.Jobs = group.jobs.size()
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

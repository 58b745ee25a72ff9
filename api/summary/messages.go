package summary

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/index"
	"github.com/syscollective/saltpeter/internal/failure"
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

// GroupOutputLines searches the output of runs for search.Text, and groups similar matching lines. Callers should set a
// time limit in search.Budget.
//
// If search.Text is empty, GroupOutputLines groups one line per failed machine instead, typically its error message.
// Set search.Outcome to select machines with other results. A run may have no selected machine at all. If
// search.Unsuccessful is set, that run's end reason is used as its line.
func (s *Summarizer) GroupOutputLines(ctx context.Context, search Search) (api.Messages, error) {
	// This value is replaced once the oldest run is known.
	groups := newOutputLineGrouper(&search, nil, s.Now.UnixMilli())
	var pattern *grep.Pattern
	if search.Text != "" {
		var err error
		if pattern, err = search.compilePattern(); err != nil {
			return groups.toAPI(search.Limit), err
		}
	}
	end, err := s.runSearchWithLimiter(ctx, &search, func(scope searchRunRange) (api.SearchEnd, error) {
		groups = newOutputLineGrouper(&search, scope.oldest, s.Now.UnixMilli())
		if pattern == nil {
			return s.groupLastOutputLines(ctx, &search, scope, groups)
		}
		return s.groupMatchingLines(ctx, &search, scope, pattern, groups)
	})
	groups.out.SearchEnd = end
	return groups.toAPI(search.Limit), err
}

// groupMatchingLines adds the output lines that match the pattern to the message groups.
func (s *Summarizer) groupMatchingLines(
	ctx context.Context, search *Search, scope searchRunRange, pattern *grep.Pattern, groups *outputLineGrouper,
) (api.SearchEnd, error) {
	scanner := runOutputScanner[runLineGroups]{
		includesReasons: true,
		onLine: func(m *runLineGroups, r *saltpeter.Run, t *saltpeter.Target, line *grep.MatchedLine) bool {
			return groups.addLine(m, newMatchingLine(r, t, line, pattern))
		},
		onRun:     func(r *saltpeter.Run, m *runLineGroups) bool { groups.addRun(r, m); return true },
		keepAlive: func(uint64) bool { return true },
	}
	return scanner.scan(ctx, s, search, scope, pattern)
}

// groupLastOutputLines adds one line per selected machine to groups: the line that explains the machine's result.
// Unless search.Outcome says otherwise, it selects the failed machines.
func (s *Summarizer) groupLastOutputLines(
	ctx context.Context, search *Search, scope searchRunRange, groups *outputLineGrouper,
) (api.SearchEnd, error) {
	deadline := cmp.Or(scope.deadline, time.Now().Add(time.Hour))
	if search.Outcome == nil && !search.Unsuccessful {
		search.Outcome = index.IsFailure
	}
	lastLines := &lastOutputLineReader{ctx, s.service, s.View, deadline.Add(maxSearchOvertime)}
	for before, isFirstRun := search.Before, true; ; {
		var err error
		before = search.walkOneBatch(s.View, before, func(r *saltpeter.Run, _ *saltpeter.Target) bool {
			if !isFirstRun && time.Now().After(deadline) {
				return false
			}
			isFirstRun = false
			s.service.searchLimiter.yieldWorkerSlotWhile(func() {})
			err = cmp.Or(ctx.Err(), groups.addLastLines(lastLines, &search.RunQuery, r))
			return err == nil
		})
		s.service.searchLimiter.yieldWorkerSlotWhile(func() {})
		if err = cmp.Or(ctx.Err(), err); err != nil || before == 0 || time.Now().After(deadline) {
			end := newSearchProgress(s.View, before, scope.oldest)
			end.Missing = groups.missing
			return end, err
		}
	}
}

// addLastLines adds one line for each machine in r that matches q: the line that explains the machine's result, such as
// its error message.
func (g *outputLineGrouper) addLastLines(lastLines *lastOutputLineReader, q *RunQuery, r *saltpeter.Run) (err error) {
	var messages runLineGroups
	anyMissing, anyMatched := false, false
	lastLines.view.Outcomes(r.Num, func(position uint32, machine string, state saltpeter.TargetState) bool {
		if !q.MatchesMachine(machine, state) || (q.Outcome == nil && !index.IsFailure(state)) {
			return true
		}
		anyMatched = true
		lastLines.view.TargetsOf(r.Num, position, func(t saltpeter.Target) bool {
			// Restores before Rules5 didn't set OutputDropped, so check the target itself.
			outputMissing := t.Stored == 0 && t.LeftOut > 0
			anyMissing = anyMissing || outputMissing
			if _, ok := lastLines.outputTailOf(&t); !ok {
				err = saltpeter.Errorf(saltpeter.CodeUnavailable, "this node can't read the output of %s in run %s",
					machine, r.ID).WithHint("try again, or ask another node")
			} else if line := lastLines.messageOf(&t); line == "" && outputMissing {
				messages.ungrouped++
				g.out.UngroupedMissing += boolToInt(r.OutputDropped)
			} else {
				g.addLine(&messages, newFoundLine(r, &t, cmp.Or(t.EndedMillis, r.ClaimedMillis), line))
			}
			return false
		})
		return err == nil
	})
	if !anyMatched && q.Unsuccessful && (len(q.Machines) == 0 || r.State == saltpeter.RunKilled) {
		g.addLine(&messages, runEndReasonAsFoundLine(r))
	}
	if anyMissing && r.OutputDropped {
		countRunWithMissingOutput(&g.missing, r)
	}
	g.addRun(r, &messages)
	return err
}

// runEndReasonAsFoundLine returns a line that says why r ended without success, although no machine failed.
func runEndReasonAsFoundLine(r *saltpeter.Run) api.FoundLine {
	reason := r.Text
	if r.State == saltpeter.RunKilled {
		reason = "killed by " + r.KilledBy
	}
	line := newFoundLine(r, &saltpeter.Target{}, cmp.Or(r.EndedMillis, r.ClaimedMillis), sanitizeLine(reason))
	line.State = r.State.String()
	return line
}

// runLineGroups holds the output lines of one run, with similar lines grouped together.
type runLineGroups struct {
	byKey     map[string]*runLineGroup
	ungrouped int
}

type runLineGroup struct {
	lastLine  api.FoundLine
	firstTime api.Time
	lines     failure.Group
	machines  bitSet
}

// outputLineGrouper groups similar output lines across many runs. Runs must be added newest first.
type outputLineGrouper struct {
	out            api.Messages
	byKey          map[string]*outputLineGroup
	machines, jobs nameInterner
	allMachines    bitSet
	missing        api.MissingOutput  // runs whose last lines are no longer stored
	parsed         failure.ParsedLine // reused to avoid allocations
}

type outputLineGroup struct {
	api.Message
	lines          failure.Group
	machines, jobs bitSet
}

// nameInterner assigns small consecutive integers to names, so that they can be stored in a bitSet.
type nameInterner map[string]int

func (n nameInterner) idFor(name string) int {
	id, known := n[name]
	if !known {
		id = len(n)
		n[name] = id
	}
	return id
}

// newOutputLineGrouper returns an empty grouper. Its histogram over time covers the search's period, which defaults to
// the time from oldestRun until now.
func newOutputLineGrouper(search *Search, oldestRun *saltpeter.Run, nowMillis int64) *outputLineGrouper {
	from := cmp.Or(search.SinceMillis, search.ActiveSinceMillis)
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
	return &outputLineGrouper{
		byKey:    map[string]*outputLineGroup{},
		machines: nameInterner{},
		jobs:     nameInterner{},
		out: api.Messages{
			ChartFrom: api.Time(from / step * step), ChartStepMillis: step, Chart: make([]int, to/step-from/step+1),
		},
	}
}

// addLine adds an output line to the group of similar lines in its run. It reports whether it had to create a new
// group.
func (g *outputLineGrouper) addLine(messages *runLineGroups, line api.FoundLine) bool {
	g.parsed.Parse(line.Line, line.Machine)
	key := g.parsed.Key
	if len(key) == 0 {
		// Machines that printed nothing are grouped by their state and exit code.
		key = fmt.Appendf(key, "\n%s %d", line.State, line.Code)
	}
	msg, known := messages.byKey[string(key)]
	if !known {
		if len(messages.byKey) == maxRunMessages {
			messages.ungrouped++
			return false
		}
		msg = &runLineGroup{lastLine: line, firstTime: line.Time}
		if messages.byKey == nil {
			messages.byKey = map[string]*runLineGroup{}
		}
		messages.byKey[string(key)] = msg
	}
	if line.Time > msg.lastLine.Time {
		msg.lastLine = line
	}
	msg.firstTime = min(msg.firstTime, line.Time)
	msg.lines.Add(&g.parsed)
	if line.Machine != "" {
		msg.machines.add(g.machines.idFor(line.Machine))
	}
	return !known
}

// addRun merges the line groups of one run into the groups of all runs.
func (g *outputLineGrouper) addRun(r *saltpeter.Run, messages *runLineGroups) {
	g.out.Ungrouped += messages.ungrouped
	if len(messages.byKey) == 0 {
		return
	}
	step := min(max((r.ClaimedMillis-int64(g.out.ChartFrom))/g.out.ChartStepMillis, 0), int64(len(g.out.Chart)-1))
	job := g.jobs.idFor(r.Job)
	g.out.Runs++
	g.out.Chart[step]++
	mergeLinesSplitByHostname(messages.byKey)
	for key, msg := range messages.byKey {
		g.allMachines.addAll(&msg.machines)
		group := g.byKey[key]
		if group == nil && len(g.byKey) == maxMessages {
			g.out.Ungrouped += msg.lines.Count()
			continue
		}
		if group == nil {
			pattern, _, _ := strings.Cut(key, "\n") // see addLine
			group = &outputLineGroup{
				Message: api.Message{Pattern: pattern, First: msg.firstTime, Chart: make([]int, len(g.out.Chart))},
			}
			g.byKey[key] = group
		}
		group.Runs++
		group.lines.Merge(&msg.lines)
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

// toAPI returns up to limit groups of similar lines, sorted by the number of runs that printed them, highest first. A
// limit of 0 means no limit.
func (g *outputLineGrouper) toAPI(limit int) api.Messages {
	mergeLinesSplitByHostname(g.byKey)
	out := g.out
	out.Messages = len(g.byKey)
	out.Machines = g.allMachines.size()
	out.Jobs = len(g.jobs)
	out.Items = []api.Message{}
	for _, key := range slices.Sorted(maps.Keys(g.byKey)) {
		group := g.byKey[key]
		group.Text = group.lines.Text()
		group.Lines = group.lines.Count()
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

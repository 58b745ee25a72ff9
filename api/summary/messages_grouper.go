package summary

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/text/failure"
)

// This file groups similar output lines into messages. Lines are similar if they differ only in values such as numbers,
// IDs or the machine's name. For example, "disk 91% full" and "disk 97% full" have the same key, so they are one
// message.
//
// Grouping has two stages. addLine groups the lines within one run. addRun then adds that run's groups to the totals,
// so that each run counts once per message.

const (
	// maxMessages limits how many distinct messages are tracked for one response.
	maxMessages = 5000
	// maxRunMessages limits how many distinct messages are tracked in the output of one run.
	maxRunMessages = 500
	// maxExamples limits how many output lines are shown as examples of one message.
	maxExamples = 5
	// maxJobNames limits how many job names are listed for one message.
	maxJobNames = 10
	// maxChartSteps limits the number of time steps in the chart of how often a message occurred.
	maxChartSteps = 64
)

// outputLineGrouper groups similar output lines across many runs. Runs must be added newest first.
type outputLineGrouper struct {
	out            api.Messages
	byKey          map[string]*outputLineGroup
	machines, jobs nameInterner
	allMachines    bitSet
	missing        api.MissingOutput  // runs whose last lines are no longer stored
	parsed         failure.ParsedLine // reused to avoid allocations
}

// outputLineGroup holds the occurrences of one message across all runs.
type outputLineGroup struct {
	api.Message
	lines          failure.Group
	machines, jobs bitSet
}

// runLineGroups holds the output lines of one run, with similar lines grouped together.
type runLineGroups struct {
	byKey     map[string]*runLineGroup
	ungrouped int // number of lines that are in no group
}

// runLineGroup collects the similar lines of output from a single run. A search shows these lines as one message.
type runLineGroup struct {
	lastLine  api.FoundLine
	firstTime api.Time
	lines     failure.Group
	machines  bitSet
}

// newOutputLineGrouper returns an empty grouper whose chart covers the time range of the search. If the search has no
// time range, the chart begins at oldestRun and ends now. oldestRun may be nil.
func newOutputLineGrouper(search *Search, oldestRun *model.Run, nowMillis int64) *outputLineGrouper {
	to := nowMillis
	if search.UntilMillis != 0 {
		to = min(search.UntilMillis-1, nowMillis)
	}
	from := cmp.Or(search.SinceMillis, search.ActiveSinceMillis)
	if from == 0 && oldestRun != nil {
		from = oldestRun.ClaimedMillis
	}
	if from == 0 || from > to {
		from = to
	}

	stepMillis := chooseChartStepMillis(from, to)
	firstStep := from / stepMillis
	lastStep := to / stepMillis
	return &outputLineGrouper{
		byKey:    map[string]*outputLineGroup{},
		machines: nameInterner{},
		jobs:     nameInterner{},
		out: api.Messages{
			ChartFrom:       api.Time(firstStep * stepMillis),
			ChartStepMillis: stepMillis,
			Chart:           make([]int, lastStep-firstStep+1),
		},
	}
}

// chooseChartStepMillis returns the shortest round step that divides a period into at most maxChartSteps steps.
func chooseChartStepMillis(fromMillis, toMillis int64) int64 {
	roundSteps := []time.Duration{
		time.Minute, 5 * time.Minute, 15 * time.Minute, 30 * time.Minute, time.Hour, 3 * time.Hour,
	}
	fits := func(step int64) bool { return toMillis/step-fromMillis/step < maxChartSteps }
	for _, step := range roundSteps {
		if fits(step.Milliseconds()) {
			return step.Milliseconds()
		}
	}

	// From 6 hours on, the step keeps doubling.
	step := (6 * time.Hour).Milliseconds()
	for !fits(step) {
		step *= 2
	}
	return step
}

// addLine adds one line of a run's output to a group of similar lines, and reports whether it had to create the group.
func (g *outputLineGrouper) addLine(runGroups *runLineGroups, line api.FoundLine) (isNewGroup bool) {
	g.parsed.Parse(line.Line, line.Machine)
	line.Line = failure.Shorten(line.Line)
	key := g.parsed.Key
	if len(key) == 0 {
		// Machines that printed nothing are grouped by their state and exit code.
		key = fmt.Appendf(key, "\n%s %d", line.State, line.Code)
	}

	runGroup, known := runGroups.byKey[string(key)]
	if !known {
		if len(runGroups.byKey) == maxRunMessages {
			runGroups.ungrouped++
			return false
		}
		runGroup = &runLineGroup{lastLine: line, firstTime: line.Time}
		if runGroups.byKey == nil {
			runGroups.byKey = map[string]*runLineGroup{}
		}
		runGroups.byKey[string(key)] = runGroup
	}

	if line.Time > runGroup.lastLine.Time {
		runGroup.lastLine = line
	}
	runGroup.firstTime = min(runGroup.firstTime, line.Time)
	runGroup.lines.Add(&g.parsed)
	if line.Machine != "" {
		runGroup.machines.add(g.machines.idFor(line.Machine))
	}
	return !known
}

// addRun adds the grouped lines of the run r to the totals across all runs.
func (g *outputLineGrouper) addRun(r *model.Run, runGroups *runLineGroups) {
	g.out.Ungrouped += runGroups.ungrouped
	if len(runGroups.byKey) == 0 {
		return
	}
	stepIndex := g.chartStepAt(r.ClaimedMillis)
	jobID := g.jobs.idFor(r.Job)
	g.out.Runs++
	g.out.Chart[stepIndex]++

	// A machine's own name is masked in its keys, so "cannot reach db1" has another key on db1. Merge such groups.
	mergeLinesSplitByHostname(runGroups.byKey)
	for key, runGroup := range runGroups.byKey {
		g.allMachines.addAll(&runGroup.machines)

		total := g.byKey[key]
		if total == nil {
			if len(g.byKey) == maxMessages {
				g.out.Ungrouped += runGroup.lines.Count()
				continue
			}
			// For empty lines, addLine puts the state and exit code after a newline. They are not part of the pattern.
			pattern, _, _ := strings.Cut(key, "\n")
			total = &outputLineGroup{
				Pattern: failure.Shorten(pattern), First: runGroup.firstTime, Chart: make([]int, len(g.out.Chart)),
			}
			g.byKey[key] = total
		}

		total.Runs++
		total.Chart[stepIndex]++
		total.addLinesOfRun(runGroup)
		if !total.jobs.has(jobID) && len(total.JobNames) < maxJobNames {
			total.JobNames = append(total.JobNames, r.Job)
		}
		total.jobs.add(jobID)
	}
}

// chartStepAt returns the index of the chart step that contains the given time, in Unix milliseconds. For a time
// outside the chart, it returns the first or the last index.
func (g *outputLineGrouper) chartStepAt(millis int64) int64 {
	step := (millis - int64(g.out.ChartFrom)) / g.out.ChartStepMillis
	if step < 0 {
		return 0
	}
	return min(step, int64(len(g.out.Chart)-1))
}

func (g *outputLineGroup) addLinesOfRun(runGroup *runLineGroup) {
	g.lines.Merge(&runGroup.lines)
	g.machines.addAll(&runGroup.machines)
	g.First = min(g.First, runGroup.firstTime)
	g.Last = max(g.Last, runGroup.lastLine.Time)
	if len(g.Examples) < maxExamples {
		g.Examples = append(g.Examples, runGroup.lastLine)
	}
}

// toAPI returns up to limit messages, or all if limit is 0. The message that occurs in the most runs comes first.
func (g *outputLineGrouper) toAPI(limit int) api.Messages {
	mergeLinesSplitByHostname(g.byKey)
	out := g.out
	out.Messages = len(g.byKey)
	out.Machines = g.allMachines.size()
	out.Jobs = len(g.jobs)

	out.Items = []api.Message{}
	for _, key := range slices.Sorted(maps.Keys(g.byKey)) {
		total := g.byKey[key]
		total.Text = total.lines.Text()
		total.Lines = total.lines.Count()
		total.Machines = total.machines.size()
		total.Jobs = total.jobs.size()
		out.Items = append(out.Items, total.Message)
	}
	slices.SortStableFunc(out.Items, func(a, b api.Message) int {
		return cmp.Or(cmp.Compare(b.Runs, a.Runs), cmp.Compare(b.Machines, a.Machines), cmp.Compare(b.Last, a.Last))
	})
	if limit > 0 {
		out.Items = firstN(out.Items, limit)
	}
	return out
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

package summary

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/failure"
	"github.com/syscollective/saltpeter/internal/grep"
	"github.com/syscollective/saltpeter/internal/saltstate"
	"github.com/syscollective/saltpeter/internal/script"
)

// maxSaltStates limits the distinct states in one run, and in one response.
const maxSaltStates = 10_000

// SaltStateSearch selects the Salt states for [Summarizer.SaltStates].
type SaltStateSearch struct {
	// Search selects the runs and machines. Its Text, if any, must be part of a state's function or ID,
	// ignoring case.
	Search
	// Run, if not empty, is the ID of the only run to read.
	Run string
	// Results lists the wanted values of [api.SaltState.Result]. Empty means all.
	Results []string
}

// SaltStates lists each Salt state that changed, would change or failed in the selected runs, with its machines. It
// reads only the runs of jobs that apply states.
func (s *Summarizer) SaltStates(ctx context.Context, search SaltStateSearch) (api.SaltStates, error) {
	collector := saltStateCollector{
		search: &search, machines: nameInterner{}, byKey: map[saltStateKey]*saltStateAggregate{},
		answeredByRun: map[uint64]*bitSet{},
	}
	appliesStates := s.newSaltStateRunPredicate()
	search.selects = appliesStates
	if search.Run != "" {
		run, err := FindRun(s.View, search.Run)
		if err != nil || !appliesStates(run) {
			return collector.toAPI(api.SearchEnd{Complete: true}), err
		}
		search.limitToRun(run)
	}
	pattern, err := grep.Compile(saltstate.LinePattern, true, false)
	if err != nil {
		return api.SaltStates{}, err
	}
	scanner := runOutputScanner[runSaltStates]{
		onLine: collector.addLine, onRun: collector.addRun, keepAlive: func(uint64) bool { return true },
	}
	end, err := s.runSearchWithLimiter(ctx, &search.Search, func(scope searchRunRange) (api.SearchEnd, error) {
		end, err := scanner.scan(ctx, s, &search.Search, scope, pattern)
		if err != nil {
			return end, err
		}
		return end, s.addMissingStateReports(ctx, &collector, end)
	})
	if end.HistoryFrom != 0 && !historyMayBeTrimmed(s.View, &search.RunQuery) {
		end.HistoryFrom = 0
	}
	return collector.toAPI(end), err
}

// historyMayBeTrimmed reports whether runs in the query's period may have been deleted from the history. A short
// history alone does not imply deletion, because the job or the cluster may simply be new.
func historyMayBeTrimmed(v View, q *RunQuery) bool {
	if job, ok := v.Job(q.Job); ok && job.Trimmed {
		return true
	}
	from := v.HistoryFrom("")
	firstRun, ok := v.Run(1)
	beginsWithFirstRun := ok && firstRun.ClaimedMillis == from
	return from > q.SinceMillis && !beginsWithFirstRun
}

// limitToRun narrows the search to the given run.
func (s *SaltStateSearch) limitToRun(run *saltpeter.Run) {
	s.Job = run.Job
	s.SinceMillis = run.ClaimedMillis
	s.UntilMillis = run.ClaimedMillis + 1
	s.selects = func(r *saltpeter.Run) bool { return r.Num == run.Num }
}

// newSaltStateRunPredicate returns a function that reports whether a run applies Salt states. The function caches its
// answer for each job definition.
func (s *Summarizer) newSaltStateRunPredicate() func(*saltpeter.Run) bool {
	known := map[saltpeter.Digest]bool{}
	return func(r *saltpeter.Run) bool {
		appliesStates, ok := known[r.Digest]
		if ok {
			return appliesStates
		}
		if def, ok := s.View.Definition(r.Digest); ok && def.Function != "" {
			words, _ := script.SplitWords(def.Function) // the configuration has validated it
			appliesStates = saltstate.CallArgs(words).AppliesStates()
		}
		known[r.Digest] = appliesStates
		return appliesStates
	}
}

// saltStateKey identifies a Salt state together with its result, such as "changed" or "failed". If the result is an
// error, id holds the error message with its numbers removed, instead of a state ID.
type saltStateKey struct{ result, function, id string }

// runSaltStates holds the states that one run's output mentions.
type runSaltStates map[saltStateKey]*saltStateAggregate

// saltStateAggregate is an [api.SaltState] whose machines are still being collected.
type saltStateAggregate struct {
	api.SaltState
	machines bitSet
	// firstMachine is the machine that Cause was taken from.
	firstMachine string
}

// markIfCauseDiffers records that the Salt state has several causes of failure, if cause differs from t.Cause. The mark
// is a non-empty t.CauseMachine, which names the machine that reported t.Cause.
func (t *saltStateAggregate) markIfCauseDiffers(cause string) {
	if cause != t.Cause {
		t.CauseMachine = t.firstMachine
	}
}

// saltStateCollector merges the state lines of many runs. Runs must be added newest first.
type saltStateCollector struct {
	search    *SaltStateSearch
	machines  nameInterner
	byKey     map[saltStateKey]*saltStateAggregate
	uncounted int
	truncated bool
	// answeredByRun maps a run's number to the indexes of its unsuccessful machines that printed a state line.
	answeredByRun map[uint64]*bitSet
}

// addLine parses one line of r's output as a Salt state result, and adds it to states. It reports whether that created
// a new entry.
func (c *saltStateCollector) addLine(
	states *runSaltStates, r *saltpeter.Run, t *saltpeter.Target, output *grep.MatchedLine,
) bool {
	c.truncated = c.truncated || t.LeftOut > 0
	line, ok := saltstate.ParseSummaryLine(string(output.Text))
	if !ok {
		return false
	}
	if t.State != saltpeter.OK {
		if c.answeredByRun[r.Num] == nil {
			c.answeredByRun[r.Num] = new(bitSet)
		}
		c.answeredByRun[r.Num].add(int(t.Ref.Target))
	}
	return c.addState(states, t.Machine, line)
}

// addState adds one machine's result for a Salt state to states, which holds the results of one run. It reports whether
// that created a new entry in states.
func (c *saltStateCollector) addState(states *runSaltStates, machine string, line saltstate.SummaryLine) bool {
	key := saltStateKey{strings.ReplaceAll(string(line.Outcome), " ", "-"), line.Function, line.ID}
	if !c.matchesSearch(key) {
		return false
	}
	if line.Outcome == saltstate.Error {
		var message failure.ParsedLine
		message.Parse(line.Cause, machine)
		key.id = string(message.Key)
	}
	total, known := (*states)[key]
	if !known {
		if len(*states) == maxSaltStates {
			c.uncounted++
			return false
		}
		if *states == nil {
			*states = runSaltStates{}
		}
		total = &saltStateAggregate{
			SaltState:    api.SaltState{Result: key.result, Function: line.Function, ID: line.ID, Cause: line.Cause},
			firstMachine: machine,
		}
		(*states)[key] = total
	}
	total.markIfCauseDiffers(line.Cause)
	total.machines.add(c.machines.idFor(machine))
	return !known
}

func (c *saltStateCollector) matchesSearch(key saltStateKey) bool {
	hasWantedResult := len(c.search.Results) == 0 || slices.Contains(c.search.Results, key.result)
	if !hasWantedResult || c.search.Text == "" {
		return hasWantedResult
	}
	return strings.Contains(strings.ToLower(key.function+" "+key.id), strings.ToLower(c.search.Text))
}

// addRun merges the Salt state results of one run into the totals of all runs. It always returns true, which tells the
// output scan to continue.
func (c *saltStateCollector) addRun(r *saltpeter.Run, states *runSaltStates) bool {
	for key, inRun := range *states {
		total, known := c.byKey[key]
		if !known && len(c.byKey) == maxSaltStates {
			c.uncounted += inRun.machines.size()
			continue
		}
		if !known {
			total = inRun
			total.Last = api.Time(r.ClaimedMillis)
			total.LastRun = r.ID
			c.byKey[key] = total
		}
		total.markIfCauseDiffers(inRun.Cause)
		if inRun.CauseMachine != "" {
			total.CauseMachine = total.firstMachine
		}
		total.machines.addAll(&inRun.machines)
		total.First = api.Time(r.ClaimedMillis)
		total.Runs++
		if !slices.Contains(total.Jobs, r.Job) {
			total.Jobs = append(total.Jobs, r.Job)
		}
	}
	return true
}

func (c *saltStateCollector) toAPI(end api.SearchEnd) api.SaltStates {
	var totals []*saltStateAggregate
	for _, total := range c.byKey {
		total.MachineCount = total.machines.size()
		totals = append(totals, total)
	}
	slices.SortFunc(totals, compareSaltStates)
	out := api.SaltStates{
		Items: []api.SaltState{}, Total: len(totals), Uncounted: c.uncounted, Truncated: c.truncated, SearchEnd: end,
	}
	names := slices.Sorted(maps.Keys(c.machines))
	for _, total := range totals[:min(len(totals), cmp.Or(c.search.Limit, maxSaltStates))] {
		for _, name := range names {
			if len(total.Machines) == min(total.MachineCount, maxGroupNames) {
				break
			}
			if total.machines.has(c.machines[name]) {
				total.Machines = append(total.Machines, name)
			}
		}
		slices.Sort(total.Jobs)
		out.Items = append(out.Items, total.SaltState)
	}
	return out
}

func compareSaltStates(a, b *saltStateAggregate) int {
	severity := api.SaltStateResults()
	return cmp.Or(
		cmp.Compare(slices.Index(severity, a.Result), slices.Index(severity, b.Result)),
		cmp.Compare(b.MachineCount, a.MachineCount),
		cmp.Compare(a.ID, b.ID),
		cmp.Compare(a.Function, b.Function),
		cmp.Compare(a.Cause, b.Cause),
	)
}

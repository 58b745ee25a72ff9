package summary

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/salt/saltstate"
	"github.com/syscollective/saltpeter/internal/text/failure"
	"github.com/syscollective/saltpeter/internal/text/grep"
)

// A job that applies Salt states prints a line for each state that changed or failed, such as
// "changed file.managed nginx-conf". This file groups these lines by state and result, in two steps. addLine adds each
// line to the results of its run. Once a run has been read completely, addRun merges its results into the totals.

// maxSaltStates limits how many different Salt states are collected for one run, and for one response.
const maxSaltStates = 10_000

// saltStateCollector collects the results of Salt states from the output of many runs. Runs must be added newest first.
type saltStateCollector struct {
	search    *SaltStateSearch
	machines  nameInterner                         // assigns each machine a number, for use in bit sets
	byKey     map[saltStateKey]*saltStateAggregate // the totals of all runs
	uncounted int                                  // the number of results dropped because of maxSaltStates
	truncated bool                                 // true if the output limit cut off some machine's output
	// answeredByRun records which unsuccessful machines reported their states anyway. It maps a run's number to the
	// positions of these machines in the run. addMissingStateReportsOfRun adds errors for the others.
	answeredByRun map[uint64]*bitSet
}

// saltStateKey identifies a Salt state together with its result, such as "changed" or "failed".
//
// A key can also stand for an error that is not tied to any state. Then the result field is "error", and the id field
// holds the error message without its numbers.
type saltStateKey struct{ result, function, id string }

// runSaltStates holds the Salt state results found in one run's output. It is passed by pointer, so that addState can
// create the map on first use.
type runSaltStates map[saltStateKey]*saltStateAggregate

// saltStateAggregate is an [api.SaltState] whose machines are still being collected.
type saltStateAggregate struct {
	api.SaltState
	machines bitSet
	// firstMachine is the machine that Cause was taken from.
	firstMachine string
}

// markSeveralCauses records that the Salt state failed for more than one reason. The API shows only the first reason,
// so this sets CauseMachine to tell users which machine reported it.
func (a *saltStateAggregate) markSeveralCauses() {
	a.CauseMachine = a.firstMachine
}

// addLine parses one line of a machine's output. If the line holds the result of a Salt state, addLine adds that result
// to the given map. It reports whether the map gained a new entry.
func (c *saltStateCollector) addLine(
	states *runSaltStates, r *model.Run, t *model.Target, output *grep.MatchedLine,
) bool {
	c.truncated = c.truncated || t.LeftOutBytes > 0
	line, ok := saltstate.ParseSummaryLine(string(output.Text))
	if !ok {
		return false
	}

	if t.State != model.OK {
		if c.answeredByRun[r.Num] == nil {
			c.answeredByRun[r.Num] = new(bitSet)
		}
		c.answeredByRun[r.Num].add(int(t.Ref.Target))
	}
	return c.addState(states, t.Machine, line)
}

// addState adds one machine's result for one Salt state to the results of a run. It reports whether it created a new
// entry in the states map.
func (c *saltStateCollector) addState(states *runSaltStates, machine string, line saltstate.SummaryLine) bool {
	result := strings.ReplaceAll(string(line.Outcome), " ", "-") // the API spells "would change" with a hyphen
	key := saltStateKey{result: result, function: line.Function, id: line.ID}
	if !c.matchesSearch(key) {
		return false
	}

	// An error has no state ID, so group errors by their message.
	if line.Outcome == saltstate.Error {
		var message failure.ParsedLine
		message.Parse(line.Cause, machine)
		key.id = string(message.Key)
	}

	inRun, known := (*states)[key]
	if !known {
		if len(*states) == maxSaltStates {
			c.uncounted++
			return false
		}
		if *states == nil {
			*states = runSaltStates{}
		}
		inRun = &saltStateAggregate{
			Result: key.result, Function: line.Function, ID: line.ID, Cause: line.Cause,
			firstMachine: machine,
		}
		(*states)[key] = inRun
	}

	if line.Cause != inRun.Cause {
		inRun.markSeveralCauses()
	}
	inRun.machines.add(c.machines.idFor(machine))
	return !known
}

// matchesSearch reports whether a Salt state passes both filters in c.search: the list of results and the search text.
func (c *saltStateCollector) matchesSearch(key saltStateKey) bool {
	if len(c.search.Results) > 0 && !slices.Contains(c.search.Results, key.result) {
		return false
	}
	if c.search.Text == "" {
		return true
	}
	return strings.Contains(strings.ToLower(key.function+" "+key.id), strings.ToLower(c.search.Text))
}

// addRun merges the Salt state results of the run r into the totals of all runs.
func (c *saltStateCollector) addRun(r *model.Run, states *runSaltStates) {
	for key, inRun := range *states {
		total, known := c.byKey[key]
		if !known {
			if len(c.byKey) == maxSaltStates {
				c.uncounted += inRun.machines.size()
				continue
			}

			// Runs arrive newest first, so r is the newest run with this result. Its entry becomes the total. Merging
			// that entry with itself below adds no machines.
			total = inRun
			total.Last = api.Time(r.ClaimedMillis)
			total.LastRun = r.ID
			c.byKey[key] = total
		}

		causesDifferInRun := inRun.CauseMachine != ""
		if causesDifferInRun || inRun.Cause != total.Cause {
			total.markSeveralCauses()
		}
		total.machines.addAll(&inRun.machines)
		total.First = api.Time(r.ClaimedMillis)
		total.Runs++
		if !slices.Contains(total.Jobs, r.Job) {
			total.Jobs = append(total.Jobs, r.Job)
		}
	}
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

	limit := cmp.Or(c.search.Limit, maxSaltStates)
	allMachines := slices.Sorted(maps.Keys(c.machines))
	for _, total := range firstN(totals, limit) {
		// List the first of the state's machines, in order of name.
		listedCount := min(total.MachineCount, maxGroupNames)
		for _, name := range allMachines {
			if len(total.Machines) == listedCount {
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

// compareSaltStates orders Salt states by the severity of their result, and then by how many machines they affect.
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

package summary

import (
	"slices"
	"strings"

	"github.com/syscollective/saltpeter"
)

// RunQuery selects runs from the history. Run lists, searches and the web pages all use it. A zero field matches every
// run.
type RunQuery struct {
	// SinceMillis and UntilMillis select the runs that were claimed in [SinceMillis, UntilMillis), in Unix
	// milliseconds.
	SinceMillis, UntilMillis int64
	// ActiveSinceMillis selects the runs that had not ended before this time, whenever they began. A run that waits for
	// a retry has not ended.
	ActiveSinceMillis int64
	// LastAttempts omits the runs whose retry was claimed before UntilMillis.
	LastAttempts bool
	// Job is the name of a job. If no current or past job has that name, it is treated as a comma-separated list of
	// names and patterns.
	Job   string
	Group string
	State func(saltpeter.RunState) bool
	// Unsuccessful selects the runs that count as failed; see [api.Run.CountsAsFailed].
	Unsuccessful bool
	// Machines lists names and patterns. At least one of the run's machines must match.
	Machines []string
	// Outcome selects runs with a machine whose state satisfies it. If Machines is set, it must be one of those
	// machines.
	Outcome func(saltpeter.TargetState) bool
	Causes  []string
	Person  string // the user who started or killed the run

	// base holds the conditions that only this package sets, such as Killed. newMatcher adds the fields above to it.
	base saltpeter.RunFilter
	// selects, if not nil, is a further condition that only this package sets.
	selects func(*saltpeter.Run) bool
}

// SplitNames splits a comma-separated list of names. It trims spaces and drops empty names.
func SplitNames(text string) (names []string) {
	for name := range strings.SplitSeq(text, ",") {
		name = strings.TrimSpace(name)
		if name != "" {
			names = append(names, name)
		}
	}
	return names
}

// runReadCost is the cost of reading one run, relative to reading the result of one machine.
const runReadCost = 64

// Walk calls yield for each matching run with a number below beforeNum, newest first. A beforeNum of 0 starts at the
// newest run. If the query names exactly one machine, yield also gets that machine's target. Otherwise the target is
// nil.
//
// The walk stops when yield returns false, or after reading about budget runs. A budget of 0 means no limit.
//
// To continue, call Walk again with next as beforeNum. If yield returned false, the new walk begins with that same run.
// next is 0 at the end of the history.
func (q *RunQuery) Walk(
	v View, beforeNum uint64, budget int, yield func(*saltpeter.Run, *saltpeter.Target) bool,
) (next uint64) {
	m := q.newMatcher(v)
	m.filter.Before = beforeNum
	v.FindRuns(m.filter, func(r *saltpeter.Run, t *saltpeter.Target) bool {
		outOfBudget := budget > 0 && m.work >= budget*runReadCost
		if outOfBudget || (m.matchesRemainingConditions(r, t) && !yield(r, t)) {
			next = r.Num + 1
		}
		return next == 0
	})
	return next
}

// MatchesRun reports whether r matches the query.
func (q *RunQuery) MatchesRun(v View, r *saltpeter.Run) bool {
	m := q.newMatcher(v)
	return m.filter.Passes(r) && m.matchesRemainingConditions(r, nil)
}

// MatchesMachine reports whether a machine's name matches q.Machines and its state matches q.Outcome.
func (q *RunQuery) MatchesMachine(machine string, state saltpeter.TargetState) bool {
	return (q.Outcome == nil || q.Outcome(state)) && matchesAnyPattern(q.Machines, machine)
}

// newestRunBeforeNumber returns the newest run that matches the filter and has a number below beforeNum, or nil. A
// beforeNum of 0 means no upper bound. The filter's own Before field is ignored.
func newestRunBeforeNumber(v View, f saltpeter.RunFilter, beforeNum uint64) (found *saltpeter.Run) {
	f.Before = beforeNum
	v.FindRuns(f, func(r *saltpeter.Run, _ *saltpeter.Target) bool { found = r; return false })
	return found
}

// matchesAnyPattern reports whether the name equals or matches one of the patterns. An empty list matches every name.
func matchesAnyPattern(patterns []string, name string) bool {
	for _, p := range patterns {
		if p == name || saltpeter.MatchPattern(p, name) {
			return true
		}
	}
	return len(patterns) == 0
}

// runMatcher tests runs against a [RunQuery] in one snapshot of the replicated state.
type runMatcher struct {
	*RunQuery
	view   View
	filter saltpeter.RunFilter // the part of the query that the view evaluates
	work   int                 // cost so far, in machine results read
}

// matchesOnlyUnsuccessfulResults reports whether the query's Outcome filter accepts only unsuccessful results. Such a
// query can skip the runs that succeeded on all machines.
func (q *RunQuery) matchesOnlyUnsuccessfulResults() bool {
	if q.Outcome == nil {
		return false
	}
	return !slices.ContainsFunc(saltpeter.TargetStates(), func(s saltpeter.TargetState) bool {
		isNeutralOrOK := s == saltpeter.OK || !s.Final() || s.IsSkipped()
		return q.Outcome(s) && isNeutralOrOK
	})
}

func (q *RunQuery) newMatcher(v View) *runMatcher {
	m := &runMatcher{RunQuery: q, view: v, filter: q.base}
	m.filter.SinceMillis = q.SinceMillis
	m.filter.UntilMillis = q.UntilMillis
	m.filter.ActiveSinceMillis = q.ActiveSinceMillis
	m.filter.State = q.State
	if q.Unsuccessful {
		m.filter.State = func(state saltpeter.RunState) bool {
			return state.Final() && state != saltpeter.RunOK && (q.State == nil || q.State(state))
		}
	}
	m.filter.Group = q.Group
	m.filter.Causes = q.Causes
	m.filter.Person = q.Person
	m.filter.Machine = q.singleMachine()
	m.filter.NotAllOK = q.matchesOnlyUnsuccessfulResults()
	if (!saltpeter.IsPattern(q.Job) && !strings.Contains(q.Job, ",")) || hasOrHadJob(v, q.Job) {
		m.filter.Job = q.Job
		return m
	}
	// Appending q.Job keeps the list from being empty, which would match every job.
	patterns := append(SplitNames(q.Job), q.Job)
	cache := map[string]bool{}
	m.filter.Jobs = func(name string) bool {
		matches, ok := cache[name]
		if !ok {
			matches = matchesAnyPattern(patterns, name)
			cache[name] = matches
		}
		return matches
	}
	return m
}

// indexedFilter returns the part of the query that is cheap to evaluate, such as the job and the period. A View can
// look up the matching runs directly, without a scan.
func (q *RunQuery) indexedFilter(v View) saltpeter.RunFilter {
	return saltpeter.RunFilter{
		Job: q.newMatcher(v).filter.Job, SinceMillis: q.SinceMillis, UntilMillis: q.UntilMillis,
		OutputDropped: q.base.OutputDropped,
	}
}

// singleMachine returns the machine's name if the query names exactly one machine. Otherwise it returns "".
func (q *RunQuery) singleMachine() string {
	if len(q.Machines) == 1 && !saltpeter.IsPattern(q.Machines[0]) {
		return q.Machines[0]
	}
	return ""
}

func hasOrHadJob(v View, name string) bool {
	_, found := v.Job(name)
	v.RunsOfJob(name, 0, func(*saltpeter.Run) bool { found = true; return false })
	return found
}

// matchesRemainingConditions finishes matching r, a run that has already passed m.filter. It checks the rest of the
// query, such as Machines and Outcome.
//
// t is optional. If the query names a single machine, passing that machine's target saves a lookup.
func (m *runMatcher) matchesRemainingConditions(r *saltpeter.Run, t *saltpeter.Target) bool {
	// If t is set, the view had to read the run's other machines to find it.
	m.work += runReadCost + boolToInt(t != nil)*r.Counts.Total()/8
	switch {
	case m.selects != nil && !m.selects(r):
		return false
	case m.Unsuccessful && (!r.Class().IsUnsuccessful() || awaitsRetry(m.view, r)):
		return false
	case m.LastAttempts && m.wasRetriedInPeriod(r):
		return false
	case m.Outcome != nil && !hasMachineInState(r, m.Outcome):
		return false
	case t != nil:
		return m.MatchesMachine(t.Machine, t.State)
	case len(m.Machines) == 0:
		return true
	}
	found := false
	m.view.Outcomes(r.Num, func(_ uint32, machine string, state saltpeter.TargetState) bool {
		m.work += len(m.Machines)
		found = m.MatchesMachine(machine, state)
		return !found
	})
	return found
}

func (m *runMatcher) wasRetriedInPeriod(r *saltpeter.Run) bool {
	if r.Attempt == nil || r.Attempt.Next == "" {
		return false
	}
	if m.UntilMillis == 0 {
		return true
	}
	retry, ok := m.view.RunByID(r.Attempt.Next)
	return ok && retry.ClaimedMillis < m.UntilMillis
}

func hasMachineInState(r *saltpeter.Run, wanted func(saltpeter.TargetState) bool) bool {
	for state, n := range r.Counts {
		if n > 0 && wanted(saltpeter.TargetState(state)) {
			return true
		}
	}
	return false
}

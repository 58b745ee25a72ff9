package summary

import (
	"strings"

	"github.com/syscollective/saltpeter/internal/model"
)

// A [RunQuery] is evaluated in two steps. A View first finds the runs that pass a [model.RunFilter], which can
// express most of the query. A runMatcher then checks the remaining conditions, and counts the work done, so that a
// long walk through the history can stop in time.

// runMatcher tests runs against a [RunQuery] in one snapshot of the replicated state.
type runMatcher struct {
	*RunQuery
	view   View
	filter model.RunFilter // the part of the query that the view evaluates
	work   int             // the work done so far; reading one machine's result counts as 1
}

// newMatcher returns a matcher that tests the runs in v against the query.
func (q *RunQuery) newMatcher(v View) *runMatcher {
	m := &runMatcher{RunQuery: q, view: v, filter: q.base} // base holds the conditions that this package adds
	m.filter.SinceMillis = q.SinceMillis
	m.filter.UntilMillis = q.UntilMillis
	m.filter.ActiveSinceMillis = q.ActiveSinceMillis
	m.filter.Group = q.Group
	m.filter.Causes = q.Causes
	m.filter.Person = q.Person
	m.filter.Machine = q.singleMachine()
	m.filter.HasUnsuccessful = q.matchesOnlyUnsuccessfulResults()

	m.filter.State = q.State
	if q.Unsuccessful {
		m.filter.State = func(state model.RunState) bool {
			isUnsuccessful := state.Final() && state != model.RunOK
			return isUnsuccessful && (q.State == nil || q.State(state))
		}
	}

	// The name of a job may itself look like a list or a pattern. It then selects only that job.
	isPlainName := !model.IsPattern(q.Job) && !strings.Contains(q.Job, ",")
	if isPlainName || hasOrHadJob(v, q.Job) {
		m.filter.Job = q.Job
	} else {
		m.filter.Jobs = newJobListPredicate(q.Job)
	}
	return m
}

// matchesOnlyUnsuccessfulResults reports whether the query's TargetState filter accepts only unsuccessful results. Such
// a query can skip the runs that succeeded on all machines.
func (q *RunQuery) matchesOnlyUnsuccessfulResults() bool {
	if q.TargetState == nil {
		return false
	}
	for _, state := range model.TargetStates() {
		if q.TargetState(state) && !state.IsUnsuccessful() {
			return false
		}
	}
	return true
}

// hasOrHadJob reports whether a job with this name is configured, or has runs in the history.
func hasOrHadJob(v View, name string) bool {
	_, found := v.Job(name)
	v.RunsOfJob(name, fromNewestRun, func(*model.Run) bool {
		found = true
		return false
	})
	return found
}

// newJobListPredicate returns a function that reports whether a job is in list, which holds names and patterns
// separated by commas. The function caches its answers.
func newJobListPredicate(list string) func(job string) bool {
	// An empty slice of patterns would match every job, and a list such as "," has no names. So add the list itself as
	// one more pattern.
	patterns := append(SplitNames(list), list)
	answers := map[string]bool{}
	return func(job string) bool {
		matches, ok := answers[job]
		if !ok {
			matches = matchesAnyPattern(patterns, job)
			answers[job] = matches
		}
		return matches
	}
}

// matchesRemainingConditions finishes matching a run that has already passed m.filter. It checks the query's other
// conditions, such as Machines and TargetState.
//
// t may be nil. If the query names a single machine, pass that machine's state as t to save a lookup.
func (m *runMatcher) matchesRemainingConditions(r *model.Run, t *model.Target) bool {
	m.work += runReadCost
	if t != nil {
		// To find t, the view had to pass over the run's other machines.
		const machinesPassedPerWorkUnit = 8
		m.work += r.Counts.Total() / machinesPassedPerWorkUnit
	}

	switch {
	case m.selects != nil && !m.selects(r): // the query's optional extra predicate
		return false
	case m.Unsuccessful && (!r.Class().IsUnsuccessful() || awaitsRetry(m.view, r)):
		return false
	case m.OmitRetried && m.wasRetriedInPeriod(r):
		return false
	case m.TargetState != nil && !hasMachineInState(r, m.TargetState):
		return false
	case t != nil:
		return m.MatchesMachine(t.Machine, t.State)
	case len(m.Machines) == 0:
		return true
	default:
		return m.hasMatchingMachine(r)
	}
}

// hasMatchingMachine reports whether one of r's machines matches both the Machines and the TargetState of the query.
func (m *runMatcher) hasMatchingMachine(r *model.Run) (found bool) {
	m.view.TargetStates(r.Num, func(_ uint32, machine string, state model.TargetState) bool {
		m.work += len(m.Machines)
		found = m.MatchesMachine(machine, state)
		return !found
	})
	return found
}

// wasRetriedInPeriod reports whether r was retried before the end of the query's period.
func (m *runMatcher) wasRetriedInPeriod(r *model.Run) bool {
	if r.Attempt == nil || r.Attempt.Next == "" {
		return false
	}
	if m.UntilMillis == 0 {
		return true
	}
	retry, ok := m.view.RunByID(r.Attempt.Next)
	return ok && retry.ClaimedMillis < m.UntilMillis
}

// hasMachineInState reports whether wanted returns true for the state of at least one machine in r.
func hasMachineInState(r *model.Run, wanted func(model.TargetState) bool) bool {
	for state, n := range r.Counts {
		if n > 0 && wanted(model.TargetState(state)) {
			return true
		}
	}
	return false
}

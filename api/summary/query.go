package summary

import (
	"slices"
	"strings"

	"github.com/syscollective/saltpeter"
)

// RunQuery chooses among the runs of the history. Lists, searches and pages all use it. A zero field lets every run pass.
type RunQuery struct {
	SinceMillis, UntilMillis int64 // claimed from then on, and before then
	// Job is the name of a job. If no job has or had that name, it is a list of names and patterns with commas between.
	Job   string
	Group string
	State func(saltpeter.RunState) bool
	// Machines are names and patterns. At least one machine of the run matches.
	Machines []string
	// Outcome asks for a machine in such a state: one of Machines, or any.
	Outcome func(saltpeter.TargetState) bool
	Causes  []string
	Person  string // who started or killed it

	lowest        uint64 // as in RunFilter
	killed        bool
	outputDropped bool
}

// SplitNames reads a list with commas between its names.
func SplitNames(text string) (names []string) {
	for name := range strings.SplitSeq(text, ",") {
		if name = strings.TrimSpace(name); name != "" {
			names = append(names, name)
		}
	}
	return names
}

// targetsPerRun is how many outcomes of machines are read in the time that one run takes.
const targetsPerRun = 64

// Walk gives the matching runs with numbers below before (0 = all), newest first. If the query names exactly one machine, each run comes with
// that machine's target; otherwise the target is nil.
//
// It stops once it has done as much work as reading budget runs takes (0 = no limit), or when yield returns false. Then next is the value of
// before with which to go on; the run that yield refused comes again. At the end of the history next is 0.
func (q *RunQuery) Walk(v View, before uint64, budget int, yield func(*saltpeter.Run, *saltpeter.Target) bool) (next uint64) {
	m := q.matcher(v)
	m.filter.Before = before
	v.FindRuns(m.filter, func(r *saltpeter.Run, t *saltpeter.Target) bool {
		if budget > 0 && m.work >= budget*targetsPerRun || m.passes(r, t) && !yield(r, t) {
			next = r.Num + 1
		}
		return next == 0
	})
	return next
}

// Passes reports whether one run matches.
func (q *RunQuery) Passes(v View, r *saltpeter.Run) bool {
	m := q.matcher(v)
	return m.filter.Passes(r) && m.passes(r, nil)
}

// PassesTarget reports whether a machine of a run is one that the query asks about.
func (q *RunQuery) PassesTarget(machine string, state saltpeter.TargetState) bool {
	return (q.Outcome == nil || q.Outcome(state)) && matchesAny(q.Machines, machine)
}

// matchesAny reports whether one of some names and patterns means a name. An empty list means all.
func matchesAny(patterns []string, name string) bool {
	for _, p := range patterns {
		if p == name || saltpeter.MatchPattern(p, name) {
			return true
		}
	}
	return len(patterns) == 0
}

// runMatcher is a query prepared for one view.
type runMatcher struct {
	*RunQuery
	view   View
	filter saltpeter.RunFilter // the part that the view tests itself
	work   int                 // done so far, in outcomes of machines
}

func (q *RunQuery) matcher(v View) *runMatcher {
	m := &runMatcher{RunQuery: q, view: v, filter: saltpeter.RunFilter{
		SinceMillis: q.SinceMillis, UntilMillis: q.UntilMillis, State: q.State, Group: q.Group, Causes: q.Causes, Person: q.Person, Machine: q.oneMachine(),
		Lowest: q.lowest, Killed: q.killed, OutputDropped: q.outputDropped,
		NotAllOK: q.Outcome != nil && !slices.ContainsFunc(saltpeter.TargetStates(), func(s saltpeter.TargetState) bool {
			return q.Outcome(s) && (s == saltpeter.OK || !s.Final() || s.LeftOut())
		}),
	}}
	if !saltpeter.IsPattern(q.Job) && !strings.Contains(q.Job, ",") || hasOrHadJob(v, q.Job) {
		m.filter.Job = q.Job
		return m
	}
	patterns, known := append(SplitNames(q.Job), q.Job), map[string]bool{} // never empty, which would mean all
	m.filter.Jobs = func(name string) bool {
		matches, ok := known[name]
		if !ok {
			matches = matchesAny(patterns, name)
			known[name] = matches
		}
		return matches
	}
	return m
}

// indexedFilter returns the part of the query that a view can apply without reading the runs that fail it.
func (q *RunQuery) indexedFilter(v View) saltpeter.RunFilter {
	return saltpeter.RunFilter{
		Job: q.matcher(v).filter.Job, SinceMillis: q.SinceMillis, UntilMillis: q.UntilMillis,
		OutputDropped: q.outputDropped,
	}
}

// oneMachine gives the machine that the query names, if it names exactly one.
func (q *RunQuery) oneMachine() string {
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

// passes tests what m.filter leaves open. t is the target of the filter's machine, if that is at hand.
func (m *runMatcher) passes(r *saltpeter.Run, t *saltpeter.Target) bool {
	m.work += targetsPerRun + btoi(t != nil)*r.Counts.Total()/8 // finding the machine has read the others
	switch {
	case m.Outcome != nil && !hasOutcome(r, m.Outcome):
		return false
	case t != nil:
		return m.PassesTarget(t.Machine, t.State)
	case len(m.Machines) == 0:
		return true
	}
	found := false
	m.view.Outcomes(r.Num, func(_ uint32, machine string, state saltpeter.TargetState) bool {
		m.work += len(m.Machines)
		found = m.PassesTarget(machine, state)
		return !found
	})
	return found
}

func hasOutcome(r *saltpeter.Run, wanted func(saltpeter.TargetState) bool) bool {
	for state, n := range r.Counts {
		if n > 0 && wanted(saltpeter.TargetState(state)) {
			return true
		}
	}
	return false
}

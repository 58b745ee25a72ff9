package summary

import (
	"strings"

	"github.com/syscollective/saltpeter/internal/model"
)

// RunQuery selects runs from the history. Run lists, searches and the web pages all use it. A field with its zero value
// matches every run.
type RunQuery struct {
	// SinceMillis and UntilMillis select the runs that were created (claimed) in [SinceMillis, UntilMillis), in Unix
	// milliseconds.
	SinceMillis, UntilMillis int64
	// ActiveSinceMillis selects the runs that had not ended before this time, whenever they began. A run that waits for
	// a retry has not ended.
	ActiveSinceMillis int64
	// OmitRetried omits the runs that were retried. If UntilMillis is set, only retries before that time count.
	OmitRetried bool
	// Job is the name of a job. If no current or past job has that name, it is treated as a comma-separated list of
	// names and patterns.
	Job   string
	Group string                    // the name of a job group
	State func(model.RunState) bool // selects the runs for whose state it returns true
	// Unsuccessful selects the runs that count as failed; see [api.Run.CountsAsFailed].
	Unsuccessful bool
	// Machines lists names and patterns. At least one of the run's machines must match.
	Machines []string
	// TargetState selects the runs in which it returns true for the state of at least one machine. If Machines is set,
	// only those machines count.
	TargetState func(model.TargetState) bool
	Causes      []string // what started the run, such as its schedule or a user; see [model.Run.Cause]
	Person      string   // the user who started or killed the run

	// base holds further conditions that only this package sets, such as a lowest run number.
	base model.RunFilter
	// selects, if not nil, must also accept the run. Only this package sets it.
	selects func(*model.Run) bool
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

// runReadCost is the cost of reading one run, which counts against a search's budget. Reading one machine's result
// costs 1.
const runReadCost = 64

// Walk calls yield for each run that matches the query, newest first. If the query names exactly one machine, yield
// also gets that machine's state in the run. Otherwise yield gets a nil Target.
//
// Walk visits only runs with numbers below beforeNum, and stops when yield returns false. The budget argument is
// roughly the most runs to read. For both beforeNum and budget, 0 means no limit.
//
// To continue, pass the returned number as beforeNum. If yield returned false for a run, that run is visited again.
// Walk returns 0 at the end of the history.
func (q *RunQuery) Walk(
	v View, beforeNum uint64, budget int, yield func(*model.Run, *model.Target) bool,
) (next uint64) {
	// The view applies m.filter. The matcher checks the rest of the query, and adds the cost of each run to m.work.
	m := q.newMatcher(v)
	m.filter.BeforeNum = beforeNum
	v.FindRuns(m.filter, func(r *model.Run, t *model.Target) bool {
		resumeWithThisRun := r.Num + 1 // beforeNum is exclusive
		if budget > 0 && m.work >= budget*runReadCost {
			next = resumeWithThisRun
			return false
		}
		if !m.matchesRemainingConditions(r, t) {
			return true
		}
		if !yield(r, t) {
			next = resumeWithThisRun
			return false
		}
		return true
	})
	return next
}

// MatchesRun reports whether r matches the query.
func (q *RunQuery) MatchesRun(v View, r *model.Run) bool {
	m := q.newMatcher(v)
	return m.filter.Matches(r) && m.matchesRemainingConditions(r, nil)
}

// MatchesMachine reports whether a machine's name matches q.Machines and its state matches q.Outcome.
func (q *RunQuery) MatchesMachine(machine string, state model.TargetState) bool {
	return (q.TargetState == nil || q.TargetState(state)) && matchesAnyPattern(q.Machines, machine)
}

// findNewestRun returns the newest run that matches f, or nil if there is none. It ignores f.Before.
func findNewestRun(v View, f model.RunFilter) *model.Run {
	return newestRunBeforeNumber(v, f, fromNewestRun)
}

// newestRunBeforeNumber returns the newest run that matches the filter and has a number below beforeNum, or nil if
// there is none. If beforeNum is 0, any number matches. The filter's own BeforeNum field is ignored.
func newestRunBeforeNumber(v View, f model.RunFilter, beforeNum uint64) (found *model.Run) {
	f.BeforeNum = beforeNum
	v.FindRuns(f, func(r *model.Run, _ *model.Target) bool {
		found = r
		return false
	})
	return found
}

// matchesAnyPattern reports whether the name equals or matches one of the patterns. An empty list matches every name.
func matchesAnyPattern(patterns []string, name string) bool {
	for _, p := range patterns {
		if p == name || model.MatchPattern(p, name) {
			return true
		}
	}
	return len(patterns) == 0
}

// indexedFilter returns a filter with only the query's cheap conditions, such as the job name and the time range. With
// this filter, a View can find the matching runs without scanning all runs.
func (q *RunQuery) indexedFilter(v View) model.RunFilter {
	singleJob := q.newMatcher(v).filter.Job // empty if q.Job is a list or a pattern
	return model.RunFilter{
		Job:               singleJob,
		SinceMillis:       q.SinceMillis,
		UntilMillis:       q.UntilMillis,
		ActiveSinceMillis: q.ActiveSinceMillis,
		OutputDropped:     q.base.OutputDropped,
	}
}

// singleMachine returns the machine's name if the query names exactly one machine. Otherwise it returns "".
func (q *RunQuery) singleMachine() string {
	if len(q.Machines) == 1 && !model.IsPattern(q.Machines[0]) {
		return q.Machines[0]
	}
	return ""
}

package summary

import (
	"context"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/suggest"
)

const (
	// maxUnknownNames limits how many unknown names are reported for each filter.
	maxUnknownNames = 10
	// nameLookupTimeout limits how long the history is searched for one name.
	nameLookupTimeout = 50 * time.Millisecond
)

// CheckFilterNames reports the names in q that match nothing or that belong to removed jobs. It returns nil if there
// are none.
//
// isEmpty says whether the query found no runs. If it found some, a filter with a single name must be valid, so only
// filters with several names are checked.
func (s *Summarizer) CheckFilterNames(ctx context.Context, q *RunQuery, isEmpty bool) *api.FilterNotes {
	var notes api.FilterNotes
	if q.Job != "" && (isEmpty || strings.Contains(q.Job, ",")) {
		notes.Unknown, notes.RemovedJobs = s.checkJobNames(q.Job)
	}
	if q.Group != "" && isEmpty {
		notes.Unknown = append(notes.Unknown, s.checkGroupName(q.Group)...)
	}
	if len(q.Machines) > 1 || (len(q.Machines) == 1 && isEmpty) {
		notes.Unknown = append(notes.Unknown, s.checkMachineNames(ctx, q.Machines)...)
	}
	if q.Person != "" && isEmpty {
		notes.Unknown = append(notes.Unknown, s.checkPersonName(ctx, q.Person, false)...)
	}
	if len(notes.Unknown)+len(notes.RemovedJobs) == 0 {
		return nil
	}
	notes.Unknown = notes.Unknown[:min(len(notes.Unknown), maxUnknownNames)]
	return &notes
}

// HasOtherFailures reports whether q asks for runs in the state "failed", and misses unsuccessful runs because they are
// in another state.
func (s *Summarizer) HasOtherFailures(q RunQuery) bool {
	wantsState := q.State
	if wantsState == nil || !wantsState(saltpeter.RunFailed) {
		return false
	}
	q.State = func(state saltpeter.RunState) bool { return !wantsState(state) }
	q.Unsuccessful = true
	return s.hasRecentRun(q)
}

// HistoryStartAfter returns the time at which the stored history of q's jobs begins, if q asks for an earlier time.
// Otherwise it returns 0. The time that q asks for is q.SinceMillis or, if that is unset, q.UntilMillis. If both are
// unset, the result is 0.
func HistoryStartAfter(v View, q *RunQuery) api.Time {
	begin := q.SinceMillis
	if begin == 0 {
		begin = q.UntilMillis
	}
	if begin == 0 {
		return 0
	}
	from := v.HistoryFrom(q.newMatcher(v).filter.Job)
	if from <= begin {
		return 0
	}
	return api.Time(from)
}

// checkJobNames returns the names in filter that match no job, and the names of removed jobs. filter is a job name, or
// a comma-separated list of names and patterns, as in [RunQuery.Job].
func (s *Summarizer) checkJobNames(filter string) (unknown []api.UnknownName, removed []string) {
	names := SplitNames(filter)
	if hasOrHadJob(s.View, filter) {
		names = []string{filter}
	}
	names = slices.DeleteFunc(names, func(name string) bool {
		if IsRemovedJob(s.View, name) {
			removed = append(removed, name)
		}
		return hasOrHadJob(s.View, name)
	})
	if len(names) == 0 {
		return nil, removed
	}
	return findUnknownNames("job", "no job", names, jobNames(s.View)), removed
}

func (s *Summarizer) checkGroupName(group string) []api.UnknownName {
	groups := map[string]bool{}
	s.View.Jobs("", func(j saltpeter.JobStatus) bool {
		groups[j.Job.Group] = true
		return j.Job.Group != group
	})
	for _, j := range RemovedJobs(s.View) {
		groups[j.Group] = true
	}
	if groups[group] || s.hasRecentRun(RunQuery{Group: group}) { // the group's jobs may have moved to another
		return nil
	}
	return []api.UnknownName{{
		Filter: "group", Name: group, Message: "no job is in a group named " + group,
		Suggestions: suggest.Similar(group, slices.Collect(maps.Keys(groups))),
	}}
}

// checkMachineNames compares names with the machines in the history. It doesn't ask the launcher, so that reading the
// history never waits for a Salt master.
func (s *Summarizer) checkMachineNames(ctx context.Context, names []string) []api.UnknownName {
	unknown := findUnknownNames("machine", "no machine in the history", names, s.MachineNames(ctx))
	// After a restart, the index lacks machines that last ran long ago.
	return slices.DeleteFunc(unknown, func(u api.UnknownName) bool {
		found := false
		s.View.FindRuns(saltpeter.RunFilter{Machine: u.Name}, func(_ *saltpeter.Run, t *saltpeter.Target) bool {
			found = !t.WasOnlyNamed()
			return !found
		})
		return found
	})
}

// checkPersonName returns name as an unknown name, with suggestions, if no run or action by that person is found.
// Actions on API tokens count only if mayListTokens is true, which means that the caller may see them.
func (s *Summarizer) checkPersonName(ctx context.Context, name string, mayListTokens bool) []api.UnknownName {
	if s.hasRecentRun(RunQuery{Person: name}) {
		return nil
	}
	activity, err := s.Activity(ctx, ActivityQuery{Tokens: mayListTokens, Limit: math.MaxInt})
	if err != nil {
		return nil
	}
	people := map[string]bool{}
	for i := range activity.Items {
		people[activity.Items[i].Person] = true
	}
	if people[name] {
		return nil
	}
	message := "no action by " + name + " is recorded"
	if activity.Before != 0 {
		message = "no recent action by " + name + " is recorded"
	}
	return []api.UnknownName{{
		Filter: "person", Name: name, Message: message,
		Suggestions: suggest.Similar(name, slices.Collect(maps.Keys(people))),
	}}
}

// CheckActivityNames is like [Summarizer.CheckFilterNames], for an activity query that found nothing.
func (s *Summarizer) CheckActivityNames(ctx context.Context, q *ActivityQuery) *api.FilterNotes {
	var unknown []api.UnknownName
	if q.Group != "" {
		unknown = s.checkGroupName(q.Group)
	}
	if q.Person != "" {
		unknown = append(unknown, s.checkPersonName(ctx, q.Person, q.Tokens)...)
	}
	if len(unknown) == 0 {
		return nil
	}
	return &api.FilterNotes{Unknown: unknown}
}

// hasRecentRun reports whether a run that matches q is found within nameLookupTimeout, starting at the newest.
func (s *Summarizer) hasRecentRun(q RunQuery) (found bool) {
	q.walkWithDeadline(s.View, 0, time.Now().Add(nameLookupTimeout), func(*saltpeter.Run, *saltpeter.Target) bool {
		found = true
		return false
	})
	return found
}

// findUnknownNames returns an entry for each name or pattern that matches nothing in sortedKnown, up to
// maxUnknownNames. filter says which filter the names came from, such as "job". subject begins each entry's message, as
// "no job" does in "no job is named x".
func findUnknownNames(filter, subject string, names, sortedKnown []string) (unknown []api.UnknownName) {
	for _, name := range names {
		if len(unknown) == maxUnknownNames {
			break
		}
		if _, found := slices.BinarySearch(sortedKnown, name); found {
			continue
		}
		verb, literal := "is named", name
		if saltpeter.IsPattern(name) {
			matches := func(known string) bool { return saltpeter.MatchPattern(name, known) }
			if slices.ContainsFunc(sortedKnown, matches) {
				continue
			}
			verb, literal = "matches", strings.Trim(name, "*")
		}
		unknown = append(unknown, api.UnknownName{
			Filter: filter, Name: name, Message: fmt.Sprintf("%s %s %s", subject, verb, name),
			Suggestions: suggest.Similar(literal, sortedKnown),
		})
	}
	return unknown
}

// JobNames returns the sorted names of the active jobs, and of the removed jobs that still have runs.
func (s *Summarizer) JobNames() []string { return jobNames(s.View) }

func jobNames(v View) (names []string) {
	v.Jobs("", func(j saltpeter.JobStatus) bool {
		names = append(names, j.Job.Name)
		return true
	})
	for _, j := range RemovedJobs(v) {
		names = append(names, j.Name)
	}
	slices.Sort(names)
	return names
}

// MachineNames returns the sorted names of the machines that took part in runs.
func (s *Summarizer) MachineNames(ctx context.Context) []string { return s.knownMachines(ctx, false) }

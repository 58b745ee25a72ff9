package summary

import (
	"context"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/text/suggest"
)

// A filter with a mistyped name simply matches nothing, which can look like good news. The functions in this file find
// the reasons why a result is empty or incomplete, so that the response can point them out.

const (
	// maxUnknownNames limits how many unknown names are reported.
	maxUnknownNames = 10
	// nameLookupTimeout limits how long the history is searched for one name.
	nameLookupTimeout = 50 * time.Millisecond
)

// CheckFilterNames looks for mistakes in q's filters: unknown names, and names of removed jobs. It returns nil if it
// finds none. The caller sets isEmpty if q matched no runs.
func (s *Summarizer) CheckFilterNames(ctx context.Context, q *RunQuery, isEmpty bool) *api.FilterNotes {
	// If the query matched a run, a filter with a single name must be valid. A list of names may still contain a typo.
	hasSeveralJobs := strings.Contains(q.Job, ",")
	hasSeveralMachines := len(q.Machines) > 1

	var notes api.FilterNotes
	if q.Job != "" && (isEmpty || hasSeveralJobs) {
		notes.Unknown, notes.RemovedJobs = s.findUnknownAndRemovedJobs(q.Job)
	}
	if q.Group != "" && isEmpty {
		notes.Unknown = append(notes.Unknown, s.checkGroupName(q.Group)...)
	}
	if len(q.Machines) > 0 && (isEmpty || hasSeveralMachines) {
		notes.Unknown = append(notes.Unknown, s.findUnknownMachineNames(ctx, q.Machines)...)
	}
	if q.Person != "" && isEmpty {
		const mayListTokens = false
		notes.Unknown = append(notes.Unknown, s.findUnknownPerson(ctx, q.Person, mayListTokens)...)
	}

	if len(notes.Unknown) == 0 && len(notes.RemovedJobs) == 0 {
		return nil
	}
	notes.Unknown = firstN(notes.Unknown, maxUnknownNames)
	return &notes
}

// MissesUnsuccessfulRuns reports whether a query for the "failed" state overlooks some recent unsuccessful runs. For
// example, a run that could not be launched is unsuccessful, but its state is not "failed".
func (s *Summarizer) MissesUnsuccessfulRuns(q RunQuery) bool {
	wantsState := q.State
	if wantsState == nil || !wantsState(model.RunFailed) {
		return false
	}

	// Look for an unsuccessful run in the states that q excludes.
	q.State = func(state model.RunState) bool { return !wantsState(state) }
	q.Unsuccessful = true
	return s.hasRecentRun(q)
}

// findUnknownAndRemovedJobs checks the job names in a filter. It returns the names that match no job and, separately,
// the names of removed jobs. The filter is one job name, or a comma-separated list of names and patterns, as in
// [RunQuery.Job].
func (s *Summarizer) findUnknownAndRemovedJobs(filter string) (unknown []api.UnknownName, removed []string) {
	names := SplitNames(filter)
	if hasOrHadJob(s.View, filter) {
		names = []string{filter} // a job has exactly this name, so it is not a list
	}

	var unmatched []string // typos or patterns
	for _, name := range names {
		if IsRemovedJob(s.View, name) {
			removed = append(removed, name)
		}
		if !hasOrHadJob(s.View, name) {
			unmatched = append(unmatched, name)
		}
	}
	if len(unmatched) == 0 {
		return nil, removed
	}
	return findUnknownNames("job", "no job", unmatched, jobNames(s.View)), removed
}

// checkGroupName checks whether the job group named in a filter exists. It returns nil if so, and otherwise a single
// UnknownName that suggests similar group names.
func (s *Summarizer) checkGroupName(group string) []api.UnknownName {
	groups := map[string]bool{}
	s.View.Jobs(fromFirstJob, func(j model.JobStatus) bool {
		groups[j.Job.Group] = true
		return j.Job.Group != group // stop at a match, which needs no suggestions
	})
	for _, j := range RemovedJobs(s.View) {
		groups[j.Group] = true
	}

	// A group without jobs is still valid if it has runs. Its jobs may have moved to another group.
	if groups[group] || s.hasRecentRun(RunQuery{Group: group}) {
		return nil
	}
	return []api.UnknownName{{
		Filter: "group", Name: group, Message: "no job is in a group named " + group,
		Suggestions: suggest.Similar(group, slices.Collect(maps.Keys(groups))),
	}}
}

// findUnknownMachineNames returns the names and patterns that match no machine in the run history. It doesn't ask Salt,
// so a history query never waits for a Salt master.
func (s *Summarizer) findUnknownMachineNames(ctx context.Context, names []string) []api.UnknownName {
	unknown := findUnknownNames("machine", "no machine in the history", names, s.MachineNames(ctx))

	// After a restart, MachineNames lacks machines that last ran long ago. So also search the runs for each name.
	return slices.DeleteFunc(unknown, func(u api.UnknownName) bool {
		found := false
		s.View.FindRuns(model.RunFilter{Machine: u.Name}, func(_ *model.Run, t *model.Target) bool {
			found = !t.WasRequestedButUnmatched() // such a name may itself be a typo
			return !found
		})
		return found
	})
}

// findUnknownPerson checks the "person" filter for a typo. If the named user has no recorded run or action, it returns
// one entry that suggests similar names. Actions on API tokens are searched only if mayListTokens is true.
func (s *Summarizer) findUnknownPerson(ctx context.Context, name string, mayListTokens bool) []api.UnknownName {
	if s.hasRecentRun(RunQuery{Person: name}) {
		return nil
	}

	activity, err := s.Activity(ctx, ActivityQuery{IncludeTokens: mayListTokens, Limit: math.MaxInt})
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
	if activity.Before != 0 { // older actions were not read
		message = "no recent action by " + name + " is recorded"
	}
	return []api.UnknownName{{
		Filter: "person", Name: name, Message: message,
		Suggestions: suggest.Similar(name, slices.Collect(maps.Keys(people))),
	}}
}

// CheckActivityNames helps to explain why a query of the activity log found nothing. It returns a note if the query
// filters by an unknown group or person, and nil if all names are known.
func (s *Summarizer) CheckActivityNames(ctx context.Context, q *ActivityQuery) *api.FilterNotes {
	var unknown []api.UnknownName
	if q.Group != "" {
		unknown = s.checkGroupName(q.Group)
	}
	if q.Person != "" {
		unknown = append(unknown, s.findUnknownPerson(ctx, q.Person, q.IncludeTokens)...)
	}
	if len(unknown) == 0 {
		return nil
	}
	return &api.FilterNotes{Unknown: unknown}
}

// hasRecentRun reports whether any run matches q. It searches from the newest run backward, and gives up after
// nameLookupTimeout.
func (s *Summarizer) hasRecentRun(q RunQuery) (found bool) {
	deadline := time.Now().Add(nameLookupTimeout)
	q.walkWithDeadline(s.View, fromNewestRun, deadline, func(*model.Run, *model.Target) bool {
		found = true
		return false
	})
	return found
}

// findUnknownNames returns an entry for each name or pattern that matches nothing in sortedKnown, up to maxUnknownNames
// entries.
//
// The filter argument, such as "job", is copied into each entry. The subject argument begins each entry's message. For
// example, "no job" produces "no job is named x".
func findUnknownNames(filter, subject string, names, sortedKnown []string) (unknown []api.UnknownName) {
	for _, name := range names {
		if len(unknown) == maxUnknownNames {
			break
		}
		if _, found := slices.BinarySearch(sortedKnown, name); found {
			continue
		}

		verb, literal := "is named", name
		if model.IsPattern(name) {
			matches := func(known string) bool { return model.MatchPattern(name, known) }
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
	for j := range jobsIn(v) {
		names = append(names, j.Job.Name)
	}
	for _, j := range RemovedJobs(v) {
		names = append(names, j.Name)
	}
	slices.Sort(names)
	return names
}

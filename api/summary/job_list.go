package summary

import (
	"context"
	"slices"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/model"
)

// JobFilter selects jobs. An empty field matches all jobs.
type JobFilter struct {
	// Query is a list of words. Each word must occur in the job's name, group, description, schedule, command or
	// targets, or name one of the job's machines.
	Query string
	State string // one of JobStates
	Group string
	// Machines has names or patterns. Unless it is empty, the job must run on one of them.
	Machines []string
}

// JobStates lists the valid values of [JobFilter.State]. "hand" selects jobs that only start manually, and "slower"
// selects jobs whose runs have begun to take longer.
var JobStates = []string{"failing", "running", "paused", "skipped", "hand", "slower"}

// Jobs returns up to limit jobs that match the filter, sorted by group and name. For the next page, call it again with
// the result's NextCursor. If limit is 0, the result has only the counts.
func (s *Summarizer) Jobs(ctx context.Context, filter JobFilter, cursor string, limit int) (api.JobList, error) {
	out := api.JobList{Jobs: []api.JobSummary{}, Total: s.View.JobCount(), Counts: map[string]int{}}
	all, err := s.allJobs(ctx)
	if err != nil {
		return out, err
	}

	// Select the jobs. The counts ignore filter.State, so that they show how many jobs each state would select.
	matchesQuery := s.newJobMatcher(ctx, filter.Query)
	machines := s.machinesNamed(ctx, filter.Machines)
	slowdowns := s.findSlowerJobs(all.byName)
	selected := make([]*jobWithHistory, 0, len(all.byGroup))
	for _, j := range all.byGroup {
		matchesGroup := filter.Group == "" || j.Job.Group == filter.Group
		matchesMachines := len(filter.Machines) == 0 || machines.isUsedByJob(&j.JobStatus)
		if !matchesGroup || !matchesMachines || !matchesQuery(j) {
			continue
		}
		states := s.jobStateLabels(j)
		if slowdowns[j.Job.Name].slowerThan != "" { // "week" or "month"
			states = append(states, "slower")
		}
		out.Counts["all"]++
		for _, state := range states {
			out.Counts[state]++
		}
		if filter.State == "" || slices.Contains(states, filter.State) {
			selected = append(selected, j)
		}
	}
	if limit == 0 {
		return out, nil
	}

	// Build the page. The cursor is the sort key of the last job on the previous page.
	var withoutOutput *lastOutputLineReader // nil, because the list shows no failure messages
	for _, j := range selected {
		if j.sortKey <= cursor {
			continue
		}
		if len(out.Jobs) == limit {
			last := out.Jobs[limit-1]
			out.NextCursor = last.Group + "\n" + last.Name // the format of sortKey
			break
		}
		job := s.summarizeJob(j, withoutOutput)
		job.SlowerThan = slowdowns[job.Name].slowerThan
		out.Jobs = append(out.Jobs, job)
	}
	return out, nil
}

// jobStateLabels returns the states that apply to the job, such as "failing" or "paused". Users can filter the job list
// by these states; see [JobStates].
func (s *Summarizer) jobStateLabels(j *jobWithHistory) (states []string) {
	if j.IsFailing() {
		states = append(states, "failing")
	}
	if j.ActiveRuns > 0 || (j.LastRun != nil && !j.LastRun.State.Final()) {
		states = append(states, "running")
	}
	if j.PausedAt(s.Now.UnixMilli()) {
		states = append(states, "paused")
	}
	if s.lastStartWasSkipped(j) {
		states = append(states, "skipped")
	}
	if s.onlyStartsManually(j) {
		states = append(states, "hand")
	}
	return states
}

// onlyStartsManually reports whether neither a schedule nor another job will ever start j.
func (s *Summarizer) onlyStartsManually(j *jobWithHistory) bool {
	return s.hasNoFutureScheduledTime(j) && len(j.Job.Predecessors()) == 0 && j.Job.AfterFailure == ""
}

// lastStartWasSkipped reports whether the job's most recent start was skipped, and was due within the last day.
func (s *Summarizer) lastStartWasSkipped(j *jobWithHistory) bool {
	if r := j.LastRun; r != nil && r.Class() == model.ClassSkipped {
		return r.ClaimedMillis >= s.Now.Add(-recentPeriod).UnixMilli()
	}
	if j.Skipped == 0 { // the job has never been skipped
		return false
	}
	skips := s.latestSkipRecords(j.Job.Name, 1)
	if len(skips) == 0 {
		return false
	}
	newest := &skips[len(skips)-1] // a record covers a series of skipped starts
	skippedUnix := newest.Last
	isRecent := skippedUnix >= s.Now.Add(-recentPeriod).Unix()
	isAfterLastRun := j.LastRun == nil || skippedUnix*1000 > j.LastRun.ClaimedMillis
	return isRecent && isAfterLastRun
}

// hasNoFutureScheduledTime reports whether the job's schedule will never be due again.
func (s *Summarizer) hasNoFutureScheduledTime(j *jobWithHistory) bool {
	_, due := scheduleOf(j.Job).NextUnix(s.Now.Unix())
	return !due
}

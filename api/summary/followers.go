package summary

import (
	"cmp"
	"slices"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/model"
)

// A job with the setting "after: a" starts when job a succeeds. It is a follower (or dependent job) of a, and a is its
// predecessor.
//
// If a pause or maintenance blocks a start of the predecessor, the follower misses a start too. This file finds each
// job's followers, and predicts these blocked starts for the forecast of upcoming runs.

// DependentJobs returns the jobs that wait for the success of the named job, directly or through other jobs. Those that
// wait for it directly come first.
func (s *Summarizer) DependentJobs(job string) []string {
	return findFollowers(job, s.directFollowers().onSuccess)
}

// ChainOf returns what a start of the named job can lead to.
func (s *Summarizer) ChainOf(job string) api.Chain {
	chain := api.Chain{Followers: findFollowers(job, s.directFollowers().onAnyOutcome)}
	for _, name := range append([]string{job}, chain.Followers...) {
		if status, ok := s.View.Job(name); ok && status.Job.Reboot != nil {
			chain.Rebooting = append(chain.Rebooting, name)
		}
	}
	return chain
}

func findFollowers(job string, direct map[string][]string) []string {
	// Search breadth first. The list grows while the loop goes through it.
	found := []string{job}
	seen := map[string]bool{job: true}
	for i := 0; i < len(found); i++ {
		for _, follower := range direct[found[i]] {
			if !seen[follower] {
				seen[follower] = true
				found = append(found, follower)
			}
		}
	}
	return append([]string(nil), found[1:]...) // without job itself
}

// maxRunsBeforeFullRun limits how many runs on a few machines holdsBackFollowers passes to find a run on all.
const maxRunsBeforeFullRun = 50

// holdsBackFollowers reports whether j is failing, and its last start on all machines has not succeeded.
func (s *Summarizer) holdsBackFollowers(j *model.JobStatus) (holds bool) {
	if !j.HasFailed() {
		return false
	}
	passed := 0
	s.View.RunsOfJob(j.Job.Name, fromNewestRun, func(r *model.Run) bool {
		isFull := len(r.Machines) == 0 && r.State.Final() && !r.Class().DidNotRun()
		holds = isFull && r.EndedMillis > j.LastSuccessMillis
		passed++
		return !isFull && passed < maxRunsBeforeFullRun
	})
	return holds
}

// findHeldBackJobs returns the jobs that have not started because j has failed.
func (s *Summarizer) findHeldBackJobs(j *model.JobStatus) []string {
	if !s.holdsBackFollowers(j) {
		return nil
	}
	followers := s.DependentJobs(j.Job.Name)
	return firstN(followers, maxGroupNames)
}

// findFailingPredecessor returns the nearest job that j follows, directly or through others, and that holds it back. It
// returns "" if there is none.
func (s *Summarizer) findFailingPredecessor(j *model.JobStatus) string {
	queue := slices.Clone(j.Job.Predecessors())
	for i := 0; i < len(queue); i++ {
		predecessor, ok := s.View.Job(queue[i])
		if !ok {
			continue
		}
		if s.holdsBackFollowers(&predecessor) {
			return queue[i]
		}
		for _, name := range predecessor.Job.Predecessors() {
			if !slices.Contains(queue, name) {
				queue = append(queue, name)
			}
		}
	}
	return ""
}

// followerIndex maps each job's name to the jobs that run directly after it.
type followerIndex struct{ onSuccess, onAnyOutcome map[string][]string }

// indexDependentJobs reads all jobs. Use s.directFollowers for cached lookups.
func (s *Summarizer) indexDependentJobs() followerIndex {
	index := followerIndex{map[string][]string{}, map[string][]string{}}
	for j := range jobsIn(s.View) {
		for _, predecessor := range j.Job.Predecessors() {
			index.onSuccess[predecessor] = append(index.onSuccess[predecessor], j.Job.Name)
			index.onAnyOutcome[predecessor] = append(index.onAnyOutcome[predecessor], j.Job.Name)
		}
		if failing := j.Job.AfterFailure; failing != "" {
			index.onAnyOutcome[failing] = append(index.onAnyOutcome[failing], j.Job.Name)
		}
	}
	return index
}

// skipIfPausedOrInMaintenance marks a predicted run as skipped if it falls within one of the given pauses or
// maintenance windows. If the run is skipped for this or any other reason, the method appends it to j.blockedStarts.
func (j *jobForecast) skipIfPausedOrInMaintenance(start *predictedRun, windows []*model.Window) {
	// The job's own window replaces any reason that the start inherited from a predecessor.
	if reason := skipReasonAt(windows, start.at); reason != 0 {
		start.skipReason = reason
		start.blockedBy = nil
		start.runsNowhere = false
	}
	if start.skipReason != 0 {
		j.blockedStarts = append(j.blockedStarts, *start)
	}
}

// willRunOnAnyMachine reports whether the predicted run is expected to execute on at least one machine. A run that
// executes nowhere takes no time, uses no resources and triggers no other jobs.
func (s *predictedRun) willRunOnAnyMachine() bool { return s.skipReason == 0 && !s.runsNowhere }

// addMaintenanceBlockedStart records that j's start at the given time is blocked because all its machines are in
// maintenance.
func (j *jobForecast) addMaintenanceBlockedStart(at int64) {
	start := predictedRun{at: at, skipReason: model.SkipMaintenance, runsNowhere: true}
	j.blockedStarts = append(j.blockedStarts, start)
}

// predictFirstRunnableStart finds the job's first start at which not all of its machines are in maintenance. It stores
// that time, if there is one, in j.firstTrigger. Use it for jobs that run too often to predict every run.
//
// startFrom(t) must return the job's first start time at or after t, or 0 if there is none. Times are in Unix
// milliseconds.
func (f *runForecaster) predictFirstRunnableStart(j *jobForecast, startFrom func(int64) int64) {
	// The search begins at j.firstStart, the first start that isn't skipped. It is 0 if there is no such start.
	if j.firstStart == 0 {
		return
	}
	var noSubset []string // check all of the job's machines
	for at := j.firstStart; at != 0 && at < f.to; {
		if !f.summarizer.allMachinesInMaintenance(j.Job.Name, noSubset, at) {
			j.firstTrigger = at
			return
		}

		// No machine leaves maintenance before one of the active windows ends, so skip ahead to that time.
		nextEnd := f.to // the end of the forecast period
		for _, w := range f.summarizer.windows.machineWindows {
			if w.ActiveAt(at) && w.End() > at {
				nextEnd = min(nextEnd, w.End())
			}
		}
		at = startFrom(nextEnd)
	}

	// Maintenance blocks every start in the period.
	j.addMaintenanceBlockedStart(j.firstStart)
}

// predictBlockedDependentStarts predicts which starts a dependent job will miss because one of its predecessors is
// paused or in maintenance. Each missed start gets the time at which the predecessor would have started. If several
// predecessors block the job, only the first one counts.
func (f *runForecaster) predictBlockedDependentStarts(j *jobForecast) (starts []predictedRun) {
	names := j.Job.Predecessors()
	for _, name := range names {
		predecessor := f.jobs[name]
		if predecessor == nil { // no such job is configured
			return nil
		}
		f.predictJobStarts(predecessor) // fills in its firstTrigger and blockedStarts

		// A job with several predecessors needs only one success of each, at any time. PendingPredecessors lists the
		// predecessors whose success j is still waiting for.
		if len(names) > 1 {
			hasSucceeded := !slices.Contains(j.PendingPredecessors, name)
			willRun := predecessor.firstTrigger != 0
			if hasSucceeded || willRun {
				continue
			}
		}

		for _, blocked := range predecessor.blockedStarts {
			starts = append(starts, predictedRun{
				at:          blocked.at,
				triggeredBy: predecessor,
				skipReason:  blocked.skipReason,
				blockedBy:   cmp.Or(blocked.blockedBy, predecessor), // the job at which the blocking begins
				runsNowhere: blocked.runsNowhere,
			})
		}
		if len(starts) > 0 {
			return starts
		}
	}
	return nil
}

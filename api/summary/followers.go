package summary

import (
	"cmp"
	"slices"

	"github.com/syscollective/saltpeter"
)

// DependentJobs returns the jobs that wait for the success of the named job, directly or through other jobs. Direct
// followers come first.
func (s *Summarizer) DependentJobs(job string) []string {
	chain := []string{job}
	seen := map[string]bool{job: true}
	for i := 0; i < len(chain); i++ {
		for _, follower := range s.directFollowers()[chain[i]] {
			if !seen[follower] {
				seen[follower] = true
				chain = append(chain, follower)
			}
		}
	}
	return chain[1:]
}

// indexDependentJobs maps each job to the jobs that run directly after it. If job b has the setting "after: a", the
// entry for a contains b.
func (s *Summarizer) indexDependentJobs() map[string][]string {
	followers := map[string][]string{}
	s.View.Jobs(fromFirstJob, func(j saltpeter.JobStatus) bool {
		for _, predecessor := range j.Job.Predecessors() {
			followers[predecessor] = append(followers[predecessor], j.Job.Name)
		}
		return true
	})
	return followers
}

// skipIfPausedOrInMaintenance marks start as skipped if it falls within one of the given maintenance windows or pauses.
// It records a skipped start in j.blockedStarts, even if the start was already skipped because of a predecessor job.
func (j *jobForecast) skipIfPausedOrInMaintenance(start *predictedRun, windows []*saltpeter.Window) {
	if reason := skipReasonAt(windows, start.at); reason != 0 {
		start.skipReason = reason
		start.blockedBy = nil
		start.runsNowhere = false
	}
	if start.skipReason != 0 {
		j.blockedStarts = append(j.blockedStarts, *start)
	}
}

// willRunOnAnyMachine reports whether the start is expected to run on any machine. Only then does it take time and
// resources, and start the job's followers.
func (s *predictedRun) willRunOnAnyMachine() bool { return s.skipReason == 0 && !s.runsNowhere }

// addMaintenanceBlockedStart records that j's start at the given time is blocked because all its machines are in
// maintenance.
func (j *jobForecast) addMaintenanceBlockedStart(at int64) {
	start := predictedRun{at: at, skipReason: saltpeter.SkipMaintenance, runsNowhere: true}
	j.blockedStarts = append(j.blockedStarts, start)
}

// predictFirstRunnableStart finds j's first start that can trigger dependent jobs, and stores the time in
// j.firstTrigger. A start qualifies if at least one of its machines is outside maintenance. This method is for jobs
// that start too often to be listed.
//
// startFrom(t) must return j's first start at or after t, or 0 if there is none. Times are in Unix milliseconds.
func (f *runForecaster) predictFirstRunnableStart(j *jobForecast, startFrom func(int64) int64) {
	if j.firstStart == 0 {
		return
	}
	var noSubset []string
	for at := j.firstStart; at != 0 && at < f.to; {
		if !f.summarizer.allMachinesInMaintenance(j.Job.Name, noSubset, at) {
			j.firstTrigger = at
			return
		}
		nextEnd := f.to
		for _, w := range f.summarizer.windows.machineWindows {
			if w.ActiveAt(at) && w.End() > at {
				nextEnd = min(nextEnd, w.End())
			}
		}
		at = startFrom(nextEnd)
	}
	j.addMaintenanceBlockedStart(j.firstStart)
}

// predictBlockedDependentStarts predicts the starts that j will miss because of its predecessors, the jobs that trigger
// it. When maintenance or a pause blocks a predecessor, j does not start either. Each missed start gets the time of the
// predecessor's blocked start.
func (f *runForecaster) predictBlockedDependentStarts(j *jobForecast) (starts []predictedRun) {
	names := j.Job.Predecessors()
	for _, name := range names {
		predecessor := f.jobs[name]
		if predecessor == nil {
			return nil
		}
		f.predictJobStarts(predecessor)
		// A job with several predecessors needs only one success of each, at any time.
		if len(names) > 1 {
			hasSucceeded := !slices.Contains(j.AfterMissing, name)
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
				blockedBy:   cmp.Or(blocked.blockedBy, predecessor),
				runsNowhere: blocked.runsNowhere,
			})
		}
		if len(starts) > 0 {
			return starts
		}
	}
	return nil
}

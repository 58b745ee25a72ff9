package summary

import (
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/model"
)

// A user can plan a manual start of a job for a later time. This file adds these planned starts to the forecast of
// upcoming runs. The forecast treats pending retries like planned starts.
//
// The forecast covers [f.from, f.to), in Unix milliseconds. It also predicts the starts since f.lookbackFrom, which is
// earlier, because their runs may last into that period.

// loadPlannedStarts loads the planned starts in the forecast's period. A planned start is a request to run a job later.
// Each one is attached to its job in f.jobs, or is returned if that job no longer exists.
//
// The isSelected callback reports whether a job matches the forecast's filter.
func (f *runForecaster) loadPlannedStarts(isSelected func(*jobWithHistory) bool) (ofRemovedJobs []*predictedRun) {
	const ofAllJobs = ""
	for _, p := range f.summarizer.View.PlannedStarts(ofAllJobs) {
		requestedMillis := p.Request.At * 1000
		// A start that is already due is about to happen.
		at := max(requestedMillis, f.summarizer.Now.UnixMilli())
		if at < f.lookbackFrom || at >= f.to {
			continue
		}

		start := predictedRun{job: f.jobs[p.Request.Job], at: at, end: at, planned: &p}
		start.skipReason, _ = f.summarizer.predictPlannedStartSkip(&p.Request)
		if start.job != nil {
			start.job.plannedStarts = append(start.job.plannedStarts, start)
			continue
		}

		// The job was removed, so the start needs a placeholder for it.
		removed := newPlaceholderJob(p.Request.Job, p.Group)
		start.job = &jobForecast{jobWithHistory: removed, selected: isSelected(removed)}
		if at >= f.from {
			ofRemovedJobs = append(ofRemovedJobs, &start)
		}
	}
	return ofRemovedJobs
}

// isOnMachineSubset reports whether the predicted run covers only some of the job's machines. That is the case for a
// retry, and for a run that a user planned for specific machines.
func (s *predictedRun) isOnMachineSubset() bool {
	// The forecast only lists such starts. It does not predict their overlaps or conflicts, or the jobs that they
	// trigger, because all of that depends on the machines involved.
	return s.retryOf != nil || (s.planned != nil && len(s.planned.Request.Machines) > 0)
}

// machineSubset returns the machines that the predicted run is restricted to. An empty list means all of the job's
// machines. Call it only for a retry, or for a run that a user has planned.
func (s *predictedRun) machineSubset(view View) []string {
	if s.retryOf != nil {
		return FailedMachinesOfRun(view, s.retryOf)
	}
	return s.planned.Request.Machines
}

// addRemainingPlannedStarts completes a job's forecast with the planned starts that predictJobStarts left out. A
// planned start is a request to run the job later.
func (f *runForecaster) addRemainingPlannedStarts(job *jobForecast) {
	s := f.summarizer
	for _, start := range job.plannedStarts {
		// predictJobStarts leaves out a planned start if the job runs very often, or if the start is limited to some of
		// the job's machines.
		isAlreadyPredicted := !job.frequent && !start.isOnMachineSubset()
		if isAlreadyPredicted {
			continue
		}

		if len(s.windows.machineWindows) > 0 {
			start.runsNowhere = s.allMachinesInMaintenance(job.Job.Name, start.machineSubset(s.View), start.at)
		}
		if start.willRunOnAnyMachine() {
			start.end += job.history.Expected.Milliseconds() // the job's expected duration
		}
		job.starts = append(job.starts, start)

		if start.at < f.from {
			continue
		}
		job.isDue = true // even if the start will be skipped
		willBeSkipped := start.skipReason != 0
		if !willBeSkipped {
			job.hasRemainingPlannedStart = true
		}
	}
}

// upcomingPlannedStart converts a planned start to an entry in the API's list of upcoming runs.
func (s *Summarizer) upcomingPlannedStart(j *jobWithHistory, p *model.PlannedStart) api.Planned {
	start := s.plannedStartToAPI(p)
	out := api.Planned{
		Job: start.Job, Group: start.Group, At: start.At, Machines: j.nextMachineCount, PlannedStart: &start,
	}
	if len(start.Subset) > 0 { // the user named specific machines
		out.Machines = len(start.Subset)
	}
	return out
}

// plannedTimesBetween returns the times of the job's planned starts in [from, to], earliest first. It omits those that
// are expected to be skipped.
func (s *Summarizer) plannedTimesBetween(job string, from, to api.Time) (times []api.Time) {
	for _, p := range s.unskippedPlannedStarts(job) {
		if at := unixSecondsToAPITime(p.Request.At); at >= from && at <= to {
			times = append(times, at)
		}
	}
	return times
}

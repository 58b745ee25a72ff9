package summary

import (
	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/index"
)

// loadPlannedStarts adds each planned start in the forecast period to its job in f.jobs. Starts of removed jobs have no
// entry there, so it returns them. isSelected reports whether the plan's filter selects a job.
func (f *runForecaster) loadPlannedStarts(isSelected func(*jobWithHistory) bool) (ofRemovedJobs []*predictedRun) {
	for _, p := range f.summarizer.View.PlannedStarts("") {
		// A start that is already due is about to happen.
		at := max(p.Request.At*1000, f.summarizer.Now.UnixMilli())
		if at < f.begin || at >= f.to {
			continue
		}
		start := predictedRun{job: f.jobs[p.Request.Job], at: at, end: at, planned: &p}
		start.skipReason, _ = f.summarizer.predictPlannedStartSkip(&p.Request)
		if start.job != nil {
			start.job.plannedStarts = append(start.job.plannedStarts, start)
			continue
		}
		removed := &jobWithHistory{
			JobStatus: saltpeter.JobStatus{Job: &saltpeter.Job{Name: p.Request.Job, Group: p.Group}},
			history:   &index.Job{},
		}
		start.job = &jobForecast{jobWithHistory: removed, selected: isSelected(removed)}
		if at >= f.from {
			ofRemovedJobs = append(ofRemovedJobs, &start)
		}
	}
	return ofRemovedJobs
}

// isOnSubset reports whether s is a retry, or a planned start that names its machines. The forecast lists such a start,
// but predicts no overlaps, conflicts or dependent starts for it, because those depend on the machines.
func (s *predictedRun) isOnSubset() bool {
	return s.retryOf != nil || (s.planned != nil && len(s.planned.Request.Machines) > 0)
}

// subset returns the machines to which s, a retry or a planned start, is limited. It is empty if there is no limit.
func (s *predictedRun) subset(view View) []string {
	if s.retryOf != nil {
		return FailedMachinesOfRun(view, s.retryOf)
	}
	return s.planned.Request.Machines
}

// addRemainingPlannedStarts adds to job.starts the planned starts that predictJobStarts leaves out. Normally these are
// the starts that are limited to some machines. If the job runs too often for its starts to be listed, they are all of
// its planned starts.
func (f *runForecaster) addRemainingPlannedStarts(job *jobForecast) {
	for _, start := range job.plannedStarts {
		if !job.frequent && !start.isOnSubset() {
			continue
		}
		if s := f.summarizer; len(s.windows.machineWindows) > 0 {
			start.runsNowhere = s.runsNowhere(job.Job.Name, start.subset(s.View), start.at)
		}
		if start.runsOnMachines() {
			start.end += job.history.Expected.Milliseconds()
		}
		job.starts = append(job.starts, start)
		if start.at < f.from {
			continue
		}
		job.isDue = true
		if start.skipReason == 0 {
			job.hasRemainingPlannedStart = true
		}
	}
}

// upcomingPlannedStart converts p, a planned start of the job j, to an entry for a list of upcoming starts.
func (s *Summarizer) upcomingPlannedStart(j *jobWithHistory, p *saltpeter.PlannedStart) api.Planned {
	start := s.plannedStartToAPI(p)
	out := api.Planned{
		Job: start.Job, Group: start.Group, At: start.At, Machines: j.nextMachineCount, PlannedStart: &start,
	}
	if len(start.Subset) > 0 {
		out.Machines = len(start.Subset)
	}
	return out
}

// plannedTimesBetween returns the times of the job's planned starts in [from, to], earliest first. It omits those that
// are expected to be skipped.
func (s *Summarizer) plannedTimesBetween(job string, from, to api.Time) (times []api.Time) {
	for _, p := range s.expectedPlannedStarts(job) {
		if at := unixSecondsToAPITime(p.Request.At); at >= from && at <= to {
			times = append(times, at)
		}
	}
	return times
}

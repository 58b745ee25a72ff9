package fsm

import (
	"slices"

	"github.com/syscollective/saltpeter/internal/model"
)

// JobCount returns the number of jobs in the active configuration.
func (v *View) JobCount() int { return len(v.s.revision.Jobs) }

// Job returns the status of the named job, or false if the job is not in the active configuration.
func (v *View) Job(name string) (model.JobStatus, bool) {
	j, ok := v.s.jobs.Get(name)
	if !ok || !j.Active {
		return model.JobStatus{}, false
	}
	return v.jobStatus(j), true
}

// Jobs calls yield for each job in the active configuration, sorted by name. It skips all names up to and including the
// after argument.
func (v *View) Jobs(after string, yield func(model.JobStatus) bool) {
	v.s.jobs.Ascend(after, func(name string, j *job) bool {
		if name == after || !j.Active {
			return true
		}
		return yield(v.jobStatus(j))
	})
}

// InactiveJobs calls yield, in name order, for each job that has runs or skips but is not in the active
// configuration.
func (v *View) InactiveJobs(yield func(name, group string)) {
	v.s.jobs.Scan(func(name string, j *job) bool {
		if !j.Active && (len(j.Runs) > 0 || j.SkippedTicks > 0) {
			yield(name, j.Group)
		}
		return true
	})
}

// Definition returns the job definition with the given digest. Old definitions remain available while a run refers to
// them.
func (v *View) Definition(d model.Digest) (*model.Job, bool) {
	def := v.s.definitionByDigest(d)
	if def == nil {
		return nil, false
	}
	return def.job, true
}

// Skips returns a job's history of skipped runs, oldest first. Each element covers consecutive scheduled times.
func (v *View) Skips(name string) []model.Skip {
	j, ok := v.s.jobs.Get(name)
	if !ok {
		return nil
	}
	return j.skipHistory()
}

func (v *View) jobStatus(j *job) model.JobStatus {
	historyAtLimit := len(j.Runs) >= v.s.limits.RunsPerJob || v.s.isSkipHistoryFull(j)
	status := model.JobStatus{
		Job:                 v.s.definitionByDigest(j.Digest).job,
		Digest:              j.Digest,
		Revision:            j.Revision,
		DecidedThrough:      j.HighWaterMark,
		ActiveRuns:          j.ActiveRuns,
		Skipped:             j.SkippedTicks,
		SkippedRuns:         j.SkippedRuns,
		LastChange:          j.LastChange,
		LastUnsuccessfulRun: j.LastFail,
		Known:               j.KnownFailure,
		FailureStreak:       j.FailureStreak,
		LastSuccessMillis:   j.LastSuccessMillis,
		LastDurationMillis:  j.LastDurationMillis,
		HistoryTrimmed:      historyAtLimit,
		AwaitsRetry:         slices.ContainsFunc(j.Starts, func(st start) bool { return st.Open && !st.Running }),
		Unsteady:            j.Reports.Pace.Unsteady(),
	}

	// List the jobs that must still succeed before this job starts.
	for _, name := range status.Job.AfterAll {
		if !slices.Contains(j.SucceededDeps, name) {
			status.PendingPredecessors = append(status.PendingPredecessors, name)
		}
	}

	// LastRun is the newest run, and StatusRun is the finished run that determines the job's status.
	if len(j.Runs) > 0 {
		status.LastRun, _ = v.Run(j.Runs[len(j.Runs)-1])
	}
	if j.StatusRun != 0 {
		status.StatusRun = v.runShownAsJobStatus(j)
	}
	if status.StatusRun != nil && status.StatusRun.State != model.RunOK {
		status.FailsOn = v.s.failingMachines(j.Name) // before Rules6
	}
	j.addProblemsToStatus(&status)

	for _, w := range v.s.windows.forScope(model.ScopeJob, j.Name) {
		other := status.Paused // of several owners' pauses, the one that ends last says when the job starts again
		endsLater := other == nil || w.End() == 0 || (other.End() != 0 && w.End() >= other.End())
		if w.Pause && !isCanceled(w) && endsLater {
			status.Paused = w
		}
	}
	return status
}

// maxLookBackRuns limits how far back a search goes in a job's history, as a number of runs.
const maxLookBackRuns = 200

// runShownAsJobStatus returns the run whose outcome users see as the job's status, or nil if there is none. This is
// normally j.StatusRun. If that run has been or will be retried, an earlier run is shown instead.
func (v *View) runShownAsJobStatus(j *job) *model.Run {
	statusRun, _ := v.Run(j.StatusRun)
	if statusRun == nil || !statusRun.HasRetry() {
		return statusRun
	}

	// The run has been or will be retried, so its outcome is not final. Keep showing the last outcome that is. j.Runs
	// holds run numbers in ascending order.
	end, _ := slices.BinarySearch(j.Runs, j.StatusRun)
	start := max(0, end-maxLookBackRuns)
	for _, num := range slices.Backward(j.Runs[start:end]) {
		r, ok := v.Run(num)
		if ok && r.State.Final() && !r.HasRetry() {
			return r
		}
	}
	return nil
}

// recentRunNumbers returns the numbers of j's last maxLookBackRuns runs, oldest first.
func (j *job) recentRunNumbers() []uint64 { return j.Runs[max(0, len(j.Runs)-maxLookBackRuns):] }

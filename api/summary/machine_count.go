package summary

import (
	"slices"

	"github.com/syscollective/saltpeter/internal/model"
)

// maxFullRunLookback limits how many of a job's runs are searched for one that ran on all of the job's machines.
const maxFullRunLookback = 200

// isRunOnMachineSubset reports whether r was limited to some of its job's machines.
func isRunOnMachineSubset(r *model.Run) bool {
	return len(r.Machines) > 0 || r.Cause == model.CauseRetry
}

// lastRunOnAllMachines returns the job's newest finished run that was not limited to some machines, or nil.
func (s *Summarizer) lastRunOnAllMachines(j *model.JobStatus) (full *model.Run) {
	// StatusRun is the job's last finished run, or its newest failed run while the job is failing.
	if j.StatusRun == nil || !isRunOnMachineSubset(j.StatusRun) {
		return j.StatusRun
	}
	seen := 0
	s.View.RunsOfJob(j.Job.Name, fromNewestRun, func(r *model.Run) bool {
		if r.State.Final() && !isRunOnMachineSubset(r) {
			full = r
		}
		seen++
		return full == nil && seen < maxFullRunLookback
	})
	return full
}

// lastAndNextMachineCount returns how many machines the job ran on last time, and how many are expected next time. Runs
// that were limited to some machines are ignored. A count is 0 if it is unknown.
func (s *Summarizer) lastAndNextMachineCount(j *model.JobStatus) (last, next int) {
	r := s.lastRunOnAllMachines(j)
	if r == nil {
		return 0, 0
	}
	if !s.targetsUnchangedSince(r, j) {
		return r.Counts.Total(), 0 // the edited targets may match any number of machines
	}
	return r.Counts.Total(), r.Counts.Total()
}

// ExpectedMachineCount estimates the number of machines in the job's next run. The estimate comes from the latest run
// that covered all of the job's machines. It is 0 if there is no such run, or if the job's "targets" setting has
// changed since then.
func (s *Summarizer) ExpectedMachineCount(job string) int {
	j, ok := s.View.Job(job)
	if !ok {
		return 0
	}
	_, next := s.lastAndNextMachineCount(&j)
	return next
}

// targetsUnchangedSince reports whether the job still has the same "targets" setting as it had for run r. That setting
// selects the job's machines.
func (s *Summarizer) targetsUnchangedSince(r *model.Run, j *model.JobStatus) bool {
	if r.Digest == j.Digest { // the job's definition has not changed at all
		return true
	}
	old, ok := s.View.Definition(r.Digest)
	return ok && haveSameTargets(old, j.Job)
}

func haveSameTargets(a, b *model.Job) bool {
	return a.TargetType == b.TargetType && a.NumberOfTargets == b.NumberOfTargets && slices.Equal(a.Targets, b.Targets)
}

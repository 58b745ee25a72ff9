package fsm

import "github.com/syscollective/saltpeter/internal/model"

// isFullRunOfJob reports whether r runs on enough machines to count as a complete run of its job. A run on a few
// hand-picked machines usually does not.
func (s *state) isFullRunOfJob(r *run) bool {
	onAllMachines := len(r.Machines) == 0
	firstAttemptOnAllMachines := r.Attempt != nil && r.Attempt.OriginalCoveredAll
	if onAllMachines || firstAttemptOnAllMachines {
		return true
	}
	if r.Partial {
		return false
	}

	// A job with number_of_targets needs only that many machines, so a rerun on enough of them is a full run too.
	machineCount := len(r.Machines)
	// Clusters that haven't activated Rules5 count all named machines, even skipped ones.
	if s.rulesActive(findsFullRunsByTargets) {
		// Count only the machines that can run the command. There are none until r has its targets.
		notSkipped := r.Counts.Total() - r.Counts.Skipped()
		machineCount = min(r.Selected, notSkipped)
	}
	return meetsNumberOfTargets(s.definitionOfRun(r), machineCount)
}

// isRequestedAsFullRun reports whether enough machines were requested for r to count as a complete run of its job.
// Unlike isFullRunOfJob, it counts a requested machine even if that machine was unavailable.
func (s *state) isRequestedAsFullRun(r *run) bool {
	return s.isFullRunOfJob(r) || (!r.Partial && meetsNumberOfTargets(s.definitionOfRun(r), len(r.Machines)))
}

// replacesAllResults reports whether r's results replace the job's earlier ones, whichever machines had those.
func (s *state) replacesAllResults(r *run) bool {
	return s.definitionOfRun(r).NumberOfTargets > 0 && !r.Partial
}

// meetsNumberOfTargets reports whether the job sets number_of_targets, and machineCount is at least that number.
func meetsNumberOfTargets(def *model.Job, machineCount int) bool {
	return def.NumberOfTargets > 0 && machineCount >= def.NumberOfTargets
}

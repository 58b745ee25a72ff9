package fsm

import "github.com/syscollective/saltpeter"

// isFullRunOfJob reports whether r is a full run of its job, as opposed to a run on a few named machines. A full run is
// one of these:
//
//   - a run on all matching machines
//   - a retry of such a run
//   - a run on at least number_of_targets machines
func (s *state) isFullRunOfJob(r *run) bool {
	if len(r.Machines) == 0 || (r.Attempt != nil && r.Attempt.Whole) {
		return true
	}
	machines := len(r.Machines)
	if s.rulesActive(CodeRules5) {
		// Count only the machines that can run the command. There are none until r has its targets.
		machines = min(r.Selected, r.Counts.Total()-r.Counts.Skipped())
	}
	return meetsNumberOfTargets(s.definitionByDigest(r.Digest).job, machines)
}

// isRequestedAsFullRun reports whether r will be a full run of its job, provided that its machines are available.
func (s *state) isRequestedAsFullRun(r *run) bool {
	return s.isFullRunOfJob(r) || meetsNumberOfTargets(s.definitionByDigest(r.Digest).job, len(r.Machines))
}

// meetsNumberOfTargets reports whether the job sets number_of_targets, and needs no more than this many machines.
func meetsNumberOfTargets(def *saltpeter.Job, machines int) bool {
	return def.NumberOfTargets > 0 && machines >= def.NumberOfTargets
}

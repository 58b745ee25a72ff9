package fsm

import (
	"math"
	"slices"

	"github.com/syscollective/saltpeter"
)

// Everything that users and clients can add to the state has a limit, set above what any fleet needs (see
// docs/limits.md). The history has its own limits; see Retain.
const (
	maxOpenWindows     = 20_000  // active or planned windows and pauses, excluding those from files
	maxIdempotencyKeys = 500_000 // idempotency keys, which are kept for a day
	maxActiveRunsLimit = 10_000  // most active runs that one job may have
	minActiveRunsLimit = 100     // active runs that a job may always have, however large they are
)

// HistoryLimits specifies how much history is kept.
type HistoryLimits struct {
	AgeMillis int64 // history_age
	Runs      int   // history_runs, per job
	Targets   int   // history_targets
	AllRuns   int   // maximum number of runs across all jobs
}

// HistoryLimits returns the limits that currently apply.
func (v *View) HistoryLimits() HistoryLimits { return v.s.limits }

// updateHistoryLimits recomputes the active history limits from the settings. If a limit was lowered recently, its
// previous value applies until the deletion delay is over.
func (s *state) updateHistoryLimits() {
	s.activeLimits = s.retentionLimitsOf(s.revision.Settings).fieldwiseMax(s.DelayedLimits.Limits)
	s.limits = HistoryLimits{s.activeLimits.AgeMillis, s.activeLimits.Runs, s.activeLimits.Targets, math.MaxInt}
	if !s.rulesActive(CodeRules4) {
		return
	}
	// Also limit the number of runs. A run takes far more space than a target, so a history_targets value that was
	// chosen for large runs must not allow the same number of single-machine runs.
	s.limits.AllRuns = max(2_000_000, s.limits.Targets/25)
}

// maxInMemoryTargets returns the limit on the total number of targets in runs that must stay in memory.
//
// The limit is the history_targets setting. Since the Rules4 upgrade, it is capped at a million, so that it does not
// grow with a long history.
func (s *state) maxInMemoryTargets() int {
	if s.rulesActive(CodeRules4) {
		return min(s.limits.Targets, 1_000_000)
	}
	return s.limits.Targets
}

// MaxStoredOutput returns how many bytes of output are stored at most for one machine in one run of job. That is 3
// times the job's output_limit. A correct wrapper never reaches it, because it sends at most 1.5 times output_limit.
func MaxStoredOutput(job *saltpeter.Job) uint64 { return 3 * uint64(job.OutputLimit) }

// maxStoredChunks returns the maximum number of output chunks that are stored for one machine in one run of job. A
// correct wrapper stays below it, because each chunk has at least one byte and truncation adds only a few chunks.
func maxStoredChunks(job *saltpeter.Job) uint64 { return 2*uint64(job.OutputLimit) + 1000 }

// checkWindowLimit rejects new maintenance windows and pauses that would exceed maxOpenWindows. A window that replaces
// an existing one does not count.
func (a *applier) checkWindowLimit(list ...saltpeter.Window) *Refusal {
	if !a.s.rulesActive(CodeRules1) {
		return nil
	}
	added, existing := 0, 0
	for i := range list {
		w := &list[i]
		isReplaced := func(old *saltpeter.Window) bool {
			sameStart := !w.Planned || old.FromMillis == w.FromMillis
			return !old.File && old.Pause == w.Pause && isActiveOrPlanned(old, a.env.Millis) && sameStart
		}
		if !slices.ContainsFunc(a.s.windows.forScope(w.Scope, w.Name), isReplaced) {
			added++
		}
	}
	if added == 0 {
		return nil
	}
	for _, w := range a.s.windows.list {
		existing += boolToInt(!w.File && isActiveOrPlanned(w, a.env.Millis))
	}
	if existing+added <= maxOpenWindows {
		return nil
	}
	return newRefusal(saltpeter.CodeTooMany, "%d maintenances and pauses are on or planned (limit %d)",
		existing, maxOpenWindows).
		withHint("end some: spctl maintenance off; one for a group, or a pattern such as web-*, covers many")
}

// checkManualRunLimits rejects a manual run if one of these has reached its limit:
//
//   - the number of the job's active runs
//   - the number of stored idempotency keys
//   - the total number of machine names in runs that have no targets yet
func (a *applier) checkManualRunLimits(j *job, req *saltpeter.StartRequest) *Refusal {
	s := a.s
	limit := s.activeRunLimit(j)
	switch {
	case !s.rulesActive(CodeRules1):
		return nil
	case j.ActiveRuns >= limit:
		return newRefusal(saltpeter.CodeTooMany,
			"not started: %d runs of the job are unfinished (limit %d)", j.ActiveRuns, limit).
			withHint("see: %s; a timeout ends commands that hang", s.formatCommandHint("runs", j.Name))
	case s.startKeys.Len() >= maxIdempotencyKeys:
		return newRefusal(saltpeter.CodeTooMany, "the limit of %d manual runs per day is reached",
			s.startKeys.Len()).
			withHint("give the job a schedule, or start one run for many machines")
	case s.namedMachines+len(req.Machines) > s.maxInMemoryTargets():
		return newRefusal(saltpeter.CodeTooMany,
			"runs without resolved targets already list %d machines (limit %d)",
			s.namedMachines, s.maxInMemoryTargets()).withHint("find out why they have none: spctl runs; spctl doctor")
	default:
		return nil
	}
}

// activeRunLimit returns how many active runs j may have. A job with more machines gets a lower limit, so that its runs
// fit in memory. The result is always between minActiveRunsLimit and maxActiveRunsLimit.
func (s *state) activeRunLimit(j *job) int {
	// Assume that every run has as many machines as the run shown as the job's status.
	machines := 1
	if last, ok := s.runs.Get(j.StatusRun); ok {
		machines = max(int(last.numTargets()), 1)
	}
	return min(max(s.maxInMemoryTargets()/machines, minActiveRunsLimit), maxActiveRunsLimit)
}

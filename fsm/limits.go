package fsm

import (
	"math"
	"slices"

	"github.com/syscollective/saltpeter/internal/model"
)

// Everything that users and clients can add to the state has a limit, set above what any fleet needs (see
// docs/limits.md). A request that would exceed a limit is rejected. The history of runs has limits too, but there the
// oldest runs are deleted instead (see Retain).

const (
	// maxOpenWindows is the maximum number of active or planned maintenance windows, including pauses. Windows that are
	// defined in the configuration files don't count.
	maxOpenWindows = 20_000
	// maxIdempotencyKeys limits the stored idempotency keys of manual runs. Each key is kept for a day.
	maxIdempotencyKeys = 500_000
	// maxActiveRunsLimit is the most active runs that one job may have.
	maxActiveRunsLimit = 10_000
	// minActiveRunsLimit is how many active runs a job is always allowed to have, no matter how many machines it runs
	// on. Jobs with few machines are allowed more; see activeRunLimit.
	minActiveRunsLimit = 100
)

// HistoryLimits specifies how much history is kept.
type HistoryLimits struct {
	AgeMillis  int64 // maximum age of a run (the history_age setting)
	RunsPerJob int   `json:"Runs"` // maximum number of runs per job (the history_runs setting)
	Targets    int   // maximum number of targets across all runs (the history_targets setting)
	AllRuns    int   // maximum number of runs across all jobs
}

// HistoryLimits returns the limits that currently apply.
func (v *View) HistoryLimits() HistoryLimits { return v.s.limits }

// updateHistoryLimits recomputes the history limits from the settings.
func (s *state) updateHistoryLimits() {
	// A lowered limit takes effect only after a delay. Until then, DelayedLimits holds its previous value.
	configured := s.retentionLimitsOf(s.revision.Settings)
	s.activeLimits = configured.fieldwiseMax(s.DelayedLimits.Limits)

	// s.limits is the exported form of s.activeLimits, with AllRuns added.
	s.limits = HistoryLimits{
		AgeMillis:  s.activeLimits.AgeMillis,
		RunsPerJob: s.activeLimits.Runs,
		Targets:    s.activeLimits.Targets,
		AllRuns:    math.MaxInt,
	}

	// Clusters that haven't activated Rules4 don't limit the total number of runs.
	if !s.rulesActive(keepsMonthOfHistory) {
		return
	}
	// A run takes far more space than a target. A history_targets value that was chosen for large runs must therefore
	// not allow the same number of single-machine runs.
	const (
		minAllRunsLimit = 2_000_000
		targetsPerRun   = 25
	)
	s.limits.AllRuns = max(minAllRunsLimit, s.limits.Targets/targetsPerRun)
}

// maxInMemoryTargets returns the limit on the total number of targets in runs that can't be moved to disk yet. The
// limit is the history_targets setting, capped at one million.
func (s *state) maxInMemoryTargets() int {
	// The cap keeps a long history from raising the limit. Clusters that haven't activated Rules4 have no cap.
	if s.rulesActive(keepsMonthOfHistory) {
		return min(s.limits.Targets, 1_000_000)
	}
	return s.limits.Targets
}

// MaxStoredOutput returns how many bytes of output are stored at most for one machine in one run of the given job. The
// limit only guards against faulty wrappers. A correct wrapper sends at most 1.5 times the job's output_limit.
func MaxStoredOutput(job *model.Job) uint64 { return 3 * uint64(job.OutputLimit) }

// maxStoredChunks returns how many output chunks one machine may store during a run of the given job. The limit guards
// against faulty wrappers. A correct wrapper never reaches it, because every chunk holds at least one byte, and
// truncation adds only a few chunks.
func maxStoredChunks(job *model.Job) uint64 { return 2*uint64(job.OutputLimit) + 1000 }

// checkWindowLimit rejects new maintenance windows and pauses if their total number would exceed maxOpenWindows.
func (a *applier) checkWindowLimit(windows ...model.Window) *Refusal {
	// Clusters that haven't activated Rules1 have no limit.
	if !a.s.rulesActive(limitsWindows) {
		return nil
	}
	// Windows from the configuration files and windows that have ended don't count.
	countsForLimit := func(w *model.Window) bool { return !w.FromFiles && w.IsOpen(a.env.Millis) }

	// A window that replaces an existing one adds nothing. A planned window replaces only one with the same start.
	added := 0
	for i := range windows {
		w := &windows[i]
		isReplaced := func(old *model.Window) bool {
			sameStart := !w.Planned || old.FromMillis == w.FromMillis
			return countsForLimit(old) && old.Pause == w.Pause && sameStart && mayReplace(a.windowOwner(), old)
		}
		if !slices.ContainsFunc(a.s.windows.forScope(w.Scope, w.Name), isReplaced) {
			added++
		}
	}
	if added == 0 {
		return nil
	}

	existing := 0
	for _, w := range a.s.windows.list {
		if countsForLimit(w) {
			existing++
		}
	}
	if existing+added <= maxOpenWindows {
		return nil
	}
	refusal := newRefusal(model.CodeTooMany,
		"%d maintenances and pauses are on or planned (limit %d)", existing, maxOpenWindows)
	return refusal.withHint("end some: spctl maintenance off; one for a group, or a pattern such as web-*, covers many")
}

// checkManualRunLimits rejects a manual run of j if the run would exceed one of the state's limits.
func (a *applier) checkManualRunLimits(j *job, req *model.StartRequest) *Refusal {
	s := a.s
	// Clusters that haven't activated Rules1 have no limits.
	if !s.rulesActive(limitsActiveRuns) {
		return nil
	}

	if limit := s.activeRunLimit(j); j.ActiveRuns >= limit {
		refusal := newRefusal(model.CodeTooMany,
			"not started: %d runs of the job are unfinished (limit %d)", j.ActiveRuns, limit)
		return refusal.withHint("see: %s; a timeout ends commands that hang", s.formatCommandHint("runs", j.Name))
	}

	// Each manual run stores an idempotency key for a day.
	if keyCount := s.startKeys.Len(); keyCount >= maxIdempotencyKeys {
		refusal := newRefusal(model.CodeTooMany, "the limit of %d manual runs per day is reached", keyCount)
		return refusal.withHint("give the job a schedule, or start one run for many machines")
	}

	// s.namedMachines counts the machine names in all runs that have no targets yet.
	if limit := s.maxInMemoryTargets(); s.namedMachines+len(req.Machines) > limit {
		refusal := newRefusal(model.CodeTooMany,
			"runs without resolved targets already list %d machines (limit %d)", s.namedMachines, limit)
		return refusal.withHint("find out why they have none: spctl runs; spctl doctor")
	}
	return nil
}

// activeRunLimit returns how many active runs j may have. A job with more machines gets a lower limit, so that its runs
// fit in memory. The result is always between minActiveRunsLimit and maxActiveRunsLimit.
func (s *state) activeRunLimit(j *job) int {
	// Assume that every run has as many machines as the run shown as the job's status.
	machines := 1
	if statusRun, ok := s.runs.Get(j.StatusRun); ok {
		machines = max(int(statusRun.numTargets()), 1)
	}

	runsThatFit := s.maxInMemoryTargets() / machines
	limit := max(runsThatFit, minActiveRunsLimit)
	return min(limit, maxActiveRunsLimit)
}

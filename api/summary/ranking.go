package summary

import (
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/text/failure"
)

// A ranking finds the machines that are most likely to be broken. If a run fails everywhere, the job is probably at
// fault. So the ranking is based on isolated failures, where a run failed on one machine but succeeded on nearly all
// others.

// A ranking estimates the work that it does, and stops at a limit. One unit of work is the time needed to read the
// result of one machine, without its details.
const (
	// maxRankingWork limits the estimated cost of computing one ranking. One unit is the time needed to read one
	// machine's result.
	maxRankingWork = 60_000_000
	// workPerRun is the estimated cost of reading one run, not counting the results of its machines. It has the same
	// unit as maxRankingWork.
	workPerRun = 3000
	// workPerFailure is the estimated cost, in units of work, of counting one failure on one machine.
	workPerFailure = 100
	// workPerPattern is the estimated cost of matching a machine's name against one pattern.
	workPerPattern = workPerFailure / 4
)

// maxRankedJobs limits how many failing jobs a ranking lists for each machine.
const maxRankedJobs = 10

// RankMachines returns the machines with the worst failure records in the runs that match q, worst first. The limit
// argument caps the length of the list.
//
// Only isolated failures add to a machine's score. A failure is isolated if the run succeeded on nearly all other
// machines. A job with n such failures adds sqrt(n).
func RankMachines(v View, q RunQuery, limit int) api.MachineRanking {
	return machineFailureRanker{view: v, budget: maxRankingWork, shouldCount: countsAgainstMachine}.rank(q, limit)
}

// machineFailureRanker ranks machines by their failures, within limits on work and time.
type machineFailureRanker struct {
	view View
	// budget is the amount of work after which the ranking stops reading older runs.
	budget int
	// shouldCount reports whether a failure counts against its machine. It may return false only for the state
	// NotStarted, because findFailedMachines doesn't call it for runs without that state.
	shouldCount func(*model.Target) bool
	// cache is optional. It must be nil if the query has an TargetState condition, because it holds all kinds of
	// failures.
	cache *failedMachineCache
	// deadline is the time after which the ranking stops at the first large run that is not in the cache. The zero time
	// means no deadline. A deadline requires a cache.
	deadline time.Time
}

// rank returns the machines that failed in the runs matching q, worst first. The limit argument caps the list. If rank
// runs out of time or exceeds m.budget, it ignores the older runs and sets CutAt in the ranking.
func (m machineFailureRanker) rank(q RunQuery, limit int) api.MachineRanking {
	failedRuns := q
	failedRuns.TargetState = func(s model.TargetState) bool {
		return s.IsUnsuccessful() && (q.TargetState == nil || q.TargetState(s))
	}
	if q.singleMachine() == "" {
		failedRuns.Machines = nil // countFailedMachines matches the patterns, against the failed machines only
	}

	workLeft := m.budget
	counter := failureCounter{byMachine: map[string]*machineFailureCounts{}, jobIDs: map[string]int32{}}
	// Walk passes a target only if the query names a single machine. It is that machine's result in r.
	countRun := func(r *model.Run, onlyTarget *model.Target) bool {
		if workLeft <= 0 || m.isTooLateToRead(r) {
			return false
		}
		workLeft -= workPerRun + r.Counts.Total()
		counter.beginRun(r)
		if onlyTarget == nil {
			isFailure := func(s model.TargetState) bool { return failedRuns.TargetState(s) && isMachineFailure(r, s) }
			workLeft -= m.countFailedMachines(&counter, r, isFailure, q.Machines)
		} else if m.shouldCount(onlyTarget) && isMachineFailure(r, onlyTarget.State) {
			counter.addFailure(onlyTarget.Machine)
		}
		return true
	}
	maxRuns := m.budget / workPerRun
	// The runs with numbers below uncountedBelow remain to be counted. It is 0 if none remain.
	uncountedBelow := failedRuns.Walk(m.view, fromNewestRun, maxRuns, countRun)

	out := api.MachineRanking{Machines: counter.worstMachines(limit), Total: len(counter.byMachine)}
	if uncountedBelow == 0 {
		return out
	}
	if newestUncounted, ok := m.view.Run(uncountedBelow - 1); ok {
		out.CutAt = api.Time(newestUncounted.ClaimedMillis)
	}
	return out
}

// countFailedMachines finds the machines that failed in the run, and adds those that match the name patterns to the
// counter. It returns an estimate of the work that it did.
func (m machineFailureRanker) countFailedMachines(
	counter *failureCounter, r *model.Run, isFailure func(model.TargetState) bool, patterns []string,
) (work int) {
	if r.Counts[model.NotStarted] > 0 {
		work += r.Counts.Total() * workPerFailure // findFailedMachines is slower for such a run
	}
	m.findFailedMachines(r, isFailure, func(machine string) {
		work += workPerFailure + len(patterns)*workPerPattern
		if matchesAnyPattern(patterns, machine) {
			counter.addFailure(machine)
		}
	})
	return work
}

// isMachineFailure reports whether lists of failures include a machine with state s in r. They include a killed one if
// it counts against the run, and an unreachable one even if the run ignores it.
func isMachineFailure(r *model.Run, s model.TargetState) bool {
	return r.CountsAsFailure(s) || s == model.Unreachable
}

// countsAgainstMachine reports whether t's failure should be blamed on its machine. It returns false in two cases:
//   - The run was stopped before the command started.
//   - A user requested a machine outside the job's targets, so the name may be a typo.
func countsAgainstMachine(t *model.Target) bool {
	return !failure.WasCanceledBeforeStart(t) && !t.WasRequestedButUnmatched()
}

// findFailedMachines calls yield for each machine that failed in the given run, unless the machine is not to blame.
func (m machineFailureRanker) findFailedMachines(
	r *model.Run, isFailure func(model.TargetState) bool, yield func(machine string),
) {
	if r.Counts[model.NotStarted] > 0 {
		// A machine that never started the command may not be at fault. Deciding that takes the result's details.
		findTargetsInState(m.view, r.Num, isFailure, func(t model.Target) bool {
			if m.shouldCount(&t) {
				yield(t.Machine)
			}
			return true
		})
		return
	}

	// In other runs, the names are enough.
	if m.cache == nil || !shouldCacheFailedMachines(r) {
		m.view.FindMachinesByState(r.Num, isFailure, yield)
		return
	}
	for _, name := range loadFailedMachines(m.cache, m.view, r) {
		yield(name)
	}
}

// isTooLateToRead reports whether the ranker's deadline has passed and the given run would be slow to read. Only large
// runs that are missing from the cache count as slow.
func (m machineFailureRanker) isTooLateToRead(r *model.Run) bool {
	if m.deadline.IsZero() || !shouldCacheFailedMachines(r) {
		return false
	}
	_, isCached := m.cache.Get(runResultsCacheKeyOf(r))
	return !isCached && time.Now().After(m.deadline)
}

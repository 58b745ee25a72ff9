package summary

import (
	"cmp"
	"context"
	"math"
	"slices"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/index"
	"github.com/syscollective/saltpeter/internal/cache"
	"github.com/syscollective/saltpeter/internal/failure"
	"github.com/syscollective/saltpeter/internal/sleep"
)

// Limits on one ranking. Work is measured in units of the time needed to read one machine's packed result.
const (
	maxRankingWork = 60_000_000
	workPerRun     = 3000
	workPerFailure = 100
	maxRankedJobs  = 10
)

// RankMachines ranks machines by their failures in the runs that match q. It returns up to limit machines, worst first.
// It reads only the results of failed machines.
//
// The score is based on isolated failures, where a run failed on this machine but succeeded on nearly all others. A job
// with n isolated failures adds sqrt(n) to the machine's score. Several failing jobs thus outweigh one job that runs
// often.
func RankMachines(v View, q RunQuery, limit int) api.MachineRanking {
	return machineRanker{view: v, budget: maxRankingWork, counts: countsAgainstMachine}.rank(q, limit)
}

// machineRanker ranks machines by their failures, within limits on work and time.
type machineRanker struct {
	view   View
	budget int                          // the work after which the ranking is cut off
	counts func(*saltpeter.Target) bool // decides about failures in runs whose command didn't start everywhere
	cache  *failedMachineCache          // may be nil; must be nil if the query selects outcomes
	// After the deadline, the ranking is cut off at the first large run that is not in the cache. It must be zero,
	// which means no deadline, if cache is nil.
	deadline time.Time
}

// failedMachineCache caches the names of the failed machines for each large run. Without it, every request for the
// machine list would read a week of results from disk.
type failedMachineCache = cache.Map[runResultsCacheKey, []string]

// Limits on a failedMachineCache.
const (
	maxCachedRuns     = 8192 // a week of four jobs that run every five minutes
	minCachedRunSize  = 500  // machines in the run
	maxCachedFailures = 500  // for each run
)

const (
	prefetchInterval = 20 * time.Second
	// prefetchOverlap is the overlap between the periods of two consecutive prefetches. It lets the second prefetch
	// pick up runs that were still unfinished during the first.
	prefetchOverlap = 15 * time.Minute
)

// prefetchFailedMachinesLoop fills the failedMachineCache until ctx ends. Without it, the first request for the list of
// machines would have to read a week of results.
func (s *Service) prefetchFailedMachinesLoop(ctx context.Context) {
	var prefetched saltpeter.Run // the newest run at the previous prefetch
	for sleep.UntilNextPoll(ctx, prefetchInterval) {
		view, err := s.Node.Read(ctx, true)
		if err != nil {
			continue // readers get the error from their own calls
		}
		newest := newestRunBeforeNumber(view, saltpeter.RunFilter{}, 0)
		if newest == nil || (newest.Num == prefetched.Num && prefetched.State.Final()) {
			continue
		}
		since := max(s.Now().Add(-week).UnixMilli(), prefetched.ClaimedMillis-prefetchOverlap.Milliseconds())
		s.prefetchFailedMachines(view, since)
		prefetched = *newest
	}
}

// prefetchFailedMachines warms the failedMachineCache with the runs since sinceMillis, newest first. It has the same
// work budget as the machine ranking, which uses the cache.
func (s *Service) prefetchFailedMachines(view View, sinceMillis int64) {
	budget := maxRankingWork
	q := RunQuery{SinceMillis: sinceMillis, Outcome: index.IsFailure}
	q.Walk(view, 0, budget/workPerRun, func(r *saltpeter.Run, _ *saltpeter.Target) bool {
		if isCacheableRun(r) {
			loadFailedMachines(s.failedMachines, view, r)
		}
		budget -= workPerRun + r.Counts.Total()
		return budget > 0
	})
}

// isCacheableRun reports whether r's failed machines should be cached. The run must be large and finished, with a
// limited number of failures and no machine in the state NotStarted.
func isCacheableRun(r *saltpeter.Run) bool {
	return r.State.Final() && r.Counts[saltpeter.NotStarted] == 0 && r.Counts.Total() >= minCachedRunSize &&
		r.Counts.Total()-int(r.Counts[saltpeter.OK]) <= maxCachedFailures
}

// loadFailedMachines returns the machines on which r failed. It reads and caches them if they are not in c.
func loadFailedMachines(c *failedMachineCache, view View, r *saltpeter.Run) []string {
	key := runResultsCacheKeyOf(r)
	if names, ok := c.Get(key); ok {
		return names
	}
	var names []string
	view.FindOutcomes(r.Num, index.IsFailure, func(machine string) { names = append(names, machine) })
	return c.Add(key, names)
}

// isOutOfTimeFor reports whether the ranking must stop at r for lack of time. After the deadline, the ranking
// stops at the first large run that is missing from the cache.
func (m machineRanker) isOutOfTimeFor(r *saltpeter.Run) bool {
	if m.deadline.IsZero() || !isCacheableRun(r) {
		return false
	}
	_, isCached := m.cache.Get(runResultsCacheKeyOf(r))
	return !isCached && time.Now().After(m.deadline)
}

func (m machineRanker) rank(q RunQuery, limit int) api.MachineRanking {
	v, budget := m.view, m.budget
	original := q
	q.Outcome = func(s saltpeter.TargetState) bool {
		return index.IsFailure(s) && (original.Outcome == nil || original.Outcome(s))
	}
	if q.singleMachine() == "" {
		q.Machines = nil // the patterns are matched below, against the failed machines only
	}
	counter := failureCounter{byMachine: map[string]*machineFailureCounts{}, jobIDs: map[string]int32{}}
	next := q.Walk(v, 0, budget/workPerRun, func(r *saltpeter.Run, t *saltpeter.Target) bool {
		if budget <= 0 || m.isOutOfTimeFor(r) {
			return false
		}
		budget -= workPerRun + r.Counts.Total()
		counter.beginRun(r)
		if t != nil {
			if m.counts(t) {
				counter.addFailure(t.Machine)
			}
			return true
		}
		if r.Counts[saltpeter.NotStarted] > 0 {
			budget -= r.Counts.Total() * workPerFailure
		}
		m.findFailedMachines(r, q.Outcome, func(machine string) {
			budget -= workPerFailure + len(original.Machines)*workPerFailure/4
			if matchesAnyPattern(original.Machines, machine) {
				counter.addFailure(machine)
			}
		})
		return true
	})
	out := api.MachineRanking{Machines: counter.worstMachines(limit), Total: len(counter.byMachine)}
	if next == 0 {
		return out
	}
	if r, ok := v.Run(next - 1); ok {
		out.CutAt = api.Time(r.ClaimedMillis)
	}
	return out
}

// countsAgainstMachine reports whether t's failure should be blamed on its machine. It returns false in two cases:
//   - The run was stopped before the command started.
//   - A user requested a machine outside the job's targets, so the name may be a typo.
func countsAgainstMachine(t *saltpeter.Target) bool {
	return !failure.WasCanceledBeforeStart(t) && !t.WasRequestedButUnmatched()
}

// findFailedMachines calls yield for each failed machine in r. wanted selects the states that count as failed. m.counts
// can exclude failures that are not the machine's fault.
func (m machineRanker) findFailedMachines(
	r *saltpeter.Run, wanted func(saltpeter.TargetState) bool, yield func(machine string),
) {
	if r.Counts[saltpeter.NotStarted] > 0 {
		findTargetsInState(m.view, r.Num, wanted, func(t saltpeter.Target) bool {
			if m.counts(&t) {
				yield(t.Machine)
			}
			return true
		})
		return
	}
	if m.cache == nil || !isCacheableRun(r) {
		m.view.FindOutcomes(r.Num, wanted, yield)
		return
	}
	for _, name := range loadFailedMachines(m.cache, m.view, r) {
		yield(name)
	}
}

// failureCounter counts failures by machine and job. Runs must be added newest first.
type failureCounter struct {
	byMachine       map[string]*machineFailureCounts
	jobIDs          map[string]int32 // assigns a number to each job name
	runs            []failedRunRef
	currentJob      int32 // number of the current run's job
	currentIsolated int32 // 1 if failures in the current run are isolated, otherwise 0
}

type failedRunRef struct {
	id, job string
	claimed api.Time
}

type machineFailureCounts struct {
	name             string
	jobs             []jobFailureCounts // sorted by job number
	failed, isolated int
	newestRun        int32 // index into failureCounter.runs
	score            float64
}

type jobFailureCounts struct{ job, failed, isolated, newestRun int32 }

// beginRun makes r the current run. The following calls to addFailure belong to it.
func (c *failureCounter) beginRun(r *saltpeter.Run) {
	job, known := c.jobIDs[r.Job]
	if !known {
		job = int32(len(c.jobIDs))
		c.jobIDs[r.Job] = job
	}
	others := r.Counts.Total() - r.Counts.Skipped() - 1
	c.currentJob = job
	c.currentIsolated = int32(boolToInt(others > 0 && 10*int(r.Counts[saltpeter.OK]) >= 9*others))
	c.runs = append(c.runs, failedRunRef{r.ID, r.Job, api.Time(r.ClaimedMillis)})
}

func (c *failureCounter) addFailure(machine string) {
	run := int32(len(c.runs) - 1)
	m := c.byMachine[machine]
	if m == nil {
		m = &machineFailureCounts{name: machine, newestRun: run}
		c.byMachine[machine] = m
	}
	i, found := slices.BinarySearchFunc(m.jobs, c.currentJob,
		func(j jobFailureCounts, job int32) int { return int(j.job - job) })
	if !found {
		m.jobs = slices.Insert(m.jobs, i, jobFailureCounts{job: c.currentJob, newestRun: run})
	}
	m.jobs[i].failed++
	m.jobs[i].isolated += c.currentIsolated
}

// worstMachines returns up to limit machines, worst first.
func (c *failureCounter) worstMachines(limit int) []api.RankedMachine {
	all := make([]*machineFailureCounts, 0, len(c.byMachine))
	for _, m := range c.byMachine {
		for _, j := range m.jobs {
			m.failed += int(j.failed)
			m.isolated += int(j.isolated)
			m.score += math.Sqrt(float64(j.isolated))
		}
		all = append(all, m)
	}
	slices.SortFunc(all, func(a, b *machineFailureCounts) int {
		if order := cmp.Or(cmp.Compare(b.score, a.score), cmp.Compare(b.failed, a.failed)); order != 0 {
			return order
		}
		return cmp.Compare(a.name, b.name)
	})
	out := make([]api.RankedMachine, min(len(all), limit))
	for i := range out {
		m := all[i]
		entry := &out[i]
		*entry = api.RankedMachine{
			Rank:         i + 1,
			Machine:      m.name,
			FailureCount: c.newFailureCount(m.failed, m.isolated, m.newestRun),
			JobCount:     len(m.jobs),
		}
		slices.SortFunc(m.jobs, func(a, b jobFailureCounts) int {
			return int(cmp.Or(b.isolated-a.isolated, b.failed-a.failed, a.newestRun-b.newestRun))
		})
		for _, j := range m.jobs {
			entry.AloneJobCount += boolToInt(j.isolated > 0)
			if len(entry.Jobs) < maxRankedJobs {
				entry.Jobs = append(entry.Jobs, api.JobFailures{
					Job:          c.runs[j.newestRun].job,
					FailureCount: c.newFailureCount(int(j.failed), int(j.isolated), j.newestRun),
				})
			}
		}
	}
	return out
}

func (c *failureCounter) newFailureCount(failed, isolated int, newestRun int32) api.FailureCount {
	return api.FailureCount{
		Failed: failed, Alone: isolated, LastRun: c.runs[newestRun].id, Last: c.runs[newestRun].claimed,
	}
}

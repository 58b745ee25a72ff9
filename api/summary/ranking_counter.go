package summary

import (
	"cmp"
	"math"
	"slices"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/model"
)

// This file counts the failures for a ranking of machines. A failure is isolated if the run succeeded on nearly all
// other machines. Isolated failures point to a problem with the machine, so they determine its score. The API calls
// them "alone".

// failureCounter counts failures by machine and job. Add runs from newest to oldest. For each run, call beginRun once,
// and then call addFailure for each failed machine.
type failureCounter struct {
	byMachine         map[string]*machineFailureCounts
	jobIDs            map[string]int32 // assigns a numeric ID to each job name
	runs              []failedRunRef   // the runs added so far; the last one is the current run
	currentJob        int32            // ID of the current run's job
	currentIsIsolated bool             // true if the failures in the current run are isolated
}

// failedRunRef holds the ID, job name and creation time of a failed run.
type failedRunRef struct {
	id, job string
	claimed api.Time
}

// machineFailureCounts counts the failures of one machine.
type machineFailureCounts struct {
	name             string
	jobs             []jobFailuresOnMachine // sorted by job ID while failures are added
	failed, isolated int                    // totals over all jobs, computed by worstMachines
	newestRun        int32                  // index into failureCounter.runs
	score            float64                // computed by worstMachines; higher is worse
}

// jobFailuresOnMachine counts the failures of one job on one machine. The job field holds an ID from
// failureCounter.jobIDs. The newestRun field is an index into failureCounter.runs.
type jobFailuresOnMachine struct{ job, failed, isolated, newestRun int32 }

// beginRun makes r the current run. Later calls to addFailure count failures in r.
func (c *failureCounter) beginRun(r *model.Run) {
	job, known := c.jobIDs[r.Job]
	if !known {
		job = int32(len(c.jobIDs))
		c.jobIDs[r.Job] = job
	}
	c.currentJob = job
	c.currentIsIsolated = hasIsolatedFailures(r)
	c.runs = append(c.runs, failedRunRef{id: r.ID, job: r.Job, claimed: api.Time(r.ClaimedMillis)})
}

// hasIsolatedFailures reports whether a failed run succeeded on almost all of its machines, meaning at least 90%.
// Skipped machines don't count toward the total, and neither does the first failed machine.
func hasIsolatedFailures(r *model.Run) bool {
	others := r.Counts.Total() - r.Counts.Skipped() - 1
	succeeded := int(r.Counts[model.OK])
	return others > 0 && 10*succeeded >= 9*others
}

// addFailure counts one failure of the given machine in the current run.
func (c *failureCounter) addFailure(machine string) {
	// Runs arrive newest first, so the run that creates an entry is that entry's newest run.
	currentRun := int32(len(c.runs) - 1)
	m := c.byMachine[machine]
	if m == nil {
		m = &machineFailureCounts{name: machine, newestRun: currentRun}
		c.byMachine[machine] = m
	}

	compareJob := func(j jobFailuresOnMachine, job int32) int { return cmp.Compare(j.job, job) }
	i, found := slices.BinarySearchFunc(m.jobs, c.currentJob, compareJob)
	if !found {
		m.jobs = slices.Insert(m.jobs, i, jobFailuresOnMachine{job: c.currentJob, newestRun: currentRun})
	}

	m.jobs[i].failed++
	if c.currentIsIsolated {
		m.jobs[i].isolated++
	}
}

// worstMachines returns up to limit machines, worst first. Call it only once, after all failures were added.
func (c *failureCounter) worstMachines(limit int) []api.RankedMachine {
	all := make([]*machineFailureCounts, 0, len(c.byMachine))
	for _, m := range c.byMachine {
		for _, j := range m.jobs {
			m.failed += int(j.failed)
			m.isolated += int(j.isolated)
			// With the square root, several failing jobs outweigh one job that runs often.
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
		out[i] = c.newRankedMachine(i+1, all[i])
	}
	return out
}

// newRankedMachine returns the entry for m in a ranking. The entry lists the machine's worst jobs first.
func (c *failureCounter) newRankedMachine(rank int, m *machineFailureCounts) api.RankedMachine {
	entry := api.RankedMachine{
		Rank:         rank,
		Machine:      m.name,
		FailureCount: c.newFailureCount(m.failed, m.isolated, m.newestRun),
		JobCount:     len(m.jobs),
	}

	slices.SortFunc(m.jobs, func(a, b jobFailuresOnMachine) int {
		return cmp.Or(
			cmp.Compare(b.isolated, a.isolated),
			cmp.Compare(b.failed, a.failed),
			cmp.Compare(a.newestRun, b.newestRun), // a lower index is a newer run
		)
	})
	for _, j := range m.jobs {
		if j.isolated > 0 {
			entry.FailedAloneJobCount++
		}
		if len(entry.Jobs) < maxRankedJobs {
			entry.Jobs = append(entry.Jobs, api.JobFailures{
				Job:          c.runs[j.newestRun].job,
				FailureCount: c.newFailureCount(int(j.failed), int(j.isolated), j.newestRun),
			})
		}
	}
	return entry
}

func (c *failureCounter) newFailureCount(failed, isolated int, newestRun int32) api.FailureCount {
	return api.FailureCount{
		Failed: failed, FailedAlone: isolated, LastRun: c.runs[newestRun].id, Last: c.runs[newestRun].claimed,
	}
}

package fsm

import (
	"cmp"
	"slices"
	"sort"

	"github.com/syscollective/saltpeter/internal/model"
)

// Before users lower a history limit, they are told roughly how much history that would delete. The history can hold
// millions of runs, so the estimate reads only evenly spaced samples, and lets each represent its neighbors.

// maxSamples is roughly how many runs EstimateDeletion reads as samples. If the history has fewer runs, all are read.
const maxSamples = 2000

// DeletionEstimate is an estimate of how much history a set of limits would delete.
type DeletionEstimate struct {
	Runs        int
	OutputBytes int64
}

// EstimateDeletion estimates how much additional history would be deleted at nowMillis if newSettings replaced the
// active limits. It reads a few runs of each job, plus about maxSamples others.
func (v *View) EstimateDeletion(newSettings model.Settings, nowMillis int64) DeletionEstimate {
	limits := v.s.retentionLimitsOf(newSettings)
	if !limits.isLowerThan(v.s.activeLimits) {
		return DeletionEstimate{}
	}
	proposed := v.s.estimateExcessHistory(limits, nowMillis)
	current := v.s.estimateExcessHistory(v.s.activeLimits, nowMillis)
	return DeletionEstimate{
		Runs:        max(proposed.Runs-current.Runs, 0),
		OutputBytes: max(proposed.OutputBytes-current.OutputBytes, 0),
	}
}

// estimateExcessHistory estimates how much history the given limits would delete at nowMillis.
func (s *state) estimateExcessHistory(limits retentionLimits, nowMillis int64) (excess DeletionEstimate) {
	// A target is one machine's part of a run. limits.Targets caps their total, in which a run without targets counts
	// as one. targetsLeft is what remains of that total after the deletions so far.
	targetsLeft := s.targetCount + s.emptyRuns
	countAsDeleted := func(sample weightedRunSample) {
		excess.Runs += sample.count
		excess.OutputBytes += int64(sample.count) * sample.output
		targetsLeft -= sample.count * sample.targets
	}

	// Apply the limits on the age of runs and on the number of runs per job. j.Runs is sorted oldest first.
	var kept []weightedRunSample
	s.jobs.Scan(func(_ string, j *job) bool {
		dropCount := s.countRunsBeyondJobLimits(j, limits, nowMillis)
		for _, sample := range s.sampleRuns(j.Runs[:dropCount]) {
			countAsDeleted(sample)
		}
		if targetsLeft > limits.Targets { // otherwise the next step needs no samples
			kept = append(kept, s.sampleRuns(j.Runs[dropCount:])...)
		}
		return true
	})

	// Apply the cluster-wide limit on targets to the remaining runs.
	slices.SortFunc(kept, compareDeletionOrder)
	for _, sample := range kept {
		excessTargets := targetsLeft - limits.Targets
		if excessTargets <= 0 {
			break
		}
		runsNeeded := (excessTargets + sample.targets - 1) / sample.targets // rounded up
		sample.count = min(sample.count, runsNeeded)
		countAsDeleted(sample)
	}

	// Apply the limit on output, unless it depends on the size of the disks.
	if !limits.ByDisk {
		excess.OutputBytes = max(excess.OutputBytes, int64(s.outputBytes)-limits.Output)
	}
	return excess
}

// countRunsBeyondJobLimits returns how many of the job's oldest runs should be deleted, because they are too old or the
// job has too many runs.
func (s *state) countRunsBeyondJobLimits(j *job, limits retentionLimits, nowMillis int64) int {
	total := len(j.Runs)
	tooOld := sort.Search(total, func(i int) bool {
		r, _ := s.runs.Get(j.Runs[i])
		return r.ClaimedMillis >= nowMillis-limits.AgeMillis
	})
	tooMany := total - limits.Runs
	count := max(tooOld, tooMany)

	// A job that is still in the configuration keeps at least one run.
	deletable := total
	if j.Active && total > 0 {
		deletable--
	}
	return min(count, deletable)
}

// weightedRunSample is a run that was sampled for an estimate. It stands in for several consecutive runs of the same
// job.
type weightedRunSample struct {
	// num is the number of the sampled run.
	num uint64
	// count is how many runs the sample represents.
	count int
	// targets is how much one of these runs counts toward the history_targets limit.
	targets int
	// output is the size of one run's output, in bytes.
	output int64
	// deletedLast is true if the run has priority, for example as its job's newest failure.
	deletedLast bool
}

// compareDeletionOrder orders sampled runs by when they would be deleted, oldest first. Samples with deletedLast set
// come after all the others.
func compareDeletionOrder(a, b weightedRunSample) int {
	switch {
	case a.deletedLast == b.deletedLast:
		return cmp.Compare(a.num, b.num)
	case a.deletedLast:
		return +1
	default:
		return -1
	}
}

// sampleRuns picks evenly spaced samples from the runs with the given numbers. Each sample records how many runs it
// stands for.
func (s *state) sampleRuns(nums []uint64) (samples []weightedRunSample) {
	runsPerSample := 1 + s.runs.Len()/maxSamples
	for group := range slices.Chunk(nums, runsPerSample) {
		middle := (len(group) - 1) / 2
		r, _ := s.runs.Get(group[middle])
		samples = append(samples, weightedRunSample{
			num:         r.Num,
			count:       len(group),
			targets:     max(int(r.numTargets()), 1),
			output:      int64(r.outputSize()),
			deletedLast: s.hasRetentionPriority(r),
		})
	}
	return samples
}

package fsm

import (
	"cmp"
	"slices"
	"sort"

	"github.com/syscollective/saltpeter"
)

// maxSamples is roughly how many runs an estimate samples. In a smaller history, it reads every run.
const maxSamples = 2000

// DeletionEstimate is an estimate of how much history a set of limits would delete.
type DeletionEstimate struct {
	Runs   int
	Output int64 // bytes
}

// EstimateDeletion estimates how much additional history would be deleted at nowMillis if newSettings replaced the
// active limits. It reads a few runs of each job, plus about maxSamples others.
func (v *View) EstimateDeletion(newSettings saltpeter.Settings, nowMillis int64) DeletionEstimate {
	limits := v.s.retentionLimitsOf(newSettings)
	if !limits.isLowerThan(v.s.activeLimits) {
		return DeletionEstimate{}
	}
	proposed := v.s.estimateExcessHistory(limits, nowMillis)
	current := v.s.estimateExcessHistory(v.s.activeLimits, nowMillis)
	return DeletionEstimate{Runs: max(proposed.Runs-current.Runs, 0), Output: max(proposed.Output-current.Output, 0)}
}

// estimateExcessHistory estimates how much history the given limits would delete at nowMillis.
func (s *state) estimateExcessHistory(limits retentionLimits, nowMillis int64) (excess DeletionEstimate) {
	results := s.targetCount + s.emptyRuns
	remove := func(sample weightedRunSample) {
		excess.Runs += sample.count
		excess.Output += int64(sample.count) * sample.output
		results -= sample.count * sample.results
	}
	var kept []weightedRunSample
	s.jobs.Scan(func(_ string, j *job) bool {
		total := len(j.Runs)
		expired := sort.Search(total, func(i int) bool {
			r, _ := s.runs.Get(j.Runs[i])
			return r.ClaimedMillis >= nowMillis-limits.AgeMillis
		})
		dropCount := max(min(max(expired, total-limits.Runs), total-boolToInt(j.Active)), 0)
		for _, sample := range s.sampleRuns(j.Runs[:dropCount]) {
			remove(sample)
		}
		if results > limits.Targets {
			kept = append(kept, s.sampleRuns(j.Runs[dropCount:])...)
		}
		return true
	})
	slices.SortFunc(kept, func(a, b weightedRunSample) int {
		return cmp.Or(cmp.Compare(boolToInt(a.deletedLast), boolToInt(b.deletedLast)), cmp.Compare(a.num, b.num))
	})
	for _, sample := range kept {
		if results <= limits.Targets {
			break
		}
		sample.count = min(sample.count, (results-limits.Targets+sample.results-1)/sample.results)
		remove(sample)
	}
	if !limits.ByDisk {
		excess.Output = max(excess.Output, int64(s.outputBytes)-limits.Output)
	}
	return excess
}

// weightedRunSample is one run that stands in for several consecutive runs of its job in an estimate. The count field
// says how many.
type weightedRunSample struct {
	num         uint64
	count       int
	results     int   // how much the run counts toward history_targets
	output      int64 // bytes
	deletedLast bool
}

// sampleRuns returns evenly spaced samples of the runs with the given numbers. Together, the samples represent all of
// those runs.
func (s *state) sampleRuns(nums []uint64) (samples []weightedRunSample) {
	for group := range slices.Chunk(nums, 1+s.runs.Len()/maxSamples) {
		r, _ := s.runs.Get(group[(len(group)-1)/2])
		samples = append(samples, weightedRunSample{
			num: r.Num, count: len(group), results: max(int(r.numTargets()), 1), output: int64(r.outputSize()),
			deletedLast: s.hasRetentionPriority(r),
		})
	}
	return samples
}

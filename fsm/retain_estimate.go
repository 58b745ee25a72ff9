package fsm

import (
	"cmp"
	"slices"
	"sort"

	"github.com/syscollective/saltpeter"
)

// maxSamples is the size of a history up to which an estimate reads every run.
const maxSamples = 2000

// Deletion is an estimate of the history that some limits delete.
type Deletion struct {
	Runs   int
	Output int64 // bytes
}

// WouldDelete estimates what settings delete at a time, beyond what the active limits do. It reads a few runs of each
// job, and about maxSamples more.
func (v *View) WouldDelete(set saltpeter.Settings, millis int64) Deletion {
	limits := v.s.limitsOf(set)
	if !limits.isLowerThan(v.s.activeLimits) {
		return Deletion{}
	}
	with, without := v.s.excessOver(limits, millis), v.s.excessOver(v.s.activeLimits, millis)
	return Deletion{Runs: max(with.Runs-without.Runs, 0), Output: max(with.Output-without.Output, 0)}
}

// excessOver estimates how much history is beyond some limits.
func (s *state) excessOver(limits retentionLimits, millis int64) (excess Deletion) {
	results := s.targets + s.empty
	remove := func(sample runSample) {
		excess.Runs += sample.count
		excess.Output += int64(sample.count) * sample.output
		results -= sample.count * sample.results
	}
	var kept []runSample
	s.jobs.Scan(func(_ string, j *job) bool {
		all := len(j.Runs)
		old := sort.Search(all, func(i int) bool {
			r, _ := s.runs.Get(j.Runs[i])
			return r.ClaimedMillis >= millis-limits.AgeMillis
		})
		n := max(min(max(old, all-limits.Runs), all-btoi(j.Active)), 0)
		for _, sample := range s.sampleRuns(j.Runs[:n]) {
			remove(sample)
		}
		if results > limits.Targets {
			kept = append(kept, s.sampleRuns(j.Runs[n:])...)
		}
		return true
	})
	slices.SortFunc(kept, func(a, b runSample) int {
		return cmp.Or(cmp.Compare(btoi(a.keptLonger), btoi(b.keptLonger)), cmp.Compare(a.num, b.num))
	})
	for _, sample := range kept {
		if results <= limits.Targets {
			break
		}
		sample.count = min(sample.count, (results-limits.Targets+sample.results-1)/sample.results)
		remove(sample)
	}
	if !limits.ByDisk {
		excess.Output = max(excess.Output, int64(s.output)-limits.Output)
	}
	return excess
}

// runSample describes one run, which represents count consecutive runs of its job.
type runSample struct {
	num        uint64
	count      int
	results    int   // what it counts toward history_targets
	output     int64 // bytes
	keptLonger bool
}

// sampleRuns returns evenly spaced samples that represent all of nums.
func (s *state) sampleRuns(nums []uint64) (samples []runSample) {
	for group := range slices.Chunk(nums, 1+s.runs.Len()/maxSamples) {
		r, _ := s.runs.Get(group[(len(group)-1)/2])
		samples = append(samples, runSample{
			num: r.Num, count: len(group), results: max(int(r.size()), 1), output: int64(r.takes()),
			keptLonger: s.keptLonger(r),
		})
	}
	return samples
}

package fsm

import (
	"math"
	"slices"

	"github.com/syscollective/saltpeter"
)

// dropOutputNewestLast keeps output_total since Rules5. Output is deleted in this order:
//
//  1. older runs of the jobs above their fair share, and runs that are larger than the total
//  2. older runs of the jobs above their share of what the newest runs leave
//  3. each job's newest success
//  4. each job's newest failure
func (d *retention) dropOutputNewestLast() (more bool) {
	if !d.tooMuch() {
		return false
	}
	s := d.s
	var exempt uint64
	if failure := s.newestFailureWithOutput(); failure != nil && s.Disk.Node == "" {
		// The newest failure of all stays whole even above the total, since people are about to read it. It counts
		// for at most half, so that it doesn't displace everything else. A short disk can't afford that.
		exempt = failure.Num
		d.output += max(int64(failure.takes())-d.output/2, 0)
	}
	spare := func(r *run) bool { return r.Num == exempt || s.keptLonger(r) && int64(r.takes()) <= d.output }
	if d.shareOutput(nothingReserved, spare) {
		return true
	}
	// A command that floods its output must not cost other jobs theirs while it runs.
	s.unfinished.Scan(func(num uint64, _ struct{}) bool {
		r, _ := s.runs.Get(num)
		d.output += int64(r.takes())
		return true
	})
	if d.shareOutput(func(j *job) uint64 { return s.newestOutput(j, spare) }, spare) {
		return true
	}
	for _, may := range [...]func(*run) bool{
		func(r *run) bool { return r.State == saltpeter.RunOK },
		func(*run) bool { return true },
	} {
		if !d.tooMuch() {
			break
		}
		mayGo := func(r *run) bool { return r.settled() && r.Num != exempt && may(r) }
		nums := d.oldest(true, mayGo, math.MaxInt64)
		for _, num := range nums {
			if d.tooMuch() && d.dropOutput(num) {
				return true
			}
		}
		if len(nums) == retainTargets && d.tooMuch() {
			return true // there may be more of this kind
		}
	}
	return false
}

// newestOutput returns the bytes of a job's unfinished runs, and of those of its last results that are spared.
func (s *state) newestOutput(j *job, spare func(*run) bool) (bytes uint64) {
	s.eachGoing(j.Name, func(r *run) bool {
		bytes += r.takes()
		return true
	})
	for _, num := range slices.Compact(slices.Sorted(slices.Values([]uint64{j.LastOK, j.LastFail, j.LastEnd}))) {
		if r, ok := s.runs.Get(num); ok && r.settled() && spare(r) {
			bytes += r.takes()
		}
	}
	return bytes
}

// newestFailureWithOutput returns the newest of the jobs' last failures that still has output, or nil.
func (s *state) newestFailureWithOutput() *run {
	var newest uint64
	s.jobs.Scan(func(_ string, j *job) bool {
		if j.LastFail > newest && s.runs.hasOutput(j.LastFail) {
			newest = j.LastFail
		}
		return true
	})
	r, _ := s.runs.Get(newest)
	return r
}

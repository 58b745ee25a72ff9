// Package departures finds the machines that have left or joined a job, by comparing its stored runs.
package departures

import (
	"hash/maphash"
	"maps"
	"slices"

	"github.com/syscollective/saltpeter"
)

// View is what this package needs from the replicated state.
type View interface {
	Definition(saltpeter.Digest) (*saltpeter.Job, bool)
	FindRuns(saltpeter.RunFilter, func(*saltpeter.Run, *saltpeter.Target) bool)
	Outcomes(run uint64, yield func(target uint32, machine string, state saltpeter.TargetState) bool)
}

// OfRun compares a run with its job's previous full run. The names are sorted.
func OfRun(v View, run *saltpeter.Run) (left, joined []string) {
	if !isFull(v, run) {
		return nil, nil
	}
	filter := saltpeter.RunFilter{Job: run.Job, Before: run.Num}
	v.FindRuns(filter, func(older *saltpeter.Run, _ *saltpeter.Target) bool {
		if !isFull(v, older) {
			return true
		}
		left, joined = compareRuns(v, older, run)
		return false
	})
	return left, joined
}

// InPeriod returns the sorted machines that have left a job during [sinceMillis, untilMillis). Zero means no limit.
// It reads only the runs at both ends, and those in which the number of machines changed.
func InPeriod(v View, job *saltpeter.Job, sinceMillis, untilMillis int64) (left []string) {
	if job.NumberOfTargets > 0 {
		return nil
	}
	var newer, older *saltpeter.Run
	compare := func() {
		if older != newer {
			gone, _ := compareRuns(v, older, newer)
			left = append(left, gone...)
			newer = older
		}
	}
	filter := saltpeter.RunFilter{Job: job.Name, UntilMillis: untilMillis}
	v.FindRuns(filter, func(r *saltpeter.Run, _ *saltpeter.Target) bool {
		if !isFull(v, r) {
			return true
		}
		older = r
		if newer == nil {
			newer = r
		}
		if countMembers(older) != countMembers(newer) {
			compare()
		}
		return r.ClaimedMillis >= sinceMillis
	})
	compare()
	slices.Sort(left)
	return slices.Compact(left)
}

// isFull reports whether a run has all the machines that its job's targets matched.
func isFull(v View, r *saltpeter.Run) bool {
	job, ok := v.Definition(r.Digest)
	matchedNone := r.State == saltpeter.RunNoTargets && r.EndReason == 0
	wasMatched := matchedNone || (r.Counts.Total() > 0 && r.State != saltpeter.RunClaimed)
	return ok && wasMatched && job.NumberOfTargets == 0 && len(r.Machines) == 0 && r.Cause != saltpeter.CauseExec
}

var hashSeed = maphash.MakeSeed()

// compareRuns returns the sorted members that only older has, and those that only newer has.
func compareRuns(v View, older, newer *saltpeter.Run) (left, joined []string) {
	// A set of all machines would slow down a large run's page. The hashes of the machines that are in both runs cancel
	// out, so only the few machines in the other buckets are compared.
	var buckets [256]uint64
	before, beforeBuckets := hashMembers(v, older, &buckets)
	after, afterBuckets := hashMembers(v, newer, &buckets)
	balance := map[string]int{}
	count := func(machines []string, bucketOf []uint8, step int) {
		for i, machine := range machines {
			if buckets[bucketOf[i]] != 0 {
				balance[machine] += step
			}
		}
	}
	count(before, beforeBuckets, -1)
	count(after, afterBuckets, 1)

	for _, machine := range slices.Sorted(maps.Keys(balance)) {
		if balance[machine] < 0 {
			left = append(left, machine)
		} else if balance[machine] > 0 {
			joined = append(joined, machine)
		}
	}
	return left, joined
}

// hashMembers adds the hashes of a run's members to buckets. It returns the members, and the bucket of each.
func hashMembers(v View, r *saltpeter.Run, buckets *[256]uint64) (machines []string, bucketOf []uint8) {
	machines = make([]string, 0, countMembers(r))
	v.Outcomes(r.Num, func(_ uint32, machine string, state saltpeter.TargetState) bool {
		if state != saltpeter.Unmatched {
			hash := maphash.String(hashSeed, machine)
			buckets[uint8(hash)] ^= hash
			machines = append(machines, machine)
			bucketOf = append(bucketOf, uint8(hash))
		}
		return true
	})
	return machines, bucketOf
}

func countMembers(r *saltpeter.Run) int { return r.Counts.Total() - int(r.Counts[saltpeter.Unmatched]) }

// Package departures finds the machines that have left or joined a job, by comparing its stored runs.
package departures

import (
	"hash/maphash"
	"slices"

	"github.com/syscollective/saltpeter/internal/model"
)

// View is what this package needs from the replicated state.
type View interface {
	Definition(model.Digest) (*model.Job, bool)
	FindRuns(model.RunFilter, func(*model.Run, *model.Target) bool)
	TargetStates(run uint64, yield func(target uint32, machine string, state model.TargetState) bool)
}

// OfRun compares a run with its job's previous full run. The names are sorted.
func OfRun(v View, run *model.Run) (left, joined []string) {
	if !isFull(v, run) {
		return nil, nil
	}
	filter := model.RunFilter{Job: run.Job, BeforeNum: run.Num}
	v.FindRuns(filter, func(older *model.Run, _ *model.Target) bool {
		if !isFull(v, older) {
			return true
		}
		left, joined = compareRuns(v, older, run)
		return false
	})
	return left, joined
}

// InPeriod returns the sorted machines that have left a job during [sinceMillis, untilMillis). Zero means no limit.
// It compares the machines only at both ends, and where their number has changed.
func InPeriod(v View, job *model.Job, sinceMillis, untilMillis int64) (left []string) {
	if job.NumberOfTargets > 0 {
		return nil
	}
	var newer, older *model.Run
	compare := func() {
		if older != newer {
			gone, _ := compareRuns(v, older, newer)
			left = append(left, gone...)
			newer = older
		}
	}
	filter := model.RunFilter{Job: job.Name, UntilMillis: untilMillis}
	v.FindRuns(filter, func(r *model.Run, _ *model.Target) bool {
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

// MatchedAll reports whether a run has matched its job's targets, and was not limited to named machines.
func MatchedAll(r *model.Run) bool {
	matchedNone := r.State == model.RunNoTargets && r.EndReason == 0
	return len(r.Machines) == 0 && (matchedNone || (r.Counts.Total() > 0 && r.State != model.RunClaimed))
}

// isFull reports whether a run has all the machines of a job.
func isFull(v View, r *model.Run) bool {
	job, ok := v.Definition(r.Digest)
	return ok && MatchedAll(r) && job.NumberOfTargets == 0 && r.Cause != model.CauseExec
}

func countMembers(r *model.Run) int { return r.Counts.Total() - int(r.Counts[model.Unmatched]) }

var hashSeed = maphash.MakeSeed()

// compareRuns returns the sorted members that only older has, and those that only newer has.
func compareRuns(v View, older, newer *model.Run) (left, joined []string) {
	// A map of all machines would slow down a large run's page. The hashes of the members of both runs cancel out, so
	// only the few machines in the other buckets are compared.
	var buckets [256]uint64
	addHashes := func(r *model.Run) (bucketOf []uint8) {
		bucketOf = make([]uint8, r.Counts.Total())
		v.TargetStates(r.Num, func(target uint32, machine string, state model.TargetState) bool {
			hash := maphash.String(hashSeed, machine)
			bucketOf[target] = uint8(hash)
			if state != model.Unmatched {
				buckets[uint8(hash)] ^= hash
			}
			return true
		})
		return bucketOf
	}
	readStates := func(r *model.Run, bucketOf []uint8) map[string]model.TargetState {
		states := map[string]model.TargetState{}
		v.TargetStates(r.Num, func(target uint32, machine string, state model.TargetState) bool {
			if buckets[bucketOf[target]] != 0 {
				states[machine] = state
			}
			return true
		})
		return states
	}
	olderBuckets, newerBuckets := addHashes(older), addHashes(newer)
	if buckets == [256]uint64{} {
		return nil, nil
	}
	before, after := readStates(older, olderBuckets), readStates(newer, newerBuckets)
	return listMissing(before, after), listMissing(after, before)
}

// listMissing returns the sorted members of one run that the other lacks. A master with old data adds a machine that
// declines each launch, so a machine that has declined one run is missing only if it has run the other.
func listMissing(one, other map[string]model.TargetState) (missing []string) {
	ranStates := []model.TargetState{model.Started, model.OK, model.Failed, model.TimedOut}
	for machine, state := range one {
		otherState, isInOther := other[machine]
		hasDeclined := otherState == model.Unmatched && slices.Contains(ranStates, state)
		if hasDeclined || (!isInOther && state != model.Unmatched) {
			missing = append(missing, machine)
		}
	}
	slices.Sort(missing)
	return missing
}

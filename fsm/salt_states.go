package fsm

import (
	"bytes"
	"hash/fnv"
	"slices"

	"github.com/syscollective/saltpeter/internal/salt/saltstate"
)

// In a job with "function", each Salt state that fails on a machine is a problem of its own. The wrapper prints a line
// for each such state, and this file picks those lines out of the output as it arrives. Only hashes are kept, because
// the state machine just needs to know whether a failure is new.

// saltStateLines holds what one chunk of a target's output says about failed Salt states.
type saltStateLines struct {
	Target uint32   `cbor:"1,keyasint,omitempty"`
	Failed []uint32 `cbor:"2,keyasint,omitempty"`
	// Rest is the beginning of a line that the next chunk continues.
	Rest []byte `cbor:"3,keyasint,omitempty"`
}

const (
	// wholeRunError replaces a state's hash if Salt applied no states at all. It sorts before all hashes.
	wholeRunError = 0
	// maxStateLineBytes is how much of a line is read. The state's ID is at the beginning.
	maxStateLineBytes = 1000
)

// recordSaltStateLines notes the failed states in a chunk of output of target i. Call it before storing the chunk.
func (r *run) recordSaltStateLines(i uint32, chunk []byte) {
	var rest []byte
	if r.targetAt(i).StoredBytes > 0 {
		for _, earlier := range slices.Backward(r.SaltStateLines) {
			if earlier.Target == i {
				rest = earlier.Rest
				break
			}
		}
	}

	record := saltStateLines{Target: i}
	for unread := slices.Concat(rest, chunk); len(unread) > 0; {
		text, after, isComplete := bytes.Cut(unread, []byte("\n"))
		unread = after
		text = text[:min(len(text), maxStateLineBytes)]
		if !isComplete {
			record.Rest = slices.Clone(text)
		} else if hash, isFailure := hashFailedState(string(text)); isFailure {
			record.Failed = append(record.Failed, hash)
		}
	}
	if len(record.Failed)+len(record.Rest)+len(rest) > 0 {
		// Views share the list, but the new element is beyond their length.
		r.SaltStateLines = append(r.SaltStateLines, record)
	}
}

func hashFailedState(text string) (hash uint32, isFailure bool) {
	line, ok := saltstate.ParseSummaryLine(text)
	if !ok || line.Outcome != saltstate.Failed {
		return wholeRunError, ok && line.Outcome == saltstate.Error
	}
	h := fnv.New32a()
	_, _ = h.Write([]byte(line.Function + " " + line.ID)) // writing to a hash can't fail
	return max(h.Sum32(), wholeRunError+1), true
}

// failedSaltStatesByTarget returns the sorted hashes of the states that failed, by the index of the target.
func (r *run) failedSaltStatesByTarget() map[uint32][]uint32 {
	if len(r.SaltStateLines) == 0 {
		return nil
	}
	failed := make(map[uint32][]uint32)
	for _, lines := range r.SaltStateLines {
		failed[lines.Target] = unionOfSorted(failed[lines.Target], lines.Failed)
	}
	return failed
}

// listsAllFailedStates reports whether the hashes come from a state run that was completed.
func listsAllFailedStates(hashes []uint32) bool { return len(hashes) > 0 && hashes[0] != wholeRunError }

// unionOfSorted returns a new sorted list with each element of both lists once.
func unionOfSorted(a, b []uint32) []uint32 {
	union := slices.Concat(a, b)
	slices.Sort(union)
	return slices.Compact(union)
}

// intersectionOfSorted returns the elements that both sorted lists have.
func intersectionOfSorted(a, b []uint32) (both []uint32) {
	for _, element := range a {
		if _, found := slices.BinarySearch(b, element); found {
			both = append(both, element)
		}
	}
	return both
}

package fsm

import "math"

// MinRestoredOutputKey divides the keys of the output store into two ranges. Output that was restored from a backup has
// a key of MinRestoredOutputKey or higher. All other output is keyed by run number.
const MinRestoredOutputKey = restoredKeyBit

// RestoredOutputs calls yield for each run whose output was restored from a backup. It passes the output's key in the
// output store, and the run's number.
//
// The call is expensive, because it reads every run that has output. There is no need to repeat it until [View.Epoch]
// changes.
func (v *View) RestoredOutputs(yield func(key, num uint64) bool) {
	const newestRun = math.MaxUint64
	anyBlock := func(*runBlock) bool { return true }
	hasOutput := func(ref encodedRunRef) bool { return ref.flags&rowHasOutput != 0 }
	v.s.runs.scanBackward(newestRun, anyBlock, hasOutput, func(r *run) bool {
		if r.OutputKey == 0 {
			return true // the output was not restored, and is stored under the run's number
		}
		return yield(r.OutputKey, r.Num)
	})
}

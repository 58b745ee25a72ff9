package fsm

// RestoredKey is the lowest key under which output from a backup is stored. All other output is stored under its run's
// number.
const RestoredKey = restoredKeyBit

// RestoredOutputs calls yield with the output key and the number of each run whose output came from a backup. It has to
// read every run that has output. New such runs appear only when [View.Epoch] changes.
func (v *View) RestoredOutputs(yield func(key, num uint64) bool) {
	hasOutput := func(ref encodedRunRef) bool { return ref.flags&rowHasOutput != 0 }
	v.s.runs.scanBackward(1<<64-1, func(*runBlock) bool { return true }, hasOutput, func(r *run) bool {
		return r.OutputKey == 0 || yield(r.OutputKey, r.Num)
	})
}

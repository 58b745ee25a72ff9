package fsm

// RestoredKey is the lowest key under which output from a backup is stored. All other output is stored under its run's
// number.
const RestoredKey = restoredKeyBit

// RestoredOutputs calls yield for each run whose output came from a backup, with the run's output key and number. It
// has to read every run that has output. New restored runs only appear when the epoch changes.
func (v *View) RestoredOutputs(yield func(key, num uint64) bool) {
	hasOutput := func(ref rowRef) bool { return ref.flags&rowHasOutput != 0 }
	v.s.runs.scanBackward(1<<64-1, func(*runBlock) bool { return true }, hasOutput, func(r *run) bool {
		return r.OutputKey == 0 || yield(r.OutputKey, r.Num)
	})
}

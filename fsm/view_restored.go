package fsm

// RestoredKey is the lowest key under which output from a backup is stored. All other output is stored under its run's
// number.
const RestoredKey = restoredKeyBit

// RestoredOutputs calls yield with the output key and the number of each run whose output came from a backup. It reads
// every run that has output. Such runs are only added when a new epoch begins.
func (v *View) RestoredOutputs(yield func(key, num uint64) bool) {
	hasOutput := func(ref rowRef) bool { return ref.flags&rowHasOutput != 0 }
	v.s.runs.descend(1<<64-1, func(*block) bool { return true }, hasOutput, func(r *run) bool {
		return r.OutputKey == 0 || yield(r.OutputKey, r.Num)
	})
}

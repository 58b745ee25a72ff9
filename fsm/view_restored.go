package fsm

// RestoredKey is the lowest of the keys under which output from a backup is stored. All other output is stored under its run's number.
const RestoredKey = outputKeyBit

// RestoredOutputs gives the key and the number of each run whose output came with a backup. It reads every run that has output. Only a new
// epoch adds such runs.
func (v *View) RestoredOutputs(yield func(key, num uint64) bool) {
	v.s.runs.descend(1<<64-1, func(*block) bool { return true }, func(ref rowRef) bool { return ref.marks&markOutput != 0 }, func(r *run) bool {
		return r.OutputKey == 0 || yield(r.OutputKey, r.Num)
	})
}

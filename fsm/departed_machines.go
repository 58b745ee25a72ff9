package fsm

import (
	"slices"

	"github.com/syscollective/saltpeter"
)

// A run on all of a job's machines shows by itself which of them have left. A run on named machines doesn't, so the
// leader adds them to SetTargets.

// forgetMachines ends the failures of machines that have left j, as the run r has found. They also stop counting in
// the job's other starts, which may make one of those a success.
func (a *applier) forgetMachines(j *job, r *run, hasLeft map[string]bool) {
	a.endProblems(j, r, func(p *problem) saltpeter.ProblemEnd {
		if p.Kind == problemFailed && hasLeft[p.Machine] && p.Start <= r.Num {
			return saltpeter.ProblemNotTargeted
		}
		return 0
	})

	j.unshareStarts()
	for i := range j.Starts {
		if st := &j.Starts[i]; !st.Running && st.lastAttempt() < r.Num {
			st.Machines = slices.DeleteFunc(slices.Clone(st.Machines),
				func(m machineResult) bool { return hasLeft[m.Machine] })
		}
	}
	j.NewerResults = slices.DeleteFunc(slices.Clone(j.NewerResults),
		func(newer newerResult) bool { return hasLeft[newer.Machine] && newer.OK < newer.Start })
	a.markJobChanged(j, nil)
}

// forgetUnmatchedMachines handles the named machines of the finished run r that have left since its launch, or whose
// own data doesn't match the job.
func (a *applier) forgetUnmatchedMachines(j *job, r *run) {
	if !a.s.forgetsDepartedMachines() || len(r.Machines) == 0 || r.Counts[saltpeter.Unmatched] == 0 {
		return
	}
	hasLeft := make(map[string]bool)
	for i := range r.numTargets() {
		t := r.targetAt(i)
		hasLeft[t.machineName()] = t.State == saltpeter.Unmatched && t.Batch != noBatch
	}
	a.forgetMachines(j, r, hasLeft)
}

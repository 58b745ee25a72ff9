package fsm

import (
	"slices"
	"strings"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/sys/sets"
)

// A run on all of a job's machines shows by itself which of them have left. A run on named machines doesn't, so the
// leader adds them to SetTargets. Either way, the departures take effect when the run ends, together with its results.

// addDeparted notes machines that have left the job. st may be nil.
func (st *start) addDeparted(machines []string) {
	if st != nil {
		st.Departed = slices.Compact(mergeSorted(st.Departed, slices.Clone(machines), strings.Compare))
	}
}

// departedMachines returns the machines that are known to have left the job of the unfinished run r.
func (s *state) departedMachines(r *run) []string {
	j, _ := s.jobs.Get(r.Job)
	if st := j.startOf(r.Num); st != nil {
		return st.Departed
	}
	return nil
}

// forgetDepartedMachines ends the failures of the machines that have left j, now that st's attempt r has ended. Those
// machines also stop counting in older starts, which may make one of them a success.
func (a *applier) forgetDepartedMachines(j *job, st *start, r *run) {
	if !a.s.forgetsDepartedMachines() {
		return
	}
	departed := slices.Concat(st.Departed, j.findDepartures(r))
	if len(departed) == 0 {
		return
	}
	st.Departed = nil
	hasLeft := sets.Of(departed)
	a.endProblems(j, r, func(p *problem) model.ProblemEnd {
		if p.Kind == problemFailed && hasLeft[p.Machine] && p.Start <= st.number() {
			return model.ProblemNotTargeted
		}
		return 0
	})

	for i := 0; i < len(j.Starts) && j.Starts[i].number() <= st.number(); i++ {
		other := &j.Starts[i]
		if other.Running { // its end must not open the problems again
			other.addDeparted(departed)
			continue
		}
		// Like a repair, a departure completes no start that a newer one has superseded.
		if last, ok := a.s.runs.Get(other.lastAttempt()); ok && other.Superseded && last.State != model.RunOK {
			other.HasSucceeded = other.HasSucceeded ||
				slices.ContainsFunc(other.Machines, func(m machineResult) bool { return hasLeft[m.Machine] })
		}
		other.Machines = slices.DeleteFunc(slices.Clone(other.Machines), func(m machineResult) bool {
			hasJustRun := m.Ref.Run == r.Num && m.ranCommand()
			return hasLeft[m.Machine] && !hasJustRun
		})
	}
	j.NewerResults = slices.DeleteFunc(slices.Clone(j.NewerResults), func(newer newerResult) bool {
		return hasLeft[newer.Machine] && newer.OK < newer.Start && newer.Start < st.number()
	})
}

// findDepartures returns the machines that the finished run r itself shows to have left the job.
func (j *job) findDepartures(r *run) (machines []string) {
	if len(r.Machines) == 0 {
		for i := range j.Problems {
			p := &j.Problems[i]
			if p.End != model.ProblemNotTargeted || j.Reports.EndedBy.Num != r.Num {
				continue
			}
			index, isTarget := r.findMachine(p.Machine)
			if !isTarget || r.targetAt(index).State == model.Unmatched {
				machines = append(machines, p.Machine)
			}
		}
		return machines
	}
	for i := range r.numTargets() {
		if t := r.targetAt(i); t.State == model.Unmatched && t.Batch != noBatch {
			machines = append(machines, t.machineName())
		}
	}
	return machines
}

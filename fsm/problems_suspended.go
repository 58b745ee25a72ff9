package fsm

import (
	"slices"

	"github.com/syscollective/saltpeter/internal/model"
)

// When a full start leaves out a failing machine for maintenance, the failure ends as far as the job's status and its
// channels are concerned. A copy waits in job.Suspended, where it can end like any other failure. Otherwise the leader
// has it opened again after the maintenance.

// isInMaintenance reports whether the machine of the skipped target t counts as being under maintenance.
func (a *applier) isInMaintenance(t *target) bool {
	at := t.EndedMillis
	if a.s.suspendsFailures() {
		at = a.env.Millis // there is no point in suspending a failure that would resume at once
	}
	return a.s.windows.activeForMachine(t.machineName(), at) != nil
}

// endOfFailuresInMaintenance returns what becomes of the failures on the machines that r has left out for maintenance.
// They are tolerated if r would have been ok even with them.
func (s *state) endOfFailuresInMaintenance(j *job, r *run, targets map[string]*target) model.ProblemEnd {
	if !s.suspendsFailures() || r.Counts[model.InMaintenance] == 0 {
		return model.ProblemInMaintenance
	}
	counts := r.CumulativeCounts()
	counted, unreachable := counts.Counted(), int(counts[model.Unreachable])
	for _, p := range slices.Concat(j.Problems, j.Suspended) {
		t := targets[p.Machine]
		if p.Kind == problemFailed && p.isOpen() && t != nil && t.State == model.InMaintenance {
			counted++
			unreachable += boolToInt(p.OnlyOff)
		}
	}
	outcome := outcomeByThresholds(s.definitionOfRun(r), int(counts[model.OK]), unreachable, counted)
	if outcome.state == model.RunOK {
		return model.ProblemTolerated
	}
	return model.ProblemSuspended
}

// Resumption asks to open those of a job's suspended failures whose maintenance has ended.
type Resumption struct {
	Job string `cbor:"1,keyasint"`
	// AwaitsStartUntil is the time in Unix milliseconds until which their report waits for the job's next start, or 0.
	AwaitsStartUntil int64 `cbor:"2,keyasint,omitempty"`
}

func (s *state) canResume(p *problem, nowMillis int64) bool {
	return s.windows.activeForMachine(p.Machine, nowMillis) == nil
}

// resumeFailures opens the suspended failures for which matches returns true. They keep their marks.
func (a *applier) resumeFailures(j *job, awaitsStartUntil int64, matches func(*problem) bool) {
	var resumed []problem
	j.Suspended = slices.DeleteFunc(slices.Clone(j.Suspended), func(p problem) bool {
		if !matches(&p) {
			return false
		}
		unreportedEnd := j.findProblem(problemFailed, p.Machine)
		p.Reported = unreportedEnd != nil && unreportedEnd.Reported
		p.Improved = false
		p.Millis = a.env.Millis
		p.AwaitsStartUntil = awaitsStartUntil
		resumed = append(resumed, p)
		return true
	})
	if len(resumed) > 0 {
		j.putProblems(resumed...)
		j.Reports.ChangedMillis = a.env.Millis
		a.markJobChanged(j, nil)
	}
}

// stopAwaitingStart releases the resumed failures that have waited for st, which has ended with the run last.
func (j *job) stopAwaitingStart(st *start, last *run) {
	for i := range j.Problems {
		if p := &j.Problems[i]; p.AwaitsStartUntil != 0 && st.Whole && last.ClaimedMillis >= p.Millis {
			j.mutableProblems()[i].AwaitsStartUntil = 0
		}
	}
}

// SuspendedMachines returns the machines on which maintenance suspends a failure of the job.
func (v *View) SuspendedMachines(job string) (machines []string) {
	if j, ok := v.s.jobs.Get(job); ok {
		for i := range j.Suspended {
			machines = append(machines, j.Suspended[i].Machine)
		}
	}
	return machines
}

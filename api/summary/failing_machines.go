package summary

import (
	"cmp"
	"slices"
	"strings"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/model"
)

// A job keeps failing on a machine until it succeeds there. The replicated state decides that, and this file only reads
// its decision. JobStatus.StatusRun is the last failed run while the job is failing, if that run has ended and the
// history has it.

// haveFailuresEnded reports whether the job has no open problem, although its last finished run failed.
func haveFailuresEnded(j *model.JobStatus) bool {
	return len(j.Problems) == 0 && j.StatusRun != nil && j.StatusRun.FailsJob()
}

// lastFailedRun returns the job's newest run with an open failure, or nil if that run is unfinished or gone.
func lastFailedRun(j *model.JobStatus) *model.Run {
	if !j.HasFailed() || j.StatusRun == nil || j.StatusRun.ID != j.Problems[0].Run {
		return nil
	}
	return j.StatusRun
}

// unfinishedFailedRun returns the job's newest run with an open failure if that run is still in progress, or else nil.
func unfinishedFailedRun(v View, j *model.JobStatus) *model.Run {
	if !j.HasFailed() || j.ActiveRuns == 0 {
		return nil
	}
	if r, ok := v.RunByID(j.Problems[0].Run); ok && !r.State.Final() {
		return r
	}
	return nil
}

// OpenProblems returns a job's problems in their API form.
func OpenProblems(v View, j *model.JobStatus) (problems []api.JobProblem) {
	for _, p := range j.Problems {
		out := api.JobProblem{
			Kind: string(p.Kind), Run: p.Run, Count: p.MachineCount, Due: api.Time(p.DueMillis), Known: p.Known,
		}
		for _, machine := range p.Machines {
			out.Machines = append(out.Machines, machine.Name)
		}
		if p.Blocked {
			r, ok := v.RunByID(p.Run)
			out.Kind = api.JobProblemBlocked
			out.Blocking = ok && (!r.State.Final() || (r.Counts[model.Lost] > 0 && r.KilledBy == ""))
		}
		problems = append(problems, out)
	}
	return problems
}

// newestProblemMillis returns when the job last failed, or its newest other problem was due. It is 0 if that is
// unknown.
func newestProblemMillis(j *model.JobStatus) (millis int64) {
	if r := lastFailedRun(j); r != nil {
		millis = r.EndedMillis
	}
	return max(millis, newestUnmarkedDueMillis(j))
}

// newestUnmarkedDueMillis returns when the job's newest missed, blocked or late start was due, or 0. It ignores
// problems that are marked as known.
func newestUnmarkedDueMillis(j *model.JobStatus) (millis int64) {
	for _, p := range j.Problems {
		if !p.Known {
			millis = max(millis, p.DueMillis)
		}
	}
	return millis
}

// openFailures holds all machines on which a job is failing, sorted by name. The empty name represents a failure of the
// job as a whole.
type openFailures []model.OpenFailure

func openFailuresOf(v View, j *model.JobStatus) openFailures {
	if !j.HasFailed() {
		return nil
	}
	return v.OpenFailures(j.Job.Name)
}

// find returns the failure on a machine, or nil.
func (open openFailures) find(machine string) *model.OpenFailure {
	byName := func(f model.OpenFailure, name string) int { return strings.Compare(f.Machine, name) }
	if i, found := slices.BinarySearchFunc(open, machine, byName); found {
		return &open[i]
	}
	return nil
}

// isWholeJob reports whether the job fails as a whole, for example because it could not be launched.
func (open openFailures) isWholeJob() bool { return len(open) > 0 && open[0].Machine == "" }

func (open openFailures) onMachines() openFailures {
	if open.isWholeJob() {
		return open[1:]
	}
	return open
}

// runs returns the numbers of the runs that have the failures, newest first.
func (open openFailures) runs() (nums []uint64) {
	for _, f := range open {
		if !slices.Contains(nums, f.Run) {
			nums = append(nums, f.Run)
		}
	}
	slices.SortFunc(nums, func(a, b uint64) int { return cmp.Compare(b, a) })
	return nums
}

// eachTarget calls yield with each failed result that is still in the history, newest run first, until yield returns
// false.
func (open openFailures) eachTarget(v View, job string, yield func(model.Target) bool) {
	more := true
	for _, num := range open.runs() {
		if r, ok := v.Run(num); !ok || r.Job != job { // a restore may have replaced the run
			continue
		}
		findTargetsInState(v, num, model.TargetState.IsUnsuccessful, func(t model.Target) bool {
			if f := open.find(t.Machine); f != nil && f.Run == num {
				more = yield(t)
			}
			return more
		})
		if !more {
			return
		}
	}
}

// countNotStarted counts the machines on which the command did not start.
func (open openFailures) countNotStarted(v View) (count int) {
	for _, num := range open.runs() {
		isNotStarted := func(state model.TargetState) bool { return state == model.NotStarted }
		if r, ok := v.Run(num); ok && r.Counts[model.NotStarted] > 0 {
			v.FindMachinesByState(num, isNotStarted, func(machine string) {
				if f := open.find(machine); f != nil && f.Run == num {
					count++
				}
			})
		}
	}
	return count
}

// FindFailingMachines returns the ID of a job's last failed run, and the machines on which the job is still failing. An
// empty list means that the job failed as a whole. The ID is empty if the run is not in the history.
func FindFailingMachines(v View, job string) (run string, machines []string, err error) {
	j, err := FindJob(v, job)
	switch {
	case err != nil:
		return "", nil, err
	case !j.IsFailing():
		return "", nil, model.Errorf(model.CodeConflict, "job %q is not failing", job)
	case !j.HasFailed():
		return "", nil, model.Errorf(model.CodeConflict, "job %q has failed on no machine", job)
	}

	if last := cmp.Or(lastFailedRun(&j), unfinishedFailedRun(v, &j)); last != nil {
		run = last.ID
	}
	if open := openFailuresOf(v, &j); !open.isWholeJob() {
		for _, f := range open {
			machines = append(machines, f.Machine)
		}
	}
	return run, machines, nil
}

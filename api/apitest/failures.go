package apitest

import (
	"cmp"
	"maps"
	"slices"

	"github.com/syscollective/saltpeter/internal/model"
)

// This file opens and ends a job's failures as its runs end. contract.TestProblems checks it against the real state.
// It doesn't model parameters or number_of_targets, and assumes that runs end in the order of their numbers.

// These are the real state's limits on the machines in JobProblem.Machines and JobStatus.FailsOn.
const (
	maxListedMachines  = 20
	maxFailingMachines = 200
)

// failure is a job's open failure on one machine, or as a whole if the target's machine is empty.
type failure struct {
	target   model.Target
	firstRun uint64
	streak   int
}

// jobHealth is the result of a job's finished runs.
type jobHealth struct {
	open      map[string]failure // keyed by machine
	streak    int                // number of failed starts in a row
	statusRun *model.Run         // represents the job while it has no failure
	isWaiting bool               // a start waits for its retry
}

// derivesProblems reports whether the job's problems follow from its runs, instead of being set by the test.
func (v *fakeStateView) derivesProblems(job string) bool {
	j, ok := v.jobs[job]
	return ok && j.Problems == nil
}

func (v *fakeStateView) replayRuns(job string) jobHealth {
	h := jobHealth{open: map[string]failure{}}
	for _, r := range v.runs {
		if r.Job != job || !r.State.Final() {
			continue
		}
		h.endFailures(r, v.targets[r.Num])
		if r.HasRetry() {
			h.isWaiting = h.isWaiting || r.Attempt.RetryMillis != 0
			continue
		}

		failed := failedTargets(r, v.targets[r.Num])
		h.openFailures(failed)
		if len(h.open) == 0 {
			h.streak = 0
		}
		isWhole := len(r.Machines) == 0 || (r.Attempt != nil && r.Attempt.OriginalCoveredAll)
		isImprovement := h.statusRun == nil || (h.statusRun.State != model.RunOK && r.State == model.RunOK)
		if isWhole || isImprovement || len(failed) > 0 {
			h.statusRun = r
		}
	}
	return h
}

func (h *jobHealth) endFailures(r *model.Run, targets []model.Target) {
	if len(h.open) == 0 || r.Counts.Counted() == 0 {
		return
	}
	states := make(map[string]model.TargetState, len(targets))
	for i := range targets {
		states[targets[i].Machine] = targets[i].State
	}
	maps.DeleteFunc(h.open, func(machine string, f failure) bool {
		state, isTarget := states[machine]
		switch {
		case len(r.Machines) > 0:
			return state == model.OK
		case machine == "":
			return r.State != model.RunKilled
		case state == model.Unreachable:
			return r.State == model.RunOK && f.target.State == model.Unreachable
		case state.IsUnsuccessful():
			return r.State == model.RunOK // the job's thresholds tolerate it
		default:
			return !isTarget || state != model.Overlapping
		}
	})
}

// failedTargets returns the results of r that count against its job.
func failedTargets(r *model.Run, targets []model.Target) (failed []model.Target) {
	if !r.FailsJob() {
		return nil
	}
	if r.Counts.Counted() == 0 {
		return []model.Target{{Ref: model.TargetRef{Run: r.Num}, State: model.NotStarted}}
	}
	for _, t := range targets {
		if r.CountsAsFailure(t.State) && t.EndReason != model.ReasonNotMatched {
			failed = append(failed, t)
		}
	}
	return failed
}

func (h *jobHealth) openFailures(failed []model.Target) {
	if len(failed) > 0 {
		h.streak++
	}
	for _, t := range failed {
		f, isOpen := h.open[t.Machine]
		if !isOpen {
			f.firstRun = t.Ref.Run
		}
		f.target = t
		f.streak++
		h.open[t.Machine] = f
	}
}

// addFailuresToStatus fills in the fields of a job's status that describe its open failures.
func (v *fakeStateView) addFailuresToStatus(j *model.JobStatus) {
	if j.FailsOn != nil {
		panic("apitest: FailsOn follows from the job's runs; add them, or set Problems too")
	}
	h := v.replayRuns(j.Job.Name)
	j.StatusRun = h.statusRun
	j.AwaitsRetry = j.AwaitsRetry || h.isWaiting
	j.FailureStreak = cmp.Or(j.FailureStreak, h.streak)
	if len(h.open) == 0 {
		j.Known = nil
		return
	}

	machines := slices.Sorted(maps.Keys(h.open))
	markedRun, hasMarkedRun := v.markedRuns[j.Job.Name] // a mark that was set with AddJob covers all runs
	var newestRun uint64
	var failed, canceled []model.ProblemMachine
	for _, name := range machines {
		t := h.open[name].target
		newestRun = max(newestRun, t.Ref.Run)
		if hasMarkedRun && h.open[name].firstRun > markedRun {
			j.Known = nil
		}
		machine := model.ProblemMachine{Name: name, Ref: t.Ref, State: t.State, Code: t.Code}
		if t.State == model.NotStarted && t.EndReason == model.ReasonCanceled {
			canceled = append(canceled, machine)
		} else if name != "" {
			failed = append(failed, machine)
		}
	}

	all := slices.Concat(failed, canceled)
	j.StatusRun, _ = v.Run(newestRun)
	j.FailsOn = machines[:min(len(machines), maxFailingMachines)]
	j.Problems = []model.JobProblem{{
		Kind:          model.AlertFailed,
		Run:           j.StatusRun.ID,
		MachineCount:  len(all),
		Machines:      all[:min(len(all), maxListedMachines)],
		CanceledCount: len(canceled),
		Known:         j.Known != nil,
	}}
}

func (v *fakeStateView) OpenFailures(job string) (failures []model.OpenFailure) {
	if !v.derivesProblems(job) {
		return v.declaredFailures(job)
	}
	open := v.replayRuns(job).open
	for _, machine := range slices.Sorted(maps.Keys(open)) {
		f := open[machine]
		failures = append(failures, model.OpenFailure{
			Machine: machine, Run: f.target.Ref.Run, State: f.target.State, Streak: f.streak,
		})
	}
	return failures
}

package summary

import (
	"slices"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/text/plain"
)

// A machine that is unreachable at a job's scheduled time misses that run. If the job has the catch_up setting, it
// waits a while for the machine to come back, and then runs on it late. That late run is a catch-up run.
//
// This file reports which machines a job is still waiting for, and which have caught up.

const (
	// maxCatchUpRunsListed limits how many run IDs an [api.CatchUpStatus] lists.
	maxCatchUpRunsListed = 20
	// maxAwaitingRunLookback limits how many recent runs CatchUpStatusOfJob examines to find the run that some machines
	// missed.
	maxAwaitingRunLookback = 200
)

// catchUpStatusOfRun returns the catch-up status of r, or nil if there is nothing to report. A catch-up run starts a
// job late on machines that were unreachable. The status lists the catch-up runs so far, and the machines that may
// still get one.
//
// r must be a scheduled run or one of its retries.
func (s *Summarizer) catchUpStatusOfRun(r *model.Run) *api.CatchUpStatus {
	r = firstAttemptOf(s.View, r)
	isScheduled := r.Tick != 0 // Tick is the scheduled time
	// If the run got no machines, its retry may have found unreachable ones.
	mayHaveMissedMachines := r.Counts[model.Unreachable] > 0 || r.Counts.Total() == 0
	if !isScheduled || !r.State.Final() || !mayHaveMissedMachines {
		return nil
	}

	// List the machines that the job is waiting for, or say why it has stopped waiting.
	out := &api.CatchUpStatus{Run: r.ID, Awaited: []string{}, Runs: []string{}}
	if machines, deadline := s.View.CatchUpMachines(r, s.Now.UnixMilli()); len(machines) > 0 {
		out.Awaited = firstN(machines, maxGroupNames) // a response lists only this many names
		out.AwaitedCount = len(machines)
		out.Until = api.Time(deadline)
	} else if r.Counts[model.Unreachable] > 0 {
		out.EndText = s.View.CatchUpEndText(r, s.Now.UnixMilli())
	}

	// List the catch-up runs so far. Their parent is r, and their run numbers are higher than r's.
	filter := model.RunFilter{Job: r.Job, Causes: []string{model.CauseCatchUp}, MinNum: r.Num}
	s.View.FindRuns(filter, func(later *model.Run, _ *model.Target) bool {
		if later.Parent != r.ID {
			return true
		}
		out.RunCount++
		if out.RunCount <= maxCatchUpRunsListed {
			out.Runs = append(out.Runs, later.ID)
		}
		return true
	})

	if out.AwaitedCount == 0 && out.RunCount == 0 && out.EndText == "" {
		return nil
	}
	return out
}

// CatchUpStatusOfJob reports which machines missed the job's scheduled run and may still run the job late. It returns
// nil if there are none.
func (s *Summarizer) CatchUpStatusOfJob(name string) *api.CatchUpStatus {
	if r, _ := s.findAwaitedMachines(name); r != nil {
		return s.catchUpStatusOfRun(r)
	}
	return nil
}

// findAwaitedMachines returns the scheduled run on which the job is catching up, and the machines that it waits for.
// The run is nil if there are none.
func (s *Summarizer) findAwaitedMachines(job string) (scheduled *model.Run, awaited []string) {
	j, ok := s.View.Job(job)
	if !ok || j.Job.CatchUp == 0 {
		return nil, nil
	}

	// A job catches up on at most one scheduled run: the newest finished one that had machines. Search for that run,
	// newest first. It is the only one for which CatchUpMachines returns a deadline.
	checked := 0
	filter := model.RunFilter{Job: job, Causes: []string{model.CauseTick, model.CauseMisfire}}
	s.View.FindRuns(filter, func(r *model.Run, _ *model.Target) bool {
		machines, deadline := s.View.CatchUpMachines(r, s.Now.UnixMilli())
		if len(machines) > 0 {
			scheduled, awaited = r, machines
		}
		checked++
		return deadline == 0 && checked < maxAwaitingRunLookback
	})
	return scheduled, awaited
}

// CheckPlannedRerun returns an error if req plans a rerun for later on a machine that may catch up before then.
func (s *Summarizer) CheckPlannedRerun(req *model.StartRequest) error {
	if req.At == 0 || req.Parent == "" {
		return nil
	}
	scheduled, awaited := s.findAwaitedMachines(req.Job)
	rerun := slices.Sorted(slices.Values(req.Machines))
	isInRerun := func(machine string) bool {
		_, found := slices.BinarySearch(rerun, machine)
		return found
	}
	if !slices.ContainsFunc(awaited, isInRerun) {
		return nil
	}
	return model.Errorf(model.CodeConflict,
		"not planned: the unreachable machines of run %s may catch up first, and would then run twice", scheduled.ID).
		WithHint("let them catch up, or end the wait first: %s", plain.SpctlCommand("kill", scheduled.ID))
}

// wasKilledAfterEnd reports whether a user killed the run after all of its commands had ended. A user can do this to
// cancel follow-up work, such as a retry.
func wasKilledAfterEnd(r *model.Run) bool {
	killCameAfterEnd := r.KilledBy != "" && r.State.Final() && r.KilledMillis >= r.EndedMillis
	affectedCommands := r.State == model.RunKilled || r.Counts[model.Killed]+r.Counts[model.Lost] > 0
	return killCameAfterEnd && !affectedCommands
}

// CaughtUpMachines returns the machines that were unreachable during run r but ran the job later. The later run must
// have succeeded or still be in progress. Rerunning r on these machines would execute the command twice.
func CaughtUpMachines(v View, r *model.Run) map[string]bool {
	if r.Counts[model.Unreachable] == 0 {
		return nil
	}

	// Collect the machines on which a catch-up run has succeeded or is in progress.
	covered := map[string]bool{}
	for _, later := range catchUpRunsAfter(v, r) {
		if !later.State.Final() {
			for _, machine := range later.Machines { // the machines that the run was started for
				covered[machine] = true
			}
		}
		v.TargetStates(later.Num, func(_ uint32, machine string, state model.TargetState) bool {
			covered[machine] = covered[machine] || state == model.OK
			return true
		})
	}
	if len(covered) == 0 {
		return nil
	}

	// Keep those that were unreachable in r.
	caughtUp := map[string]bool{}
	v.TargetStates(r.Num, func(_ uint32, machine string, state model.TargetState) bool {
		if state == model.Unreachable && covered[machine] {
			caughtUp[machine] = true
		}
		return true
	})
	return caughtUp
}

// catchUpRunsAfter returns the catch-up runs that came after r for the same scheduled time, including their retries.
// r may be the original run, a catch-up run or a retry.
func catchUpRunsAfter(v View, r *model.Run) (runs []*model.Run) {
	r = firstAttemptOf(v, r)

	// The parent of every catch-up run is the scheduled run that it repeats.
	scheduledID := r.ID
	if r.Cause == model.CauseCatchUp {
		scheduledID = r.Parent
	}
	nextRunNum := r.Num + 1
	filter := model.RunFilter{Job: r.Job, Causes: []string{model.CauseCatchUp}, MinNum: nextRunNum}
	v.FindRuns(filter, func(later *model.Run, _ *model.Target) bool {
		if later.Parent == scheduledID {
			runs = append(runs, runAndLaterAttempts(v, later)...)
		}
		return true
	})
	return runs
}

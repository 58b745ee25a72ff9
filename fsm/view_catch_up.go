package fsm

import (
	"fmt"
	"slices"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/text/units"
)

// A job with the catch_up setting waits for the machines that were unreachable in its scheduled run, and runs on them
// when they come back (see catch_up.go). This file tells the leader which machines to ping, and tells users how the
// wait is going.

// CatchUpCandidates calls yield for each job that is ready to make up for a scheduled run that some machines missed.
// yield receives the names of those machines, which may still be unreachable.
//
// The call is cheap: it reads no finished runs, and visits only jobs that are waiting for machines.
func (v *View) CatchUpCandidates(nowMillis int64, yield func(job string, machines []string)) {
	// awaited holds the waiting machines of all jobs, sorted by job. Visit the first machine of each job.
	next, ok := v.s.awaited.Min()
	for ok {
		j, _ := v.s.jobs.Get(next.Job)
		if ready := v.s.machinesReadyToCatchUp(j, nowMillis); len(ready) > 0 {
			yield(j.Name, catchUpMachineNames(ready))
		}
		next, ok = v.s.firstCatchUpMachineOfNextJob(j.Name)
	}
}

// firstCatchUpMachineOfNextJob finds the next job that has machines waiting to make up a missed run, and returns the
// first of those machines. It searches the jobs in name order, starting after the given job.
func (s *state) firstCatchUpMachineOfNextJob(job string) (first machineAwaitingCatchUp, found bool) {
	nextName := job + "\x00" // the lowest string that sorts after job
	s.awaited.Ascend(machineAwaitingCatchUp{Job: nextName}, func(m machineAwaitingCatchUp) bool {
		first = m
		found = true
		return false
	})
	return first, found
}

// CatchUpMachines returns the machines that missed the given scheduled run and may still run the job late, sorted by
// name. untilMillis is their deadline, in Unix milliseconds. The list is nil if the job is not waiting for any machine
// of this run.
func (v *View) CatchUpMachines(run *model.Run, nowMillis int64) (machines []string, untilMillis int64) {
	j, ok := v.s.jobs.Get(run.Job)
	if !ok || nowMillis > v.s.catchUpDeadline(j) || j.CatchUp == nil {
		return nil, 0
	}
	isRetry := run.Attempt != nil && run.Attempt.First == j.CatchUp.RunID // First is the original run's ID
	if run.Num != j.CatchUp.Run && !isRetry {
		return nil, 0
	}

	awaited := slices.DeleteFunc(v.s.machinesAwaitingCatchUp(j.Name), func(m machineAwaitingCatchUp) bool {
		return m.Tries >= maxCatchUpTries
	})
	return catchUpMachineNames(awaited), v.s.catchUpDeadline(j)
}

// CatchUpEndText returns the reason why a job is no longer waiting for unreachable machines. A job can wait for
// machines that missed the given run, so that they can run it late. The result is "" if the job is still waiting or
// never waited.
//
// The run must have been started by the schedule, and must have finished.
func (v *View) CatchUpEndText(run *model.Run, nowMillis int64) string {
	j, ok := v.s.jobs.Get(run.Job)
	if !ok || j.CatchUp == nil || run.Num > j.CatchUp.Run {
		return ""
	}

	awaited := v.s.machinesAwaitingCatchUp(j.Name)
	machines := units.FormatCount(len(awaited), "machine")
	switch {
	case run.Num < j.CatchUp.Run:
		return "a later scheduled run has replaced this one"
	case j.CatchUp.EndText != "":
		return j.CatchUp.EndText
	case len(awaited) == 0:
		return "later runs have covered all unreachable machines that the job still targets"
	case !v.s.hasMachinesToCatchUp(j.Name): // every machine has used up its tries
		return fmt.Sprintf("%s stayed unreachable in %d catch-up runs", machines, maxCatchUpTries)
	case nowMillis > v.s.catchUpDeadline(j):
		limit := units.FormatDuration(v.s.definitionByDigest(j.Digest).job.CatchUp)
		return fmt.Sprintf("%s did not start within %s (catch_up)", machines, limit)
	}
	return ""
}

func catchUpMachineNames(list []machineAwaitingCatchUp) (names []string) {
	for _, m := range list {
		names = append(names, m.Machine)
	}
	return names
}

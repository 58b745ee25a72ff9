package main

import (
	"cmp"
	"context"
	"slices"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/client"
	"github.com/syscollective/saltpeter/internal/model"
)

// chooseNextStep returns the last lines of "spctl why", which suggest at most one command that changes something. The
// first case that applies wins.
func chooseNextStep(ctx context.Context, cl *client.Client, diag *jobDiagnosis) []string {
	j := &diag.Job
	skip := cmp.Or(diag.Skip, &api.JobSkip{})
	wasScheduledStartSkipped := diag.Skip != nil && skip.PlannedStart == ""
	failure := findFailure(j.Problems)
	failedRun := diag.findRunToRepeat()
	unmatched := diag.findUnmatchedFailingMachines()
	start := commandHint("start", j.Name, "--follow")

	switch {
	case slices.ContainsFunc(j.Problems, func(p api.JobProblem) bool { return p.Blocking }):
		return nil // the problem's own line says how to release the job
	case skip.Reason == model.SkipShadow.String():
		return []string{"to see whether that scheduler started it: spctl shadow report"}
	case diag.Planned != nil: // "spctl start" would lack the planned machines and parameters
		return []string{"before you start it again, see what was planned: " + commandHint("runs show", diag.Planned.ID)}
	case wasScheduledStartSkipped && diag.Blocker != nil && !diag.Blocker.Run.Final():
		return []string{"if it hangs, end it: " + commandHint("kill", diag.Blocker.Run.ID)}
	case skip.Reason == model.SkipPaused.String() && isPaused(j):
		return []string{"resume it with: " + commandHint("jobs resume", j.Name)}
	case wasScheduledStartSkipped && skip.Reason == model.SkipMaintenance.String():
		return []string{"once maintenance is over, start it with: " + start}
	case skip.Reason == model.SkipOverload.String():
		return nil // another start would add to the work
	case wasScheduledStartSkipped:
		return []string{"start it now with: " + start}
	case diag.Run != nil && !diag.Run.Run.Final():
		return nil // that run may yet repair the failures
	case len(unmatched) > 0: // a rerun can't reach them
		return []string{"its targets no longer match " + joinFirstNames(unmatched) + "; " + fullRunAdvice(j.Name)}
	case len(j.FailsElsewhere) > 0: // repeating one run can't clear the failures of several
		return []string{adviceForFailuresOfSeveralRuns(ctx, cl, diag)}
	case failedRun != nil:
		return rerunAdvice(failedRun)
	case failure != nil && failure.Count > 0:
		return []string{rerunFailingMachinesAdvice(j.Name)}
	default:
		return nil
	}
}

// findRunToRepeat returns the first of the diagnosis's runs that can be repeated on its failed machines, or nil.
func (d *jobDiagnosis) findRunToRepeat() *api.RunDetail {
	for _, detail := range []*api.RunDetail{d.Failed, d.Run, d.Retrying} {
		if detail == nil || !detail.JobExists || !detail.Run.Final() {
			continue
		}
		wasRetried := detail.Run.Retry != nil && detail.Run.Retry.Next != ""
		if !wasRetried && summarizeMachineFailures(detail.Groups).canRerun {
			return detail
		}
	}
	return nil
}

func adviceForFailuresOfSeveralRuns(ctx context.Context, cl *client.Client, diag *jobDiagnosis) string {
	j := &diag.Job
	failing, err := cl.FailingMachines(ctx, j.Name)
	if err == nil && failing.Value.ParameterConflict != "" {
		return failing.Value.ParameterConflict + "; repeat each failed run with --failed-of"
	}
	return rerunFailingMachinesAdvice(j.Name)
}

// rerunAdvice returns advice on repeating a finished run on its failed machines. If a rerun is unnecessary or
// impossible, the advice says why.
func rerunAdvice(detail *api.RunDetail) (lines []string) {
	r := &detail.Run
	hasRunBefore := func(g api.MachineGroup) bool { return g.EndReason == model.ReasonRepeated.String() }
	if slices.ContainsFunc(detail.Groups, hasRunBefore) {
		return []string{"before you run it again, see how it ended in the job's log on each machine (wrapper_logdir)"}
	}
	check := cmp.Or(detail.Rerun, &api.RerunCheck{}) // nil if there is nothing to repeat
	hasNewerRuns := check.Warning != ""              // the warning describes later runs on the same machines
	if hasNewerRuns {
		lines = append(lines, check.Warning)
	}

	// check.Machines counts the machines that a rerun would include. On check.Succeeded of them, the job is ok by now.
	allRecovered := check.Machines > 0 && check.Succeeded == check.Machines
	switch {
	case allRecovered:
		return lines
	case check.JobInMaintenance:
		return append(lines, "it can't be run again while the job is in maintenance; see: spctl maintenance")
	case areFailedMachinesInMaintenance(detail):
		return append(lines, "a new run would skip those machines, which are in maintenance; see: spctl maintenance")
	case check.TargetsChanged && check.JobFailing:
		return append(lines, "its targets have changed since; "+fullRunAdvice(r.Job))
	case hasNewerRuns && check.JobFailing:
		return append(lines, rerunFailingMachinesAdvice(r.Job))
	case hasNewerRuns:
		return lines // --failed-of would repeat the newer runs' work
	}
	advice := "run it again on those machines: "
	if r.AwaitsRetry() {
		advice = "or run it again now, instead of the retry: "
	}
	return append(lines, advice+commandHint("start", r.Job, "--failed-of", r.ID, "--follow"))
}

// areFailedMachinesInMaintenance reports whether all machines that failed in a run are now in maintenance.
func areFailedMachinesInMaintenance(detail *api.RunDetail) bool {
	return detail.Rerun != nil && detail.Rerun.InMaintenance == detail.Rerun.Machines
}

// fullRunAdvice suggests running a job on all of its machines.
func fullRunAdvice(job string) string {
	return "a full run that succeeds clears the old failures: " + commandHint("start", job, "--follow")
}

func rerunFailingMachinesAdvice(job string) string {
	return "run it again where it still fails: " + commandHint("start", job, "--failed", "--follow")
}

// findUnmatchedFailingMachines returns the failing machines that the job's last run or last failed run did not match.
func (d *jobDiagnosis) findUnmatchedFailingMachines() []string {
	for _, last := range []*api.Run{d.Job.LastRun, d.Job.DecidingRun} {
		for _, detail := range []*api.RunDetail{d.Run, d.Failed} {
			if last == nil || detail == nil || detail.Run.ID != last.ID {
				continue
			}
			if unmatched := findUnmatchedMachines(detail, d.Job.FailsOn); len(unmatched) > 0 {
				return unmatched
			}
		}
	}
	return nil
}

// findUnmatchedMachines returns those of the given machines that did not match the job's target expression in a run.
func findUnmatchedMachines(detail *api.RunDetail, machines []string) []string {
	var unmatched []string
	r := &detail.Run
	matchedNothing := r.State == model.RunNoTargets.String() && r.Counts["total"] == 0
	if matchedNothing && isTargetingProblem(r) {
		unmatched = r.Subset // the machines that the user asked for
	}
	for i := range detail.Groups {
		g := &detail.Groups[i]
		if g.State == model.Unmatched.String() || g.EndReason == model.ReasonNotMatched.String() {
			unmatched = slices.Concat(unmatched, g.Machines)
		}
	}
	isMatched := func(name string) bool { return !slices.Contains(unmatched, name) }
	return slices.DeleteFunc(slices.Clone(machines), isMatched)
}

package rig

import (
	"slices"
	"strings"
	"time"
)

// stopAfterFailuresText appears in the text of targets that were not started because too many others had failed.
const stopAfterFailuresText = "stop_after_failures"

// checkStopAfterFailures checks that no run of the job failed on more machines than stop_after_failures allows. It
// assumes that the job's batch size is 1.
func (c *checker) checkStopAfterFailures(job *Job) {
	if job.StopAfter == 0 {
		return
	}
	failed := make(map[string]int)
	for key, executions := range c.executions {
		execution := executions[0]
		if execution.Start.Job == job.Name && execution.end != nil && execution.end.code != 0 {
			failed[key.Instance]++
		}
	}
	for i := range c.runs {
		if run := &c.runs[i]; failed[run.ID] > job.StopAfter {
			c.report("stop", *run.Claimed, "run %s failed on %d machines, and was to stop after %d",
				run.ID, failed[run.ID], job.StopAfter)
		}
	}
}

// stoppedAfterFailures reports whether target was not started because enough other targets of its run had failed.
// docs/rollouts.md: "Once three machines have failed, no further batch starts and the remaining machines become
// not-started."
func (c *checker) stoppedAfterFailures(job *Job, run *Run, target *Target) bool {
	failures := 0
	for _, other := range c.Targets[run.ID] {
		wasStopped := strings.Contains(other.Text, stopAfterFailuresText)
		hasFailed := other.State != "ok" && other.State != "maintenance" && !wasStopped
		if hasFailed || other.Replaced {
			failures++
		}
	}
	return strings.Contains(target.Text, stopAfterFailuresText) && job.StopAfter > 0 && failures >= job.StopAfter
}

// checkOverlapSkip checks a target that was skipped because another run of the job was still running on its machine.
// The target's text must name that run.
// docs/jobs.md: "runs on the machines that are free, and skips the busy ones"
func (c *checker) checkOverlapSkip(
	reportTarget func(promise, format string, args ...any), job *Job, run *Run, target *Target, startCount int,
) {
	if startCount > 0 {
		reportTarget("G4", "it was started")
	}
	blockerID, _, _ := strings.Cut(target.Text, " ")
	blockerIndex := slices.IndexFunc(c.runs, func(o Run) bool {
		return o.ID == blockerID && o.Job == run.Job && blockerID != run.ID
	})
	if job.AllowOverlap || blockerIndex < 0 {
		reportTarget("overlap", "no other run is named that goes on there")
		return
	}
	for _, other := range c.Targets[blockerID] {
		if other.Machine != target.Machine {
			continue
		}
		executions := c.executions[TargetKey{blockerID, target.Machine}]
		// For a lost machine, docs/states.md: "By default, no second copy of the command starts on that machine
		// meanwhile."
		if len(executions) == 0 || executions[0].end == nil || c.wrapperWasKilled(&c.runs[blockerIndex], &other) {
			return
		}
		blockerEnd := time.Unix(0, executions[0].end.unixNano)
		if blockerEnd.Add(outageSlack).After(*run.Claimed) {
			return
		}
	}
	reportTarget("overlap", "%s was over there", blockerID)
}

package rig

import "strings"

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

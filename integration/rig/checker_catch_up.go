package rig

import "slices"

// causeCatchUp is the cause of a run for machines that were unreachable in a scheduled run.
const causeCatchUp = "catch-up"

// CountCaughtUp returns the number of commands that catch-up runs started.
func (e *Evidence) CountCaughtUp() (n int) {
	for _, run := range e.runs {
		for _, target := range e.Targets[run.ID] {
			if run.Cause == causeCatchUp {
				n += len(e.executions[TargetKey{run.ID, target.Machine}])
			}
		}
	}
	return n
}

// checkCatchUpRuns checks the catch-up runs, which make up for a scheduled run on the machines that missed it. They may
// include only machines that were unreachable in the scheduled run. Each machine may start the command at most once,
// counting the scheduled run and all of its catch-up runs.
func (c *checker) checkCatchUpRuns() {
	starts := make(map[TargetKey]int) // by scheduled run and machine
	for _, run := range c.runs {
		if run.Cause != causeCatchUp {
			continue
		}
		for _, target := range c.Targets[run.ID] {
			wasUnreachable := slices.ContainsFunc(c.Targets[run.Parent], func(t Target) bool {
				return t.Machine == target.Machine && t.State == "unreachable"
			})
			if !wasUnreachable {
				c.report("G1", *run.Claimed, "run %s catches up on %s, which was not unreachable in %q",
					run.ID, target.Machine, run.Parent)
			}
			scheduled := TargetKey{run.Parent, target.Machine}
			starts[scheduled] += len(c.executions[TargetKey{run.ID, target.Machine}])
			if total := starts[scheduled] + len(c.executions[scheduled]); total > 1 {
				c.report("G1", *run.Claimed, "%s started the command %d times for %s and its catch-up runs",
					target.Machine, total, run.Parent)
			}
		}
	}
}

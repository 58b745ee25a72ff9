package rig

import (
	"maps"
	"slices"
	"strings"
	"time"
)

// A skip behind an earlier run is checked against the execution logs and the order of the events. A run's own
// record would not do, because it shows when a command ended, and not when its result arrived.
//
// docs/concepts.md: "A start is skipped if it isn't allowed at that moment, for example during maintenance or while the
// previous run is unfinished."

// anyMachine represents all machines of a run.
const anyMachine = ""

// checkSkippedStarts checks that each of the job's overlap skips has an event, and that the run which the event names
// was busy at that moment.
func (c *checker) checkSkippedStarts(job *Job, reasonsByTick map[int64][]string) {
	eventCount := 0
	for position, e := range c.events {
		if e.Type != "overlap" || e.Job != job.Name {
			continue
		}
		eventCount++
		hasBegun := slices.ContainsFunc(c.events[:position], func(earlier event) bool {
			return earlier.Type == "run-claimed" && earlier.Run == e.Run && earlier.Job == job.Name
		})
		if (!hasBegun || !c.wasBusy(e.Run, anyMachine, position)) && !c.decisionMayBeDiscarded(e.Time) {
			c.report("G2", e.Time, "a start of %s is skipped behind %s, which neither runs nor lacks a result",
				job.Name, e.Run)
		}
	}

	skipCount := 0
	for tick, reasons := range reasonsByTick {
		if slices.Contains(reasons, "overlap") && !c.decisionMayBeDiscarded(time.Unix(tick, 0)) {
			skipCount++
		}
	}
	if skipCount > eventCount {
		c.report("G2", c.finalWindow.startSent, "%s has %d skips for overlap, and only %d events that name the cause",
			job.Name, skipCount, eventCount)
	}
}

// checkSkippedMachine checks a target that was skipped because another run of the job was still running on its machine.
// The target's text must name that run.
// docs/jobs.md: "runs on the machines that are free, and skips the busy ones"
func (c *checker) checkSkippedMachine(
	reportTarget func(promise, format string, args ...any), job *Job, run *Run, target *Target, startCount int,
) {
	if startCount > 0 {
		reportTarget("G4", "it was started")
	}
	blocker, _, _ := strings.Cut(target.Text, " ")
	isBlocker := func(other Run) bool { return other.ID == blocker && other.Job == run.Job && other.ID != run.ID }
	if job.AllowOverlap || !slices.ContainsFunc(c.runs, isBlocker) {
		reportTarget("overlap", "no other run is named that goes on there")
		return
	}

	claim := slices.IndexFunc(c.events, func(e event) bool { return e.Type == "run-claimed" && e.Run == run.ID })
	if (claim < 0 || !c.wasBusy(blocker, target.Machine, claim)) && !c.decisionMayBeDiscarded(*run.Claimed) {
		reportTarget("overlap", "%s neither ran there nor lacked its result", blocker)
	}
}

// wasBusy reports whether, at the event in the given position, a command of the run was really running on the machine,
// or the machine's result had not arrived.
func (c *checker) wasBusy(run, machine string, position int) bool {
	at := c.events[position].Time
	isOnMachine := func(name string) bool { return machine == anyMachine || name == machine }
	for _, target := range c.Targets[run] {
		for _, execution := range c.executions[TargetKey{run, target.Machine}] {
			start, end := execution.Times()
			// A command that is killed logs no end. Only if it is also lost does no result show when that was.
			mayRun := end.After(at) || (end.IsZero() && target.Presumed)
			if isOnMachine(target.Machine) && start.Before(at) && mayRun {
				return true
			}
		}
	}

	lacksResult := map[string]bool{} // by machine
	for i, e := range c.events {
		switch {
		case e.Run != run:
		case e.Type == "run-claimed" && machine == anyMachine:
			lacksResult[anyMachine] = true // until its machines are known
		case e.Type == "run-finished" && i < position:
			clear(lacksResult)
		case e.Type == "machine-started" && isOnMachine(e.Machine):
			lacksResult[anyMachine] = false
			lacksResult[e.Machine] = true
		case e.Type == "machine-result" && isOnMachine(e.Machine):
			lacksResult[e.Machine] = i > position
		}
	}
	return slices.Contains(slices.Collect(maps.Values(lacksResult)), true)
}

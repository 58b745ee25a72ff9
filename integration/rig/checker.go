package rig

import (
	"bytes"
	"fmt"
	"slices"
	"time"
)

// Evidence is everything that the checker knows about a test: the jobs, the harness's own history, the execution logs
// and the API's responses.
type Evidence struct {
	// OutputExpiresUntil is when the test last raised output_total again after lowering it, or zero.
	OutputExpiresUntil time.Time

	jobs        []*Job
	history     *History
	finalWindow *MaintenanceWindow // the maintenance window that ended the test
	runs        []Run
	Targets     map[string][]Target     // by run ID
	skips       map[string][]skipSeries // by job name
	output      map[TargetKey][]byte
	executions  map[TargetKey][]Execution
	events      []event // about runs, machines and skips, from all epochs, in the order of their commits
	// KilledWrappers holds the wrappers that were armed to be killed. Key.Instance is the launch ID here, not the run
	// ID.
	KilledWrappers map[TargetKey]bool
	// KilledStandbyWrappers lists the standby wrappers that were killed. Such a kill affects every launch that the
	// wrapper had accepted.
	KilledStandbyWrappers []StandbyCrash

	// nodeEvents holds the node events in each node's change feed, by node name. It is only collected if a member was
	// removed.
	nodeEvents map[string][]event
	// deletedBytes is the number of bytes of each output that the test deleted from all nodes.
	deletedBytes map[TargetKey]int
	// gapBytes is the number of bytes that the API reports as missing, for each output in deletedBytes.
	gapBytes map[TargetKey]int
}

// Summary returns a one-line summary of the number of ticks, runs, executions and output bytes in the evidence.
func (e *Evidence) Summary() string {
	executions := 0
	outputBytes := 0
	ticks := 0
	states := map[string]int{}
	for _, list := range e.executions {
		executions += len(list)
	}
	for _, output := range e.output {
		outputBytes += len(output)
	}
	for _, list := range e.Targets {
		for _, target := range list {
			states[target.State]++
		}
	}
	for _, job := range e.jobs {
		for second := e.history.JobsActiveAt.Unix() + 1; second < e.finalWindow.startSent.Unix(); second++ {
			if job.isDue(second) {
				ticks++
			}
		}
	}
	summary := fmt.Sprintf("%d ticks, %d runs, %d executions, %d KiB of output, machines %v",
		ticks, len(e.runs), executions, outputBytes>>10, states)
	if n := e.CountCaughtUp(); n > 0 {
		summary += fmt.Sprintf(", %d machines caught up", n)
	}
	if n := len(e.history.plannedStarts); n > 0 {
		ran, canceled := e.CountPlannedStarts()
		summary += fmt.Sprintf(", %d planned starts (%d ran, %d canceled)", n, ran, canceled)
	}
	if len(e.gapBytes) > 0 {
		summary += fmt.Sprintf(", %d KiB lacking in %d outputs", e.MissingBytes()>>10, len(e.gapBytes))
	}
	return summary
}

// MissingBytes returns the total number of output bytes that the API reports as missing. It counts only the outputs of
// which the test deleted a part from all nodes.
func (e *Evidence) MissingBytes() (n int) {
	for _, gap := range e.gapBytes {
		n += gap
	}
	return n
}

// Violation describes a case in which Saltpeter broke one of its guarantees (see docs/promises.md). The time in At
// decides which crash test case or injected fault it is attributed to.
type Violation struct {
	Promise string
	At      time.Time
	Text    string
}

// Summary formats the violation as one line.
func (v Violation) Summary() string {
	return fmt.Sprintf("%s %s %s", v.Promise, v.At.UTC().Format("15:04:05.000"), v.Text)
}

// checker holds the state of one call to Check.
type checker struct {
	Evidence
	jobsByName map[string]*Job
	// restoredRuns is true for the ID of each run that may have been unfinished when an epoch began.
	restoredRuns map[string]bool
	violations   []Violation
}

// restoredText is the text that the product sets on runs and targets that were unfinished in a restored state.
const restoredText = "restored"

// Check returns all violations in the evidence, sorted by time.
func Check(e Evidence) []Violation {
	c := &checker{Evidence: e, jobsByName: make(map[string]*Job), restoredRuns: make(map[string]bool)}
	for _, job := range e.jobs {
		c.jobsByName[job.Name] = job
	}
	recorded := make(map[TargetKey]bool)
	for i := range e.runs {
		run := &e.runs[i]
		c.restoredRuns[run.ID] = c.mayBeUnfinishedAtEpoch(run)
		c.checkRun(run)
		for _, target := range e.Targets[run.ID] {
			recorded[TargetKey{run.ID, target.Machine}] = true
		}
	}
	for key, executions := range e.executions {
		at := time.Unix(0, executions[0].Start.unixNano)
		if len(executions) > 1 {
			c.report("G1", at, "%s on %s was started %d times: %v",
				key.Instance, key.Machine, len(executions), executions)
		}
		if !recorded[key] && !c.mayBeDiscarded(at, epochSlack) {
			c.report("G4", at, "%s on %s was executed and is not in the replicated state", key.Instance, key.Machine)
		}
	}
	for _, job := range e.jobs {
		c.checkTicks(job)
		c.checkRetries(job)
		c.checkDependentRuns(job)
		c.checkStopAfterFailures(job)
		if !job.AllowOverlap {
			c.checkOverlaps(job)
		}
	}
	c.checkManualRuns()
	c.checkPlannedStarts()
	c.checkCatchUpRuns()
	c.checkEpochs()
	c.checkRemovals()
	for _, read := range e.history.staleReads {
		c.report("G6", read.at, "start of %s was acknowledged, and %s did not know it afterwards", read.run, read.node)
	}
	slices.SortFunc(c.violations, func(a, b Violation) int { return a.At.Compare(b.At) })
	return c.violations
}

func (c *checker) report(promise string, at time.Time, format string, args ...any) {
	c.violations = append(c.violations, Violation{promise, at, fmt.Sprintf(format, args...)})
}

// checkRun checks that a run has finished, and that it has one target for each of its job's machines. A retry, a
// catch-up run or a killed run may have fewer. It then checks each target.
func (c *checker) checkRun(run *Run) {
	job := c.jobsByName[run.Job]
	at := *run.Claimed
	targets := c.Targets[run.ID]
	if job == nil {
		c.report("G4", at, "run %s of a job that does not exist", run.ID)
		return
	}
	// A retry or catch-up run may have fewer machines than its job. Other checks cover which ones it has.
	// docs/retries.md: "A retry repeats a run on the machines where it failed."
	// docs/retries.md: "catch_up runs a job on machines that were off at the scheduled time"
	mayHaveFewer := run.Cause == "retry" || run.Cause == causeCatchUp
	isValidSubset := mayHaveFewer && 0 < len(targets) && len(targets) <= job.Machines
	switch {
	case run.State == "claimed" || run.State == "running":
		c.report("end", at, "run %s is %s after everything came to rest", run.ID, run.State)
	case run.State == "launch-failed":
		// A restore can interrupt a run before some or all of its machines are known.
		// docs/recovery.md: "Runs that were unfinished in the backup end with code 253, restored."
		interruptedByRestore := run.Text == restoredText && c.mayBeUnfinishedAtEpoch(run)
		if !interruptedByRestore {
			c.report("G4", at, "run %s: launch-failed: %s", run.ID, run.Text)
		}
	case run.State == "no-targets" && job.Machines > 0 && len(targets) == 0:
		c.report("G4", at, "run %s found no machine: %s", run.ID, run.Text)
	case run.State == "killed" && !c.history.killedRuns[run.ID]:
		c.report("G8", at, "run %s was killed by nobody", run.ID)
	case !isValidSubset && len(targets) != job.Machines && !c.history.killedRuns[run.ID]:
		c.report("G4", at, "run %s has %d machines, the job has %d", run.ID, len(targets), job.Machines)
	}
	if run.Scheduled != nil && at.Before(*run.Scheduled) {
		c.report("G2", at, "run %s was claimed %s before its tick", run.ID, run.Scheduled.Sub(at))
	}
	if c.claimedDuringMaintenance(run) {
		c.report("G5", at, "run %s was claimed under maintenance", run.ID)
	}
	for i := range targets {
		c.checkTarget(job, run, &targets[i])
	}
}

// claimedDuringMaintenance reports whether run was claimed while a maintenance window for its job was certainly active.
func (c *checker) claimedDuringMaintenance(run *Run) bool {
	for _, window := range c.history.windows {
		if window.coversJob(run.Job) && window.mustBeActiveAt(*run.Claimed) {
			return true
		}
	}
	return false
}

// coversJob reports whether the maintenance window applies to the job on all of its machines.
func (w *MaintenanceWindow) coversJob(job string) bool {
	return w.scope == "all" || (w.scope == "job" && w.name == job)
}

// checkTarget compares the recorded state of a target with its machine's execution log.
func (c *checker) checkTarget(job *Job, run *Run, target *Target) {
	key := TargetKey{run.ID, target.Machine}
	at := *run.Claimed
	executions := c.executions[key]
	reportTarget := func(promise, format string, args ...any) {
		detail := fmt.Sprintf(format, args...)
		c.report(promise, at, "%s on %s is %s: %s (%s)", run.ID, target.Machine, target.State, detail, target.Text)
	}
	if target.TwoHosts {
		reportTarget("G4", "two hosts are said to use the id")
	}
	if len(executions) > 0 {
		startedAt := time.Unix(0, executions[0].Start.unixNano)
		if run.Scheduled != nil && startedAt.Before(run.Scheduled.Add(-c.history.skewAt(*run.Scheduled))) {
			reportTarget("G2", "it was started before its tick")
		}
		if c.hadMaintenanceThroughout(target.Machine, *run.Claimed, startedAt) {
			reportTarget("G5", "it was started under the machine's maintenance")
		}
	}
	ended := len(executions) > 0 && executions[0].end != nil
	switch target.State {
	case "ok", "failed":
		switch {
		case !ended:
			reportTarget("G4", "the execution log has no end (%d starts)", len(executions))
		case target.Code == nil || *target.Code != executions[0].end.code ||
			(target.State == "ok") != (*target.Code == 0):
			reportTarget("G4", "the execution log ended with %d", executions[0].end.code)
		}
		c.checkOutput(reportTarget, key, job, target, true)
	case "timeout":
		// On a slow host, the time can be over before the command has logged its start.
		isEarly := run.endedOr(time.Now()).Sub(at) < time.Duration(job.Timeout)*time.Second
		if job.Timeout == 0 || isEarly || ended {
			reportTarget("G4", "its time was not over")
		}
		c.checkOutput(reportTarget, key, job, target, false)
	case "killed":
		if !c.history.killedRuns[run.ID] {
			reportTarget("G8", "nobody killed it")
		}
		c.checkOutput(reportTarget, key, job, target, false)
	case "lost":
		// docs/recovery.md: "Runs that were unfinished in the backup end with code 253, restored."
		lostInRestore := target.Text == restoredText && target.Presumed && c.mayBeUnfinishedAtEpoch(run)
		// For a killed wrapper, docs/states.md: "lost: nothing was heard from that wrapper for a minute"
		if !c.wrapperWasKilled(run, target) && !lostInRestore {
			reportTarget("G4", "its wrapper was not hurt")
		}
		c.checkOutput(reportTarget, key, job, target, false)
	case "overlap":
		c.checkSkippedMachine(reportTarget, job, run, target, len(executions))
	case "not-started", "unreachable", "maintenance", "unmatched":
		c.checkNotStarted(reportTarget, job, run, target, len(executions))
	default:
		reportTarget("end", "it has no outcome after everything came to rest")
	}
	// docs/stopping.md: "A kill sends SIGTERM to the command and its descendants"
	// docs/jobs.md: "after this time, the command is killed and gets the exit code 124"
	mayDie := target.State == "killed" || target.State == "timeout" || c.history.killedRuns[run.ID]
	if len(executions) > 0 && !ended && !mayDie && !c.timedOutBeforeCrash(job, run, target, executions[0]) {
		reportTarget("G8", "its command was started and never ended")
	}
}

// minionMayHaveBeenDown reports whether the machine's minion may have been down at any time during run.
func (c *checker) minionMayHaveBeenDown(machine string, run *Run) bool {
	if run.Claimed == nil || run.Ended == nil {
		return false
	}
	return slices.ContainsFunc(c.history.minionOutages[machine], func(o outage) bool {
		return o.from.Before(*run.Ended) && o.to.Add(outageSlack).After(*run.Claimed)
	})
}

// checkNotStarted checks a target whose state means that the command never started. The execution log must agree, and
// there must be a valid reason.
func (c *checker) checkNotStarted(
	reportTarget func(promise, format string, args ...any), job *Job, run *Run, target *Target, startCount int,
) {
	if startCount > 0 {
		reportTarget("G4", "it was started")
	}
	if !c.hasReasonNotToStart(job, run, target) {
		reportTarget("start", "nothing kept it from starting")
	}
}

// hasReasonNotToStart reports whether a recorded fault or the job's settings explain why target never started.
func (c *checker) hasReasonNotToStart(job *Job, run *Run, target *Target) bool {
	// docs/states.md: "If a machine stops answering before its grant, the command certainly didn't run."
	// docs/recovery.md: "Runs that were unfinished in the backup end with code 253, restored."
	if c.wrapperWasKilled(run, target) || c.mayBeUnfinishedAtEpoch(run) {
		return true
	}
	switch target.State {
	case "maintenance":
		// docs/stopping.md: "Maintenance of a machine makes every job leave that machine out."
		return c.mayHaveHadMaintenance(target.Machine, run)
	case "unreachable":
		// docs/states.md: "unreachable: the machine never responded."
		return c.minionMayHaveBeenDown(target.Machine, run)
	case "not-started":
		if c.stoppedAfterFailures(job, run, target) || c.retryHadToSkip(run, target) {
			return true
		}
		// docs/states.md: "If a machine stops answering before its grant, the command certainly didn't run."
		if c.minionMayHaveBeenDown(target.Machine, run) { // a minion that is killed forgets the launches it has queued
			return true
		}
		// docs/states.md: "the command never ran, for example because another command held its lock file"
		return c.lockMayHaveBeenHeld(job, target.Machine, run) ||
			(!job.AllowOverlap && c.lockHeldFromEarlierEpoch(job.Name, target.Machine, run))
	default:
		return false
	}
}

// mayHaveHadMaintenance reports whether the machine may have been under maintenance at any time during run.
func (c *checker) mayHaveHadMaintenance(machine string, run *Run) bool {
	for _, window := range c.history.windows {
		if window.scope != "machine" || window.name != machine {
			continue
		}
		startedBeforeRunEnded := window.startSent.Before(run.endedOr(time.Now()))
		if startedBeforeRunEnded && window.mayBeActiveAt(maxTime(*run.Claimed, window.startSent)) {
			return true
		}
	}
	return false
}

// hadMaintenanceThroughout reports whether the machine was certainly under maintenance during the whole interval.
func (c *checker) hadMaintenanceThroughout(machine string, from, to time.Time) bool {
	return slices.ContainsFunc(c.history.windows, func(w *MaintenanceWindow) bool {
		return w.scope == "machine" && w.name == machine && w.mustBeActiveAt(from) && w.mustBeActiveAt(to)
	})
}

// endedOr returns the time at which the run ended, or fallback if it is unfinished.
func (r *Run) endedOr(fallback time.Time) time.Time {
	if r.Ended != nil {
		return *r.Ended
	}
	return fallback
}

func maxTime(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

// StandbyCrash records where and when a standby wrapper was killed.
type StandbyCrash struct {
	Machine string
	At      time.Time
}

// wrapperWasKilled reports whether the target's wrapper was armed to be killed, or a standby wrapper on its machine was
// killed during run.
func (c *checker) wrapperWasKilled(run *Run, target *Target) bool {
	if c.KilledWrappers[TargetKey{target.Launch, target.Machine}] {
		return true
	}
	return slices.ContainsFunc(c.KilledStandbyWrappers, func(crash StandbyCrash) bool {
		return crash.Machine == target.Machine && run.Claimed != nil &&
			crash.At.After(*run.Claimed) && crash.At.Before(run.endedOr(time.Now()))
	})
}

// timedOutBeforeCrash reports whether a lost command's time was over before its standby wrapper was killed. The wrapper
// may then have ended the command without recording that.
// docs/jobs.md: "after this time, the command is killed and gets the exit code 124"
func (c *checker) timedOutBeforeCrash(job *Job, run *Run, target *Target, execution Execution) bool {
	deadline := time.Unix(int64(job.Timeout), execution.Start.unixNano)
	isAfterDeadline := func(crash StandbyCrash) bool {
		return crash.Machine == target.Machine && crash.At.After(deadline) && crash.At.Before(run.endedOr(time.Now()))
	}
	return target.State == "lost" && job.Timeout > 0 && slices.ContainsFunc(c.KilledStandbyWrappers, isAfterDeadline)
}

// lockMayHaveBeenHeld reports whether another run may have held the job's lock on the machine during run. The holder is
// a job with the same lockfile, or a command of this job that has outlived its wrapper.
// For lockfile, docs/jobs.md: "If another job has locked the same file, the command doesn't start."
func (c *checker) lockMayHaveBeenHeld(job *Job, machine string, run *Run) bool {
	return slices.ContainsFunc(c.runs, func(holder Run) bool {
		i := slices.IndexFunc(c.Targets[holder.ID], func(t Target) bool { return t.Machine == machine })
		holderJob := c.jobsByName[holder.Job]
		if i < 0 || holderJob == nil || holder.ID == run.ID || holder.Claimed.After(run.endedOr(time.Now())) {
			return false
		}
		wasKilled := c.wrapperWasKilled(&holder, &c.Targets[holder.ID][i])
		executions := c.executions[TargetKey{holder.ID, machine}]
		heldUntil := holder.endedOr(time.Now())
		if len(executions) > 0 && executions[0].end != nil {
			_, commandEnd := executions[0].Times()
			heldUntil = maxTime(heldUntil, commandEnd)
		}
		sharesLockfile := job.Lockfile != "" && holderJob.Lockfile == job.Lockfile && holderJob != job
		mayHold := wasKilled && holderJob == job && !job.AllowOverlap ||
			sharesLockfile && (wasKilled || len(executions) > 0)
		return mayHold && heldUntil.Add(maxClaimDelay).After(*run.Claimed)
	})
}

// checkOutput compares the stored output with the bytes that the command writes. If wantComplete is false, the command
// may have been cut off, so a prefix is enough.
// G3 covers only acknowledged output, see docs/promises.md: "Acknowledged output is never lost"
func (c *checker) checkOutput(
	reportTarget func(promise, format string, args ...any), key TargetKey, job *Job, target *Target, wantComplete bool,
) {
	want := ExpectedOutput(key.Instance, key.Machine, job.OutputBytes)
	got := c.output[key]
	// isExplainedBy reports whether got is the expected output with the given number of bytes missing.
	isExplainedBy := func(missingBytes int) bool {
		total := len(got) + missingBytes
		if total > len(want) || (wantComplete && total != len(want)) {
			return false
		}
		return matchesWithGaps(want, got)
	}
	switch {
	case c.gapBytes[key] > 0 && (target.LeftOut == 0 || c.restoredRuns[key.Instance]):
		// The test deleted part of this output from all nodes.
		// docs/recovery.md: "Once all nodes have confirmed that they lack it, you get an alert. Its content is then
		// lost."
		if c.gapBytes[key] > c.deletedBytes[key]+target.LeftOut || !isExplainedBy(c.gapBytes[key]) {
			reportTarget("G3",
				"%d bytes of output and %d said to be lacking, the command wrote %d, %d were taken and %d left out",
				len(got), c.gapBytes[key], len(want), c.deletedBytes[key], target.LeftOut)
		}
	case target.LeftOut != 0 && c.restoredRuns[key.Instance]:
		// docs/api.md: "the gap has not_restored if a backup lacked it"
		// docs/recovery.md: "The last moments of history may be missing, along with output that the survivor hadn't
		// copied yet."
		if !isExplainedBy(target.LeftOut) {
			reportTarget("G3", "%d bytes of output and %d left out, the command wrote %d",
				len(got), target.LeftOut, len(want))
		}
	case target.LeftOut == len(want) && len(got) == 0 && target.Ended.Before(c.OutputExpiresUntil):
		// The test lowered output_total before it could collect this output.
		// docs/history.md: "When that is reached, old output is deleted, but the runs and their results stay."
	case target.LeftOut != 0:
		reportTarget("G3", "%d bytes were left out", target.LeftOut)
	case wantComplete && !bytes.Equal(got, want), !bytes.HasPrefix(want, got):
		reportTarget("G3", "%d bytes of output, the command wrote %d; the first %d are right",
			len(got), len(want), commonPrefixLen(got, want))
	}
}

func commonPrefixLen(a, b []byte) int {
	n := 0
	for n < len(a) && n < len(b) && a[n] == b[n] {
		n++
	}
	return n
}

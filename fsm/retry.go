package fsm

import (
	"fmt"
	"slices"

	"github.com/syscollective/saltpeter"
)

// A failed run is retried automatically if its job asks for that (see saltpeter.Retry). The run stores when its retry
// is due, and the leader proposes RetryRuns at that time. The state machine decides exactly once whether the retry
// starts, so a change of leader neither loses nor repeats it. A job can have several pending retries. Each one covers
// only the machines that no newer run has handled.

// RetryRuns is the command that starts the retries of the given runs, if they are due.
type RetryRuns struct {
	Runs []uint64 `cbor:"1,keyasint" since:"34,retry"`
}

func (c *RetryRuns) apply(a *applier) any {
	if refusal := a.checkLeaderTerm(); refusal != nil {
		return refusal
	}
	a.s.clampFutureWindowCancellations(a.env.Tick() * 1000)
	result := RetryRunsResult{Runs: make([]uint64, len(c.Runs))}
	for i, num := range c.Runs {
		r := a.s.mutableRun(num)
		if r == nil || r.Attempt == nil {
			continue
		}
		if r.awaitsRetry() && r.Attempt.RetryMillis <= a.env.Millis {
			a.startRetry(r)
		}
		result.Runs[i] = a.s.runs.runNumByID(r.Attempt.Next)
	}
	return result
}

// awaitsRetry reports whether a retry of the run is scheduled.
func (r *run) awaitsRetry() bool { return r.Attempt != nil && r.Attempt.RetryMillis != 0 }

func (r *run) retryTimeKey() timeKey[uint64] { return timeKey[uint64]{r.Attempt.RetryMillis, r.Num} }

// retryNumber returns 0 if the run is a first attempt, 1 if it is the first retry, and so on.
func (r *run) retryNumber() int {
	if r.Attempt == nil {
		return 0
	}
	return r.Attempt.Number
}

func formatRetryCountSuffix(n int) string {
	if n == 1 {
		return ", after a retry"
	}
	return fmt.Sprintf(", after %d retries", n)
}

// scheduleRetry schedules a retry of r, if r has failed and its job allows another attempt.
func (a *applier) scheduleRetry(j *job, r *run) {
	failed := r.State == saltpeter.RunFailed || r.State == saltpeter.RunLaunchFailed
	if !failed || r.KilledBy != "" || !j.Active || a.changingEpoch {
		return
	}
	retry := a.s.definitionByDigest(j.Digest).job.Retry
	anyRetryable, anyOpen := a.s.hasRetryableTargets(r, retry.Lost)
	if r.retryNumber() >= retry.Times || (r.State == saltpeter.RunFailed && !anyRetryable) {
		return
	}
	attempt := saltpeter.Attempt{First: r.ID, Whole: len(r.Machines) == 0}
	if r.Attempt != nil {
		attempt = *r.Attempt
	}
	r.Attempt = &attempt
	if newer := a.s.supersedingRun(j, r); newer != nil {
		attempt.Dropped = supersededRetryMessage(newer)
		return
	}
	if r.State == saltpeter.RunFailed && !anyOpen {
		attempt.Dropped = nothingToRetryText
		return
	}
	retryAt := a.env.Millis + retry.Delay.Milliseconds()
	if deadline := a.s.startDeadline(r); deadline != 0 && retryAt > deadline {
		attempt.Dropped = "a retry would start too late (start_within)"
		return
	}
	attempt.RetryMillis = retryAt
	a.s.trackRetry(r)
}

// trackRetry adds r to the indexes of scheduled retries.
func (s *state) trackRetry(r *run) {
	s.retriesByTime.Set(r.retryTimeKey())
	s.retriesByJob.Set(jobRunKey{r.Job, r.Num})
}

func (s *state) untrackRetry(r *run) {
	s.retriesByTime.Delete(r.retryTimeKey())
	s.retriesByJob.Delete(jobRunKey{r.Job, r.Num})
}

// runsAwaitingRetry returns the job's runs that have a scheduled retry, oldest first.
func (s *state) runsAwaitingRetry(job string) (nums []uint64) {
	s.retriesByJob.Ascend(jobRunKey{job: job}, func(key jobRunKey) bool {
		if key.job == job {
			nums = append(nums, key.num)
		}
		return key.job == job
	})
	return nums
}

// supersedingRun returns a newer run that makes retrying r unnecessary, or nil. Since the Rules3 upgrade, only the
// first attempt of a full run qualifies.
func (s *state) supersedingRun(j *job, r *run) *run {
	for _, num := range slices.Backward(j.Runs) {
		newer, ok := s.runs.Get(num)
		if !ok || num <= r.Num {
			return nil
		}
		if newer.Counts[saltpeter.Overlapping] > 0 && s.rulesActive(CodeRules5) {
			continue // the newer run skipped busy machines, which r may still have to retry
		}
		if !s.rulesActive(CodeRules3) || (s.isFullRunOfJob(newer) && newer.retryNumber() == 0) {
			return newer
		}
	}
	return nil
}

// hasRetryableTargets reports whether the finished run r has anything to retry.
//
//   - anyRetryable is true if some target failed in a way that allows a retry.
//   - anyOpen is true if one of those failures still needs the retry. Newer runs may have fixed or taken over the rest.
func (s *state) hasRetryableTargets(r *run, retryLost bool) (anyRetryable, anyOpen bool) {
	for i := uint32(0); i < r.numTargets() && !anyOpen; i++ {
		t := r.targetAt(i)
		if !t.isRetryable(retryLost) {
			continue
		}
		if t.isFailure() || !s.rulesActive(CodeRules5) {
			anyRetryable = true
		}
		anyOpen = s.ownsUnresolvedFailure(r, t)
	}
	return anyRetryable, anyOpen
}

// isRetryable reports whether the target has failed and is safe to retry.
//
// A lost target may still be running its command, so a retry could run the command twice. Set retryLost to accept that
// risk. A lost target that has reconnected is never retryable.
func (t *target) isRetryable(retryLost bool) bool {
	switch t.State {
	case saltpeter.Failed, saltpeter.TimedOut, saltpeter.NotStarted, saltpeter.Unreachable, saltpeter.Lost:
		return !t.hasFlag(flagReconnected) && (retryLost || !t.hasFlag(flagAssumed))
	default:
		return false
	}
}

// partitionMachinesForRetry returns the machines on which to retry r, in target order. It also returns the result
// counts of all other machines, including machines from earlier attempts.
func (s *state) partitionMachinesForRetry(r *run, retryLost bool) (machines []string, others saltpeter.Counts) {
	others = r.Attempt.Before
	if r.State == saltpeter.RunLaunchFailed { // the run never got any targets
		return s.machinesToRetryAfterFailedLaunch(r), others
	}
	for i := range r.numTargets() {
		if t := r.targetAt(i); t.isRetryable(retryLost) && s.ownsUnresolvedFailure(r, t) {
			machines = append(machines, t.machine.Value())
		} else {
			others[s.effectiveTargetState(r, t)]++
		}
	}
	return machines, others
}

// machinesToRetryAfterFailedLaunch returns the machines for a retry of r, a run whose launch failed entirely. Normally
// these are the machines that r was created with.
//
// If the job sets catch_up, newer runs may have handled some of the machines in the meantime. Those machines are left
// out.
func (s *state) machinesToRetryAfterFailedLaunch(r *run) []string {
	if len(r.Machines) == 0 || s.definitionByDigest(r.Digest).job.CatchUp == 0 {
		return r.requestedMachines()
	}
	return slices.DeleteFunc(slices.Clone(r.Machines), func(machine string) bool {
		failure, _ := s.openFailures.Get(openFailure{Job: r.Job, Machine: machine})
		return failure.LastRun != r.Num
	})
}

// retryPostponementMillis is the delay before a retry is tried again, when another run is in its way.
const retryPostponementMillis = 30_000

// manualRunMaySupersede reports whether a newer manual run may replace the retry of r, once it has its targets. That
// depends on how many of its machines turn out to be available. Before the Rules5 upgrade, the result is false.
func (s *state) manualRunMaySupersede(r *run) (found bool) {
	if !s.rulesActive(CodeRules5) {
		return false
	}
	s.eachActiveRun(r.Job, func(other *run) bool {
		isUnresolved := other.State == saltpeter.RunClaimed && len(other.Machines) > 0
		found = other.Num > r.Num && isUnresolved && other.retryNumber() == 0 && s.isRequestedAsFullRun(other)
		return !found
	})
	return found
}

// postponeRetry reschedules the retry of r for retryPostponementMillis from now. It is used while a catch-up run or a
// manual run may still make the retry unnecessary.
func (a *applier) postponeRetry(r *run) {
	a.s.untrackRetry(r)
	attempt := *r.Attempt
	attempt.RetryMillis = a.env.Millis + retryPostponementMillis
	r.Attempt = &attempt
	a.s.trackRetry(r)
	a.markRunChanged(r.Num)
}

// startRetry starts the scheduled retry of r, postpones it, or cancels it and records the reason.
func (a *applier) startRetry(r *run) {
	j := a.s.mutableJob(r.Job)
	if j == nil || !j.Active {
		a.cancelRetry(r, a.s.wordingForClusterVersion(jobRemovedText))
		return
	}
	if a.s.catchUpBlocksRetry(r) || a.s.manualRunMaySupersede(r) {
		a.postponeRetry(r)
		return
	}
	def := a.s.definitionByDigest(j.Digest).job
	a.s.reassignFailuresToNewerRuns(r, def)
	machines, others := a.s.partitionMachinesForRetry(r, def.Retry.Lost)
	if reason := a.retryCancelReason(j, def, r, machines); reason != "" {
		a.cancelRetry(r, reason)
		return
	}
	a.s.untrackRetry(r)
	attempt := *r.Attempt
	next := a.newRun(j, def, a.env.Tick())
	next.Machines = machines
	next.Parent = r.ID
	next.Cause = saltpeter.CauseRetry
	next.Actor = a.env.Actor
	next.Origin = a.env.Origin
	next.Parameters = r.Parameters
	a.s.inheritTriggeringRun(next, r)
	next.Attempt = &saltpeter.Attempt{
		Number: attempt.Number + 1, First: attempt.First, Whole: attempt.Whole, Before: others,
	}
	if a.retryPicksNewMachines(def, r) {
		next.Machines = nil
		next.Attempt.Instead = machines
	}
	next.Key = fmt.Sprintf("retry %d of %s", next.Attempt.Number, attempt.First)
	attempt.RetryMillis = 0
	attempt.Next = next.ID
	r.Attempt = &attempt
	a.s.namedMachines += len(machines)
	a.markRunChanged(r.Num)
	a.s.reassignFailuresToRetry(r, next)
	a.registerNewRun(j, next)
}

// retryCancelReason returns why r can't be retried on the given machines now, or "" if it can.
func (a *applier) retryCancelReason(j *job, def *saltpeter.Job, r *run, machines []string) string {
	if a.s.rulesActive(CodeRules3) && r.State == saltpeter.RunFailed && len(machines) == 0 &&
		!a.s.hasConfirmedFailure(j.Name, r.Num) {
		return nothingToRetryText
	}
	if r.State == saltpeter.RunLaunchFailed && len(machines) == 0 && len(r.Machines) > 0 {
		return nothingToRetryText
	}
	anyRetryable, anyOpen := a.s.hasRetryableTargets(r, def.Retry.Lost)
	if anyRetryable && !anyOpen && a.s.rulesActive(CodeRules5) {
		return "a newer run is in progress on its machines"
	}
	if reason := a.s.describeParameterMismatch(j, r); reason != "" {
		return reason
	}
	skip := a.checkJobCanStart(j, def, machines, r)
	switch {
	case r.retryNumber() >= def.Retry.Times:
		return a.s.wordingForClusterVersion(noRetriesLeftText)
	case skip.Reason != 0:
		return skip.Detail
	case len(machines) == 0 && r.State == saltpeter.RunFailed:
		return a.s.wordingForClusterVersion(noMachineToRetryText)
	case a.s.namedMachines+len(machines) > a.s.maxInMemoryTargets():
		return a.s.wordingForClusterVersion(tooManyUnresolvedText)
	default:
		return ""
	}
}

// cancelRetry cancels the scheduled retry of r and records the reason. r's outcome is now final, so it also updates the
// job's health and alert.
func (a *applier) cancelRetry(r *run, reason string) {
	a.s.untrackRetry(r)
	attempt := *r.Attempt
	attempt.RetryMillis = 0
	attempt.Dropped = reason
	r.Attempt = &attempt
	a.markRunChanged(r.Num)
	a.emitRunEvent(r, saltpeter.Event{Type: saltpeter.EventRetryDropped, State: r.State.String(), Text: reason})
	if j := a.s.mutableJob(r.Job); j != nil && a.s.rulesActive(CodeRules3) {
		a.updateJobHealth(j, r, outcomeChange{})
		return
	}
	a.updateJobAlertLegacy(r, false)
}

// nothingToRetryText explains a canceled retry: other runs have already handled all the failed machines.
const nothingToRetryText = "each of its machines has succeeded or failed in another run since"

// cancelJobRetries cancels all scheduled retries of a job.
func (a *applier) cancelJobRetries(job, reason string) {
	for _, num := range a.s.runsAwaitingRetry(job) {
		a.cancelRetry(a.s.mutableRun(num), reason)
	}
}

// cancelAllRetries cancels the scheduled retries of all jobs.
func (a *applier) cancelAllRetries(reason string) {
	var nums []uint64
	a.s.retriesByTime.Scan(func(key timeKey[uint64]) bool {
		nums = append(nums, key.id)
		return true
	})
	for _, num := range nums {
		a.cancelRetry(a.s.mutableRun(num), reason)
	}
}

// cancelSupersededRetries cancels j's scheduled retries if the newer run makes them unnecessary.
//
// Since the Rules3 upgrade, only the first attempt of a full run has this effect. Before the upgrade, every new run
// does, so a job has at most one scheduled retry.
func (a *applier) cancelSupersededRetries(j *job, newer *run) {
	if a.s.rulesActive(CodeRules3) {
		if a.s.isFullRunOfJob(newer) && newer.retryNumber() == 0 {
			for _, num := range a.s.runsAwaitingRetry(j.Name) {
				if num < newer.Num {
					a.cancelRetry(a.s.mutableRun(num), supersededRetryMessage(newer))
				}
			}
		}
		return
	}
	if len(j.Runs) == 0 {
		return
	}
	last := j.Runs[len(j.Runs)-1]
	if r, ok := a.s.runs.Get(last); ok && r.awaitsRetry() {
		a.cancelRetry(a.s.mutableRun(last), supersededRetryMessage(newer))
	}
}

// endSupersededRetries makes older retries give way to a newer full run on the given machines. It cancels only targets
// that have yet to start. A retry may have outdated parameters, so the newer run takes priority.
//
// It does nothing before the Rules5 upgrade.
func (a *applier) endSupersededRetries(newer *run, machines []string) {
	if !a.s.rulesActive(CodeRules5) || len(newer.Machines) > 0 || newer.retryNumber() > 0 {
		return
	}
	var retries []uint64
	a.s.eachActiveRun(newer.Job, func(r *run) bool {
		if r.Num < newer.Num && r.retryNumber() > 0 && r.State == saltpeter.RunRunning {
			retries = append(retries, r.Num)
		}
		return r.Num < newer.Num
	})
	for _, num := range retries {
		r := a.s.mutableRun(num)
		for _, machine := range machines {
			if r.isRetryWaitingToStartOn(machine) {
				i, _ := r.findMachine(machine)
				a.endTarget(r, i, notStartedResult(saltpeter.ReasonCanceled, supersededRetryMessage(newer)))
			}
		}
		a.finishRunIfDone(r)
	}
}

// isRetryWaitingToStartOn reports whether r is a retry that has yet to get permission to start on the given machine.
func (r *run) isRetryWaitingToStartOn(machine string) bool {
	i, ok := r.findMachine(machine)
	if !ok || r.retryNumber() <= 0 {
		return false
	}
	state := r.targetAt(i).State
	return state == saltpeter.Waiting || state == saltpeter.Launched
}

// isRetryOfEditedJob reports whether r is a retry, and the job's definition has changed since the previous attempt. It
// always returns false until the cluster has upgraded to Rules5.
func (s *state) isRetryOfEditedJob(r *run) bool {
	repeated := s.runs.findByID(r.Parent)
	return s.rulesActive(CodeRules5) && r.retryNumber() > 0 && repeated != nil && repeated.Digest != r.Digest
}

func supersededRetryMessage(r *run) string {
	if r.Tick != 0 {
		return "the next start came first: " + r.ID
	}
	return "another start came first: " + r.ID
}

// propagateLateResultToRetries passes a late result for target i on to r's retries. A retry's counts and outcome
// include the results of earlier attempts, so they must be corrected. oldState is the target's state before the late
// result.
//
// A retry that ran on the target's machine has its own result, and is left unchanged.
func (a *applier) propagateLateResultToRetries(r *run, i uint32, oldState saltpeter.TargetState) {
	machine := r.targetAt(i).machine.Value()
	newState := r.targetAt(i).State
	for r.Attempt != nil && r.Attempt.Next != "" {
		r = a.s.mutableRun(a.s.runs.runNumByID(r.Attempt.Next))
		if r == nil || r.Attempt == nil {
			return
		}
		if r.Attempt.Before[oldState] == 0 || slices.Contains(r.requestedMachines(), machine) {
			return
		}
		failure, isOpen := a.s.openFailures.Get(openFailure{Job: r.Job, Machine: machine})
		if a.s.rulesActive(CodeRules3) && !isOpen && r.State != saltpeter.RunOK {
			return // another run succeeded on the machine earlier, and that is already counted
		}
		if isOpen && failure.LastRun == r.Num && newState == saltpeter.OK {
			a.s.openFailures.Delete(failure)
		}
		attempt := *r.Attempt
		attempt.Before[oldState]--
		attempt.Before[newState]++
		r.Attempt = &attempt
		a.markRunChanged(r.Num)
		if r.State.Final() && r.State != saltpeter.RunLaunchFailed {
			a.recomputeOutcome(r)
		}
	}
}

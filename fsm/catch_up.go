package fsm

import (
	"slices"
	"unique"

	"github.com/syscollective/saltpeter/internal/model"
)

// A machine that is unreachable at the scheduled time misses the job. With the catch_up setting, the job runs there
// late instead. When a scheduled run finishes, its unreachable machines go on the job's waiting list (state.awaited).
// The leader pings them, and proposes a CatchUp command for those that answer. Applying it starts a catch-up run.
// The whole process, from the scheduled run until the job stops waiting, is the job's catch-up.
//
// No machine starts twice for one scheduled time. The scheduled run never starts on a machine that it has recorded as
// unreachable. And a machine leaves the list as soon as any run of the job gets permission to start there.
//
// Two fields are named CatchUp. In a job's definition, it is the catch_up setting: how long to wait, or 0 not to wait.
// In a job's state, it is the catchUpState of the latest catch-up, or nil.

// maxCatchUpTries limits how many times a job is started late on a machine that missed a run. Without the limit, a
// broken machine that answers pings but never starts the job would cause a new run every minute.
const maxCatchUpTries = 10

// catchUpState describes a scheduled run that some machines missed and have to make up for. A catchUpState is never
// modified in place.
type catchUpState struct {
	// Run, RunID and Tick are the number, ID and scheduled time (in Unix seconds) of the run that the machines missed.
	// If that run was retried, they refer to its first attempt.
	Run   uint64 `cbor:"1,keyasint"`
	RunID string `cbor:"2,keyasint"`
	Tick  int64  `cbor:"3,keyasint"`
	// Failed and Total are the machine counts that the stop_after_failures setting is checked against. Failed includes
	// the failures in catch-up runs.
	Failed int `cbor:"4,keyasint,omitempty"`
	Total  int `cbor:"5,keyasint,omitempty"`
	// EndText tells users why the job stopped waiting early. It is empty if the job didn't.
	EndText string `cbor:"6,keyasint,omitempty"`
}

// machineAwaitingCatchUp is a machine that missed a scheduled run, and may still run the job late. Snapshots encode
// this struct as an array.
type machineAwaitingCatchUp struct {
	_       struct{} `cbor:",toarray"`
	Job     string   `cbor:"-"`
	Machine string
	// Tries counts the catch-up runs that have included the machine.
	Tries int
}

// newCatchUpMachineIndex returns an empty index of the machines that are waiting to make up a missed run. The index is
// sorted by job and then by machine.
func newCatchUpMachineIndex() orderedSet[machineAwaitingCatchUp] {
	less := func(a, b machineAwaitingCatchUp) bool {
		if a.Job != b.Job {
			return a.Job < b.Job
		}
		return a.Machine < b.Machine
	}
	return newOrderedSet(less)
}

// CatchUp is the command that runs a job on machines that were unreachable at the scheduled time. The leader proposes
// it when the machines answer a ping again. The run leaves out any machine that no longer needs to catch up, or that
// can't start the job now.
type CatchUp struct {
	Job      string   `cbor:"1,keyasint"`
	Machines []string `cbor:"2,keyasint"`
}

// Code implements [Command].
func (*CatchUp) Code() Code { return CodeCatchUp }

// apply starts a late run of the job on machines that missed its scheduled run. It uses only the machines in c.Machines
// that may start the job now.
func (c *CatchUp) apply(a *applier) any {
	s := a.s
	j := s.mutableJob(c.Job)
	if j == nil {
		return Done{}
	}

	// Keep the machines that may catch up now and have answered the ping.
	answered := slices.Sorted(slices.Values(c.Machines))
	ready := slices.DeleteFunc(s.machinesReadyToCatchUp(j, a.env.Millis), func(m machineAwaitingCatchUp) bool {
		_, found := slices.BinarySearch(answered, m.Machine)
		return !found
	})
	// s.namedMachines counts the machines that runs have requested but have no targets for yet.
	exceedsMemoryLimit := s.namedMachines+len(ready) > s.maxInMemoryTargets()
	if len(ready) == 0 || exceedsMemoryLimit {
		return Done{}
	}

	r := a.newRun(j, s.definitionByDigest(j.Digest).job, a.env.Tick())
	for _, m := range ready {
		m.Tries++
		s.awaited.Set(m)
		r.Machines = append(r.Machines, m.Machine)
	}
	r.Cause = model.CauseCatchUp
	r.Parent = j.CatchUp.RunID
	r.Actor = a.env.Actor
	r.Origin = a.env.Origin
	s.namedMachines += len(r.Machines)
	a.registerNewRun(j, r)
	return Done{}
}

// machinesReadyToCatchUp returns the machines that missed the job's scheduled run and may start the job now. They are
// sorted by name.
func (s *state) machinesReadyToCatchUp(j *job, nowMillis int64) (ready []machineAwaitingCatchUp) {
	if nowMillis > s.catchUpDeadline(j) {
		return nil
	}
	def := s.definitionByDigest(j.Digest).job
	isPostponed := s.findObstacles(j, model.CauseCatchUp, activeAt(nowMillis)) != obstacles{}
	if isPostponed || s.isCatchUpBlockedByActiveRun(j, def) {
		return nil
	}

	runIDByBusyMachine := s.busyMachines(j.Name)
	return slices.DeleteFunc(s.machinesAwaitingCatchUp(j.Name), func(m machineAwaitingCatchUp) bool {
		isBusy := len(runIDByBusyMachine) > 0 && runIDByBusyMachine[unique.Make(m.Machine)] != ""
		isAway := s.windows.activeForMachine(m.Machine, nowMillis) != nil || s.describeDowntime(m.Machine) != ""
		return m.Tries >= maxCatchUpTries || isBusy || isAway
	})
}

// isCatchUpBlockedByActiveRun reports whether the job must wait for an active run before it starts a catch-up run. A
// catch-up run is a late run on machines that were unreachable at the scheduled time.
func (s *state) isCatchUpBlockedByActiveRun(j *job, def *model.Job) bool {
	// With batch_size, a second run would put too many machines to work at once. With a queue, a second run would wait
	// for the active run or kill it.
	if def.Batch.Size > 0 || def.OverlapAction != "" {
		return j.ActiveRuns > 0
	}

	// Otherwise, wait only for another catch-up run or for a run on all machines, or if j has too many active runs.
	hasBlockingRun := false
	s.eachActiveRun(j.Name, func(r *run) bool {
		isForAllMachines := len(r.Machines) == 0
		hasBlockingRun = !r.State.Final() && (r.Cause == model.CauseCatchUp || isForAllMachines)
		return !hasBlockingRun // stop at the first one
	})
	return hasBlockingRun || j.ActiveRuns >= s.activeRunLimit(j)
}

// updateCatchUpMachines updates the list of machines that missed a scheduled run of the job and still have to make up
// for it. It is called after one of the job's runs has finished.
func (a *applier) updateCatchUpMachines(j *job, r *run) {
	s := a.s
	// Ignore the runs of a removed job, and runs that are ended by a restore or recovery.
	if !j.Active || a.changingEpoch {
		return
	}
	if s.definitionByDigest(j.Digest).job.CatchUp == 0 {
		// The job doesn't catch up. After a new scheduled run, forget why an earlier wait ended.
		if isScheduled := r.Tick != 0; isScheduled {
			j.CatchUp = nil
		}
		return
	}

	// A newer scheduled run replaces the waiting list. A run that got no machines, for example because Salt was down,
	// leaves that to its retry.
	firstAttempt := s.firstAttemptOf(r)
	isScheduled := firstAttempt.Tick != 0
	isNewer := j.CatchUp == nil || firstAttempt.Num > j.CatchUp.Run
	coversAllMachines := len(r.requestedMachines()) == 0 && (r.numTargets() > 0 || r.KilledBy != "")
	if isScheduled && isNewer && coversAllMachines {
		s.planCatchUpForUnreachable(j, firstAttempt, r)
		return
	}

	if !s.isPartOfCatchUp(j, r) {
		return
	}
	switch {
	case r.KilledBy != "":
		s.endCatchUp(j, r.describeKill())
	case r.Cause == model.CauseCatchUp:
		s.recordCatchUpResults(j, r)
	case s.reachedFailureLimit(r):
		s.endCatchUp(j, failureLimitText)
	}
}

// planCatchUpForUnreachable records which machines were unreachable in the run r, so that the job can run on them
// later. They replace any machines that the job was already waiting for.
//
// If r is a retry, firstAttempt is the original run. Otherwise the two are the same.
func (s *state) planCatchUpForUnreachable(j *job, firstAttempt, r *run) {
	s.clearCatchUpMachines(j.Name)
	def := s.definitionOfRun(r)
	failed, total := r.failedAndTotalMachines(def)
	j.CatchUp = &catchUpState{
		Run:     firstAttempt.Num,
		RunID:   firstAttempt.ID,
		Tick:    firstAttempt.Tick,
		Failed:  failed,
		Total:   total,
		EndText: s.reasonNotToCatchUp(r),
	}
	if r.Counts[model.Unreachable] == 0 || j.CatchUp.EndText != "" {
		return
	}

	for i := range r.numTargets() {
		if t := r.targetAt(i); t.State == model.Unreachable {
			s.awaited.Set(machineAwaitingCatchUp{Job: j.Name, Machine: t.machineName()})
		}
	}

	// Other runs may have started on some of these machines while r was unfinished. Those need no catch-up.
	index, _ := slices.BinarySearch(j.Runs, firstAttempt.Num) // j.Runs holds run numbers, oldest first
	for _, num := range j.Runs[index:] {
		later, ok := s.runs.Get(num)
		if !ok || num == r.Num {
			continue
		}
		for i := range later.numTargets() {
			if t := later.targetAt(i); t.GrantedMillis != 0 { // the machine got permission to start
				s.removeCatchUpMachine(j.Name, t.machineName())
			}
		}
	}
}

// reasonNotToCatchUp checks whether the machines that missed a scheduled run may run the job later. It returns "" if
// they may, and otherwise the reason why not. The run must have finished.
func (s *state) reasonNotToCatchUp(r *run) string {
	def := s.definitionOfRun(r)
	switch {
	case r.KilledBy != "":
		return r.describeKill()
	case s.reachedFailureLimit(r):
		return failureLimitText
	case !def.UseWrapper || def.NumberOfTargets > 0:
		// catch_up can't be combined with these settings, so r must have used an older definition of the job.
		return "catch_up was added while the run was in progress"
	}
	return ""
}

// recordCatchUpResults updates the job's list of machines that missed a scheduled run. The argument r is a finished run
// that tried those machines again. If too many machines have failed, the job stops waiting for the rest.
func (s *state) recordCatchUpResults(j *job, r *run) {
	// Stop waiting for machines that the job no longer matches.
	noneMatched := r.numTargets() == 0 && r.State == model.RunNoTargets && r.EndReason != model.ReasonCanceled
	if noneMatched {
		for _, machine := range r.Machines {
			s.removeCatchUpMachine(j.Name, machine)
		}
	}

	// A machine stays on the list if it was unreachable again, under maintenance, or busy with another run, or if
	// the run was canceled.
	for i := range r.numTargets() {
		t := r.targetAt(i)
		staysOnList := t.State == model.Unreachable || t.State == model.InMaintenance ||
			t.State == model.Overlapping || (t.State == model.NotStarted && r.wasCanceledWhileWaiting())
		if !staysOnList {
			s.removeCatchUpMachine(j.Name, t.machineName())
		}
	}

	def := s.definitionByDigest(j.Digest).job
	failed, _ := r.failedAndTotalMachines(def)
	updated := *j.CatchUp
	updated.Failed += failed
	j.CatchUp = &updated
	if s.wasStoppedByFailureLimit(r) || def.StopAfterFailures.Reached(updated.Failed, updated.Total) {
		s.endCatchUp(j, failureLimitText)
	}
}

// reachedFailureLimit reports whether the given run has enough failed machines to reach the job's stop_after_failures
// limit. Failures in other runs don't count.
func (s *state) reachedFailureLimit(r *run) bool {
	def := s.definitionOfRun(r)
	return def.StopAfterFailures.Reached(r.failedAndTotalMachines(def))
}

// wasStoppedByFailureLimit reports whether the run left out some machines because it reached the job's
// stop_after_failures limit.
func (s *state) wasStoppedByFailureLimit(r *run) bool {
	return r.Counts[model.NotStarted] > 0 && s.reachedFailureLimit(r)
}

// machinesAwaitingCatchUp returns the machines that missed a run of the job and are waiting to run it late. They are
// sorted by name. The method does not check whether the catch_up deadline has passed.
func (s *state) machinesAwaitingCatchUp(job string) (list []machineAwaitingCatchUp) {
	treeOfSet(s.awaited).Ascend(machineAwaitingCatchUp{Job: job}, func(m machineAwaitingCatchUp) bool {
		if m.Job != job {
			return false
		}
		list = append(list, m)
		return true
	})
	return list
}

func (s *state) removeCatchUpMachine(job, machine string) {
	key := machineAwaitingCatchUp{Job: job, Machine: machine}
	if _, ok := s.awaited.Get(key); ok { // Delete would copy shared nodes even for a missing key
		s.awaited.Delete(key)
	}
}

func (s *state) clearCatchUpMachines(job string) {
	for _, m := range s.machinesAwaitingCatchUp(job) {
		s.awaited.Delete(m)
	}
}

// failureLimitText tells users why a job stopped waiting for unreachable machines: the job reached its
// stop_after_failures limit.
const failureLimitText = "too many machines failed (stop_after_failures)"

// endCatchUp stops waiting for the machines that missed the job's scheduled run, and records the reason. It does
// nothing if all of those machines have already used up their tries.
func (s *state) endCatchUp(j *job, reason string) {
	if s.hasMachinesToCatchUp(j.Name) {
		ended := *j.CatchUp
		ended.EndText = reason
		j.CatchUp = &ended
		s.clearCatchUpMachines(j.Name)
	}
}

// endAllCatchUps makes every job stop waiting for the machines that missed its scheduled run. It records the given
// reason.
func (s *state) endAllCatchUps(reason string) {
	for _, name := range slices.All(s.jobs.Keys()) {
		if s.hasMachinesToCatchUp(name) {
			s.endCatchUp(s.mutableJob(name), reason)
		}
	}
}

// describeKill says who killed the run, as in "alice killed RUN_ID". The text is used for catchUpState.EndText.
func (r *run) describeKill() string { return r.KilledBy + " killed " + r.ID }

// catchUpDeadline returns when the job stops waiting for machines that missed its scheduled run, in Unix milliseconds.
// The deadline is the scheduled time plus the job's current catch_up setting. The result is 0 if j.CatchUp is nil or
// the job was removed.
func (s *state) catchUpDeadline(j *job) int64 {
	if j.CatchUp == nil || !j.Active {
		return 0
	}
	scheduledMillis := j.CatchUp.Tick * 1000
	maxWait := s.definitionByDigest(j.Digest).job.CatchUp
	return scheduledMillis + maxWait.Milliseconds()
}

// endCatchUpIfDisabled stops waiting for the machines that missed a scheduled run, if the job was removed or no longer
// has the catch_up setting.
func (s *state) endCatchUpIfDisabled(j *job) {
	if j.CatchUp == nil {
		return
	}
	isEnabled := j.Active && s.definitionByDigest(j.Digest).job.CatchUp != 0
	if isEnabled {
		return
	}

	if j.Active {
		s.endCatchUp(j, "an edit removed catch_up or the schedule")
	} else {
		s.endCatchUp(j, jobRemovedText.current)
	}

	// endCatchUp does nothing if all machines have used up their tries, so remove those here.
	s.clearCatchUpMachines(j.Name)
	// Keep the record only if it has a reason to show to users.
	if j.CatchUp.EndText == "" {
		j.CatchUp = nil
	}
}

// firstAttemptOf returns the original run in r's chain of retries. It returns r itself if r is not a retry, or if the
// original run was deleted.
func (s *state) firstAttemptOf(r *run) *run {
	if r.retryNumber() > 0 {
		if first := s.runs.findByID(r.Attempt.First); first != nil {
			return first
		}
	}
	return r
}

// isPartOfCatchUp reports whether r belongs to the job's current catch-up. A catch-up reruns a job on machines that
// were unreachable. It includes the original scheduled run, the reruns, and any retries of those runs.
//
// j may be nil.
func (s *state) isPartOfCatchUp(j *job, r *run) bool {
	if j == nil || j.CatchUp == nil {
		return false
	}
	first := s.firstAttemptOf(r)
	isScheduledRun := first.Num == j.CatchUp.Run
	isCatchUpRun := first.Cause == model.CauseCatchUp && first.Parent == j.CatchUp.RunID
	return isScheduledRun || isCatchUpRun
}

// hasPendingCatchUp reports whether a machine missed the scheduled run r and may still run the job late. Such a run
// must stay in the history. It shows users which machines were missed, and users can kill it to cancel the late start.
func (s *state) hasPendingCatchUp(r *run, nowMillis int64) bool {
	j, ok := s.jobs.Get(r.Job)
	return ok && j.CatchUp != nil && j.CatchUp.Run == r.Num && s.killWouldEndCatchUp(r, nowMillis)
}

// killWouldEndCatchUp reports whether killing the whole run would also end the job's catch-up. During a catch-up, the
// job waits for machines that missed a scheduled run, and runs on them when they come back.
func (s *state) killWouldEndCatchUp(r *run, nowMillis int64) bool {
	j, _ := s.jobs.Get(r.Job)
	return s.isPartOfCatchUp(j, r) && nowMillis <= s.catchUpDeadline(j) && s.hasMachinesToCatchUp(r.Job)
}

// hasMachinesToCatchUp reports whether the job is still waiting for a machine that missed a scheduled run. A machine
// that has used up its tries does not count. It does not check whether the deadline for catching up has passed.
func (s *state) hasMachinesToCatchUp(job string) (found bool) {
	treeOfSet(s.awaited).Ascend(machineAwaitingCatchUp{Job: job}, func(m machineAwaitingCatchUp) bool {
		if m.Job != job {
			return false
		}
		found = m.Tries < maxCatchUpTries
		return !found
	})
	return found
}

// isCatchUpRunStillNeeded reports whether any of the given run's machines is still waiting to make up a missed run of
// the job.
func (s *state) isCatchUpRunStillNeeded(r *run) bool {
	return slices.ContainsFunc(r.Machines, func(machine string) bool {
		_, isAwaited := s.awaited.Get(machineAwaitingCatchUp{Job: r.Job, Machine: machine})
		return isAwaited
	})
}

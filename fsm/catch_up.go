package fsm

import (
	"fmt"
	"slices"
	"unique"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/units"
	"github.com/tidwall/btree"
)

// If a job sets catch_up, the machines that were unreachable in its newest scheduled run are awaited. The leader pings
// them, and proposes CatchUp with those that answer. Only applying that command decides where the job runs.
//
// Unreachable is a confirmed result, so the scheduled run never starts on an awaited machine. A machine is no longer
// awaited once any run of the job gets a grant there. Together, these give at most one start per machine and tick.

// maxCatchUpTries is the maximum number of catch-up runs for one unreachable machine. A broken machine may answer pings
// but never start the job. Without the limit, it would cause a new run every minute.
const maxCatchUpTries = 10

// catchUpState records which scheduled run a job is catching up on. Catching up means running the job later on the
// machines that were unreachable in that run. A catchUpState is never modified in place.
type catchUpState struct {
	Run   uint64 `cbor:"1,keyasint"` // the first attempt of the scheduled run
	RunID string `cbor:"2,keyasint"`
	Tick  int64  `cbor:"3,keyasint"`
	// Failed and Total are the figures for stop_after_failures. Failed includes the catch-up runs.
	Failed int `cbor:"4,keyasint,omitempty"`
	Total  int `cbor:"5,keyasint,omitempty"`
	// EndText says why the wait was ended early, if it was.
	EndText string `cbor:"6,keyasint,omitempty"`
}

// machineAwaitingCatchUp is a machine that was unreachable in a job's scheduled run. The job waits for it to come back,
// and then runs there to catch up. Snapshots store the struct as an array.
type machineAwaitingCatchUp struct {
	_       struct{} `cbor:",toarray"`
	Job     string   `cbor:"-"`
	Machine string
	Tries   int // number of catch-up runs that included the machine
}

func newCatchUpMachineIndex() *btree.BTreeG[machineAwaitingCatchUp] {
	less := func(a, b machineAwaitingCatchUp) bool {
		return a.Job < b.Job || (a.Job == b.Job && a.Machine < b.Machine)
	}
	return btree.NewBTreeGOptions(less, btree.Options{NoLocks: true})
}

// machinesAwaitingCatchUp returns the unreachable machines that the job is waiting for in order to catch up, sorted by
// name. It returns them even after the catch_up deadline.
func (s *state) machinesAwaitingCatchUp(job string) (list []machineAwaitingCatchUp) {
	s.awaited.Ascend(machineAwaitingCatchUp{Job: job}, func(m machineAwaitingCatchUp) bool {
		if m.Job == job {
			list = append(list, m)
		}
		return m.Job == job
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

// failureLimitText is the catchUpState.EndText for a job that has reached stop_after_failures.
const failureLimitText = "too many machines failed (stop_after_failures)"

// endCatchUp makes j stop waiting for unreachable machines to come back, and records the reason. It only affects a job
// that is waiting.
func (s *state) endCatchUp(j *job, reason string) {
	if s.hasMachinesToCatchUp(j.Name) {
		ended := *j.CatchUp
		ended.EndText = reason
		j.CatchUp = &ended
		s.clearCatchUpMachines(j.Name)
	}
}

// endAllCatchUps makes all jobs stop waiting for unreachable machines to come back, and records the reason.
func (s *state) endAllCatchUps(reason string) {
	for _, name := range slices.All(s.jobs.Keys()) {
		if s.hasMachinesToCatchUp(name) {
			s.endCatchUp(s.mutableJob(name), reason)
		}
	}
}

// describeKill returns a text such as "alice killed RUN_ID" for the killed run r. The text tells users why catching up
// has ended (see catchUpState.EndText).
func (r *run) describeKill() string { return r.KilledBy + " killed " + r.ID }

// catchUpDeadline returns when j stops waiting for unreachable machines to come back, in Unix milliseconds. It uses the
// job's current catch_up setting. It returns 0 if j has no run to catch up on.
func (s *state) catchUpDeadline(j *job) int64 {
	if j.CatchUp == nil || !j.Active {
		return 0
	}
	return j.CatchUp.Tick*1000 + s.definitionByDigest(j.Digest).job.CatchUp.Milliseconds()
}

// endCatchUpIfDisabled makes j stop waiting for unreachable machines if the job was removed, or no longer has the
// catch_up setting.
func (s *state) endCatchUpIfDisabled(j *job) {
	if j.CatchUp == nil || (j.Active && s.definitionByDigest(j.Digest).job.CatchUp != 0) {
		return
	}
	if j.Active {
		s.endCatchUp(j, "an edit removed catch_up or the schedule")
	} else {
		s.endCatchUp(j, jobRemovedText.current)
	}
	s.clearCatchUpMachines(j.Name) // also those without tries left
	if j.CatchUp.EndText == "" {
		j.CatchUp = nil
	}
}

// firstAttemptOf returns the original run of which r is a retry, however many retries lie in between. It returns r
// itself if r is not a retry, or if the original run was deleted.
func (s *state) firstAttemptOf(r *run) *run {
	if r.retryNumber() > 0 {
		if first := s.runs.findByID(r.Attempt.First); first != nil {
			return first
		}
	}
	return r
}

// isPartOfCatchUp reports whether r belongs to j's current catch-up, in which the job runs late on machines that were
// unreachable. These runs belong to it:
//
//   - the scheduled run that found the machines unreachable
//   - the catch-up runs that were started for those machines
//   - the retries of both
func (s *state) isPartOfCatchUp(j *job, r *run) bool {
	if j == nil || j.CatchUp == nil {
		return false
	}
	first := s.firstAttemptOf(r)
	return first.Num == j.CatchUp.Run || (first.Cause == saltpeter.CauseCatchUp && first.Parent == j.CatchUp.RunID)
}

// hasPendingCatchUp reports whether any machine that missed the scheduled run r may still catch up.
//
// If so, r must stay in the history: it shows the missing machines, and killing it cancels their catch-up.
func (s *state) hasPendingCatchUp(r *run, nowMillis int64) bool {
	j, ok := s.jobs.Get(r.Job)
	return ok && j.CatchUp != nil && j.CatchUp.Run == r.Num && s.killWouldEndCatchUp(r, nowMillis)
}

// killWouldEndCatchUp reports whether killing the whole run r would also end a catch-up, the job's wait for unreachable
// machines. Both of these must hold:
//
//   - r belongs to the job's current catch-up.
//   - The job is still waiting for machines at nowMillis.
func (s *state) killWouldEndCatchUp(r *run, nowMillis int64) bool {
	j, _ := s.jobs.Get(r.Job)
	return s.isPartOfCatchUp(j, r) && nowMillis <= s.catchUpDeadline(j) && s.hasMachinesToCatchUp(r.Job)
}

// hasMachinesToCatchUp reports whether the job is waiting for an unreachable machine to come back. The job gives up on
// a machine after maxCatchUpTries catch-up runs. This function does not check the catch_up deadline.
func (s *state) hasMachinesToCatchUp(job string) (found bool) {
	s.awaited.Ascend(machineAwaitingCatchUp{Job: job}, func(m machineAwaitingCatchUp) bool {
		found = m.Job == job && m.Tries < maxCatchUpTries
		return m.Job == job && !found
	})
	return found
}

// isCatchUpRunStillNeeded reports whether at least one machine of the catch-up run r still needs to catch up.
func (s *state) isCatchUpRunStillNeeded(r *run) bool {
	return slices.ContainsFunc(r.Machines, func(machine string) bool {
		_, isAwaited := s.awaited.Get(machineAwaitingCatchUp{Job: r.Job, Machine: machine})
		return isAwaited
	})
}

// updateCatchUpMachines updates j's list of unreachable machines that still need to catch up. It is called when j's run
// r has finished.
func (a *applier) updateCatchUpMachines(j *job, r *run) {
	s := a.s
	if !j.Active || a.changingEpoch {
		return
	}
	if s.definitionByDigest(j.Digest).job.CatchUp == 0 {
		if r.Tick != 0 { // why an earlier wait ended no longer matters
			j.CatchUp = nil
		}
		return
	}
	first := s.firstAttemptOf(r)
	// A run that got no machines, for example because Salt was down, replaces nothing. Its retry may.
	coversAllMachines := len(r.requestedMachines()) == 0 && (r.numTargets() > 0 || r.KilledBy != "")
	switch {
	case first.Tick != 0 && coversAllMachines && (j.CatchUp == nil || first.Num > j.CatchUp.Run):
		s.planCatchUpForUnreachable(j, first, r)
	case !s.isPartOfCatchUp(j, r):
	case r.KilledBy != "":
		s.endCatchUp(j, r.describeKill())
	case r.Cause == saltpeter.CauseCatchUp:
		s.recordCatchUpResults(j, r)
	case s.reachedFailureLimit(r):
		s.endCatchUp(j, failureLimitText)
	}
}

// reachedFailureLimit reports whether r's own failures have reached stop_after_failures.
func (s *state) reachedFailureLimit(r *run) bool {
	def := s.definitionByDigest(r.Digest).job
	return def.StopAfter.Reached(r.countsForFailureLimit(def))
}

// wasStoppedEarly reports whether stop_after_failures has kept r from starting on some machines.
func (s *state) wasStoppedEarly(r *run) bool {
	return r.Counts[saltpeter.NotStarted] > 0 && s.reachedFailureLimit(r)
}

// reasonNotToCatchUp checks whether unreachable machines may later make up for missing the finished scheduled run r. It
// returns "" if they may, and otherwise the reason.
func (s *state) reasonNotToCatchUp(r *run) string {
	def := s.definitionByDigest(r.Digest).job
	switch {
	case r.KilledBy != "":
		return r.describeKill()
	case s.reachedFailureLimit(r):
		return failureLimitText
	case !def.UseWrapper || def.NumberOfTargets > 0:
		return "catch_up was added while the run was in progress"
	}
	return ""
}

// planCatchUpForUnreachable records the machines that were unreachable in r, so that j can run on them when they come
// back. The new list replaces any earlier list.
//
// The scheduled argument is the first attempt of r. Normally that is r itself. r is a retry only if the first attempt
// got no machines at all.
func (s *state) planCatchUpForUnreachable(j *job, scheduled, r *run) {
	s.clearCatchUpMachines(j.Name)
	def := s.definitionByDigest(r.Digest).job
	failed, total := r.countsForFailureLimit(def)
	j.CatchUp = &catchUpState{
		Run: scheduled.Num, RunID: scheduled.ID, Tick: scheduled.Tick, Failed: failed, Total: total,
		EndText: s.reasonNotToCatchUp(r),
	}
	if r.Counts[saltpeter.Unreachable] == 0 || j.CatchUp.EndText != "" {
		return
	}
	for i := range r.numTargets() {
		if t := r.targetAt(i); t.State == saltpeter.Unreachable {
			s.awaited.Set(machineAwaitingCatchUp{Job: j.Name, Machine: t.machine.Value()})
		}
	}
	// Later runs may have reached some of the machines while r was unfinished.
	index, _ := slices.BinarySearch(j.Runs, scheduled.Num)
	for _, num := range j.Runs[index:] {
		later, ok := s.runs.Get(num)
		for i := uint32(0); ok && num != r.Num && i < later.numTargets(); i++ {
			if t := later.targetAt(i); t.GrantedMillis != 0 {
				s.removeCatchUpMachine(j.Name, t.machine.Value())
			}
		}
	}
}

// recordCatchUpResults removes the machines of the finished catch-up run r from j's waiting list. A machine stays on
// the list if it was unreachable again, under maintenance, or busy with another run.
func (s *state) recordCatchUpResults(j *job, r *run) {
	if r.numTargets() == 0 && r.State == saltpeter.RunNoTargets && r.EndReason != saltpeter.ReasonCanceled {
		for _, machine := range r.Machines { // the job's targets no longer match them
			s.removeCatchUpMachine(j.Name, machine)
		}
	}
	for i := range r.numTargets() {
		switch t := r.targetAt(i); t.State {
		case saltpeter.Unreachable, saltpeter.InMaintenance, saltpeter.Overlapping:
		default:
			s.removeCatchUpMachine(j.Name, t.machine.Value())
		}
	}
	def := s.definitionByDigest(j.Digest).job
	failed, _ := r.countsForFailureLimit(def)
	updated := *j.CatchUp
	updated.Failed += failed
	j.CatchUp = &updated
	if s.wasStoppedEarly(r) || def.StopAfter.Reached(updated.Failed, updated.Total) {
		s.endCatchUp(j, failureLimitText)
	}
}

// machinesReadyToCatchUp returns the machines that missed j's scheduled run and are allowed to catch up at nowMillis.
// They are sorted by name.
func (s *state) machinesReadyToCatchUp(j *job, nowMillis int64) (ready []machineAwaitingCatchUp) {
	if nowMillis > s.catchUpDeadline(j) {
		return nil
	}
	def := s.definitionByDigest(j.Digest).job
	if (&View{s}).Keeps(def, nowMillis) || s.isInShadowMode(j.Group) || s.isCatchUpBlockedByActiveRun(j, def) {
		return nil
	}
	busy := s.busyMachines(j.Name)
	return slices.DeleteFunc(s.machinesAwaitingCatchUp(j.Name), func(m machineAwaitingCatchUp) bool {
		isBusy := len(busy) > 0 && busy[unique.Make(m.Machine)] != ""
		return m.Tries >= maxCatchUpTries || isBusy || s.windows.activeForMachine(m.Machine, nowMillis) != nil
	})
}

// isCatchUpBlockedByActiveRun reports whether j must wait for one of its active runs before it may start a catch-up
// run.
func (s *state) isCatchUpBlockedByActiveRun(j *job, def *saltpeter.Job) (wait bool) {
	// A second run would exceed batch_size. With a queue, it would wait for the active run or kill it.
	if def.Batch.Size > 0 || def.Queue != "" {
		return j.ActiveRuns > 0
	}
	s.eachActiveRun(j.Name, func(r *run) bool {
		wait = !r.State.Final() && (r.Cause == saltpeter.CauseCatchUp || len(r.Machines) == 0)
		return !wait
	})
	return wait || j.ActiveRuns >= s.activeRunLimit(j)
}

// catchUpBlocksRetry reports whether a retry of r would collide with an unfinished catch-up run. They collide if
// the catch-up run includes one of r's failed machines.
func (s *state) catchUpBlocksRetry(r *run) (found bool) {
	if !s.rulesActive(CodeRules5) {
		return false
	}
	belongsToRun := func(machine string) bool {
		failure, _ := s.openFailures.Get(openFailure{Job: r.Job, Machine: machine})
		return failure.LastRun == r.Num
	}
	s.eachActiveRun(r.Job, func(other *run) bool {
		found = other.Cause == saltpeter.CauseCatchUp && !other.State.Final() &&
			slices.ContainsFunc(other.Machines, belongsToRun)
		return !found
	})
	return found
}

// failedInSiblingCatchUp reports whether the failure belongs to a catch-up run rather than to the retry r. Both
// runs must stem from the same scheduled run.
//
// For example, web-1 is unreachable in the scheduled run, and later fails in a catch-up run. The retry r then leaves
// web-1 out. Even if r succeeds, web-1 is still failing.
func (s *state) failedInSiblingCatchUp(failure openFailure, r *run) bool {
	last, ok := s.runs.Get(failure.LastRun)
	if !ok || r.retryNumber() == 0 {
		return false
	}
	if first := s.firstAttemptOf(last); first.Cause != saltpeter.CauseCatchUp || first.Parent != r.Attempt.First {
		return false
	}
	i, isTarget := last.findMachine(failure.Machine)
	return last.retryNumber() > 0 || (isTarget && last.targetAt(i).State != saltpeter.Unreachable)
}

// hasFailedSiblingCatchUp reports whether a failed catch-up run keeps the job from succeeding, even if the retry r
// succeeds.
//
// A scheduled run can be followed by both a retry and a catch-up run. The retry leaves out the catch-up run's machines,
// so their failures stay unresolved. The result is false unless both runs stem from the same scheduled run.
func (s *state) hasFailedSiblingCatchUp(r *run) (found bool) {
	if r.retryNumber() == 0 {
		return false
	}
	s.eachOpenFailure(r.Job, func(failure openFailure) bool {
		found = failure.ConfirmedRun != 0 && s.failedInSiblingCatchUp(failure, r)
		return !found
	})
	return found
}

// CatchUp is the command that runs a job on machines that were unreachable at the scheduled time. It is proposed when
// the machines answer a ping again. A machine is left out if it no longer needs to catch up, or can't start the job
// now.
type CatchUp struct {
	Job      string   `cbor:"1,keyasint" since:"42,catch_up"`
	Machines []string `cbor:"2,keyasint" since:"42,catch_up"`
}

// Code implements [Command].
func (*CatchUp) Code() Code { return CodeCatchUp }

func (c *CatchUp) apply(a *applier) any {
	if refusal := a.checkLeaderTerm(); refusal != nil {
		return refusal
	}
	s := a.s
	j := s.mutableJob(c.Job)
	if j == nil {
		return Done{}
	}
	answered := slices.Sorted(slices.Values(c.Machines))
	ready := slices.DeleteFunc(s.machinesReadyToCatchUp(j, a.env.Millis), func(m machineAwaitingCatchUp) bool {
		_, found := slices.BinarySearch(answered, m.Machine)
		return !found
	})
	if len(ready) == 0 || s.namedMachines+len(ready) > s.maxInMemoryTargets() {
		return Done{}
	}
	r := a.newRun(j, s.definitionByDigest(j.Digest).job, a.env.Tick())
	for _, m := range ready {
		m.Tries++
		s.awaited.Set(m)
		r.Machines = append(r.Machines, m.Machine)
	}
	r.Cause = saltpeter.CauseCatchUp
	r.Parent = j.CatchUp.RunID
	r.Actor = a.env.Actor
	r.Origin = a.env.Origin
	s.namedMachines += len(r.Machines)
	a.registerNewRun(j, r)
	return Done{}
}

// CatchUpCandidates calls yield for each job that could start a catch-up run at nowMillis. yield also receives the
// machines that missed the scheduled run and are allowed to catch up. They may still be unreachable.
//
// The call is cheap: it reads no finished runs, and visits only jobs that are waiting for machines.
func (v *View) CatchUpCandidates(nowMillis int64, yield func(job string, machines []string)) {
	next, ok := v.s.awaited.Min()
	for ok {
		j, _ := v.s.jobs.Get(next.Job)
		if ready := v.s.machinesReadyToCatchUp(j, nowMillis); len(ready) > 0 {
			yield(j.Name, catchUpMachineNames(ready))
		}
		ok = false
		v.s.awaited.Ascend(machineAwaitingCatchUp{Job: j.Name + "\x00"}, func(m machineAwaitingCatchUp) bool {
			next, ok = m, true
			return false
		})
	}
}

// AwaitedMachines returns the machines that missed the given scheduled run and may still catch up, sorted by name.
// untilMillis is their deadline, in Unix milliseconds. It returns nil if the job is not catching up on this run.
func (v *View) AwaitedMachines(run *saltpeter.Run, nowMillis int64) (machines []string, untilMillis int64) {
	j, ok := v.s.jobs.Get(run.Job)
	if !ok || nowMillis > v.s.catchUpDeadline(j) || j.CatchUp == nil {
		return nil, 0
	}
	isRetry := run.Attempt != nil && run.Attempt.First == j.CatchUp.RunID
	if run.Num != j.CatchUp.Run && !isRetry {
		return nil, 0
	}
	awaited := slices.DeleteFunc(v.s.machinesAwaitingCatchUp(j.Name), func(m machineAwaitingCatchUp) bool {
		return m.Tries >= maxCatchUpTries
	})
	return catchUpMachineNames(awaited), v.s.catchUpDeadline(j)
}

// CatchUpEndText explains to users why the job has stopped waiting for the run's unreachable machines. The run must be
// a finished scheduled run. The result is "" if the job is still waiting, or never waited.
func (v *View) CatchUpEndText(run *saltpeter.Run, nowMillis int64) string {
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
	case !v.s.hasMachinesToCatchUp(j.Name):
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

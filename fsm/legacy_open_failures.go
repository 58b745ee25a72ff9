package fsm

import (
	"unique"

	"github.com/syscollective/saltpeter/internal/model"
)

// This file decides whether a job is failing, from Rules3 to Rules5. The job's last run is not enough for that, because
// a retry or a manual run may cover only some machines. If a job fails on web-1 and web-2, and a rerun succeeds on
// web-1, the job is still failing on web-2.
//
// So the state keeps one openFailure for each job and machine that has failed. It goes through these steps:
//
//   - It is opened as soon as the target fails (updateFailuresFromTarget). At this point it does not count yet, because
//     the run is unfinished and the job may tolerate the failure.
//   - It is confirmed when the run itself ends as a failure (updateFailuresFromRun). From then on it counts against the
//     job.
//   - It moves to the retry, if there is one (reassignFailuresToRetry), or to a newer run that is in progress on the
//     machine (reassignFailuresToNewerRuns). That run is then responsible for it.
//   - It is cleared when the same run or a newer one succeeds on that machine (clearMachineFailure), or succeeds for
//     the whole job (clearFailuresAfterFullRun). The success of an older run never clears a newer failure.
//   - With number_of_targets, it is also cleared when a retry has used another machine (clearReplacedMachineFailures).
//
// A job is failing while it has a confirmed open failure, and recovers when the last one is cleared. The open failures
// determine when alerts are raised and ended, which machines are retried, whether heartbeat_url is called, and when
// dependent jobs start (see updateJobHealth).
//
// A full run is a run that does all of its job's work, unlike a run on a few named machines.

// openFailure records that a job failed on a machine and has not succeeded there since. An empty Machine field means
// that the job could not be started at all.
//
// Snapshots store the struct as an array, so the order of its fields must not change.
type openFailure struct {
	_       struct{} `cbor:",toarray"`
	Job     string   `cbor:"-"`
	Machine string
	// LastRun is the number of the run that is responsible for the failure. That is the newest run that failed on this
	// machine, until a retry or a newer run takes over. The run may be unfinished, or the job may tolerate the failure.
	LastRun uint64
	// ConfirmedRun is the number of the newest finished run that has confirmed the failure. A retry of that run takes
	// its place. ConfirmedRun is 0 if the failure is not confirmed.
	ConfirmedRun uint64
}

// anyRun is the run number that makes hasConfirmedFailure consider the failures of all runs.
const anyRun = 0

func newOpenFailures() orderedSet[openFailure] {
	less := func(a, b openFailure) bool { return a.Job < b.Job || (a.Job == b.Job && a.Machine < b.Machine) }
	return newOrderedSet(less)
}

// openFailuresOf returns the job's open failures, sorted by machine.
func (s *state) openFailuresOf(job string) (failures []openFailure) {
	s.eachOpenFailure(job, func(failure openFailure) bool {
		failures = append(failures, failure)
		return true
	})
	return failures
}

func (s *state) eachOpenFailure(job string, yield func(openFailure) bool) {
	s.openFailures.Ascend(openFailure{Job: job}, func(failure openFailure) bool {
		return failure.Job == job && yield(failure)
	})
}

// hasConfirmedFailure reports whether the job is still failing on some machine because of the given run. A machine's
// failure is confirmed once the whole run ends as a failure. Pass anyRun as runNum to check all of the job's runs.
func (s *state) hasConfirmedFailure(job string, runNum uint64) (found bool) {
	s.eachOpenFailure(job, func(failure openFailure) bool {
		isConfirmed := failure.ConfirmedRun != 0
		found = isConfirmed && (runNum == anyRun || failure.ConfirmedRun == runNum)
		return !found
	})
	return found
}

// updateFailuresFromTarget updates the job's failure record for the target's machine. It records a failure if the
// target failed, and clears the record if the target succeeded.
//
// It is called as soon as the target has a result, without waiting for the run to finish. That way, a later success on
// the same machine can clear the failure even while this run is in progress.
func (s *state) updateFailuresFromTarget(r *run, t *target) {
	if !s.rulesActive(CodeRules3) || s.usesStarts() {
		return
	}
	switch {
	case t.State == model.OK:
		s.clearMachineFailure(r.Job, t.machineName(), r.Num)
	case t.isFailure():
		failure := openFailure{Job: r.Job, Machine: t.machineName()}
		previous, _ := s.openFailures.Get(failure)
		failure.LastRun = max(previous.LastRun, r.Num)
		failure.ConfirmedRun = previous.ConfirmedRun
		s.openFailures.Set(failure)
	}
}

// clearMachineFailure clears the job's failures on a machine, because run number okRun succeeded there. Failures from
// runs after okRun are kept.
func (s *state) clearMachineFailure(job, machine string, okRun uint64) {
	failure, isOpen := s.openFailures.Get(openFailure{Job: job, Machine: machine})
	if !isOpen {
		return
	}
	switch {
	case failure.LastRun <= okRun:
		s.openFailures.Delete(failure)
	case failure.ConfirmedRun <= okRun:
		// A later run is responsible for the machine, so the failure stays open. But it is no longer confirmed.
		failure.ConfirmedRun = 0
		s.openFailures.Set(failure)
	}
}

// updateFailuresFromRun updates a job's unresolved failures after one of its runs has finished. If the run did all of
// the job's work and succeeded, the failures are cleared. If the run failed, its failures now count against the job.
func (s *state) updateFailuresFromRun(r *run) {
	// Clusters that haven't activated Rules3 don't track failures.
	if !s.rulesActive(CodeRules3) {
		return
	}

	isFullRun := s.isFullRunOfJob(r)
	switch {
	case r.State == model.RunOK && isFullRun:
		s.clearFailuresAfterFullRun(r)
	case r.numTargets() == 0:
		s.recordFailuresOfRunWithoutTargets(r)
	default:
		s.confirmFailuresOfRun(r)
		if r.State == model.RunFailed && isFullRun {
			// The job did start this time, so from now on only the failures of its machines matter.
			s.clearMachineFailure(r.Job, noMachine, r.Num)
			s.clearReplacedMachineFailures(r)
		}
	}
}

// recordFailuresOfRunWithoutTargets records the failures of a run that ended before it got any targets.
func (s *state) recordFailuresOfRunWithoutTargets(r *run) {
	// A retry adds nothing: the failures that it was meant to fix are already open.
	if !countsAsJobFailure(r) || r.retryNumber() > 0 {
		return
	}

	// r.Machines lists the machines that the run was limited to. If it is empty, the run was for the whole job.
	switch {
	case len(r.Machines) == 0:
		s.recordLaunchFailure(r, noMachine)
	case r.State == model.RunLaunchFailed:
		for _, machine := range r.Machines {
			s.recordLaunchFailure(r, machine)
		}
	}
}

// recordLaunchFailure records that the run could not be launched on the given machine. The failure counts against the
// job immediately.
func (s *state) recordLaunchFailure(r *run, machine string) {
	failure := openFailure{Job: r.Job, Machine: machine, LastRun: r.Num, ConfirmedRun: r.Num}

	// Keep the failure of a newer run on the machine. Clusters that haven't activated Rules5 overwrite it.
	existing, isOpen := s.openFailures.Get(failure)
	if isOpen && s.rulesActive(CodeRules5) {
		failure.LastRun = max(failure.LastRun, existing.LastRun)
		failure.ConfirmedRun = max(failure.ConfirmedRun, existing.ConfirmedRun)
	}
	s.openFailures.Set(failure)
}

// clearFailuresAfterFullRun clears a job's recorded failures after a successful run of the whole job. If the run
// skipped a machine because another run was handling it, that machine's failure is kept.
func (s *state) clearFailuresAfterFullRun(r *run) {
	failures := s.openFailuresOf(r.Job)
	if len(failures) == 0 {
		return
	}

	// Find the machines that r skipped because another run was busy there.
	busy := make(map[string]bool)
	busyCount := int(r.Counts[model.Overlapping]) // lets the loop stop once it has found them all
	for i := uint32(0); i < r.numTargets() && len(busy) < busyCount; i++ {
		if t := r.targetAt(i); t.State == model.Overlapping {
			busy[t.machineName()] = true
		}
	}

	for _, failure := range failures {
		// If r is a retry, it also left out any machine that was unreachable at first, and then failed in a catch-up
		// run (a later run for such machines).
		if busy[failure.Machine] || s.failedInSiblingCatchUp(failure, r) {
			continue
		}
		s.clearMachineFailure(failure.Job, failure.Machine, r.Num)
	}
}

// confirmFailuresOfRun marks the unresolved failures of the run's failed machines as confirmed. It does nothing unless
// the run as a whole failed. It skips unreachable machines if the job tolerates them.
func (s *state) confirmFailuresOfRun(r *run) {
	if !countsAsJobFailure(r) {
		return
	}
	for i := range r.numTargets() {
		t := r.targetAt(i)
		// r.Ignored counts the unreachable machines that the job tolerates.
		tolerated := t.State == model.Unreachable && r.IgnoredUnreachable > 0
		if !t.isFailure() || tolerated {
			continue
		}
		// If the failure is no longer open, the machine has succeeded since.
		if failure, isOpen := s.openFailures.Get(openFailure{Job: r.Job, Machine: t.machineName()}); isOpen {
			failure.ConfirmedRun = max(failure.ConfirmedRun, r.Num)
			s.openFailures.Set(failure)
		}
	}
}

// reassignFailuresToRetry moves the open failures of failedRun to the run that retries it.
func (s *state) reassignFailuresToRetry(failedRun, retry *run) {
	for _, failure := range s.openFailuresOf(failedRun.Job) {
		// Clusters that haven't activated Rules5 leave a failure unchanged once a newer run is responsible for it.
		if failure.LastRun != failedRun.Num && !s.rulesActive(CodeRules5) {
			continue
		}
		if failure.LastRun == failedRun.Num {
			failure.LastRun = retry.Num
		}
		if failure.ConfirmedRun == failedRun.Num {
			failure.ConfirmedRun = retry.Num
		}
		s.openFailures.Set(failure)
	}
}

// reassignFailuresToNewerRuns keeps a retry of r off the machines where a newer run of the same job is active. If r
// failed on such a machine, the newer run becomes responsible for that failure. Call it before retrying r.
func (s *state) reassignFailuresToNewerRuns(r *run, def *model.Job) {
	// Clusters that haven't activated Rules5 don't hand failures over.
	if !s.rulesActive(CodeRules5) || def.AllowOverlap || s.usesStarts() {
		return
	}

	// No failure is lost: the newer run either succeeds and clears it, or gets a retry of its own.
	runIDByMachine := s.busyMachines(r.Job)
	for _, failure := range s.openFailuresOf(r.Job) {
		busyRunID := runIDByMachine[unique.Make(failure.Machine)]
		busyRunNum := s.runs.runNumByID(busyRunID) // 0 if the machine is not busy
		if failure.LastRun == r.Num && busyRunNum > r.Num {
			failure.LastRun = busyRunNum
			s.openFailures.Set(failure)
		}
	}
}

// newestFailedRun returns the number of the newest run that left the job with an unresolved failure, or 0 if there is
// none. It ignores deleted runs and unfinished runs. It also ignores a run that has been retried or will be.
func (s *state) newestFailedRun(job string) (newest uint64) {
	var lastChecked uint64 // many failures come from the same run, so avoid reading it again
	s.eachOpenFailure(job, func(failure openFailure) bool {
		num := failure.ConfirmedRun
		if num <= newest || num == lastChecked {
			return true
		}
		lastChecked = num

		r, ok := s.runs.Get(num)
		if ok && r.State.Final() && !r.HasRetry() {
			newest = num
		}
		return true
	})
	return newest
}

// deleteOpenFailures deletes all open failures of a job that is being deleted.
func (s *state) deleteOpenFailures(job string) {
	for _, failure := range s.openFailuresOf(job) {
		s.openFailures.Delete(failure)
	}
}

// recordMissedStart records a failure for a job that was due but could not be started. Only a run created after this
// call can clear the failure.
func (s *state) recordMissedStart(job string) {
	// A run only clears failures up to its own run number. Reserve a new number, which is above that of every existing
	// run. s.LastRun is the cluster's counter of run numbers.
	s.LastRun++
	reserved := s.LastRun
	s.openFailures.Set(openFailure{Job: job, Machine: noMachine, LastRun: reserved, ConfirmedRun: reserved})
}

// failingMachines returns the machines on which the job is failing, up to maxFailingMachines. A machine counts only
// after the whole run has ended as a failure.
func (s *state) failingMachines(job string) (machines []string) {
	s.eachOpenFailure(job, func(failure openFailure) bool {
		if failure.ConfirmedRun != 0 {
			machines = append(machines, failure.Machine)
		}
		return len(machines) < maxFailingMachines
	})
	return machines
}

// clearReplacedMachineFailures clears the job's failures on machines that a retry has replaced. For example, the job
// failed on web-1, and the retry r picked web-2 instead and failed too. Now only web-2 needs to succeed, so the failure
// on web-1 is cleared.
func (s *state) clearReplacedMachineFailures(r *run) {
	// Clusters that haven't activated Rules5 keep these failures.
	if !s.rulesActive(CodeRules5) || !r.mayRetryOnOtherMachines() {
		return
	}

	tookPart := make(map[string]bool)
	for i := range r.numTargets() {
		t := r.targetAt(i)
		tookPart[t.machineName()] = !t.State.IsSkipped()
	}
	for _, machine := range r.Attempt.ReplacedMachines {
		if !tookPart[machine] {
			s.clearMachineFailure(r.Job, machine, r.Num)
		}
	}
}

// legacyFailures implements runFailures before Rules6.
type legacyFailures struct {
	s *state
	r *run
}

func (f legacyFailures) lookUp(machine string) (openFailure, bool) {
	return f.s.openFailures.Get(openFailure{Job: f.r.Job, Machine: machine})
}

func (f legacyFailures) isUnresolved(machine string) bool {
	// Clusters that haven't activated Rules3 don't track failures, so each run stays responsible for its own.
	failure, _ := f.lookUp(machine)
	return failure.LastRun == f.r.Num || !f.s.rulesActive(CodeRules3)
}

// isTakenOver returns false, because reassignFailuresToNewerRuns has resolved those failures.
func (legacyFailures) isTakenOver(string) bool { return false }

func (f legacyFailures) isFixed(machine string) bool {
	_, isOpen := f.lookUp(machine)
	return !isOpen && f.s.rulesActive(CodeRules3)
}

func (s *state) isRetryForFailureOnLegacy(r *run, machine string) bool {
	failure, _ := s.openFailures.Get(openFailure{Job: r.Job, Machine: machine})
	return failure.LastRun == r.Num && failure.ConfirmedRun != 0
}

// clearInheritedFailure clears the failure on a machine that a retry has inherited, after a late success there.
func (s *state) clearInheritedFailure(retry *run, machine string) {
	failure, isOpen := s.openFailures.Get(openFailure{Job: retry.Job, Machine: machine})
	if isOpen && failure.LastRun == retry.Num {
		s.openFailures.Delete(failure)
	}
}

package fsm

import (
	"slices"
	"unique"

	"github.com/syscollective/saltpeter/internal/model"
)

// Unless a job allows overlap, it must not run twice on a machine at the same time. This file decides whether the job's
// active runs block a new start. A run on all machines usually blocks the whole job. A run on a few named machines,
// such as a retry, only makes those machines busy: the new run starts, and skips them.
//
// A run's Machines field lists the machines that were named for it. It is empty for a run on all machines.

// overlapBlocker identifies an active run that prevents its job from starting again. The zero value means that the job
// is not blocked.
type overlapBlocker struct {
	runID   string
	machine string // a machine on which that run is busy, if known
	isLost  bool   // the run is not active, but that machine is lost (see overlap_lost.go)
}

// String returns "ID" or "ID on MACHINE".
func (b overlapBlocker) String() string {
	if b.machine == "" {
		return b.runID
	}
	return b.runID + " on " + b.machine
}

// findOverlapBlocker returns the run that prevents job j from starting on the given machines, or the zero value
// if there is none. An empty list means all of the job's machines. def is the job's definition.
//
// For a retry, pass the failed run as ignoredRun, so that it can't block its own retry. For any other run, pass nil.
func (s *state) findOverlapBlocker(
	j *job, def *model.Job, machines []string, ignoredRun *run, millis int64,
) overlapBlocker {
	blocker := s.findActiveBlocker(j, def, machines, ignoredRun, millis)
	if blocker.runID == "" && ignoredRun == nil {
		return s.findLostBlocker(j, def, machines, millis)
	}
	return blocker
}

// findActiveBlocker is the part of findOverlapBlocker that looks at the job's active runs.
func (s *state) findActiveBlocker(
	j *job, def *model.Job, machines []string, ignoredRun *run, millis int64,
) overlapBlocker {
	if j.countActiveRunsExcept(ignoredRun) == 0 || def.MayOverlap() {
		return overlapBlocker{}
	}
	// In clusters that haven't activated Rules3, any active run blocks the job.
	if !s.rulesActive(checksOverlapByMachine) {
		return overlapBlocker{runID: s.newestActiveRunID(j)}
	}

	onAllMachines := len(machines) == 0
	if r := s.findRunBlockingStart(j, onAllMachines, ignoredRun, millis); r != nil {
		return overlapBlocker{runID: r.ID, machine: r.soleBusyMachineName()}
	}

	// Otherwise the new run may start if at least one of its machines is free.
	if onAllMachines {
		machines = s.predictMatchedMachines(j, def)
	}
	// Unless it is a retry itself, a new run on all machines cancels retries that have yet to start (see
	// preemptOlderRetries). Clusters that haven't activated Rules5 don't cancel them.
	isRetry := ignoredRun != nil
	cancelsWaitingRetries := onAllMachines && !isRetry && s.rulesActive(prefersNewerRunsToRetries)
	return s.findBlockerIfAllBusy(j, machines, cancelsWaitingRetries)
}

// findRunBlockingStart returns an active run that prevents the job from starting again, or nil if no single run does.
// onAllMachines is true if the new run would cover all of the job's machines.
func (s *state) findRunBlockingStart(j *job, onAllMachines bool, ignoredRun *run, millis int64) *run {
	var blocker *run
	s.eachActiveRun(j.Name, func(r *run) bool {
		if r == ignoredRun {
			return true
		}
		// A claimed run has not selected its machines yet. Unless it names them, it may match any machine.
		machinesUnknown := r.State == model.RunClaimed && len(r.Machines) == 0
		// Two runs that reboot would each take a batch down, even if they share no machine.
		mayReboot := !r.State.Final() && s.definitionOfRun(r).Reboot != nil
		if machinesUnknown || mayReboot || (onAllMachines && s.blocksNewRunsOfJob(r, millis)) {
			blocker = r
		}
		return blocker == nil
	})
	return blocker
}

// findBlockerIfAllBusy checks whether the job is busy on all of the given machines. If so, it returns the run that
// occupies the first machine. It returns the zero value if any machine is free, or if the list is empty.
//
// If cancelsWaitingRetries is true, a retry that has not started yet does not make a machine busy.
func (s *state) findBlockerIfAllBusy(j *job, machines []string, cancelsWaitingRetries bool) overlapBlocker {
	runIDByMachine := s.busyMachines(j.Name)
	var firstBlocker overlapBlocker
	for _, name := range machines {
		runID := runIDByMachine[unique.Make(name)]
		isFree := runID == "" || (cancelsWaitingRetries && s.runs.findByID(runID).isRetryWaitingToStartOn(name))
		if isFree {
			return overlapBlocker{}
		}
		if firstBlocker.runID == "" {
			firstBlocker = overlapBlocker{runID: runID, machine: name}
		}
	}
	return firstBlocker
}

// silentLaunchMillis is how long an unresponsive machine can block its job's next run, counted from the launch. After
// that, the next run may start on the other machines.
const silentLaunchMillis = 5000

// blocksNewRunsOfJob reports whether the active run r blocks new runs of its job completely. If the result is false, a
// new run may start, but must skip the machines where r is still busy.
func (s *state) blocksNewRunsOfJob(r *run, millis int64) bool {
	def := s.definitionOfRun(r)

	// A run on named machines, such as a retry, does not block. The exception is a run on enough machines to meet the
	// job's number_of_targets, because a new run would repeat its work elsewhere.
	if len(r.Machines) > 0 {
		doesWholeJob := def.NumberOfTargets > 0 && s.isFullRunOfJob(r)
		if !doesWholeJob && !meetsNumberOfTargets(def, len(r.Machines)) {
			return false
		}
	}

	// Any other run blocks, unless the command has ended on some machines and only silent machines remain.
	silent := int(r.Counts[model.Launched]) // machines that have not answered their launch
	reconnected := r.ReconnectedTargets     // machines that were assumed lost, but still run the command
	othersInProgress := r.Counts.Unfinished() > silent || reconnected > 0
	onlySilentRemain := silent > 0 && !othersInProgress
	if !onlySilentRemain || !r.commandEndedOnAnyMachine() {
		return true
	}

	// Give the silent machines some time to answer, counted from the run's last launch.
	lastLaunchMillis := r.Batches[len(r.Batches)-1].Millis
	answerDueMillis := lastLaunchMillis + silentLaunchMillis
	// The job's start delay (splay) passes either on the leader before the launch, or on the machines after it.
	leaderWaitedForSplay := r.Splay != nil
	if !leaderWaitedForSplay {
		answerDueMillis += def.Splay.Milliseconds()
	}
	return millis < answerDueMillis
}

// predictMatchedMachines returns the machines that j will probably match, or nil if they can't be predicted.
func (s *state) predictMatchedMachines(j *job, def *model.Job) (names []string) {
	// The job may simply list its machines by name.
	isLiteralGlob := def.TargetType == "glob" && !slices.ContainsFunc(def.Targets, model.IsPattern)
	if def.TargetType == "list" || isLiteralGlob {
		return def.Targets
	}
	if def.NumberOfTargets > 0 {
		return nil // each run may pick different machines
	}

	// Take the machines of the newest run that used the same definition and ran on all matching machines.
	for _, num := range slices.Backward(j.recentRunNumbers()) {
		r, ok := s.runs.Get(num)
		isComparable := ok && r.Digest == j.Digest && len(r.Machines) == 0 && r.numTargets() > 0
		if !isComparable {
			continue
		}
		for i := range r.numTargets() {
			if t := r.targetAt(i); t.State != model.Unmatched {
				names = append(names, t.machineName())
			}
		}
		break
	}
	return names
}

// overlapScope returns the machines on which r conflicts with earlier runs of its job. An empty list means all
// machines.
func (s *state) overlapScope(r *run) []string {
	if s.definitionOfRun(r).Reboot != nil {
		return nil
	}
	if r.Cause != model.CauseRerun {
		return r.Machines
	}
	req := model.StartRequest{Parent: r.Parent, Machines: r.Machines}
	return s.overlapScopeOfRequest(s.definitionOfRun(r), &req)
}

// overlapScopeOfRequest returns the machines on which a requested manual run must not overlap with other runs of the
// job. These are normally the machines in the request. An empty list means all machines.
func (s *state) overlapScopeOfRequest(def *model.Job, req *model.StartRequest) []string {
	// A rerun on number_of_targets machines does the job's whole work. It conflicts on all machines, or else it could
	// repeat the work that another run is doing elsewhere. Clusters that haven't activated Rules5 allow that.
	isRerun := req.Parent != ""
	if s.rulesActive(blocksFullRerunsEverywhere) && isRerun && meetsNumberOfTargets(def, len(req.Machines)) {
		return nil
	}
	return req.Machines
}

// newOverlapSkip returns the record of a start that is skipped because an earlier run is still active. The caller must
// fill in the scheduled times.
func (s *state) newOverlapSkip(blocker overlapBlocker) model.Skip {
	skip := model.Skip{Reason: model.SkipOverlap, Detail: blocker.String()}
	// Clusters that haven't activated Rules5 name the blocking run only in the text.
	if s.rulesActive(recordsBlockingRun) {
		skip.BlockingRun = blocker.runID
	}
	if blocker.isLost {
		skip.Detail = s.describeLostBlocker(blocker)
	}
	return skip
}

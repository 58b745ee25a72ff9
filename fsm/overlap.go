package fsm

import (
	"cmp"
	"slices"
	"unique"

	"github.com/syscollective/saltpeter"
)

// overlapBlocker identifies the active run that keeps its job from starting again. runID is empty if there is none.
type overlapBlocker struct {
	runID   string
	machine string // a machine on which that run is busy, if known
}

// String returns "ID" or "ID on MACHINE".
func (b overlapBlocker) String() string {
	if b.machine == "" {
		return b.runID
	}
	return b.runID + " on " + b.machine
}

// findOverlapBlocker returns the active run that keeps j from starting, or the zero value if j may start. An empty
// machine list means all machines that the job matches. ignoredRun, which may be nil, never blocks.
func (s *state) findOverlapBlocker(
	j *job, def *saltpeter.Job, machines []string, ignoredRun *run, millis int64,
) overlapBlocker {
	active := j.ActiveRuns
	if ignoredRun != nil {
		active -= boolToInt(ignoredRun.isActive())
	}
	if active == 0 || def.MayOverlap() {
		return overlapBlocker{}
	}
	if !s.rulesActive(CodeRules3) {
		return overlapBlocker{runID: s.newestActiveRunID(j)}
	}
	var blocker *run
	s.eachActiveRun(j.Name, func(r *run) bool {
		if r == ignoredRun {
			return true
		}
		machinesUnknown := r.State == saltpeter.RunClaimed && len(r.Machines) == 0
		if machinesUnknown || (len(machines) == 0 && s.blocksNewRunsOfJob(r, millis)) {
			blocker = r
		}
		return blocker == nil
	})
	if blocker != nil {
		return overlapBlocker{runID: blocker.ID, machine: blocker.soleBusyMachineName()}
	}
	// see endSupersededRetries
	supersedesRetries := len(machines) == 0 && ignoredRun == nil && s.rulesActive(CodeRules5)
	if len(machines) == 0 {
		machines = s.predictMatchedMachines(j, def)
	}
	busy := s.busyMachines(j.Name)
	var first overlapBlocker
	for _, name := range machines {
		id := busy[unique.Make(name)]
		if id == "" || (supersedesRetries && s.runs.findByID(id).isRetryWaitingToStartOn(name)) {
			return overlapBlocker{}
		}
		first = cmp.Or(first, overlapBlocker{runID: id, machine: name})
	}
	return first
}

// silentLaunchMillis is how long a machine may take to respond to a launch. If it stays silent for longer, the job's
// next run may start on the other machines.
const silentLaunchMillis = 5000

// blocksNewRunsOfJob reports whether the active run r blocks a new run of its job entirely. Normally it does.
//
// In two cases, the new run may start, and skips only the busy machines:
//
//   - r covers only some of the job's machines, as a retry does.
//   - r has finished on some machines. All the rest have left their launch unanswered for silentLaunchMillis.
func (s *state) blocksNewRunsOfJob(r *run, millis int64) bool {
	counts := &r.Counts
	picksMachines := s.definitionByDigest(r.Digest).job.NumberOfTargets > 0
	switch {
	case len(r.Machines) > 0 && (!picksMachines || !s.isRequestedAsFullRun(r)):
		return false
	case counts[saltpeter.Launched] == 0, counts.Unfinished() > int(counts[saltpeter.Launched]), r.Backs > 0,
		counts[saltpeter.OK]+counts[saltpeter.Failed]+counts[saltpeter.TimedOut] == 0:
		return true
	default:
		launched := r.Batches[len(r.Batches)-1].Millis
		if r.Splay == nil {
			launched += s.definitionByDigest(r.Digest).job.Splay.Milliseconds()
		}
		return millis < launched+silentLaunchMillis
	}
}

// predictMatchedMachines returns the machines that j will probably match, or nil if that can't be predicted. If the job
// lists its machines by name, the result is that list. Otherwise the machines are taken from the newest full run with
// the same job definition.
func (s *state) predictMatchedMachines(j *job, def *saltpeter.Job) (names []string) {
	isLiteralGlob := def.TargetType == "glob" && !slices.ContainsFunc(def.Targets, saltpeter.IsPattern)
	if def.TargetType == "list" || isLiteralGlob {
		return def.Targets
	}
	for _, num := range slices.Backward(j.Runs[max(0, len(j.Runs)-maxLookBackRuns):]) {
		r, ok := s.runs.Get(num)
		if !ok || len(r.Machines) > 0 || r.numTargets() == 0 || r.Digest != j.Digest || def.NumberOfTargets > 0 {
			continue
		}
		for i := range r.numTargets() {
			if t := r.targetAt(i); t.State != saltpeter.Unmatched {
				names = append(names, t.machine.Value())
			}
		}
		break
	}
	return names
}

// overlapScope returns the machines on which r conflicts with earlier runs of its job. An empty list means all
// machines.
func (s *state) overlapScope(r *run) []string {
	if r.Cause != saltpeter.CauseRerun {
		return r.Machines
	}
	req := saltpeter.StartRequest{Parent: r.Parent, Machines: r.Machines}
	return s.overlapScopeOfRequest(s.definitionByDigest(r.Digest).job, &req)
}

// overlapScopeOfRequest returns the machines on which a manual start conflicts with other runs of its job. An empty
// list means all machines.
//
// Normally these are the requested machines. Since the Rules5 upgrade, a rerun on number_of_targets machines conflicts
// everywhere. Otherwise it could do the job's work a second time, while another run does it on other machines.
func (s *state) overlapScopeOfRequest(def *saltpeter.Job, req *saltpeter.StartRequest) []string {
	if s.rulesActive(CodeRules5) && req.Parent != "" && meetsNumberOfTargets(def, len(req.Machines)) {
		return nil
	}
	return req.Machines
}

// newOverlapSkip returns the record of a run that is skipped because the run in blocker is still active. The caller
// must fill in the scheduled times.
func (s *state) newOverlapSkip(blocker overlapBlocker) saltpeter.Skip {
	skip := saltpeter.Skip{Reason: saltpeter.SkipOverlap, Detail: blocker.String()}
	if s.rulesActive(CodeRules5) {
		skip.BlockingRun = blocker.runID
	}
	return skip
}

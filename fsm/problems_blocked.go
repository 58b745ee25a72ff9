package fsm

import (
	"slices"

	"github.com/syscollective/saltpeter/internal/model"
)

// This file opens the problems of a run that doesn't end. The state counts the starts that each run has blocked, and
// remembers how long the job's runs take. From these facts, the leader decides that a run hangs.

// minBlockedStarts is how many starts must be skipped behind one run before Rules6 calls that a problem.
const minBlockedStarts = 3

// blocker is a run behind which starts were skipped, wholly or on some machines, or that hangs.
type blocker struct {
	Run uint64 `cbor:"1,keyasint"`
	// Skips counts those starts. The first was due at FirstSecond.
	Skips       int   `cbor:"2,keyasint,omitempty"`
	FirstSecond int64 `cbor:"3,keyasint,omitempty"`
	// DelayedMillis is when the run was last known to wait for the nodes, or 0. Its time counts from then.
	DelayedMillis int64 `cbor:"4,keyasint,omitempty"`
	// Hangs is true once the leader has decided that the run hangs. Skips then counts from 0 again.
	Hangs bool `cbor:"5,keyasint,omitempty"`
}

// blockerOf returns the entry of a run, or the zero value if it has none.
func (j *job) blockerOf(r *run) blocker {
	if i := slices.IndexFunc(j.Blockers, func(b blocker) bool { return b.Run == r.Num }); i >= 0 {
		return j.Blockers[i]
	}
	return blocker{}
}

// mutableBlockerOf returns the entry of a run for modification, and adds one if it has none.
func (j *job) mutableBlockerOf(r *run) *blocker {
	j.Blockers = slices.Clone(j.Blockers) // views share the old list
	i := slices.IndexFunc(j.Blockers, func(b blocker) bool { return b.Run == r.Num })
	if i < 0 {
		i = len(j.Blockers)
		j.Blockers = append(j.Blockers, blocker{Run: r.Num})
	}
	return &j.Blockers[i]
}

func (j *job) isBlockedBy(r *run) bool {
	return j.hasOpenProblem(func(p *problem) bool { return p.Kind == problemBlocked && p.Run == r.Num })
}

// markRunsDelayed forgets the starts that were skipped behind the runs which, according to claim, wait for the nodes.
func (a *applier) markRunsDelayed(j *job, claim *model.Claim) {
	a.s.eachActiveRun(j.Name, func(r *run) bool {
		if r.Num >= claim.DelayedRun {
			b := j.mutableBlockerOf(r)
			b.Skips = 0
			b.DelayedMillis = a.env.Millis
		}
		return true
	})
}

// recordBlockedStart records that a start, due at the given time, was skipped behind the run with the ID runID.
func (a *applier) recordBlockedStart(j *job, runID string, dueSecond int64) {
	r := a.s.runs.findByID(runID)
	if r == nil || j.isBlockedBy(r) {
		return
	}
	b := j.mutableBlockerOf(r)
	if b.Skips == 0 {
		b.FirstSecond = dueSecond
	}
	b.Skips++

	// A run that isn't active blocks by a lost machine. That may last until a user acts, so it is reported at once.
	lastsTooLong := b.Skips >= minBlockedStarts && a.env.Millis-r.ClaimedMillis >= 2*j.SuccessDurationMillis
	if !r.isActive() || (lastsTooLong && !a.s.leavesHangsToLeader()) {
		a.openBlockedProblems(j, r, b)
	}
}

// RunInProgress holds the facts that show whether a run hangs.
type RunInProgress struct {
	Run *model.Run
	// Job is the job's current definition, and RunDefinition that of the run.
	Job, RunDefinition *model.Job
	// SinceMillis is the time from which the run's duration counts.
	SinceMillis int64
	// LongestRecentMillis is the longest duration among the job's recent runs, or 0 if there were none.
	LongestRecentMillis int64
	BlockedStarts       int
}

// RunsInProgress calls yield for each active run of a job, unless the run is known to hang.
func (v *View) RunsInProgress(yield func(RunInProgress) bool) {
	s := v.s
	s.activeRuns.Scan(func(key jobRunKey) bool {
		j, r, ok := s.findRunThatMayHang(key.num)
		return !ok || yield(RunInProgress{
			Run:                 &r.Run,
			Job:                 s.definitionByDigest(j.Digest).job,
			RunDefinition:       s.definitionOfRun(r),
			SinceMillis:         max(s.durationStartMillis(r), j.blockerOf(r).DelayedMillis),
			LongestRecentMillis: j.usualDurationMillis(),
			BlockedStarts:       j.blockerOf(r).Skips,
		})
	})
}

func (s *state) findRunThatMayHang(num uint64) (j *job, r *run, ok bool) {
	r, ok = s.runs.Get(num)
	if !ok || !r.isActive() || r.Cause == model.CauseExec || !s.leavesHangsToLeader() {
		return nil, nil, false
	}
	j, _ = s.jobs.Get(r.Job)
	b := j.blockerOf(r)
	isKnown := (b.Hangs && b.Skips == 0) || (b.Skips > 0 && j.isBlockedBy(r))
	return j, r, j.Active && !isKnown
}

// openHang opens the problems of a run that hangs.
func (a *applier) openHang(num uint64) {
	if _, r, ok := a.s.findRunThatMayHang(num); ok {
		j := a.s.mutableJob(r.Job)
		b := j.mutableBlockerOf(r)
		a.openBlockedProblems(j, r, b)
		b.Hangs = true
		b.Skips = 0
	}
}

// hangsOn reports whether a run that hangs is still in progress on the machine, or anywhere for noMachine.
func (s *state) hangsOn(j *job, machine string) bool {
	return slices.ContainsFunc(j.Blockers, func(b blocker) bool {
		r, ok := s.runs.Get(b.Run)
		if !ok || !b.Hangs || !r.isActive() {
			return false
		}
		i, isTarget := r.findMachine(machine)
		return machine == noMachine || (isTarget && r.targetAt(i).isInProgress())
	})
}

// recordBlockedMachines records the runs behind which the new run r has skipped machines. A machine that has not
// answered its launch is no obstacle for long, and gets a result of its own.
func (a *applier) recordBlockedMachines(r *run) {
	if r.Counts[model.Overlapping] == 0 || len(r.requestedMachines()) > 0 {
		return
	}
	var blockers []string
	a.s.eachActiveRun(r.Job, func(other *run) bool {
		runsCommand := other.Counts[model.Granted]+other.Counts[model.Started] > 0 || other.ReconnectedTargets > 0
		if other.Num < r.Num && runsCommand {
			blockers = append(blockers, other.ID)
		}
		return true
	})
	for _, id := range blockers {
		a.recordBlockedStart(a.s.mutableJob(r.Job), id, a.s.scheduledMillis(r)/1000)
	}
}

// openBlockedProblems opens a problem for each machine on which r's command may be running, or else one for the job.
func (a *applier) openBlockedProblems(j *job, r *run, b *blocker) {
	var machines []machineResult
	for i := range r.numTargets() {
		if t := r.targetAt(i); t.commandMayBeRunning() && (t.isInProgress() || !r.isActive()) {
			machines = append(machines, r.machineResultAt(i))
		}
	}
	if len(machines) == 0 {
		machines = []machineResult{{Machine: noMachine}}
	}

	startNumber := a.s.firstAttemptOf(r).Num
	st, late := j.startOf(r.Num), j.findProblem(problemLate, noMachine)
	isLate := a.s.leavesHangsToLeader() && !r.State.Final() && st != nil && st.Late && late != nil && late.isOpen()
	problems := make([]problem, len(machines))
	for i := range machines {
		p := a.continueProblem(j, j.findProblem(problemBlocked, machines[i].Machine))
		p.machineResult = machines[i]
		p.Kind = problemBlocked
		p.Start = startNumber
		p.Run = r.Num
		p.RunID = r.ID
		p.Text = model.SkipOverlap.String()
		p.Count = b.Skips
		p.DueSecond = b.FirstSecond
		p.Silent = isLate && !p.Reportable
		p.Reportable = !p.Silent
		p.Marked = p.Marked || (isLate && late.Marked)
		problems[i] = p
	}
	j.putProblems(problems...)
	a.markJobChanged(j, nil)
}

// pruneBlockers forgets the runs that can block no further start.
func (s *state) pruneBlockers(j *job) {
	isOver := func(b blocker) bool {
		r, ok := s.runs.Get(b.Run)
		return !ok || (!r.isActive() && (r.assumedCount == 0 || j.startOf(r.Num) == nil))
	}
	if slices.ContainsFunc(j.Blockers, isOver) {
		j.Blockers = slices.DeleteFunc(slices.Clone(j.Blockers), isOver)
	}
}

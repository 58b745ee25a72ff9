package fsm

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/syscollective/saltpeter"
)

// This file opens the problems of a job that doesn't get its work done in time: a start is missed, is skipped behind a
// run that doesn't end, or exceeds finish_within.

// openMissedProblem records that no node made the starts in skip. Only a later start ends the problem.
func (a *applier) openMissedProblem(j *job, skip *saltpeter.Skip, count int) {
	p := a.continueProblem(j, j.findProblem(problemMissed, noMachine))
	if p.Streak == 0 {
		p.DueSecond = skip.First
	}
	p.Kind = problemMissed
	p.Start = a.s.LastRun + 1
	p.Defaults = true
	p.Text = skip.Reason.String()
	p.Streak += count
	p.Count += count
	j.putProblems(p)
	a.markJobChanged(j, nil)
}

// minBlockedStarts is how many starts must be skipped behind one run before that is a problem.
const minBlockedStarts = 3

// blocker is a run behind which starts were skipped, wholly or on some machines.
type blocker struct {
	Run uint64 `cbor:"1,keyasint"`
	// Skips counts those starts. The first was due at FirstSecond.
	Skips       int   `cbor:"2,keyasint,omitempty"`
	FirstSecond int64 `cbor:"3,keyasint,omitempty"`
	// DelayedMillis is when the run was last known to wait for the nodes, or 0. Its time counts from then.
	DelayedMillis int64 `cbor:"4,keyasint,omitempty"`
}

// markRunsDelayed forgets the starts that were skipped behind the runs which, according to claim, wait for the nodes.
func (a *applier) markRunsDelayed(j *job, claim *saltpeter.Claim) {
	a.s.eachActiveRun(j.Name, func(r *run) bool {
		if r.Num >= claim.DelayedRun {
			j.Blockers = slices.DeleteFunc(slices.Clone(j.Blockers), func(b blocker) bool { return b.Run == r.Num })
			j.Blockers = append(j.Blockers, blocker{Run: r.Num, FirstSecond: claim.Tick, DelayedMillis: a.env.Millis})
		}
		return true
	})
}

// recordBlockedStart records that a start, due at the given time, was skipped behind the run with the ID runID.
func (a *applier) recordBlockedStart(j *job, runID string, dueSecond int64) {
	r := a.s.runs.findByID(runID)
	if r == nil || j.hasOpenProblem(func(p *problem) bool { return p.Kind == problemBlocked && p.Run == r.Num }) {
		return
	}
	i := slices.IndexFunc(j.Blockers, func(b blocker) bool { return b.Run == r.Num })
	j.Blockers = slices.Clone(j.Blockers) // views share the old list
	if i < 0 {
		i = len(j.Blockers)
		j.Blockers = append(j.Blockers, blocker{Run: r.Num, FirstSecond: dueSecond})
	}
	b := &j.Blockers[i]
	b.Skips++

	// A run that isn't active blocks by a lost machine. That may last until a user acts, so it is reported at once.
	lastsTooLong := a.env.Millis-max(r.ClaimedMillis, b.DelayedMillis) >= 2*j.SuccessDurationMillis
	if !r.isActive() || (b.Skips >= minBlockedStarts && lastsTooLong) {
		a.openBlockedProblems(j, r, b)
	}
}

// recordBlockedMachines records the runs behind which the new run r has skipped machines. A machine that has not
// answered its launch is no obstacle for long, and gets a result of its own.
func (a *applier) recordBlockedMachines(r *run) {
	if r.Counts[saltpeter.Overlapping] == 0 || len(r.requestedMachines()) > 0 {
		return
	}
	var blockers []string
	a.s.eachActiveRun(r.Job, func(other *run) bool {
		runsCommand := other.Counts[saltpeter.Granted]+other.Counts[saltpeter.Started] > 0 || other.Backs > 0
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
	problems := make([]problem, len(machines))
	for i := range machines {
		p := a.continueProblem(j, j.findProblem(problemBlocked, machines[i].Machine))
		p.machineResult = machines[i]
		p.Kind = problemBlocked
		p.Start = startNumber
		p.Run = r.Num
		p.RunID = r.ID
		p.Text = saltpeter.SkipOverlap.String()
		p.Count = b.Skips
		p.DueSecond = b.FirstSecond
		p.Reportable = true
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

// MarkLate is the command that records that runs have missed their job's finish_within deadline. The state machine has
// no clock, so the leader polls LateRuns and proposes the command.
type MarkLate struct {
	Runs []uint64 `cbor:"1,keyasint" since:"34,finish_within"`
}

func (c *MarkLate) apply(a *applier) any {
	for _, num := range c.Runs {
		r, ok := a.s.runs.Get(num)
		if !ok || !a.s.isNewlyOverdue(r, a.env.Millis) {
			continue
		}
		j := a.s.mutableJob(r.Job)
		if !a.s.usesStarts() {
			a.raiseLateAlert(j, r, stillRunningAlertText)
			continue
		}
		j.mutableStartOf(r.Num).Late = true
		a.openLateProblem(j, r, stillRunningAlertText)
	}
	return Done{}
}

// stillRunningAlertText is the text of an alert about a late run that is still in progress or waiting for a retry. The
// text is empty, which distinguishes this alert from one about a run that has finished late.
const stillRunningAlertText = ""

// isNewlyOverdue reports whether r is past its deadline, has not ended for good, and has not been marked as late.
func (s *state) isNewlyOverdue(r *run, nowMillis int64) bool {
	if !s.usesStarts() {
		return s.needsLateAlert(r, nowMillis)
	}
	j, ok := s.jobs.Get(r.Job)
	if !ok || !j.Active || s.latenessMillis(j, r, nowMillis) < 0 {
		return false
	}
	st := j.startOf(r.Num)
	return st != nil && st.Open && !st.Late
}

func (a *applier) openLateProblem(j *job, r *run, text string) {
	p := a.continueProblem(j, j.findProblem(problemLate, noMachine))
	p.Kind = problemLate
	p.Start = max(p.Start, j.startOf(r.Num).number())
	p.Run = r.Num
	p.RunID = r.ID
	p.Text = text
	p.DueSecond = a.s.scheduledMillis(r) / 1000
	p.Partial = !a.s.isRequestedAsFullRun(r)
	p.Reportable = true
	j.putProblems(p)
	a.markJobChanged(j, nil)
}

// settleLateness handles a start that has ended without having been marked as late. If it was on time, that ends the
// job's lateness. If it succeeded late between two of the leader's checks, that is reported now.
func (a *applier) settleLateness(j *job, st *start, last *run, outcome *startOutcome) {
	if st.Late || !j.Active || !(outcome.succeeded || outcome.failed) {
		return
	}
	lateness := a.s.latenessMillis(j, last, last.EndedMillis)
	switch {
	case lateness < 0:
		a.endLateness(j, st, last)
	case outcome.succeeded:
		a.openLateProblem(j, last, describeLateEnd(lateness))
	}
}

// endLatenessAfterSuccess ends the job's lateness if the overdue start st has succeeded after all, by the run r.
func (a *applier) endLatenessAfterSuccess(j *job, st *start, r *run) {
	if !st.Late || !j.Active {
		return
	}
	a.endLateness(j, st, r)
	last, _ := a.s.runs.Get(st.lastAttempt())
	if lateness := a.s.latenessMillis(j, last, r.EndedMillis); lateness >= 0 && j.Reports.EndedBy.Num == r.Num {
		j.Reports.EndedBy.Text = describeLateEnd(lateness)
	}
}

// endLateness ends the job's lateness on account of the start st, unless another start is still overdue.
func (a *applier) endLateness(j *job, st *start, r *run) {
	if slices.ContainsFunc(j.Starts, func(other start) bool { return other.Open && other.Late }) {
		return
	}
	a.endProblems(j, r, func(p *problem) saltpeter.ProblemEnd {
		return fixedIf(p.Kind == problemLate && (st.Late || p.Start <= st.number()) && (st.Whole || p.Partial))
	})
}

func describeLateEnd(latenessMillis int64) string {
	return "finished " + formatLateness(latenessMillis) + " late"
}

// LateRuns returns the runs that must be marked as late at nowMillis. It stops searching once it has found limit runs.
func (v *View) LateRuns(nowMillis int64, limit int) (runs []uint64) {
	collect := func(num uint64) bool {
		r, ok := v.s.runs.Get(num)
		if ok && v.s.isNewlyOverdue(r, nowMillis) {
			runs = append(runs, num)
		}
		return len(runs) < limit
	}

	// Check the unfinished runs, and then the runs that await a retry.
	v.s.unfinished.Scan(func(num uint64, _ struct{}) bool { return collect(num) })
	if len(runs) < limit {
		v.s.retriesByTime.Scan(func(key timeKey[uint64]) bool { return collect(key.id) })
	}
	return runs
}

// scheduledMillis returns when r was due to start. For a retry, that is when the first attempt was due.
func (s *state) scheduledMillis(r *run) int64 {
	if r.Attempt != nil {
		if first := s.runs.findByID(r.Attempt.First); first != nil {
			r = first
		}
	}
	// A run without a due time, such as a manual run, was due when it was created.
	return cmp.Or(r.dueSecond()*1000, r.ClaimedMillis)
}

// dueSecond returns the Unix time at which the run was due to start. This time comes from the job's schedule, or from a
// user who planned the run in advance. It is 0 for any other run.
func (r *run) dueSecond() int64 { return cmp.Or(r.Tick, r.PlannedFor) }

// latenessMillis returns how far unixMillis is past r's finish_within deadline. The result is negative if the deadline
// has not passed, or if there is none.
func (s *state) latenessMillis(j *job, r *run, unixMillis int64) int64 {
	within := s.definitionByDigest(j.Digest).job.FinishWithin
	if within <= 0 {
		return -1
	}
	return unixMillis - s.scheduledMillis(r) - within.Milliseconds()
}

// formatLateness formats a duration for users. It rounds to seconds below one minute, and to minutes above.
func formatLateness(millis int64) string {
	seconds := max((millis+500)/1000, 1)
	if seconds < 60 {
		return fmt.Sprintf("%ds", seconds)
	}
	minutes := (seconds + 30) / 60
	if minutes < 60 {
		return fmt.Sprintf("%dm", minutes)
	}
	return fmt.Sprintf("%dh%dm", minutes/60, minutes%60)
}

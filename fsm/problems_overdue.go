package fsm

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/syscollective/saltpeter/internal/model"
)

// This file opens the problems of a job that doesn't get its work done in time: a start is missed, or exceeds
// finish_within.

// openMissedProblem records that no node made the starts in skip. Only a later start ends the problem.
func (a *applier) openMissedProblem(j *job, skip *model.Skip, count int) {
	p := a.continueProblem(j, j.findProblem(problemMissed, noMachine))
	if p.Streak == 0 {
		p.DueSecond = skip.First
	}
	p.Kind = problemMissed
	p.StoppedJob = ""
	p.Start = a.s.LastRun + 1
	p.Defaults = true
	p.Text = skip.Reason.String()
	p.Streak += count
	p.Count += count
	j.putProblems(p)
	a.markJobChanged(j, nil)
}

// MarkLate is the command that opens the problems of runs that take too long. The state machine has no clock, so the
// leader polls the view for such runs and proposes the command.
type MarkLate struct {
	// Runs have missed their job's finish_within deadline (see [View.LateRuns]).
	Runs []uint64 `cbor:"1,keyasint"`
	// Failing runs have failures that must not wait for the other machines any longer (see [View.FailingRuns]).
	Failing []uint64 `cbor:"2,keyasint,omitempty"`
	// Hanging runs take far longer than usual (see [View.RunsInProgress]).
	Hanging []uint64 `cbor:"3,keyasint,omitempty"`
}

func (c *MarkLate) apply(a *applier) any {
	for _, num := range c.Failing {
		a.openEarlyFailures(num)
	}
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
	for _, num := range c.Hanging {
		a.openHang(num)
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
	a.endProblems(j, r, func(p *problem) model.ProblemEnd {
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

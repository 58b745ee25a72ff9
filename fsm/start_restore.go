package fsm

import (
	"slices"

	"github.com/syscollective/saltpeter/internal/model"
)

// This file carries starts and problems over a restore or recovery, which interrupts them.

func (r *run) targetIndexesByMachine() map[string]uint32 {
	indexes := make(map[string]uint32, r.numTargets())
	for i := range r.numTargets() {
		indexes[r.targetAt(i).machineName()] = i
	}
	return indexes
}

// abandonStarts ends all starts, because of a restore or recovery. Their failures so far become problems, and so do the
// commands that are running. No other job is triggered.
func (a *applier) abandonStarts() {
	for _, name := range slices.All(a.s.jobs.Keys()) {
		j := a.s.mutableJob(name)
		for _, st := range j.Starts {
			last, ok := a.s.runs.Get(st.lastAttempt())
			if !ok || !st.Open {
				continue
			}
			if st.Running {
				a.s.addResultsOfAttempt(&st, last)
				a.endFailuresWhereSucceeded(j, &st, last)
				last = st.countRunningCommandsAsLost(last)
			}
			if outcome := j.outcomeOf(&st, a.s.definitionOfRun(last)); outcome.failed {
				a.openFailuresOfStart(j, &st, last, &outcome)
				j.FailureStreak += boolToInt(!st.isCountedAsFailed())
			}
		}
		j.Starts = nil
		j.NewerResults = nil
		j.Blockers = nil
		a.markJobChanged(j, nil)
	}
}

// endFailuresWhereSucceeded ends the failures on the machines where the unfinished run r has already succeeded.
func (a *applier) endFailuresWhereSucceeded(j *job, st *start, r *run) {
	indexes := r.targetIndexesByMachine()
	a.endProblems(j, r, func(p *problem) model.ProblemEnd {
		i, isTarget := indexes[p.Machine]
		return fixedIf(p.Kind == problemFailed && isTarget && r.targetAt(i).State == model.OK && p.canBeEndedBy(st))
	})
}

// countRunningCommandsAsLost records that the results of r's running commands may never arrive. It returns a copy of r
// whose text says why.
func (st *start) countRunningCommandsAsLost(r *run) *run {
	var lost []machineResult
	for i := range r.numTargets() {
		if t := r.targetAt(i); !t.State.Final() && t.commandMayBeRunning() && !t.hasFlag(flagKilling) {
			result := r.machineResultAt(i)
			result.State = model.Lost
			result.Code = int32(model.Lost.Code())
			st.Excused -= boolToInt(st.resultOn(result.Machine) == nil)
			lost = append(lost, result)
		}
	}
	st.updateMachines(lost)

	interrupted := *r
	interrupted.Text = "the cluster was restored or recovered while it ran, so its result is unknown"
	return &interrupted
}

// carryOverProblems keeps each job's problems and marks across a restore, together with the alert that reported them.
// old is the state that the restored state s replaces. A job with newer results in the backup keeps those problems.
func (s *state) carryOverProblems(old *state) {
	for _, name := range slices.All(s.jobs.Keys()) {
		j := s.mutableJob(name)
		oldJob, ok := old.jobs.Get(name)
		isNew := !ok || (len(oldJob.Runs)+len(oldJob.Problems)+len(oldJob.Suspended) == 0 && oldJob.Alert == nil)
		isBackupNewer := !isNew && j.Active && old.keepsProblemsOfNewerBackup() &&
			slices.Compare(s.progressOf(j), old.progressOf(oldJob)) > 0
		if isBackupNewer {
			j.Reports = oldJob.Reports // they describe the alert, which stays that of this cluster
			j.FailureStreak = 0
			for i := range j.Problems {
				j.FailureStreak = max(j.FailureStreak, j.Problems[i].Streak)
			}
		}
		if isNew || isBackupNewer {
			for i := range slices.All(j.mutableProblems()) {
				j.Problems[i].Reported = j.Problems[i].Reported && j.Alert != nil
			}
			continue
		}
		j.Starts = nil
		j.NewerResults = nil
		j.Blockers = nil
		j.Problems = slices.Clone(oldJob.Problems)
		j.Suspended = oldJob.Suspended
		j.KnownFailure = oldJob.KnownFailure
		j.Alert = oldJob.Alert
		j.FailureStreak = oldJob.FailureStreak
		j.Reports = oldJob.Reports
		if !j.Active {
			j.Reports.LastChannels = old.channelsOfJob(oldJob)
		}
	}
}

// holdBackUnreportedProblems lets the maintenance that a restore has just begun cover all unreported problems. The
// restore of another cluster's backup may be a drill, during which that cluster knows better and reports them itself.
func (a *applier) holdBackUnreportedProblems() {
	for _, name := range slices.All(a.s.jobs.Keys()) {
		j := a.s.mutableJob(name)
		for i := range j.mutableProblems() {
			if p := &j.Problems[i]; !p.Reported {
				p.Millis = a.env.Millis
				p.Reportable = p.Reportable && p.isOpen()
			}
		}
	}
}

// progressOf returns when the job's newest run was created, and how many machines have reported their result in it.
func (s *state) progressOf(j *job) []int64 {
	if len(j.Runs) == 0 {
		return nil
	}
	r, _ := s.runs.Get(j.Runs[len(j.Runs)-1])
	reported := r.Counts[model.OK] + r.Counts[model.Failed] + r.Counts[model.TimedOut]
	return []int64{r.ClaimedMillis, int64(reported)}
}

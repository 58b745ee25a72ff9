package fsm

import (
	"cmp"
	"slices"

	"github.com/syscollective/saltpeter/internal/model"
)

// A start's failures normally become problems when it ends. But one machine can keep it from ending for days. So once
// the start is certain to fail, the leader can have its failures opened early. Its triggers still wait for the end.

// bestCase is a running start as it would be if all of its unfinished and lost machines succeeded.
type bestCase struct {
	start
	run     *run
	outcome startOutcome
	// unopened holds the start's failures that have not been opened early.
	unopened []*machineResult
}

// findCertainFailure returns the best case for the start of an unfinished run. It returns nil unless that is a failure,
// no retry is left, and some machine's failure has not been opened.
func (s *state) findCertainFailure(num uint64) *bestCase {
	r, ok := s.runs.Get(num)
	if !ok || r.State != model.RunRunning || !s.opensFailuresEarly() {
		return nil
	}
	counts := r.CumulativeCounts()
	if counts.Counted() == int(counts[model.OK]) {
		return nil
	}
	j, _ := s.jobs.Get(r.Job)
	st := j.startOf(num)
	if st == nil {
		return nil
	}
	if j.Active && r.retryNumber() < s.definitionByDigest(j.Digest).job.Retry.Times && r.KilledBy == "" {
		return nil
	}

	best := &bestCase{start: *st, run: r}
	s.addResultsOfAttempt(&best.start, r)
	best.Machines = slices.DeleteFunc(slices.Clone(best.Machines), func(m machineResult) bool {
		i, isTarget := r.findMachine(m.Machine)
		isBeingRetried := isTarget && !r.targetAt(i).State.Final()
		isBeingReplaced := !isTarget && r.Attempt != nil && slices.Contains(r.Attempt.ReplacedMachines, m.Machine)
		mayEnd := m.State == model.Lost || isBeingRetried || isBeingReplaced ||
			slices.Contains(st.Departed, m.Machine)
		best.Excused += boolToInt(mayEnd)
		return mayEnd
	})
	best.outcome = j.outcomeOf(&best.start, s.definitionOfRun(r))
	for i := range best.Machines {
		if m := &best.Machines[i]; j.countsAsFailure(&best.start, m, &best.outcome) && !st.hasFailedEarlyOn(m.Machine) {
			best.unopened = append(best.unopened, m)
		}
	}
	if !best.outcome.failed || len(best.unopened) == 0 {
		return nil
	}
	// Only a failure that still has people's attention may delay further ones.
	if !j.hasOpenProblem(func(p *problem) bool { return p.Kind == problemFailed && !p.isKnown() && p.Run == num }) {
		best.EarlyNewsMillis = 0
	}
	return best
}

func (st *start) hasFailedEarlyOn(machine string) bool {
	_, found := slices.BinarySearch(st.FailedEarly, machine)
	return found
}

// isCountedAsFailed reports whether the start is part of its job's FailureStreak.
func (st *start) isCountedAsFailed() bool { return st.HasFailed || st.HasFailedEarly }

// FailingRuns returns up to limit unfinished runs whose starts are certain to fail. Each has a failure that happened by
// failedByMillis and is no problem yet, and no open problem that was news after newsByMillis.
func (v *View) FailingRuns(failedByMillis, newsByMillis int64, limit int) (runs []uint64) {
	v.s.unfinished.Scan(func(num uint64, _ struct{}) bool {
		best := v.s.findCertainFailure(num)
		hasWaited := func(m *machineResult) bool {
			return m.Ref.Run != num || best.run.targetAt(m.Ref.Target).EndedMillis <= failedByMillis
		}
		if best != nil && best.EarlyNewsMillis <= newsByMillis && slices.ContainsFunc(best.unopened, hasWaited) {
			runs = append(runs, num)
		}
		return len(runs) < limit
	})
	return runs
}

// openEarlyFailures applies the results so far of an unfinished run to its job's problems, if it is certain to fail.
func (a *applier) openEarlyFailures(num uint64) {
	best := a.s.findCertainFailure(num)
	if best == nil {
		return
	}
	j := a.s.mutableJob(best.run.Job)
	st := j.mutableStartOf(num)
	best.FirstEndMillis = cmp.Or(best.FirstEndMillis, a.env.Millis)
	j.recordNewerResults(&best.start, best.run)
	a.openFailuresOfStart(j, &best.start, best.run, &best.outcome)
	a.endFailuresWhereSucceeded(j, &best.start, best.run)
	j.FailureStreak += boolToInt(!st.isCountedAsFailed())
	st.HasFailedEarly = true
	a.settleProblems(j)

	var opened []string
	for _, m := range best.unopened {
		opened = append(opened, m.Machine)
		// A machine that is known to be dead must not make the next failure wait.
		if p := j.findProblem(problemFailed, m.Machine); p != nil && a.s.isNews(j, p, a.env.Millis) {
			st.EarlyNewsMillis = a.env.Millis
		}
	}
	st.FailedEarly = mergeSorted(st.FailedEarly, opened, cmp.Compare)
	a.markJobChanged(j, nil)
}

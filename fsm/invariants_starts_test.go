package fsm

import (
	"cmp"
	"slices"

	"github.com/syscollective/saltpeter/internal/model"
)

// checkStartsAndProblems checks that the records of starts agree with the runs, and that no job that needs a report is
// missing from the index.
func checkStartsAndProblems(t testingT, s *state) {
	t.Helper()
	if !s.usesStarts() {
		return
	}
	if s.openFailures.Len() > 0 {
		t.Fatalf("failures of the older rules remain: %+v", s.openFailures.Items())
	}

	for _, r := range s.runs.all() {
		if r.Cause == model.CauseExec || (r.State.Final() && !r.awaitsRetry()) {
			continue
		}
		j, _ := s.jobs.Get(r.Job)
		if st := j.startOf(r.Num); st == nil || !st.Open || st.lastAttempt() != r.Num {
			t.Fatalf("run %d is unfinished or awaits a retry, but its start is %+v", r.Num, st)
		}
	}
	for _, j := range s.jobs.Values() {
		checkStartsOfJob(t, s, j)
		checkProblemsOfJob(t, s, j)
	}
}

func checkStartsOfJob(t testingT, s *state, j *job) {
	t.Helper()
	if !slices.IsSortedFunc(j.Starts, func(a, b start) int { return cmp.Compare(a.number(), b.number()) }) {
		t.Fatalf("the starts of %s are out of order: %+v", j.Name, j.Starts)
	}
	for i := range j.Starts {
		st := &j.Starts[i]
		last, ok := s.runs.Get(st.lastAttempt())
		isRunning := ok && !last.State.Final()
		if st.Running != isRunning || st.Open != (isRunning || (ok && last.awaitsRetry())) {
			t.Fatalf("start %+v of %s disagrees with its last run %+v", st, j.Name, last)
		}
		if !isStrictlySorted(st.Machines, compareMachineResults) {
			t.Fatalf("start %+v of %s has machines out of order, or twice", st, j.Name)
		}
	}
}

func checkProblemsOfJob(t testingT, s *state, j *job) {
	t.Helper()
	if !isStrictlySorted(j.Problems, compareProblems) || !isStrictlySorted(j.NewerResults, compareNewerResults) {
		t.Fatalf("%s has problems %+v or results %+v out of order, or twice", j.Name, j.Problems, j.NewerResults)
	}
	if slices.ContainsFunc(j.Problems, func(p problem) bool { return p.Reported }) && j.Alert == nil {
		t.Fatalf("%s has reported problems, but no alert: %+v", j.Name, j.Problems)
	}
	if !j.Active && j.hasOpenProblem(anyProblem) {
		t.Fatalf("the removed job %s has open problems: %+v", j.Name, j.Problems)
	}

	u := s.findUnreported(j, maxMillis)
	if _, isIndexed := s.unreportedJobs.Get(j.Name); !isIndexed &&
		(u.HasNewProblem || u.HasEndedProblem || u.Requested) {
		t.Fatalf("%s needs a report (%+v), but is not in the index", j.Name, u)
	}
}

func isStrictlySorted[T any](list []T, compare func(a, b T) int) bool {
	for i := 1; i < len(list); i++ {
		if compare(list[i-1], list[i]) >= 0 {
			return false
		}
	}
	return true
}

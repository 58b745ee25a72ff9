package fsm

import (
	"github.com/syscollective/saltpeter/internal/model"
)

// openFailureModel is a reference model that derives the open failures of Rules3 to Rules5 from the runs alone. A
// machine that failed in a run keeps failing until it succeeds in that run or a later one, or the whole job succeeds.
type openFailureModel struct {
	// finishedBefore holds the runs that had already finished when the model was created.
	finishedBefore map[uint64]bool
	// lastSuccess maps a job and a machine to the newest run that succeeded there.
	lastSuccess map[[2]string]uint64
	// wholeJobSuccesses maps a job to the runs in which the whole job succeeded, and each such run to the machines that
	// it skipped because of overlap.
	wholeJobSuccesses map[string]map[uint64]map[string]bool

	// overwritten holds the jobs in which, before Rules5, a failed launch may have replaced a newer run's failure.
	overwritten map[string]bool
	// firstAttempt maps each retry to the first run in its chain of attempts.
	firstAttempt map[uint64]uint64
	// catchUps holds the catch-up runs and their retries. A retry of the scheduled run doesn't clear their failures.
	catchUps map[uint64]bool
	// clearingRunBefore maps each failure that was open at the last check to its newest clearing run then. If runs
	// overlap, an older run can fail after a newer one has succeeded, and that success clears nothing.
	clearingRunBefore map[openFailure]uint64
}

func newOpenFailureModel(s *state) *openFailureModel {
	m := &openFailureModel{
		finishedBefore:    make(map[uint64]bool),
		lastSuccess:       make(map[[2]string]uint64),
		wholeJobSuccesses: make(map[string]map[uint64]map[string]bool),
	}
	m.overwritten = make(map[string]bool)
	m.firstAttempt = make(map[uint64]uint64)
	m.catchUps = make(map[uint64]bool)
	for _, r := range s.runs.all() {
		m.finishedBefore[r.Num] = r.State.Final()
	}
	return m
}

// recordRun copies what the model needs from r, because retention may delete the run later.
func (m *openFailureModel) recordRun(s *state, r *run) {
	if j, ok := s.jobs.Get(r.Job); ok && r.State == model.RunLaunchFailed && !s.rulesActive(CodeRules5) {
		m.overwritten[r.Job] = m.overwritten[r.Job] || j.Runs[len(j.Runs)-1] > r.Num
	}
	if r.retryNumber() > 0 && m.firstAttempt[r.Num] == 0 {
		// Use 1 if retention has deleted the first run.
		m.firstAttempt[r.Num] = max(s.runs.runNumByID(r.Attempt.First), 1)
	}
	if s.firstAttemptOf(r).Cause == model.CauseCatchUp {
		m.catchUps[r.Num] = true
	}
	skipped := make(map[string]bool)
	for i := range r.numTargets() {
		switch t := r.targetAt(i); t.State {
		case model.OK:
			key := [2]string{r.Job, t.machine.Value()}
			m.lastSuccess[key] = max(m.lastSuccess[key], r.Num)
		case model.Overlapping:
			skipped[t.machine.Value()] = true
		}
	}
	if r.State == model.RunOK && s.isFullRunOfJob(r) {
		if m.wholeJobSuccesses[r.Job] == nil {
			m.wholeJobSuccesses[r.Job] = make(map[uint64]map[string]bool)
		}
		m.wholeJobSuccesses[r.Job][r.Num] = skipped
	}
}

// newestClearingRun returns the newest run that cleared the job's failures on machine, or 0 if there is none.
func (m *openFailureModel) newestClearingRun(job, machine string) uint64 {
	newest := m.lastSuccess[[2]string{job, machine}]
	for num, skipped := range m.wholeJobSuccesses[job] {
		if !skipped[machine] {
			newest = max(newest, num)
		}
	}
	return newest
}

func (m *openFailureModel) check(t testingT, s *state) {
	t.Helper()
	for _, r := range s.runs.all() {
		m.recordRun(s, r)
	}
	for _, r := range s.runs.all() {
		if !countsAsJobFailure(r) || m.finishedBefore[r.Num] || m.overwritten[r.Job] {
			continue
		}
		for i := range r.numTargets() {
			tgt := r.targetAt(i)
			if !tgt.isFailure() || (tgt.State == model.Unreachable && r.IgnoredUnreachable > 0) ||
				m.newestClearingRun(r.Job, tgt.machine.Value()) >= r.Num {
				continue
			}
			failure, _ := s.openFailures.Get(openFailure{Job: r.Job, Machine: tgt.machine.Value()})
			if failure.ConfirmedRun < r.Num {
				t.Fatalf("%s was %s in %s and not ok since, but its open failure is %+v",
					tgt.machine.Value(), tgt.State, r.ID, failure)
			}
		}
	}
	previous := m.clearingRunBefore
	m.clearingRunBefore = make(map[openFailure]uint64)
	for _, failure := range s.openFailures.Items() {
		j, ok := s.jobs.Get(failure.Job)
		// A run that began between two attempts may take a failure over, and is then older than the retry.
		first := m.firstAttempt[failure.ConfirmedRun]
		yielded := s.rulesActive(CodeRules5) && first != 0 && first < failure.LastRun
		// An old run can reopen a failure that was cleared, before a run between the two finishes and confirms it.
		num := m.newestClearingRun(failure.Job, failure.Machine)
		reopened := num > failure.LastRun
		if !ok || (failure.ConfirmedRun > failure.LastRun && !m.overwritten[failure.Job] && !yielded && !reopened) ||
			failure.LastRun > s.LastRun {
			t.Fatalf("open failure %+v has no job or inconsistent run numbers; job = %+v", failure, j)
		}
		key := openFailure{Job: failure.Job, Machine: failure.Machine, LastRun: failure.LastRun}
		m.clearingRunBefore[key] = num
		keptByRetry := m.catchUps[failure.LastRun] && m.firstAttempt[num] != 0
		if before, wasOpen := previous[key]; wasOpen && num >= failure.LastRun && num != before && !keptByRetry {
			t.Fatalf("failure %+v is still open although run %d cleared it", failure, num)
		}
	}
	for _, j := range s.jobs.Values() {
		r, ok := s.runs.Get(j.StatusRun)
		// A retry on some machines can be ok, and still leave a tolerated or busy machine's failure open.
		isPartialRetry := ok && r.retryNumber() > 0 && (!s.isFullRunOfJob(r) || r.Counts[model.Overlapping] > 0)
		if ok && r.State == model.RunOK && s.newestFailedRun(j.Name) != 0 && !isPartialRetry {
			t.Fatalf("job %s has open failures %+v, but its status run %d is ok",
				j.Name, s.openFailuresOf(j.Name), r.Num)
		}
	}
}

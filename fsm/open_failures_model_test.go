package fsm

import (
	"github.com/syscollective/saltpeter"
)

// owedModel says from runs alone where jobs fail: a machine that went wrong in a run fails until it was ok in that one or a later one, or until
// the whole job was.
type owedModel struct {
	before map[uint64]bool                       // runs that were over when the rule began
	ok     map[[2]string]uint64                  // job and machine → the newest run that settled it
	whole  map[string]map[uint64]map[string]bool // job → successes of the whole job → machines that they left out since the job ran there

	// overwritten has the jobs in which, before Rules5, a failed launch may have replaced a newer run's failure.
	overwritten map[string]bool
	// firstAttempt maps each retry to the first run of its start.
	firstAttempt map[uint64]uint64
}

func newOwedModel(s *state) *owedModel {
	m := &owedModel{before: make(map[uint64]bool), ok: make(map[[2]string]uint64), whole: make(map[string]map[uint64]map[string]bool)}
	m.overwritten = make(map[string]bool)
	m.firstAttempt = make(map[uint64]uint64)
	for _, r := range s.runs.all() {
		m.before[r.Num] = r.State.Final()
	}
	return m
}

// see remembers successes: retention may drop their runs.
func (m *owedModel) see(s *state, r *run) {
	if j, ok := s.jobs.Get(r.Job); ok && r.State == saltpeter.RunLaunchFailed && !s.follows(CodeRules5) {
		m.overwritten[r.Job] = m.overwritten[r.Job] || j.Runs[len(j.Runs)-1] > r.Num
	}
	if r.retryNumber() > 0 && m.firstAttempt[r.Num] == 0 {
		m.firstAttempt[r.Num] = max(s.runs.numberOf(r.Attempt.First), 1) // 1 if retention has deleted it
	}
	left := make(map[string]bool)
	for i := range r.numTargets() {
		switch t := r.targetAt(i); t.State {
		case saltpeter.OK:
			key := [2]string{r.Job, t.machine.Value()}
			m.ok[key] = max(m.ok[key], r.Num)
		case saltpeter.Overlapping:
			left[t.machine.Value()] = true
		}
	}
	if r.State == saltpeter.RunOK && s.coversWholeJob(r) {
		if m.whole[r.Job] == nil {
			m.whole[r.Job] = make(map[uint64]map[string]bool)
		}
		m.whole[r.Job][r.Num] = left
	}
}

// settled gives the newest run that settled a machine.
func (m *owedModel) settled(job, machine string) uint64 {
	newest := m.ok[[2]string{job, machine}]
	for num, left := range m.whole[job] {
		if !left[machine] {
			newest = max(newest, num)
		}
	}
	return newest
}

func (m *owedModel) check(t failer, s *state) {
	t.Helper()
	for _, r := range s.runs.all() {
		m.see(s, r)
	}
	for _, r := range s.runs.all() {
		for i := uint32(0); i < r.numTargets() && runFailed(r) && !m.before[r.Num] && !m.overwritten[r.Job]; i++ {
			tg := r.targetAt(i)
			if !tg.isFailure() || tg.State == saltpeter.Unreachable && r.Ignored > 0 || m.settled(r.Job, tg.machine.Value()) >= r.Num {
				continue
			}
			if d, _ := s.openFailures.Get(openFailure{Job: r.Job, Machine: tg.machine.Value()}); d.ConfirmedRun < r.Num {
				t.Fatalf("%s was %s in %s and not ok since, and the job owes it %+v", tg.machine.Value(), tg.State, r.ID, d)
			}
		}
	}
	for _, d := range s.openFailures.Items() {
		j, ok := s.jobs.Get(d.Job)
		// A run that began between two attempts may take a failure over, and is then older than the retry.
		first := m.firstAttempt[d.ConfirmedRun]
		yielded := s.follows(CodeRules5) && first != 0 && first < d.LastRun
		if !ok || (d.ConfirmedRun > d.LastRun && !m.overwritten[d.Job] && !yielded) || d.LastRun > s.LastRun {
			t.Fatalf("%+v is owed by %+v", d, j)
		}
		if num := m.settled(d.Job, d.Machine); num >= d.LastRun {
			t.Fatalf("%+v is owed, and run %d was ok", d, num)
		}
	}
	for _, j := range s.jobs.Values() {
		if r, ok := s.runs.Get(j.StatusRun); ok && r.State == saltpeter.RunOK && s.newestFailedRun(j.Name) != 0 {
			t.Fatalf("job %s owes %+v, and its last word is run %d, which is ok", j.Name, s.openFailuresOf(j.Name), r.Num)
		}
	}
}

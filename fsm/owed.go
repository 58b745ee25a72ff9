package fsm

import (
	"cmp"
	"slices"
	"unique"

	"github.com/syscollective/saltpeter"
	"github.com/tidwall/btree"
)

// What do runs on some of a job's machines say about the job? One rule answers that, since Rules3: a machine's failure ends when that machine has
// succeeded, or when the job as a whole has (state.whole). Until then the job owes the machine a success. Whether people are told that a job fails
// or is ok again, what is tried again, whether heartbeat_url is called and what comes after a job starts all follow from what it owes.

// debt is a machine on which a job has failed and not succeeded since. The empty name stands for the job as a whole: it could not be started.
type debt struct {
	_       struct{} `cbor:",toarray"`
	Job     string   `cbor:"-"`
	Machine string
	// Run is the newest run that failed there, or that took the failure over (passOn, yieldToNewerRuns). It may not
	// be over yet, or the job may put up with that.
	Run  uint64
	Sure uint64 // the newest that is over and counts, 0 for none: then nothing is owed
}

func newOwed() *btree.BTreeG[debt] {
	before := func(a, b debt) bool { return a.Job < b.Job || a.Job == b.Job && a.Machine < b.Machine }
	return btree.NewBTreeGOptions(before, btree.Options{NoLocks: true})
}

// owedBy gives what a job owes, by machine.
func (s *state) owedBy(job string) (list []debt) {
	s.eachOwed(job, func(d debt) bool {
		list = append(list, d)
		return true
	})
	return list
}

func (s *state) eachOwed(job string, yield func(debt) bool) {
	s.owed.Ascend(debt{Job: job}, func(d debt) bool { return d.Job == job && yield(d) })
}

// owes reports whether a job owes anything for sure and, with a run, whether that run is why.
func (s *state) owes(job string, run uint64) (found bool) {
	s.eachOwed(job, func(d debt) bool {
		found = d.Sure != 0 && (run == 0 || d.Sure == run)
		return !found
	})
	return found
}

// whole reports whether a run is one of the whole job: on all machines that match, or on as many as the job asks for.
func (s *state) whole(r *run) bool {
	number := s.definition(r.Digest).job.NumberOfTargets
	return len(r.Machines) == 0 || r.Attempt != nil && r.Attempt.Whole || number > 0 && len(r.Machines) >= number
}

// notMatched is what a target says that a person named, and that the job doesn't match. It is no failure of the job.
const notMatched = "not matched by the job's targets"

// wrong reports whether a machine's outcome is a failure.
func (t *target) wrong() bool {
	return t.State.Final() && t.State != saltpeter.OK && !t.State.LeftOut() && t.Text != notMatched
}

// noteResult takes a machine's outcome as soon as it is there: whoever starts the job on it meanwhile settles it before the run is over.
func (s *state) noteResult(r *run, t *target) {
	switch {
	case !s.follows(CodeRules3):
	case t.State == saltpeter.OK:
		s.settle(r.Job, t.machine.Value(), r.Num)
	case t.wrong():
		d, _ := s.owed.Get(debt{Job: r.Job, Machine: t.machine.Value()})
		s.owed.Set(debt{Job: r.Job, Machine: t.machine.Value(), Run: max(d.Run, r.Num), Sure: d.Sure})
	}
}

// settle takes a machine's success: what failed there up to a run is over.
func (s *state) settle(job, machine string, run uint64) {
	switch d, owed := s.owed.Get(debt{Job: job, Machine: machine}); {
	case !owed:
	case d.Run <= run:
		s.owed.Delete(d)
	case d.Sure <= run:
		d.Sure = 0
		s.owed.Set(d)
	}
}

// sumUp takes what a finished run comes to.
func (s *state) sumUp(r *run) {
	whole := s.whole(r)
	switch {
	case !s.follows(CodeRules3):
	case r.State == saltpeter.RunOK && whole:
		s.settleAll(r)
	case r.size() > 0:
		s.sumUpMachines(r)
		if r.State == saltpeter.RunFailed && whole {
			s.settle(r.Job, "", r.Num) // now it is known where
		}
	case !wentWrong(r), r.retries() > 0: // what a retry was for is owed already
	case len(r.Machines) == 0:
		s.oweLaunch(r, "")
	case r.State == saltpeter.RunLaunchFailed:
		for _, machine := range r.Machines {
			s.oweLaunch(r, machine)
		}
	}
}

// oweLaunch records that a run could not be launched on a machine. Before Rules5, that replaced a newer run's failure.
func (s *state) oweLaunch(r *run, machine string) {
	d := debt{Job: r.Job, Machine: machine, Run: r.Num, Sure: r.Num}
	if newer, ok := s.owed.Get(d); ok && s.follows(CodeRules5) {
		d.Run, d.Sure = max(d.Run, newer.Run), max(d.Sure, newer.Sure)
	}
	s.owed.Set(d)
}

// settleAll takes a success of the whole job. It says nothing of machines that were left out because the job still runs there.
func (s *state) settleAll(r *run) {
	list := s.owedBy(r.Job)
	if len(list) == 0 {
		return
	}
	busy := make(map[string]bool)
	for i := uint32(0); i < r.size() && len(busy) < int(r.Counts[saltpeter.Overlapping]); i++ {
		if t := r.at(i); t.State == saltpeter.Overlapping {
			busy[t.machine.Value()] = true
		}
	}
	for _, d := range list {
		if !busy[d.Machine] {
			s.settle(d.Job, d.Machine, r.Num)
		}
	}
}

// sumUpMachines has the failures of a run that went wrong count, but for unreachable machines that its job puts up with.
func (s *state) sumUpMachines(r *run) {
	for i := uint32(0); i < r.size() && wentWrong(r); i++ {
		t := r.at(i)
		if !t.wrong() || t.State == saltpeter.Unreachable && r.Ignored > 0 {
			continue
		}
		if d, owed := s.owed.Get(debt{Job: r.Job, Machine: t.machine.Value()}); owed { // else it has succeeded since
			d.Sure = max(d.Sure, r.Num)
			s.owed.Set(d)
		}
	}
}

// passOn has a run's next attempt answer for what it has left.
func (s *state) passOn(r, next *run) {
	for _, d := range s.owedBy(r.Job) {
		if d.Run != r.Num && !s.follows(CodeRules5) {
			continue
		}
		if d.Run == r.Num {
			d.Run = next.Num
		}
		if d.Sure == r.Num {
			d.Sure = next.Num
		}
		s.owed.Set(d)
	}
}

// yieldToNewerRuns is called before r is retried. Where a newer run is in progress on a machine that failed in r, that
// run takes over the failure: its success clears it, and its own retries repeat it. r's retry skips the machine.
func (s *state) yieldToNewerRuns(r *run, def *saltpeter.Job) {
	if !s.follows(CodeRules5) || def.AllowOverlap {
		return
	}
	busy := s.busyMachines(r.Job)
	for _, d := range s.owedBy(r.Job) {
		if newer := s.runs.numberOf(busy[unique.Make(d.Machine)]); d.Run == r.Num && newer > r.Num {
			d.Run = newer
			s.owed.Set(d)
		}
	}
}

// skippedState returns the outcome of a machine that a run must skip: usually skipped, which doesn't count. But if the
// run retries a failure there, the machine still fails. Otherwise the retry would clear that failure without running.
func (s *state) skippedState(r *run, machine string, skipped saltpeter.TargetState) saltpeter.TargetState {
	if !s.follows(CodeRules5) || r.retries() == 0 || len(r.Machines) == 0 {
		return skipped
	}
	if d, _ := s.owed.Get(debt{Job: r.Job, Machine: machine}); d.Run == r.Num && d.Sure != 0 {
		return saltpeter.NotStarted
	}
	return skipped
}

// answersFor reports whether no newer run has dealt with a machine that failed in a run.
func (s *state) answersFor(r *run, t *target) bool {
	d, owed := s.owed.Get(debt{Job: r.Job, Machine: t.machine.Value()})
	return !s.follows(CodeRules3) || owed && d.Run == r.Num
}

// stateSince gives what became of a machine of a finished run: ok, if another run has succeeded there since it failed.
func (s *state) stateSince(r *run, t *target) saltpeter.TargetState {
	if _, owed := s.owed.Get(debt{Job: r.Job, Machine: t.machine.Value()}); s.follows(CodeRules3) && t.wrong() && !owed {
		return saltpeter.OK
	}
	return t.State
}

// newestOwing gives the newest run for which a job owes something, if it is kept and not tried again; 0 for none.
func (s *state) newestOwing(job string) (newest uint64) {
	seen := uint64(0)
	s.eachOwed(job, func(d debt) bool {
		if d.Sure > newest && d.Sure != seen {
			seen = d.Sure
			if r, ok := s.runs.Get(d.Sure); ok && r.State.Final() && !r.TriedAgain() {
				newest = d.Sure
			}
		}
		return true
	})
	return newest
}

// forgetOwed forgets what a job owes that is forgotten itself.
func (s *state) forgetOwed(job string) {
	for _, d := range s.owedBy(job) {
		s.owed.Delete(d)
	}
}

// failsOrWaits reports whether a job fails, or would if no retry was to come: then it may become ok by a run on some machines.
func (s *state) failsOrWaits(j *job) bool { return j.Failures > 0 || len(s.awaiting(j.Name)) > 0 }

// isWholeRunUnresolved reports whether the job's newest run on all machines has failed, and no later run has started
// the jobs that come after it. A failure that a manual run took over is not counted in job.Failures.
func (s *state) isWholeRunUnresolved(j *job) bool {
	if !s.follows(CodeRules5) {
		return false
	}
	for _, num := range slices.Backward(j.Runs[max(0, len(j.Runs)-maxLookBack):]) {
		r, _ := s.runs.Get(num)
		if r.Followed || s.whole(r) {
			return !r.Followed && wentWrong(r)
		}
	}
	return false
}

// isWell reports whether nothing is left that a job owes after a run that is over, and that run is why.
func (a *applier) isWell(j *job, r *run) bool {
	all := r.Tally()
	done := r.State == saltpeter.RunOK || r.State == saltpeter.RunFailed && all[saltpeter.OK] > 0 // others have settled where it failed
	return done && !a.restored && !r.TriedAgain() && !a.s.owes(j.Name, 0)
}

// conclude draws the conclusions from a run that is over, or that has another outcome now: first says which. before says that it had failed
// before that, and well that the job is ok by it.
func (a *applier) conclude(j *job, r *run, first, before, well bool) {
	s := a.s
	last, _ := s.runs.Get(j.LastEnd)
	switch about := (saltpeter.Event{Run: r.ID, Ref: saltpeter.TargetRef{Run: r.Num}, Text: r.Text}); {
	case well:
		j.LastEnd = r.Num
		if r.State != saltpeter.RunOK && j.LastOK != 0 {
			j.LastEnd = j.LastOK
		}
		j.Failures = 0
		a.liftKnown(j, "")
		if j.Active {
			a.tellOK(j, r, about)
		}
		a.dropRetriesOf(j.Name, nothingLeft)
	case r.TriedAgain():
	case s.owes(j.Name, 0):
		if newest := s.newestOwing(j.Name); newest != 0 {
			j.LastEnd = newest
		}
		if j.Active && s.owes(j.Name, r.Num) {
			a.tellFailure(j, r, before, about)
			a.startAfterFailure(r)
		}
	default:
		if first && s.whole(r) || last == nil || r.State == saltpeter.RunOK && last.State != saltpeter.RunOK {
			j.LastEnd = r.Num
		}
		own := j.Alert == nil || j.Alert.Kind == saltpeter.AlertLate && s.ofStart(r, j.Alert.Run)
		if j.Active && own && r.State == saltpeter.RunOK { // on some machines: it may have been late
			a.tellOK(j, r, about)
		}
	}
	if newer, ok := s.runs.Get(j.LastOK); ok && s.follows(CodeRules5) && newer.Num > r.Num && newer.Followed {
		well = false // that run has cleared r's failures, and has started the followers
	}
	decides := first || j.Runs[len(j.Runs)-1] == r.Num
	if well || decides && r.State == saltpeter.RunOK && s.whole(r) && !r.TriedAgain() { // whatever else the job owes by now
		a.startFollowers(r)
	}
}

// beginOwing finds out what jobs owe when Rules3 begin, from each one's newest run that decides and those after it.
func (s *state) beginOwing() {
	s.owed = newOwed()
	var names []string
	s.jobs.Scan(func(name string, _ *job) bool {
		names = append(names, name)
		return true
	})
	for _, name := range names {
		j := s.mutJob(name)
		if last := (&View{s}).lastDecided(j); last != nil {
			j.LastEnd = last.Num
		}
		from := s.firstToReplay(j)
		for _, num := range j.Runs {
			if num < from {
				continue
			}
			if r, ok := s.runs.Get(num); ok {
				s.replay(r)
			}
		}
		if j.Alert != nil && j.Alert.Kind == saltpeter.AlertMissed {
			s.oweStart(name)
		}
		if newest := s.newestOwing(name); newest != 0 {
			j.LastEnd, j.Failures = newest, max(j.Failures, 1)
		}
	}
}

// firstToReplay gives the oldest run that still says something of a job when Rules3 begin: the first attempt of the newest start that was ok or
// failed, or an older run that is not over.
func (s *state) firstToReplay(j *job) (from uint64) {
	for _, num := range slices.Backward(j.Runs) {
		r, ok := s.runs.Get(num)
		if !ok || !r.State.Final() || r.TriedAgain() || r.State != saltpeter.RunOK && !wentWrong(r) {
			continue
		}
		if from = num; r.Attempt != nil {
			from = cmp.Or(s.runs.numberOf(r.Attempt.First), from)
		}
		break
	}
	s.going.Ascend(runOf{job: j.Name}, func(o runOf) bool {
		if o.job == j.Name {
			from = min(from, o.num)
		}
		return false
	})
	return from
}

// replay takes the outcomes of a run that ended, or began, before Rules3.
func (s *state) replay(r *run) {
	if r.Attempt != nil && r.Attempt.Number > 0 {
		if before := s.runs.named(r.Parent); before != nil {
			s.passOn(before, r)
		}
	}
	for i := range r.size() {
		s.noteResult(r, r.at(i))
	}
	if r.State.Final() {
		s.sumUp(r)
	}
}

// oweStart notes that a job was due and nobody could start it. That has a number as a run has one, so that only what begins later makes it good.
func (s *state) oweStart(job string) {
	s.LastRun++
	s.owed.Set(debt{Job: job, Run: s.LastRun, Sure: s.LastRun})
}

// maxFailsOn is how many machines are named on which a job fails.
const maxFailsOn = 200

// failsOn names machines for which a job owes something.
func (s *state) failsOn(job string) (machines []string) {
	s.eachOwed(job, func(d debt) bool {
		if d.Sure != 0 {
			machines = append(machines, d.Machine)
		}
		return len(machines) < maxFailsOn
	})
	return machines
}

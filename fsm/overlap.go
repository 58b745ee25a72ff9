package fsm

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"unique"

	"github.com/syscollective/saltpeter"
	"github.com/tidwall/btree"
)

// runOf is a run among those of its job.
type runOf struct {
	job string
	num uint64
}

func newGoing() *btree.BTreeG[runOf] {
	before := func(a, b runOf) bool { return a.job < b.job || a.job == b.job && a.num < b.num }
	return btree.NewBTreeGOptions(before, btree.Options{NoLocks: true})
}

// noteGoing notes whether a run counts for overlap.
func (s *state) noteGoing(r *run) {
	if r.blocksOverlap() {
		s.going.Set(runOf{r.Job, r.Num})
	} else {
		s.going.Delete(runOf{r.Job, r.Num})
	}
}

// eachGoing gives the runs of a job that count for overlap, oldest first.
func (s *state) eachGoing(job string, yield func(*run) bool) {
	s.going.Ascend(runOf{job: job}, func(o runOf) bool {
		r, ok := s.runs.Get(o.num)
		return o.job == job && ok && yield(r)
	})
}

// busyWith gives the machines on which other runs of the same job go on, each with the run. Which runs those are is known, and how many machines
// each has left: what is long over costs nothing.
func (s *state) busyWith(r *run) map[unique.Handle[string]]string {
	busy := make(map[unique.Handle[string]]string)
	s.eachGoing(r.Job, func(other *run) bool {
		if other.Num != r.Num {
			other.eachLeft(func(machine unique.Handle[string]) bool {
				busy[machine] = other.ID
				return true
			})
		}
		if s.follows(CodeRules3) && other.State == saltpeter.RunClaimed && other.Num < r.Num { // it will be there first
			for _, name := range other.Machines {
				busy[unique.Make(name)] = other.ID
			}
		}
		return true
	})
	return busy
}

// busyMachines returns the machines on which any run of a job is in progress, each with that run's id.
func (s *state) busyMachines(job string) map[unique.Handle[string]]string {
	return s.busyWith(&run{Run: saltpeter.Run{Num: math.MaxUint64, Job: job}})
}

// eachLeft gives the machines on which a run goes on.
func (r *run) eachLeft(yield func(unique.Handle[string]) bool) {
	left := r.Counts.Unfinished() + r.Backs
	for i := uint32(0); i < r.size() && left > 0; i++ {
		if t := r.at(i); t.isLeft() {
			if left--; !yield(t.machine) {
				return
			}
		}
	}
}

// silentAfter is how long after its launch a machine that has not asked to start keeps the job from starting on others, in ms.
const silentAfter = 5000

// holdsAll reports whether a run keeps its job from starting anywhere: not if it is for some machines only, as a retry is, or if it has only silent
// ones left while others are done. Those are left out then.
func (s *state) holdsAll(r *run, millis int64) bool {
	c := &r.Counts
	switch {
	case len(r.Machines) > 0 && (s.definition(r.Digest).job.NumberOfTargets == 0 || !s.whole(r)):
		return false
	case c[saltpeter.Launched] == 0, c.Unfinished() > int(c[saltpeter.Launched]), r.Backs > 0, c[saltpeter.OK]+c[saltpeter.Failed]+c[saltpeter.TimedOut] == 0:
		return true
	default:
		launched := r.Batches[len(r.Batches)-1].Millis
		if r.Splay == nil {
			launched += s.definition(r.Digest).job.Splay.Milliseconds()
		}
		return millis < launched+silentAfter
	}
}

// inTheWay names the run that keeps a job that must not overlap from starting on some machines, or on all that it matches; since Rules3 with a
// machine on which it goes on. It is empty if there is none. The run but is not in the way.
func (s *state) inTheWay(j *job, def *saltpeter.Job, machines []string, but *run, millis int64) string {
	active := j.Going
	if but != nil {
		active -= btoi(but.blocksOverlap())
	}
	if active == 0 || def.MayOverlap() {
		return ""
	}
	if !s.follows(CodeRules3) {
		return s.activeRun(j)
	}
	var by *run
	s.eachGoing(j.Name, func(r *run) bool {
		unknown := r.State == saltpeter.RunClaimed && len(r.Machines) == 0
		if r != but && (unknown || len(machines) == 0 && s.holdsAll(r, millis)) {
			by = r
		}
		return by == nil
	})
	if by != nil {
		return by.ID + by.whereLeft()
	}
	overtakes := len(machines) == 0 && but == nil && s.follows(CodeRules5) // see endOvertakenRetries
	if len(machines) == 0 {
		machines = s.foreseen(j, def)
	}
	busy, where := s.busyMachines(j.Name), ""
	for _, name := range machines {
		id := busy[unique.Make(name)]
		if id == "" || (overtakes && s.runs.named(id).isUnstartedRetryOn(name)) {
			return ""
		}
		where = cmp.Or(where, id+" on "+name)
	}
	return where
}

// whereLeft names the machine on which a run goes on, if that is one.
func (r *run) whereLeft() (where string) {
	if r.Counts.Unfinished()+r.Backs == 1 {
		r.eachLeft(func(machine unique.Handle[string]) bool {
			where = " on " + machine.Value()
			return false
		})
	}
	return where
}

// foreseen gives the machines that a job is going to match: those that it names itself, or those of its last run as a whole. There are none if
// nothing says.
func (s *state) foreseen(j *job, def *saltpeter.Job) (names []string) {
	if def.TargetType == "list" || def.TargetType == "glob" && !slices.ContainsFunc(def.Targets, saltpeter.IsPattern) {
		return def.Targets
	}
	for _, num := range slices.Backward(j.Runs[max(0, len(j.Runs)-maxLookBack):]) {
		r, ok := s.runs.Get(num)
		if !ok || len(r.Machines) > 0 || r.size() == 0 || r.Digest != j.Digest || def.NumberOfTargets > 0 {
			continue
		}
		for i := range r.size() {
			if t := r.at(i); t.State != saltpeter.Unmatched {
				names = append(names, t.machine.Value())
			}
		}
		break
	}
	return names
}

// stopAfterFailures ends the machines of a run that had no turn yet, if so many others have failed that the job wants no further batch.
func (a *applier) stopAfterFailures(r *run) {
	def := a.s.definition(r.Digest).job
	c := &r.Counts
	failed, away := c.Counted()-int(c[saltpeter.OK])-r.Down, int(c[saltpeter.Unreachable])-r.Down
	all := c.Total() - c.LeftOut()
	if def.Unreachable.Of(int(c[saltpeter.Unreachable]), all) <= 0 {
		failed -= away
	}
	if !def.StopAfter.Reached(failed, all) {
		return
	}
	why := fmt.Sprintf("the run has stopped after failures on %d of %d machines (stop_after_failures: %s)", failed, all, def.StopAfter)
	for ; r.cursor < r.size(); r.cursor++ {
		if r.at(r.cursor).State == saltpeter.Waiting {
			a.end(r, r.cursor, ending{state: saltpeter.NotStarted, text: why})
		}
	}
}

package fsm

import (
	"fmt"
	"slices"

	"github.com/syscollective/saltpeter"
)

// A run that failed may be tried again by itself, if its job asks for that (saltpeter.Retry). It then has the time at which that is due, and the
// leader proposes RetryRuns when it has come. Whether the retry begins is decided here, from the replicated state alone, and once: a leader that
// comes in between neither forgets it nor repeats it. Several may be to come for a job: each is for what no newer run has dealt with.

// RetryRuns tries runs again whose time has come.
type RetryRuns struct {
	Runs []uint64 `cbor:"1,keyasint" since:"34,retry"`
}

func (c *RetryRuns) apply(a *applier) any {
	if r := a.stale(); r != nil {
		return r
	}
	a.s.liftNow(a.env.Tick() * 1000)
	out := Retried{Runs: make([]uint64, len(c.Runs))}
	for i, num := range c.Runs {
		r := a.s.mutRun(num)
		if r == nil || r.Attempt == nil {
			continue
		}
		if r.awaitsRetry() && r.Attempt.RetryMillis <= a.env.Millis {
			a.retry(r)
		}
		out.Runs[i] = a.s.runs.numberOf(r.Attempt.Next)
	}
	return out
}

// awaitsRetry reports whether a run is to be tried again.
func (r *run) awaitsRetry() bool { return r.Attempt != nil && r.Attempt.RetryMillis != 0 }

func (r *run) retryDue() dated[uint64] { return dated[uint64]{r.Attempt.RetryMillis, r.Num} }

// retries is how many retries there were of a run's start, with itself.
func (r *run) retries() int {
	if r.Attempt == nil {
		return 0
	}
	return r.Attempt.Number
}

func afterRetries(n int) string {
	if n == 1 {
		return ", after a retry"
	}
	return fmt.Sprintf(", after %d retries", n)
}

// planRetry notes when a run that has just failed is tried again.
func (a *applier) planRetry(j *job, r *run) {
	failed := r.State == saltpeter.RunFailed || r.State == saltpeter.RunLaunchFailed
	if !failed || r.KilledBy != "" || !j.Active || a.restored {
		return
	}
	retry := a.s.definition(j.Digest).job.Retry
	some, left := a.s.anyAgain(r, retry.Lost)
	if r.retries() >= retry.Times || r.State == saltpeter.RunFailed && !some {
		return
	}
	attempt := saltpeter.Attempt{First: r.ID, Whole: len(r.Machines) == 0}
	if r.Attempt != nil {
		attempt = *r.Attempt
	}
	r.Attempt = &attempt
	if by := a.s.overtaker(j, r); by != nil {
		attempt.Dropped = overtakenBy(by)
		return
	}
	if r.State == saltpeter.RunFailed && !left {
		attempt.Dropped = nothingLeft
		return
	}
	at := a.env.Millis + retry.Delay.Milliseconds()
	if by := a.s.startBy(r); by != 0 && at > by {
		attempt.Dropped = "a retry would start too late (start_within)"
		return
	}
	attempt.RetryMillis = at
	a.s.noteRetry(r)
}

// noteRetry notes that a run is to be tried again, endRetry that it is not any more.
func (s *state) noteRetry(r *run) {
	s.retries.Set(r.retryDue())
	s.retriesOf.Set(runOf{r.Job, r.Num})
}

func (s *state) endRetry(r *run) {
	s.retries.Delete(r.retryDue())
	s.retriesOf.Delete(runOf{r.Job, r.Num})
}

// awaiting gives the runs of a job that are to be tried again, oldest first.
func (s *state) awaiting(job string) (nums []uint64) {
	s.retriesOf.Ascend(runOf{job: job}, func(o runOf) bool {
		if o.job == job {
			nums = append(nums, o.num)
		}
		return o.job == job
	})
	return nums
}

// overtaker gives the start that has taken the place of a run's retry, nil if there is none. Since Rules3 that is one of the whole job.
func (s *state) overtaker(j *job, r *run) *run {
	for _, num := range slices.Backward(j.Runs) {
		by, ok := s.runs.Get(num)
		if !ok || num <= r.Num {
			return nil
		}
		if by.Counts[saltpeter.Overlapping] > 0 && s.follows(CodeRules5) {
			continue // it skipped busy machines, which r may have to retry
		}
		if !s.follows(CodeRules3) || s.whole(by) && by.retries() == 0 {
			return by
		}
	}
	return nil
}

// anyAgain reports whether any machine of a finished run would be tried again, and whether there is one with which no newer run has dealt.
func (s *state) anyAgain(r *run, lost bool) (some, left bool) {
	for i := uint32(0); i < r.size() && !left; i++ {
		t := r.at(i)
		some = some || (t.again(lost) && (t.wrong() || !s.follows(CodeRules5)))
		left = t.again(lost) && s.answersFor(r, t)
	}
	return some, left
}

// again reports whether a machine of a finished run is to be tried again: it failed, and the command certainly doesn't run there, or with lost
// it may run twice.
func (t *target) again(lost bool) bool {
	switch t.State {
	case saltpeter.Failed, saltpeter.TimedOut, saltpeter.NotStarted, saltpeter.Unreachable, saltpeter.Lost:
		return !t.has(flagBack) && (lost || !t.has(flagAssumed))
	default:
		return false
	}
}

// divide gives the machines of a run on which it is to be tried again, in their order, and counts the others with those of earlier attempts.
func (s *state) divide(r *run, lost bool) (again []string, others saltpeter.Counts) {
	others = r.Attempt.Before
	if r.State == saltpeter.RunLaunchFailed {
		return r.names(), others // it had none yet
	}
	for i := range r.size() {
		if t := r.at(i); t.again(lost) && s.answersFor(r, t) {
			again = append(again, t.machine.Value())
		} else {
			others[s.stateSince(r, t)]++
		}
	}
	return again, others
}

// retry begins the run that tries another again, or says why there is none.
func (a *applier) retry(r *run) {
	j := a.s.mutJob(r.Job)
	if j == nil || !j.Active {
		a.dropRetry(r, "the job is no longer there")
		return
	}
	def := a.s.definition(j.Digest).job
	a.s.yieldToNewerRuns(r, def)
	machines, others := a.s.divide(r, def.Retry.Lost)
	if why := a.whyNoRetry(j, def, r, machines); why != "" {
		a.dropRetry(r, why)
		return
	}
	a.s.endRetry(r)
	was := *r.Attempt
	next := a.newRun(j, def, a.env.Tick())
	next.Machines, next.Parent, next.Cause, next.Actor, next.Origin = machines, r.ID, saltpeter.CauseRetry, a.env.Actor, a.env.Origin
	next.Parameters = r.Parameters
	a.s.inheritAfter(next, r)
	next.Attempt = &saltpeter.Attempt{Number: was.Number + 1, First: was.First, Whole: was.Whole, Before: others}
	if a.redraws(def, r) {
		next.Machines, next.Attempt.Instead = nil, machines
	}
	next.Key = fmt.Sprintf("retry %d of %s", next.Attempt.Number, was.First)
	was.RetryMillis, was.Next = 0, next.ID
	r.Attempt = &was
	a.s.named += len(machines)
	a.touch(r.Num)
	a.s.passOn(r, next)
	a.begin(j, next)
}

// whyNoRetry says what keeps a run from being tried again now, empty for nothing.
func (a *applier) whyNoRetry(j *job, def *saltpeter.Job, r *run, machines []string) string {
	if a.s.follows(CodeRules3) && r.State == saltpeter.RunFailed && len(machines) == 0 && !a.s.owes(j.Name, r.Num) {
		return nothingLeft
	}
	if some, left := a.s.anyAgain(r, def.Retry.Lost); some && !left && a.s.follows(CodeRules5) {
		return "a newer run is in progress on its machines"
	}
	if why := a.s.parameterMismatch(j, r); why != "" {
		return why
	}
	kept, why := a.keptNow(j, def, machines, r)
	switch {
	case r.retries() >= def.Retry.Times:
		return "the job is not tried again any more"
	case kept != 0:
		return why
	case len(machines) == 0 && r.State == saltpeter.RunFailed:
		return a.s.noMachineToRetry()
	case a.s.named+len(machines) > a.s.mostUnpacked():
		return "too many machines are named by runs that have none yet (history_targets)"
	default:
		return ""
	}
}

// dropRetry says that a run is not tried again.
func (a *applier) dropRetry(r *run, why string) {
	a.s.endRetry(r)
	attempt := *r.Attempt
	attempt.RetryMillis, attempt.Dropped = 0, why
	r.Attempt = &attempt
	a.touch(r.Num)
	a.runEvent(r, saltpeter.Event{Type: saltpeter.EventRetryDropped, State: r.State.String(), Text: why})
	if j := a.s.mutJob(r.Job); j != nil && a.s.follows(CodeRules3) {
		a.conclude(j, r, false, false, false)
		return
	}
	a.tellOutcome(r, false)
}

// nothingLeft is why a run is not tried again whose machines other runs have dealt with.
const nothingLeft = "each of its machines has succeeded or failed in another run since"

// dropRetriesOf says of a job's runs that wait for a retry that they have none.
func (a *applier) dropRetriesOf(job, why string) {
	for _, num := range a.s.awaiting(job) {
		a.dropRetry(a.s.mutRun(num), why)
	}
}

// dropRetries says of all runs that wait for one that they are not tried again.
func (a *applier) dropRetries(why string) {
	var nums []uint64
	a.s.retries.Scan(func(d dated[uint64]) bool {
		nums = append(nums, d.what)
		return true
	})
	for _, num := range nums {
		a.dropRetry(a.s.mutRun(num), why)
	}
}

// overtake drops the retries that a job's runs wait for: another start takes their place. Since Rules3 only one of the whole job does so.
// Before, there was one at most, that of the newest run.
func (a *applier) overtake(j *job, by *run) {
	if a.s.follows(CodeRules3) {
		if a.s.whole(by) && by.retries() == 0 {
			a.dropRetriesOf(j.Name, overtakenBy(by))
		}
		return
	}
	if len(j.Runs) == 0 {
		return
	}
	newest := j.Runs[len(j.Runs)-1]
	if r, ok := a.s.runs.Get(newest); ok && r.awaitsRetry() {
		a.dropRetry(a.s.mutRun(newest), overtakenBy(by))
	}
}

// endOvertakenRetries is called when a new run on all machines gets its list. It ends the commands of older retries
// that have not started on these machines, which would otherwise run instead of it, with older parameters.
func (a *applier) endOvertakenRetries(by *run, machines []string) {
	if !a.s.follows(CodeRules5) || len(by.Machines) > 0 || by.retries() > 0 {
		return
	}
	var retries []uint64
	a.s.eachGoing(by.Job, func(r *run) bool {
		if r.Num < by.Num && r.retries() > 0 && r.State == saltpeter.RunRunning {
			retries = append(retries, r.Num)
		}
		return r.Num < by.Num
	})
	for _, num := range retries {
		r := a.s.mutRun(num)
		for _, machine := range machines {
			if r.isUnstartedRetryOn(machine) {
				i, _ := r.find(machine)
				a.end(r, i, ending{state: saltpeter.NotStarted, text: overtakenBy(by)})
			}
		}
		a.finishIfDone(r)
	}
}

// isUnstartedRetryOn reports whether r is a retry whose command on a machine has not been granted yet.
func (r *run) isUnstartedRetryOn(machine string) bool {
	i, ok := r.find(machine)
	return ok && r.retries() > 0 && (r.at(i).State == saltpeter.Waiting || r.at(i).State == saltpeter.Launched)
}

// isRetryOfEditedJob reports whether a run repeats one with another definition. It is false before Rules5.
func (s *state) isRetryOfEditedJob(r *run) bool {
	repeated := s.runs.named(r.Parent)
	return s.follows(CodeRules5) && r.retries() > 0 && repeated != nil && repeated.Digest != r.Digest
}

// noMachineToRetry returns why a failed run isn't retried if no other reason applies.
func (s *state) noMachineToRetry() string {
	if s.follows(CodeRules5) {
		return "it has no failed machine that can be retried"
	}
	return "no machine is left on which it certainly ended"
}

func overtakenBy(r *run) string {
	if r.Tick != 0 {
		return "the next start came first: " + r.ID
	}
	return "another start came first: " + r.ID
}

// correctAttempts tells the later attempts that left a machine out how it ended after all.
func (a *applier) correctAttempts(r *run, i uint32, was saltpeter.TargetState) {
	machine, now := r.at(i).machine.Value(), r.at(i).State
	for r.Attempt != nil && r.Attempt.Next != "" {
		if r = a.s.mutRun(a.s.runs.numberOf(r.Attempt.Next)); r == nil || r.Attempt == nil || r.Attempt.Before[was] == 0 || slices.Contains(r.names(), machine) {
			return
		}
		d, owed := a.s.owed.Get(debt{Job: r.Job, Machine: machine})
		if a.s.follows(CodeRules3) && !owed && r.State != saltpeter.RunOK {
			return // another run has succeeded there before, and that counts already
		}
		if owed && d.Run == r.Num && now == saltpeter.OK {
			a.s.owed.Delete(d)
		}
		attempt := *r.Attempt
		attempt.Before[was]--
		attempt.Before[now]++
		r.Attempt = &attempt
		a.touch(r.Num)
		if r.State.Final() && r.State != saltpeter.RunLaunchFailed {
			a.reassess(r)
		}
	}
}

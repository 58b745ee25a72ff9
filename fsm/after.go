package fsm

import (
	"cmp"
	"slices"

	"github.com/syscollective/saltpeter"
)

// A job may come after others: it starts when runs of those have succeeded, or when one has failed. That happens in the apply of whatever ended the run,
// so that nothing lies between the end and the start in which a leader could be lost.

// followers are the active jobs that start after others, by those others' names.
type followers struct{ success, failure map[string][]string }

func (s *state) followers() followers {
	after := followers{make(map[string][]string), make(map[string][]string)}
	for _, jd := range s.revision.Jobs {
		def := s.definition(jd.Digest)
		if def == nil {
			continue
		}
		for _, before := range def.job.Before() {
			after.success[before] = append(after.success[before], jd.Name)
		}
		if before := def.job.AfterFailure; before != "" {
			after.failure[before] = append(after.failure[before], jd.Name)
		}
	}
	return after
}

// startFollowers starts the jobs that come after one that is ok by a run, once for each run. One that a person started on some machines is
// no success of the whole job, unless since Rules3 it has settled what the job owed.
func (a *applier) startFollowers(r *run) {
	names := a.s.after.success[r.Job]
	whole := len(r.Machines) == 0 || r.Attempt != nil && r.Attempt.Whole
	ok := len(names) > 0 && r.State == saltpeter.RunOK && whole && !r.TriedAgain()
	if !ok && !a.s.follows(CodeRules3) || r.Followed || a.restored {
		return
	}
	r.Followed = true
	for _, name := range names {
		if j := a.s.mutJob(name); a.s.ready(j, r.Job) {
			a.startAfter(j, r.ID)
		}
	}
}

// ready notes that another job has succeeded, and reports whether each has by now after which a job starts.
func (s *state) ready(j *job, other string) bool {
	all := s.definition(j.Digest).job.AfterAll
	if len(all) == 0 {
		return true
	}
	ready := append(slices.Clip(j.Ready), other)
	j.Ready = nil
	for _, name := range all {
		if slices.Contains(ready, name) {
			j.Ready = append(j.Ready, name)
		}
	}
	if len(j.Ready) < len(all) {
		return false
	}
	if !s.follows(CodeRules5) { // since then the start itself clears it, so that a skipped one doesn't
		j.Ready = nil
	}
	return true
}

// forgetSuccess is called when a job fails. Its earlier success no longer counts for jobs that start after a list.
func (s *state) forgetSuccess(job string) {
	if !s.follows(CodeRules5) {
		return
	}
	for _, name := range s.after.success[job] {
		j := s.mutJob(name)
		if i := slices.Index(j.Ready, job); i >= 0 {
			j.Ready = slices.Concat(j.Ready[:i], j.Ready[i+1:])
		}
	}
}

// startAfterFailure starts the jobs that come after a failure, once for each run that is why.
func (a *applier) startAfterFailure(r *run) {
	if !r.Mourned && !a.restored {
		r.Mourned = true
		a.mourn(r.Job, r.ID)
	}
}

// mourn starts the jobs that come after a job's failure. There is no run where nobody could start it.
func (a *applier) mourn(job, run string) {
	a.s.forgetSuccess(job)
	for _, name := range a.s.after.failure[job] {
		a.startAfter(a.s.mutJob(name), run)
	}
}

// startAfter starts a job after a run of another, or records why not.
func (a *applier) startAfter(j *job, after string) {
	def := a.s.definition(j.Digest).job
	if reason, why := a.keptNow(j, def, nil, nil); reason != 0 {
		now := a.env.Tick()
		a.s.forgetSkips(j, now)
		j.InRow = false // ticks of its schedule are counted apart
		a.skip(j, saltpeter.Skip{Reason: reason, First: now, Last: now, Count: 1, Detail: why + "; due after " + cmp.Or(after, "a missed start")})
		j.InRow = false
		return
	}
	next := a.newRun(j, def, a.env.Tick())
	next.Parent, next.Cause, next.Actor, next.Origin = after, saltpeter.CauseAfter, "schedule", a.env.Origin
	a.begin(j, next)
}

// inheritAfter gives a retry or rerun the SP_AFTER of the run that it repeats, which may be nil.
func (s *state) inheritAfter(r, repeated *run) {
	if s.follows(CodeRules5) && repeated != nil && repeated.Job == r.Job {
		r.After = repeated.StartedAfter()
	}
}

// keptNow says what keeps a job from starting at this moment on some machines, or on all that it matches, 0 for nothing. The run but is not in
// its way.
func (a *applier) keptNow(j *job, def *saltpeter.Job, machines []string, but *run) (saltpeter.SkipReason, string) {
	w := a.s.windows.keeping(j.Name, j.Group, func(w *saltpeter.Window) bool { return windowOn(w, a.env.Millis) })
	switch {
	case w != nil && w.Pause:
		return saltpeter.SkipPaused, describeWindow(w)
	case w != nil:
		return saltpeter.SkipMaintenance, describeWindow(w)
	case a.s.shadowed(j.Group):
		return saltpeter.SkipShadow, "another scheduler starts the jobs of this group"
	}
	by, active := a.s.inTheWay(j, def, machines, but, a.env.Millis), j.Going
	if by != "" && but == nil && a.s.mayQueue(j, def) {
		return 0, ""
	}
	if but != nil {
		active -= btoi(but.blocksOverlap())
	}
	if by == "" && active >= a.s.mostUnfinished(j) {
		by = a.s.activeRun(j)
	}
	if by == "" {
		return 0, ""
	}
	return saltpeter.SkipOverlap, by + " goes on"
}

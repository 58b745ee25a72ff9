package fsm

import (
	"slices"

	"github.com/syscollective/saltpeter/internal/model"
)

// MarkKnown is the command that marks a job's open problems as known. They are not reported while the mark lasts.
type MarkKnown struct {
	Job string `cbor:"1,keyasint"`
	// Remark is an optional note from the user.
	Remark string `cbor:"2,keyasint,omitempty"`
	// Unmark makes the command remove the mark instead.
	Unmark bool `cbor:"3,keyasint,omitempty"`
	// ForMillis is how long the mark lasts at most, or 0 if it lasts until the problems end.
	ForMillis int64 `cbor:"4,keyasint,omitempty"`
}

func (c *MarkKnown) apply(a *applier) any {
	j := a.s.mutableJob(c.Job)
	if j == nil || !j.Active {
		return newRefusal(model.CodeNotFound, "job %q not found", c.Job)
	}
	if refusal := a.checkGroupAccess("job "+j.Name, j.Group); refusal != nil {
		return refusal
	}

	if c.Unmark {
		a.clearKnownFailure(j, a.env.Actor)
		return Done{}
	}
	if refusal := a.s.checkJobCanBeMarked(j); refusal != nil {
		return refusal
	}

	mark := model.KnownFailure{
		Remark: sanitizeEventText(c.Remark), Actor: sanitizeEventText(a.env.Actor), Millis: a.env.Millis,
	}
	if c.ForMillis > 0 && a.s.usesStarts() {
		mark.UntilMillis = a.env.Millis + min(c.ForMillis, maxMillis)
	}
	old := j.KnownFailure
	isSameMark := old != nil && old.Remark == mark.Remark && old.Actor == mark.Actor &&
		old.UntilMillis == mark.UntilMillis
	if isSameMark && !j.hasOpenProblem(func(p *problem) bool { return !p.isKnown() }) {
		return Done{}
	}

	j.KnownFailure = &mark
	j.Reports.WasMarked = j.Alert != nil && a.s.tracksNews()
	j.Reports.setNews(0)
	for i := range slices.All(j.mutableProblems()) {
		p := &j.Problems[i]
		p.Marked = p.isOpen()
		p.MarkedSaltStates = p.SaltStates
	}
	if a.s.usesStarts() {
		a.markJobChanged(j, nil)
	}
	a.emitEvent(model.Event{
		Type: model.EventKnownFailureSet, Job: j.Name, Group: j.Group, Actor: mark.Actor, Text: mark.Remark,
	})
	return Done{}
}

// checkJobCanBeMarked refuses to mark a job that has no problem.
func (s *state) checkJobCanBeMarked(j *job) *Refusal {
	if s.usesStarts() {
		if !j.hasOpenProblem(anyProblem) {
			return newRefusal(model.CodeConflict, "job %q has no problem to mark as known", j.Name)
		}
		return nil
	}
	if statusRun, ok := s.runs.Get(j.StatusRun); !ok || statusRun.State == model.RunOK {
		return newRefusal(model.CodeConflict, "job %q does not fail: its last run was ok, or it has none", j.Name)
	}
	return nil
}

func (j *job) hasOnlyKnownProblems() bool {
	return j.hasOpenProblem(anyProblem) && !j.hasOpenProblem(func(p *problem) bool { return !p.isKnown() })
}

func (j *job) hasExpiredMark(nowMillis int64) bool {
	return j.KnownFailure != nil && j.KnownFailure.UntilMillis != 0 && nowMillis >= j.KnownFailure.UntilMillis
}

// clearKnownFailure removes j's known-failure mark, if it has one. The problems that it still covers are then
// reported again.
func (a *applier) clearKnownFailure(j *job, actor string) {
	// No version check is needed: a mark can only exist once every node supports MarkKnown.
	if j.KnownFailure == nil {
		return
	}
	a.emitEvent(model.Event{
		Type:  model.EventKnownFailureCleared,
		Job:   j.Name,
		Group: j.Group,
		Actor: actor,
		Text:  j.KnownFailure.Remark,
	})
	j.KnownFailure = nil
	j.Suspended = slices.Clone(j.Suspended)
	for i := range j.Suspended {
		j.Suspended[i].Marked = false
		j.Suspended[i].MarkedSaltStates = nil
	}

	if !j.hasOpenProblem(func(p *problem) bool { return p.Marked }) {
		return
	}
	for i := range slices.All(j.mutableProblems()) {
		if p := &j.Problems[i]; p.Marked && p.isOpen() {
			p.Marked = false
			p.MarkedSaltStates = nil
			p.Reported = false
			p.Improved = false
		}
	}
	a.s.updateUnreportedIndex(j)
}

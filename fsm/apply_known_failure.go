package fsm

import "github.com/syscollective/saltpeter"

// MarkKnown is the command that marks a job as a known failure. The mark suppresses the job's alerts until the job next
// succeeds.
type MarkKnown struct {
	Job string `cbor:"1,keyasint"`
	// Remark is an optional note from the user.
	Remark string `cbor:"2,keyasint,omitempty"`
	// Off makes the command remove the mark instead.
	Off bool `cbor:"3,keyasint,omitempty"`
}

func (c *MarkKnown) apply(a *applier) any {
	j := a.s.mutableJob(c.Job)
	if j == nil || !j.Active {
		return newRefusal(saltpeter.CodeNotFound, "job %q not found", c.Job)
	}
	if refusal := a.checkGroupAccess("job "+j.Name, j.Group); refusal != nil {
		return refusal
	}

	if c.Off {
		a.clearKnownFailure(j, a.env.Actor)
		return Done{}
	}

	// Only a failing job can be marked.
	statusRun, ok := a.s.runs.Get(j.StatusRun)
	if !ok || statusRun.State == saltpeter.RunOK {
		return newRefusal(saltpeter.CodeConflict, "job %q does not fail: its last run was ok, or it has none", c.Job)
	}

	remark := sanitizeEventText(c.Remark)
	actor := sanitizeEventText(a.env.Actor)
	old := j.KnownFailure
	if old != nil && old.Remark == remark && old.Actor == actor {
		return Done{} // the job already has this mark
	}

	j.KnownFailure = &saltpeter.KnownFailure{Remark: remark, Actor: actor, Millis: a.env.Millis}
	a.emitEvent(saltpeter.Event{
		Type: saltpeter.EventKnownFailureSet, Job: j.Name, Group: j.Group, Actor: actor, Text: remark,
	})
	return Done{}
}

// clearKnownFailure removes j's known-failure mark, if it has one.
func (a *applier) clearKnownFailure(j *job, actor string) {
	// No version check is needed: a mark can only exist once every node supports MarkKnown.
	if j.KnownFailure == nil {
		return
	}
	a.emitEvent(saltpeter.Event{
		Type:  saltpeter.EventKnownFailureCleared,
		Job:   j.Name,
		Group: j.Group,
		Actor: actor,
		Text:  j.KnownFailure.Remark,
	})
	j.KnownFailure = nil
}

// clearKnownFailureIfOK removes a job's "known failure" mark after the run r has succeeded. It does nothing unless r is
// the job's latest finished run.
func (a *applier) clearKnownFailureIfOK(r *run) {
	j := a.s.mutableJob(r.Job)
	if j != nil && r.State == saltpeter.RunOK && j.StatusRun == r.Num {
		const noActor = ""
		a.clearKnownFailure(j, noActor)
	}
}

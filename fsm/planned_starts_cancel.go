package fsm

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/syscollective/saltpeter/internal/model"
)

// A planned start is a manual start that was requested for a later time (see planned_starts.go). This file handles the
// starts that are dropped, which means that they end without a run: they are canceled, or skipped when due. Nobody is
// watching at that time, so the job's channels are notified, unless a user canceled the start.

// CancelPlannedStart is the command that cancels a planned start. It does nothing if the start is already canceled.
type CancelPlannedStart struct {
	ID string `cbor:"1,keyasint"`
}

// Code implements [Command].
func (*CancelPlannedStart) Code() Code { return CodeCancelPlannedStart }

func (c *CancelPlannedStart) apply(a *applier) any {
	p, ok := a.s.planned.byID.Get(c.ID)
	if !ok {
		return newRefusal(model.CodeNotFound, "there is no planned start %s", c.ID)
	}
	if refusal := a.checkGroupAccess("job "+p.Request.Job, a.s.currentGroupOf(p)); refusal != nil {
		return refusal
	}

	switch p.State { // a start that is already canceled matches no case
	case model.StartSkipped:
		return newRefusal(model.CodeConflict, "the planned start %s was already skipped: %s", p.ID, p.Text)
	case model.StartPlanned:
		user := sanitizeEventText(cmp.Or(a.env.Actor, "somebody"))
		event := a.dropPlannedStart(p, model.StartCanceled, "canceled by "+user)
		event.Name = user // see Event.CanceledBy; event.Actor is the user who planned the start
		a.emitEvent(event)
	}
	return Done{}
}

// cancelStartsPlannedByToken cancels the pending starts that were planned by an API token. It is called when that token
// is revoked.
func (a *applier) cancelStartsPlannedByToken(token *model.Token) {
	for _, p := range a.s.planned.allPending() {
		if a.s.isPlannedByToken(p, token) {
			a.dropPlannedStartAndNotify(p, model.StartCanceled, "the token "+token.Name+" was revoked")
		}
	}
}

// isPlannedByToken reports whether token planned p, and not a login or an earlier token with the same name.
func (s *state) isPlannedByToken(p *plannedStart, token *model.Token) bool {
	switch {
	case !s.rulesActive(recordsPlanningToken):
		return p.Actor == token.Name
	case p.TokenHash != nil:
		return *p.TokenHash == token.Hash
	default: // an older start has only the name, origin and time of its request
		return p.Actor == token.Name && p.Origin != "unix socket" && p.PlannedMillis >= token.CreatedMillis
	}
}

// cancelPlannedStartsAfterRestore cancels all pending planned starts after a restore or recovery. The state may be out
// of date, so a start that looks pending may already have run or been canceled.
func (a *applier) cancelPlannedStartsAfterRestore() {
	const reason = "the cluster was restored or recovered"
	for _, p := range a.s.planned.allPending() {
		if p.dueMillis() > a.env.Millis {
			a.dropPlannedStartAndNotify(p, model.StartCanceled, reason)
		} else {
			// An overdue start has probably run, so record the event without notifying anyone.
			event := a.dropPlannedStart(p, model.StartCanceled, reason+", so it may have run")
			a.emitEvent(event)
		}
	}
}

// carryOverPlannedStarts is part of restoring a backup. It copies the planned starts from the old state into the
// restored state s. Pending starts can then be canceled with a notification, instead of vanishing silently.
func (s *state) carryOverPlannedStarts(old *state) {
	// slices.All shows TestApplyIsPure that this loop has a fixed order.
	for _, p := range slices.All(old.planned.byID.Values()) {
		// The backup may have a start with the same ID. Let the idempotency key of that start expire.
		if replaced, ok := s.planned.byID.Get(p.ID); ok {
			s.resetIdempotencyKeyExpiry(replaced, p.PlannedMillis)
		}
		s.planned.put(p)
	}
}

// dropPlannedStart marks p as ended without creating a run. The state argument is StartSkipped or StartCanceled. The
// caller must emit the returned event.
func (a *applier) dropPlannedStart(p *plannedStart, state, reason string) model.Event {
	ended := *p
	ended.State = state
	ended.Text = sanitizeEventText(reason)
	ended.EndedMillis = a.env.Millis
	a.s.planned.put(&ended)
	a.s.resetIdempotencyKeyExpiry(p, a.env.Millis) // the key was kept while p was pending; it now expires in a day

	return model.Event{
		Type:        model.EventStartDropped,
		Job:         p.Request.Job,
		Group:       a.s.currentGroupOf(p),
		Run:         p.ID,
		Actor:       p.Actor,
		SinceMillis: p.dueMillis(),
		State:       state,
		Text:        reason,
	}
}

// dropPlannedStartAndNotify gives up on a planned start that has not run yet, and notifies the job's channels.
func (a *applier) dropPlannedStartAndNotify(p *plannedStart, state, reason string) {
	event := a.dropPlannedStart(p, state, reason)
	a.emitPlannedStartDropped(event, p.Notify)
}

// notifyIfPlannedRunSkippedMachines notifies users if a run that was planned in advance did not run on all of its
// machines. The run must be finished.
//
// Users could easily miss this, because a planned run starts unattended and no later run makes up for it.
func (a *applier) notifyIfPlannedRunSkippedMachines(r *run) {
	wasPlanned := r.PlannedMillis != 0
	if !wasPlanned || r.KilledBy != "" {
		return
	}

	if r.MatchedNoMachine() && r.FailsJob() && a.s.reportsUnmatchedPlannedStartOnce() {
		return
	}

	reason := r.Text // explains why no machine ran
	if r.State != model.RunNoTargets {
		reason = r.describeSkippedMachines()
	}
	// If the user named no machines, a job with number_of_targets may have found enough other ones.
	def := a.s.definitionOfRun(r)
	userNamedMachines := len(r.Machines) > 0
	machinesWithOutcome := r.Counts.Counted() // excludes the skipped ones
	foundEnoughMachines := !userNamedMachines && meetsNumberOfTargets(def, machinesWithOutcome)
	if reason == "" || foundEnoughMachines {
		return
	}

	event := model.Event{
		Type:        model.EventStartDropped,
		Job:         r.Job,
		Group:       r.Group,
		Run:         r.ID,
		Actor:       r.Actor,
		SinceMillis: a.s.scheduledMillis(r),
		State:       model.StartSkipped,
		Text:        reason,
		Counted:     machinesWithOutcome,
	}
	a.emitPlannedStartDropped(event, def.Notify)
}

// describeSkippedMachines summarizes which machines the run skipped, or returns "" if it skipped none. The text is
// meant to follow the word "skipped". For example: "only on web1 (maintenance); the other machines are in run RUN_ID".
func (r *run) describeSkippedMachines() string {
	var example string
	count := 0
	for i := range r.numTargets() {
		t := r.targetAt(i)
		state := t.State
		// A machine that the user named but the job doesn't match is stored as NotStarted. Count it as skipped.
		if t.endReason() == model.ReasonNotMatched {
			state = model.Unmatched
		}
		if !state.IsSkipped() {
			continue
		}
		// Unmatched machines are only worth reporting if the user named the run's machines.
		if state == model.Unmatched && len(r.Machines) == 0 {
			continue
		}
		if count == 0 {
			example = fmt.Sprintf("%s (%s)", t.machineName(), state)
		}
		count++
	}

	switch count {
	case 0:
		return ""
	case 1:
		return fmt.Sprintf("only on %s; the other machines are in run %s", example, r.ID)
	}
	return fmt.Sprintf("only on %d of %d machines, such as %s; the others are in run %s",
		count, r.numTargets(), example, r.ID)
}

// emitPlannedStartDropped emits an event about a planned start that did not run, on some or all of its machines. The
// event goes to the job's current notification channels. If the job was removed, it goes to channelsIfRemoved instead.
func (a *applier) emitPlannedStartDropped(event model.Event, channelsIfRemoved []string) {
	event.Channels = channelsIfRemoved
	if j, ok := a.s.jobs.Get(event.Job); ok && j.Active {
		event.Channels = a.s.definitionByDigest(j.Digest).job.Notify
	}
	if len(event.Channels) == 0 {
		a.emitEvent(event)
		return
	}
	a.emitAlertEvent(event)
}

// currentGroupOf returns the current group of p's job. If the job no longer exists, it returns the group that the job
// had when p was planned.
func (s *state) currentGroupOf(p *plannedStart) string {
	if j, ok := s.jobs.Get(p.Request.Job); ok {
		return j.Group
	}
	return p.Group
}

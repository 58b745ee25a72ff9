package apitest

import (
	"cmp"
	"context"
	"slices"

	"github.com/syscollective/saltpeter/internal/model"
)

// PlanStart implements server.Node. It stores a manual start for a later time. The start happens only when a test calls
// RunPlannedStart.
func (n *Node) PlanStart(_ context.Context, actor model.Actor, req model.StartRequest) (id string, err error) {
	if err := n.recordWrite(actor); err != nil {
		return "", err
	}
	n.updateState(func(state *fakeState) {
		job, jobExists := state.jobs[req.Job]
		previous, isRepeat := state.plansByKey[req.IdempotencyKey]
		switch {
		case isRepeat && (previous.Request.At != req.At || previous.Request.Digest != req.Digest):
			err = model.Errorf(model.CodeMismatch, "idempotency key %q belongs to %s", req.IdempotencyKey, previous.ID)
		case isRepeat:
			id = previous.ID
		case !jobExists:
			err = model.Errorf(model.CodeNotFound, "job %q not found", req.Job)
		case req.At <= fixedNow.Unix():
			err = model.Errorf(model.CodeInvalid, "not planned: the time is in the past")
		default:
			id = formatRunID(req.Job, req.At)
			p := model.PlannedStart{
				ID:            id,
				State:         model.StartPlanned,
				Request:       req,
				Group:         job.Job.Group,
				Actor:         actor.Name,
				Origin:        actor.Origin,
				PlannedMillis: fixedNow.UnixMilli(),
			}
			state.planned[id] = p
			if req.IdempotencyKey != "" {
				state.plansByKey[req.IdempotencyKey] = p
			}
		}
	})
	return id, err
}

// CancelPlannedStart implements server.Node. It cancels a manual start that was planned for a later time. Canceling it
// again does nothing.
func (n *Node) CancelPlannedStart(_ context.Context, actor model.Actor, id string) (err error) {
	if err := n.recordWrite(actor); err != nil {
		return err
	}
	n.updateState(func(state *fakeState) {
		switch p := state.planned[id]; p.State {
		case "": // not in the map
			err = model.Errorf(model.CodeNotFound, "there is no planned start %s", id)
		case model.StartSkipped:
			err = model.Errorf(model.CodeConflict, "the planned start %s was already skipped: %s", id, p.Text)
		case model.StartPlanned:
			state.dropPlannedStart(id, model.StartCanceled, "canceled by "+actor.Name)
		}
	})
	return err
}

// dropPlannedStart marks a planned manual start as skipped or canceled. The state argument must be StartSkipped or
// StartCanceled.
func (s *fakeState) dropPlannedStart(id, state, reason string) {
	p := s.planned[id]
	p.State = state
	p.Text = reason
	p.EndedMillis = fixedNow.UnixMilli()
	s.planned[id] = p
}

// SkipPlannedStart ends a planned start without a run, for the given reason.
func (n *Node) SkipPlannedStart(id, reason string) {
	n.updateState(func(state *fakeState) { state.dropPlannedStart(id, model.StartSkipped, reason) })
}

// RunPlannedStart replaces a planned start with its run, as the leader does when the start is due.
func (n *Node) RunPlannedStart(id string) (run *model.Run) {
	n.updateState(func(state *fakeState) {
		p := state.planned[id]
		delete(state.planned, id)
		run = state.createManualRun(model.Actor{Name: p.Actor, Origin: p.Origin}, &p.Request, p.Request.At)
		run.ClaimedMillis = p.Request.At*1000 + claimDelayMillis
		run.PlannedMillis = p.PlannedMillis
		run.PlannedFor = p.Request.At
	})
	return run
}

// HasIdempotencyKey reports whether a planned start was requested with the given idempotency key. This fake ignores the
// keys of runs that were started immediately.
func (v *fakeStateView) HasIdempotencyKey(key string) bool {
	_, ok := v.plansByKey[key]
	return ok
}

func (v *fakeStateView) PlannedStart(id string) (model.PlannedStart, bool) {
	p, ok := v.planned[id]
	return p, ok
}

func (v *fakeStateView) PlannedStarts(job string) (list []model.PlannedStart) {
	for _, p := range v.planned {
		matchesJob := job == "" || p.Request.Job == job
		if matchesJob && p.State == model.StartPlanned {
			list = append(list, p)
		}
	}
	slices.SortFunc(list, func(a, b model.PlannedStart) int {
		return cmp.Or(cmp.Compare(a.Request.At, b.Request.At), cmp.Compare(a.ID, b.ID))
	})
	return list
}

func (v *fakeStateView) ScanPlannedStarts(afterMillis int64, afterID string, yield func(model.PlannedStart) bool) {
	for _, p := range v.PlannedStarts("") {
		isAfter := cmp.Or(cmp.Compare(p.Request.At*1000, afterMillis), cmp.Compare(p.ID, afterID)) > 0
		if isAfter && !yield(p) {
			return
		}
	}
}

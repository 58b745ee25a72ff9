package apitest

import (
	"context"
	"slices"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/model"
)

// recordWrite records who made a write request. It returns the error set by InjectError, if any.
func (n *Node) recordWrite(actor model.Actor) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.actors = append(n.actors, actor)
	return n.injectedErr
}

// Reload implements server.Node. This fake reads no files and normally reports success. To simulate a failure, add a
// configuration error with SetStatus. Reload ignores that error if force is true.
func (n *Node) Reload(ctx context.Context, actor model.Actor, force bool) (api.FilesRead, error) {
	if err := n.recordWrite(actor); err != nil {
		return api.FilesRead{}, err
	}
	status := n.Status(ctx)
	if force {
		status.Diagnostics = nil
	}
	hasError := slices.ContainsFunc(status.Diagnostics, func(p model.Diagnostic) bool { return p.Level == "error" })
	return api.FilesRead{Node: status.Leader, InForce: !hasError, Problems: status.Diagnostics}, nil
}

// MarkKnown implements server.Node. It marks a job's open problems as known, or removes the mark.
func (n *Node) MarkKnown(_ context.Context, actor model.Actor, job, remark string, unmark bool) error {
	if unmark {
		return n.setMark(actor, job, nil)
	}
	return n.setMark(actor, job, &model.KnownFailure{
		Remark: remark, Actor: actor.Name, Millis: fixedNow.UnixMilli(),
	})
}

// MarkKnownFor is like MarkKnown, but the mark expires after the given duration.
func (n *Node) MarkKnownFor(_ context.Context, actor model.Actor, job, remark string, d time.Duration) error {
	return n.setMark(actor, job, &model.KnownFailure{
		Remark: remark, Actor: actor.Name, Millis: fixedNow.UnixMilli(), UntilMillis: fromNow(d).UnixMilli(),
	})
}

func (n *Node) setMark(actor model.Actor, job string, mark *model.KnownFailure) (err error) {
	if err := n.recordWrite(actor); err != nil {
		return err
	}
	n.updateState(func(state *fakeState) {
		status, _ := state.newSnapshot().Job(job)
		if mark != nil && !status.IsFailing() {
			err = model.Errorf(model.CodeConflict, "job %q has no problem to mark as known", job)
			return
		}
		j := state.jobs[job]
		j.Known = mark
		state.jobs[job] = j
		state.markedRuns[job] = status.LastUnsuccessfulRun
	})
	return err
}

// TestChannel implements server.Node. It reports success for this node and a failure for a second node.
func (n *Node) TestChannel(_ context.Context, actor model.Actor, _ string) ([]api.ChannelTest, error) {
	results := []api.ChannelTest{
		{Node: "sp-1"},
		{Node: "sp-2", Problem: "read the file in webhook_file: no such file or directory"},
	}
	return results, n.recordWrite(actor)
}

// Start implements server.Node. It creates a manual run on the machines that the request names. If the request names
// none, the run has no machines until a test calls AddTargets.
func (n *Node) Start(_ context.Context, actor model.Actor, req model.StartRequest) (*model.Run, error) {
	if err := n.recordWrite(actor); err != nil {
		return nil, err
	}
	var run *model.Run
	var err error
	n.updateState(func(state *fakeState) {
		if _, ok := state.jobs[req.Job]; !ok {
			err = model.Errorf(model.CodeNotFound, "job %q not found", req.Job)
			return
		}

		// A repeated request returns the run that the first one started.
		id := n.runIDByKey[req.IdempotencyKey]
		if req.IdempotencyKey != "" && id != "" {
			run, _ = state.newSnapshot().RunByID(id)
			if run.Job != req.Job || run.Note != req.Note {
				err = model.Errorf(model.CodeMismatch, "idempotency key %q belongs to run %s", req.IdempotencyKey, id).
					WithHint("draw a new key")
			}
			return
		}

		run = state.createManualRun(actor, &req, state.firstUnusedSecond(req.Job))
		n.runIDByKey[req.IdempotencyKey] = run.ID
	})
	return run, err
}

// firstUnusedSecond picks the Unix time to put in the ID of the job's new run. It starts at the current time, and adds
// one second until the ID is unique.
func (s *fakeState) firstUnusedSecond(job string) int64 {
	view := s.newSnapshot()
	for second := fixedNow.Unix(); ; second++ {
		if _, exists := view.RunByID(formatRunID(job, second)); !exists {
			return second
		}
	}
}

func (s *fakeState) createManualRun(actor model.Actor, req *model.StartRequest, idSecond int64) *model.Run {
	run := s.createRun(req.Job, idSecond)
	run.Actor = actor.Name
	run.Origin = actor.Origin
	run.Cause = model.CauseManual
	run.Note = req.Note
	run.IdempotencyKey = req.IdempotencyKey
	run.Machines = req.Machines
	run.Parent = req.Parent
	run.Parameters = req.Parameters
	run.ClaimedMillis = fixedNow.UnixMilli()
	s.addTargets(run, req.Machines)
	return run
}

// Exec implements server.Node. It runs a one-off command by storing def as a job and starting that job. The job
// replaces an earlier one of the same name.
func (n *Node) Exec(
	ctx context.Context, actor model.Actor, def model.Job, req model.StartRequest,
) (*model.Run, error) {
	n.AddJob(def.Name, func(s *model.JobStatus) { s.Job = &def })
	run, err := n.Start(ctx, actor, req)
	if err != nil {
		return nil, err
	}
	n.updateRun(run.Num, func(_ *fakeState, r *model.Run) {
		r.Cause = model.CauseExec
		r.Group = def.Group
		r.Command = def.Command
		run = r
	})
	return run, nil
}

// Kill implements server.Node. Machines that are still waiting to start end immediately. The other unfinished machines
// are only marked as being killed.
func (n *Node) Kill(_ context.Context, actor model.Actor, runNum uint64, machines []string) (int, error) {
	if err := n.recordWrite(actor); err != nil {
		return 0, err
	}

	positions := n.unfinishedTargets(runNum, machines)
	wholeRun := len(machines) == 0
	canceledCatchUp := false
	if wholeRun {
		// Killing a whole run also keeps the machines that missed it from running the job late.
		canceledCatchUp = n.cancelCatchUp(runNum)
	}
	if len(positions) == 0 && !canceledCatchUp {
		return 0, model.Errorf(model.CodeConflict, "the run is finished").
			WithHint("there is nothing left to kill")
	}

	n.updateRun(runNum, func(_ *fakeState, run *model.Run) {
		run.KilledBy = actor.Name
		run.KilledMillis = fixedNow.UnixMilli()
	})
	for _, i := range positions {
		n.UpdateTarget(runNum, i, func(t *model.Target) {
			t.Killing = true
			if t.State == model.Waiting {
				t.State = model.Killed
				t.Code = 143 // as after SIGTERM
				t.EndedMillis = fixedNow.UnixMilli()
			}
		})
	}
	return len(positions), nil
}

// unfinishedTargets returns the indexes of the run's machines that have no result yet. If the machines argument is not
// empty, only those machines are considered.
func (n *Node) unfinishedTargets(runNum uint64, machines []string) (positions []int) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for i, t := range n.state.targets[runNum] {
		isNamed := len(machines) == 0 || slices.Contains(machines, t.Machine)
		if isNamed && !t.State.Final() {
			positions = append(positions, i)
		}
	}
	return positions
}

package apitest

import (
	"context"
	"slices"
	"strconv"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/summary"
)

// recordWrite records the actor of a write, and returns the injected error, if any.
func (n *Node) recordWrite(actor saltpeter.Actor) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.actors = append(n.actors, actor)
	return n.injectedErr
}

// Read implements server.Node.
func (n *Node) Read(_ context.Context, stale bool) (summary.View, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.injectedErr != nil && !stale {
		return nil, n.injectedErr
	}
	return n.state.newSnapshot(), nil
}

// Reload implements server.Node. It reports the configuration files as activated, unless the node's status lists a
// configuration error and force is false.
func (n *Node) Reload(ctx context.Context, actor saltpeter.Actor, force bool) (api.FilesRead, error) {
	if err := n.recordWrite(actor); err != nil {
		return api.FilesRead{}, err
	}
	status := n.Status(ctx)
	if force {
		status.Problems = nil
	}
	hasError := slices.ContainsFunc(status.Problems, func(p saltpeter.Problem) bool { return p.Level == "error" })
	return api.FilesRead{Node: status.Leader, InForce: !hasError, Problems: status.Problems}, nil
}

// MarkKnown implements server.Node.
func (n *Node) MarkKnown(_ context.Context, actor saltpeter.Actor, job, remark string, unmark bool) error {
	if err := n.recordWrite(actor); err != nil {
		return err
	}
	n.updateState(func(state *fakeState) {
		j := state.jobs[job]
		j.Known = nil
		if !unmark {
			j.Known = &saltpeter.KnownFailure{Remark: remark, Actor: actor.Name, Millis: fixedNow.UnixMilli()}
		}
		state.jobs[job] = j
	})
	return nil
}

// TestChannel implements server.Node. It reports success for this node and a failure for a second node.
func (n *Node) TestChannel(_ context.Context, actor saltpeter.Actor, _ string) ([]api.ChannelTest, error) {
	return []api.ChannelTest{
		{Node: "sp-1"}, {Node: "sp-2", Problem: "read the file in webhook_file: no such file or directory"},
	}, n.recordWrite(actor)
}

// Start implements server.Node. If the request names machines, they become the run's targets immediately.
func (n *Node) Start(_ context.Context, actor saltpeter.Actor, req saltpeter.StartRequest) (*saltpeter.Run, error) {
	if err := n.recordWrite(actor); err != nil {
		return nil, err
	}
	var run *saltpeter.Run
	var err error
	n.updateState(func(state *fakeState) {
		if _, ok := state.jobs[req.Job]; !ok {
			err = saltpeter.Errorf(saltpeter.CodeNotFound, "job %q not found", req.Job)
			return
		}
		if id := n.runIDByKey[req.Key]; req.Key != "" && id != "" {
			run, _ = state.newSnapshot().RunByID(id)
			if run.Job != req.Job || run.Note != req.Note {
				err = saltpeter.Errorf(saltpeter.CodeMismatch, "idempotency key %q belongs to run %s", req.Key, id).
					WithHint("draw a new key")
			}
			return
		}
		second := fixedNow.Unix()
		for ; ; second++ {
			if _, exists := state.newSnapshot().RunByID(req.Job + "_" + strconv.FormatInt(second, 10)); !exists {
				break
			}
		}
		run = state.createManualRun(actor, &req, second)
		n.runIDByKey[req.Key] = run.ID
	})
	return run, err
}

func (s *fakeState) createManualRun(actor saltpeter.Actor, req *saltpeter.StartRequest, idSecond int64) *saltpeter.Run {
	run := s.createRun(req.Job, idSecond)
	run.Actor = actor.Name
	run.Origin = actor.Origin
	run.Cause = "manual"
	run.Note = req.Note
	run.Key = req.Key
	run.Machines = req.Machines
	run.Parent = req.Parent
	run.Parameters = req.Parameters
	run.ClaimedMillis = fixedNow.UnixMilli()
	s.addTargets(run, req.Machines)
	return run
}

// BlockOnResource makes one run wait for a resource. The resource has a single slot, and holder is the run that
// occupies it.
func (n *Node) BlockOnResource(run *saltpeter.Run, holder *saltpeter.Run, resource string) {
	n.updateState(func(state *fakeState) {
		state.waitReasons = map[uint64]string{run.Num: resource + " (2nd in line)"}
		state.resources = []saltpeter.ResourceUse{{
			Name:     resource,
			Resource: saltpeter.Resource{Most: 1},
			Used:     1,
			Holders:  []saltpeter.SlotUsage{{Run: holder.ID, Job: holder.Job, Machines: 1}},
			Waiting:  []saltpeter.SlotUsage{{Run: run.ID, Job: run.Job, Machines: 2}},
		}}
	})
}

// Exec implements server.Node. It stores def as a job and starts it. Each call replaces the definition that the
// previous command stored.
func (n *Node) Exec(
	ctx context.Context, actor saltpeter.Actor, def saltpeter.Job, req saltpeter.StartRequest,
) (*saltpeter.Run, error) {
	n.AddJob(def.Name, func(s *saltpeter.JobStatus) { s.Job = &def })
	run, err := n.Start(ctx, actor, req)
	if err != nil {
		return nil, err
	}
	n.updateRun(run.Num, func(_ *fakeState, r *saltpeter.Run) {
		r.Cause = saltpeter.CauseExec
		r.Group = def.Group
		r.Command = def.Command
		run = r
	})
	return run, nil
}

// Kill implements server.Node. Waiting machines end immediately, and the others are marked as being killed.
func (n *Node) Kill(_ context.Context, actor saltpeter.Actor, num uint64, machines []string) (int, error) {
	if err := n.recordWrite(actor); err != nil {
		return 0, err
	}
	view, err := n.Read(context.Background(), true)
	if err != nil {
		return 0, err
	}
	var indexes []int
	for i, t := range view.(*fakeStateView).targets[num] {
		if !t.State.Final() && (len(machines) == 0 || slices.Contains(machines, t.Machine)) {
			indexes = append(indexes, i)
		}
	}
	endedWait := len(machines) == 0 && n.stopAwaitingMachines(num)
	if len(indexes) == 0 && !endedWait {
		return 0, saltpeter.Errorf(saltpeter.CodeConflict, "the run is finished").
			WithHint("there is nothing left to kill")
	}
	n.updateRun(num, func(_ *fakeState, run *saltpeter.Run) {
		run.KilledBy = actor.Name
		run.KilledMillis = fixedNow.UnixMilli()
	})
	for _, i := range indexes {
		n.UpdateTarget(num, i, func(t *saltpeter.Target) {
			t.Killing = true
			if t.State == saltpeter.Waiting {
				t.State = saltpeter.Killed
				t.Code = 143
				t.EndedMillis = fixedNow.UnixMilli()
			}
		})
	}
	return len(indexes), nil
}

// SetWindow implements server.Node.
func (n *Node) SetWindow(_ context.Context, actor saltpeter.Actor, w saltpeter.Window) (saltpeter.Window, error) {
	if err := n.recordWrite(actor); err != nil {
		return w, err
	}
	n.updateState(func(state *fakeState) {
		state.windows = slices.DeleteFunc(slices.Clone(state.windows), func(other saltpeter.Window) bool {
			return !other.File && other.Scope == w.Scope && other.Name == w.Name && other.Pause == w.Pause
		})
		state.windows = append(state.windows, w)
		state.setJobPausedField(w.Name, w.Pause, &w)
	})
	return w, nil
}

// SetWindows implements server.Node.
func (n *Node) SetWindows(
	_ context.Context, actor saltpeter.Actor, windows []saltpeter.Window,
) ([]saltpeter.Window, error) {
	if err := n.recordWrite(actor); err != nil {
		return nil, err
	}
	n.updateState(func(state *fakeState) { state.windows = append(slices.Clone(state.windows), windows...) })
	return windows, nil
}

// setJobPausedField sets the job's Paused field to w, which may be nil to clear the pause. It does nothing if isPause
// is false, which means that the caller is handling a maintenance window and not a pause.
func (s *fakeState) setJobPausedField(job string, isPause bool, w *saltpeter.Window) {
	if status, ok := s.jobs[job]; ok && isPause {
		status.Paused = w
		s.jobs[job] = status
	}
}

// LiftWindow implements server.Node.
func (n *Node) LiftWindow(
	_ context.Context, actor saltpeter.Actor, scope saltpeter.Scope, name string, pause bool,
) (int, error) {
	if err := n.recordWrite(actor); err != nil {
		return 0, err
	}
	lifted := 0
	n.updateState(func(state *fakeState) {
		state.windows = slices.Clone(state.windows)
		for i := range state.windows {
			w := &state.windows[i]
			if w.Scope == scope && w.Name == name && w.Pause == pause && !w.File && w.ActiveAt(fixedNow.UnixMilli()) {
				w.OffMillis = fixedNow.UnixMilli()
				lifted++
			}
		}
		state.setJobPausedField(name, pause, nil)
	})
	return lifted, nil
}

// PutToken implements server.Node.
func (n *Node) PutToken(_ context.Context, actor saltpeter.Actor, t saltpeter.Token) (saltpeter.Token, error) {
	if err := n.recordWrite(actor); err != nil {
		return t, err
	}
	var err error
	n.updateState(func(state *fakeState) {
		if slices.ContainsFunc(state.tokens, func(other saltpeter.Token) bool {
			return other.Name == t.Name && other.RevokedMillis == 0
		}) {
			err = saltpeter.Errorf(saltpeter.CodeConflict, "token %q already exists", t.Name)
			return
		}
		t.Actor = actor.Name
		t.Origin = actor.Origin
		t.CreatedMillis = fixedNow.UnixMilli()
		state.tokens = append(slices.Clone(state.tokens), t)
	})
	return t, err
}

// RevokeTokenKeepingStarts implements server.Node.
func (n *Node) RevokeTokenKeepingStarts(
	_ context.Context, actor saltpeter.Actor, hash saltpeter.Digest,
) (saltpeter.Token, error) {
	if err := n.recordWrite(actor); err != nil {
		return saltpeter.Token{}, err
	}
	var out saltpeter.Token
	n.updateState(func(state *fakeState) {
		state.tokens = slices.Clone(state.tokens)
		for i := range state.tokens {
			if t := &state.tokens[i]; t.Hash == hash {
				t.RevokedMillis = fixedNow.UnixMilli()
				t.RevokedBy = actor.Name
				out = *t
			}
		}
	})
	return out, nil
}

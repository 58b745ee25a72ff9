package apitest

import (
	"context"
	"slices"

	"github.com/syscollective/saltpeter/internal/model"
)

// AddWindow adds a maintenance window or pause directly, as the configuration files would.
func (n *Node) AddWindow(w model.Window) {
	n.updateState(func(state *fakeState) { state.windows = append(state.windows, w) })
}

// SetWindow implements server.Node. It adds a maintenance window or pause, and replaces the caller's with the same
// scope and name. Windows from the configuration files are never replaced.
func (n *Node) SetWindow(_ context.Context, actor model.Actor, w model.Window) (model.Window, error) {
	if err := n.recordWrite(actor); err != nil {
		return w, err
	}
	w.Owner = actor.Owner()
	n.updateState(func(state *fakeState) {
		isReplaced := func(other model.Window) bool {
			return model.WindowFilter{Scope: w.Scope, Name: w.Name, Pause: w.Pause}.Selects(&other, w.Owner)
		}
		state.windows = slices.DeleteFunc(slices.Clone(state.windows), isReplaced)
		state.windows = append(state.windows, w)
		if w.Pause {
			state.setJobPause(w.Name, &w)
		}
	})
	return w, nil
}

// SetWindows implements server.Node. This fake only appends the given maintenance windows. It never replaces existing
// ones.
func (n *Node) SetWindows(
	_ context.Context, actor model.Actor, windows []model.Window,
) ([]model.Window, error) {
	if err := n.recordWrite(actor); err != nil {
		return nil, err
	}
	for i := range windows {
		windows[i].Owner = actor.Owner()
	}
	n.updateState(func(state *fakeState) { state.windows = append(slices.Clone(state.windows), windows...) })
	return windows, nil
}

// LiftWindow implements server.Node.
func (n *Node) LiftWindow(
	_ context.Context, actor model.Actor, filter model.WindowFilter,
) (count int, ended []model.Window, err error) {
	if err := n.recordWrite(actor); err != nil {
		return 0, nil, err
	}
	n.updateState(func(state *fakeState) {
		state.windows = slices.Clone(state.windows)
		for i := range state.windows {
			if w := &state.windows[i]; filter.Selects(w, actor.Owner()) && w.IsOpen(fixedNow.UnixMilli()) {
				w.CanceledMillis = fixedNow.UnixMilli()
				ended = append(ended, *w)
			}
		}
		if filter.Pause && len(ended) > 0 {
			state.setJobPause(filter.Name, nil)
		}
	})
	return len(ended), ended, nil
}

// setJobPause sets the pause in a job's status, if the job exists. A nil pause resumes the job.
func (s *fakeState) setJobPause(job string, pause *model.Window) {
	if status, ok := s.jobs[job]; ok {
		status.Paused = pause
		s.jobs[job] = status
	}
}

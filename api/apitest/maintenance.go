package apitest

import (
	"context"
	"slices"

	"github.com/syscollective/saltpeter"
)

// AddWindow adds a maintenance window or pause directly, as the configuration files would.
func (n *Node) AddWindow(w saltpeter.Window) {
	n.updateState(func(state *fakeState) { state.windows = append(state.windows, w) })
}

// SetWindow implements server.Node. It adds a maintenance window or pause, and replaces an earlier one with the same
// scope and name. Windows from the configuration files are never replaced.
func (n *Node) SetWindow(_ context.Context, actor saltpeter.Actor, w saltpeter.Window) (saltpeter.Window, error) {
	if err := n.recordWrite(actor); err != nil {
		return w, err
	}
	n.updateState(func(state *fakeState) {
		isReplaced := func(other saltpeter.Window) bool {
			return !other.File && other.Scope == w.Scope && other.Name == w.Name && other.Pause == w.Pause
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
	_ context.Context, actor saltpeter.Actor, windows []saltpeter.Window,
) ([]saltpeter.Window, error) {
	if err := n.recordWrite(actor); err != nil {
		return nil, err
	}
	n.updateState(func(state *fakeState) { state.windows = append(slices.Clone(state.windows), windows...) })
	return windows, nil
}

// LiftWindow implements server.Node. It ends the matching maintenance windows or pauses, and returns how many it ended.
// Windows from the configuration files stay.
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
			matches := w.Scope == scope && w.Name == name && w.Pause == pause
			if matches && !w.File && w.ActiveAt(fixedNow.UnixMilli()) {
				w.OffMillis = fixedNow.UnixMilli()
				lifted++
			}
		}
		if pause {
			state.setJobPause(name, nil)
		}
	})
	return lifted, nil
}

// setJobPause sets the pause in a job's status, if the job exists. A nil pause resumes the job.
func (s *fakeState) setJobPause(job string, pause *saltpeter.Window) {
	if status, ok := s.jobs[job]; ok {
		status.Paused = pause
		s.jobs[job] = status
	}
}

package apitest

import (
	"context"
	"io"
	"slices"

	"github.com/syscollective/saltpeter/api/summary"
	"github.com/syscollective/saltpeter/internal/model"
)

type storedOutput struct {
	data []byte
	gaps []model.OutputGap
}

// AppendOutput appends data to the output of the machine at the given position in a run.
func (n *Node) AppendOutput(runNum uint64, position int, data []byte) {
	n.UpdateTarget(runNum, position, func(t *model.Target) { t.StoredBytes += uint64(len(data)) })
	n.updateState(func(state *fakeState) {
		out := state.outputs[model.TargetRef{Run: runNum, Target: uint32(position)}]
		out.data = append(out.data, data...)
	})
}

// AddOutputGap records that some bytes are missing at the current end of a machine's output. The machine is identified
// by its position in the run.
func (n *Node) AddOutputGap(runNum uint64, position int, bytes uint64) {
	n.UpdateTarget(runNum, position, func(t *model.Target) { t.LeftOutBytes += bytes })
	n.updateState(func(state *fakeState) {
		out := state.outputs[model.TargetRef{Run: runNum, Target: uint32(position)}]
		out.gaps = append(out.gaps, model.OutputGap{Offset: int64(len(out.data)), Bytes: bytes})
	})
}

// DropOutput deletes a run's output. If notRestored is true, the output appears to have been missing from a restored
// backup. Otherwise it appears to have been deleted to free space.
func (n *Node) DropOutput(runNum uint64, notRestored bool) {
	var machines int
	n.UpdateRun(runNum, func(r *model.Run) {
		r.OutputDropped = true
		r.OutputNotRestored = notRestored
		machines = r.Counts.Total()
	})

	// Replace each machine's output with one gap of the same size.
	for position := range machines {
		gap := model.OutputGap{Dropped: true, NotRestored: notRestored}
		n.UpdateTarget(runNum, position, func(t *model.Target) {
			t.LeftOutBytes += t.StoredBytes
			t.StoredBytes = 0
			gap.Bytes = t.LeftOutBytes
		})
		n.updateState(func(state *fakeState) {
			out := state.outputs[model.TargetRef{Run: runNum, Target: uint32(position)}]
			out.data, out.gaps = nil, nil
			if gap.Bytes > 0 {
				out.gaps = []model.OutputGap{gap}
			}
		})
	}
}

// Output implements server.Node. It returns a reader for one machine's output, which also sees later additions.
func (n *Node) Output(_ context.Context, ref model.TargetRef) (summary.Output, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.state.outputs[ref] == nil {
		return nil, model.Errorf(model.CodeNotFound, "no output of run %d, target %d", ref.Run, ref.Target)
	}
	return &outputReader{n, ref}, nil
}

// outputReader implements summary.Output for one machine's output in a run.
type outputReader struct {
	node *Node
	ref  model.TargetRef
}

func (r *outputReader) ReadAt(p []byte, off int64) (int, error) {
	r.node.mu.Lock()
	defer r.node.mu.Unlock()
	data := r.node.state.outputs[r.ref].data
	if off >= int64(len(data)) {
		return 0, io.EOF
	}
	n := copy(p, data[off:])
	if n < len(p) {
		return n, io.EOF
	}
	return n, nil
}

func (r *outputReader) Size() int64 {
	r.node.mu.Lock()
	defer r.node.mu.Unlock()
	return int64(len(r.node.state.outputs[r.ref].data))
}

func (r *outputReader) Gaps() []model.OutputGap {
	r.node.mu.Lock()
	defer r.node.mu.Unlock()
	return slices.Clone(r.node.state.outputs[r.ref].gaps)
}

func (r *outputReader) Final() bool {
	r.node.mu.Lock()
	defer r.node.mu.Unlock()
	t := r.node.state.targets[r.ref.Run][r.ref.Target]
	// Back means that the machine was assumed lost, but has reconnected and may print more.
	return t.State.Final() && !t.Reconnected
}

func (r *outputReader) Changed() <-chan struct{} { return r.node.Changed() }

package output

import (
	"errors"
	"io"
	"slices"

	"github.com/syscollective/saltpeter/app/commit"
	"github.com/syscollective/saltpeter/app/peer"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/storage/outlog"
	"github.com/syscollective/saltpeter/sinks"
)

// Store reads the stored output of commands. Each machine in a run has its own output.
//
// The data comes from this node's output log, state.Output(). That log is nil until the node has applied some
// replicated state. While the log is incomplete, [Store.Open] reads from other nodes.
type Store struct {
	peers   *peer.Client
	state   *fsm.Store
	changes *commit.StateChangeNotifier
}

// NewStore returns a Store that reads the command output held by the given state machine.
func NewStore(state *fsm.Store, peers *peer.Client, changes *commit.StateChangeNotifier) Store {
	return Store{state: state, peers: peers, changes: changes}
}

// ReadOutput implements sinks.OutputStore. It reads a target's output from this node's output log.
func (s Store) ReadOutput(ref model.TargetRef, off int64, p []byte) (int, error) {
	n, err := s.readLocalOutput(ref, p, off)
	return n, s.toSinkError(ref, err)
}

// Gaps implements sinks.OutputStore. It returns the places where a target's output is missing.
func (s Store) Gaps(ref model.TargetRef) ([]model.OutputGap, error) {
	gaps, err := s.findOutputGaps(ref)
	return gaps, s.toSinkError(ref, err)
}

// toSinkError converts the error from reading a target's output into the one that package sinks expects:
//   - sinks.ErrOutputPending if this node has yet to fetch the output.
//   - sinks.ErrOutputGone if the target was deleted.
//   - err itself in all other cases.
func (s Store) toSinkError(ref model.TargetRef, err error) error {
	switch {
	case errors.Is(err, outlog.ErrSegmentsMissing):
		return sinks.ErrOutputPending
	case err == nil || errors.Is(err, io.EOF):
		// Reading a deleted target looks like reading empty output, so check that the target still exists.
		if _, ok := s.state.View().Target(ref); !ok {
			return sinks.ErrOutputGone
		}
	}
	return err
}

// outputKey returns the key under which a target's output is stored. It returns false if the target is not in the
// replicated state.
func (s Store) outputKey(ref model.TargetRef) (outlog.Key, bool) {
	return s.state.View().OutputKey(ref)
}

// readLocalOutput reads a target's output from this node's output log. It returns io.EOF at the end, or immediately if
// nothing is stored.
func (s Store) readLocalOutput(ref model.TargetRef, p []byte, off int64) (int, error) {
	outputLog := s.state.Output()
	key, known := s.outputKey(ref)
	if outputLog == nil || !known {
		return 0, io.EOF
	}
	n, err := outputLog.ReadAt(key, p, off)
	if errors.Is(err, outlog.ErrNoOutput) {
		return 0, io.EOF
	}
	return n, err
}

// findOutputGaps returns the places where a target's output is missing, in order.
func (s Store) findOutputGaps(ref model.TargetRef) ([]model.OutputGap, error) {
	view := s.state.View()
	outputLog := s.state.Output()
	target, known := view.Target(ref)
	if outputLog == nil || !known {
		return nil, nil
	}
	omittedBytes := target.LeftOutBytes // cut off at output_limit, or deleted later
	totalBytes := target.StoredBytes + omittedBytes

	// Collect the gaps that are recorded in the output itself.
	var gaps []model.OutputGap
	var dataBytes int64
	var gapBytes uint64
	key, _ := view.OutputKey(ref)
	size, hasSize := outputLog.Stat(key)
	const fromSeq = 0
	err := outputLog.Frames(key, fromSeq, func(f outlog.Frame) bool {
		if foundAll := hasSize && gapBytes == size.Skipped; foundAll {
			dataBytes = int64(size.Stored)
			return false
		}
		switch f.Kind {
		case outlog.Data:
			dataBytes += int64(len(f.Data))
		case outlog.Skip:
			gaps = append(gaps, model.OutputGap{Offset: dataBytes, Bytes: f.Skipped})
			gapBytes += f.Skipped
		}
		return true
	})
	if err != nil && !errors.Is(err, outlog.ErrNoOutput) {
		return gaps, err
	}

	// Output that was deleted, or not restored from a backup, becomes a gap at the beginning. Any stored output came
	// later, from a lost machine that reconnected.
	run, _ := view.Run(ref.Run)
	if run.OutputDropped && gapBytes < omittedBytes {
		dropped := model.OutputGap{
			Bytes:       omittedBytes - gapBytes,
			Dropped:     true,
			NotRestored: run.OutputNotRestored,
		}
		gaps = slices.Insert(gaps, 0, dropped)
		gapBytes = omittedBytes
	}

	// Any other missing bytes become a gap at the end.
	accountedFor := uint64(dataBytes) + gapBytes
	if accountedFor < totalBytes {
		gaps = append(gaps, model.OutputGap{Offset: dataBytes, Bytes: totalBytes - accountedFor})
	}
	return gaps, nil
}

// localOutputReader reads a target's output from this node's output log only.
type localOutputReader struct {
	store Store
	ref   model.TargetRef
}

func (o localOutputReader) ReadAt(p []byte, off int64) (int, error) {
	return o.store.readLocalOutput(o.ref, p, off)
}

// Size returns the current size of the stored output in bytes.
func (o localOutputReader) Size() int64 {
	outputLog := o.store.state.Output()
	if outputLog == nil {
		return 0
	}
	key, _ := o.store.outputKey(o.ref)
	if stat, ok := outputLog.Stat(key); ok {
		return int64(stat.Stored)
	}

	// The output is either absent or damaged, and an empty read tells which. For damaged output, return the expected
	// size. The caller then tries to read, and gets the error.
	_, err := outputLog.ReadAt(key, nil, 0)
	if errors.Is(err, outlog.ErrCorrupt) {
		target, _ := o.store.state.View().Target(o.ref)
		return int64(target.StoredBytes)
	}
	return 0
}

func (o localOutputReader) Gaps() []model.OutputGap {
	gaps, err := o.store.findOutputGaps(o.ref)
	if err != nil {
		return nil // reading the output itself reports the error
	}
	return gaps
}

// Final reports whether the command has ended, and no more output is expected.
func (o localOutputReader) Final() bool {
	target, ok := o.store.state.View().Target(o.ref)
	if !ok {
		return true
	}
	// A target that was assumed lost has a final state, but its output continues if it reconnects.
	reconnected := target.Reconnected
	return target.State.Final() && !reconnected
}

// Changed returns a channel that is closed when there may be new output.
func (o localOutputReader) Changed() <-chan struct{} { return o.store.changes.Next() }

package output

import (
	"errors"
	"io"
	"slices"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/app/commit"
	"github.com/syscollective/saltpeter/app/peer"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/outlog"
	"github.com/syscollective/saltpeter/sinks"
)

// Store is the stored output of all targets: this node's, and what other nodes have of it as long as this one lacks some.
type Store struct {
	peers   *peer.Client
	state   *fsm.Store
	changes *commit.Changes
}

// NewStore gives that of a state machine.
func NewStore(m *fsm.Store, peers *peer.Client, changes *commit.Changes) Store {
	return Store{state: m, peers: peers, changes: changes}
}

// key names a target's output in the store. Of what is not in the replicated state there is none.
func (s Store) key(ref saltpeter.TargetRef) (outlog.Key, bool) {
	return s.state.View().OutputKey(ref)
}

// read reads a target's stored bytes: io.EOF at the end, at once where nothing was stored.
func (s Store) read(ref saltpeter.TargetRef, p []byte, off int64) (int, error) {
	store := s.state.Output()
	key, known := s.key(ref)
	if store == nil || !known {
		return 0, io.EOF
	}
	n, err := store.ReadAt(key, p, off)
	if errors.Is(err, outlog.ErrNoOutput) {
		return 0, io.EOF
	}
	return n, err
}

// gaps tells where bytes were left out, in order. Output that retention deleted or a restore lacked is a gap at the
// beginning, because a lost machine may send more. Other bytes that the store lacks are a gap at the end.
func (s Store) gaps(ref saltpeter.TargetRef) ([]saltpeter.Gap, error) {
	v, store := s.state.View(), s.state.Output()
	t, known := v.Target(ref)
	if store == nil || !known {
		return nil, nil
	}
	var out []saltpeter.Gap
	var off int64
	var left uint64
	key, _ := v.OutputKey(ref)
	err := store.Frames(key, 0, func(f outlog.Frame) bool {
		switch f.Kind {
		case outlog.Data:
			off += int64(len(f.Data))
		case outlog.Skip:
			out = append(out, saltpeter.Gap{Offset: off, Bytes: f.Skipped})
			left += f.Skipped
		}
		return true
	})
	if errors.Is(err, outlog.ErrNoOutput) {
		err = nil
	}
	if r, _ := v.Run(ref.Run); err == nil && r.OutputDropped && left < t.LeftOut {
		gone := saltpeter.Gap{Bytes: t.LeftOut - left, Dropped: true, NotRestored: r.OutputNotRestored}
		out, left = slices.Insert(out, 0, gone), t.LeftOut
	}
	if have, want := uint64(off)+left, t.Stored+t.LeftOut; err == nil && have < want {
		out = append(out, saltpeter.Gap{Offset: off, Bytes: want - have})
	}
	return out, err
}

// local is a target's output as this node has it.
type local struct {
	store Store
	ref   saltpeter.TargetRef
}

func (o local) ReadAt(p []byte, off int64) (int, error) { return o.store.read(o.ref, p, off) }

func (o local) Size() int64 {
	if store := o.store.state.Output(); store != nil {
		key, _ := o.store.key(o.ref)
		if st, ok := store.Stat(key); ok {
			return int64(st.Stored)
		}
		if _, err := store.ReadAt(key, nil, 0); errors.Is(err, outlog.ErrCorrupt) { // its pack is damaged: reading it tells the error
			t, _ := o.store.state.View().Target(o.ref)
			return int64(t.Stored)
		}
	}
	return 0
}

func (o local) Gaps() []saltpeter.Gap {
	gaps, err := o.store.gaps(o.ref)
	if err != nil {
		return nil // the bytes' own read says what is wrong
	}
	return gaps
}

func (o local) Final() bool {
	t, ok := o.store.state.View().Target(o.ref)
	return !ok || t.State.Final() && !t.Back
}

func (o local) More() <-chan struct{} { return o.store.changes.Next() }

// Output is read for a sink.
func (s Store) Output(ref saltpeter.TargetRef, off int64, p []byte) (int, error) {
	n, err := s.read(ref, p, off)
	return n, s.classify(ref, err)
}

// Gaps is read for a sink.
func (s Store) Gaps(ref saltpeter.TargetRef) ([]saltpeter.Gap, error) {
	gaps, err := s.gaps(ref)
	return gaps, s.classify(ref, err)
}

// classify says in a sink's words that retention was faster, or that this node has not fetched the segments yet.
func (s Store) classify(ref saltpeter.TargetRef, err error) error {
	switch {
	case errors.Is(err, outlog.ErrNotHere):
		return sinks.ErrNotYet
	case err == nil || errors.Is(err, io.EOF):
		if _, ok := s.state.View().Target(ref); !ok {
			return sinks.ErrGone
		}
	}
	return err
}

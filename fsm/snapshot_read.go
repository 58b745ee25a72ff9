package fsm

import (
	"bufio"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"hash"
	"io"
)

// Restore implements raft.FSM. It builds a new state from the snapshot, and then replaces the current state with it. On
// an error, the current state is kept.
//
// The current state is also kept if it is newer than the snapshot. A node that has just replayed its log can be ahead
// of the leader's snapshot, and readers must never see the state go backward.
func (st *Store) Restore(rc io.ReadCloser) error {
	defer rc.Close()
	var size byteCounter
	s, head, err := readSnapshot(io.TeeReader(rc, &size), st.View().s.runs.runPackingConfig)
	if err != nil {
		return err
	}
	st.snapshotSize.Store(int64(size))
	if st.AppliedIndex() > s.Index {
		return nil
	}
	oldEpoch := st.View().Epoch()
	if err := st.replaceState(s, head); err != nil {
		return err
	}
	st.opts.Changed(Change{Index: s.Index, Plan: true, Whole: true, Epoch: oldEpoch != 0 && oldEpoch != s.Epoch})
	return nil
}

// replaceState makes s the current state. It also resets the output store and the change feed to the segments listed in
// the snapshot's header.
func (st *Store) replaceState(s *state, head *snapshotHeaderRecord) (err error) {
	st.mu.Lock()
	defer st.mu.Unlock()
	if st.output == nil {
		err = st.openSegments(&head.Outputs, &head.Events)
	} else if err = errors.Join(st.output.Restore(head.Outputs), st.feed.Restore(head.Events)); err != nil {
		st.halt(err) // the segments may already have been replaced, so the old state is unusable
	}
	if err != nil {
		return fmt.Errorf("restore segments: %w", err)
	}
	st.state, st.view = s, nil
	return nil
}

// readSnapshot reads and validates a whole snapshot.
func readSnapshot(r io.Reader, p runPackingConfig) (*state, *snapshotHeaderRecord, error) {
	br := bufio.NewReaderSize(r, 256<<10)
	sr := &snapshotReader{r: br, sum: sha256.New()}
	magic := sr.readBytes(len(snapshotMagic) + 1)
	if sr.err != nil {
		return nil, nil, fmt.Errorf("%w: %w", ErrSnapshot, sr.err)
	}
	if string(magic[:len(snapshotMagic)]) != snapshotMagic {
		return nil, nil, fmt.Errorf("%w: not a snapshot of this program", ErrSnapshot)
	}
	if v := magic[len(snapshotMagic)]; v != snapshotVersion {
		return nil, nil, fmt.Errorf("%w: %w: format version %d (this program reads %d)",
			ErrSnapshot, ErrNewer, v, snapshotVersion)
	}
	loader := newSnapshotLoader(p)
	for {
		kind, body := sr.readRecord()
		if sr.err != nil {
			return nil, nil, fmt.Errorf("%w: %w", ErrSnapshot, sr.err)
		}
		if kind == kindEnd {
			break
		}
		if err := loader.loadRecord(kind, body); err != nil {
			return nil, nil, fmt.Errorf("%w: %w", ErrSnapshot, err)
		}
	}
	want := sr.sum.Sum(nil)
	got := make([]byte, len(want))
	if _, err := io.ReadFull(br, got); err != nil || string(got) != string(want) {
		return nil, nil, fmt.Errorf("%w: the checksum is wrong", ErrSnapshot)
	}
	if _, err := br.ReadByte(); err != io.EOF {
		return nil, nil, fmt.Errorf("%w: bytes after its end", ErrSnapshot)
	}
	if err := loader.finish(); err != nil {
		return nil, nil, fmt.Errorf("%w: %w", ErrSnapshot, err)
	}
	return loader.s, loader.head, nil
}

type snapshotReader struct {
	r   *bufio.Reader
	sum hash.Hash
	err error
}

// readBytes reads n bytes into a new slice, and adds them to the checksum.
func (r *snapshotReader) readBytes(n int) []byte {
	b := make([]byte, n)
	if r.err == nil {
		if _, r.err = io.ReadFull(r.r, b); errors.Is(r.err, io.EOF) {
			r.err = io.ErrUnexpectedEOF
		}
		r.sum.Write(b)
	}
	return b
}

func (r *snapshotReader) readRecord() (recordKind, []byte) {
	n, err := binary.ReadUvarint(r)
	if err != nil {
		r.err = errors.Join(r.err, err)
		return 0, nil
	}
	if n == 0 || n > maxRecordBytes {
		r.err = fmt.Errorf("a record of %d bytes", n)
		return 0, nil
	}
	b := r.readBytes(int(n))
	return recordKind(b[0]), b[1:]
}

// ReadByte implements io.ByteReader, so that the bytes that binary.ReadUvarint reads are added to the checksum.
func (r *snapshotReader) ReadByte() (byte, error) {
	b := r.readBytes(1)
	return b[0], r.err
}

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

// This file reads a snapshot and verifies its framing (see snapshot.go for the format). A snapshotLoader builds the
// state from the records.

// Restore implements raft.FSM. It replaces the current state with the one in the snapshot. It keeps the current state
// on an error, and also if that state is newer than the snapshot.
func (st *Store) Restore(rc io.ReadCloser) error {
	defer rc.Close()
	var size byteCounter
	packing := st.View().s.runs.runPackingConfig
	s, head, err := readSnapshot(io.TeeReader(rc, &size), packing)
	if err != nil {
		return err
	}
	st.snapshotSize.Store(int64(size))

	// A node that has just replayed its log can be ahead of the leader's snapshot. Readers must never see the state go
	// backward.
	if st.AppliedIndex() > s.Index {
		return nil
	}

	oldEpoch := st.View().Epoch()
	if err := st.replaceState(s, head); err != nil {
		return err
	}
	epochChanged := oldEpoch != 0 && oldEpoch != s.Epoch // the epoch of an empty state is 0
	// Any run may have changed (Whole), and the leader must plan its schedule again (Plan).
	st.opts.OnChange(Change{Index: s.Index, NeedsReplan: true, StateReplaced: true, NewEpoch: epochChanged})
	return nil
}

// replaceState makes s the current state. It also resets the output store and the change feed to the files that the
// snapshot's header lists.
func (st *Store) replaceState(s *state, head *snapshotHeaderRecord) (err error) {
	st.mu.Lock()
	defer st.mu.Unlock()
	if st.output == nil { // neither the output store nor the feed is open yet
		err = st.openSegments(&head.Outputs, &head.Events)
	} else {
		err = errors.Join(st.output.Restore(head.Outputs), st.feed.Restore(head.Events))
		if err != nil {
			st.halt(err) // the files may already have been replaced, so the old state is unusable
		}
	}
	if err != nil {
		return fmt.Errorf("restore segments: %w", err)
	}

	st.state = s
	st.view = nil // drop the cached view of the old state
	return nil
}

// readSnapshot reads and validates a whole snapshot. Every error wraps ErrSnapshot.
func readSnapshot(r io.Reader, packing runPackingConfig) (*state, *snapshotHeaderRecord, error) {
	reader := &snapshotReader{r: bufio.NewReaderSize(r, snapshotBufferBytes), sum: sha256.New()}
	loader := newSnapshotLoader(packing)
	if err := reader.readInto(loader); err != nil {
		return nil, nil, fmt.Errorf("%w: %w", ErrSnapshot, err)
	}
	return loader.s, loader.head, nil
}

// snapshotReader reads a snapshot and computes its checksum. It keeps the first read error in err.
type snapshotReader struct {
	r   *bufio.Reader
	sum hash.Hash
	err error
}

// readInto reads the whole snapshot, and passes its records to loader.
func (r *snapshotReader) readInto(loader *snapshotLoader) error {
	if err := r.checkMagicAndVersion(); err != nil {
		return err
	}
	for {
		kind, body := r.readRecord()
		if r.err != nil {
			return r.err
		}
		if kind == kindEnd {
			break
		}
		if err := loader.loadRecord(kind, body); err != nil {
			return err
		}
	}
	if err := r.checkChecksumAndEnd(); err != nil {
		return err
	}
	return loader.finish()
}

func (r *snapshotReader) checkMagicAndVersion() error {
	prefix := r.readBytes(len(snapshotMagic) + 1)
	if r.err != nil {
		return r.err
	}
	magic := prefix[:len(snapshotMagic)]
	version := prefix[len(snapshotMagic)]
	if string(magic) != snapshotMagic {
		return errors.New("not a snapshot of this program")
	}
	if version != snapshotVersion {
		return fmt.Errorf("%w: format version %d (this program reads %d)", ErrNewer, version, snapshotVersion)
	}
	return nil
}

func (r *snapshotReader) checkChecksumAndEnd() error {
	want := r.sum.Sum(nil)
	got := make([]byte, len(want))
	if _, err := io.ReadFull(r.r, got); err != nil || string(got) != string(want) {
		return errors.New("the checksum is wrong")
	}
	if _, err := r.r.ReadByte(); err != io.EOF {
		return errors.New("bytes after its end")
	}
	return nil
}

// readBytes reads n bytes into a new slice, and adds them to the checksum.
func (r *snapshotReader) readBytes(n int) []byte {
	b := make([]byte, n)
	if r.err != nil {
		return b
	}
	_, r.err = io.ReadFull(r.r, b)
	if errors.Is(r.err, io.EOF) {
		r.err = io.ErrUnexpectedEOF
	}
	r.sum.Write(b)
	return b
}

// readRecord reads one record: a varint length, and then that many bytes, the first of which is the kind. The caller
// must check r.err.
func (r *snapshotReader) readRecord() (kind recordKind, body []byte) {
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

// ReadByte implements io.ByteReader for binary.ReadUvarint. It adds the byte to the checksum.
func (r *snapshotReader) ReadByte() (byte, error) {
	b := r.readBytes(1)
	return b[0], r.err
}

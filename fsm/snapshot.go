package fsm

import (
	"bufio"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"hash"
	"io"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/syscollective/saltpeter/internal/storage/outlog"
)

// A snapshot consists of a magic string, a format version, and a sequence of records. Each record is a length (unsigned
// varint), a kind (one byte) and a CBOR body. The last record has kindEnd, and is followed by the 32-byte SHA-256 of
// all preceding bytes.
//
// The output of commands and the change feed are not part of a snapshot. They are stored in separate files, called
// segments, and the snapshot only lists those files in two manifests.
//
// This file writes snapshots, and snapshot_read.go reads them. testdata has a snapshot of each format version, and all
// of them must always remain loadable.

const (
	snapshotMagic       = "saltpeter snapshot\n"
	snapshotVersion     = 1
	maxRecordBytes      = 64 << 20
	snapshotBufferBytes = 256 << 10
)

// recordKind says what a snapshot record contains. The values are stored, so new kinds must be added at the end.
type recordKind byte

const (
	kindEnd recordKind = iota
	kindHead
	kindDefinition
	kindJob
	kindRun
	kindPage
	kindStartKey
	kindNode
	kindRestoreChunk
	// kindRows marks a snapshot record that holds many finished runs in compact form. A cluster writes such records
	// only after it has applied the Rules4 command.
	kindRows
	// kindPlannedStart is the kind of snapshot record that holds a manual run planned for later. It is written only
	// after the cluster has activated Rules5.
	kindPlannedStart
)

var (
	// ErrSnapshot is wrapped by every error about an unreadable snapshot.
	ErrSnapshot = errors.New("unreadable snapshot")
	// ErrNewer is wrapped by errors about a snapshot that only a newer version can read.
	ErrNewer = errors.New("a newer program is needed")
)

// Snapshot implements raft.FSM. It returns quickly: it copies the state in O(1), and only lists the files that hold the
// output and the change feed.
func (st *Store) Snapshot() (raft.FSMSnapshot, error) {
	st.mu.Lock()
	defer st.mu.Unlock()
	if st.haltErr != nil {
		return nil, st.haltErr
	}
	if st.output == nil {
		// No entry or snapshot has been applied yet, so there are no manifests.
		if err := st.openSegments(nil, nil); err != nil {
			st.halt(err)
			return nil, st.haltErr
		}
	}

	return &snapshot{
		state:          st.state.immutableCopy(),
		output:         st.output,
		feed:           st.feed,
		outputManifest: st.output.Manifest(),
		feedManifest:   st.feed.Manifest(),
		size:           &st.snapshotSize,
	}, nil
}

// snapshot is a copy of the state that raft can write to disk while new entries are applied.
type snapshot struct {
	state          *state
	output         *outlog.Store
	feed           *outlog.Feed
	outputManifest outlog.Manifest
	feedManifest   outlog.Manifest
	size           *atomic.Int64 // receives the snapshot's size once it is written
}

// Persist implements raft.FSMSnapshot. It syncs the output and the change feed to disk, and then writes the snapshot to
// sink.
func (s *snapshot) Persist(sink raft.SnapshotSink) error {
	var size byteCounter
	if err := s.persist(io.MultiWriter(sink, &size)); err != nil {
		return errors.Join(err, sink.Cancel())
	}
	if err := sink.Close(); err != nil {
		return fmt.Errorf("close snapshot: %w", err)
	}
	s.size.Store(int64(size))

	// The snapshot is durable now, so segments that only older snapshots need can be deleted.
	return errors.Join(s.output.DeleteObsoleteSegments(s.outputManifest), s.feed.DeleteObsoleteSegments(s.feedManifest))
}

// Release implements raft.FSMSnapshot. It does nothing, because a snapshot holds only memory.
func (s *snapshot) Release() {}

// persist syncs the files that the snapshot refers to, and then writes the snapshot to w.
func (s *snapshot) persist(w io.Writer) error {
	if err := errors.Join(s.output.Sync(s.outputManifest), s.feed.Sync(s.feedManifest)); err != nil {
		return fmt.Errorf("sync segments: %w", err)
	}
	return s.write(w)
}

// write writes the whole snapshot: the magic string, the version, the records and the checksum.
func (s *snapshot) write(w io.Writer) error {
	sw := &snapshotWriter{sum: sha256.New()}
	sw.w = bufio.NewWriterSize(io.MultiWriter(w, sw.sum), snapshotBufferBytes)
	sw.writeRaw([]byte(snapshotMagic))
	sw.writeRaw([]byte{snapshotVersion})
	s.writeRecords(sw)
	sw.writeRecord(kindEnd, struct{}{})
	if sw.err == nil {
		sw.err = sw.w.Flush()
	}
	if sw.err != nil {
		return fmt.Errorf("write snapshot: %w", sw.err)
	}

	// The checksum bypasses sw, because it does not cover itself.
	if _, err := w.Write(sw.sum.Sum(nil)); err != nil {
		return fmt.Errorf("write snapshot: %w", err)
	}
	return nil
}

func (s *snapshot) writeRecords(w *snapshotWriter) {
	w.writeRecord(kindHead, newSnapshotHeaderRecord(s.state, s.outputManifest, s.feedManifest))
	s.state.definitions.Scan(func(_ string, d *jobDefinition) bool { return w.writeRecord(kindDefinition, d.encoded) })
	s.state.jobs.Scan(func(_ string, j *job) bool {
		return w.writeRecord(kindJob, s.state.newJobRecord(j))
	})
	w.writeRuns(s.state)
	s.state.startKeys.Scan(func(_ string, k idempotencyRecord) bool { return w.writeRecord(kindStartKey, k) })
	s.state.planned.byID.Scan(func(_ string, p *plannedStart) bool { return w.writeRecord(kindPlannedStart, p) })
	s.state.nodes.Scan(func(_ string, n NodeRecord) bool { return w.writeRecord(kindNode, n) })
	if s.state.restoreDraft != nil {
		for _, chunk := range s.state.restoreDraft.stateChunks {
			w.writeRecord(kindRestoreChunk, chunk)
		}
	}
}

// snapshotWriter writes a snapshot and computes its checksum. After the first error, it writes nothing more.
type snapshotWriter struct {
	w   *bufio.Writer
	sum hash.Hash
	err error
	buf []byte
}

func (w *snapshotWriter) writeRaw(b []byte) {
	if w.err == nil {
		_, w.err = w.w.Write(b)
	}
}

// writeRecord writes v as one record, and reports whether it succeeded. If not, w.err holds the error.
func (w *snapshotWriter) writeRecord(kind recordKind, v any) bool {
	if w.err != nil {
		return false
	}
	body, err := cborEncoder.Marshal(v)
	if err != nil {
		w.err = err
		return false
	}
	// Fail now, rather than write a snapshot that can't be read back.
	length := 1 + len(body) // the kind and the body
	if length > maxRecordBytes {
		w.err = fmt.Errorf("a record of kind %d has %d bytes", kind, len(body))
		return false
	}

	w.buf = binary.AppendUvarint(w.buf[:0], uint64(length))
	w.writeRaw(append(w.buf, byte(kind)))
	w.writeRaw(body)
	return w.err == nil
}

// byteCounter is an io.Writer that counts the bytes written to it.
type byteCounter int64

func (n *byteCounter) Write(p []byte) (int, error) {
	*n += byteCounter(len(p))
	return len(p), nil
}

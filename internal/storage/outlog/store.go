package outlog

import (
	"cmp"
	"fmt"
	"hash/crc32"
	"slices"
	"sync"
)

// Options configures a Store. SegmentBytes must be the same on all nodes.
type Options struct {
	// SegmentBytes is the size at which a new segment is started. The default is 16 MiB and the maximum is 1 GiB.
	SegmentBytes int64
	// Origin is this node's name, by which the store recognizes its own manifests (see Manifest.Origin). If it is
	// empty, the store treats every manifest as another node's.
	Origin string
	// MaxOpenFiles is the number of idle files that are kept open. The default is 64.
	MaxOpenFiles int
	// PeersHaveCopies means that other nodes have the same segments. If a compaction finds a damaged segment, its
	// result is then fetched from them. Otherwise the compaction is abandoned, so that only the damaged one of its
	// sources is lost.
	PeersHaveCopies bool
}

const (
	defaultSegmentBytes = 16 << 20
	maxSegmentBytes     = 1 << 30
	defaultMaxOpenFiles = 64
	// flushThreshold is the size in bytes at which the write buffer is flushed to the newest segment's file.
	flushThreshold = 64 << 10
)

func (o Options) withDefaults() Options {
	o.SegmentBytes = cmp.Or(o.SegmentBytes, defaultSegmentBytes)
	o.SegmentBytes = min(o.SegmentBytes, maxSegmentBytes)
	o.MaxOpenFiles = cmp.Or(o.MaxOpenFiles, defaultMaxOpenFiles)
	return o
}

// Store keeps the output of runs in append-only files, called segments. Each Key has a sequence of numbered frames
// (chunks of output).
//
// Only one goroutine, called the writer, may change the output. Any goroutine may read it. The package comment has the
// details.
type Store struct {
	fs      FS
	dir     string
	opts    Options
	files   *fileCache
	scratch []byte // encoding buffer, used only by the writer

	// syncMu serializes calls to Sync, and supplyMu serializes calls to ImportSegment and Reindex. They guard no
	// memory, and the writer never acquires them.
	// filesMu keeps Restore from removing a file while Sync is syncing it.
	syncMu, supplyMu, filesMu sync.Mutex

	// mu guards the fields below. Apart from the writer, only ImportSegment, Reindex, Verify, Sync,
	// DeleteObsoleteSegments and Search change them.
	mu           sync.RWMutex
	segs         segmentList
	tail         []byte     // write buffer of the newest segment; readers share it, so it is never overwritten
	retired      []*segment // compacted or dropped segments whose files a snapshot may still need
	index        *frameIndex
	complete     bool   // this node has every segment, and index covers all of them
	restoreCount uint64 // incremented each time Open or Restore loads a manifest
	dirDirty     bool   // files were created since the directory was last synced
	dropped      uint64 // number of dropped records, if this Store backs a Feed
	failErr      error
	searches     []*searcher // searches in progress

	suspects sync.Map  // numbers of the segments that VerifyAfterReadErrors will check
	bufPool  sync.Pool // read buffers of type *[]byte
	chains   frameChainCache
	packs    packDirectoryCache
}

// Append adds a chunk of output, f, to the output stored under the given key. It ignores f as a duplicate if f.Seq is
// not higher than the last sequence number for that key.
//
// The caller must check for duplicates too. The store can't detect them while some of its files are still missing on
// this node, or after it has merged the run's outputs into a pack.
func (s *Store) Append(k Key, f Frame) error {
	validData := f.Kind == Data && f.Skipped == 0
	validSkip := f.Kind == Skip && len(f.Data) == 0
	if !validData && !validSkip {
		return ErrBadKind
	}
	if len(f.Data) > MaxData {
		return ErrTooLarge
	}
	if s.hasFrame(k, f.Seq) {
		return s.Err() // a duplicate is not an error, but a failed store still is
	}
	return s.writeFrame(k, f)
}

func (s *Store) hasFrame(k Key, seq uint64) bool {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if !s.complete {
		return false
	}
	e, ok := s.index.find(k)
	return ok && seq <= e.lastSeq
}

// Drop deletes the output of the given keys. It does not delete output that has been merged into a run's pack. Use
// DropRun for that.
func (s *Store) Drop(keys ...Key) error {
	// Write a deletion marker even for a key without output. All nodes must write the same bytes, and a node with
	// missing segments can't tell which keys have output.
	for _, k := range keys {
		if err := s.writeFrame(k, Frame{Kind: kindDropKey}); err != nil {
			return err
		}
	}
	return nil
}

// DropRun deletes the output of all targets of a run.
func (s *Store) DropRun(run uint64) error {
	return s.writeFrame(Key{Run: run}, Frame{Kind: kindDropRun})
}

// writeFrame appends a frame to the newest segment.
func (s *Store) writeFrame(k Key, f Frame) error {
	if err := s.Err(); err != nil {
		return err
	}
	s.scratch = appendRecord(s.scratch[:0], k, f)
	if err := s.startSegmentIfFull(int64(len(s.scratch))); err != nil {
		return err
	}

	r := record{Frame: f, key: k, size: len(s.scratch)}
	bufferedBytes := s.bufferFrame(&r)
	if bufferedBytes < flushThreshold {
		return nil
	}
	return s.flush()
}

// bufferFrame adds frame r to the in-memory write buffer and to the index, and returns the buffer's new length.
// s.scratch must hold the frame's encoding.
func (s *Store) bufferFrame(r *record) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	seg := s.segs.newest()
	off := seg.Bytes
	s.tail = append(s.tail, s.scratch...)
	seg.Bytes += int64(r.size)
	seg.CRC = crc32.Update(seg.CRC, castagnoli, s.scratch)
	seg.countRecord(r)

	// Update the index. There is none while segments are missing.
	if !s.complete {
		return len(s.tail)
	}

	// The last frame of a pack (a run's merged output) removes the run's other frames from the index. Running searches
	// still need to know where those frames were.
	if isLastPackPart(r.key, r.Seq) {
		for _, sr := range s.searches {
			sr.saveFirstFramePositions(r.key.Run)
		}
	}
	switch r.Kind {
	case kindDropKey:
		s.index.drop(r.key)
	case kindDropRun:
		s.index.dropRun(r.key.Run)
	default:
		s.index.addRecord(r, uint32(seg.FirstNo), off)
	}
	return len(s.tail)
}

// startSegmentIfFull starts a new segment if n more bytes do not fit in the current one.
func (s *Store) startSegmentIfFull(n int64) error {
	s.mu.RLock()
	head := s.segs.newest().SegmentInfo
	s.mu.RUnlock()
	hasNoFrames := head.Bytes == magicLen // such a segment accepts a frame of any size
	if hasNoFrames || head.Bytes+n <= s.opts.SegmentBytes {
		return nil
	}
	if err := s.flush(); err != nil {
		return err
	}
	return s.startSegment(head.FirstNo + 1)
}

// startSegment creates the segment with the given number. New frames are appended to it from now on.
func (s *Store) startSegment(segNo uint64) error {
	magicCRC := crc32.Checksum([]byte(segmentMagic), castagnoli)
	// No and LastNo are the range of segment numbers that the file covers. They differ only after a compaction.
	seg := newSegment(SegmentInfo{FirstNo: segNo, LastNo: segNo, Bytes: magicLen, CRC: magicCRC})
	seg.flushed = magicLen

	h, err := s.files.acquire(seg.fileName(), createOrTruncate)
	if err != nil {
		return s.markSegmentFailed("create", segNo, err)
	}
	defer s.files.release(h)
	if _, err := h.WriteAt([]byte(segmentMagic), 0); err != nil {
		return s.markSegmentFailed("write", segNo, err)
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	s.segs = append(slices.Clip(s.segs), seg) // Clip forces a copy, because readers may still use the old list
	s.dirDirty = true
	return nil
}

// flush writes the buffered bytes to the newest segment's file. Readers continue to read those bytes from memory until
// the write is complete.
func (s *Store) flush() error {
	s.mu.RLock()
	seg := s.segs.newest()
	tail := s.tail
	off := seg.flushed
	s.mu.RUnlock()
	if len(tail) == 0 {
		return nil
	}

	if err := s.writeAt(seg.fileName(), tail, off); err != nil {
		return err
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	seg.flushed += int64(len(tail))

	// Use a new buffer, because readers may still use the old one. The extra room is for the frame that crosses the
	// threshold.
	s.tail = make([]byte, 0, flushThreshold+flushThreshold/8)
	return nil
}

func (s *Store) writeAt(name string, p []byte, off int64) error {
	h, err := s.files.acquire(name, openExisting)
	if err != nil {
		return s.markFailed(fmt.Errorf("open %s: %w", name, err))
	}
	defer s.files.release(h)
	if _, err := h.WriteAt(p, off); err != nil {
		return s.markFailed(fmt.Errorf("write %s: %w", name, err))
	}
	return nil
}

// Err returns nil if the store has not failed. Otherwise it returns an error that wraps ErrFailed and the first
// cause.
func (s *Store) Err() error {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.failErr
}

// markFailed makes the store reject all further changes because of err. It returns the store's first failure, which may
// be an earlier one.
func (s *Store) markFailed(err error) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.failErr == nil {
		s.failErr = fmt.Errorf("%w: %w", ErrFailed, err)
	}
	return s.failErr
}

// Close closes the store's files without flushing. Nothing is lost, because all data since the last snapshot is also in
// the Raft log.
func (s *Store) Close() error {
	s.files.close()
	return nil
}

// Usage describes the disk usage of a Store or Feed. Sizes are in bytes of segment files.
type Usage struct {
	Live          int64 // size of the frames that can be read
	Dead          int64 // size of the frames that were dropped
	Total         int64 // size of all segments, including deletion markers and missing segments
	Local         int64 // the part of Total that is on this node's disk
	ObsoleteBytes int64 // size of the files that are waiting for DeleteObsoleteSegments to delete them
	Segments      int
	Missing       int // number of segments that are missing
	Keys          int // number of keys that have output
}

// Usage returns the store's disk usage. The Live and Dead fields are zero until this node has fetched all segments.
func (s *Store) Usage() Usage {
	s.mu.RLock()
	defer s.mu.RUnlock()
	usage := Usage{Segments: len(s.segs)}
	for _, seg := range s.segs {
		usage.Total += seg.Bytes
		if seg.isMissing() {
			usage.Missing++
		} else {
			usage.Local += seg.Bytes
		}
		if s.complete {
			live := s.index.liveBytes[uint32(seg.FirstNo)]
			usage.Live += live
			usage.Dead += seg.dataBytes - live
		}
	}
	for _, seg := range s.retired {
		usage.ObsoleteBytes += seg.Bytes
	}
	if s.complete {
		usage.Keys = s.index.len()
	}
	return usage
}

// markSegmentFailed is like markFailed, for an action such as "write" that has failed on a segment.
func (s *Store) markSegmentFailed(action string, segNo uint64, err error) error {
	return s.markFailed(fmt.Errorf("%s segment %d: %w", action, segNo, err))
}

package outlog

import (
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
)

// Open opens the store in dir and restores the state that manifest m describes. A nil manifest means an empty store.
// Open truncates the files to the listed lengths, and removes segments that are not listed.
//
// If a listed segment is not on disk, the result depends on which node wrote the manifest (see Manifest.Origin). For
// this node's own manifest, Open returns ErrMismatch. For another node's, Store.Missing reports the segment.
func Open(fs FS, dir string, opts Options, m *Manifest) (*Store, error) {
	opts = opts.withDefaults()
	s := &Store{fs: fs, dir: dir, opts: opts, files: newFileCache(fs, dir, opts.MaxOpenFiles)}
	if err := fs.MkdirAll(dir); err != nil {
		return nil, fmt.Errorf("make output directory: %w", err)
	}
	if err := s.open(m); err != nil {
		s.files.close()
		return nil, err
	}
	return s, nil
}

func (s *Store) open(m *Manifest) error {
	if m != nil {
		return s.loadManifest(*m)
	}
	if err := s.removeUnusedFiles(nil); err != nil {
		return err
	}
	s.index, s.complete = newFrameIndex(), true
	return s.startSegment(1)
}

// Restore replaces the store's contents with the segments listed in m. The manifest comes from another node's snapshot,
// or from an earlier snapshot of this node. Matching local segments are kept, and the others are reported by Missing.
func (s *Store) Restore(m Manifest) error {
	if err := s.Err(); err != nil {
		return err
	}
	if err := m.Validate(); err != nil {
		return err
	}
	if err := s.flush(); err != nil {
		return err
	}
	s.filesMu.Lock()
	defer s.filesMu.Unlock()
	m.Segments = slices.Clone(m.Segments)
	s.mu.RLock()
	// This node may have a compacted segment that the manifest's node could not produce itself.
	for i, info := range m.Segments {
		if seg := s.segs.findSameGeneration(info); info.Unknown && seg != nil && !seg.isMissing() {
			m.Segments[i] = seg.SegmentInfo
		}
	}
	s.mu.RUnlock()
	if err := s.loadManifest(m); err != nil {
		return s.markFailed(err) // files may already have been truncated
	}
	return nil
}

// loadManifest builds the segment list and the index for m from the files on disk, and makes them current.
func (s *Store) loadManifest(m Manifest) error {
	if err := m.Validate(); err != nil {
		return err
	}
	ownManifest := m.Origin != "" && m.Origin == s.opts.Origin
	segs := make(segmentList, 0, len(m.Segments))
	idx := newFrameIndex()
	for n, info := range m.Segments {
		sealed := n < len(m.Segments)-1
		seg, summary, err := s.loadSegment(info, sealed, ownManifest)
		if err != nil {
			return err
		}
		segs = append(segs, seg)
		switch {
		case seg.isMissing():
			idx = nil // the index would be incomplete
		case idx != nil:
			idx.addSummary(uint32(seg.No), summary)
		}
	}
	if err := s.removeUnusedFiles(segs); err != nil {
		return fmt.Errorf("remove old segments: %w", err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.segs = segs
	s.index = idx
	s.complete = idx != nil
	s.tail = nil
	s.retired = nil
	s.dropped = m.Dropped
	s.epoch++
	s.dirDirty = true
	return nil
}

// loadSegment checks a segment's file against its manifest entry, and returns the segment and its summary. ownManifest
// means that this node wrote the manifest.
//
// An absent or different file is an error if the manifest shows that this node had the segment. Otherwise the segment
// is marked as missing, to be fetched from a peer.
func (s *Store) loadSegment(info SegmentInfo, sealed, ownManifest bool) (*segment, *segmentSummary, error) {
	want := info
	if !ownManifest && !info.Unknown {
		want.Hole, want.HoleCRC = 0, 0 // the other node's hole does not apply to this node
	}
	seg := &segment{SegmentInfo: want, segmentStats: newSegmentStats(), flushed: want.Bytes}
	if want.Unknown {
		return seg, nil, nil
	}
	if want.isEmpty() {
		return seg, &segmentSummary{segmentStats: newSegmentStats()}, nil
	}
	summary, err := s.recoverSegmentFile(seg, sealed)
	if err == nil {
		seg.Hole = 0
		seg.HoleCRC = 0
		seg.segmentStats = summary.segmentStats
		seg.synced = sealed
		return seg, summary, nil
	}
	if !isMissingOrCorrupt(err) {
		return nil, nil, fmt.Errorf("examine segment %d: %w", seg.No, err)
	}
	if ownManifest && want.Hole == 0 {
		return nil, nil, segmentMismatchError(seg.No, err)
	}
	if ownManifest && want.Hole < want.Bytes {
		return seg, nil, s.verifyPartlyMissingSegment(seg)
	}
	seg.Hole, seg.HoleCRC = seg.Bytes, seg.CRC
	if sealed {
		return seg, nil, nil
	}
	return seg, nil, s.createEmptySegmentFile(seg)
}

// isMissingOrCorrupt reports whether err means that the expected data is absent or wrong, as opposed to a disk error.
func isMissingOrCorrupt(err error) bool {
	return errors.Is(err, fs.ErrNotExist) || errors.Is(err, ErrMismatch) || errors.Is(err, ErrCorrupt) ||
		errors.Is(err, io.ErrUnexpectedEOF)
}

func segmentMismatchError(segNo uint64, err error) error {
	return fmt.Errorf("segment %d: %w: %w", segNo, ErrMismatch, err)
}

// recoverSegmentFile checks that a segment's file has the expected contents, truncates it to seg.Bytes, and returns its
// summary. A sealed segment with a valid index file is not read here. Its frames are verified later, when they are
// read.
func (s *Store) recoverSegmentFile(seg *segment, sealed bool) (*segmentSummary, error) {
	h, err := s.files.acquire(seg.fileName(), false)
	if err != nil {
		return nil, err
	}
	defer s.files.release(h)
	size, err := h.Size()
	if err != nil {
		return nil, err
	}
	if size < seg.Bytes {
		return nil, fmt.Errorf("%w: %d bytes of %d", ErrMismatch, size, seg.Bytes)
	}
	if sealed && size == seg.Bytes {
		if summary, ok := s.readIndexFile(seg.SegmentInfo); ok {
			return summary, nil
		}
	}
	summary, err := summarizeSegment(&segmentView{info: seg.SegmentInfo, flushed: seg.Bytes, file: h})
	if err != nil {
		return nil, err
	}
	if size > seg.Bytes {
		if err := h.Truncate(seg.Bytes); err != nil {
			return nil, fmt.Errorf("cut: %w", err)
		}
	}
	if !sealed {
		return summary, nil
	}
	// An index file may only describe bytes that are durable.
	if err := h.Sync(); err != nil {
		return nil, fmt.Errorf("sync: %w", err)
	}
	return summary, s.writeIndexFile(seg.SegmentInfo, summary, false)
}

// verifyPartlyMissingSegment verifies a segment whose beginning is missing on this node (see SegmentInfo.Hole). It
// checks the CRC of the remaining bytes, and truncates the file to seg.Bytes.
func (s *Store) verifyPartlyMissingSegment(seg *segment) error {
	h, err := s.files.acquire(seg.fileName(), false)
	if err != nil {
		return segmentMismatchError(seg.No, err)
	}
	defer s.files.release(h)
	rest := io.NewSectionReader(h, seg.Hole, seg.Bytes-seg.Hole)
	crc := seg.HoleCRC
	buf := make([]byte, readBufferSize)
	for {
		n, err := rest.Read(buf)
		crc = crc32.Update(crc, castagnoli, buf[:n])
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return fmt.Errorf("read segment %d: %w", seg.No, err)
		}
	}
	if crc != seg.CRC {
		return segmentMismatchError(seg.No, errChecksum)
	}
	return h.Truncate(seg.Bytes)
}

// createEmptySegmentFile creates an empty file for seg. The newest segment needs a file for appends, even before its
// earlier contents have been fetched.
func (s *Store) createEmptySegmentFile(seg *segment) error {
	h, err := s.files.acquire(seg.fileName(), true)
	if err != nil {
		return fmt.Errorf("create segment %d: %w", seg.No, err)
	}
	s.files.release(h)
	return nil
}

// removeUnusedFiles removes all segment and index files that the given segments do not need. It then syncs the
// directory. Otherwise a removed index file could reappear after a power loss, and be trusted for a segment with
// different contents.
func (s *Store) removeUnusedFiles(segs segmentList) error {
	keep := make(map[string]bool, 2*len(segs))
	for i, seg := range segs {
		isHead := i == len(segs)-1
		hasAllBytes := !seg.isMissing() && !seg.isEmpty()
		hasBytesAfterHole := seg.Hole < seg.Bytes
		keep[seg.fileName()] = isHead || hasAllBytes || hasBytesAfterHole
		keep[seg.indexFileName()] = !isHead && !seg.isMissing()
	}
	names, err := s.fs.Names(s.dir)
	if err != nil {
		return fmt.Errorf("list output directory: %w", err)
	}
	removed := false
	for _, name := range names {
		isStoreFile := strings.HasSuffix(name, ".seg") || strings.HasSuffix(name, ".idx")
		if keep[name] || !isStoreFile {
			continue
		}
		if err := s.files.remove(name); err != nil {
			return fmt.Errorf("remove %s: %w", name, err)
		}
		removed = true
	}
	if !removed {
		return nil
	}
	return s.fs.SyncDir(s.dir)
}

// readIndexFile reads a segment's index file. It returns false if the file is absent, is damaged or does not match
// info.
func (s *Store) readIndexFile(info SegmentInfo) (*segmentSummary, bool) {
	f, err := s.fs.Open(filepath.Join(s.dir, info.indexFileName()), false)
	if err != nil {
		return nil, false
	}
	defer f.Close()
	size, err := f.Size()
	if err != nil || size > 4*maxSegmentBytes {
		return nil, false
	}
	b := make([]byte, size)
	if n, _ := f.ReadAt(b, 0); int64(n) != size {
		return nil, false
	}
	return decodeSummary(b, info)
}

func (s *Store) writeIndexFile(info SegmentInfo, summary *segmentSummary, sync bool) error {
	f, err := s.fs.Open(filepath.Join(s.dir, info.indexFileName()), true)
	if err != nil {
		return s.markFailed(fmt.Errorf("create index of segment %d: %w", info.No, err))
	}
	_, err = f.WriteAt(encodeSummary(info, summary), 0)
	if err == nil && sync {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err != nil {
		return s.markFailed(fmt.Errorf("write index of segment %d: %w", info.No, err))
	}
	return nil
}

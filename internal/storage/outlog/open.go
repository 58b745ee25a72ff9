package outlog

import (
	"container/list"
	"fmt"
	"slices"
	"strings"
)

// A manifest lists the store's segments (files) and their lengths, and is saved in each Raft snapshot. Opening or
// restoring a store makes the files match a manifest. Bytes that were written later are removed, because Raft applies
// those entries again. Segments that this node lacks are marked as missing, and are fetched from a peer.

// Open opens the store in dir and restores it to the state that the manifest describes. It truncates each segment file
// to the length in the manifest, and removes unlisted segment files. A nil manifest means an empty store.
//
// A listed segment that is absent or damaged is no error. Store.Missing reports it.
func Open(fs FS, dir string, opts Options, m *Manifest) (*Store, error) {
	opts = opts.withDefaults()
	files := &fileCache{fs: fs, dir: dir, maxIdle: opts.MaxOpenFiles, open: map[string]*fileHandle{}, idle: list.New()}
	s := &Store{fs: fs, dir: dir, opts: opts, files: files}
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
	s.index = newFrameIndex()
	s.complete = true
	return s.startSegment(1)
}

// Restore replaces the store's contents with the segments listed in the manifest. The manifest comes from a snapshot of
// this node or of another node. Local segments that match the manifest are kept. Call [Store.Missing] afterward to
// learn which segments must be fetched.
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

	// A segment is ContentUnknown if the node that wrote m lacked the data to compact it. This node may have the
	// result, and can then fill in the details.
	m.Segments = slices.Clone(m.Segments)
	s.mu.RLock()
	for i, info := range m.Segments {
		seg := s.segs.findSameGeneration(info)
		if info.ContentUnknown && seg != nil && !seg.isMissing() {
			m.Segments[i] = seg.SegmentInfo
		}
	}
	s.mu.RUnlock()

	if err := s.loadManifest(m); err != nil {
		return s.markFailed(err) // files may already have been truncated
	}
	return nil
}

// loadManifest loads the segment files that the manifest lists. It replaces the store's segment list and index.
func (s *Store) loadManifest(m Manifest) error {
	if err := m.Validate(); err != nil {
		return err
	}

	ownManifest := m.Origin != "" && m.Origin == s.opts.Origin
	segs := make(segmentList, 0, len(m.Segments))
	idx := newFrameIndex() // becomes nil at the first missing segment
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
			idx.addSummary(uint32(seg.FirstNo), summary)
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
	s.tail = nil    // the write buffer
	s.retired = nil // old segments that were kept for snapshots
	s.dropped = m.Dropped
	s.restoreCount++
	s.dirDirty = true
	return nil
}

// removeUnusedFiles removes all segment files and index files that the given segments do not need.
func (s *Store) removeUnusedFiles(segs segmentList) error {
	keep := make(map[string]bool, 2*len(segs))
	for i, seg := range segs {
		isNewest := i == len(segs)-1
		hasAllBytes := !seg.isMissing() && !seg.isEmpty()
		hasBytesAfterHole := seg.MissingPrefixBytes < seg.Bytes
		keep[seg.fileName()] = isNewest || hasAllBytes || hasBytesAfterHole
		keep[seg.indexFileName()] = !isNewest && !seg.isMissing()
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

	// Without a sync, a removed index file could reappear after a power loss. It might then be trusted for a segment
	// with different contents.
	return s.fs.SyncDir(s.dir)
}

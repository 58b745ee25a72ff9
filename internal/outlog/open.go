package outlog

import (
	"fmt"
	"slices"
	"strings"
)

// A manifest lists the store's segments (files) and their lengths, and is saved in each Raft snapshot. Opening or
// restoring a store makes the files match a manifest. Bytes that were written later are removed, because Raft applies
// those entries again. Segments that this node lacks are marked as missing, and are fetched from a peer.

// Open opens the store in dir, in the state that manifest m describes. It truncates the segment files to the lengths in
// m, and removes those that m does not list. A nil manifest means an empty store.
//
// If this node wrote m, a listed segment that is not on disk causes ErrMismatch. If another node wrote m, Open
// succeeds, and Store.Missing reports the segment.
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
	s.index = newFrameIndex()
	s.complete = true
	return s.startSegment(1)
}

// Restore replaces the store's contents with the segments listed in m. The manifest comes from another node's snapshot,
// or from an earlier snapshot of this node. Restore keeps the local segments that match m. Missing then lists the
// segments that this node has to fetch.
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

	// A segment is Unknown if the node that wrote m lacked the data to compact it. This node may have the result, and
	// can then fill in the details.
	m.Segments = slices.Clone(m.Segments)
	s.mu.RLock()
	for i, info := range m.Segments {
		seg := s.segs.findSameGeneration(info)
		if info.Unknown && seg != nil && !seg.isMissing() {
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
	s.restoreCount++
	s.dirDirty = true
	return nil
}

// removeUnusedFiles removes all segment files and index files that the given segments do not need.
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

	// Without a sync, a removed index file could reappear after a power loss. It might then be trusted for a segment
	// with different contents.
	return s.fs.SyncDir(s.dir)
}

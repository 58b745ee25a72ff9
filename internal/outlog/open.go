package outlog

import (
	"fmt"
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
	s.index = newFrameIndex()
	s.complete = true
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
	s.epoch++
	s.dirDirty = true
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

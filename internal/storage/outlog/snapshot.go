package outlog

import (
	"errors"
	"fmt"
	"slices"
	"sort"
)

// A Raft snapshot does not contain the store's data. It holds only a manifest, which lists the segment files and their
// lengths. To take a snapshot, the caller gets a Manifest, makes the listed bytes durable with Sync, writes the
// snapshot, and calls DeleteObsoleteSegments. Until that last step, the files of retired (compacted or dropped)
// segments are kept, because the previous snapshot may still list them.
//
// Only the last segment grows. The others are sealed, and get an index file that summarizes their contents.

// Manifest returns a manifest of the store's current contents. It does no I/O and costs one small copy per segment.
func (s *Store) Manifest() Manifest {
	s.mu.RLock()
	defer s.mu.RUnlock()
	m := Manifest{Version: manifestVersion, Origin: s.opts.Origin, Dropped: s.dropped, restoreCount: s.restoreCount}
	m.Segments = make([]SegmentInfo, len(s.segs))
	for i, seg := range s.segs {
		m.Segments[i] = seg.SegmentInfo
	}
	return m
}

// Sync makes all segments listed in m durable. It must succeed before m is written to a snapshot, and may run
// concurrently with appends. If it finds a damaged segment, the store rejects all changes until it is restarted.
//
// m must come from s.Manifest. If the store has been restored since that call, Sync returns ErrStale.
func (s *Store) Sync(m Manifest) error {
	if err := s.Err(); err != nil {
		return err
	}
	s.syncMu.Lock()
	defer s.syncMu.Unlock()
	for n := range m.Segments {
		if err := s.syncNthSegment(&m, n); err != nil {
			return err
		}
	}
	return s.syncDir()
}

// syncNthSegment syncs the segment m.Segments[n]. It returns ErrStale if the store was restored after m was created.
func (s *Store) syncNthSegment(m *Manifest, n int) error {
	// Keep a concurrent Restore from removing the file, which would look like a disk failure.
	s.filesMu.Lock()
	defer s.filesMu.Unlock()
	s.mu.RLock()
	stale := s.restoreCount != m.restoreCount
	s.mu.RUnlock()
	if stale {
		return fmt.Errorf("sync segment %d: %w", m.Segments[n].FirstNo, ErrStale)
	}
	sealed := n < len(m.Segments)-1
	return s.syncSegment(m.Segments[n], sealed)
}

// syncSegment syncs the first info.Bytes bytes of a segment to disk. The info argument comes from a manifest. The
// sealed argument is true if the segment was already sealed when that manifest was created.
func (s *Store) syncSegment(info SegmentInfo, sealed bool) error {
	s.mu.RLock()
	seg := s.findCurrentOrRetiredSegment(info)
	var current *segmentView // the segment as it is now; it may have grown since the manifest was created
	var alreadySynced bool
	if seg != nil {
		current = s.viewOfSegment(seg)
		alreadySynced = seg.synced
	}
	s.mu.RUnlock()
	if seg == nil || current.info.Bytes < info.Bytes {
		return fmt.Errorf("sync segment %d: %w", info.FirstNo, ErrStale)
	}

	// This node may have yet to fetch data from a peer: the whole segment (Unknown), or its first MissingPrefixBytes
	// bytes.
	entirelyMissing := info.ContentUnknown || (sealed && info.MissingPrefixBytes == info.Bytes)
	if alreadySynced || entirelyMissing || info.isEmpty() {
		return nil
	}
	if err := s.syncSegmentFile(current, info); err != nil {
		return err
	}

	// A snapshot must never refer to unreadable data, so each segment is verified once, when its index file is written.
	// That has to wait until the segment is sealed and no part of it is missing.
	if !sealed || info.isMissing() {
		return nil
	}
	if err := s.ensureIndexFile(info); err != nil {
		return err
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	seg.synced = true
	s.dirDirty = true // the index file is new
	return nil
}

// findCurrentOrRetiredSegment returns the segment that matches info, or nil. It also finds retired segments, which were
// compacted or dropped but still have a file. The caller must hold s.mu.
func (s *Store) findCurrentOrRetiredSegment(info SegmentInfo) *segment {
	if seg := s.segs.findSameGeneration(info); seg != nil {
		return seg
	}
	if i := slices.IndexFunc(s.retired, func(seg *segment) bool { return seg.isSameGeneration(info) }); i >= 0 {
		return s.retired[i]
	}
	return nil
}

// syncSegmentFile makes the first info.Bytes bytes of a segment durable, including any that are still buffered in
// memory.
func (s *Store) syncSegmentFile(v *segmentView, info SegmentInfo) error {
	h, err := s.files.acquire(info.fileName(), openExisting)
	if err != nil {
		return s.markSegmentFailed("open", info.FirstNo, err)
	}
	defer s.files.release(h)

	// The file has the first v.flushed bytes, and v.tail buffers the rest. Write those first. They stay in the buffer,
	// so the next flush writes the same bytes again.
	if unflushed := info.Bytes - v.flushed; unflushed > 0 {
		if _, err := h.WriteAt(v.tail[:unflushed], v.flushed); err != nil {
			return s.markSegmentFailed("write", info.FirstNo, err)
		}
	}
	if err := h.Sync(); err != nil {
		return s.markSegmentFailed("sync", info.FirstNo, err)
	}
	return nil
}

// ensureIndexFile verifies a segment and writes its index file, unless a valid index file already exists. The segment
// must be sealed.
func (s *Store) ensureIndexFile(info SegmentInfo) error {
	if _, ok := s.readIndexFile(info); ok {
		return nil // the segment was verified before a restart or Restore
	}
	fileOnly := &segmentView{info: info, flushed: info.Bytes} // reads nothing from memory
	summary, err := s.scanSegmentFile(fileOnly)
	if err != nil {
		// Only a restart repairs this. Open then truncates the files to an older snapshot, and the Raft log still has
		// the data.
		return s.markSegmentFailed("check", info.FirstNo, err)
	}
	return s.writeIndexFile(info, summary, withSync)
}

// syncDir syncs the store's directory, if it has changed since the last call.
func (s *Store) syncDir() error {
	s.mu.Lock()
	needsSync := s.dirDirty
	s.dirDirty = false
	s.mu.Unlock()
	if !needsSync {
		return nil
	}
	if err := s.fs.SyncDir(s.dir); err != nil {
		return s.markFailed(fmt.Errorf("sync output directory: %w", err))
	}
	return nil
}

// DeleteObsoleteSegments deletes the segment files that are no longer needed. The manifest m must come from the newest
// durable snapshot. A segment is obsolete if it was compacted or dropped before that manifest was created.
//
// If a file can't be deleted now, the next call to Open removes it.
func (s *Store) DeleteObsoleteSegments(m Manifest) error {
	s.mu.Lock()
	var obsolete []*segment
	s.retired = slices.DeleteFunc(s.retired, func(seg *segment) bool {
		isObsolete := m.makesSegmentObsolete(seg.SegmentInfo)
		if isObsolete {
			obsolete = append(obsolete, seg)
		}
		return isObsolete
	})
	s.mu.Unlock()

	var errs []error
	for _, seg := range obsolete {
		errs = append(errs, s.files.remove(seg.fileName()), s.files.remove(seg.indexFileName()))
	}
	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("delete segments: %w", err)
	}
	return nil
}

// makesSegmentObsolete reports whether the manifest shows that the given segment is no longer needed. That is the case
// if the segment was compacted or dropped before the manifest was created.
func (m Manifest) makesSegmentObsolete(info SegmentInfo) bool {
	// A segment covers the numbers FirstNo to LastNo, because compaction can merge several segments into one. Find the
	// segment of m that covers info.No, or else the next one.
	i := sort.Search(len(m.Segments), func(i int) bool { return m.Segments[i].LastNo >= info.FirstNo })
	if i == len(m.Segments) {
		return false // the segment is newer than m, and a snapshot in progress may still need it
	}
	listed := &m.Segments[i]
	dropped := listed.FirstNo > info.FirstNo // nothing in m covers the number
	compacted := listed.Gen > info.Gen       // Gen counts the compactions
	return dropped || compacted
}

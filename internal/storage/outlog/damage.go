package outlog

import (
	"errors"
	"io"
	"path/filepath"
	"slices"
)

// A damaged segment counts as missing: it is fetched from a peer, or given up if no node has it. Giving it up loses
// its intact frames too. So a failed read only makes a segment suspect, and a check of the whole file decides.

// damagedSuffix ends the name of the copy that is kept of a damaged file. The store never reads or removes the copy.
const damagedSuffix = ".damaged"

// Damaged returns the paths of the segment files that are missing because they were damaged on this node.
func (s *Store) Damaged() (paths []string) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	for _, seg := range s.segs {
		if seg.damaged && seg.isMissing() {
			paths = append(paths, filepath.Join(s.dir, seg.fileName()))
		}
	}
	return paths
}

// SegmentNumbers returns the numbers of all segments, for Verify.
func (s *Store) SegmentNumbers() (numbers []uint64) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	for _, seg := range s.segs {
		numbers = append(numbers, seg.FirstNo)
	}
	return numbers
}

// VerifyAfterReadErrors calls Verify for each segment in which a read has met damage since the last call.
func (s *Store) VerifyAfterReadErrors() (err error) {
	for segNo := range s.suspects.Range {
		s.suspects.Delete(segNo)
		err = errors.Join(err, s.Verify(segNo.(uint64)))
	}
	return err
}

// noteReadError makes a segment suspect if err points to damage. It returns err.
func (s *Store) noteReadError(segNo uint64, err error) error {
	if IsDamage(err) {
		s.suspects.Store(segNo, true)
	}
	return err
}

// markDamaged makes the hole cover the whole segment.
func (seg *segment) markDamaged() {
	seg.MissingPrefixBytes, seg.MissingPrefixCRC = seg.Bytes, seg.CRC
	seg.damaged, seg.synced = true, false
}

// setAside keeps a copy of a damaged file, unless there is one. It can't rename the file, because the newest segment is
// still being written. Errors are ignored, so that a full disk doesn't prevent the repair.
func (s *Store) setAside(name string) {
	if names, err := s.fs.Names(s.dir); err != nil || slices.Contains(names, name+damagedSuffix) {
		return
	}
	from, err := s.files.acquire(name, openExisting)
	if err != nil {
		return
	}
	defer s.files.release(from)

	path := filepath.Join(s.dir, name+damagedSuffix)
	to, err := s.fs.Open(path, createOrTruncate)
	if err != nil {
		return
	}
	size, err := io.Copy(io.NewOffsetWriter(to, 0), io.NewSectionReader(from, 0, maxOffset))
	if errors.Join(err, to.Sync(), to.Close()) != nil || size == 0 {
		_ = s.fs.Remove(path)
	}
}

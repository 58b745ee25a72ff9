package outlog

import "slices"

// Feed is an append-only log of numbered records, which drops its oldest segments when it exceeds a size limit. In all
// other respects it behaves like a Store. In particular, only the goroutine that applies Raft entries may change it.
type Feed struct{ *Store }

// FeedBounds describes the range of records in a Feed.
type FeedBounds struct {
	First   uint64 // number of the oldest record, or Next if the feed is empty
	Next    uint64 // number of the newest record plus 1, or 1 for a new feed
	Dropped uint64 // total number of records dropped so far
}

// OpenFeed opens the feed in dir. The arguments and errors are the same as for Open.
func OpenFeed(fs FS, dir string, opts Options, m *Manifest) (*Feed, error) {
	s, err := Open(fs, dir, opts, m)
	if err != nil {
		return nil, err
	}
	return &Feed{s}, nil
}

// Append adds record number seq, and then drops the oldest segments until the feed fits in maxBytes. The newest segment
// is never dropped. The size limit may change between calls, but must be the same on all nodes.
//
// Append does nothing if the feed already has a record numbered seq or higher.
func (f *Feed) Append(seq uint64, rec []byte, maxBytes int64) error {
	if seq < f.Bounds().Next {
		return f.Err()
	}
	if len(rec) > MaxData {
		return ErrTooLarge
	}
	if err := f.writeFrame(Key{}, Frame{Seq: seq, Kind: Data, Data: rec}); err != nil {
		return err
	}
	if f.updateStatsAfterFeedAppend(seq) > maxBytes {
		return f.trimOldestSegments(maxBytes)
	}
	return nil
}

// Bounds returns the range of record numbers in the feed. The result is exact even while segments are missing.
func (f *Feed) Bounds() FeedBounds {
	f.mu.RLock()
	defer f.mu.RUnlock()
	bounds := FeedBounds{Next: 1, Dropped: f.dropped}
	for _, seg := range slices.Backward(f.segs) {
		if seg.Records > 0 {
			bounds.Next = seg.LastSeq + 1
			break
		}
	}
	bounds.First = bounds.Next
	for _, seg := range f.segs {
		if seg.Records > 0 {
			bounds.First = seg.FirstSeq
			break
		}
	}
	return bounds
}

// Read calls yield for each record numbered fromSeq or higher, in order, until yield returns false. It starts at the
// oldest record if fromSeq was already dropped.
//
// Records appended during the call are not included, and rec is valid only until yield returns. The errors are those of
// Store.Frames, except ErrNoOutput.
func (f *Feed) Read(fromSeq uint64, yield func(seq uint64, rec []byte) bool) error {
	bounds := f.Bounds()
	if fromSeq >= bounds.Next || bounds.First == bounds.Next {
		return nil
	}
	return f.Frames(Key{}, fromSeq, func(frame Frame) bool { return yield(frame.Seq, frame.Data) })
}

// updateStatsAfterFeedAppend adds record number seq to the newest segment's record count and sequence range. It returns
// the total size of all segments.
func (s *Store) updateStatsAfterFeedAppend(seq uint64) int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	seg := s.segs.newest()
	if seg.Records == 0 {
		seg.FirstSeq = seq
	}
	seg.LastSeq = seq
	seg.Records++
	return s.segs.totalBytes()
}

func (l segmentList) totalBytes() int64 {
	var n int64
	for _, seg := range l {
		n += seg.Bytes
	}
	return n
}

// trimOldestSegments removes the oldest segments from the list until the rest fit in maxBytes, but always keeps the
// newest. DeleteObsoleteSegments deletes their files later.
func (s *Store) trimOldestSegments(maxBytes int64) error {
	s.mu.Lock()
	n := 0
	for total := s.segs.totalBytes(); total > maxBytes && n < len(s.segs)-1; n++ {
		total -= s.segs[n].Bytes
		s.dropped += s.segs[n].Records
	}
	s.retired = append(s.retired, s.segs[:n]...)
	s.segs = slices.Clone(s.segs[n:])
	if s.complete {
		s.index.dropExtentsBeforeSegment(Key{}, uint32(s.segs[0].No))
	}
	s.mu.Unlock()
	return s.reindexToleratingDamage() // the missing segments may be the ones that were just dropped
}

// dropExtentsBeforeSegment removes the extents (frame ranges) of k that are in segments numbered below firstKeptSeg.
func (idx *frameIndex) dropExtentsBeforeSegment(k Key, firstKeptSeg uint32) {
	e, ok := idx.find(k)
	if !ok {
		return
	}
	o := idx.getOrCreateOverflow(&e)
	idx.saveEntry(&e)
	i := slices.IndexFunc(o.extents, func(ext extent) bool { return ext.seg >= firstKeptSeg })
	if i < 0 {
		i = len(o.extents)
	}
	for _, ext := range o.extents[:i] {
		delete(idx.liveBytes, ext.seg)
	}
	o.extents = slices.Clone(o.extents[i:])
}

// Trim drops the oldest segments until the feed fits in maxBytes, as Append does.
func (f *Feed) Trim(maxBytes int64) error {
	if f.Usage().Total <= maxBytes {
		return nil
	}
	return f.trimOldestSegments(maxBytes)
}

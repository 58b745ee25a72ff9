package outlog

import "slices"

// Feed is an append-only log of numbered records. It drops its oldest segments (files) to stay within a size limit. As
// with a Store, only the goroutine that applies Raft entries may change it.
type Feed struct{ *Store }

// feedKey is the key under which a Feed stores all its records.
var feedKey = Key{}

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
		return f.Err() // a duplicate is not an error, but a failed store still is
	}
	if len(rec) > MaxData {
		return ErrTooLarge
	}
	if err := f.writeFrame(feedKey, Frame{Seq: seq, Kind: Data, Data: rec}); err != nil {
		return err
	}

	totalBytes := f.updateStatsAfterFeedAppend(seq)
	if totalBytes > maxBytes {
		return f.trimOldestSegments(maxBytes)
	}
	return nil
}

// Bounds returns the range of record numbers in the feed. The result is exact even if this node has yet to fetch some
// of the records.
func (f *Feed) Bounds() FeedBounds {
	f.mu.RLock()
	defer f.mu.RUnlock()

	// A segment can have no records, so look for the newest and the oldest one that has any.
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

// Read calls yield for each record numbered fromSeq or higher, in order, until yield returns false. If fromSeq was
// already dropped, it starts at the oldest record. It does not see records that are appended during the call.
//
// rec is valid only until yield returns. The error is ErrSegmentsMissing, a *CorruptError or a disk error.
func (f *Feed) Read(fromSeq uint64, yield func(seq uint64, rec []byte) bool) error {
	bounds := f.Bounds()
	isEmpty := bounds.First == bounds.Next
	if isEmpty || fromSeq >= bounds.Next {
		return nil
	}
	return f.Frames(feedKey, fromSeq, func(frame Frame) bool { return yield(frame.Seq, frame.Data) })
}

// updateStatsAfterFeedAppend updates the newest segment's statistics after a record was appended. seq is the record's
// sequence number. It returns the total size of all segments in bytes.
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

// Trim drops the oldest segments until the feed fits in maxBytes. It never drops the newest segment.
func (f *Feed) Trim(maxBytes int64) error {
	if f.Usage().Total <= maxBytes {
		return nil
	}
	return f.trimOldestSegments(maxBytes)
}

// trimOldestSegments drops the oldest segments until the rest fit in maxBytes. It always keeps the newest segment.
func (s *Store) trimOldestSegments(maxBytes int64) error {
	s.mu.Lock()
	total := s.segs.totalBytes()
	count := 0
	for total > maxBytes && count < len(s.segs)-1 {
		total -= s.segs[count].Bytes
		count++
	}
	s.retireOldestSegments(count)
	if s.complete { // the index is valid only while this node has every segment
		s.index.dropExtentsBeforeSegment(feedKey, uint32(s.segs[0].FirstNo))
	}
	s.mu.Unlock()

	// If the dropped segments were the only ones missing on this node, the index can be built now.
	return s.reindexToleratingDamage()
}

// retireOldestSegments removes the first count segments from a feed, and counts their records as dropped.
// DeleteObsoleteSegments deletes their files later. The caller must hold s.mu.
func (s *Store) retireOldestSegments(count int) {
	for _, seg := range s.segs[:count] {
		s.dropped += seg.Records
	}
	s.retired = append(s.retired, s.segs[:count]...)
	s.segs = slices.Clone(s.segs[count:])
}

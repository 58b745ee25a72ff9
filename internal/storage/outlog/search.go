package outlog

import (
	"context"
	"errors"
	"io"
	"runtime"
	"slices"
)

// A search has no text index, so it reads whole segment files, from the newest to the oldest. It takes a view of each
// segment at the start, and holds no lock while it reads. Segments still contain deleted output, so each match is
// checked against the store's index before it is reported.
//
// A segment is a sequence of frames, which are chunks of output. Each frame has a key: one run on one target. The
// outputs of a run's targets may later be merged into a pack. The pack is stored as frames with a key of its own, whose
// target is packTarget, and the original frames then count as deleted.
//
// search_lines.go assembles lines from frames, and search_pack.go searches packs.

const (
	// maxPinnedFiles is how many segment files a search opens in advance. The search can still read an open file if a
	// compaction deletes that file.
	maxPinnedFiles = 512
	// bytesPerYield is how many bytes a search scans before it lets other goroutines run.
	bytesPerYield = 256 << 10
)

// LineMatcher decides which lines a search matches.
type LineMatcher interface {
	// MayMatch is a quick filter that reports whether a block of complete lines could contain a match. Match is called
	// for the individual lines only if the block passes.
	MayMatch(lines []byte) bool
	Match(line []byte) bool
}

// MatchedLine is a search result. Text has no line feed and is valid only during the call to SearchQuery.OnMatch.
type MatchedLine struct {
	Key      Key
	AtMillis uint64 // time of the frame in which the line starts
	Segment  uint64
	Position int64 // position in the segment; later lines have higher values
	Text     []byte
}

// SearchQuery describes a search through all stored output.
type SearchQuery struct {
	Lines LineMatcher
	// WantsSegment reports whether to read a segment that holds output of the runs minRun to maxRun. If it is nil, all
	// segments are read.
	WantsSegment func(minRun, maxRun uint64) bool
	// WantsRun reports whether to search the output of a run. If it is nil, all runs are searched.
	WantsRun func(run uint64) bool
	// OnMatch is called for each matching line. The lines of one segment arrive in no particular order.
	OnMatch func(MatchedLine)
	// ShouldContinue is called after each segment and reports whether the search should continue. A search that gets to
	// the end calls it once more, after the last matches.
	ShouldContinue func() bool
}

// SearchStats describes how much a search has read.
type SearchStats struct {
	Bytes              int64
	UnreadableSegments int // number of segments that could not be read completely
}

// Search finds matching lines in the output that the store holds when the call begins. It never reports a match in
// deleted output. It reads the segment files from newest to oldest, without holding a lock.
//
// It returns ErrSegmentsMissing if this node has not fetched all segments yet, ErrStale if the store is restored during
// the search, and ctx.Err() if ctx is done.
func (s *Store) Search(ctx context.Context, q *SearchQuery) (SearchStats, error) {
	sr := s.startSearch(q)
	defer sr.close()

	for i, view := range sr.views {
		sr.keepSegmentFilesOpen(i + maxPinnedFiles)
		err := sr.searchSegment(ctx, view)
		switch {
		case ctx.Err() != nil:
			return sr.stats, ctx.Err()
		case err != nil:
			sr.stats.UnreadableSegments++
		}
		if err := sr.checkStoreStillSearchable(); err != nil {
			return sr.stats, err
		}
		if !q.ShouldContinue() {
			return sr.stats, nil
		}
	}
	if err := sr.checkStoreStillSearchable(); err != nil {
		return sr.stats, err
	}

	// Any line ends that remain belong to lines whose beginnings could not be read. Search the ends alone.
	for _, line := range sr.continuations {
		sr.searchLine(&line)
	}
	q.ShouldContinue() // nothing is left to search, so the result does not matter
	return sr.stats, nil
}

// searcher holds the state of one call to Search.
type searcher struct {
	store        *Store
	query        *SearchQuery
	restoreCount uint64         // value of Store.restoreCount when the search started
	views        []*segmentView // segments to search, newest first
	pinnedViews  int            // number of views whose files keepSegmentFilesOpen has tried to open
	stats        SearchStats
	// If a key is merged into a pack during the search, the store records in packedSince where its original frames
	// began. The new pack is not in views, so matches in those frames must still be reported. Store.mu guards the map.
	packedSince map[Key]extent

	packKey Key // key of the pack whose parts are being collected in packBuf
	packBuf []byte
	inPack  bool // the frames being searched come from a pack that has not been deleted

	seg uint64 // number of the segment being searched
	// lastLines holds the unfinished line of each key in the current segment. A key gets an element only once a line
	// may span two of its frames.
	lastLines []partialLine
	lineByKey map[Key]int32 // position in lastLines

	// A line can start in one segment and end in a newer one, which is searched first. continuations holds the ends of
	// such lines from newer segments. nextContinuations collects the ends for the next, older segment, and replaces
	// continuations when the current segment is done.
	continuations, nextContinuations map[Key]MatchedLine
}

// startSearch registers a new search with the store, and selects the segments that it will read, newest first. The
// caller must close the searcher.
func (s *Store) startSearch(q *SearchQuery) *searcher {
	sr := &searcher{
		store:             s,
		query:             q,
		lineByKey:         make(map[Key]int32),
		continuations:     make(map[Key]MatchedLine),
		nextContinuations: make(map[Key]MatchedLine),
		packedSince:       make(map[Key]extent),
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	sr.restoreCount = s.restoreCount
	s.searches = append(s.searches, sr)
	if !s.complete {
		return sr // checkStoreStillSearchable reports the error
	}
	for _, seg := range slices.Backward(s.segs) {
		if seg.dataBytes <= 0 {
			continue
		}
		if q.WantsSegment == nil || q.WantsSegment(seg.minRun, seg.maxRun) {
			sr.views = append(sr.views, s.viewOfSegment(seg))
		}
	}
	return sr
}

// searchSegment searches all frames of one segment. If it returns an error, part of the segment was not searched.
func (sr *searcher) searchSegment(ctx context.Context, view *segmentView) error {
	defer sr.releaseFile(view)
	if view.file == nil {
		return ErrSegmentsMissing // keepSegmentFilesOpen could not open the file
	}

	sr.seg = view.info.FirstNo
	clear(sr.lineByKey)
	sr.lastLines = sr.lastLines[:0]
	sr.packBuf = sr.packBuf[:0]

	buf := sr.store.getBuffer()
	defer sr.store.bufPool.Put(buf)
	const firstFrameOffset = magicLen // a segment file begins with a magic string
	scan := newFrameScanner(view, firstFrameOffset, readBufferSize, *buf)
	defer func() { *buf = scan.buf[:0] }() // the scanner may grow the buffer, so pool the one that it ends up with

	var scanErr error
	var nextYield int64
	for {
		frame, off, err := scan.next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			scanErr = sr.store.noteReadError(view.info.FirstNo, err)
			break
		}

		if off >= nextYield {
			if ctx.Err() != nil {
				return ctx.Err()
			}
			runtime.Gosched()
			nextYield = off + bytesPerYield
		}

		if frame.isDeletionMarker() {
			continue
		}
		if sr.query.WantsRun != nil && !sr.query.WantsRun(frame.key.Run) {
			continue
		}
		if frame.key.Target == packTarget {
			scanErr = errors.Join(scanErr, sr.bufferPackAndSearchIfComplete(&frame, off))
		} else {
			sr.searchFrame(&frame, off)
		}
	}

	sr.stats.Bytes += scan.off
	sr.searchLastLinesOfSegment()
	return scanErr
}

func (sr *searcher) checkStoreStillSearchable() error {
	sr.store.mu.RLock()
	defer sr.store.mu.RUnlock()
	switch {
	case sr.store.restoreCount != sr.restoreCount:
		return ErrStale
	case !sr.store.complete:
		return ErrSegmentsMissing
	}
	return nil
}

// keepSegmentFilesOpen opens the segment files in sr.views[:count] ahead of time. This way, the search can still read a
// file that is deleted in the meantime.
func (sr *searcher) keepSegmentFilesOpen(count int) {
	for ; sr.pinnedViews < min(count, len(sr.views)); sr.pinnedViews++ {
		view := sr.views[sr.pinnedViews]
		// If the file cannot be opened, searchSegment fails for this view.
		if h, err := sr.store.files.acquire(view.info.fileName(), openExisting); err == nil {
			view.file = h
		}
	}
}

func (sr *searcher) releaseFile(view *segmentView) {
	if h, open := view.file.(*fileHandle); open {
		sr.store.files.release(h)
		view.file = nil
	}
}

func (sr *searcher) close() {
	for _, view := range sr.views {
		sr.releaseFile(view)
	}
	sr.store.mu.Lock()
	defer sr.store.mu.Unlock()
	sr.store.searches = slices.DeleteFunc(sr.store.searches, func(other *searcher) bool { return other == sr })
}

// isFrameLive reports whether a frame (a chunk of output) still exists or has been deleted. The arguments identify the
// frame by key, segment number and offset.
func (sr *searcher) isFrameLive(k Key, seg uint64, off int64) bool {
	s := sr.store
	s.mu.RLock()
	defer s.mu.RUnlock()
	if !s.complete {
		return false
	}
	mergedIntoPack := k.Target != packTarget && s.index.isPacked(k.Run)
	if mergedIntoPack && sr.inPack {
		return true // the frame comes from the run's pack, which still exists
	}

	// A deletion always removes a key's oldest frames, so all frames from the first remaining one onward are live.
	first, ok := sr.firstLiveExtent(k, mergedIntoPack)
	return ok && !first.startsAfter(seg, off)
}

// firstLiveExtent returns the location of the oldest output that is still stored for the key k. ok is false if the key
// is not in the index. The caller must hold Store.mu.
func (sr *searcher) firstLiveExtent(k Key, mergedIntoPack bool) (first extent, ok bool) {
	// This search doesn't read packs that were created after it began, so use the output's old location.
	originalStart, mergedDuringSearch := sr.packedSince[k]
	if mergedIntoPack && mergedDuringSearch {
		return originalStart, true
	}

	idx := sr.store.index
	entry, ok := idx.find(k)
	if !ok {
		return extent{}, false
	}
	if mergedIntoPack {
		entry, _ = idx.find(PackKey(k.Run)) // the key's output starts in the run's pack
	}
	return idx.firstExtent(&entry), true
}

// hasOutputInOlderSegments reports whether the given key still has output in any segment before the current one.
func (sr *searcher) hasOutputInOlderSegments(k Key) bool {
	// The start of this segment counts as live only if the first live frame of k comes before it.
	const startOfSegment = 0
	return sr.isFrameLive(k, sr.seg, startOfSegment)
}

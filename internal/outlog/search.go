package outlog

import (
	"bytes"
	"context"
	"errors"
	"io"
	"runtime"
	"slices"
)

const (
	// maxLineLen is the maximum length of a line that is assembled from several frames. A longer line is searched in
	// parts, which overlap by lineOverlap bytes.
	maxLineLen  = 64 << 10
	lineOverlap = 1 << 10
	// maxPinnedFiles is how many segment files a search opens in advance, so that a compaction or a snapshot cannot
	// delete them before they are read.
	maxPinnedFiles = 512
	// bytesPerYield is how many bytes a search scans before it yields the processor.
	bytesPerYield = 256 << 10
)

// LineMatcher decides which lines a search matches.
type LineMatcher interface {
	// May is a quick filter that reports whether a block of complete lines could contain a match. Match is called for
	// the individual lines only if the block passes.
	May(lines []byte) bool
	Match(line []byte) bool
}

// MatchedLine is a search result. Text has no line feed and is valid only during the call to SearchQuery.Found.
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
	// Segment reports whether to read a segment, given the lowest and highest run that it has output of. If it is nil,
	// all segments are read.
	Segment func(minRun, maxRun uint64) bool
	// Run reports whether to search the output of a run. If it is nil, all runs are searched.
	Run func(run uint64) bool
	// Found is called for each matching line. The lines of one segment arrive in no particular order.
	Found func(MatchedLine)
	// Next is called after each segment and reports whether the search should continue.
	Next func() bool
}

// SearchStats describes how much a search has read.
type SearchStats struct {
	Bytes  int64
	Unread int // number of segments that could not be read completely
}

// Search finds matching lines in the output that is stored at the time of the call, from the newest segment to the
// oldest. It does not find dropped output, and holds no lock while it reads.
//
// It returns ErrSegmentsMissing while segments are missing, ErrStale if the store is restored during the search, and
// ctx.Err() if ctx is done.
func (s *Store) Search(ctx context.Context, q *SearchQuery) (SearchStats, error) {
	sr := &searcher{
		store:             s,
		query:             q,
		lineByKey:         make(map[Key]int32),
		continuations:     make(map[Key]MatchedLine),
		nextContinuations: make(map[Key]MatchedLine),
		packedSince:       make(map[Key]extent),
	}
	s.mu.Lock()
	sr.epoch = s.epoch
	s.searches = append(s.searches, sr)
	if s.complete {
		for i := len(s.segs) - 1; i >= 0; i-- {
			if seg := s.segs[i]; seg.dataBytes > 0 && (q.Segment == nil || q.Segment(seg.minRun, seg.maxRun)) {
				sr.views = append(sr.views, s.viewOfSegment(seg))
			}
		}
	}
	s.mu.Unlock()
	defer sr.close()
	for i, v := range sr.views {
		sr.keepSegmentFilesOpen(i + maxPinnedFiles)
		err := sr.searchSegment(ctx, v)
		switch {
		case ctx.Err() != nil:
			return sr.stats, ctx.Err()
		case err != nil:
			sr.stats.Unread++
		}
		if err := sr.checkStoreStillSearchable(); err != nil {
			return sr.stats, err
		}
		if !q.Next() {
			return sr.stats, nil
		}
	}
	if err := sr.checkStoreStillSearchable(); err != nil {
		return sr.stats, err
	}
	// The beginnings of the remaining lines could not be read, so search their ends alone.
	for _, line := range sr.continuations {
		sr.searchLine(&line)
	}
	q.Next()
	return sr.stats, nil
}

// isFrameLive reports whether a frame of k still exists, given the frame's segment and offset. With off = 0, it reports
// whether k has any frames in earlier segments.
func (sr *searcher) isFrameLive(k Key, seg uint64, off int64) bool {
	s := sr.store
	s.mu.RLock()
	defer s.mu.RUnlock()
	if !s.complete {
		return false
	}
	packed := k.Target != packTarget && s.index.isPacked(k.Run)
	if packed && sr.inPack {
		return true
	}
	first, packedLater := sr.packedSince[k]
	if !packed || !packedLater {
		e, ok := s.index.find(k)
		if !ok {
			return false
		}
		// The key's output starts in the run's pack.
		if packed {
			e, _ = s.index.find(PackKey(k.Run))
		}
		first = s.index.firstExtent(&e)
	}
	// A deletion always removes a key's oldest frames, so all frames from the first remaining one onward are live.
	return uint64(first.seg) < seg || (uint64(first.seg) == seg && int64(first.off) <= off)
}

// searcher holds the state of one call to Search.
type searcher struct {
	store       *Store
	query       *SearchQuery
	epoch       uint64
	views       []*segmentView
	pinnedViews int // number of views whose files keepSegmentFilesOpen has tried to open
	stats       SearchStats
	// packedSince holds the first extent of each key that was packed after the search started. The search does not see
	// those packs, so it still treats the keys' unpacked frames as live. Store.mu guards the map.
	packedSince map[Key]extent

	packKey Key // key of the pack whose parts are being collected in packBuf
	packBuf []byte
	inPack  bool // the frames being searched come from a live pack

	// These fields describe the current segment. A key has an entry in lastLines if one of its frames ended in the
	// middle of a line or was not the key's first frame.
	seg       uint64
	lineByKey map[Key]int32 // position in lastLines
	lastLines []partialLine
	// A line can start in one segment and end in a later one. continuations holds such line endings from the later
	// segments, which were searched first. nextContinuations collects them for the segment that is searched next.
	continuations, nextContinuations map[Key]MatchedLine
}

// partialLine is a line of output that may continue in a later frame. While a search reads a segment, it keeps one
// partialLine for each key.
type partialLine struct {
	MatchedLine
	isContinuation bool // the line may start in an earlier segment
	reported       bool // the line exceeds maxLineLen, and an earlier part already matched
}

func (sr *searcher) checkStoreStillSearchable() error {
	sr.store.mu.RLock()
	defer sr.store.mu.RUnlock()
	switch {
	case sr.store.epoch != sr.epoch:
		return ErrStale
	case !sr.store.complete:
		return ErrSegmentsMissing
	}
	return nil
}

// keepSegmentFilesOpen opens segment files ahead of the search, so that they stay readable even if they are deleted. It
// covers the first count segments in search order, and opens each file only once.
func (sr *searcher) keepSegmentFilesOpen(count int) {
	for ; sr.pinnedViews < min(count, len(sr.views)); sr.pinnedViews++ {
		v := sr.views[sr.pinnedViews]
		// If the file cannot be opened, searchSegment fails for this view.
		if h, err := sr.store.files.acquire(v.info.fileName(), false); err == nil {
			v.file = h
		}
	}
}

func (sr *searcher) close() {
	for _, v := range sr.views {
		sr.releaseFile(v)
	}
	sr.store.mu.Lock()
	defer sr.store.mu.Unlock()
	sr.store.searches = slices.DeleteFunc(sr.store.searches, func(other *searcher) bool { return other == sr })
}

func (sr *searcher) releaseFile(v *segmentView) {
	if h, open := v.file.(*fileHandle); open {
		sr.store.files.release(h)
		v.file = nil
	}
}

func (sr *searcher) searchSegment(ctx context.Context, v *segmentView) error {
	defer sr.releaseFile(v)
	if v.file == nil {
		return ErrSegmentsMissing
	}
	sr.seg = v.info.No
	clear(sr.lineByKey)
	sr.lastLines = sr.lastLines[:0]
	sr.packBuf = sr.packBuf[:0]
	buf := sr.store.getBuffer()
	defer sr.store.bufPool.Put(buf)
	scan := newFrameScanner(v, magicLen, readBufferSize, *buf)
	defer func() { *buf = scan.buf[:0] }()
	var scanErr error
	for nextYield := int64(0); ; {
		r, off, err := scan.next()
		if err != nil {
			if !errors.Is(err, io.EOF) {
				scanErr = err
			}
			break
		}
		if off >= nextYield {
			if ctx.Err() != nil {
				return ctx.Err()
			}
			runtime.Gosched()
			nextYield = off + bytesPerYield
		}
		if r.isDeletionMarker() {
			continue
		}
		if sr.query.Run != nil && !sr.query.Run(r.key.Run) {
			continue
		}
		if r.key.Target == packTarget {
			scanErr = errors.Join(scanErr, sr.bufferPackAndSearchIfComplete(&r, off))
		} else {
			sr.searchFrame(&r, off)
		}
	}
	sr.stats.Bytes += scan.off
	sr.searchLastLinesOfSegment()
	return scanErr
}

// searchFrame searches the text of a frame. The frame's last line may continue in a later frame.
func (sr *searcher) searchFrame(r *record, off int64) {
	text := r.Data
	if r.Kind == Skip {
		text = []byte{'\n'} // do not join the text around a gap into one line
	}
	last := sr.lineContinuedByFrame(r, off)
	if last != nil && (last.isContinuation || len(last.Text) > 0) {
		end := bytes.IndexByte(text, '\n')
		if end < 0 {
			sr.extendLine(last, text)
			return
		}
		sr.extendLine(last, text[:end])
		sr.finishLine(last)
		text, off = text[end+1:], off+int64(end)+1
	}
	end := bytes.LastIndexByte(text, '\n') + 1
	if end > 0 && sr.query.Lines.May(text[:end]) {
		sr.searchLines(MatchedLine{Key: r.key, AtMillis: r.AtMillis, Segment: sr.seg, Position: off, Text: text[:end]})
	}
	if end == len(text) {
		return
	}
	if last == nil {
		last = sr.addPartialLine(r.key)
	}
	last.AtMillis = r.AtMillis
	last.Position = off + int64(end)
	sr.extendLine(last, text[end:])
}

// lineContinuedByFrame returns the unfinished line that frame r continues, or nil if there is none.
func (sr *searcher) lineContinuedByFrame(r *record, off int64) *partialLine {
	if i, known := sr.lineByKey[r.key]; known {
		last := &sr.lastLines[i]
		// The key was dropped and is being reused.
		if r.Seq == 1 {
			last.Text = last.Text[:0]
			last.isContinuation = false
			last.reported = false
		}
		return last
	}
	if r.Seq == 1 {
		return nil
	}
	last := sr.addPartialLine(r.key)
	last.AtMillis = r.AtMillis
	last.Position = off
	last.isContinuation = sr.isFrameLive(r.key, sr.seg, 0)
	return last
}

// addPartialLine adds an empty partialLine for k. It reuses memory left over from a previously searched segment.
func (sr *searcher) addPartialLine(k Key) *partialLine {
	n := len(sr.lastLines)
	sr.lineByKey[k] = int32(n)
	if n == cap(sr.lastLines) {
		sr.lastLines = append(sr.lastLines, partialLine{})
	}
	sr.lastLines = sr.lastLines[:n+1]
	last := &sr.lastLines[n]
	text := last.Text[:0]
	if cap(text) > lineOverlap {
		text = nil
	}
	*last = partialLine{MatchedLine: MatchedLine{Key: k, Segment: sr.seg, Text: text}}
	return last
}

// extendLine appends text to a line. A line that exceeds maxLineLen is searched in overlapping parts.
func (sr *searcher) extendLine(last *partialLine, text []byte) {
	for len(last.Text)+len(text) > maxLineLen {
		n := maxLineLen - len(last.Text)
		last.Text = append(last.Text, text[:n]...)
		text = text[n:]
		reported := sr.finishLine(last)
		last.Text = append(last.Text, last.Text[:maxLineLen][maxLineLen-lineOverlap:]...)
		last.reported = reported
	}
	last.Text = append(last.Text, text...)
}

// finishLine searches a line that has ended, clears the line's buffer, and reports whether the line matched.
//
// The start of the line may be in an earlier segment, which the search has yet to read. In that case, finishLine only
// saves the text for later.
func (sr *searcher) finishLine(last *partialLine) bool {
	reported := last.reported
	if last.isContinuation {
		sr.saveLineContinuation(last.MatchedLine)
	} else if !reported {
		reported = sr.searchLine(&last.MatchedLine)
	}
	last.Text = last.Text[:0]
	last.isContinuation = false
	last.reported = false
	return reported
}

// saveLineContinuation saves a copy of the second part of a line that spans segments. The search runs from the newest
// segment to the oldest, so it finds the first part later.
func (sr *searcher) saveLineContinuation(line MatchedLine) {
	line.Text = bytes.Clone(line.Text)
	sr.nextContinuations[line.Key] = line
}

// searchLastLinesOfSegment searches each key's last line in the current segment. A line may continue in a newer
// segment. The search has already saved that continuation, and joins the two parts here.
func (sr *searcher) searchLastLinesOfSegment() {
	for k, continuation := range sr.continuations {
		i, inSegment := sr.lineByKey[k]
		if inSegment && len(sr.lastLines[i].Text) > 0 {
			// Dropped output must not become the beginning of a later line.
			inSegment = sr.isFrameLive(k, sr.seg, sr.lastLines[i].Position)
		}
		switch {
		case !inSegment && sr.isFrameLive(k, sr.seg, 0):
			sr.nextContinuations[k] = continuation
		case !inSegment || len(sr.lastLines[i].Text)+len(continuation.Text) > maxLineLen:
			sr.searchLine(&continuation)
		case len(sr.lastLines[i].Text) == 0 && !sr.lastLines[i].isContinuation:
			sr.searchLine(&continuation)
		default:
			last := &sr.lastLines[i]
			last.Text = append(last.Text, continuation.Text...)
		}
	}
	for i := range sr.lastLines {
		if last := &sr.lastLines[i]; len(last.Text) > 0 {
			sr.finishLine(last)
		}
	}
	sr.continuations, sr.nextContinuations = sr.nextContinuations, sr.continuations
	clear(sr.nextContinuations)
}

// searchLines searches each of the complete lines in line.Text.
func (sr *searcher) searchLines(line MatchedLine) {
	for rest := line.Text; len(rest) > 0; {
		end := bytes.IndexByte(rest, '\n')
		line.Text = rest[:end]
		if sr.query.Lines.Match(line.Text) {
			sr.reportMatchUnlessDeleted(&line)
		}
		rest = rest[end+1:]
		line.Position += int64(end) + 1
	}
}

// searchLine calls SearchQuery.Found with the line if it matches and has not been deleted. It reports whether it made
// that call.
func (sr *searcher) searchLine(line *MatchedLine) bool {
	return sr.query.Lines.May(line.Text) && sr.query.Lines.Match(line.Text) && sr.reportMatchUnlessDeleted(line)
}

func (sr *searcher) reportMatchUnlessDeleted(line *MatchedLine) bool {
	live := sr.isFrameLive(line.Key, line.Segment, line.Position)
	if live {
		sr.query.Found(*line)
	}
	return live
}

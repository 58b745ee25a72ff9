package outlog

import "bytes"

const (
	// maxLineLen is the maximum length of a line that is assembled from several frames. A longer line is searched in
	// parts, which overlap by lineOverlap bytes.
	maxLineLen  = 64 << 10
	lineOverlap = 1 << 10
)

// partialLine is a line of output that may continue in a later frame. While a search reads a segment, it keeps one
// partialLine for each key.
type partialLine struct {
	MatchedLine
	isContinuation bool // the line may start in an earlier segment
	reported       bool // the line exceeds maxLineLen, and an earlier part already matched
}

// mayHaveStarted reports whether the line has text so far, or may have some in an older segment.
func (l *partialLine) mayHaveStarted() bool { return l.isContinuation || len(l.Text) > 0 }

// searchFrame searches the lines that end in frame r, which is at offset off of the current segment. It saves any text
// after the last line feed, because that line may continue in a later frame.
func (sr *searcher) searchFrame(r *record, off int64) {
	text := r.Data
	if r.Kind == Skip {
		text = []byte{'\n'} // do not join the text around a gap into one line
	}

	// Complete the line that an earlier frame started.
	line := sr.lineContinuedByFrame(r, off)
	if line != nil && line.mayHaveStarted() {
		end := bytes.IndexByte(text, '\n')
		if end < 0 {
			sr.extendLine(line, text)
			return
		}
		sr.extendLine(line, text[:end])
		sr.finishLine(line)
		text = text[end+1:]
		off += int64(end) + 1
	}

	// Search the lines that are entirely in this frame.
	end := bytes.LastIndexByte(text, '\n') + 1
	if end > 0 && sr.query.Lines.May(text[:end]) {
		sr.searchLines(MatchedLine{Key: r.key, AtMillis: r.AtMillis, Segment: sr.seg, Position: off, Text: text[:end]})
	}
	if end == len(text) {
		return
	}

	// The remaining text starts a new line.
	if line == nil {
		line = sr.addPartialLine(r.key)
	}
	line.AtMillis = r.AtMillis
	line.Position = off + int64(end)
	sr.extendLine(line, text[end:])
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
	last.isContinuation = sr.hasOutputInOlderSegments(r.key)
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

		// Search the full buffer, and start the next part with the buffer's last bytes.
		overlap := last.Text[maxLineLen-lineOverlap:]
		reported := sr.finishLine(last)
		last.Text = append(last.Text, overlap...)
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

// searchLastLinesOfSegment searches the lines that are still unfinished at the end of the current segment. It first
// completes them with any text that was saved from newer segments.
func (sr *searcher) searchLastLinesOfSegment() {
	for k, continuation := range sr.continuations {
		sr.joinContinuation(k, continuation)
	}
	for i := range sr.lastLines {
		if line := &sr.lastLines[i]; len(line.Text) > 0 {
			sr.finishLine(line)
		}
	}
	sr.continuations, sr.nextContinuations = sr.nextContinuations, sr.continuations
	clear(sr.nextContinuations)
}

// joinContinuation appends the end of a line, saved from a newer segment, to k's last line in the current segment. If
// the two can't be joined, it searches the end alone or saves it for an older segment.
func (sr *searcher) joinContinuation(k Key, continuation MatchedLine) {
	i, inSegment := sr.lineByKey[k]
	if inSegment && len(sr.lastLines[i].Text) > 0 {
		// Dropped output must not become the beginning of a later line.
		inSegment = sr.isFrameLive(k, sr.seg, sr.lastLines[i].Position)
	}
	if !inSegment {
		if sr.hasOutputInOlderSegments(k) {
			sr.nextContinuations[k] = continuation
		} else {
			sr.searchLine(&continuation)
		}
		return
	}

	line := &sr.lastLines[i]
	tooLong := len(line.Text)+len(continuation.Text) > maxLineLen
	if tooLong || !line.mayHaveStarted() {
		sr.searchLine(&continuation)
		return
	}
	line.Text = append(line.Text, continuation.Text...)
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
func (sr *searcher) searchLine(line *MatchedLine) (reported bool) {
	return sr.query.Lines.May(line.Text) && sr.query.Lines.Match(line.Text) && sr.reportMatchUnlessDeleted(line)
}

func (sr *searcher) reportMatchUnlessDeleted(line *MatchedLine) bool {
	live := sr.isFrameLive(line.Key, line.Segment, line.Position)
	if live {
		sr.query.Found(*line)
	}
	return live
}

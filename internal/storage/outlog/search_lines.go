package outlog

import "bytes"

// A Key identifies the output of one run on one machine. That output is stored as frames, numbered from 1 (Seq), in
// segment files.
//
// A search matches whole lines, but a frame can end in the middle of a line. The searcher therefore keeps each key's
// unfinished line in lastLines, indexed by lineByKey, until a later frame completes it.
//
// A line can also span two segments. Segments are searched from the newest to the oldest, so the search sees the end of
// such a line first. It saves that end, called a continuation, in nextContinuations. That map becomes continuations
// when the search moves on to the older segment, where the end is joined to the start.
//
// Text is matched in two steps. Lines.May quickly rules out a block of lines, and Lines.Match checks a single line.

const (
	// maxLineLen is the maximum length of a line that is assembled from several frames. A longer line is searched in
	// parts, which overlap by lineOverlap bytes.
	maxLineLen  = 64 << 10
	lineOverlap = 1 << 10
)

// partialLine is a line of output whose end may not have been read yet. While a search reads a segment file, it keeps
// one partialLine for each output key.
type partialLine struct {
	MatchedLine
	isContinuation bool // the line may start in an earlier segment
	reported       bool // the line exceeds maxLineLen, and an earlier part already matched
}

// mayHaveStarted reports whether the line may be non-empty. Either some of its text has been read, or the line may have
// begun in an earlier segment file.
func (l *partialLine) mayHaveStarted() bool { return l.isContinuation || len(l.Text) > 0 }

// reset empties the line. It keeps the buffer, and does not overwrite its bytes.
func (l *partialLine) reset() {
	l.Text = l.Text[:0]
	l.isContinuation = false
	l.reported = false
}

// searchFrame searches the frame r, which is at offset off in the current segment. It saves any text after the last
// newline for later, because that line may continue in the next frame.
func (sr *searcher) searchFrame(r *record, off int64) {
	text := r.Data
	if r.Kind == Skip { // the frame stands for omitted output
		text = []byte{'\n'} // do not join the text around a gap into one line
	}

	// Complete the line that an earlier frame started.
	line := sr.lineContinuedByFrame(r, off)
	if line != nil && line.mayHaveStarted() {
		newline := bytes.IndexByte(text, '\n')
		if newline < 0 {
			sr.extendLine(line, text)
			return
		}
		sr.extendLine(line, text[:newline])
		sr.searchCompletedLine(line)
		text = text[newline+1:]
		off += int64(newline) + 1
	}

	// Search the lines that are entirely in this frame.
	end := bytes.LastIndexByte(text, '\n') + 1
	if end > 0 && sr.query.Lines.MayMatch(text[:end]) {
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

// lineContinuedByFrame returns the unfinished line to which the record's output should be appended. The line's text may
// be empty. It returns nil if the record holds the very first output for its key.
func (sr *searcher) lineContinuedByFrame(r *record, off int64) *partialLine {
	isFirstFrame := r.Seq == 1
	if i, known := sr.lineByKey[r.key]; known {
		line := &sr.lastLines[i]
		if isFirstFrame {
			line.reset() // the key's earlier output was deleted, and the key is being reused
		}
		return line
	}
	if isFirstFrame {
		return nil
	}

	// The key has earlier frames, so the line may have started in an older segment.
	line := sr.addPartialLine(r.key)
	line.AtMillis = r.AtMillis
	line.Position = off
	line.isContinuation = sr.hasOutputInOlderSegments(r.key)
	return line
}

// addPartialLine starts an empty line for the given key. It appends the line to sr.lastLines and returns it.
func (sr *searcher) addPartialLine(k Key) *partialLine {
	n := len(sr.lastLines)
	sr.lineByKey[k] = int32(n)
	// Append only if the slice is full, because appending would overwrite a leftover element and its buffer.
	if n == cap(sr.lastLines) {
		sr.lastLines = append(sr.lastLines, partialLine{})
	}
	sr.lastLines = sr.lastLines[:n+1]

	// The element may be left over from a previous segment. Reuse its buffer, unless that is large.
	line := &sr.lastLines[n]
	text := line.Text[:0]
	if cap(text) > lineOverlap {
		text = nil
	}
	*line = partialLine{Key: k, Segment: sr.seg, Text: text}
	return line
}

// extendLine appends text to a line. A line that exceeds maxLineLen is searched in overlapping parts.
func (sr *searcher) extendLine(line *partialLine, text []byte) {
	for len(line.Text)+len(text) > maxLineLen {
		n := maxLineLen - len(line.Text)
		line.Text = append(line.Text, text[:n]...)
		text = text[n:]

		// Search the full buffer, which also resets the line. Then start the next part with the buffer's last bytes.
		overlap := line.Text[maxLineLen-lineOverlap:]
		reported := sr.searchCompletedLine(line)
		line.Text = append(line.Text, overlap...)
		line.reported = reported
	}
	line.Text = append(line.Text, text...)
}

// searchCompletedLine searches a line after its last piece has been read, and then resets the partialLine for reuse. It
// returns true if the line has been reported as a match, by this call or an earlier one.
func (sr *searcher) searchCompletedLine(line *partialLine) bool {
	reported := line.reported
	if line.isContinuation {
		// The start of the line may be in an older segment, so it can't be searched yet.
		sr.saveLineContinuation(line.MatchedLine)
	} else if !reported {
		reported = sr.searchLine(&line.MatchedLine)
	}
	line.reset()
	return reported
}

// saveLineContinuation saves a copy of the end of a line that may have begun in an older segment. The search reads that
// segment next, and joins the two parts.
func (sr *searcher) saveLineContinuation(line MatchedLine) {
	line.Text = bytes.Clone(line.Text)
	sr.nextContinuations[line.Key] = line
}

// searchLastLinesOfSegment searches the unfinished lines at the end of the current segment. If a line continues in a
// newer segment, the two parts are joined first.
func (sr *searcher) searchLastLinesOfSegment() {
	for k, continuation := range sr.continuations {
		sr.joinContinuation(k, continuation)
	}
	for i := range sr.lastLines {
		if line := &sr.lastLines[i]; len(line.Text) > 0 {
			sr.searchCompletedLine(line)
		}
	}
	sr.continuations, sr.nextContinuations = sr.nextContinuations, sr.continuations
	clear(sr.nextContinuations)
}

// joinContinuation reassembles a line of output that is split across segment files. The continuation argument is the
// end of the line, from a newer segment. The method appends it to the beginning of the line, if the current segment has
// that beginning.
func (sr *searcher) joinContinuation(k Key, continuation MatchedLine) {
	i, hasLine := sr.lineByKey[k]
	// Deleted output must not become the beginning of a later line.
	wasDeleted := hasLine && len(sr.lastLines[i].Text) > 0 && !sr.isFrameLive(k, sr.seg, sr.lastLines[i].Position)
	if !hasLine || wasDeleted {
		// The line does not begin in this segment. Save its end for an older segment, or else search the end alone.
		if sr.hasOutputInOlderSegments(k) {
			sr.nextContinuations[k] = continuation
		} else {
			sr.searchLine(&continuation)
		}
		return
	}

	line := &sr.lastLines[i]
	tooLong := len(line.Text)+len(continuation.Text) > maxLineLen
	// If the two parts can't be joined, search the end alone.
	if tooLong || !line.mayHaveStarted() {
		sr.searchLine(&continuation)
		return
	}
	line.Text = append(line.Text, continuation.Text...)
}

// searchLines splits line.Text into lines, and reports each one that matches the query. The text must end with a
// newline.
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

// searchLine passes the line to SearchQuery.OnMatch if it matches and has not been deleted.
func (sr *searcher) searchLine(line *MatchedLine) (reported bool) {
	return sr.query.Lines.MayMatch(line.Text) && sr.query.Lines.Match(line.Text) && sr.reportMatchUnlessDeleted(line)
}

func (sr *searcher) reportMatchUnlessDeleted(line *MatchedLine) bool {
	live := sr.isFrameLive(line.Key, line.Segment, line.Position)
	if live {
		sr.query.OnMatch(*line)
	}
	return live
}

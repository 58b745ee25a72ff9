package server

import (
	"bytes"
	"errors"
	"fmt"
	"io"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api/summary"
)

// maxTailLines is the largest value of the tail parameter.
const maxTailLines = 1_000_000

// requestedOutputOffset returns the offset at which an output response starts, based on the "offset" or "tail" query
// parameter.
func (c *apiCall) requestedOutputOffset(out summary.Output) (int64, error) {
	offset := c.intParam("offset", 0, 0, 1<<62)
	lines := c.intParam("tail", 0, 0, maxTailLines)
	if _, hasTail := c.params["tail"]; c.paramErr != nil || !hasTail {
		return offset, c.paramErr
	}
	if _, hasOffset := c.params["offset"]; hasOffset {
		return 0, saltpeter.Errorf(saltpeter.CodeInvalid, "tail and offset can't be combined").
			WithHint("leave out one of them")
	}
	return offsetOfLastLines(out, lines)
}

// offsetOfLastLines returns the offset at which the last lineCount lines of the output begin. A final line without a
// line feed counts as a line.
func offsetOfLastLines(out summary.Output, lineCount int64) (int64, error) {
	end := out.Size()
	buf := make([]byte, outputChunkSize)
	if lineCount == 0 {
		return end, nil
	}
	isLastChunk := true
	for pos := end; pos > 0; {
		from := max(pos-int64(len(buf)), 0)
		chunk := buf[:pos-from]
		if _, err := out.ReadAt(chunk, from); err != nil && !errors.Is(err, io.EOF) {
			return 0, fmt.Errorf("read output: %w", err)
		}
		if isLastChunk && chunk[len(chunk)-1] == '\n' {
			chunk = chunk[:len(chunk)-1]
		}
		isLastChunk = false
		for i := bytes.LastIndexByte(chunk, '\n'); i >= 0; i = bytes.LastIndexByte(chunk[:i], '\n') {
			lineCount--
			if lineCount == 0 {
				return from + int64(i) + 1, nil
			}
		}
		pos = from
	}
	return 0, nil
}

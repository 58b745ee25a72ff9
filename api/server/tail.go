package server

import (
	"bytes"
	"errors"
	"fmt"
	"io"

	"github.com/syscollective/saltpeter/api/summary"
	"github.com/syscollective/saltpeter/internal/model"
)

// maxTailLines limits how many lines a client may request from the end of the output, with the "tail" parameter.
const maxTailLines = 1_000_000

// requestedOutputOffset returns the offset at which an output response starts, based on the "offset" or "tail" query
// parameter.
func (c *apiCall) requestedOutputOffset(out summary.Output) (int64, error) {
	const ifAbsent, minimum = 0, 0
	offset := c.intParam("offset", ifAbsent, minimum, maxIntParam)
	lines := c.intParam("tail", ifAbsent, minimum, maxTailLines)
	if c.paramErr != nil { // set by intParam if a value is invalid
		return offset, c.paramErr
	}
	if _, hasTail := c.params["tail"]; !hasTail {
		return offset, nil
	}
	if _, hasOffset := c.params["offset"]; hasOffset {
		return 0, model.Errorf(model.CodeInvalid, "tail and offset can't be combined").
			WithHint("leave out one of them")
	}
	err := c.computeInTurn(func() (err error) {
		offset, err = offsetOfLastLines(out, lines)
		return err
	})
	return offset, err
}

// offsetOfLastLines returns the offset at which the last lineCount lines of the output begin. A final line without a
// line feed counts as a line.
func offsetOfLastLines(out summary.Output, lineCount int64) (int64, error) {
	size := out.Size()
	if lineCount == 0 {
		return size, nil
	}

	// Read the output backwards, one chunk at a time, and count the line feeds.
	buf := make([]byte, outputChunkSize)
	for end := size; end > 0; {
		start := max(end-outputChunkSize, 0)
		chunk := buf[:end-start]
		if _, err := out.ReadAt(chunk, start); err != nil && !errors.Is(err, io.EOF) {
			return 0, fmt.Errorf("read output: %w", err)
		}
		if end == size {
			// A line feed at the very end does not begin another line.
			chunk = bytes.TrimSuffix(chunk, []byte("\n"))
		}

		for {
			lineFeed := bytes.LastIndexByte(chunk, '\n')
			if lineFeed < 0 {
				break
			}
			lineCount--
			if lineCount == 0 {
				return start + int64(lineFeed) + 1, nil
			}
			chunk = chunk[:lineFeed]
		}
		end = start
	}
	return 0, nil // the output has no more than the requested number of lines
}

package server

import (
	"bytes"
	"errors"
	"fmt"
	"io"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api/summary"
)

// maxTail is the most lines that tail takes.
const maxTail = 1_000_000

// outputOffset gives where an answer begins: at offset, or where the last lines do, as many as tail says.
func (c *call) outputOffset(out summary.Output) (int64, error) {
	offset, lines := c.number("offset", 0, 0, 1<<62), c.number("tail", 0, 0, maxTail)
	if _, tail := c.params["tail"]; c.invalid != nil || !tail {
		return offset, c.invalid
	}
	if _, both := c.params["offset"]; both {
		return 0, saltpeter.Errorf(saltpeter.CodeInvalid, "tail and offset can't be combined").WithHint("leave out one of them")
	}
	return tailOffset(out, lines)
}

// tailOffset finds where the last lines begin, reading backwards. The last line counts also without an end.
func tailOffset(out summary.Output, lines int64) (int64, error) {
	end := out.Size()
	buf := make([]byte, outputChunk)
	if lines == 0 {
		return end, nil
	}
	for at, last := end, true; at > 0; {
		from := max(at-int64(len(buf)), 0)
		p := buf[:at-from]
		if _, err := out.ReadAt(p, from); err != nil && !errors.Is(err, io.EOF) {
			return 0, fmt.Errorf("read output: %w", err)
		}
		if last && p[len(p)-1] == '\n' {
			p = p[:len(p)-1]
		}
		last = false
		for i := bytes.LastIndexByte(p, '\n'); i >= 0; i = bytes.LastIndexByte(p[:i], '\n') {
			if lines--; lines == 0 {
				return from + int64(i) + 1, nil
			}
		}
		at = from
	}
	return 0, nil
}

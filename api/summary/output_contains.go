package summary

import (
	"context"
	"errors"
	"io"
	"strings"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/plain"
)

// searchChunkBytes is how much of one machine's output outputContains reads at a time.
const searchChunkBytes = 64 << 10

// outputContains reports whether the given target's output contains the text. It ignores terminal escape sequences,
// such as colors. ok is false if the output could not be read before the deadline.
func (l *lastOutputLineReader) outputContains(t *saltpeter.Target, text string, deadline time.Time) (found, ok bool) {
	if t.Stored == 0 { // the machine has no output
		return false, true
	}
	if time.Now().After(deadline) {
		return false, false
	}

	ctx, cancel := context.WithDeadline(l.ctx, deadline)
	defer cancel()
	output, err := l.service.Node.Output(ctx, t.Ref)
	if err != nil {
		return false, false
	}

	// Read the output in chunks. The text may span two chunks, so buf begins with the end of the previous chunk.
	buf := make([]byte, searchChunkBytes+len(text))
	carried := 0 // the number of bytes in buf that come from the previous chunk
	var escapes plain.EscapeScanner
	var offset int64
	for {
		n, err := output.ReadAt(buf[carried:], offset)
		chunk := buf[carried : carried+n]
		visible := escapes.AppendWithoutEscapes(buf[:carried], chunk)
		if strings.Contains(string(visible), text) {
			return true, true
		}
		if errors.Is(err, io.EOF) || n == 0 {
			return false, true
		}
		if err != nil || time.Now().After(deadline) {
			return false, false
		}

		offset += int64(n)
		tailLength := min(len(visible), len(text)-1)
		carried = copy(buf, visible[len(visible)-tailLength:])
	}
}

package notify

import (
	"fmt"
	"slices"
	"strings"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/text/plain"
)

const (
	// outputReadBytes is how much is read from each end of a failed command's output, to make an excerpt.
	outputReadBytes = 4 << 10
	// excerptHeadLines is how many lines an excerpt shows from the start of the output.
	excerptHeadLines = 4
	// excerptTailLines is how many lines an excerpt shows from the end of the output.
	excerptTailLines = 5
)

// outputExcerpt returns the first and last lines of a target's output. It does not wait for output that can't be read
// yet, because sending the notification is more urgent.
func (c *Composer) outputExcerpt(t *model.Target) string {
	outputSize := t.StoredBytes

	// Read a short output in one piece. Show all of it if the "[…]" marker would replace only one line.
	if outputSize <= 2*outputReadBytes {
		lines := visibleLines(c.readOutput(t, 0, outputSize))
		if len(lines) <= excerptHeadLines+excerptTailLines+1 {
			return strings.Join(lines, "\n")
		}
		return joinFirstAndLastLines(lines, lines)
	}

	// Read only the two ends of a long output.
	head := c.readOutput(t, 0, outputReadBytes)
	lastLineStart := strings.LastIndexByte(head, '\n') + 1
	if strings.Contains(head[lastLineStart:], "\r") {
		head = head[:lastLineStart] // a later carriage return may overwrite the partial line
	}
	tail := c.readOutput(t, int64(outputSize)-outputReadBytes, outputReadBytes) //nolint:gosec // a size of output
	return joinFirstAndLastLines(visibleLines(head), visibleLines(trimPartialFirstLine(tail)))
}

// readOutput returns up to size bytes of a machine's command output, beginning at offset start. Wherever output was
// omitted, it inserts a line that says so.
func (c *Composer) readOutput(t *model.Target, start int64, size uint64) string {
	b := make([]byte, size)
	n, _ := c.Outputs.ReadOutput(t.Ref, start, b)
	gaps, _ := c.Outputs.Gaps(t.Ref)
	return insertGapPlaceholders(string(b[:n]), start, gaps)
}

// insertGapPlaceholders inserts a line such as "[100 bytes left out]" at each gap in an excerpt of a command's output.
// The start argument is the excerpt's byte offset in the whole output.
func insertGapPlaceholders(text string, start int64, gaps []model.OutputGap) string {
	size := int64(len(text))

	// Go backward, so that an insertion does not shift the offsets that are still to come.
	for _, g := range slices.Backward(gaps) {
		offset := g.Offset - start
		if offset >= 0 && offset <= size {
			text = fmt.Sprintf("%s\n%s\n%s", text[:offset], g.Placeholder(), text[offset:])
		}
	}
	return text
}

// joinFirstAndLastLines joins the first lines of head and the last lines of tail, with "[…]" between them.
func joinFirstAndLastLines(head, tail []string) string {
	head = head[:min(len(head), excerptHeadLines)]
	tail = tail[max(len(tail)-excerptTailLines, 0):]
	return strings.Join(slices.Concat(head, []string{"[…]"}, tail), "\n")
}

// trimPartialFirstLine removes the first line of an output excerpt, because that line may be incomplete. If the excerpt
// has only one line, it returns "…" followed by the end of that line.
func trimPartialFirstLine(text string) string {
	lineEnd := strings.IndexAny(text, "\r\n")
	hasMoreLines := lineEnd >= 0 && strings.TrimSpace(text[lineEnd:]) != ""
	if hasMoreLines {
		return text[lineEnd+1:]
	}

	const maxKeptBytes = maxLineBytes - len("…")
	text = strings.TrimSpace(text)
	if len(text) > maxKeptBytes {
		text = text[len(text)-maxKeptBytes:]
	}
	return "…" + strings.ToValidUTF8(text, "")
}

// visibleLines returns the non-blank lines of command output as a terminal would show them, without overwritten text.
func visibleLines(text string) (lines []string) {
	for line := range strings.SplitSeq(text, "\n") {
		line = plain.SingleLine(plain.RenderTerminalLine(line), maxLineBytes)
		if line != "" {
			lines = append(lines, line)
		}
	}
	return lines
}

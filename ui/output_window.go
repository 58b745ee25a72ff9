package ui

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"html"
	"html/template"
	"io"

	"github.com/syscollective/saltpeter/api/summary"
	"github.com/syscollective/saltpeter/internal/text/grep"
)

// Output can be large, so a page shows only a window of it. Lines are numbered by counting those that are stored.

// windowSize limits a window of output.
type windowSize struct {
	bytes int64
	lines int
}

var (
	panelWindow = windowSize{maxOutputChunk, 1000}
	// contextWindow is the part of panelWindow that may come before a line that was asked for.
	contextWindow = windowSize{maxOutputChunk - grep.BlockBytes - 4<<10, 300}
)

// renderedOutput is a window of a machine's output, rendered as HTML.
type renderedOutput struct {
	HTML              template.HTML
	From, Next        int64  // offsets of this part's first byte, and of the byte after its last
	Size              int64  // size of the whole output, in bytes
	Style             string // encoded text style at offset Next
	Final             bool   // no more output will be appended to this part
	HasGaps           bool
	UnavailableReason string // set if the output can't be read
}

// lineNumberer puts a numbered link before each line of output, and marks the lines that were asked for.
type lineNumberer struct {
	link      string // a line's URL without its number, escaped for HTML
	line      int64
	isMidLine bool
	pattern   *grep.Pattern // may be nil
	hit       int64         // the line to land on, or 0
}

// newLineNumberer takes the URL of the machine's panel, which may be relative.
func newLineNumberer(panelURL string) *lineNumberer {
	return &lineNumberer{link: html.EscapeString(panelURL + "&line=")}
}

// resumeAt continues the numbers of a page that has shown the output up to an offset.
func (n *lineNumberer) resumeAt(ctx context.Context, stored summary.Output, offset int64) error {
	last, err := readOutput(stored, max(offset-1, 0), offset)
	if err != nil {
		return err
	}
	if int64(len(last)) < min(offset, 1) {
		return io.ErrUnexpectedEOF // this node is behind the one that rendered the page
	}
	at, err := grep.Locate(ctx, stored, offset)
	n.line, n.isMidLine = at.Line, len(last) > 0 && last[0] != '\n'
	return err
}

// splitAtHit returns a line as one piece, unless the search lands in one of its updates, which a progress display
// separates with carriage returns. Then that update is the second of three pieces.
func (n *lineNumberer) splitAtHit(line []byte) [][]byte {
	if n.line == n.hit && n.pattern != nil && bytes.ContainsRune(bytes.TrimRight(line, "\r\n"), '\r') {
		start := 0
		for update := range bytes.SplitSeq(line, []byte("\r")) {
			if from, end := max(start-1, 0), start+len(update); n.pattern.Match(update) {
				return [][]byte{line[:from], line[from:end], line[end:]}
			}
			start += len(update) + 1
		}
	}
	return [][]byte{line}
}

// write appends one line, or a piece of it, to b. rendered is the HTML for text.
func (n *lineNumberer) write(b *bytes.Buffer, text, rendered []byte, mayMark bool) {
	if !n.isMidLine {
		// The panel's form serves the keyboard and screen readers better than a thousand links.
		fmt.Fprintf(b, `<a href="%s%d#hit" data-n="%[2]d" tabindex="-1" aria-hidden="true"></a>`, n.link, n.line)
	}
	text, isWhole := bytes.CutSuffix(text, []byte("\n"))
	switch {
	case mayMark && n.line == n.hit:
		fmt.Fprintf(b, `<mark id="hit">%s</mark>`, rendered)
		n.hit = 0
	case mayMark && n.pattern != nil && n.pattern.Match(text):
		fmt.Fprintf(b, `<mark>%s</mark>`, rendered)
	default:
		b.Write(rendered)
	}
	n.isMidLine = !isWhole
	if isWhole {
		n.line++
	}
}

func readOutput(stored summary.Output, from, to int64) ([]byte, error) {
	text := make([]byte, max(to-from, 0))
	n, err := stored.ReadAt(text, from)
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, fmt.Errorf("read output: %w", err)
	}
	return text[:n], nil
}

// readBefore returns the lines that end at an offset. It omits the end of a line that begins earlier, unless that is
// all there is.
func (w windowSize) readBefore(stored summary.Output, end int64) ([]byte, error) {
	text, err := readOutput(stored, max(end-w.bytes, 0), end)
	if _, rest, _ := bytes.Cut(text, []byte("\n")); end > w.bytes && len(rest) > 0 {
		text = rest
	}
	for excess := bytes.Count(bytes.TrimSuffix(text, []byte("\n")), []byte("\n")) - w.lines; excess >= 0; excess-- {
		_, text, _ = bytes.Cut(text, []byte("\n"))
	}
	return text, err
}

// readAfter returns the lines that begin at an offset. It omits a last line that doesn't fit, unless that line begins
// within the first minBytes.
func (w windowSize) readAfter(stored summary.Output, from, minBytes int64) ([]byte, error) {
	text, err := readOutput(stored, from, min(from+w.bytes, stored.Size()))
	length, count := 0, 0
	for line := range bytes.Lines(text) {
		isCut := !bytes.HasSuffix(line, []byte("\n")) && int64(len(text)) == w.bytes
		if count == w.lines || (isCut && int64(length) > minBytes) {
			break
		}
		length += len(line)
		count++
	}
	return text[:length], err
}

// renderEnd renders the window that ends at an offset.
func (w windowSize) renderEnd(
	ctx context.Context, stored summary.Output, end int64, numbers *lineNumberer,
) (*renderedOutput, error) {
	text, err := w.readBefore(stored, end)
	if err != nil {
		return nil, err
	}
	from, err := grep.Locate(ctx, stored, end-int64(len(text)))
	return renderWindow(stored, text, from, numbers), err
}

// renderFrom renders the window that begins at an offset.
func renderFrom(
	ctx context.Context, stored summary.Output, offset int64, numbers *lineNumberer,
) (*renderedOutput, error) {
	text, err := panelWindow.readAfter(stored, offset, 0)
	if err != nil {
		return nil, err
	}
	from, err := grep.Locate(ctx, stored, offset)
	return renderWindow(stored, text, from, numbers), err
}

// renderAround renders the window that has at among its neighbors.
func renderAround(stored summary.Output, at grep.Position, numbers *lineNumberer) (*renderedOutput, error) {
	before, err := contextWindow.readBefore(stored, at.Offset)
	if err != nil {
		return nil, err
	}
	from := grep.Position{
		Offset: at.Offset - int64(len(before)), Line: at.Line - int64(bytes.Count(before, []byte("\n"))),
	}
	text, err := panelWindow.readAfter(stored, from.Offset, int64(len(before)))
	return renderWindow(stored, text, from, numbers), err
}

func renderWindow(stored summary.Output, text []byte, from grep.Position, numbers *lineNumberer) *renderedOutput {
	size := stored.Size()
	isFinal := stored.Final() || from.Offset+int64(len(text)) < size // nothing is appended to an earlier part
	numbers.line = from.Line
	renderer := ansiRenderer{numbers: numbers}
	var b bytes.Buffer
	consumed := renderer.renderWithGaps(&b, text, from.Offset, stored.Gaps(), isFinal)
	return &renderedOutput{
		HTML:    template.HTML(b.String()), //nolint:gosec // the renderer escapes the output
		From:    from.Offset,
		Next:    from.Offset + int64(consumed),
		Size:    size,
		Style:   renderer.style.String(),
		Final:   isFinal,
		HasGaps: len(stored.Gaps()) > 0,
	}
}

// outputSnapshot is an output as it was at one moment, so that a window and its links agree while more arrives.
type outputSnapshot struct {
	summary.Output
	size    int64
	isFinal bool
}

func newOutputSnapshot(stored summary.Output) summary.Output {
	isFinal := stored.Final() // before the size, which may still grow until then
	return outputSnapshot{stored, stored.Size(), isFinal}
}

func (o outputSnapshot) Size() int64 { return o.size }

func (o outputSnapshot) Final() bool { return o.isFinal }

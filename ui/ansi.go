package ui

import (
	"bytes"
	"fmt"
	"html"
	"unicode/utf8"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/text/plain"
)

// Commands write their output for a terminal, with ANSI escape sequences for colors and cursor movement. This file
// converts such output to safe HTML. For example, "\x1b[31mfailed\x1b[0m" becomes <span class="c1">failed</span>.
//
// Output is converted in chunks as it arrives, so a chunk may end in the middle of a character or a sequence. Output
// may also have gaps, where bytes were dropped to save space.

// ansiRenderer converts a command's terminal output to HTML. It escapes text, turns color codes into CSS classes, and
// drops other control sequences. The current style carries over from one chunk to the next.
type ansiRenderer struct {
	style   textStyle
	numbers *lineNumberer // may be nil
}

// ASCII control characters.
const (
	asciiEscape = 0x1b
	asciiDelete = 0x7f
)

// maxEscapeLen is the maximum length in bytes of an incomplete escape sequence that is kept for the next chunk of
// output.
const maxEscapeLen = 512

// renderWithGaps appends the HTML for a chunk of output to b, and returns the number of bytes consumed. The chunk
// begins at the given offset in the output. Wherever output was dropped, it inserts a line that says so.
func (a *ansiRenderer) renderWithGaps(
	b *bytes.Buffer, text []byte, offset int64, gaps []model.OutputGap, isLastChunk bool,
) (consumed int) {
	parts := api.SplitAtGaps(text, offset, gaps, isLastChunk) // the text, split at each gap
	for i, part := range parts {
		followsGap := i > 0
		precedesGap := i < len(parts)-1
		isComplete := isLastChunk || precedesGap // no later chunk continues this part

		var rendered bytes.Buffer
		partConsumed := a.renderLines(&rendered, part.Text, isComplete)
		if followsGap && partConsumed == 0 && !isComplete {
			// Nothing after the gap was consumed, so the next chunk starts at the gap. Don't show the gap twice.
			return consumed
		}

		if followsGap {
			gapMessage := parts[i-1].Remark // a part describes the gap that comes after it
			fmt.Fprintf(b, "<span class=\"dim\">%s</span>\n", gapMessage)
		}
		b.Write(rendered.Bytes())
		hasEarlierOutput := offset > 0 || followsGap
		if precedesGap && mayEndMidLine(part.Text, hasEarlierOutput) {
			b.WriteByte('\n')
		}
		consumed += partConsumed
	}
	return consumed
}

// renderLines is like render, but numbers the lines.
func (a *ansiRenderer) renderLines(b *bytes.Buffer, text []byte, isLastChunk bool) (consumed int) {
	if a.numbers == nil {
		return a.render(b, text, isLastChunk)
	}
	var rendered bytes.Buffer
	for line := range bytes.Lines(text) {
		pieces := a.numbers.splitAtHit(line)
		for i, piece := range pieces {
			rendered.Reset()
			isComplete := isLastChunk || i < len(pieces)-1 || bytes.HasSuffix(piece, []byte("\n"))
			if n := a.render(&rendered, piece, isComplete); n > 0 {
				a.numbers.write(b, piece[:n], rendered.Bytes(), len(pieces) == 1 || i == 1)
				consumed += n
			}
		}
	}
	return consumed
}

// render appends the HTML for a chunk of output to b, and returns the number of bytes consumed. An incomplete character
// or control sequence at the end is left for the next call, unless isLastChunk is true.
func (a *ansiRenderer) render(b *bytes.Buffer, text []byte, isLastChunk bool) int {
	out := styledTextWriter{b: b}
	defer out.closeSpan()

	i := 0
	for i < len(text) {
		rest := text[i:]
		size := 1 // number of bytes that this step consumes
		switch c := rest[0]; {
		case isPlainASCII(c):
			size = plainASCIIPrefixLen(rest)
			out.write(a.style, html.EscapeString(string(rest[:size])))
		case c == asciiEscape:
			length, isComplete := plain.EscapeLength(rest)
			if !isComplete && !isLastChunk && len(rest) < maxEscapeLen {
				return i
			}
			if isComplete { // if the sequence never ends, skip only its escape character
				size = length
			}
			if parameters, ok := plain.StyleParameters(string(rest[:size])); ok {
				out.closeSpan()
				a.style.applySGR(parseSGRCodes(parameters))
			}
		case c == '\r':
			if len(rest) == 1 && !isLastChunk {
				return i // the next chunk may begin with "\n"
			}
			if len(rest) > 1 && rest[1] != '\n' {
				out.write(a.style, "\n") // a terminal would overwrite the line, but the page keeps both versions
			}
		case c < ' ':
			// Unicode's visible symbols for control characters are in ASCII order.
			out.write(a.style, string('␀'+rune(c)))
		case c == asciiDelete:
			out.write(a.style, "␡")
		default:
			if !utf8.FullRune(rest) && !isLastChunk {
				return i
			}
			var r rune
			r, size = utf8.DecodeRune(rest)
			if isUnsafeControl(r) {
				r = utf8.RuneError
			}
			out.write(a.style, string(r))
		}
		i += size
	}
	return i
}

// styledTextWriter puts styled text into a <span>. It opens the span only when there is text to write.
type styledTextWriter struct {
	b      *bytes.Buffer
	inSpan bool
}

// write appends text that is already safe as HTML. Call closeSpan before switching to another style.
func (w *styledTextWriter) write(style textStyle, safeText string) {
	if !w.inSpan && style != (textStyle{}) {
		w.b.WriteString(`<span class="` + style.cssClasses() + `">`)
		w.inSpan = true
	}
	w.b.WriteString(safeText)
}

func (w *styledTextWriter) closeSpan() {
	if w.inSpan {
		w.b.WriteString("</span>")
	}
	w.inSpan = false
}

// mayEndMidLine reports whether the output received so far might end in the middle of a line. The text argument is the
// latest chunk of output, and may be empty.
func mayEndMidLine(text []byte, hasEarlierOutput bool) bool {
	if len(text) == 0 {
		// The last byte of the earlier output is unknown.
		return hasEarlierOutput
	}
	return text[len(text)-1] != '\n'
}

// plainASCIIPrefixLen returns the number of plain ASCII characters at the start of text.
func plainASCIIPrefixLen(text []byte) int {
	n := 0
	for n < len(text) && isPlainASCII(text[n]) {
		n++
	}
	return n
}

// isPlainASCII reports whether c is a printable ASCII character, a newline or a tab.
func isPlainASCII(c byte) bool {
	isPrintable := c >= ' ' && c < asciiDelete
	return isPrintable || c == '\n' || c == '\t'
}

// isUnsafeControl reports whether r is a non-ASCII control character that could change how other text is displayed, for
// example by reversing its direction.
func isUnsafeControl(r rune) bool {
	isC1 := r >= 0x80 && r < 0xa0
	isBidiOverride := r >= 0x202a && r <= 0x202e
	isBidiIsolate := r >= 0x2066 && r <= 0x2069
	return isC1 || isBidiOverride || isBidiIsolate
}

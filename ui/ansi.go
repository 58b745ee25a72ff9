package ui

import (
	"bytes"
	"fmt"
	"html"
	"unicode/utf8"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
)

// Commands write their output for a terminal, with ANSI escape sequences for colors and cursor movement. This file
// converts such output to safe HTML. For example, "\x1b[31mfailed\x1b[0m" becomes <span class="c1">failed</span>.
//
// Output is converted in chunks as it arrives, so a chunk may end in the middle of a character or a sequence. Output
// may also have gaps, where bytes were dropped to save space.

// ansiRenderer converts a command's terminal output to HTML. It escapes text, turns color codes into CSS classes, and
// drops other control sequences. The current style carries over from one chunk to the next.
type ansiRenderer struct{ style textStyle }

// ASCII control characters.
const (
	asciiBell   = 0x07
	asciiEscape = 0x1b
	asciiDelete = 0x7f
)

// maxEscapeLen is the maximum length in bytes of an incomplete escape sequence that is kept for the next chunk of
// output.
const maxEscapeLen = 512

// renderWithGaps appends the HTML for a chunk of output to b, and returns the number of bytes consumed. The chunk
// begins at the given offset in the output. Wherever output was dropped, it inserts a line that says so.
func (a *ansiRenderer) renderWithGaps(
	b *bytes.Buffer, text []byte, offset int64, gaps []saltpeter.OutputGap, isLastChunk bool,
) (consumed int) {
	parts := api.Stretches(text, offset, gaps, isLastChunk) // the text, split at each gap
	for i, part := range parts {
		followsGap := i > 0
		precedesGap := i < len(parts)-1
		isComplete := isLastChunk || precedesGap // no later chunk continues this part

		var rendered bytes.Buffer
		n := a.render(&rendered, part.Text, isComplete)
		if followsGap && n == 0 && !isComplete {
			return consumed // the next chunk starts at the gap, and will show it
		}

		if followsGap {
			fmt.Fprintf(b, "<span class=\"dim\">%s</span>\n", parts[i-1].Remark)
		}
		b.Write(rendered.Bytes())
		hasEarlierOutput := offset > 0 || followsGap
		if precedesGap && mayEndMidLine(part.Text, hasEarlierOutput) {
			b.WriteByte('\n')
		}
		consumed += n
	}
	return consumed
}

// render appends the HTML for a chunk of output to b, and returns the number of bytes consumed. An incomplete character
// or control sequence at the end is left for the next call, unless isLastChunk is true.
func (a *ansiRenderer) render(b *bytes.Buffer, text []byte, isLastChunk bool) int {
	// Styled text goes into a span, which is opened only when there is text to write.
	inSpan := false
	closeSpan := func() {
		if inSpan {
			b.WriteString("</span>")
		}
		inSpan = false
	}
	defer closeSpan()
	write := func(s string) {
		if !inSpan && a.style != (textStyle{}) {
			b.WriteString(`<span class="` + a.style.cssClasses() + `">`)
			inSpan = true
		}
		b.WriteString(s)
	}

	i := 0
	for i < len(text) {
		// Copy a stretch of plain text in one step.
		plainEnd := i
		for plainEnd < len(text) && isPlainASCII(text[plainEnd]) {
			plainEnd++
		}
		if plainEnd > i {
			write(html.EscapeString(string(text[i:plainEnd])))
			i = plainEnd
			continue
		}

		c := text[i]
		switch {
		case c == asciiEscape:
			n, codes := parseEscape(text[i:])
			isIncomplete := n == 0
			if isIncomplete && !isLastChunk && len(text)-i < maxEscapeLen {
				return i
			}
			if codes != nil {
				closeSpan()
				a.style.applySGR(codes)
			}
			i += max(n, 1) // if the sequence never ends, skip only its escape character
		case c == '\r':
			if i+1 == len(text) && !isLastChunk {
				return i // the next chunk may begin with "\n"
			}
			if i+1 < len(text) && text[i+1] != '\n' {
				write("\n") // a terminal would overwrite the line, but the page keeps both versions
			}
			i++
		case c < ' ':
			write(string('␀' + rune(c))) // Unicode's visible symbols for control characters are in ASCII order
			i++
		case c == asciiDelete:
			write("␡")
			i++
		default:
			if !utf8.FullRune(text[i:]) && !isLastChunk {
				return i
			}
			r, n := utf8.DecodeRune(text[i:])
			if isUnsafeControl(r) {
				r = utf8.RuneError
			}
			write(string(r))
			i += n
		}
	}
	return i
}

// parseEscape parses the escape sequence at the start of text. n is the sequence's length, or 0 if it is incomplete.
// codes holds the sequence's parameters if it sets the text style, and is nil otherwise.
func parseEscape(text []byte) (n int, codes []int) {
	if len(text) < 2 {
		return 0, nil
	}
	switch text[1] {
	case '[': // parameters, ended by a character that names the command
		for n = 2; n < len(text); n++ {
			if text[n] >= '@' && text[n] <= '~' {
				if text[n] == 'm' {
					codes = parseSGRCodes(string(text[2:n]))
				}
				return n + 1, codes
			}
			if text[n] < ' ' {
				return n, nil // a control character aborted the sequence
			}
		}
	case ']', 'P', '_', '^', 'X': // text for the terminal itself, such as a window title, ended by BEL or "ESC \"
		for n = 2; n < len(text); n++ {
			if text[n] == asciiBell {
				return n + 1, nil
			}
			if text[n] == asciiEscape && n+1 < len(text) {
				return n + 2, nil
			}
			if text[n] == '\n' {
				return n, nil
			}
		}
	case '(', ')', '#', '%': // three bytes long, for example to select a character set
		if len(text) > 2 {
			return 3, nil
		}
	default:
		return 2, nil
	}
	return 0, nil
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

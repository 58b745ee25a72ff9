package ui

import (
	"bytes"
	"fmt"
	"html"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
)

// ansiRenderer converts a command's terminal output to HTML. It escapes text, turns color codes into CSS classes, and
// drops other control sequences. The current style carries over from one chunk to the next.
type ansiRenderer struct{ style textStyle }

// textStyle is the style in effect at some position of the output. Colors are numbered from 1; 0 is the default.
type textStyle struct {
	foreground, background                  int
	bold, faint, italic, underline, inverse bool
}

// String encodes the style for use in a URL, so that a resumed output stream continues in the same style.
// parseTextStyle decodes it.
func (s textStyle) String() string {
	flags := 0
	for i, on := range []bool{s.bold, s.faint, s.italic, s.underline, s.inverse} {
		if on {
			flags |= 1 << i
		}
	}
	return fmt.Sprintf("%d.%d.%d", s.foreground, s.background, flags)
}

func parseTextStyle(text string) textStyle {
	var fields [3]int
	for i, part := range strings.SplitN(text, ".", 3) {
		v, err := strconv.Atoi(part)
		if err != nil || v < 0 || v > 31 {
			return textStyle{}
		}
		fields[i] = v
	}
	hasFlag := func(bit int) bool { return fields[2]&(1<<bit) != 0 }
	return textStyle{min(fields[0], 16), min(fields[1], 16), hasFlag(0), hasFlag(1), hasFlag(2), hasFlag(3), hasFlag(4)}
}

func (s textStyle) cssClasses() string {
	var classes []string
	if s.foreground > 0 {
		classes = append(classes, "c"+strconv.Itoa(s.foreground-1))
	}
	if s.background > 0 {
		classes = append(classes, "g"+strconv.Itoa(s.background-1))
	}
	for _, attr := range []struct {
		on   bool
		name string
	}{{s.bold, "bo"}, {s.faint, "fa"}, {s.italic, "sl"}, {s.underline, "li"}, {s.inverse, "in"}} {
		if attr.on {
			classes = append(classes, attr.name)
		}
	}
	return strings.Join(classes, " ")
}

// maxEscapeLen limits how many bytes are held back while waiting for the end of a control sequence.
const maxEscapeLen = 512

// renderWithGaps appends the HTML for a chunk of output to b, and returns the number of bytes consumed. The chunk
// begins at the given offset in the output. Wherever output was dropped, it inserts a line that says so.
func (a *ansiRenderer) renderWithGaps(
	b *bytes.Buffer, text []byte, offset int64, gaps []saltpeter.OutputGap, last bool,
) (consumed int) {
	spans := api.Stretches(text, offset, gaps, last)
	for i, span := range spans {
		isLastSpan := i == len(spans)-1
		var rendered bytes.Buffer
		n := a.render(&rendered, span.Text, last || !isLastSpan)
		if isLastSpan && i > 0 && n == 0 && !last {
			return consumed // the preceding gap is shown with the next chunk
		}
		if i > 0 {
			fmt.Fprintf(b, "<span class=\"dim\">%s</span>\n", spans[i-1].Remark)
		}
		b.Write(rendered.Bytes())
		if !isLastSpan && mayEndMidLine(span.Text, offset > 0 || i > 0) {
			b.WriteByte('\n')
		}
		consumed += n
	}
	return consumed
}

// mayEndMidLine reports whether the output so far may lack a final newline. text is the latest chunk of output.
func mayEndMidLine(text []byte, hasEarlierOutput bool) bool {
	if len(text) == 0 {
		// The last byte of the earlier output is unknown.
		return hasEarlierOutput
	}
	return text[len(text)-1] != '\n'
}

// isPlainASCII reports whether c is a printable ASCII character, a newline or a tab.
func isPlainASCII(c byte) bool {
	isPrintable := c >= ' ' && c < 0x7f
	return isPrintable || c == '\n' || c == '\t'
}

// isUnsafeControl reports whether r is a C1 or bidirectional control character. Such characters would change how
// other characters are displayed.
func isUnsafeControl(r rune) bool {
	isC1 := r >= 0x80 && r < 0xa0
	isBidiOverride := r >= 0x202a && r <= 0x202e
	isBidiIsolate := r >= 0x2066 && r <= 0x2069
	return isC1 || isBidiOverride || isBidiIsolate
}

// render appends the HTML for a chunk of output to b, and returns the number of bytes consumed. An incomplete character
// or control sequence at the end is left for the next call, unless isLastChunk is true.
func (a *ansiRenderer) render(b *bytes.Buffer, text []byte, isLastChunk bool) int {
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
		case c == 0x1b:
			n, codes := parseEscape(text[i:])
			if n == 0 && !isLastChunk && len(text)-i < maxEscapeLen {
				return i
			}
			if codes != nil {
				closeSpan()
				a.style.applySGR(codes)
			}
			i += max(n, 1)
		case c == '\r':
			if i+1 == len(text) && !isLastChunk {
				return i
			}
			if i+1 < len(text) && text[i+1] != '\n' {
				write("\n") // a terminal would overwrite the line
			}
			i++
		case c < ' ':
			write(string(rune(0x2400 + int(c))))
			i++
		case c == 0x7f:
			write("\u2421")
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

// parseEscape parses the control sequence at the start of text. It returns the sequence's length, or 0 if it is
// incomplete. If the sequence sets the style (SGR), it also returns the codes.
func parseEscape(text []byte) (n int, codes []int) {
	if len(text) < 2 {
		return 0, nil
	}
	switch text[1] {
	case '[':
		for n = 2; n < len(text); n++ {
			if text[n] >= 0x40 && text[n] <= 0x7e {
				if text[n] == 'm' {
					codes = parseSGRCodes(string(text[2:n]))
				}
				return n + 1, codes
			}
			if text[n] < ' ' {
				return n, nil // a control character aborted the sequence
			}
		}
	case ']', 'P', '_', '^', 'X': // a string for the terminal itself, ended by BEL or ESC \
		for n = 2; n < len(text); n++ {
			if text[n] == 0x07 {
				return n + 1, nil
			}
			if text[n] == 0x1b && n+1 < len(text) {
				return n + 2, nil
			}
			if text[n] == '\n' {
				return n, nil
			}
		}
	case '(', ')', '#', '%':
		if len(text) > 2 {
			return 3, nil
		}
	default:
		return 2, nil
	}
	return 0, nil
}

func parseSGRCodes(text string) []int {
	codes := []int{}
	isSeparator := func(r rune) bool { return r == ';' || r == ':' }
	for part := range strings.FieldsFuncSeq(strings.ReplaceAll(text, ";;", ";0;"), isSeparator) {
		n, err := strconv.Atoi(part)
		if err != nil || len(codes) > 32 {
			return codes
		}
		codes = append(codes, n)
	}
	if len(codes) == 0 {
		codes = append(codes, 0)
	}
	return codes
}

func (s *textStyle) applySGR(codes []int) {
	for i := 0; i < len(codes); i++ {
		c := codes[i]
		switch {
		case c == 0:
			*s = textStyle{}
		case c == 1:
			s.bold = true
		case c == 2:
			s.faint = true
		case c == 3:
			s.italic = true
		case c == 4:
			s.underline = true
		case c == 7:
			s.inverse = true
		case c == 22:
			s.bold, s.faint = false, false
		case c == 23:
			s.italic = false
		case c == 24:
			s.underline = false
		case c == 27:
			s.inverse = false
		case c >= 30 && c <= 37:
			s.foreground = c - 30 + 1
		case c >= 90 && c <= 97:
			s.foreground = c - 90 + 9
		case c == 39:
			s.foreground = 0
		case c >= 40 && c <= 47:
			s.background = c - 40 + 1
		case c >= 100 && c <= 107:
			s.background = c - 100 + 9
		case c == 49:
			s.background = 0
		case c == 38 || c == 48:
			color, n := parseExtendedColor(codes[i+1:])
			i += n
			if c == 38 {
				s.foreground = color
			} else {
				s.background = color
			}
		}
	}
}

// parseExtendedColor parses the parameters of an ANSI 256-color or RGB escape sequence. It returns the nearest of the
// 16 basic colors, and the number of parameters consumed.
func parseExtendedColor(codes []int) (color, consumed int) {
	switch {
	case len(codes) >= 2 && codes[0] == 5:
		n := codes[1]
		switch {
		case n < 0 || n > 255:
			return 0, 2
		case n < 16:
			return n + 1, 2
		case n >= 232:
			gray := (n-232)*10 + 8
			return nearestColor(gray, gray, gray), 2
		default:
			return nearestColor((n-16)/36*51, (n-16)/6%6*51, (n-16)%6*51), 2
		}
	case len(codes) >= 4 && codes[0] == 2:
		return nearestColor(codes[1], codes[2], codes[3]), 4
	default:
		return 0, len(codes)
	}
}

func nearestColor(red, green, blue int) int {
	brightest := max(red, green, blue)
	if brightest < 64 {
		return 1
	}
	index := 0
	for bit, channel := range []int{red, green, blue} {
		if channel*2 > brightest {
			index |= 1 << bit
		}
	}
	if (brightest > 200 && index != 7) || brightest > 230 {
		index += 8
	}
	return index + 1
}

package config

import (
	"strings"
	"unicode/utf8"

	"github.com/syscollective/saltpeter/internal/script"
)

// maxShownLineLen is the maximum length in bytes of a source line that is shown with a problem.
const maxShownLineLen = 400

// sourceFile is the text of one file, split at YAML's line breaks so that line numbers match the parser's.
type sourceFile struct {
	name      string
	lines     []string // without line breaks
	lineEnds  []string // the line break that ends each line
	asciiOnly bool     // the file has only ASCII characters
	cursor    byteOffsetCache
}

func newSourceFile(name, text string) *sourceFile {
	s := &sourceFile{name: name, asciiOnly: isASCII(text)}
	for text != "" {
		i, n := nextLineBreak(text)
		s.lines = append(s.lines, text[:i])
		s.lineEnds = append(s.lineEnds, text[i:i+n])
		text = text[i+n:]
	}
	return s
}

func isASCII(text string) bool {
	for i := range len(text) {
		if text[i] >= utf8.RuneSelf {
			return false
		}
	}
	return true
}

// nextLineBreak returns the offset and length of the first line break in text, or len(text) and 0 if there is none.
// YAML 1.1 treats NEL, LS and PS as line breaks, in addition to CR and LF.
func nextLineBreak(text string) (offset, length int) {
	for i := 0; i < len(text); i++ {
		switch text[i] {
		case '\n':
			return i, 1
		case '\r':
			if strings.HasPrefix(text[i:], "\r\n") {
				return i, 2
			}
			return i, 1
		case 0xC2:
			if strings.HasPrefix(text[i:], "\u0085") {
				return i, 2
			}
		case 0xE2:
			if strings.HasPrefix(text[i:], "\u2028") || strings.HasPrefix(text[i:], "\u2029") {
				return i, 3
			}
		}
	}
	return len(text), 0
}

// joinLines returns the text of lines[from:to], including the line breaks.
func (s *sourceFile) joinLines(from, to int) string {
	var b strings.Builder
	for i := from; i < to; i++ {
		b.WriteString(s.lines[i])
		b.WriteString(s.lineEnds[i])
	}
	return b.String()
}

// line returns the text of line n, counting from 1, or "" if there is no such line.
func (s *sourceFile) line(n int) string {
	if n < 1 || n > len(s.lines) {
		return ""
	}
	return s.lines[n-1]
}

// sourcePosition is a location in a configuration file.
type sourcePosition struct {
	src       *sourceFile
	line, col int // one-based; col is in bytes
	length    int // number of bytes to underline
	// verbatim is true if the value appears in the file exactly as parsed, for example without escape sequences. In
	// that case, byte i of the value is at column col+i.
	verbatim bool
	secret   bool // the line must not be shown
}

// redacted returns a copy of p whose source line is not shown, because it may contain a secret.
func (p sourcePosition) redacted() sourcePosition {
	p.secret = true
	return p
}

// locateScalar returns the exact position of a scalar's text, given the line and character column from the YAML parser.
// It searches onward from that column, because an anchor, a tag or a quote may come first. If the text is not found,
// the position covers the rest of the line.
func (s *sourceFile) locateScalar(line, charCol int, text string) sourcePosition {
	lineText := s.line(line)
	col := s.cursor.byteOffsetOfChar(lineText, charCol-1)
	pos := sourcePosition{src: s, line: line, col: col + 1}
	if i := strings.Index(lineText[col:], text); text != "" && i >= 0 {
		pos.col += i
		pos.length, pos.verbatim = len(text), true
		return pos
	}
	pos.length = len(strings.TrimRight(lineText[col:], " \t"))
	return pos
}

// byteOffsetCache converts character offsets in a line to byte offsets. It remembers the last result, so that locating
// all items of a long one-line list takes linear time.
type byteOffsetCache struct {
	line         string
	chars, bytes int
}

// byteOffsetOfChar converts a character index in line to a byte offset.
func (c *byteOffsetCache) byteOffsetOfChar(line string, charIndex int) int {
	if len(line) <= maxShownLineLen {
		return byteOffset(line, charIndex)
	}
	charIndex = max(charIndex, 0)
	if line != c.line || charIndex < c.chars {
		*c = byteOffsetCache{line: line}
	}
	c.bytes += byteOffset(line[c.bytes:], charIndex-c.chars)
	c.chars = charIndex
	return c.bytes
}

// byteOffset converts a character offset in line to a byte offset.
func byteOffset(line string, chars int) int {
	offset := 0
	for ; chars > 0 && offset < len(line); chars-- {
		_, n := utf8.DecodeRuneInString(line[offset:])
		offset += n
	}
	return offset
}

// sourceLine returns the line of the file to show with a problem. It returns "" if the line is too long to be useful,
// or may contain a password that others could read in the output.
func (p sourcePosition) sourceLine() string {
	if p.src == nil || p.secret {
		return ""
	}
	if l := p.src.line(p.line); len(l) <= maxShownLineLen && !script.MayContainSecret(l) {
		return l
	}
	return ""
}

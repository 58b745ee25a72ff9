package config

import (
	"strings"
	"unicode/utf8"

	"github.com/syscollective/saltpeter/internal/text/script"
)

// maxShownLineLen is the maximum length in bytes of a source line that is shown with a problem.
const maxShownLineLen = 400

// sourceFile is the text of a configuration file, split into lines. It uses YAML's definition of a line break, so that
// its line numbers match the parser's.
type sourceFile struct {
	name      string
	lines     []string // without line breaks
	lineEnds  []string // the line break that ends each line
	asciiOnly bool     // the file has only ASCII characters
	// charOffsets holds the byte offset of every charsPerOffset-th character of a long line, by line number.
	charOffsets map[int][]int
}

func newSourceFile(name, text string) *sourceFile {
	s := &sourceFile{name: name, asciiOnly: isASCII(text)}
	for text != "" {
		offset, length := nextLineBreak(text)
		s.lines = append(s.lines, text[:offset])
		s.lineEnds = append(s.lineEnds, text[offset:offset+length])
		text = text[offset+length:]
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
// Like YAML 1.1, it recognizes three Unicode line breaks in addition to CR and LF.
func nextLineBreak(text string) (offset, length int) {
	const (
		nextLine           = "\u0085"
		lineSeparator      = "\u2028"
		paragraphSeparator = "\u2029"
	)
	for i := 0; i < len(text); i++ {
		switch text[i] {
		case '\n':
			return i, 1
		case '\r':
			if strings.HasPrefix(text[i:], "\r\n") {
				return i, 2
			}
			return i, 1
		case nextLine[0]:
			if strings.HasPrefix(text[i:], nextLine) {
				return i, len(nextLine)
			}
		case lineSeparator[0]: // both separators have the same first byte and the same length
			if strings.HasPrefix(text[i:], lineSeparator) || strings.HasPrefix(text[i:], paragraphSeparator) {
				return i, len(lineSeparator)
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
	secret   bool // the line may contain a secret, and must not be shown
}

// redacted returns a copy of p whose source line is not shown, because it may contain a secret.
func (p sourcePosition) redacted() sourcePosition {
	p.secret = true
	return p
}

// sourceLine returns the text of the line at p, to be shown with a problem. It returns "" if the line is too long, or
// may contain a secret.
func (p sourcePosition) sourceLine() string {
	if p.src == nil || p.secret {
		return ""
	}
	text := p.src.line(p.line)
	if len(text) > maxShownLineLen || script.MayContainSecret(text) {
		return ""
	}
	return text
}

// locateScalar returns the exact position of a scalar's text in the file. line and charCol say where the YAML parser
// found the scalar. Both count from 1, and charCol is in characters.
func (s *sourceFile) locateScalar(line, charCol int, text string) sourcePosition {
	lineText := s.line(line)
	offset := s.byteOffsetOfChar(line, charCol-1)
	rest := lineText[offset:]
	pos := sourcePosition{src: s, line: line, col: offset + 1}

	// Search for the text, because an anchor, a tag or a quote may come before it.
	textOffset := strings.Index(rest[:min(len(rest), len(text)+maxShownLineLen)], text)
	if text == "" || textOffset < 0 {
		pos.length = len(strings.TrimRight(rest, " \t")) // underline the rest of the line instead
		return pos
	}
	pos.col += textOffset
	pos.length = len(text)
	pos.verbatim = true
	return pos
}

const charsPerOffset = 256

// byteOffsetOfChar converts a character index in line n to a byte offset. Only its first call for a line takes longer
// with the line's length, which matters for JSON on one line.
func (s *sourceFile) byteOffsetOfChar(n, charIndex int) int {
	line := s.line(n)
	if charIndex < charsPerOffset || line == "" {
		return byteOffset(line, charIndex)
	}

	offsets := s.charOffsets[n]
	if offsets == nil {
		for offset := 0; offset < len(line); offset += byteOffset(line[offset:], charsPerOffset) {
			offsets = append(offsets, offset)
		}
		if s.charOffsets == nil {
			s.charOffsets = map[int][]int{}
		}
		s.charOffsets[n] = offsets
	}
	i := min(charIndex/charsPerOffset, len(offsets)-1)
	return offsets[i] + byteOffset(line[offsets[i]:], charIndex-i*charsPerOffset)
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

package config

import (
	"regexp"
	"strings"
	"unicode/utf8"
)

// maxShown is the longest line, in bytes, that a problem repeats for its caret.
const maxShown = 400

// source is the text of one file, cut at YAML's line breaks so that line numbers are those of the parser.
type source struct {
	name   string
	lines  []string // without their breaks
	ends   []string // the break of each line
	plain  bool     // all of it is ASCII
	cursor cursor
}

func newSource(name, text string) *source {
	s := &source{name: name, plain: isASCII(text)}
	for text != "" {
		i, n := nextBreak(text)
		s.lines = append(s.lines, text[:i])
		s.ends = append(s.ends, text[i:i+n])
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

// nextBreak finds the first line break: its offset and length. Besides CR and LF, YAML 1.1 knows NEL, LS and PS.
func nextBreak(text string) (at, length int) {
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

// text gives the text of some lines again, from 0.
func (s *source) text(from, to int) string {
	var b strings.Builder
	for i := from; i < to; i++ {
		b.WriteString(s.lines[i])
		b.WriteString(s.ends[i])
	}
	return b.String()
}

// line gives the text of a line, from 1; empty where there is none.
func (s *source) line(n int) string {
	if n < 1 || n > len(s.lines) {
		return ""
	}
	return s.lines[n-1]
}

// place is where something stands in a file.
type place struct {
	src       *source
	line, col int // from 1; col in bytes
	length    int // bytes to underline
	hit       bool
	secret    bool // the line is not to be shown
}

// hidden gives the place without its line: that may hold a secret.
func (p place) hidden() place {
	p.secret = true
	return p
}

// place gives the place of a scalar's text that the parser saw at a line and column (in characters). The text is looked for
// from there on, because an anchor, a tag or a quote may stand before it; hit says that it was found as it is, so that offsets
// inside the text are offsets in the line.
func (s *source) place(line, char int, text string) place {
	full := s.line(line)
	col := s.cursor.seek(full, char-1)
	p := place{src: s, line: line, col: col + 1}
	if i := strings.Index(full[col:], text); text != "" && i >= 0 {
		p.col += i
		p.length, p.hit = len(text), true
		return p
	}
	p.length = len(strings.TrimRight(full[col:], " \t"))
	return p
}

// cursor remembers the latest position in a line, so that the items of a long one-line list are found in linear time.
type cursor struct {
	line         string
	chars, bytes int
}

// seek returns the offset in bytes of the character at offset chars in line.
func (c *cursor) seek(line string, chars int) int {
	if len(line) <= maxShown {
		return byteOffset(line, chars)
	}
	chars = max(chars, 0)
	if line != c.line || chars < c.chars {
		*c = cursor{line: line}
	}
	c.bytes += byteOffset(line[c.bytes:], chars-c.chars)
	c.chars = chars
	return c.bytes
}

// byteOffset turns an offset in characters into one in bytes.
func byteOffset(line string, chars int) int {
	at := 0
	for ; chars > 0 && at < len(line); chars-- {
		_, n := utf8.DecodeRuneInString(line[at:])
		at += n
	}
	return at
}

// secretForm finds what may be a password: a value of that name, or one in an address.
var secretForm = regexp.MustCompile(`(?i)(?:passw|secret|token|key.file)[\w-]*['"]?\s*[:=]\s*\S|[^\s/:]+:[^\s@]+@`)

// shown gives the line for the caret, empty where it is too long to help, or may hold a password: files are checked where others read
// what came out.
func (p place) shown() string {
	if p.src == nil || p.secret {
		return ""
	}
	if l := p.src.line(p.line); len(l) <= maxShown && !secretForm.MatchString(l) {
		return l
	}
	return ""
}

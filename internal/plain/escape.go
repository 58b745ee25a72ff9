package plain

import (
	"bytes"
	"strings"
)

// EscapeScanner recognizes terminal escape sequences (ECMA-48) in a stream. The zero value is outside a sequence.
type EscapeScanner uint8

// The states of an EscapeScanner.
const (
	inText            EscapeScanner = iota
	afterEscape                     // after the ESC byte that starts a sequence
	inIntermediates                 // before the final byte of a sequence such as ESC ( B, which "tput sgr0" prints
	inControlSequence               // after ESC [, before the final byte
	inControlString                 // before BEL or ESC \
)

const escapeByte = 0x1b

// Scan takes the next byte of the stream, and reports whether it is part of an escape sequence. A line feed ends an
// unterminated sequence, which would otherwise hide all further output.
func (s *EscapeScanner) Scan(c byte) bool {
	if c == '\n' {
		*s = inText
	}
	if *s == inText && c != escapeByte {
		return false
	}
	*s = s.next(c)
	return true
}

func (s *EscapeScanner) next(c byte) EscapeScanner {
	switch {
	case c == escapeByte:
		return afterEscape
	case *s == inControlSequence && (c < 0x40 || c > 0x7e), *s == inControlString && c != '\a':
		return *s
	case *s == inControlSequence, *s == inControlString:
		return inText
	case *s == afterEscape && c == '[':
		return inControlSequence
	case *s == afterEscape && strings.IndexByte("]P_^X", c) >= 0:
		return inControlString
	case c >= 0x20 && c <= 0x2f:
		return inIntermediates
	}
	return inText
}

// StripEscapes removes terminal escape sequences, such as colors, from text.
func StripEscapes(text string) string {
	if strings.IndexByte(text, escapeByte) < 0 {
		return text
	}
	var scanner EscapeScanner
	return string(scanner.AppendWithoutEscapes(make([]byte, 0, len(text)), []byte(text)))
}

// AppendWithoutEscapes strips the escape sequences from the next part of the stream, and appends the remaining text to
// dst. To filter in place, pass part[:0] as dst.
func (s *EscapeScanner) AppendWithoutEscapes(dst, part []byte) []byte {
	for len(part) > 0 {
		if *s == inText {
			text, _, _ := bytes.Cut(part, []byte{escapeByte})
			dst = append(dst, text...)
			if part = part[len(text):]; len(part) == 0 {
				break
			}
		}
		if !s.Scan(part[0]) {
			dst = append(dst, part[0])
		}
		part = part[1:]
	}
	return dst
}

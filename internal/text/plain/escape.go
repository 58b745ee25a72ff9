package plain

import (
	"bytes"
	"strings"
)

// Terminal escape sequences start with the byte ESC, and have three forms:
//
//	ESC [ 3 1 m            a control sequence, which ends with a byte from @ to ~; this one selects red
//	ESC ] 0 ; title BEL    a control string, which ends with BEL or ESC \; this one sets the window title
//	ESC ( B                any number of "intermediate" bytes, from space to /, and then one final byte

// EscapeScanner recognizes terminal escape sequences (ECMA-48) in a stream of bytes. The zero value is ready to use.
type EscapeScanner uint8

// The states of an EscapeScanner.
const (
	inText EscapeScanner = iota
	// afterEscape means that the scanner has just read the ESC byte that starts an escape sequence.
	afterEscape
	// inIntermediates means that the scanner is waiting for the final byte of an escape sequence such as "ESC ( B",
	// which "tput sgr0" prints.
	inIntermediates
	// inControlSequence means that the scanner has read "ESC [", and is waiting for the sequence's final byte.
	inControlSequence
	// inControlString means that the scanner is inside an escape sequence that carries text, such as a window title.
	// The text ends with the byte BEL or with "ESC \".
	inControlString
)

const escapeByte = 0x1b

// Scan takes the next byte of the stream, and reports whether it is part of an escape sequence.
func (s *EscapeScanner) Scan(c byte) bool {
	// A line feed ends an unterminated sequence, which would otherwise hide all further output.
	if c == '\n' {
		*s = inText
	}
	if *s == inText && c != escapeByte {
		return false
	}
	*s = s.next(c)
	return true
}

// next returns the scanner's state after c, a byte that belongs to an escape sequence.
func (s *EscapeScanner) next(c byte) EscapeScanner {
	if c == escapeByte {
		return afterEscape
	}

	switch *s {
	case inControlSequence:
		isFinalByte := '@' <= c && c <= '~'
		if isFinalByte {
			return inText
		}
		return inControlSequence
	case inControlString:
		if c == '\a' { // BEL
			return inText
		}
		return inControlString
	case afterEscape:
		switch c {
		case '[':
			return inControlSequence
		case ']', 'P', '_', '^', 'X': // the five kinds of control string: OSC, DCS, APC, PM and SOS
			return inControlString
		}
	}

	// What remains is the third form, in the state afterEscape or inIntermediates.
	isIntermediateByte := ' ' <= c && c <= '/'
	if isIntermediateByte {
		return inIntermediates
	}
	return inText
}

// EscapeLength returns the length of the escape sequence with which text begins. isComplete is false if the text ends
// before the sequence does.
func EscapeLength[Text string | []byte](text Text) (length int, isComplete bool) {
	var scanner EscapeScanner
	for i := range len(text) {
		if !scanner.Scan(text[i]) {
			return i, true
		}
		if scanner == inText {
			return i + 1, true
		}
	}
	return len(text), false
}

// StyleParameters returns the parameters of an escape sequence that sets the color or style of text, such as "1;31". It
// returns false for any other sequence.
func StyleParameters(sequence string) (string, bool) {
	rest, isControlSequence := strings.CutPrefix(sequence, "\x1b[")
	parameters, setsStyle := strings.CutSuffix(rest, "m")
	return parameters, isControlSequence && setsStyle && strings.Trim(parameters, "0123456789;:") == ""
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
		if *s == inText { // copy everything up to the next sequence at once
			text, _, _ := bytes.Cut(part, []byte{escapeByte})
			dst = append(dst, text...)
			part = part[len(text):]
			if len(part) == 0 {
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

package config

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"strings"
	"unicode/utf16"
	"unicode/utf8"
)

// encodings are the ways in which YAML files are stored beside UTF-8, by what a file begins with: a byte-order mark, or a first
// character that is ASCII, as YAML has it. The longer beginnings come first.
var encodings = []struct {
	begin string
	mark  int // bytes of the byte-order mark
	order binary.ByteOrder
	unit  int
}{
	{"\x00\x00\xFE\xFF", 4, binary.BigEndian, 4},
	{"\xFF\xFE\x00\x00", 4, binary.LittleEndian, 4},
	{"\xFE\xFF", 2, binary.BigEndian, 2},
	{"\xFF\xFE", 2, binary.LittleEndian, 2},
}

// decodeText gives the text of a file without its byte-order mark. What is in another encoding than UTF-8 and doesn't say so stays as it is:
// checkText finds it.
func decodeText(data []byte) (string, error) {
	for _, e := range encodings {
		if bytes.HasPrefix(data, []byte(e.begin)) {
			return wideText(data[e.mark:], e.order, e.unit)
		}
	}
	if len(data) >= 2 && data[0] == 0 && data[1] != 0 {
		return wideText(data, binary.BigEndian, 2)
	}
	if len(data) >= 2 && data[0] != 0 && data[1] == 0 {
		return wideText(data, binary.LittleEndian, 2)
	}
	return strings.TrimPrefix(string(data), "\uFEFF"), nil
}

// wideText decodes UTF-16 and UTF-32.
func wideText(data []byte, order binary.ByteOrder, unit int) (string, error) {
	name := fmt.Sprintf("UTF-%d", 8*unit)
	if len(data)%unit != 0 {
		return "", fmt.Errorf("the file is %s and ends in the middle of a character", name)
	}
	var text []rune
	if unit == 4 {
		for i := 0; i < len(data); i += unit {
			text = append(text, rune(order.Uint32(data[i:]))) //nolint:gosec // what is no character becomes U+FFFD
		}
	} else {
		units := make([]uint16, 0, len(data)/unit)
		for i := 0; i < len(data); i += unit {
			units = append(units, order.Uint16(data[i:]))
		}
		text = utf16.Decode(units)
	}
	if strings.ContainsRune(string(text), utf8.RuneError) {
		return "", fmt.Errorf("the file looks like %s, but is not valid in that encoding", name)
	}
	return string(text), nil
}

// checkText refuses what is not UTF-8, unless it stands in a comment: what another encoding means by it, nobody can tell for sure.
func checkText(src *source, rep *report) bool {
	for i, l := range src.lines {
		if !src.plain && !utf8.ValidString(l) {
			at := len(validPrefix(l))
			p := place{src: src, line: i + 1, col: at + 1, length: 1}
			if begins := strings.TrimLeft(l, " \t"); strings.HasPrefix(begins, "#") {
				src.lines[i] = strings.ToValidUTF8(l, "\uFFFD")
				continue
			}
			maybe := ""
			if letter := windowsLetter(l[at]); letter != 0 {
				maybe = fmt.Sprintf(", which is %c in Windows-1252", letter)
			}
			rep.errorf(p, "", "save the file as UTF-8, or convert it: iconv -f WINDOWS-1252 -t UTF-8", "the file is not UTF-8: it has the byte %02X%s", l[at], maybe)
			return false
		}
	}
	return true
}

// windowsLetters are those in which Windows-1252 differs from Latin-1, from 0x80 on; a blank is none.
const windowsLetters = "€ ‚ƒ„…†‡ˆ‰Š‹Œ Ž  ‘’“”•–—˜™š›œ žŸ"

// windowsLetter gives the letter that a byte above ASCII is in Windows-1252, 0 where it is none.
func windowsLetter(b byte) rune {
	if b >= 0xA0 {
		return rune(b)
	}
	if c := []rune(windowsLetters)[b-0x80]; c != ' ' {
		return c
	}
	return 0
}

func validPrefix(s string) string {
	for i := 0; i < len(s); {
		r, n := utf8.DecodeRuneInString(s[i:])
		if r == utf8.RuneError && n == 1 {
			return s[:i]
		}
		i += n
	}
	return s
}

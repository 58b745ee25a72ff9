package config

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"strings"
	"unicode/utf16"
	"unicode/utf8"
)

// The sizes in bytes of a code unit, the fixed-size number from which an encoding builds its characters.
const (
	utf16UnitSize = 2
	utf32UnitSize = 4
)

// byteOrderMarks lists the byte-order marks of UTF-32 and UTF-16. The UTF-32 marks come first, because one of them
// begins with a UTF-16 mark.
var byteOrderMarks = []struct {
	bom      string
	order    binary.ByteOrder
	unitSize int
}{
	{"\x00\x00\xFE\xFF", binary.BigEndian, utf32UnitSize},
	{"\xFF\xFE\x00\x00", binary.LittleEndian, utf32UnitSize},
	{"\xFE\xFF", binary.BigEndian, utf16UnitSize},
	{"\xFF\xFE", binary.LittleEndian, utf16UnitSize},
}

// convertToUTF8 converts a file's contents from UTF-16 or UTF-32 to UTF-8, and removes any byte-order mark. It returns
// text in any other encoding unchanged, even if that is not valid UTF-8.
func convertToUTF8(data []byte) (string, error) {
	for _, e := range byteOrderMarks {
		if rest, ok := bytes.CutPrefix(data, []byte(e.bom)); ok {
			return decodeUTF16Or32(rest, e.order, e.unitSize)
		}
	}

	// UTF-16 may lack a byte-order mark. YAML then expects the first character to be ASCII, so one of the first two
	// bytes is zero.
	if len(data) >= 2 && data[0] == 0 && data[1] != 0 {
		return decodeUTF16Or32(data, binary.BigEndian, utf16UnitSize)
	}
	if len(data) >= 2 && data[0] != 0 && data[1] == 0 {
		return decodeUTF16Or32(data, binary.LittleEndian, utf16UnitSize)
	}
	return strings.TrimPrefix(string(data), "\uFEFF"), nil
}

// decodeUTF16Or32 converts UTF-16 or UTF-32 text to UTF-8. unitSize selects the encoding, and is utf16UnitSize or
// utf32UnitSize.
func decodeUTF16Or32(data []byte, order binary.ByteOrder, unitSize int) (string, error) {
	name := fmt.Sprintf("UTF-%d", 8*unitSize)
	if len(data)%unitSize != 0 {
		return "", fmt.Errorf("the file is %s and ends in the middle of a character", name)
	}

	var text []rune
	if unitSize == utf32UnitSize {
		for i := 0; i < len(data); i += unitSize {
			text = append(text, rune(order.Uint32(data[i:]))) //nolint:gosec // invalid values become U+FFFD
		}
	} else {
		units := make([]uint16, 0, len(data)/unitSize)
		for i := 0; i < len(data); i += unitSize {
			units = append(units, order.Uint16(data[i:]))
		}
		text = utf16.Decode(units)
	}

	if strings.ContainsRune(string(text), utf8.RuneError) {
		return "", fmt.Errorf("the file looks like %s, but is not valid in that encoding", name)
	}
	return string(text), nil
}

// checkUTF8 reports whether src is valid UTF-8, and adds an error to rep if not. It tolerates invalid bytes in comment
// lines, and replaces them in src.
func checkUTF8(src *sourceFile, rep *problemReport) bool {
	for i, line := range src.lines {
		if src.asciiOnly || utf8.ValidString(line) {
			continue
		}
		isComment := strings.HasPrefix(strings.TrimLeft(line, " \t"), "#")
		if isComment {
			src.lines[i] = strings.ToValidUTF8(line, "\uFFFD")
			continue
		}

		// The file may be in Windows-1252. That is only a guess, so mention it but don't convert the file.
		offset := len(validUTF8Prefix(line))
		badByte := line[offset]
		guess := ""
		if char := decodeWindows1252(badByte); char != 0 {
			guess = fmt.Sprintf(", which is %c in Windows-1252", char)
		}
		pos := sourcePosition{src: src, line: i + 1, col: offset + 1, length: 1}
		rep.errorf(pos, "", "save the file as UTF-8, or convert it: iconv -f WINDOWS-1252 -t UTF-8",
			"the file is not UTF-8: it has the byte %02X%s", badByte, guess)
		return false
	}
	return true
}

// windows1252Chars holds the characters that Windows-1252 assigns to the bytes 0x80 to 0x9F, in order. A space marks an
// unassigned byte.
const windows1252Chars = "€ ‚ƒ„…†‡ˆ‰Š‹Œ Ž  ‘’“”•–—˜™š›œ žŸ"

// decodeWindows1252 returns the Windows-1252 character for a non-ASCII byte, or 0 if the byte is unassigned.
func decodeWindows1252(b byte) rune {
	if b >= 0xA0 {
		return rune(b) // these bytes have the same numbers in Unicode
	}
	if c := []rune(windows1252Chars)[b-0x80]; c != ' ' {
		return c
	}
	return 0
}

func validUTF8Prefix(s string) string {
	for i := 0; i < len(s); {
		r, n := utf8.DecodeRuneInString(s[i:])
		if r == utf8.RuneError && n == 1 {
			return s[:i]
		}
		i += n
	}
	return s
}

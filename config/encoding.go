package config

import (
	"bytes"
	"fmt"
	"strings"
	"unicode/utf8"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/charmap"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/encoding/unicode/utf32"
)

// convertToUTF8 converts a file's contents from UTF-16 or UTF-32 to UTF-8, and removes any byte-order mark. It returns
// text in any other encoding unchanged, even if that is not valid UTF-8.
func convertToUTF8(data []byte) (string, error) {
	begins := func(prefix string) bool { return bytes.HasPrefix(data, []byte(prefix)) }
	// UTF-16 may lack a byte-order mark. YAML then expects the first character to be ASCII, so one of the first two
	// bytes is zero.
	beginsWithASCII16 := len(data) >= 2 && (data[0] == 0) != (data[1] == 0)

	// With UseBOM, a mark overrides the byte order. UTF-32 comes first, because one of its marks begins like UTF-16's.
	switch {
	case begins("\x00\x00\xFE\xFF"), begins("\xFF\xFE\x00\x00"):
		return decodeUTF(data, utf32.UTF32(utf32.BigEndian, utf32.UseBOM), 32)
	case begins("\xFE\xFF"), beginsWithASCII16 && data[0] == 0:
		return decodeUTF(data, unicode.UTF16(unicode.BigEndian, unicode.UseBOM), 16)
	case begins("\xFF\xFE"), beginsWithASCII16:
		return decodeUTF(data, unicode.UTF16(unicode.LittleEndian, unicode.UseBOM), 16)
	}
	return strings.TrimPrefix(string(data), "\uFEFF"), nil
}

// decodeUTF converts text to UTF-8 from an encoding whose code units have the given number of bits.
func decodeUTF(data []byte, from encoding.Encoding, bits int) (string, error) {
	if len(data)*8%bits != 0 {
		return "", fmt.Errorf("the file is UTF-%d and ends in the middle of a character", bits)
	}
	text, err := from.NewDecoder().String(string(data))
	if err != nil || strings.ContainsRune(text, utf8.RuneError) {
		return "", fmt.Errorf("the file looks like UTF-%d, but is not valid in that encoding", bits)
	}
	return text, nil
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
		if char := charmap.Windows1252.DecodeByte(badByte); char != utf8.RuneError {
			guess = fmt.Sprintf(", which is %c in Windows-1252", char)
		}
		pos := sourcePosition{src: src, line: i + 1, col: offset + 1, length: 1}
		rep.errorf(pos, "", "save the file as UTF-8, or convert it: iconv -f WINDOWS-1252 -t UTF-8",
			"the file is not UTF-8: it has the byte %02X%s", badByte, guess)
		return false
	}
	return true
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

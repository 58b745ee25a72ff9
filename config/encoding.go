package config

import (
	"fmt"
	"strings"
	"unicode/utf8"

	"golang.org/x/text/encoding/charmap"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// DecodeText removes a byte-order mark, and converts the text to UTF-8 if that mark is of UTF-16. Damaged UTF-16 stays
// as it is, so that a file that was cut off doesn't pass for a sound one.
func DecodeText(data []byte) string {
	raw := string(data)
	text, _, _ := transform.String(unicode.BOMOverride(transform.Nop), raw) // it replaces what is invalid
	if strings.Count(text, "\uFFFD") > strings.Count(raw, "\uFFFD") {
		return raw
	}
	return text
}

// checkUTF8 reports whether src is valid UTF-8, and adds an error to rep if not. It tolerates invalid bytes in comment
// lines, and replaces them in src.
func checkUTF8(src *sourceFile, rep *diagnosticReport) bool {
	for i, line := range src.lines {
		if col := strings.IndexByte(line, 0); col >= 0 {
			rep.errorf(sourcePosition{src: src, line: i + 1, col: col + 1, length: 1}, "", "save the file as UTF-8",
				"the file is not UTF-8 text: it has NUL bytes, as UTF-16 and damaged files do")
			return false
		}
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

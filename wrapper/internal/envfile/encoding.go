package envfile

import "strings"

// The parser gets one rune for each byte, because it rejects invalid UTF-8, which a shell takes literally.
// Two more runes replace input that the parser reads differently from a shell.
const (
	// carriageReturn replaces \r, which the parser reads as a space. Its low byte is \r.
	carriageReturn = "\u010d"
	// twoBackslashes replaces \\, after which the parser overlooks a backslash that continues the line.
	twoBackslashes = "\u015c"
)

// encodeBytes returns the parser's input for text.
func encodeBytes(text string) string {
	var b strings.Builder
	for _, c := range []byte(text) {
		b.WriteRune(rune(c))
	}
	return strings.NewReplacer("\r", carriageReturn, `\\`, twoBackslashes).Replace(b.String())
}

// decodeBytes returns the bytes of an expanded value, in which twoBackslashes is already resolved.
func decodeBytes(text string) string {
	b := make([]byte, 0, len(text))
	for _, r := range text {
		b = append(b, byte(r&0xff))
	}
	return string(b)
}

package envfile

import "strings"

// Placeholder runes for input that the parser would read differently from a shell.
//
// All other input is converted to one rune per byte, because the parser rejects invalid UTF-8, whereas a shell takes it
// literally.
const (
	// carriageReturn replaces \r, which the parser reads as a space. Its low byte is \r.
	carriageReturn = "\u010d"
	// twoBackslashes replaces \\. After that sequence, the parser would overlook a third backslash that continues the
	// line.
	twoBackslashes = "\u015c"
)

// encodeForShellParser converts text so that the shell parser library reads it as a real shell would. Each byte becomes
// one rune, and placeholders replace carriage returns and double backslashes.
func encodeForShellParser(text string) string {
	var b strings.Builder
	for _, c := range []byte(text) {
		b.WriteRune(rune(c))
	}
	return strings.NewReplacer("\r", carriageReturn, `\\`, twoBackslashes).Replace(b.String())
}

// decodeParsedValue converts a parsed variable's value back to its original bytes. It reverses encodeForShellParser,
// which turned each byte into one rune. It does not restore double backslashes, so the caller must already have
// replaced their placeholder, twoBackslashes.
func decodeParsedValue(text string) string {
	b := make([]byte, 0, len(text))
	for _, r := range text {
		b = append(b, byte(r&0xff))
	}
	return string(b)
}

package envfile

import "strings"

// Placeholder runes for input that the parser would read differently from a shell.
//
// All other input is converted to one rune per byte, because the parser rejects invalid UTF-8, whereas a shell takes it
// literally.
const (
	// carriageReturn is a placeholder for \r during parsing, because the shell parser would treat \r as a space.
	// Decoding keeps only the low byte of each rune, which turns U+010D back into \r.
	carriageReturn = "\u010d"
	// twoBackslashes is a placeholder for \\ during parsing. It works around a flaw in the shell parser: in a line that
	// ends with three backslashes, the parser misses the line continuation.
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

// decodeParsedValue converts a parsed variable's value back to its original bytes, one byte per rune. It reverses
// encodeForShellParser, except for the twoBackslashes placeholder. The caller must replace that placeholder first.
func decodeParsedValue(text string) string {
	b := make([]byte, 0, len(text))
	for _, r := range text {
		b = append(b, byte(r&0xff))
	}
	return string(b)
}

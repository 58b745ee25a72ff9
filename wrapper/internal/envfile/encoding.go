package envfile

import "strings"

// The shell parser library reads some input differently from a real shell. So a file is encoded before it is parsed,
// and values are decoded afterwards. The encoding turns each byte into one rune, because the parser rejects invalid
// UTF-8. It also replaces two troublesome inputs with placeholders.

const (
	// carriageReturn stands in for \r during parsing, because the parser would treat \r as a space. The rune's low byte
	// is 0x0d, so decoding turns it back into \r.
	carriageReturn = "\u010d"
	// twoBackslashes stands in for \\ during parsing. Without it, the parser would miss the line continuation in a line
	// that ends with three backslashes.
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

// decodeParsedValue reverses encodeForShellParser for one value, by keeping the low byte of each rune. The caller must
// already have replaced any twoBackslashes placeholder.
func decodeParsedValue(text string) string {
	b := make([]byte, 0, len(text))
	for _, r := range text {
		b = append(b, byte(r&0xff))
	}
	return string(b)
}

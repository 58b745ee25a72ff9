package spawn

import "github.com/syscollective/saltpeter/internal/text/plain"

// A secret can appear in output with invisible bytes between its characters. For example, grep may print "hunter2" as
// "hun\x1b[31mter2", and UTF-16 text has NUL bytes. Web pages and notifications remove such bytes and would then show
// the secret, so such a fragmented secret must be masked too.
//
// secretMasker searches the raw bytes. When an invisible byte interrupts one of its partial matches,
// fragmentedSecretFinder takes that match over, and continues it with only the visible bytes.
//
// Both use the same patternMatcher. Its state is an index into its nodes, and a node holds two lengths that count back
// from the latest byte: matched is that of a complete secret (or 0), and partial is that of a possible start of one.

// maxFragmentedSecretBytes limits how much output is held back while checking for a fragmented secret.
const maxFragmentedSecretBytes = 1 << 20

// fragmentedSecretFinder finds secrets that have invisible bytes between their characters. For example, it finds
// "hunter2" in the output "hun\x1b[31mter2".
type fragmentedSecretFinder struct {
	escapes          plain.EscapeScanner
	lastWasInvisible bool
	state            int32 // the matcher's state after the visible bytes; valid only while offsets is not empty
	// offsets holds the stream offset of each visible byte of the partial match. It is empty if there is no partial
	// match with invisible bytes in it.
	offsets []int64
}

// scanByte looks for secrets that have invisible bytes, such as color codes, between their characters. Call it for each
// byte of output. If the byte completes such a secret, scanByte returns the secret's range and true.
//
// The rawState argument is the matcher's state after all earlier bytes, including the invisible ones.
func (f *fragmentedSecretFinder) scanByte(m *patternMatcher, rawState int32, c byte, offset int64) (outputRange, bool) {
	invisible := f.isInvisible(c)
	followsVisibleByte := !f.lastWasInvisible
	f.lastWasInvisible = invisible
	hasPartialMatch := len(f.offsets) > 0

	switch {
	case hasPartialMatch && !invisible:
		return f.extendPartialMatch(m, c, offset)
	case hasPartialMatch && invisible:
		// Give up if the invisible bytes would hold back too much output.
		if offset-f.offsets[0] > maxFragmentedSecretBytes {
			f.offsets = nil
		}
	case invisible && followsVisibleByte:
		f.takeOverPartialMatch(m, rawState, offset)
	}
	return outputRange{}, false
}

// takeOverPartialMatch is called when an invisible byte appears at the given offset. If the preceding bytes could be
// the beginning of a secret, it records their offsets so that matching can continue later. If they could not, f.offsets
// stays empty.
func (f *fragmentedSecretFinder) takeOverPartialMatch(m *patternMatcher, rawState int32, offset int64) {
	f.state = rawState
	matchStart := offset - int64(m.nodes[rawState].partial)
	for i := matchStart; i < offset; i++ {
		f.offsets = append(f.offsets, i)
	}
}

// isInvisible reports whether c is part of an escape sequence, or a control character other than white space. It must
// be called once for each byte of the stream, because it keeps track of escape sequences.
func (f *fragmentedSecretFinder) isInvisible(c byte) bool {
	const del = 0x7f
	isControl := c < ' ' || c == del
	isSpace := '\t' <= c && c <= '\r'
	return f.escapes.Scan(c) || (isControl && !isSpace)
}

// extendPartialMatch feeds the next visible byte of output into the search for secrets. If the byte completes a secret,
// it returns the secret's position in the output and true.
func (f *fragmentedSecretFinder) extendPartialMatch(
	m *patternMatcher, c byte, offset int64,
) (match outputRange, found bool) {
	f.state = m.nextState(f.state, c)
	f.offsets = append(f.offsets, offset)
	node := &m.nodes[f.state]
	found = node.matched > 0
	if found {
		firstByte := len(f.offsets) - int(node.matched)
		match = outputRange{start: f.offsets[firstByte], end: offset + 1}
	}

	// Keep only the bytes that may still become a secret.
	f.offsets = f.offsets[len(f.offsets)-int(node.partial):]
	if len(f.offsets) == 0 {
		return match, found
	}

	// If no invisible byte is left between them, secretMasker's own search covers them.
	streamLength := offset - f.offsets[0] + 1
	hasInvisibleBytes := streamLength > int64(len(f.offsets))
	if !hasInvisibleBytes {
		f.offsets = f.offsets[:0]
	}
	return match, found
}

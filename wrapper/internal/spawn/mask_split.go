package spawn

import "github.com/syscollective/saltpeter/internal/plain"

// maxFragmentedSecretBytes limits how much output is buffered while matching a fragmented secret. A secret is
// fragmented if it has invisible bytes, such as color codes, between its characters.
const maxFragmentedSecretBytes = 1 << 20

// fragmentedSecretFinder finds secrets that have invisible bytes between their characters, such as grep's color codes
// or the NUL bytes of UTF-16 text. These secrets must be masked too, because web pages and notifications remove the
// invisible bytes and would then show the secret.
type fragmentedSecretFinder struct {
	escapes       plain.EscapeScanner
	lastWasHidden bool
	state         int32 // the matcher's state after the visible bytes; valid only while offsets is not empty
	// offsets holds the position of each visible byte of a partial match. It is empty unless the match is interrupted.
	offsets []int64
}

// scanByte feeds the finder the byte c, which is at the given offset in the stream. If c completes a secret that has
// invisible bytes in it, scanByte returns the secret's range and true.
//
// rawState is the state of m after all bytes before c, visible or not.
func (f *fragmentedSecretFinder) scanByte(m *patternMatcher, rawState int32, c byte, offset int64) (outputRange, bool) {
	invisible := f.isInvisible(c)
	previousInvisible := f.lastWasHidden
	f.lastWasHidden = invisible
	tracking := len(f.offsets) > 0

	switch {
	case tracking && !invisible:
		return f.extendPartialMatch(m, c, offset)
	case tracking:
		// Give up if the invisible bytes would hold back too much output.
		if offset-f.offsets[0] > maxFragmentedSecretBytes {
			f.offsets = nil
		}
	case invisible && !previousInvisible:
		// If c interrupts a partial match, take that match over.
		f.state = rawState
		matchStart := offset - int64(m.nodes[rawState].partial)
		for i := matchStart; i < offset; i++ {
			f.offsets = append(f.offsets, i)
		}
	}
	return outputRange{}, false
}

// isInvisible reports whether c is part of an escape sequence, or a control character other than white space. It must
// be called once for each byte of the stream, because it keeps track of escape sequences.
func (f *fragmentedSecretFinder) isInvisible(c byte) bool {
	const del = 0x7f
	isControl := c < ' ' || c == del
	isSpace := '\t' <= c && c <= '\r'
	return f.escapes.Scan(c) || (isControl && !isSpace)
}

// extendPartialMatch extends the current partial match of a secret by the visible byte c. If the match is now complete,
// it returns the secret's range and true.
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

	// Keep only the bytes that may still become a secret. If they are adjacent, secretMasker's own search covers them.
	f.offsets = f.offsets[len(f.offsets)-int(node.partial):]
	adjacent := len(f.offsets) > 0 && offset-f.offsets[0] < int64(len(f.offsets))
	if adjacent {
		f.offsets = f.offsets[:0]
	}
	return match, found
}

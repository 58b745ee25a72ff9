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

// scanByte feeds the finder the next byte, c, at the given stream offset. If c completes a fragmented secret, it
// returns the secret's range and true. A secret is fragmented if it has invisible bytes between its characters.
//
// rawState is the matcher's state after all earlier bytes, visible or not.
func (f *fragmentedSecretFinder) scanByte(m *patternMatcher, rawState int32, c byte, offset int64) (outputRange, bool) {
	wasHidden := f.lastWasHidden
	f.lastWasHidden = f.isInvisible(c)
	if len(f.offsets) == 0 {
		if f.lastWasHidden && !wasHidden {
			f.state = rawState
			for start := offset - int64(m.nodes[rawState].partial); start < offset; start++ {
				f.offsets = append(f.offsets, start)
			}
		}
		return outputRange{}, false
	}
	if f.lastWasHidden {
		if offset-f.offsets[0] > maxFragmentedSecretBytes {
			f.offsets = nil
		}
		return outputRange{}, false
	}
	return f.extendPartialMatch(m, c, offset)
}

func (f *fragmentedSecretFinder) isInvisible(c byte) bool {
	return f.escapes.Scan(c) || c == 0x7f || (c < ' ' && (c < '\t' || c > '\r'))
}

// extendPartialMatch extends the current partial match of a secret by the visible byte c. If the match is now complete,
// it returns the secret's range and true.
func (f *fragmentedSecretFinder) extendPartialMatch(
	m *patternMatcher, c byte, offset int64,
) (match outputRange, found bool) {
	f.state = m.nextState(f.state, c)
	f.offsets = append(f.offsets, offset)
	node := &m.nodes[f.state]
	if found = node.matched > 0; found {
		match = outputRange{f.offsets[len(f.offsets)-int(node.matched)], offset + 1}
	}
	f.offsets = f.offsets[len(f.offsets)-int(node.partial):]
	if len(f.offsets) > 0 && offset-f.offsets[0] < int64(len(f.offsets)) { // no longer interrupted
		f.offsets = f.offsets[:0]
	}
	return match, found
}

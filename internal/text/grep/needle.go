package grep

import (
	"encoding/binary"
	"math/bits"
	"regexp/syntax"
	"slices"
	"unicode"
	"unicode/utf8"
)

// Running a regular expression on every line is slow, so a Pattern first looks for needles. A needle is a literal
// string that a match must contain. For example, every match of `refused|timeout \d+` contains "refused" or "timeout ".
// Text that contains no needle is ruled out without running the expression.

// maxNeedles is the most literal strings that [Pattern.MayMatch] looks for. Each one costs a pass over the text.
const maxNeedles = 32

// needle is a literal string to search for, possibly ignoring case.
type needle struct {
	// An input byte b matches position i if b|mask[i] == text[i]. To ignore case, mask has the bits in which upper and
	// lower case differ.
	text, mask []byte
	// exact is true if the needle matches the whole literal that it was made from, and nothing else.
	exact bool
}

// requiredNeedles extracts literal strings (needles) from a regular expression. Every match contains at least one of
// them. For example, "foo.*|bar" gives "foo" and "bar". It returns nil if it can't find such strings.
func requiredNeedles(re *syntax.Regexp) []needle {
	switch re.Op {
	case syntax.OpLiteral:
		ignoreCase := re.Flags&syntax.FoldCase != 0
		if n := newNeedle(re.Rune, ignoreCase); len(n.text) > 0 {
			return []needle{n}
		}
	case syntax.OpCapture, syntax.OpPlus:
		return requiredNeedles(re.Sub[0])
	case syntax.OpRepeat:
		if re.Min > 0 {
			return requiredNeedles(re.Sub[0])
		}
	case syntax.OpConcat:
		// A match contains every subexpression, so the needles of any one will do. Longer needles rule out more text.
		var best []needle
		for _, sub := range re.Sub {
			needles := requiredNeedles(sub)
			if minNeedleLength(needles) > minNeedleLength(best) {
				best = needles
			}
		}
		return best
	case syntax.OpAlternate:
		// Any alternative may match, so each one must contribute needles.
		var all []needle
		for _, sub := range re.Sub {
			needles := requiredNeedles(sub)
			all = append(all, needles...)
			if needles == nil || len(all) > maxNeedles {
				return nil
			}
		}
		return all
	}
	return nil
}

func minNeedleLength(needles []needle) int {
	if len(needles) == 0 {
		return 0
	}
	shortest := slices.MinFunc(needles, func(a, b needle) int { return len(a.text) - len(b.text) })
	return len(shortest.text)
}

// newNeedle prepares a literal string for searching. If the string contains unsupported characters, it is split at
// those characters, and only the longest piece is used.
func newNeedle(literal []rune, ignoreCase bool) needle {
	var longest, piece needle
	exact := true
	for _, r := range literal {
		text, mask, ok := encodeWithCaseMask(r, ignoreCase)
		if !ok {
			piece = needle{}
			exact = false
			continue
		}
		piece.text = append(piece.text, text...)
		piece.mask = append(piece.mask, mask...)
		if ignoreCase && r >= utf8.RuneSelf {
			exact = false // outside ASCII, the mask may also let unrelated characters match
		}
		if len(piece.text) > len(longest.text) {
			longest = piece
		}
	}
	longest.exact = exact
	return longest
}

// encodeWithCaseMask encodes the character r for a byte-wise search. It returns the bytes to look for, and a mask of
// the bits that the search ignores. For example, with ignoreCase, 'A' gives the text "a" and the mask 0x20. ok is false
// if r can't be searched for in this way.
func encodeWithCaseMask(r rune, ignoreCase bool) (text, mask []byte, ok bool) {
	text = utf8.AppendRune(nil, r)
	mask = make([]byte, len(text))
	if ignoreCase {
		// SimpleFold cycles through the other cases of r.
		for other := unicode.SimpleFold(r); other != r; other = unicode.SimpleFold(other) {
			encoded := utf8.AppendRune(nil, other)
			if len(encoded) != len(text) {
				// A mask can't cover a case of a different length. For ASCII letters, such cases are skipped: k does
				// not match the Kelvin sign, and s does not match the long s.
				if r < utf8.RuneSelf {
					continue
				}
				return nil, nil, false
			}
			for i := range text {
				mask[i] |= text[i] ^ encoded[i]
			}
		}
	}
	for i := range text {
		text[i] |= mask[i]
	}

	// In a regular expression, RuneError also matches any invalid byte. A needle can't do that.
	ok = utf8.ValidRune(r) && r != utf8.RuneError
	return text, mask, ok
}

const (
	// lowBits is a 64-bit word in which the lowest bit of every byte is set.
	lowBits = 0x0101010101010101
	// highBits is a 64-bit word in which the highest bit of every byte is set.
	highBits = 0x8080808080808080
	// offsetsPerStep is the number of offsets that findCandidateOffset tests at once, in two 64-bit words.
	offsetsPerStep = 16
)

// index returns the first offset in s at which the needle matches, or -1.
func (n *needle) index(s []byte) int {
	last := len(n.text) - 1

	// Skip ahead to each offset where the first and last bytes match, and compare the whole needle only there.
	i := 0
	for i+last+offsetsPerStep <= len(s) {
		// If the needle starts at i+k, its first byte is firstBytes[k] and its last byte is lastBytes[k].
		firstBytes := s[i : len(s)-last]
		lastBytes := s[i+last:]
		skipped, found := findCandidateOffset(firstBytes, lastBytes, n.text[0], n.mask[0], n.text[last], n.mask[last])
		i += skipped
		if !found {
			break
		}
		if n.matchesPrefix(s[i:]) {
			return i
		}
		i++ // only the ends matched
	}

	// Check the last few offsets one by one.
	for ; i+last < len(s); i++ {
		if n.matchesPrefix(s[i:]) {
			return i
		}
	}
	return -1
}

// findCandidateOffset finds the first offset at which a search string might occur, by comparing only its first and last
// bytes. It returns the lowest i for which firstBytes[i] matches first and lastBytes[i] matches last. Bits that are set
// in the masks are ignored.
//
// If there is no match, it returns the offset where it stopped, and false. That offset may be a few bytes before the
// end.
func findCandidateOffset(firstBytes, lastBytes []byte, first, firstMask, last, lastMask byte) (offset int, found bool) {
	// Multiplying a byte by lowBits repeats it in all eight bytes of a word.
	wantFirst := lowBits * uint64(first)
	firstMasks := lowBits * uint64(firstMask)
	wantLast := lowBits * uint64(last)
	lastMasks := lowBits * uint64(lastMask)
	lastBytes = lastBytes[:len(firstBytes)] // lets the compiler omit a bounds check in the loop

	i := 0
	for ; i <= len(firstBytes)-offsetsPerStep; i += offsetsPerStep {
		firsts := (*[offsetsPerStep]byte)(firstBytes[i : i+offsetsPerStep])
		lasts := (*[offsetsPerStep]byte)(lastBytes[i : i+offsetsPerStep])

		// Each byte of these words stands for one offset: 0 to 7 in lowerDiff, and 8 to 15 in upperDiff. The byte is
		// zero if both ends of the needle match there.
		lowerDiff := maskedDiff(firsts[:8], firstMasks, wantFirst) | maskedDiff(lasts[:8], lastMasks, wantLast)
		upperDiff := maskedDiff(firsts[8:], firstMasks, wantFirst) | maskedDiff(lasts[8:], lastMasks, wantLast)

		// This is the usual test for a zero byte in a word: the first zero byte is the first to get its high bit set.
		lower := (lowerDiff - lowBits) &^ lowerDiff
		upper := (upperDiff - lowBits) &^ upperDiff
		if (lower|upper)&highBits == 0 {
			continue
		}
		// The words are little-endian, so the lowest of the high bits belongs to the first matching offset.
		if lower&highBits != 0 {
			return i + bits.TrailingZeros64(lower&highBits)/8, true
		}
		return i + 8 + bits.TrailingZeros64(upper&highBits)/8, true
	}
	return i, false
}

// maskedDiff compares eight bytes of b with want, and ignores the bits in mask. Each matching byte is 0 in the result.
func maskedDiff(b []byte, mask, want uint64) uint64 {
	return (binary.LittleEndian.Uint64(b) | mask) ^ want
}

func (n *needle) matchesPrefix(s []byte) bool {
	for i, want := range n.text {
		if s[i]|n.mask[i] != want {
			return false
		}
	}
	return true
}

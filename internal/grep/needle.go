package grep

import (
	"encoding/binary"
	"math/bits"
	"regexp/syntax"
	"slices"
	"unicode"
	"unicode/utf8"
)

// maxNeedles limits the number of literal strings that [Pattern.May] looks for, because it searches for them one at a
// time.
const maxNeedles = 32

// needle is a byte string to search for. To ignore case, it masks the bits in which upper and lower case differ.
type needle struct {
	text, mask []byte // byte b matches at position i if b|mask[i] == text[i]
	exact      bool   // the needle matches its source literal and nothing else
}

// requiredNeedles returns a set of literal strings (needles) for ruling out text quickly: every match of re contains at
// least one of them. It returns nil if it can't find such a set.
func requiredNeedles(re *syntax.Regexp) (best []needle) {
	switch re.Op {
	case syntax.OpLiteral:
		if n := newNeedle(re.Rune, re.Flags&syntax.FoldCase != 0); len(n.text) > 0 {
			return []needle{n}
		}
	case syntax.OpCapture, syntax.OpPlus:
		return requiredNeedles(re.Sub[0])
	case syntax.OpRepeat:
		if re.Min > 0 {
			return requiredNeedles(re.Sub[0])
		}
	case syntax.OpConcat:
		for _, sub := range re.Sub {
			if needles := requiredNeedles(sub); minNeedleLength(needles) > minNeedleLength(best) {
				best = needles
			}
		}
	case syntax.OpAlternate:
		for _, sub := range re.Sub {
			needles := requiredNeedles(sub)
			best = append(best, needles...)
			if needles == nil || len(best) > maxNeedles {
				return nil
			}
		}
	}
	return best
}

func minNeedleLength(needles []needle) int {
	if len(needles) == 0 {
		return 0
	}
	return len(slices.MinFunc(needles, func(a, b needle) int { return len(a.text) - len(b.text) }).text)
}

// newNeedle converts a literal to a needle, a byte string for fast searching.
//
// Some characters have a different byte length in upper and lower case. A case-insensitive needle can't represent them,
// so it covers only the longest part of the literal without these characters.
func newNeedle(literal []rune, ignoreCase bool) needle {
	var best needle
	part := needle{exact: true}
	for _, r := range literal {
		text, mask, ok := encodeWithCaseMask(r, ignoreCase)
		if !ok {
			part, best.exact = needle{}, false
			continue
		}
		part.text = append(part.text, text...)
		part.mask = append(part.mask, mask...)
		part.exact = part.exact && (!ignoreCase || r < utf8.RuneSelf)
		if len(part.text) > len(best.text) {
			best = part
		}
	}
	return best
}

// encodeWithCaseMask encodes r for a bytewise search. If ignoreCase is true, mask holds the bits that differ between
// upper and lower case. For example, 'A' gives the text "a" and the mask 0x20. ok is false if no mask can represent r.
//
// An input byte b matches position i if b|mask[i] == text[i].
//
// Unlike in Unicode case folding, k does not match the Kelvin sign, and s does not match the long s.
func encodeWithCaseMask(r rune, ignoreCase bool) (text, mask []byte, ok bool) {
	text = utf8.AppendRune(nil, r)
	mask = make([]byte, len(text))
	for other := unicode.SimpleFold(r); ignoreCase && other != r; other = unicode.SimpleFold(other) {
		encoded := utf8.AppendRune(nil, other)
		if len(encoded) == len(text) {
			for i := range text {
				mask[i] |= text[i] ^ encoded[i]
			}
		} else if r >= utf8.RuneSelf {
			return nil, nil, false
		}
	}
	for i := range text {
		text[i] |= mask[i]
	}
	return text, mask, utf8.ValidRune(r) && r != utf8.RuneError // RuneError also matches any invalid byte
}

// These 64-bit words have every byte set to 0x01 and 0x80, respectively.
const (
	lowBits  = 0x0101010101010101
	highBits = 0x8080808080808080
)

// index returns the first offset in s at which the needle matches, or -1.
func (n *needle) index(s []byte) int {
	last := len(n.text) - 1
	i := 0
	for ; i+last+16 <= len(s); i++ {
		skipped, found := findCandidateOffset(s[i:len(s)-last], s[i+last:], n.text[0], n.mask[0], n.text[last],
			n.mask[last])
		i += skipped
		if !found {
			break
		}
		if n.matchesPrefix(s[i:]) {
			return i
		}
	}
	for ; i+last < len(s); i++ {
		if n.matchesPrefix(s[i:]) {
			return i
		}
	}
	return -1
}

// findCandidateOffset finds the first offset where a search string might occur. It compares only the string's first and
// last byte, and ignores the bits in the masks. For a string of n bytes, startBytes begins at text[0] and endBytes at
// text[n-1].
//
// It tests 16 offsets at a time, so a few may be left over. If found is false, the caller must check the rest, starting
// at the returned offset.
func findCandidateOffset(startBytes, endBytes []byte, first, firstMask, last, lastMask byte) (offset int, found bool) {
	firstWord := lowBits * uint64(first)
	firstMaskWord := lowBits * uint64(firstMask)
	lastWord := lowBits * uint64(last)
	lastMaskWord := lowBits * uint64(lastMask)
	endBytes = endBytes[:len(startBytes)]
	i := 0
	for ; i <= len(startBytes)-16; i += 16 {
		a := (*[16]byte)(startBytes[i : i+16])
		b := (*[16]byte)(endBytes[i : i+16])
		x := (binary.LittleEndian.Uint64(a[:8]) | firstMaskWord ^ firstWord) |
			(binary.LittleEndian.Uint64(b[:8]) | lastMaskWord ^ lastWord)
		y := (binary.LittleEndian.Uint64(a[8:]) | firstMaskWord ^ firstWord) |
			(binary.LittleEndian.Uint64(b[8:]) | lastMaskWord ^ lastWord)
		x, y = (x-lowBits)&^x, (y-lowBits)&^y // the lowest high bit that is set marks the first zero byte
		if (x|y)&highBits == 0 {
			continue
		}
		if x&highBits != 0 {
			return i + bits.TrailingZeros64(x&highBits)/8, true
		}
		return i + 8 + bits.TrailingZeros64(y&highBits)/8, true
	}
	return i, false
}

func (n *needle) matchesPrefix(s []byte) bool {
	for i, want := range n.text {
		if s[i]|n.mask[i] != want {
			return false
		}
	}
	return true
}

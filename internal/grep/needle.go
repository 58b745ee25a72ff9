package grep

import (
	"encoding/binary"
	"math/bits"
	"regexp/syntax"
	"slices"
	"unicode"
	"unicode/utf8"
)

// maxNeedles bounds the alternatives that are looked for one after the other.
const maxNeedles = 32

// needle is a text in which some bits are ignored: those in which upper and lower case differ.
type needle struct {
	text, ignored []byte // a byte b fits at position i if b|ignored[i] == text[i]
	exact         bool   // it fits the literal that it was made of, and nothing else
}

// required gives needles of which every match of an expression contains one; nil if it knows none.
func required(re *syntax.Regexp) (best []needle) {
	switch re.Op {
	case syntax.OpLiteral:
		if n := needleOf(re.Rune, re.Flags&syntax.FoldCase != 0); len(n.text) > 0 {
			return []needle{n}
		}
	case syntax.OpCapture, syntax.OpPlus:
		return required(re.Sub[0])
	case syntax.OpRepeat:
		if re.Min > 0 {
			return required(re.Sub[0])
		}
	case syntax.OpConcat:
		for _, sub := range re.Sub {
			if some := required(sub); shortest(some) > shortest(best) {
				best = some
			}
		}
	case syntax.OpAlternate:
		for _, sub := range re.Sub {
			some := required(sub)
			if best = append(best, some...); some == nil || len(best) > maxNeedles {
				return nil
			}
		}
	}
	return best
}

func shortest(needles []needle) int {
	if len(needles) == 0 {
		return 0
	}
	return len(slices.MinFunc(needles, func(a, b needle) int { return len(a.text) - len(b.text) }).text)
}

// needleOf gives the longest part of a literal that has the same length in bytes in every spelling.
func needleOf(literal []rune, fold bool) needle {
	var best needle
	part := needle{exact: true}
	for _, r := range literal {
		text, ignored, ok := spellings(r, fold)
		if !ok {
			part, best.exact = needle{}, false
			continue
		}
		part.text, part.ignored = append(part.text, text...), append(part.ignored, ignored...)
		part.exact = part.exact && (!fold || r < utf8.RuneSelf)
		if len(part.text) > len(best.text) {
			best = part
		}
	}
	return best
}

// spellings gives the bytes of a character, and the bits in which its other cases differ. The Kelvin sign and the long s don't count as k and s.
func spellings(r rune, fold bool) (text, ignored []byte, ok bool) {
	text = utf8.AppendRune(nil, r)
	ignored = make([]byte, len(text))
	for other := unicode.SimpleFold(r); fold && other != r; other = unicode.SimpleFold(other) {
		spelled := utf8.AppendRune(nil, other)
		if len(spelled) == len(text) {
			for i := range text {
				ignored[i] |= text[i] ^ spelled[i]
			}
		} else if r >= utf8.RuneSelf {
			return nil, nil, false
		}
	}
	for i := range text {
		text[i] |= ignored[i]
	}
	return text, ignored, utf8.ValidRune(r) && r != utf8.RuneError // which stands for any invalid byte
}

// Each byte of a word set to 0x01, and to 0x80.
const (
	ones  = 0x0101010101010101
	highs = 0x8080808080808080
)

// index gives the first offset at which the needle fits, or -1.
func (n *needle) index(s []byte) int {
	last := len(n.text) - 1
	i := 0
	for ; i+last+16 <= len(s); i++ {
		skipped, candidate := skip(s[i:len(s)-last], s[i+last:], n.text[0], n.ignored[0], n.text[last], n.ignored[last])
		if i += skipped; !candidate {
			break
		}
		if n.fits(s[i:]) {
			return i
		}
	}
	for ; i+last < len(s); i++ {
		if n.fits(s[i:]) {
			return i
		}
	}
	return -1
}

// skip finds the first offset at which a byte of firsts and the byte of lasts both fit. It compares 16 offsets at a time, and leaves the last few.
func skip(firsts, lasts []byte, first, firstIgnored, last, lastIgnored byte) (offset int, found bool) {
	f, fi, l, li := ones*uint64(first), ones*uint64(firstIgnored), ones*uint64(last), ones*uint64(lastIgnored)
	lasts = lasts[:len(firsts)]
	i := 0
	for ; i <= len(firsts)-16; i += 16 {
		a, b := (*[16]byte)(firsts[i:i+16]), (*[16]byte)(lasts[i:i+16])
		x := (binary.LittleEndian.Uint64(a[:8]) | fi ^ f) | (binary.LittleEndian.Uint64(b[:8]) | li ^ l)
		y := (binary.LittleEndian.Uint64(a[8:]) | fi ^ f) | (binary.LittleEndian.Uint64(b[8:]) | li ^ l)
		x, y = (x-ones)&^x, (y-ones)&^y // the lowest byte that was zero now has the lowest high bit
		if (x|y)&highs == 0 {
			continue
		}
		if x&highs != 0 {
			return i + bits.TrailingZeros64(x&highs)/8, true
		}
		return i + 8 + bits.TrailingZeros64(y&highs)/8, true
	}
	return i, false
}

func (n *needle) fits(s []byte) bool {
	for i, want := range n.text {
		if s[i]|n.ignored[i] != want {
			return false
		}
	}
	return true
}

package summary

import (
	"math/big"
	"math/bits"
)

// bitSet is a set of small non-negative integers.
type bitSet struct{ bits big.Int }

func (s *bitSet) add(n int) { s.bits.SetBit(&s.bits, n, 1) }

func (s *bitSet) has(n int) bool { return s.bits.Bit(n) == 1 }

func (s *bitSet) addAll(other *bitSet) { s.bits.Or(&s.bits, &other.bits) }

func (s *bitSet) size() (n int) {
	for _, word := range s.bits.Bits() {
		n += bits.OnesCount(uint(word))
	}
	return n
}

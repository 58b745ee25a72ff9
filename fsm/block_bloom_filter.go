package fsm

import "math/bits"

// bloomFilter is a Bloom filter of machine names. With 16 bits per machine, its false positive rate is about 1 in 70.
// Its length is always a power of two.
type bloomFilter []uint64

const (
	// bloomMachinesPerWord is how many machines share one 64-bit word of a bloomFilter.
	bloomMachinesPerWord = 4
	// maxBloomMachines is the number of machines beyond which a bloomFilter stops growing.
	maxBloomMachines = 4096
)

// newBloomFilter returns an empty filter that is sized for targetCount machines.
func newBloomFilter(targetCount int) bloomFilter {
	machines := min(max(targetCount, 1), maxBloomMachines)
	lastWord := uint(machines-1) / bloomMachinesPerWord
	words := 1 << bits.Len(lastWord) // the next power of two above lastWord
	return make(bloomFilter, words)
}

func (f bloomFilter) add(hash uint64) {
	word, mask := f.wordAndBitMask(hash)
	*word |= mask
}

func (f bloomFilter) mayContain(hash uint64) bool {
	word, mask := f.wordAndBitMask(hash)
	return *word&mask == mask
}

// wordAndBitMask locates the two filter bits for a machine's hash. It returns the word that contains both bits, and a
// mask that selects them.
func (f bloomFilter) wordAndBitMask(hash uint64) (word *uint64, mask uint64) {
	// The upper half of the hash selects the word. The two lowest groups of six bits each select one bit in it.
	index := (hash >> 32) & uint64(len(f)-1)
	return &f[index], 1<<(hash&63) | 1<<((hash>>6)&63)
}

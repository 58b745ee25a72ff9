// Package column stores a list of numbers in a few bits each, and reads any number without decoding the others.
//
// [Append] encodes a list, and a [Column] reads it. The encoding has a base value and stores each number as a
// fixed-width difference from that base. The few numbers that do not fit, called outliers, are stored separately with
// their positions. One failure among 4,000 equal results therefore costs three bytes.
//
// For example, the list 100, 101, 103, 9999, 102 could be stored as:
//
//	width 2 bits, base 100, differences 0 1 3 0 2
//	1 outlier, positions [3], values [9999]
//
// The outliers' positions and values are stored like the main list, each with a width and a base. A list with only one
// number is stored as a plain varint.
//
// Snapshots contain columns, so the same numbers must always produce the same bytes. The package starts no goroutines.
package column

import (
	"encoding/binary"
	"math"
	"math/bits"
	"slices"
	"sort"
)

const (
	// maxPackedWidth is the maximum bit width for tightly packed numbers. Anything wider is padded to 64 bits. A 56-bit
	// number can always be read with one 8-byte load, even if it starts in the middle of a byte.
	maxPackedWidth = 56
	// outliersFlag marks an encoded column in which some numbers (outliers) are stored separately. The flag shares a
	// byte with the column's bit width.
	outliersFlag = 0x80
	// outlierCostBits estimates how many bits it takes to store a number separately, as an outlier.
	outlierCostBits = 40
)

// Column is an encoded list of numbers. The zero value is a list of zeros of any length.
type Column struct {
	fixedWidthList              // the main list, which has a placeholder at each outlier's position
	outliers       *outlierList // nil if there are none
}

// outlierList holds the outliers of a column: the numbers that do not fit in the column's bit width. They are sorted by
// their position in the column.
type outlierList struct {
	count             int
	positions, values fixedWidthList
}

// firstAtOrAfter finds the first outlier whose position in the column is at least the given one. It returns that
// outlier's index in the list, or o.count if there is none.
func (o *outlierList) firstAtOrAfter(position int) int {
	return sort.Search(o.count, func(k int) bool { return o.positions.at(k) >= uint64(position) })
}

// fixedWidthList is a list of numbers packed into a fixed number of bits each. Each number is stored as an offset from
// the base field.
type fixedWidthList struct {
	base  uint64
	width uint
	data  []byte
}

// Append appends the encoding of values to b. values must not be empty.
func Append(b []byte, values []uint64) []byte {
	if len(values) == 1 {
		return binary.AppendUvarint(b, values[0])
	}

	list := chooseEncoding(values)
	var positions, outliers []uint64
	for i, v := range values {
		if !list.fits(v) {
			positions = append(positions, uint64(i))
			outliers = append(outliers, v)
		}
	}

	widthPos := len(b) // appendValues writes the width byte first
	b = list.appendValues(b, values)
	if len(outliers) == 0 {
		return b
	}

	b[widthPos] |= outliersFlag
	b = binary.AppendUvarint(b, uint64(len(outliers)))
	b = encodingThatFitsAll(positions).appendValues(b, positions)
	return encodingThatFitsAll(outliers).appendValues(b, outliers)
}

// AppendFixedWidth is like Append, but encodes all values with the same number of bits. It is three times as fast,
// because it does not look for outliers to store separately. Use it when all values are close together.
func AppendFixedWidth(b []byte, values []uint64) []byte {
	if len(values) == 1 {
		return Append(b, values)
	}
	return encodingThatFitsAll(values).appendValues(b, values)
}

// chooseEncoding returns the base and bit width that encode values most compactly.
func chooseEncoding(values []uint64) (best fixedWidthList) {
	// Try two bases: the smallest value, and the smallest nonzero value. The second helps because zero often means
	// "none", and lies far below the other values.
	//
	// To ignore zeros without a branch, take the minimum of v-1: for a zero, that wraps around to the largest number.
	minValue := values[0]
	minNonzeroLess1 := values[0] - 1
	for _, v := range values {
		minValue = min(minValue, v)
		minNonzeroLess1 = min(minNonzeroLess1, v-1)
	}
	minNonzero := minNonzeroLess1 + 1
	bases := slices.Compact([]uint64{minValue, minNonzero})

	bestCost := math.MaxInt
	for _, base := range bases {
		// Count how many values need each width, from 0 to 64 bits.
		var countByWidth [65]int
		for _, v := range values {
			countByWidth[bits.Len64(v-base)]++
		}

		// Try ever larger widths until all values fit. Each value that doesn't fit is an outlier.
		outlierCount := len(values)
		for width := uint(0); width <= 64 && outlierCount > 0; width++ {
			outlierCount -= countByWidth[width]
			storedWidth := roundUpToSupportedWidth(width)
			cost := len(values)*int(storedWidth) + outlierCount*outlierCostBits
			if cost < bestCost {
				best = fixedWidthList{base: base, width: storedWidth}
				bestCost = cost
			}
		}
	}
	return best
}

// encodingThatFitsAll returns the narrowest fixed-width encoding that fits every value, so that none has to be
// stored separately as an outlier.
func encodingThatFitsAll(values []uint64) fixedWidthList {
	base := slices.Min(values)
	width := uint(bits.Len64(slices.Max(values) - base))
	return fixedWidthList{base: base, width: roundUpToSupportedWidth(width)}
}

func roundUpToSupportedWidth(width uint) uint {
	if width > maxPackedWidth {
		return 64
	}
	return width
}

// fits reports whether v-l.base fits in l.width bits. The subtraction wraps around if v is less than l.base. That is
// harmless, because adding l.base again still gives v.
func (l fixedWidthList) fits(v uint64) bool { return (v-l.base)>>l.width == 0 }

// appendValues encodes the given values and appends them to b, after a header with l.width and l.base. Each value is
// stored as an offset from l.base, in l.width bits. If a value doesn't fit, its offset is stored as zero.
func (l fixedWidthList) appendValues(b []byte, values []uint64) []byte {
	b = append(b, byte(l.width))
	b = binary.AppendUvarint(b, l.base)
	if l.width == 0 {
		return b
	}

	// Collect the bits in pending, and append each byte as soon as it is complete.
	var pending uint64
	var pendingBits uint
	for _, v := range values {
		if l.fits(v) {
			pending |= (v - l.base) << pendingBits
		}
		pendingBits += l.width
		for pendingBits >= 8 {
			b = append(b, byte(pending))
			pending >>= 8
			pendingBits -= 8
		}
	}
	if pendingBits > 0 {
		b = append(b, byte(pending))
	}
	return b
}

// Read parses a column of n numbers from the start of b, and returns the rest of b. ok is false if the encoding is
// invalid. The column keeps referring to b, so b must not be modified afterwards.
func (c *Column) Read(b []byte, n int) (rest []byte, ok bool) {
	*c = Column{}
	if n == 1 {
		c.base, rest, ok = readUvarint(b)
		return rest, ok
	}

	// Read the main list. Its first byte also says whether outliers follow.
	rest, ok = c.fixedWidthList.read(b, n)
	if !ok || b[0]&outliersFlag == 0 {
		return rest, ok
	}

	// Read the outliers: their count, their positions and their values.
	count, rest, ok := readUvarint(rest)
	if !ok || count > uint64(n) {
		return nil, false
	}
	o := &outlierList{count: int(count)}
	rest, ok = o.positions.read(rest, o.count)
	if !ok {
		return nil, false
	}
	// The positions must be within the column, and in increasing order.
	for k := range o.count {
		position := o.positions.at(k)
		outOfOrder := k > 0 && position <= o.positions.at(k-1)
		if position >= uint64(n) || outOfOrder {
			return nil, false
		}
	}
	c.outliers = o
	return o.values.read(rest, o.count)
}

// read parses a list of n numbers from the start of b, and returns the rest of b.
func (l *fixedWidthList) read(b []byte, n int) (rest []byte, ok bool) {
	if len(b) == 0 {
		return nil, false
	}
	l.width = uint(b[0] &^ outliersFlag)
	l.base, rest, ok = readUvarint(b[1:])
	size := (n*int(l.width) + 7) / 8
	if !ok || l.width != roundUpToSupportedWidth(l.width) || size > len(rest) {
		return nil, false
	}
	l.data = rest // not trimmed, so that eight-byte loads can extend past the list
	return rest[size:], true
}

func readUvarint(b []byte) (v uint64, rest []byte, ok bool) {
	v, n := binary.Uvarint(b)
	return v, b[max(n, 0):], n > 0
}

// at returns the number at index i.
func (l *fixedWidthList) at(i int) uint64 {
	if l.width == 0 {
		return l.base
	}

	// Load the eight bytes in which the number starts. Then shift and mask away the bits of its neighbors.
	bit := uint(i) * l.width
	window := l.data[bit/8:]
	if len(window) < 8 {
		var padded [8]byte
		copy(padded[:], window)
		window = padded[:]
	}
	word := binary.LittleEndian.Uint64(window) >> (bit % 8)
	mask := uint64(1)<<l.width - 1
	return l.base + (word & mask)
}

// At returns the number at position i.
func (c *Column) At(i int) uint64 {
	if o := c.outliers; o != nil {
		k := o.firstAtOrAfter(i)
		if k < o.count && o.positions.at(k) == uint64(i) {
			return o.values.at(k)
		}
	}
	return c.fixedWidthList.at(i)
}

// CopyTo copies numbers from the column into dst, beginning at position start. It is several times faster than calling
// At for each.
func (c *Column) CopyTo(dst []uint64, start int) {
	base := c.base
	width := c.width
	data := c.data
	mask := uint64(1)<<width - 1

	// Read the numbers directly, as long as eight bytes remain to load.
	i := 0
	bit := uint(start) * width
	for ; i < len(dst) && int(bit/8)+8 <= len(data); i++ {
		word := binary.LittleEndian.Uint64(data[bit/8:]) >> (bit % 8)
		dst[i] = base + (word & mask)
		bit += width
	}
	// Read the last few numbers with at, which handles the end of the data.
	for ; i < len(dst); i++ {
		dst[i] = c.fixedWidthList.at(start + i)
	}

	// Fill in the outliers.
	if o := c.outliers; o != nil {
		end := uint64(start + len(dst))
		for k := o.firstAtOrAfter(start); k < o.count && o.positions.at(k) < end; k++ {
			dst[int(o.positions.at(k))-start] = o.values.at(k)
		}
	}
}

func (c *Column) outlierCount() int {
	if c.outliers == nil {
		return 0
	}
	return c.outliers.count
}

// CountValues counts the values in a column of length n. It calls yield with pairs of a value and a count, in no
// particular order. A value can appear in several pairs, so the caller must add up its counts.
func (c *Column) CountValues(n int, yield func(value uint64, count int)) {
	// With a width of 0, all numbers except the outliers equal the base.
	if c.width == 0 {
		for k := range c.outlierCount() {
			yield(c.outliers.values.at(k), 1)
		}
		if baseCount := n - c.outlierCount(); baseCount > 0 {
			yield(c.base, baseCount)
		}
		return
	}

	var buf [256]uint64
	for from := 0; from < n; from += len(buf) {
		batch := buf[:min(len(buf), n-from)]
		c.CopyTo(batch, from)
		for _, v := range batch {
			yield(v, 1)
		}
	}
}

// FindPositions calls yield, in order, with each position in the column that holds a wanted value. The valueMask
// argument is the set of wanted values: for example, 1<<3 selects the value 3. The caller passes the column's length as
// n.
func (c *Column) FindPositions(n int, valueMask uint64, yield func(position int)) {
	isWanted := func(v uint64) bool { return (valueMask>>v)&1 != 0 }

	// With a width of 0, all numbers except the outliers equal the base. If the base is not wanted, skip them all.
	if c.width == 0 && !isWanted(c.base) {
		for k := range c.outlierCount() {
			if isWanted(c.outliers.values.at(k)) {
				yield(int(c.outliers.positions.at(k)))
			}
		}
		return
	}

	var buf [256]uint64
	for from := 0; from < n; from += len(buf) {
		batch := buf[:min(len(buf), n-from)]
		c.CopyTo(batch, from)
		for i, v := range batch {
			if isWanted(v) {
				yield(from + i)
			}
		}
	}
}

// AllBelow reports whether all numbers in the column are less than limit. n is the length of the column.
func (c *Column) AllBelow(n int, limit uint64) bool {
	// Usually even the largest number that the base and the width allow is below the limit, and nothing has to be read.
	// That number is base + 2^width - 1. The comparison is arranged so that nothing overflows.
	maxIsBelow := c.base < limit && c.width <= maxPackedWidth && 1<<c.width <= limit-c.base
	if maxIsBelow && c.outliers == nil {
		return true
	}

	allBelow := true
	c.CountValues(n, func(v uint64, _ int) {
		if v >= limit {
			allBelow = false
		}
	})
	return allBelow
}

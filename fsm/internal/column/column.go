// Package column stores a list of numbers in few bits each and reads any of them without unpacking the rest.
//
// A column holds a base and, for each number, its distance from the base in a fixed number of bits. The few numbers that don't fit are
// listed apart with their positions, so one failure among 4,000 equal results costs three bytes. Snapshots contain columns: the same numbers
// must always give the same bytes.
package column

import (
	"encoding/binary"
	"math/bits"
	"slices"
	"sort"
)

const (
	// widest is the most bits that one read of eight bytes gives at any offset. Wider numbers take all 64.
	widest = 56
	// hasOutliers is set in the byte that holds a column's width.
	hasOutliers = 0x80
	// outlierBits is roughly what an outlier costs.
	outlierBits = 40
)

// Column is a list of numbers. The zero value is a list of zeros of any length.
type Column struct {
	plain
	outliers *outliers
}

// outliers are the numbers that don't fit, by position.
type outliers struct {
	count             int
	positions, values plain
}

// from gives the first one at or after a position.
func (o *outliers) from(position int) int {
	return sort.Search(o.count, func(k int) bool { return o.positions.at(k) >= uint64(position) })
}

// plain is a list of numbers of one width.
type plain struct {
	base  uint64
	width uint
	data  []byte
}

// Append appends the encoding of values, of which there is at least one.
func Append(b []byte, values []uint64) []byte {
	if len(values) == 1 {
		return binary.AppendUvarint(b, values[0])
	}
	p := choose(values)
	var positions, outliers []uint64
	for i, v := range values {
		if !p.fits(v) {
			positions, outliers = append(positions, uint64(i)), append(outliers, v)
		}
	}
	head := len(b)
	if b = p.append(b, values); len(outliers) == 0 {
		return b
	}
	b[head] |= hasOutliers
	b = binary.AppendUvarint(b, uint64(len(outliers)))
	return spanning(outliers).append(spanning(positions).append(b, positions), outliers)
}

// AppendEven is Append for values that have no outliers. It takes a third of the time.
func AppendEven(b []byte, values []uint64) []byte {
	if len(values) == 1 {
		return Append(b, values)
	}
	return spanning(values).append(b, values)
}

// choose finds the base and the width that take the fewest bits. Zero often means "none" and lies far below the other values, so the
// least value above it is tried as the base too.
func choose(values []uint64) (best plain) {
	least, leastAboveZero := values[0], values[0]-1
	for _, v := range values {
		least, leastAboveZero = min(least, v), min(leastAboveZero, v-1)
	}
	fewest := -1
	for _, base := range slices.Compact([]uint64{least, leastAboveZero + 1}) {
		var byWidth [65]int
		for _, v := range values {
			byWidth[bits.Len64(v-base)]++
		}
		outliers := len(values)
		for width := uint(0); width <= 64 && outliers > 0; width++ {
			outliers -= byWidth[width]
			if cost := len(values)*int(usable(width)) + outliers*outlierBits; fewest < 0 || cost < fewest {
				best, fewest = plain{base: base, width: usable(width)}, cost
			}
		}
	}
	return best
}

// spanning gives the base and the width that all values fit.
func spanning(values []uint64) plain {
	base := slices.Min(values)
	return plain{base: base, width: usable(uint(bits.Len64(slices.Max(values) - base)))}
}

func usable(width uint) uint {
	if width > widest {
		return 64
	}
	return width
}

func (p plain) fits(v uint64) bool { return (v-p.base)>>p.width == 0 }

// append writes zeros for the values that don't fit.
func (p plain) append(b []byte, values []uint64) []byte {
	b = binary.AppendUvarint(append(b, byte(p.width)), p.base)
	if p.width == 0 {
		return b
	}
	var pending uint64
	var used uint
	for _, v := range values {
		if p.fits(v) {
			pending |= (v - p.base) << used
		}
		for used += p.width; used >= 8; used -= 8 {
			b, pending = append(b, byte(pending)), pending>>8
		}
	}
	if used > 0 {
		b = append(b, byte(pending))
	}
	return b
}

// Read reads a column of n numbers from the beginning of b, which it shares, and gives the rest of b.
func (c *Column) Read(b []byte, n int) (rest []byte, ok bool) {
	*c = Column{}
	if n == 1 {
		c.base, rest, ok = uvarint(b)
		return rest, ok
	}
	if rest, ok = c.read(b, n); !ok || b[0]&hasOutliers == 0 {
		return rest, ok
	}
	count, rest, ok := uvarint(rest)
	if !ok || count > uint64(n) {
		return nil, false
	}
	o := &outliers{count: int(count)}
	if rest, ok = o.positions.read(rest, o.count); !ok {
		return nil, false
	}
	for k := range o.count {
		if at := o.positions.at(k); at >= uint64(n) || k > 0 && at <= o.positions.at(k-1) {
			return nil, false
		}
	}
	c.outliers = o
	return o.values.read(rest, o.count)
}

func (p *plain) read(b []byte, n int) (rest []byte, ok bool) {
	if len(b) == 0 {
		return nil, false
	}
	p.width = uint(b[0] &^ hasOutliers)
	p.base, rest, ok = uvarint(b[1:])
	size := (n*int(p.width) + 7) / 8
	if !ok || p.width != usable(p.width) || size > len(rest) {
		return nil, false
	}
	p.data = rest // reads of eight bytes may reach into what follows
	return rest[size:], true
}

func uvarint(b []byte) (v uint64, rest []byte, ok bool) {
	v, n := binary.Uvarint(b)
	return v, b[max(n, 0):], n > 0
}

func (p *plain) at(i int) uint64 {
	if p.width == 0 {
		return p.base
	}
	bit := uint(i) * p.width
	from := p.data[bit/8:]
	if len(from) < 8 {
		var last [8]byte
		copy(last[:], from)
		from = last[:]
	}
	return p.base + binary.LittleEndian.Uint64(from)>>(bit%8)&(1<<p.width-1)
}

// At gives number i.
func (c *Column) At(i int) uint64 {
	if o := c.outliers; o != nil {
		if k := o.from(i); k < o.count && o.positions.at(k) == uint64(i) {
			return o.values.at(k)
		}
	}
	return c.at(i)
}

// Fill sets into to the numbers from position from on. It is several times faster than At for each.
func (c *Column) Fill(into []uint64, from int) {
	i, base, width, data := 0, c.base, c.width, c.data
	mask := uint64(1)<<width - 1
	for bit := uint(from) * width; i < len(into) && int(bit/8)+8 <= len(data); i, bit = i+1, bit+width {
		into[i] = base + binary.LittleEndian.Uint64(data[bit/8:])>>(bit%8)&mask
	}
	for ; i < len(into); i++ {
		into[i] = c.at(from + i)
	}
	if o := c.outliers; o != nil {
		for k := o.from(from); k < o.count && o.positions.at(k) < uint64(from+len(into)); k++ {
			into[int(o.positions.at(k))-from] = o.values.at(k)
		}
	}
}

// Tally gives the column's n numbers in no order, each with how often it stands for itself. A column of equal numbers takes one call.
func (c *Column) Tally(n int, take func(value uint64, times int)) {
	if c.width == 0 {
		for k := 0; c.outliers != nil && k < c.outliers.count; k, n = k+1, n-1 {
			take(c.outliers.values.at(k), 1)
		}
		if n > 0 {
			take(c.base, n)
		}
		return
	}
	var piece [256]uint64
	for from := 0; from < n; from += len(piece) {
		part := piece[:min(len(piece), n-from)]
		c.Fill(part, from)
		for _, v := range part {
			take(v, 1)
		}
	}
}

// Find gives the positions of those of the column's n numbers that are in a set, in order. Bit v of the set stands for the number v.
// If only outliers can be in the set, the other numbers are not read.
func (c *Column) Find(n int, set uint64, take func(position int)) {
	if c.width == 0 && set>>c.base&1 == 0 {
		for k := 0; c.outliers != nil && k < c.outliers.count; k++ {
			if set>>c.outliers.values.at(k)&1 != 0 {
				take(int(c.outliers.positions.at(k)))
			}
		}
		return
	}
	var piece [256]uint64
	for from := 0; from < n; from += len(piece) {
		part := piece[:min(len(piece), n-from)]
		c.Fill(part, from)
		for i, v := range part {
			if set>>v&1 != 0 {
				take(from + i)
			}
		}
	}
}

// Below reports whether the column's n numbers are all below a limit. Mostly its base and its width tell.
func (c *Column) Below(n int, limit uint64) bool {
	below := true
	if c.outliers != nil || c.base >= limit || c.width > widest || limit-c.base < 1<<c.width {
		c.Tally(n, func(v uint64, _ int) { below = below && v < limit })
	}
	return below
}

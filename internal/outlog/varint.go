package outlog

import (
	"encoding/binary"
	"math"
	"math/bits"
)

func varintLen(v uint64) int { return (bits.Len64(v|1) + 6) / 7 }

func appendUvarints(b []byte, numbers ...uint64) []byte {
	for _, n := range numbers {
		b = binary.AppendUvarint(b, n)
	}
	return b
}

// varintDecoder reads numbers from the front of buf. After the first missing or invalid number, its failed field stays
// true.
type varintDecoder struct {
	buf    []byte
	failed bool
}

func (d *varintDecoder) uvarint() uint64 {
	v, n := binary.Uvarint(d.buf)
	if n <= 0 {
		d.failed = true
		d.buf = nil
		return 0
	}
	d.buf = d.buf[n:]
	return v
}

func (d *varintDecoder) uint32() uint32 {
	v := d.uvarint()
	if v > math.MaxUint32 {
		d.failed = true
	}
	return uint32(v)
}

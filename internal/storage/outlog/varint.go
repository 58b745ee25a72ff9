package outlog

import (
	"encoding/binary"
	"math"
	"math/bits"
)

// varintLen returns the number of bytes in the uvarint encoding of v. Each byte holds 7 bits.
func varintLen(v uint64) int { return (bits.Len64(v|1) + 6) / 7 }

func appendUvarints(b []byte, numbers ...uint64) []byte {
	for _, n := range numbers {
		b = binary.AppendUvarint(b, n)
	}
	return b
}

// varintDecoder reads varints from the front of buf. If one is missing or invalid, it sets failed, which then stays
// set. So callers can read several numbers and check once.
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

package fsm

import (
	"encoding/binary"
	"strconv"
	"strings"

	"github.com/syscollective/saltpeter"
)

// runFieldCodec encodes or decodes the common fields of a run. Each method works in both directions, so one list of
// fields serves both.
//
// Encoding a field also sets it to zero. This leaves only the uncommon fields, which the caller encodes as CBOR.
type runFieldCodec struct {
	buf                []byte
	writing, malformed bool
}

func (c *runFieldCodec) readOrWriteRun(r *run) {
	claimed := readOrWriteNumber(c, &r.ClaimedMillis)
	c.readOrWriteRunID(&r.ID, r.Job, claimed/1000)
	c.readOrWriteString(&r.Key)
	c.readOrWriteString(&r.Parent)
	c.readOrWriteTime(&r.Tick, claimed/1000-60) // the tick is usually shortly before the claim
	c.readOrWriteTime(&r.StartedMillis, claimed)
	c.readOrWriteTime(&r.EndedMillis, claimed)
	readOrWriteNumber(c, &r.State)
	for _, n := range [...]*int64{&r.HeartbeatMillis, &r.LostAfterMillis} {
		readOrWriteNumber(c, n)
	}
	for _, n := range [...]*uint64{&r.Term, &r.OutputKey, &r.OutputOverhead, &r.storedBytes} {
		readOrWriteNumber(c, n)
	}
	for _, n := range [...]*int{&r.BatchSize, &r.Selected, &r.DownAtStart, &r.assumedCount} {
		readOrWriteNumber(c, n)
	}
	hasPack := r.PackedBytes > 0
	c.readOrWriteFlags(&r.AllSelected, &r.Followed, &r.OnFailureStarted, &r.OutputDropped, &hasPack,
		&r.OutputNotRestored)
	// hasPack is set when reading, and PackedBytes when writing.
	if hasPack || r.PackedBytes > 0 {
		readOrWriteNumber(c, &r.PackedBytes)
	}
	c.readOrWriteCounts(&r.Counts)
	c.readOrWriteBatches(&r.Batches, claimed)
}

// readOrWriteNumber encodes or decodes *field as a varint, and returns its value. Encoding sets *field to zero.
func readOrWriteNumber[T ~uint8 | ~uint32 | ~int | ~int64 | ~uint64](c *runFieldCodec, field *T) T {
	if c.writing {
		v := *field
		c.buf = binary.AppendUvarint(c.buf, uint64(v))
		*field = 0
		return v
	}
	if len(c.buf) > 0 && c.buf[0] < 0x80 { // fast path: most values fit in one byte
		*field = T(c.buf[0])
		c.buf = c.buf[1:]
		return *field
	}
	v, size := binary.Uvarint(c.buf)
	c.buf = c.buf[max(size, 0):]
	c.malformed = c.malformed || size <= 0
	*field = T(v)
	return T(v)
}

// readOrWriteBytes encodes b with a length prefix, or decodes and returns such a value. The returned slice aliases the
// codec's buffer.
func (c *runFieldCodec) readOrWriteBytes(b []byte) []byte {
	n := uint64(len(b))
	readOrWriteNumber(c, &n)
	if c.writing {
		c.buf = append(c.buf, b...)
		return nil
	}
	if n > uint64(len(c.buf)) {
		c.malformed = true
		return nil
	}
	b, c.buf = c.buf[:n:n], c.buf[n:]
	return b
}

func (c *runFieldCodec) readOrWriteString(field *string) {
	*field = string(c.readOrWriteBytes([]byte(*field)))
}

// readOrWriteTime encodes or decodes a time as an offset from base.
func (c *runFieldCodec) readOrWriteTime(field *int64, base int64) {
	previous := base
	v := encodeTimeDelta(&previous, *field)
	readOrWriteNumber(c, &v)
	*field = decodeTimeDelta(&base, v)
}

// readOrWriteRunID encodes or decodes a run ID. A typical ID is the job's name plus a Unix time close to claimedSecond,
// so only the time is stored. Any other ID is stored as a string.
func (c *runFieldCodec) readOrWriteRunID(field *string, job string, claimedSecond int64) {
	var second int64
	if id := *field; c.writing {
		second, _ = strconv.ParseInt(id[strings.LastIndexByte(id, '_')+1:], 10, 64)
		if formatRunID(job, second) != id {
			second = 0
		}
	}
	wroteSecond := second != 0
	c.readOrWriteTime(&second, claimedSecond-60)
	switch {
	case second != 0:
		*field = formatRunID(job, second)
	case wroteSecond:
		*field = ""
	default:
		c.readOrWriteString(field)
	}
}

func (c *runFieldCodec) readOrWriteFlags(fields ...*bool) {
	var bits uint64
	for i, field := range fields {
		bits |= uint64(boolToInt(*field)) << i
	}
	readOrWriteNumber(c, &bits)
	for i, field := range fields {
		*field = bits>>i&1 != 0
	}
}

func (c *runFieldCodec) readOrWriteCounts(counts *saltpeter.Counts) {
	var states uint64
	for state, n := range counts {
		states |= uint64(min(n, 1)) << state
	}
	mask := readOrWriteNumber(c, &states)
	for state := range counts {
		if mask>>state&1 != 0 {
			readOrWriteNumber(c, &counts[state])
		}
	}
}

func (c *runFieldCodec) readOrWriteBatches(field *[]saltpeter.RunBatch, claimed int64) {
	list, n := *field, uint64(len(*field))
	count := readOrWriteNumber(c, &n)
	*field = nil
	for i := uint64(0); i < count && !c.malformed; i++ {
		var b saltpeter.RunBatch
		if c.writing {
			b = list[i]
		}
		millis := b.Millis
		c.readOrWriteTime(&b.Millis, claimed)
		launch := int64(b.Launch)
		// millis is 0 when reading, and b.Millis is 0 when writing.
		c.readOrWriteTime(&launch, (millis+b.Millis)*1000)
		b.Launch = saltpeter.LaunchID(launch)
		if !c.writing {
			*field = append(*field, b)
		}
	}
}

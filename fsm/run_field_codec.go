package fsm

import (
	"encoding/binary"
	"strconv"
	"strings"

	"github.com/syscollective/saltpeter/internal/model"
)

// runFieldCodec encodes or decodes the common fields of a run. The readOrWrite methods work in both directions, so the
// encoder and the decoder share one list of fields.
//
// Encoding a field also sets it to zero. The caller can then see which fields remain, and encodes those as CBOR.
type runFieldCodec struct {
	// buf holds the bytes written so far, or the bytes that have yet to be read.
	buf []byte
	// writing is true for encoding, and false for decoding.
	writing bool
	// malformed is set when decoding finds invalid input.
	malformed bool
}

// usualCreationDelaySeconds is the longest delay that is expected between a run's scheduled time and its creation.
//
// The encoding stores the scheduled time as an offset from (creation time - usualCreationDelaySeconds). This keeps the
// offset small and positive, so it takes few bytes.
const usualCreationDelaySeconds = 60

// readOrWriteRun encodes or decodes the fields that most runs have. The caller must set r.Job first, even for decoding.
func (c *runFieldCodec) readOrWriteRun(r *run) {
	// The run's creation time comes first, because the other times are stored as offsets from it.
	createdMillis := readOrWriteNumber(c, &r.ClaimedMillis)
	baseSecond := createdMillis/1000 - usualCreationDelaySeconds
	c.readOrWriteRunID(&r.ID, r.Job, baseSecond)
	c.readOrWriteString(&r.IdempotencyKey)
	c.readOrWriteString(&r.Parent)
	c.readOrWriteTime(&r.Tick, baseSecond)
	c.readOrWriteTime(&r.StartedMillis, createdMillis)
	c.readOrWriteTime(&r.EndedMillis, createdMillis)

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

	// PackedBytes is stored only if it is not 0. An extra flag tells the decoder whether it is there.
	hasPackFlag := r.PackedBytes > 0
	c.readOrWriteFlags(&r.AllSelected, &r.SuccessPropagated, &r.OnFailureStarted, &r.OutputDropped, &hasPackFlag,
		&r.OutputNotRestored)
	mustRead := hasPackFlag        // set only by decoding, because encoding clears the flag
	mustWrite := r.PackedBytes > 0 // set only when encoding, because decoding starts with an empty run
	if mustRead || mustWrite {
		readOrWriteNumber(c, &r.PackedBytes)
	}

	c.readOrWriteCounts(&r.Counts)
	if c.writing {
		c.writeBatches(r.Batches, createdMillis)
		r.Batches = nil
	} else {
		r.Batches = c.readBatches(createdMillis)
	}
}

// readOrWriteNumber encodes or decodes *field as a varint, and returns the number. After encoding, it zeroes *field to
// mark the field as written.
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
	if size > 0 {
		c.buf = c.buf[size:]
	} else {
		c.malformed = true
	}
	*field = T(v)
	return T(v)
}

// readOrWriteBytes encodes or decodes a byte string with a length prefix. Encoding writes b and returns nil. Decoding
// ignores b, and returns a slice of the codec's buffer.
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

// readOrWriteString encodes or decodes *field. Encoding also sets *field to "".
func (c *runFieldCodec) readOrWriteString(field *string) {
	*field = string(c.readOrWriteBytes([]byte(*field)))
}

// readOrWriteTime encodes or decodes the time in *field, and returns that time. The encoded form is an offset from the
// base argument. The time 0 means "never" and has its own encoding.
func (c *runFieldCodec) readOrWriteTime(field *int64, base int64) int64 {
	// encodeTimeDelta and decodeTimeDelta modify base, but that affects only the local copy.
	if c.writing {
		value := *field
		offset := encodeTimeDelta(&base, value)
		readOrWriteNumber(c, &offset)
		*field = 0
		return value
	}

	var offset uint64
	readOrWriteNumber(c, &offset)
	*field = decodeTimeDelta(&base, offset)
	return *field
}

// readOrWriteRunID encodes or decodes a run ID. A typical ID is the job's name plus a Unix time, as in
// "backup_1700000000". For such an ID, only the time is stored, as an offset from baseSecond.
func (c *runFieldCodec) readOrWriteRunID(field *string, job string, baseSecond int64) {
	var idSecond int64 // 0 if the ID is not typical
	if c.writing {
		idSecond = unixTimeOfRunID(*field, job)
	}
	idSecond = c.readOrWriteTime(&idSecond, baseSecond)

	switch {
	case idSecond == 0: // the whole ID follows as a string
		c.readOrWriteString(field)
	case c.writing:
		*field = "" // the time was all that had to be written
	default:
		*field = formatRunID(job, idSecond)
	}
}

// unixTimeOfRunID returns the Unix time in a run ID of the form JOB_TIME, or 0 if id has any other form.
func unixTimeOfRunID(id, job string) int64 {
	suffix := id[strings.LastIndexByte(id, '_')+1:]
	second, _ := strconv.ParseInt(suffix, 10, 64)
	if formatRunID(job, second) != id {
		return 0
	}
	return second
}

// readOrWriteFlags encodes or decodes several booleans as the bits of one number.
func (c *runFieldCodec) readOrWriteFlags(fields ...*bool) {
	var bits uint64
	for i, field := range fields {
		if *field {
			bits |= 1 << i
		}
	}
	readOrWriteNumber(c, &bits)

	// After encoding, bits is 0, so this loop clears the fields. After decoding, it fills them in.
	for i, field := range fields {
		*field = bits>>i&1 != 0
	}
}

// readOrWriteCounts encodes or decodes how many targets are in each state. It stores a bit mask of the states that
// occur, followed by the counts of those states.
func (c *runFieldCodec) readOrWriteCounts(counts *model.Counts) {
	var stateMask uint64
	for state, n := range counts {
		if n > 0 {
			stateMask |= 1 << state
		}
	}
	stateMask = readOrWriteNumber(c, &stateMask)

	for state := range counts {
		if stateMask&(1<<state) != 0 {
			readOrWriteNumber(c, &counts[state])
		}
	}
}

// writeBatches encodes the number of a run's batches, and then the time and launch ID of each. A launch ID is a time in
// microseconds, so it is stored as an offset from its batch's time.
func (c *runFieldCodec) writeBatches(batches []model.RunBatch, createdMillis int64) {
	count := uint64(len(batches))
	readOrWriteNumber(c, &count)
	for _, b := range batches {
		batchMillis := c.readOrWriteTime(&b.Millis, createdMillis)
		launchMicros := int64(b.Launch)
		c.readOrWriteTime(&launchMicros, batchMillis*1000)
	}
}

// readBatches decodes what writeBatches has encoded.
func (c *runFieldCodec) readBatches(createdMillis int64) (batches []model.RunBatch) {
	var count uint64
	readOrWriteNumber(c, &count)
	for i := uint64(0); i < count && !c.malformed; i++ {
		var batchMillis, launchMicros int64
		c.readOrWriteTime(&batchMillis, createdMillis)
		c.readOrWriteTime(&launchMicros, batchMillis*1000)
		batches = append(batches, model.RunBatch{Launch: model.LaunchID(launchMicros), Millis: batchMillis})
	}
	return batches
}

package fsm

import (
	"bytes"
	"encoding/binary"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/syscollective/saltpeter"
)

// packedRow is the packed form of an inactive run, about 60 bytes long. The fields that most runs have are stored as
// varints, followed by the CBOR of any other fields that are set. A new field of a run therefore needs no change here.
// Snapshots contain rows, so changing their encoding requires new rules.
type packedRow struct {
	symbols     [6]uint64 // symbol numbers of the job, group, actor, origin, cause and digest
	targetCount int
	fields      []byte
	targets     []byte // packed targets; empty if they are in block.largeTargets
}

func (row *packedRow) appendTo(b []byte) []byte {
	for _, n := range row.symbols {
		b = binary.AppendUvarint(b, n)
	}
	b = binary.AppendUvarint(binary.AppendUvarint(b, uint64(row.targetCount)), uint64(len(row.fields)))
	return append(append(b, row.fields...), row.targets...)
}

// parse splits the encoded row b into its parts, which alias b. It reports whether b is well formed.
func (row *packedRow) parse(b []byte) (ok bool) {
	c := rowCodec{buf: b}
	for i := range row.symbols {
		codeNumber(&c, &row.symbols[i])
	}
	codeNumber(&c, &row.targetCount)
	row.fields = c.codeBytes(nil)
	row.targets = c.buf
	return !c.malformed
}

// appendRenumbered appends the row to b, and converts its symbol numbers from the list from to the table to.
func (row packedRow) appendRenumbered(b []byte, from []hashedSymbol, to *stringTable) []byte {
	targets := row.targets
	to.renumber(row.symbols[:], from)
	row.targets = nil
	b = row.appendTo(b)
	if len(targets) == 0 {
		return b
	}
	return appendRenumberedTargets(b, targets, row.targetCount, from, to)
}

// emptyRunCBOR is the CBOR encoding of a run with no fields set.
var emptyRunCBOR = must(encMode.Marshal(&run{}))

// appendRow appends the row for r to b, without its targets.
func appendRow(b []byte, r *run, table *stringTable) []byte {
	row := packedRow{targetCount: int(r.numTargets())}
	for i, text := range [...]string{r.Job, r.Group, r.Actor, r.Origin, r.Cause, string(r.Digest[:])} {
		row.symbols[i] = table.internText(text)
	}
	c := rowCodec{buf: make([]byte, 0, 96), writing: true}
	rest := *r
	c.codeRun(&rest)
	rest.Job = ""
	rest.Group = ""
	rest.Actor = ""
	rest.Origin = ""
	rest.Cause = ""
	rest.Digest = saltpeter.Digest{}
	rest.Num = 0
	rest.gen = 0
	rest.pages = nil
	rest.packed = nil
	rest.launchCursor = 0
	if !reflect.ValueOf(&rest).Elem().IsZero() {
		if extra := must(encMode.Marshal(&rest)); !bytes.Equal(extra, emptyRunCBOR) {
			c.buf = append(c.buf, extra...)
		}
	}
	row.fields = c.buf
	return row.appendTo(b)
}

// decodeInto fills the empty run r from the row, except for its number and its targets.
func (row *packedRow) decodeInto(r *run, symbols []hashedSymbol) error {
	if slices.Max(row.symbols[:]) >= uint64(len(symbols)) {
		return errMalformedPacked
	}
	text := func(i int) string { return symbols[row.symbols[i]].text.Value() }
	c := rowCodec{buf: row.fields}
	r.Job = text(0)
	c.codeRun(r)
	if c.malformed {
		return errMalformedPacked
	}
	if id := r.ID; len(c.buf) > 0 {
		if err := snapshotDecMode.Unmarshal(c.buf, r); err != nil {
			return err
		}
		r.ID = id // restore the ID, which the CBOR always overwrites with an empty one
	}
	r.Job = text(0)
	r.Group = text(1)
	r.Actor = text(2)
	r.Origin = text(3)
	r.Cause = text(4)
	copy(r.Digest[:], text(5))
	return nil
}

// rowCodec encodes or decodes the common fields of a row, so that both directions share one list of fields. Writing
// sets each field to zero, which leaves only the uncommon fields in the run.
type rowCodec struct {
	buf                []byte
	writing, malformed bool
}

func (c *rowCodec) codeRun(r *run) {
	claimed := codeNumber(c, &r.ClaimedMillis)
	c.codeRunID(&r.ID, r.Job, claimed/1000)
	c.codeString(&r.Key)
	c.codeString(&r.Parent)
	c.codeTime(&r.Tick, claimed/1000-60) // the tick is usually shortly before the claim
	c.codeTime(&r.StartedMillis, claimed)
	c.codeTime(&r.EndedMillis, claimed)
	codeNumber(c, &r.State)
	for _, n := range [...]*int64{&r.HeartbeatMillis, &r.LostAfterMillis} {
		codeNumber(c, n)
	}
	for _, n := range [...]*uint64{&r.Term, &r.OutputKey, &r.OutputOverhead, &r.storedBytes} {
		codeNumber(c, n)
	}
	for _, n := range [...]*int{&r.BatchSize, &r.Selected, &r.DownAtStart, &r.assumedCount} {
		codeNumber(c, n)
	}
	hasPack := r.PackedBytes > 0
	c.codeFlags(&r.AllSelected, &r.Followed, &r.OnFailureStarted, &r.OutputDropped, &hasPack, &r.OutputNotRestored)
	// hasPack is set when reading, and PackedBytes when writing.
	if hasPack || r.PackedBytes > 0 {
		codeNumber(c, &r.PackedBytes)
	}
	c.codeCounts(&r.Counts)
	c.codeBatches(&r.Batches, claimed)
}

// codeNumber writes or reads *field as a varint, and returns its value. Writing sets *field to zero.
func codeNumber[T ~uint8 | ~uint32 | ~int | ~int64 | ~uint64](c *rowCodec, field *T) T {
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

// codeBytes writes b with a length prefix, or reads and returns such a value. The returned slice aliases the row.
func (c *rowCodec) codeBytes(b []byte) []byte {
	n := uint64(len(b))
	codeNumber(c, &n)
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

func (c *rowCodec) codeString(field *string) { *field = string(c.codeBytes([]byte(*field))) }

// codeTime writes or reads a time as an offset from base.
func (c *rowCodec) codeTime(field *int64, base int64) {
	previous := base
	v := encodeTimeDelta(&previous, *field)
	codeNumber(c, &v)
	*field = decodeTimeDelta(&base, v)
}

// codeRunID writes or reads a run ID. The usual form, the job's name plus a second near the claim, is stored as just
// that second. Any other ID is stored as a string.
func (c *rowCodec) codeRunID(field *string, job string, claimedSecond int64) {
	var second int64
	if id := *field; c.writing {
		second, _ = strconv.ParseInt(id[strings.LastIndexByte(id, '_')+1:], 10, 64)
		if formatRunID(job, second) != id {
			second = 0
		}
	}
	wroteSecond := second != 0
	c.codeTime(&second, claimedSecond-60)
	switch {
	case second != 0:
		*field = formatRunID(job, second)
	case wroteSecond:
		*field = ""
	default:
		c.codeString(field)
	}
}

func (c *rowCodec) codeFlags(fields ...*bool) {
	var bits uint64
	for i, field := range fields {
		bits |= uint64(boolToInt(*field)) << i
	}
	codeNumber(c, &bits)
	for i, field := range fields {
		*field = bits>>i&1 != 0
	}
}

func (c *rowCodec) codeCounts(counts *saltpeter.Counts) {
	var states uint64
	for state, n := range counts {
		states |= uint64(min(n, 1)) << state
	}
	mask := codeNumber(c, &states)
	for state := range counts {
		if mask>>state&1 != 0 {
			codeNumber(c, &counts[state])
		}
	}
}

func (c *rowCodec) codeBatches(field *[]saltpeter.RunBatch, claimed int64) {
	list, n := *field, uint64(len(*field))
	count := codeNumber(c, &n)
	*field = nil
	for i := uint64(0); i < count && !c.malformed; i++ {
		var b saltpeter.RunBatch
		if c.writing {
			b = list[i]
		}
		millis := b.Millis
		c.codeTime(&b.Millis, claimed)
		launch := int64(b.Launch)
		// millis is 0 when reading, and b.Millis is 0 when writing.
		c.codeTime(&launch, (millis+b.Millis)*1000)
		b.Launch = saltpeter.LaunchID(launch)
		if !c.writing {
			*field = append(*field, b)
		}
	}
}

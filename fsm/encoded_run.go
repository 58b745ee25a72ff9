package fsm

import (
	"bytes"
	"encoding/binary"
	"reflect"
	"slices"

	"github.com/syscollective/saltpeter"
)

// encodedRun is the compact (packed) encoding of a finished run, about 60 bytes long. Common fields are stored as
// varints. All other fields follow as CBOR, so adding a field to a run needs no change here.
//
// Snapshots contain this encoding, so changing it requires a new rules version (see rules.go).
type encodedRun struct {
	symbols     [6]uint64 // symbol numbers of the job, group, actor, origin, cause and digest
	targetCount int
	fields      []byte
	targets     []byte // packed targets; empty if they are in runBlock.largeTargets
}

// emptyRunCBOR is the CBOR encoding of a run with no fields set.
var emptyRunCBOR = must(cborEncoder.Marshal(&run{}))

// appendEncodedRun appends the compact encoding of r (see encodedRun) to b, without r's targets.
func appendEncodedRun(b []byte, r *run, table *stringTable) []byte {
	row := encodedRun{targetCount: int(r.numTargets())}
	for i, text := range [...]string{r.Job, r.Group, r.Actor, r.Origin, r.Cause, string(r.Digest[:])} {
		row.symbols[i] = table.internText(text)
	}
	c := runFieldCodec{buf: make([]byte, 0, 96), writing: true}
	rest := *r
	c.readOrWriteRun(&rest)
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
		if extra := must(cborEncoder.Marshal(&rest)); !bytes.Equal(extra, emptyRunCBOR) {
			c.buf = append(c.buf, extra...)
		}
	}
	row.fields = c.buf
	return row.appendTo(b)
}

// decodeInto decodes the encoded run into r, which must be empty. It does not set r's number or targets.
func (row *encodedRun) decodeInto(r *run, symbols []hashedSymbol) error {
	if slices.Max(row.symbols[:]) >= uint64(len(symbols)) {
		return errMalformedPacked
	}
	text := func(i int) string { return symbols[row.symbols[i]].text.Value() }
	c := runFieldCodec{buf: row.fields}
	r.Job = text(0)
	c.readOrWriteRun(r)
	if c.malformed {
		return errMalformedPacked
	}
	if id := r.ID; len(c.buf) > 0 {
		if err := snapshotDecoder.Unmarshal(c.buf, r); err != nil {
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

func (row *encodedRun) appendTo(b []byte) []byte {
	for _, n := range row.symbols {
		b = binary.AppendUvarint(b, n)
	}
	b = binary.AppendUvarint(binary.AppendUvarint(b, uint64(row.targetCount)), uint64(len(row.fields)))
	return append(append(b, row.fields...), row.targets...)
}

// parse splits the encoded row b into its parts, which alias b. It reports whether b is well formed.
func (row *encodedRun) parse(b []byte) (ok bool) {
	c := runFieldCodec{buf: b}
	for i := range row.symbols {
		readOrWriteNumber(&c, &row.symbols[i])
	}
	readOrWriteNumber(&c, &row.targetCount)
	row.fields = c.readOrWriteBytes(nil)
	row.targets = c.buf
	return !c.malformed
}

// appendWithRemappedSymbols appends the encoded run to b. The run's references to shared strings are converted from
// indexes into oldSymbols to indexes into newTable.
func (row encodedRun) appendWithRemappedSymbols(b []byte, oldSymbols []hashedSymbol, newTable *stringTable) []byte {
	targets := row.targets
	newTable.remapSymbolNumbers(row.symbols[:], oldSymbols)
	row.targets = nil
	b = row.appendTo(b)
	if len(targets) == 0 {
		return b
	}
	return appendTargetsWithNewSymbols(b, targets, row.targetCount, oldSymbols, newTable)
}

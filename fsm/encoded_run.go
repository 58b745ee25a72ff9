package fsm

import (
	"bytes"
	"encoding/binary"
	"reflect"
	"slices"

	"github.com/syscollective/saltpeter/internal/model"
)

// The history can hold millions of finished runs, so they are stored in a compact encoding. It has these parts:
//
//  1. Strings that many runs share, such as the job's name. Each is stored as an index into a string table (a symbol).
//  2. The number of targets, and the combined length of parts 3 and 4.
//  3. The fields that most runs have, as varints (see runFieldCodec).
//  4. Any other fields, as CBOR. A new field of a run therefore needs no change here.
//  5. The targets (see encoded_targets.go).

// encodedRun is a finished run in compact form, about 60 bytes long. In a runBlock, it is also called a row.
//
// Snapshots contain this encoding, so changing it requires a new rules version (see rules.go).
type encodedRun struct {
	// symbols holds the run's shared strings, such as its job's name, as indexes into a string table.
	symbols     [runSymbolCount]uint64
	targetCount int
	// fields holds the encoding of the run's other fields.
	fields []byte
	// targets holds the encoded targets. It is empty for a large run, whose targets are in runBlock.largeTargets.
	targets []byte
}

// These constants are the indexes of encodedRun.symbols. Each one names the field of the run that is stored there.
const (
	symbolJob = iota
	symbolGroup
	symbolActor
	symbolOrigin
	symbolCause
	symbolDigest
	runSymbolCount
)

// emptyRunCBOR is the CBOR encoding of a run with no fields set.
var emptyRunCBOR = must(cborEncoder.Marshal(&run{}))

// appendEncodedRun appends the compact encoding of r to b, without r's targets. It adds r's shared strings to table.
func appendEncodedRun(b []byte, r *run, table *stringTable) []byte {
	row := encodedRun{targetCount: int(r.numTargets())}
	sharedStrings := [runSymbolCount]string{
		symbolJob:    r.Job,
		symbolGroup:  r.Group,
		symbolActor:  r.Actor,
		symbolOrigin: r.Origin,
		symbolCause:  r.Cause,
		symbolDigest: string(r.Digest[:]),
	}
	for i, text := range sharedStrings {
		row.symbols[i] = table.internText(text)
	}

	// Encode the common fields. The codec clears each field that it encodes, so give it a copy of r.
	c := runFieldCodec{buf: make([]byte, 0, 96), writing: true}
	rest := *r
	c.readOrWriteRun(&rest)

	// Also clear the fields that are stored elsewhere, or not at all.
	rest.Job = ""
	rest.Group = ""
	rest.Actor = ""
	rest.Origin = ""
	rest.Cause = ""
	rest.Digest = model.Digest{}
	rest.Num = 0
	rest.gen = 0
	rest.pages = nil
	rest.packed = nil
	rest.launchCursor = 0

	// Append any remaining fields as CBOR.
	if !reflect.ValueOf(&rest).Elem().IsZero() {
		extra := must(cborEncoder.Marshal(&rest))
		if !bytes.Equal(extra, emptyRunCBOR) {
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

	// Decode the common fields. The codec needs the job's name to rebuild the run's ID.
	c := runFieldCodec{buf: row.fields}
	r.Job = text(symbolJob)
	c.readOrWriteRun(r)
	if c.malformed {
		return errMalformedPacked
	}

	// Any remaining bytes hold the other fields as CBOR.
	if len(c.buf) > 0 {
		id := r.ID
		if err := snapshotDecoder.Unmarshal(c.buf, r); err != nil {
			return err
		}
		r.ID = id // restore the ID, which the CBOR always overwrites with an empty one
	}

	// Set the shared strings last, because the CBOR overwrites the job's name too.
	r.Job = text(symbolJob)
	r.Group = text(symbolGroup)
	r.Actor = text(symbolActor)
	r.Origin = text(symbolOrigin)
	r.Cause = text(symbolCause)
	copy(r.Digest[:], text(symbolDigest))
	return nil
}

func (row *encodedRun) appendTo(b []byte) []byte {
	for _, n := range row.symbols {
		b = binary.AppendUvarint(b, n)
	}
	b = binary.AppendUvarint(b, uint64(row.targetCount))
	b = binary.AppendUvarint(b, uint64(len(row.fields)))
	b = append(b, row.fields...)
	return append(b, row.targets...)
}

// parse splits an encoded run into the receiver's fields, and reports whether the encoding is well formed. The fields
// point into b; the bytes are not copied.
func (row *encodedRun) parse(b []byte) (ok bool) {
	c := runFieldCodec{buf: b}
	for i := range row.symbols {
		readOrWriteNumber(&c, &row.symbols[i])
	}
	readOrWriteNumber(&c, &row.targetCount)
	row.fields = c.readOrWriteBytes(nil) // the argument is only for writing
	row.targets = c.buf
	return !c.malformed
}

// appendWithRemappedSymbols appends a copy of the encoded run to b. An encoded run stores its strings as indexes into a
// string table. This method translates those indexes from oldSymbols to newTable.
func (row encodedRun) appendWithRemappedSymbols(b []byte, oldSymbols []hashedSymbol, newTable *stringTable) []byte {
	// row is a copy, so it can be modified. Append it without its targets, which have symbols of their own.
	targets := row.targets
	newTable.remapSymbolNumbers(row.symbols[:], oldSymbols)
	row.targets = nil
	b = row.appendTo(b)

	if len(targets) == 0 {
		return b
	}
	return appendTargetsWithNewSymbols(b, targets, row.targetCount, oldSymbols, newTable)
}

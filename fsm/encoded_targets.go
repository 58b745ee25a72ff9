package fsm

import (
	"encoding/binary"
	"errors"
	"slices"
	"sync/atomic"
	"unique"
	"weak"

	"github.com/syscollective/saltpeter/fsm/internal/column"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/storage/spill"
)

// A target is one machine's part in a run. The targets of a finished run are stored by column: first the states of all
// targets, then all their batches, and so on. The values in a column are similar, so a target takes about 4 bytes
// instead of 104. The encoding has these parts:
//
//  1. The column of hosts. Each value is an index into a shared string table. The entry there, a symbol, holds the
//     machine's name and its host information.
//  2. A bit mask that lists the other columns. A column is left out if all of its values are zero.
//  3. The listed columns.
//  4. The texts and nonces that colText and colNonce refer to by number.
//
// A run holds its targets either in this encoding (run.packed) or as ordinary structs (run.pages).

// These constants number the columns of a run's encoded targets, in the order in which they are stored. Snapshots
// contain the encoding, so a new column must be added at the end, and requires a new rules version (see rules.go).
const (
	colState = iota
	colBatch
	colGranted
	colStarted
	colEnded
	colNextSeq
	colStored
	colFlags
	colCode
	colSignal
	colTruncated
	colText
	colNonce
	columnCount
)

// encodedTargets holds a run's targets in a compact encoding. It is immutable.
type encodedTargets struct {
	count int
	// symbols is the string table that holds the targets' machine names.
	symbols []hashedSymbol
	// inline holds the encoded bytes of a small run. It is nil for a large run.
	inline []byte
	// spilled refers to the encoded bytes of a large run, which are on disk. It is nil for a small run.
	spilled *spill.StoredBytes
	// largeCache holds the parsed columns of a large run until the next garbage collection. Callers fetch one target at
	// a time, and should not read the disk for each one.
	largeCache atomic.Pointer[weak.Pointer[targetColumns]]
	// smallCache holds the parsed columns of a small run, from their first use on.
	smallCache atomic.Pointer[targetColumns]
}

// targetColumns is the parsed form of a run's encoded targets, with one column per field.
type targetColumns struct {
	hosts column.Column
	mask  uint64 // has one bit for each column in cols that is not all zero
	tail  []byte // the encoded bytes after the hosts column, for comparing runs whose string tables differ
	cols  [columnCount]column.Column
	texts [][]byte
}

// appendEncodedTargets appends the compact encoding of r's targets to b. The run must have at least one target.
func appendEncodedTargets(b []byte, r *run, table *stringTable) []byte {
	n := int(r.numTargets())
	if r.packed != nil { // the targets are already encoded
		return appendTargetsWithNewSymbols(b, r.packed.bytes(), n, r.packed.symbols, table)
	}

	// Each distinct text is stored once. textNumber numbers the texts from 1, and returns 0 for the empty text.
	var texts []string
	textNumbers := make(map[string]uint64)
	textNumber := func(text string) uint64 {
		if text != "" && textNumbers[text] == 0 {
			texts = append(texts, text)
			textNumbers[text] = uint64(len(texts))
		}
		return textNumbers[text]
	}

	// One buffer holds all columns, with n values each: first the numbered columns, and then the hosts.
	cells := make([]uint64, n*(columnCount+1))
	hosts := cells[columnCount*n:]
	var mask uint64 // has one bit for each column that is not all zero

	// Convert each target into a row of numbers, and spread the row over the columns.
	for i := range n {
		t := r.targetAt(uint32(i))
		hosts[i] = table.intern(internedSymbol{t.machine, t.host})
		previous := r.batchBaseTime(t.Batch) // each encodeTimeDelta call advances it, so their order matters
		row := [columnCount]uint64{
			colState:     uint64(t.State),
			colBatch:     uint64(t.Batch + 1), // Batch is -1 if the target was never launched
			colGranted:   encodeTimeDelta(&previous, t.GrantedMillis),
			colStarted:   encodeTimeDelta(&previous, t.StartedMillis),
			colEnded:     encodeTimeDelta(&previous, t.EndedMillis),
			colNextSeq:   t.NextSeq,
			colStored:    t.StoredBytes,
			colFlags:     uint64(t.Flags),
			colCode:      uint64(uint32(t.Code)), // keeps a negative code within 32 bits
			colSignal:    uint64(t.Signal),
			colTruncated: t.TruncatedBytes,
			colText:      textNumber(t.Text),
		}
		if t.nonce != nil {
			row[colNonce] = textNumber(string(t.nonce[:]))
		}
		for col, v := range row {
			cells[col*n+i] = v
			if v != 0 {
				mask |= 1 << col
			}
		}
	}

	// Write the hosts, the mask, the columns that the mask lists, and the texts.
	b = column.AppendFixedWidth(b, hosts)
	b = binary.AppendUvarint(b, mask)
	for col := range columnCount {
		if mask&(1<<col) != 0 {
			b = column.Append(b, cells[col*n:(col+1)*n])
		}
	}
	for _, text := range texts {
		b = binary.AppendUvarint(b, uint64(len(text)))
		b = append(b, text...)
	}
	return b
}

// appendTargetsWithNewSymbols appends n encoded targets to b, and re-encodes their host names for a new string table.
// In the input, each host is an index into oldSymbols. In the output, it is an index into newTable.
func appendTargetsWithNewSymbols(b, encoded []byte, n int, oldSymbols []hashedSymbol, newTable *stringTable) []byte {
	// Only the first column, the hosts, refers to the string table.
	var hostColumn column.Column
	otherColumns, _ := hostColumn.Read(encoded, n)

	// Make a slice of n values. buf saves an allocation for small runs.
	var buf [16]uint64
	hosts := append(buf[:0], make([]uint64, n)...)
	hostColumn.CopyTo(hosts, 0)
	newTable.remapSymbolNumbers(hosts, oldSymbols)

	b = column.AppendFixedWidth(b, hosts)
	return append(b, otherColumns...)
}

func (p *encodedTargets) bytes() []byte {
	if p.spilled != nil {
		return p.spilled.Bytes()
	}
	return p.inline
}

// batchBaseTime returns the time at which r launched the given batch, in Unix milliseconds. For a negative batch number
// (no batch), it returns r's creation time. Encoded targets store their times as offsets from the returned time.
func (r *run) batchBaseTime(batch int32) int64 {
	if batch < 0 {
		return r.ClaimedMillis
	}
	return r.Batches[batch].Millis
}

// encodeTimeDelta encodes millis as an offset from *previous, and then sets *previous to millis. The time 0, which
// means "never", is encoded as 0 and leaves *previous unchanged.
func encodeTimeDelta(previous *int64, millis int64) uint64 {
	if millis == 0 {
		return 0
	}
	distance := millis - *previous
	*previous = millis
	if distance >= 0 {
		distance++ // 0 is reserved for "never"
	}
	return uint64(distance)
}

// decodeTimeDelta decodes v, an offset from the previous time, and returns the absolute time. It also stores that time
// in *previous. If v is 0, which means "never", it returns 0 and leaves *previous unchanged.
func decodeTimeDelta(previous *int64, v uint64) int64 {
	if v == 0 {
		return 0
	}
	distance := int64(v)
	if distance > 0 {
		distance-- // encodeTimeDelta added 1
	}
	*previous += distance
	return *previous
}

var errMalformedPacked = errors.New("packed bytes are malformed")

func parseColumns(b []byte, n int) (*targetColumns, error) {
	c := new(targetColumns)
	return c, c.parse(b, n)
}

// parse decodes n targets from b into c. It does not copy b, so the caller must not modify b afterward.
func (c *targetColumns) parse(b []byte, n int) error {
	b, ok := c.hosts.Read(b, n)
	mask, size := binary.Uvarint(b)
	hasUnknownColumns := mask>>columnCount != 0
	if !ok || size <= 0 || hasUnknownColumns {
		return errMalformedPacked
	}
	c.mask = mask
	c.tail = b
	b = b[size:]

	for col := range columnCount {
		if mask&(1<<col) == 0 {
			continue
		}
		b, ok = c.cols[col].Read(b, n)
		if !ok {
			return errMalformedPacked
		}
	}

	// The rest is the texts, each with its length in front.
	for len(b) > 0 {
		length, size := binary.Uvarint(b)
		if size <= 0 || length > uint64(len(b)-size) {
			return errMalformedPacked
		}
		b = b[size:]
		c.texts = append(c.texts, b[:length])
		b = b[length:]
	}
	return nil
}

// columns returns the parsed columns, from a cache if possible.
func (p *encodedTargets) columns() *targetColumns {
	if c := p.smallCache.Load(); c != nil {
		return c
	}

	// Parsing can't fail, because this process wrote the bytes, or validated them when it loaded a snapshot.
	if p.spilled == nil {
		p.smallCache.Store(must(parseColumns(p.inline, p.count)))
		return p.smallCache.Load()
	}

	if cached := p.largeCache.Load(); cached != nil {
		if c := cached.Value(); c != nil {
			return c
		}
	}
	c := must(parseColumns(p.spilled.Bytes(), p.count))
	p.largeCache.Store(new(weak.Make(c)))
	return c
}

// decodeTargetAt decodes one of the run's targets from the given columns. i is the target's index.
func (r *run) decodeTargetAt(c *targetColumns, i int) target {
	var v [columnCount]uint64
	for col := range columnCount {
		v[col] = c.cols[col].At(i) // 0 if the column was left out
	}

	symbol := r.packed.symbols[c.hosts.At(i)]
	t := target{machine: symbol.text, host: symbol.host,
		State:          model.TargetState(v[colState]),
		Flags:          targetFlags(v[colFlags]),
		Code:           int32(v[colCode]),
		Signal:         uint8(v[colSignal]),
		Batch:          int32(v[colBatch]) - 1, // the column holds Batch + 1
		NextSeq:        v[colNextSeq],
		StoredBytes:    v[colStored],
		TruncatedBytes: v[colTruncated]}

	// Each time is stored as an offset from the one before.
	previous := r.batchBaseTime(t.Batch)
	t.GrantedMillis = decodeTimeDelta(&previous, v[colGranted])
	t.StartedMillis = decodeTimeDelta(&previous, v[colStarted])
	t.EndedMillis = decodeTimeDelta(&previous, v[colEnded])

	// Texts and nonces are numbered from 1, and 0 means none.
	if v[colText] > 0 {
		t.Text = string(c.texts[v[colText]-1])
	}
	if v[colNonce] > 0 {
		t.nonce = new(model.Nonce)
		copy(t.nonce[:], c.texts[v[colNonce]-1])
	}
	return t
}

// eachColumnChunk reads col in chunks of up to pageSize values. It calls yield with each chunk's starting index and
// values, until yield returns false.
func (p *encodedTargets) eachColumnChunk(col *column.Column, yield func(first int, values []uint64) bool) {
	buf := make([]uint64, min(p.count, pageSize))
	for first := 0; first < p.count; first += pageSize {
		values := buf[:min(pageSize, p.count-first)]
		col.CopyTo(values, first)
		if !yield(first, values) {
			return
		}
	}
}

// findMachine returns the index of the target that has the given machine name.
func (p *encodedTargets) findMachine(machine unique.Handle[string]) (index uint32, found bool) {
	var col column.Column
	if p.spilled != nil {
		col = p.columns().hosts
	} else {
		// Parse only the hosts column, because a search visits thousands of small runs.
		col.Read(p.inline, p.count)
	}

	p.eachColumnChunk(&col, func(first int, hosts []uint64) bool {
		for i, host := range hosts {
			if p.symbols[host].text == machine {
				index, found = uint32(first+i), true
				return false
			}
		}
		return true
	})
	return index, found
}

// setEncodedTargets replaces the run's targets with their compact encoding p.
func (r *run) setEncodedTargets(p *encodedTargets) {
	r.packed = p
	r.pages = nil

	// Each batch's list of targets can be derived from p, so drop it.
	r.Batches = slices.Clone(r.Batches)
	for i := range r.Batches {
		r.Batches[i].Targets = nil
	}
}

// decodeTargetsInPlace replaces the run's encoded targets with ordinary structs, so that they can be modified. No View
// may share the run.
func (r *run) decodeTargetsInPlace() {
	if r.packed == nil {
		return
	}

	// Decode each target, and add it to its batch's list of targets.
	c := r.packed.columns()
	targets := make([]target, r.packed.count)
	r.Batches = slices.Clone(r.Batches)
	for i := range targets {
		targets[i] = r.decodeTargetAt(c, i)
		if targets[i].Batch >= 0 {
			batch := &r.Batches[targets[i].Batch]
			batch.Targets = append(batch.Targets, uint32(i))
		}
	}

	r.packed = nil
	r.Counts = model.Counts{} // addTargetPage counts the targets again
	for part := range slices.Chunk(targets, pageSize) {
		r.addTargetPage(part)
	}
}

// validateEncodedTargets checks r's encoded targets, as read from a snapshot. It returns an error if an index is out of
// range, or if the targets contradict the run's totals.
func (r *run) validateEncodedTargets(packed []byte, symbolCount int) error {
	var c targetColumns
	n := r.Counts.Total()
	if err := c.parse(packed, n); err != nil {
		return err
	}

	// Check the indexes. Batches and texts are numbered from 1.
	batchLimit := uint64(len(r.Batches) + 1)
	textLimit := uint64(len(c.texts) + 1)
	stateCount := uint64(len(r.Counts)) // Counts has one element per target state
	inRange := c.hosts.AllBelow(n, uint64(symbolCount)) &&
		c.cols[colBatch].AllBelow(n, batchLimit) &&
		c.cols[colText].AllBelow(n, textLimit) &&
		c.cols[colNonce].AllBelow(n, textLimit) &&
		c.cols[colState].AllBelow(n, stateCount)
	if !inRange {
		return errMalformedPacked
	}

	// Compute the totals from the targets, and compare them with the run's. CountValues reports values together with
	// the number of targets that have them.
	var counts model.Counts
	var assumed int
	var stored uint64
	c.cols[colState].CountValues(n, func(state uint64, count int) { counts[state] += uint32(count) })
	c.cols[colFlags].CountValues(n, func(flags uint64, count int) {
		if targetFlags(flags)&flagAssumed != 0 {
			assumed += count
		}
	})
	c.cols[colStored].CountValues(n, func(bytes uint64, count int) { stored += bytes * uint64(count) })
	if counts != r.Counts || assumed != r.assumedCount || stored != r.storedBytes {
		return errors.New("its counts don't match its targets")
	}
	return nil
}

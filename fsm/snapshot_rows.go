package fsm

import (
	"encoding/binary"
	"fmt"
	"slices"
	"unique"
)

// A snapshot can contain millions of finished runs, so it stores them compactly. Each run is one row of bytes (see
// encoded_run.go), and one record holds many rows. A row refers to common strings, such as machine names, by number.
// These strings are called symbols.
//
// Equal states must produce identical snapshots on all nodes, but each node numbers its symbols differently. The writer
// therefore renumbers the symbols in the order of their first use in the snapshot.

// encodedRunsRecord is a snapshot record that holds many finished runs in compact form.
type encodedRunsRecord struct {
	_ struct{} `cbor:",toarray"`
	// Symbols lists the shared strings that this record is the first to use. Each has a text, a boot ID, a host name
	// and a version.
	Symbols [][4]string
	// Rows holds three values for each run: the difference between its number and that of the previous run in this
	// record, the length of its encodedRun, and that encodedRun.
	Rows []byte
}

const (
	// rowsFlushBytes is the size at which an encodedRunsRecord is written out, and a new one begins.
	rowsFlushBytes = 256 << 10
	// maxRowTargets is the maximum number of targets that a run can have and still be stored in an encodedRunsRecord. A
	// larger run is written to the snapshot as separate records.
	maxRowTargets = 100_000
	// maxRowBytes limits the size of one run in an encodedRunsRecord. A larger run is written to the snapshot as
	// separate records.
	maxRowBytes = 16 << 20
)

// encodedRunsWriter collects finished runs in compact form, and writes them to a snapshot as encodedRunsRecords.
type encodedRunsWriter struct {
	*snapshotWriter
	symbols *stringTable
	// symbolsWritten is how many of the symbols earlier records contain.
	symbolsWritten int
	// lastNum is the number of the last run in rows, or 0 if rows is empty.
	lastNum uint64
	// rows holds the runs for the next record.
	rows []byte
	// row holds the bytes of the run that is being encoded.
	row []byte
}

// writeRuns writes all runs to the snapshot, oldest first.
func (w *snapshotWriter) writeRuns(s *state) {
	// Clusters that haven't activated Rules4 may have members that can't read rows.
	if !s.rulesActive(packsRunsInSnapshots) {
		s.runs.Scan(func(r *run) bool { return w.writeRunAndTargetPages(*r) })
		return
	}
	writer := &encodedRunsWriter{snapshotWriter: w, symbols: newStringTable()}
	s.runs.scanWithoutDecoding(writer.addRunFromMemory, writer.addRunFromBlock)
	writer.flush()
}

// addRunFromMemory adds r to the snapshot, and reports whether it succeeded.
func (w *encodedRunsWriter) addRunFromMemory(r *run) bool {
	// A row can't hold a run that is still active. Flush the earlier rows first, to keep the runs in order.
	if !r.isFullyFinished() {
		return w.flush() && w.writeRunAndTargetPages(*r)
	}

	w.row = appendEncodedRun(w.row[:0], r, w.symbols)
	if r.numTargets() > 0 {
		w.row = appendEncodedTargets(w.row, r, w.symbols)
	}
	return w.addEncodedRun(r.Num, int(r.numTargets()), func() *run { return r })
}

// addRunFromBlock copies the block's i-th run into the snapshot, and reports whether it succeeded. The encoded
// argument is that run's row in the block.
func (w *encodedRunsWriter) addRunFromBlock(b *runBlock, i int, encoded *encodedRun) bool {
	// The block and the snapshot have different string tables, so translate the indexes. Nothing else changes.
	w.row = encoded.appendWithRemappedSymbols(w.row[:0], b.symbols, w.symbols)
	if targets := b.separatelyStoredTargetsAt(i); targets != nil {
		w.row = appendTargetsWithNewSymbols(w.row, targets.bytes(), targets.count, targets.symbols, w.symbols)
	}
	return w.addEncodedRun(b.runNumber(i), encoded.targetCount, func() *run { return b.decodeRun(i, encoded) })
}

// addEncodedRun adds the run that is encoded in w.row to the snapshot, and reports whether it succeeded. It calls
// loadRun only if the run is too large to share a record with other runs.
func (w *encodedRunsWriter) addEncodedRun(num uint64, targetCount int, loadRun func() *run) bool {
	// A run that exceeds the limits of a row gets records of its own.
	if targetCount > maxRowTargets || len(w.row) > maxRowBytes {
		return w.flush() && w.writeRunAndTargetPages(*loadRun())
	}

	w.rows = binary.AppendUvarint(w.rows, num-w.lastNum)
	w.rows = binary.AppendUvarint(w.rows, uint64(len(w.row)))
	w.rows = append(w.rows, w.row...)
	w.lastNum = num
	if len(w.rows) >= rowsFlushBytes {
		return w.flush()
	}
	return true
}

// flush writes the collected runs as one record, and reports whether it succeeded.
func (w *encodedRunsWriter) flush() bool {
	if len(w.rows) == 0 {
		return true
	}
	record := encodedRunsRecord{Rows: w.rows}
	for _, sym := range w.symbols.list[w.symbolsWritten:] {
		info := sym.host.Value()
		record.Symbols = append(record.Symbols, [4]string{sym.text.Value(), info.bootID, info.host, info.version})
	}
	w.rows = w.rows[:0]
	w.symbolsWritten = len(w.symbols.list)
	w.lastNum = 0
	return w.writeRecord(kindRows, &record)
}

// writeRunAndTargetPages writes r as a runRecord followed by its targets, and reports whether it succeeded. It takes a
// copy of the run, because it decodes the targets in place.
func (w *snapshotWriter) writeRunAndTargetPages(r run) bool {
	r.decodeTargetsInPlace()
	// After a failure, writeRecord sets w.err and writes nothing more, so one check at the end is enough.
	w.writeRecord(kindRun, newRunRecord(&r))
	for _, p := range r.pages {
		w.writeRecord(kindPage, newTargetPageRecord(r.Num, p))
	}
	return w.err == nil
}

// loadEncodedRunsRecord decodes an encodedRunsRecord, appends its symbols to l.symbols, and loads its runs.
func (l *snapshotLoader) loadEncodedRunsRecord(body []byte) error {
	var record encodedRunsRecord
	if err := snapshotDecoder.Unmarshal(body, &record); err != nil {
		return fmt.Errorf("rows: %w", err)
	}
	for _, fields := range record.Symbols {
		host := hostInfo{bootID: fields[1], host: fields[2], version: fields[3]}
		symbol := internedSymbol{text: unique.Make(fields[0]), host: unique.Make(host)}
		l.symbols = append(l.symbols, newHashedSymbol(symbol))
	}

	// Most rows are decoded only to validate and index them, so one run struct serves for all.
	scratch := new(run)

	// The codec's readOrWrite calls only read here. They consume reader.buf, and set reader.malformed if it is invalid.
	reader := runFieldCodec{buf: record.Rows}
	var num uint64
	for len(reader.buf) > 0 {
		var numDelta uint64
		readOrWriteNumber(&reader, &numDelta)
		num += numDelta
		rowBytes := reader.readOrWriteBytes(nil) // the argument is only for writing

		var row encodedRun
		if !row.parse(rowBytes) || reader.malformed {
			return fmt.Errorf("run %d: %w", num, errMalformedPacked)
		}
		if err := l.loadEncodedRun(num, &row, scratch); err != nil {
			return fmt.Errorf("run %d: %w", num, err)
		}
	}
	return nil
}

// loadEncodedRun validates one encoded run and adds it to the history. It overwrites r, which it uses as scratch space.
func (l *snapshotLoader) loadEncodedRun(num uint64, row *encodedRun, r *run) error {
	if err := l.decodeAndValidateRow(num, row, r); err != nil {
		return err
	}
	j, err := l.indexRun(r)
	if err != nil {
		return err
	}

	// If the run has many targets, move them out of the row and store them separately on disk.
	history := &l.s.runs
	var separateTargets *encodedTargets
	if uint32(row.targetCount) >= history.minLargeTargets {
		spilled := history.spillFile.Put(row.targets)
		separateTargets = &encodedTargets{count: row.targetCount, symbols: l.symbols, spilled: spilled}
		row.targets = nil
	}

	if l.s.shouldKeepRunInMemory(j, r) {
		inMemory := *r // copy, because the next row overwrites r
		inMemory.setEncodedTargets(separateTargets)
		if len(row.targets) > 0 { // the targets are still in the row, so they are few enough to keep decoded
			inMemory.packed = &encodedTargets{count: row.targetCount, symbols: l.symbols, inline: row.targets}
			inMemory.decodeTargetsInPlace()
		}
		history.addInMemoryRun(&inMemory)
		return nil
	}

	// Any other run stays encoded, and goes into the block on disk that covers its number.
	blockStart := history.firstRunNumberOfBlock(num)
	if l.block == nil || l.block.first != blockStart {
		l.finishRunBlock()
		l.block = newBlockBuilder(blockStart, nil) // nil: there is no old block to replace
	}
	l.block.data = row.appendTo(l.block.data)
	l.block.addRunAndUpdateSummary(r, separateTargets)
	return nil
}

// decodeAndValidateRow decodes a row into r, validates it, and sets the run's number to num. The run's targets are
// validated too, but stay encoded.
func (l *snapshotLoader) decodeAndValidateRow(num uint64, row *encodedRun, r *run) error {
	*r = run{}
	if err := row.decodeInto(r, l.symbols); err != nil {
		return err
	}
	r.Num = num

	hasValidCounts := slices.Max(r.Counts[:]) <= maxRowTargets && r.Counts.Total() == row.targetCount
	if !r.isFullyFinished() || !hasValidCounts {
		return errMalformedPacked
	}
	if row.targetCount == 0 && len(row.targets) > 0 {
		return errMalformedPacked
	}
	if row.targetCount > 0 {
		return r.validateEncodedTargets(row.targets, len(l.symbols))
	}
	return nil
}

// finishRunBlock writes the runs collected in l.block to disk, and adds them to the history.
func (l *snapshotLoader) finishRunBlock() {
	if l.block == nil {
		return
	}
	history := &l.s.runs
	var oldBlock *runBlock // nil, because there is no block to replace
	block := l.block.finish(history.spillFile, l.symbols, oldBlock)
	history.replaceBlock(oldBlock, block)
	l.block = nil
}

package fsm

import (
	"encoding/binary"
	"fmt"
	"slices"
	"unique"
)

// encodedRunsRecord is a snapshot record that holds finished runs in compact form. For each run, Rows holds the
// delta-encoded run number, followed by the length-prefixed encodedRun.
//
// Equal states must produce identical snapshots on all nodes. Shared strings (symbols) are therefore renumbered in
// order of their first use in the snapshot.
type encodedRunsRecord struct {
	_       struct{}    `cbor:",toarray"`
	Symbols [][4]string // symbols that this record introduces: text, boot ID, host, version
	Rows    []byte
}

const (
	packedRunsFlushBytes = 256 << 10 // size at which an encodedRunsRecord is flushed
	// maxRowTargets and maxRowBytes limit the size of one run in an encodedRunsRecord. A larger run is written as a
	// runRecord, followed by pages of targets.
	maxRowTargets = 100_000
	maxRowBytes   = 16 << 20
)

// encodedRunsWriter batches compactly encoded runs into snapshot records.
type encodedRunsWriter struct {
	*snapshotWriter
	symbols        *stringTable
	symbolsWritten int
	lastNum        uint64 // number of the last run in rows
	rows           []byte
	row            []byte // the row that is being encoded
}

// writeRuns writes all runs to the snapshot. Until the cluster has upgraded to Rules4, it writes every run in unpacked
// form, because older versions can't read packed runs.
func (w *snapshotWriter) writeRuns(s *state) {
	if !s.rulesActive(CodeRules4) {
		s.runs.Scan(func(r *run) bool { return w.writeRunAndTargetPages(*r) })
		return
	}
	writer := &encodedRunsWriter{snapshotWriter: w, symbols: newStringTable()}
	s.runs.scanWithoutDecoding(func(r *run) bool {
		if !r.isFullyFinished() {
			return writer.flush() && w.writeRunAndTargetPages(*r)
		}
		writer.row = appendEncodedRun(writer.row[:0], r, writer.symbols)
		if r.numTargets() > 0 {
			writer.row = appendEncodedTargets(writer.row, r, writer.symbols)
		}
		return writer.addEncodedRun(r.Num, int(r.numTargets()), func() *run { return r })
	}, func(b *runBlock, i int, row *encodedRun) bool {
		writer.row = row.appendWithRemappedSymbols(writer.row[:0], b.symbols, writer.symbols)
		if large := b.separatelyStoredTargetsAt(i); large != nil {
			writer.row = appendTargetsWithNewSymbols(
				writer.row, large.bytes(), large.count, large.symbols, writer.symbols,
			)
		}
		return writer.addEncodedRun(b.runNumber(i), row.targetCount, func() *run { return b.decodeRun(i, row) })
	})
	writer.flush()
}

// addEncodedRun adds the encoded run in w.row to the current snapshot record, and reports whether it succeeded. A run
// that is too large is instead fetched with loadRun and written as separate records.
func (w *encodedRunsWriter) addEncodedRun(num uint64, targetCount int, loadRun func() *run) bool {
	if targetCount > maxRowTargets || len(w.row) > maxRowBytes {
		return w.flush() && w.writeRunAndTargetPages(*loadRun())
	}
	w.rows = binary.AppendUvarint(binary.AppendUvarint(w.rows, num-w.lastNum), uint64(len(w.row)))
	w.rows = append(w.rows, w.row...)
	w.lastNum = num
	return len(w.rows) < packedRunsFlushBytes || w.flush()
}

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

func (w *snapshotWriter) writeRunAndTargetPages(r run) bool {
	r.decodeTargetsInPlace()
	w.writeRecord(kindRun, newRunRecord(&r))
	for _, p := range r.pages {
		w.writeRecord(kindPage, newTargetPageRecord(r.Num, p))
	}
	return w.err == nil
}

func (l *snapshotLoader) loadEncodedRunsRecord(body []byte) error {
	var record encodedRunsRecord
	if err := snapshotDecoder.Unmarshal(body, &record); err != nil {
		return fmt.Errorf("rows: %w", err)
	}
	for _, fields := range record.Symbols {
		l.symbols = append(l.symbols,
			newHashedSymbol(internedSymbol{
				unique.Make(fields[0]), unique.Make(hostInfo{fields[1], fields[2], fields[3]}),
			}))
	}
	// One run is reused for validation, because most rows are copied into blocks unchanged.
	r := new(run)
	for c, num := (runFieldCodec{buf: record.Rows}), uint64(0); len(c.buf) > 0; {
		num += readOrWriteNumber(&c, new(uint64))
		var row encodedRun
		if !row.parse(c.readOrWriteBytes(nil)) || c.malformed {
			return fmt.Errorf("run %d: %w", num, errMalformedPacked)
		}
		if err := l.loadEncodedRun(num, &row, r); err != nil {
			return fmt.Errorf("run %d: %w", num, err)
		}
	}
	return nil
}

// loadEncodedRun validates one encoded run and adds it to the history. It uses r as scratch space.
func (l *snapshotLoader) loadEncodedRun(num uint64, row *encodedRun, r *run) error {
	*r = run{}
	if err := row.decodeInto(r, l.symbols); err != nil {
		return err
	}
	r.Num = num
	if !r.isFullyFinished() || slices.Max(r.Counts[:]) > maxRowTargets || r.Counts.Total() != row.targetCount {
		return errMalformedPacked
	}
	if row.targetCount == 0 && len(row.targets) > 0 {
		return errMalformedPacked
	}
	if row.targetCount > 0 {
		if err := r.validateEncodedTargets(row.targets, len(l.symbols)); err != nil {
			return err
		}
	}
	j, err := l.indexRun(r)
	if err != nil {
		return err
	}
	h := &l.s.runs
	var large *encodedTargets
	if uint32(row.targetCount) >= h.minLargeTargets {
		large = &encodedTargets{count: row.targetCount, symbols: l.symbols, spilled: h.spillFile.Put(row.targets)}
		row.targets = nil
	}
	if l.s.shouldKeepRunInMemory(j, r) {
		unpacked := *r
		unpacked.setEncodedTargets(large)
		if len(row.targets) > 0 {
			unpacked.packed = &encodedTargets{count: row.targetCount, symbols: l.symbols, inline: row.targets}
			unpacked.decodeTargetsInPlace()
		}
		h.addInMemoryRun(&unpacked)
		return nil
	}
	if l.block == nil || l.block.first != h.firstRunNumberOfBlock(num) {
		l.finishRunBlock()
		l.block = newBlockBuilder(h.firstRunNumberOfBlock(num), nil)
	}
	l.block.data = row.appendTo(l.block.data)
	l.block.addRunAndUpdateSummary(r, large)
	return nil
}

// finishRunBlock adds the block that is being built, if there is one, to the history.
func (l *snapshotLoader) finishRunBlock() {
	if h := &l.s.runs; l.block != nil {
		h.replaceBlock(nil, l.block.finish(h.spillFile, l.symbols, nil))
		l.block = nil
	}
}

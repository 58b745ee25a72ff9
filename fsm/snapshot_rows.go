package fsm

import (
	"encoding/binary"
	"fmt"
	"slices"
	"unique"
)

// packedRunsRecord is a snapshot record that holds finished runs in compact form. For each run, the Rows field contains
// the difference from the previous run's number, followed by the length-prefixed packedRow. Shared strings (symbols)
// are numbered across the whole snapshot, in order of first use. Equal states therefore produce equal bytes, regardless
// of how each node has packed its runs.
type packedRunsRecord struct {
	_       struct{}    `cbor:",toarray"`
	Symbols [][4]string // symbols that this record introduces: text, boot ID, host, version
	Rows    []byte
}

const (
	packedRunsFlushBytes = 256 << 10 // size at which a packedRunsRecord is flushed
	// A run that exceeds either limit is written as a runRecord with pages, instead of as a row.
	maxRowTargets = 100_000
	maxRowBytes   = 16 << 20
)

// packedRunsWriter batches compactly encoded runs into snapshot records.
type packedRunsWriter struct {
	*snapshotWriter
	symbols        *stringTable
	symbolsWritten int
	lastNum        uint64 // number of the last run in rows
	rows           []byte
	row            []byte // the row that is being encoded
}

// writeRuns writes all runs to the snapshot. Before the Rules4 upgrade, it writes every run in unpacked form, because
// older versions can't read packed runs.
func (w *snapshotWriter) writeRuns(s *state) {
	if !s.rulesActive(CodeRules4) {
		s.runs.Scan(func(r *run) bool { return w.writeRunWithPages(*r) })
		return
	}
	writer := &packedRunsWriter{snapshotWriter: w, symbols: newStringTable()}
	s.runs.scanRows(func(r *run) bool {
		if !r.isInactive() {
			return writer.flush() && w.writeRunWithPages(*r)
		}
		writer.row = appendRunRow(writer.row[:0], r, writer.symbols)
		if r.numTargets() > 0 {
			writer.row = appendPackedTargets(writer.row, r, writer.symbols)
		}
		return writer.addRow(r.Num, int(r.numTargets()), func() *run { return r })
	}, func(b *runBlock, i int, row *packedRow) bool {
		writer.row = row.appendRenumbered(writer.row[:0], b.symbols, writer.symbols)
		if large := b.largeTargetsAt(i); large != nil {
			writer.row = appendRenumberedTargets(writer.row, large.bytes(), large.count, large.symbols, writer.symbols)
		}
		return writer.addRow(b.runNumber(i), row.targetCount, func() *run { return b.decodeRun(i, row) })
	})
	writer.flush()
}

// addRow adds the encoded run in w.row to the current record, and reports whether it succeeded. If the run is too large
// for that, addRow gets it from loadRun and writes it in unpacked form.
func (w *packedRunsWriter) addRow(num uint64, targetCount int, loadRun func() *run) bool {
	if targetCount > maxRowTargets || len(w.row) > maxRowBytes {
		return w.flush() && w.writeRunWithPages(*loadRun())
	}
	w.rows = binary.AppendUvarint(binary.AppendUvarint(w.rows, num-w.lastNum), uint64(len(w.row)))
	w.rows = append(w.rows, w.row...)
	w.lastNum = num
	return len(w.rows) < packedRunsFlushBytes || w.flush()
}

func (w *packedRunsWriter) flush() bool {
	if len(w.rows) == 0 {
		return true
	}
	record := packedRunsRecord{Rows: w.rows}
	for _, sym := range w.symbols.list[w.symbolsWritten:] {
		info := sym.host.Value()
		record.Symbols = append(record.Symbols, [4]string{sym.text.Value(), info.bootID, info.host, info.version})
	}
	w.rows = w.rows[:0]
	w.symbolsWritten = len(w.symbols.list)
	w.lastNum = 0
	return w.writeRecord(kindRows, &record)
}

func (w *snapshotWriter) writeRunWithPages(r run) bool {
	r.unpackTargets()
	w.writeRecord(kindRun, newRunRecord(&r))
	for _, p := range r.pages {
		w.writeRecord(kindPage, newTargetPageRecord(r.Num, p))
	}
	return w.err == nil
}

func (l *snapshotLoader) loadPackedRunsRecord(body []byte) error {
	var record packedRunsRecord
	if err := snapshotDecoder.Unmarshal(body, &record); err != nil {
		return fmt.Errorf("rows: %w", err)
	}
	for _, fields := range record.Symbols {
		l.symbols = append(l.symbols,
			newHashedSymbol(symbol{unique.Make(fields[0]), unique.Make(hostInfo{fields[1], fields[2], fields[3]})}))
	}
	// One run is reused for validation, because most rows are copied into blocks unchanged.
	r := new(run)
	for c, num := (runFieldCodec{buf: record.Rows}), uint64(0); len(c.buf) > 0; {
		num += readOrWriteNumber(&c, new(uint64))
		var row packedRow
		if !row.parse(c.readOrWriteBytes(nil)) || c.malformed {
			return fmt.Errorf("run %d: %w", num, errMalformedPacked)
		}
		if err := l.loadPackedRun(num, &row, r); err != nil {
			return fmt.Errorf("run %d: %w", num, err)
		}
	}
	return nil
}

// loadPackedRun validates one encoded run and adds it to the history. It uses r as scratch space.
func (l *snapshotLoader) loadPackedRun(num uint64, row *packedRow, r *run) error {
	*r = run{}
	if err := row.decodeInto(r, l.symbols); err != nil {
		return err
	}
	r.Num = num
	if !r.isInactive() || slices.Max(r.Counts[:]) > maxRowTargets || r.Counts.Total() != row.targetCount {
		return errMalformedPacked
	}
	if row.targetCount == 0 && len(row.targets) > 0 {
		return errMalformedPacked
	}
	if row.targetCount > 0 {
		if err := r.validatePackedTargets(row.targets, len(l.symbols)); err != nil {
			return err
		}
	}
	j, err := l.indexRun(r)
	if err != nil {
		return err
	}
	h := &l.s.runs
	var large *packedTargets
	if uint32(row.targetCount) >= h.minLargeTargets {
		large = &packedTargets{count: row.targetCount, symbols: l.symbols, spilled: h.spillFile.Put(row.targets)}
		row.targets = nil
	}
	if l.s.staysUnpacked(j, r) {
		unpacked := *r
		unpacked.setPackedTargets(large)
		if len(row.targets) > 0 {
			unpacked.packed = &packedTargets{count: row.targetCount, symbols: l.symbols, inline: row.targets}
			unpacked.unpackTargets()
		}
		h.addUnpacked(&unpacked)
		return nil
	}
	if l.block == nil || l.block.first != h.blockStart(num) {
		l.finishBlock()
		l.block = newBlockBuilder(h.blockStart(num), nil)
	}
	l.block.data = row.appendTo(l.block.data)
	l.block.addSummarizedRow(r, large)
	return nil
}

// finishBlock adds the block that is being built, if there is one, to the history.
func (l *snapshotLoader) finishBlock() {
	if h := &l.s.runs; l.block != nil {
		h.replaceBlock(nil, l.block.finish(h.spillFile, l.symbols, nil))
		l.block = nil
	}
}

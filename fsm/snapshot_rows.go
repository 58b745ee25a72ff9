package fsm

import (
	"encoding/binary"
	"fmt"
	"slices"
	"unique"
)

// packedRows is a record of settled runs. For each, Rows has the distance from the number of the run before, and its row with its
// length. Words are numbered through the whole snapshot in the order in which they first occur. So equal states give equal
// bytes, however each node has packed its runs.
type packedRows struct {
	_     struct{}    `cbor:",toarray"`
	Words [][4]string // that are new: text, boot id, host, version
	Rows  []byte
}

const (
	rowsRecord = 256 << 10 // bytes at which a record is full
	// Runs with more targets, or more bytes of them, stand in records of pages.
	mostRowTargets = 100_000
	mostRowBytes   = 16 << 20
)

// rowsWriter gathers rows into records.
type rowsWriter struct {
	*snapshotWriter
	words   *lexicon
	written int    // words
	last    uint64 // number of the last run in rows
	rows    []byte
	row     []byte // that is being written
}

// runs writes all runs: before Rules4, when older programs may have to read them, each with its pages.
func (w *snapshotWriter) runs(s *state) {
	if !s.follows(CodeRules4) {
		s.runs.Scan(func(r *run) bool { return w.runWithPages(*r) })
		return
	}
	rw := &rowsWriter{snapshotWriter: w, words: newLexicon()}
	s.runs.scanRows(func(r *run) bool {
		if !r.settled() {
			return rw.flush() && w.runWithPages(*r)
		}
		if rw.row = appendRow(rw.row[:0], r, rw.words); r.size() > 0 {
			rw.row = appendTargets(rw.row, r, rw.words)
		}
		return rw.take(r.Num, int(r.size()), func() *run { return r })
	}, func(b *block, i int, row *row) bool {
		rw.row = row.appendRenumbered(rw.row[:0], b.words, rw.words)
		if large := b.largeAt(i); large != nil {
			rw.row = appendRenumbered(rw.row, large.bytes(), large.count, large.words, rw.words)
		}
		return rw.take(b.number(i), row.count, func() *run { return b.decode(i, row) })
	})
	rw.flush()
}

// take adds the row that was written, or else its run with its pages, and reports whether to go on.
func (w *rowsWriter) take(num uint64, targets int, whole func() *run) bool {
	if targets > mostRowTargets || len(w.row) > mostRowBytes {
		return w.flush() && w.runWithPages(*whole())
	}
	w.rows = binary.AppendUvarint(binary.AppendUvarint(w.rows, num-w.last), uint64(len(w.row)))
	w.rows, w.last = append(w.rows, w.row...), num
	return len(w.rows) < rowsRecord || w.flush()
}

func (w *rowsWriter) flush() bool {
	if len(w.rows) == 0 {
		return true
	}
	record := packedRows{Rows: w.rows}
	for _, word := range w.words.list[w.written:] {
		seen := word.sight.Value()
		record.Words = append(record.Words, [4]string{word.text.Value(), seen.bootID, seen.host, seen.version})
	}
	w.rows, w.written, w.last = w.rows[:0], len(w.words.list), 0
	return w.record(recordRows, &record)
}

func (w *snapshotWriter) runWithPages(r run) bool {
	r.unpack()
	w.record(recordRun, packRun(&r))
	for _, p := range r.pages {
		w.record(recordPage, packPage(r.Num, p))
	}
	return w.err == nil
}

func (b *builder) addRows(body []byte) error {
	var p packedRows
	if err := snapMode.Unmarshal(body, &p); err != nil {
		return fmt.Errorf("rows: %w", err)
	}
	for _, w := range p.Words {
		b.words = append(b.words, listWord(word{unique.Make(w[0]), unique.Make(sight{w[1], w[2], w[3]})}))
	}
	r := new(run) // most are only looked at: their rows go into blocks as they are
	for c, num := (rowCoder{b: p.Rows}), uint64(0); len(c.b) > 0; {
		num += codeNumber(&c, new(uint64))
		var w row
		if !w.split(c.bytes(nil)) || c.bad {
			return fmt.Errorf("run %d: %w", num, errPacked)
		}
		if err := b.addRow(num, &w, r); err != nil {
			return fmt.Errorf("run %d: %w", num, err)
		}
	}
	return nil
}

// addRow takes a row. It overwrites r.
func (b *builder) addRow(num uint64, w *row, r *run) error {
	*r = run{}
	if err := w.read(r, b.words); err != nil {
		return err
	}
	if r.Num = num; !r.settled() || slices.Max(r.Counts[:]) > mostRowTargets || r.Counts.Total() != w.count || w.count == 0 && len(w.targets) > 0 {
		return errPacked
	}
	if w.count > 0 {
		if err := r.checkPacked(w.targets, len(b.words)); err != nil {
			return err
		}
	}
	j, err := b.count(r)
	if err != nil {
		return err
	}
	h := &b.s.runs
	var large *packedTargets
	if uint32(w.count) >= h.large {
		large, w.targets = &packedTargets{count: w.count, words: b.words, item: h.shelf.Put(w.targets)}, nil
	}
	if b.s.readOften(j, r) {
		loose := *r
		if loose.setPacked(large); len(w.targets) > 0 {
			loose.packed = &packedTargets{count: w.count, words: b.words, inline: w.targets}
			loose.unpack()
		}
		h.loosen(&loose)
		return nil
	}
	if b.block == nil || b.block.first != h.firstOf(num) {
		b.finishBlock()
		b.block = newBlockMaker(h.firstOf(num), nil)
	}
	b.block.data = w.append(b.block.data)
	b.block.takeRun(r, large)
	return nil
}

// finishBlock finishes the block that rows are going into.
func (b *builder) finishBlock() {
	if h := &b.s.runs; b.block != nil {
		h.setBlock(nil, b.block.finish(h.shelf, b.words, nil))
		b.block = nil
	}
}

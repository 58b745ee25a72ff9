package fsm

import (
	"encoding/binary"
	"errors"
	"slices"
	"sync/atomic"
	"unique"
	"weak"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/fsm/internal/column"
	"github.com/syscollective/saltpeter/internal/spill"
)

// The targets of a settled run are packed by columns, in some four bytes each instead of 104. The bytes are: the column of hosts; a mask of
// the other columns that are not all zero; those columns; the texts and nonces that two of them refer to. Snapshots contain these bytes, so
// a new column goes to the end and needs new rules.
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
	colLeftOut
	colText
	colNonce
	columnCount
)

// packedTargets is the immutable packed form of a run's targets.
type packedTargets struct {
	count  int
	words  []listed
	inline []byte      // of a small run: a part of its row
	item   *spill.Item // of a large one
	// opened lasts until the next garbage collection. Readers ask for one target after the other, and should not read the disk each time.
	opened atomic.Pointer[weak.Pointer[columns]]
	small  atomic.Pointer[columns] // those of a small run go with it
}

// columns are packed targets, ready to be read.
type columns struct {
	hosts column.Column
	mask  uint64
	tail  []byte // all but the hosts, as it is encoded
	of    [columnCount]column.Column
	texts [][]byte
}

// appendTargets appends the packed targets of a run that has some.
func appendTargets(b []byte, r *run, w *lexicon) []byte {
	n := int(r.size())
	if r.packed != nil {
		return appendRenumbered(b, r.packed.bytes(), n, r.packed.words, w)
	}
	cells := make([]uint64, n*(columnCount+1)) // by column; the hosts come last
	var texts []string
	numbers := make(map[string]uint64)
	number := func(text string) uint64 {
		if text != "" && numbers[text] == 0 {
			texts = append(texts, text)
			numbers[text] = uint64(len(texts))
		}
		return numbers[text]
	}
	mask := uint64(0)
	for i := range n {
		t := r.at(uint32(i))
		at := r.launchedAt(t.Batch)
		row := [columnCount + 1]uint64{
			colState: uint64(t.State), colBatch: uint64(t.Batch + 1), colGranted: step(&at, t.Granted), colStarted: step(&at, t.Started),
			colEnded: step(&at, t.Ended), colNextSeq: t.NextSeq, colStored: t.Stored, colFlags: uint64(t.Flags), colCode: uint64(uint32(t.Code)),
			colSignal: uint64(t.Signal), colLeftOut: t.LeftOut, colText: number(t.Text), columnCount: w.number(word{t.machine, t.sight}),
		}
		if t.nonce != nil {
			row[colNonce] = number(string(t.nonce[:]))
		}
		for col, v := range row {
			cells[col*n+i] = v
			mask |= min(v, 1) << col
		}
	}
	b = binary.AppendUvarint(column.AppendEven(b, cells[columnCount*n:]), mask&^(1<<columnCount))
	for col := range columnCount {
		if mask>>col&1 != 0 {
			b = column.Append(b, cells[col*n:][:n])
		}
	}
	for _, text := range texts {
		b = append(binary.AppendUvarint(b, uint64(len(text))), text...)
	}
	return b
}

// appendRenumbered appends n packed targets with the numbers that their hosts have in another lexicon.
func appendRenumbered(b, packed []byte, n int, from []listed, to *lexicon) []byte {
	var col column.Column
	var few [16]uint64
	tail, _ := col.Read(packed, n)
	hosts := append(few[:0], make([]uint64, n)...)
	col.Fill(hosts, 0)
	to.renumber(hosts, from)
	return append(column.AppendEven(b, hosts), tail...)
}

func (p *packedTargets) bytes() []byte {
	if p.item != nil {
		return p.item.All()
	}
	return p.inline
}

// launchedAt gives the instant from which the times of a batch's targets are counted.
func (r *run) launchedAt(batch int32) int64 {
	if batch < 0 {
		return r.ClaimedMillis
	}
	return r.Batches[batch].Millis
}

// step encodes an instant by its distance from the one before, and moves that on. 0 stays 0: it means "never".
func step(before *int64, at int64) uint64 {
	if at == 0 {
		return 0
	}
	distance := at - *before
	*before = at
	return uint64(distance + int64(btoi(distance >= 0)))
}

// unstep is the inverse of step.
func unstep(before *int64, v uint64) int64 {
	if v == 0 {
		return 0
	}
	*before += int64(v) - int64(btoi(int64(v) > 0))
	return *before
}

var errPacked = errors.New("packed bytes are malformed")

func readColumns(b []byte, n int) (*columns, error) {
	c := new(columns)
	return c, c.read(b, n)
}

func (c *columns) read(b []byte, n int) error {
	b, ok := c.hosts.Read(b, n)
	mask, size := binary.Uvarint(b)
	if !ok || size <= 0 || mask>>columnCount != 0 {
		return errPacked
	}
	c.mask, c.tail, b = mask, b, b[size:]
	for col := range columnCount {
		if mask>>col&1 == 0 {
			continue
		}
		if b, ok = c.of[col].Read(b, n); !ok {
			return errPacked
		}
	}
	for len(b) > 0 {
		length, size := binary.Uvarint(b)
		if size <= 0 || length > uint64(len(b)-size) {
			return errPacked
		}
		c.texts, b = append(c.texts, b[size:][:length]), b[size:][length:]
	}
	return nil
}

// open gives the columns. The bytes were written by this process, or checked when a snapshot brought them.
func (p *packedTargets) open() *columns {
	if c := p.small.Load(); c != nil {
		return c
	}
	if p.item == nil {
		p.small.Store(must(readColumns(p.inline, p.count)))
		return p.small.Load()
	}
	if last := p.opened.Load(); last != nil {
		if c := last.Value(); c != nil {
			return c
		}
	}
	c := must(readColumns(p.item.All(), p.count))
	p.opened.Store(new(weak.Make(c)))
	return c
}

// packedAt unpacks target i.
func (r *run) packedAt(c *columns, i int) target {
	var v [columnCount]uint64
	for col := range columnCount {
		v[col] = c.of[col].At(i)
	}
	host := r.packed.words[c.hosts.At(i)]
	t := target{machine: host.text, sight: host.sight, progress: progress{
		State: saltpeter.TargetState(v[colState]), Flags: targetFlags(v[colFlags]), Code: int32(v[colCode]), Signal: uint8(v[colSignal]),
		Batch: int32(v[colBatch]) - 1, NextSeq: v[colNextSeq], Stored: v[colStored], LeftOut: v[colLeftOut],
	}}
	at := r.launchedAt(t.Batch)
	t.Granted, t.Started, t.Ended = unstep(&at, v[colGranted]), unstep(&at, v[colStarted]), unstep(&at, v[colEnded])
	if v[colText] > 0 {
		t.Text = string(c.texts[v[colText]-1])
	}
	if v[colNonce] > 0 {
		t.nonce = new(saltpeter.Nonce)
		copy(t.nonce[:], c.texts[v[colNonce]-1])
	}
	return t
}

// each gives the numbers of a column in pieces, each with the position of its first.
func (p *packedTargets) each(col *column.Column, yield func(first int, piece []uint64) bool) {
	buf := make([]uint64, min(p.count, pageSize))
	for first := 0; first < p.count; first += pageSize {
		piece := buf[:min(pageSize, p.count-first)]
		if col.Fill(piece, first); !yield(first, piece) {
			return
		}
	}
}

func (p *packedTargets) find(machine unique.Handle[string]) (at uint32, found bool) {
	var col column.Column
	if p.item != nil {
		col = p.open().hosts
	} else { // a search looks at thousands of small runs: it doesn't open the rest of them
		col.Read(p.inline, p.count)
	}
	p.each(&col, func(first int, hosts []uint64) bool {
		for i, host := range hosts {
			if p.words[host].text == machine {
				at, found = uint32(first+i), true
				break
			}
		}
		return !found
	})
	return at, found
}

// setPacked puts packed targets in the place of a run's pages. Which targets a batch has follows from them.
func (r *run) setPacked(p *packedTargets) {
	r.packed, r.pages, r.Batches = p, nil, slices.Clone(r.Batches)
	for i := range r.Batches {
		r.Batches[i].Targets = nil
	}
}

// unpack gives a run its pages back. It must not be shared.
func (r *run) unpack() {
	if r.packed == nil {
		return
	}
	c, list := r.packed.open(), make([]target, r.packed.count)
	r.Batches = slices.Clone(r.Batches)
	for i := range list {
		if list[i] = r.packedAt(c, i); list[i].Batch >= 0 {
			batch := &r.Batches[list[i].Batch]
			batch.Targets = append(batch.Targets, uint32(i))
		}
	}
	r.packed, r.Counts = nil, saltpeter.Counts{}
	for part := range slices.Chunk(list, pageSize) {
		r.addPage(part)
	}
}

// checkPacked refuses packed targets from a snapshot that point outside their tables, or that their run's sums contradict.
func (r *run) checkPacked(packed []byte, words int) error {
	var c columns
	n := r.Counts.Total()
	if err := c.read(packed, n); err != nil {
		return err
	}
	texts := uint64(len(c.texts) + 1)
	if !c.hosts.Below(n, uint64(words)) || !c.of[colBatch].Below(n, uint64(len(r.Batches)+1)) || !c.of[colText].Below(n, texts) ||
		!c.of[colNonce].Below(n, texts) || !c.of[colState].Below(n, uint64(len(r.Counts))) {
		return errPacked
	}
	var counts saltpeter.Counts
	assumed, stored := 0, uint64(0)
	c.of[colState].Tally(n, func(state uint64, times int) { counts[state] += uint32(times) })
	c.of[colFlags].Tally(n, func(flags uint64, times int) { assumed += times * btoi(targetFlags(flags)&flagAssumed != 0) })
	c.of[colStored].Tally(n, func(bytes uint64, times int) { stored += bytes * uint64(times) })
	if counts != r.Counts || assumed != r.assumed || stored != r.stored {
		return errors.New("its targets contradict it")
	}
	return nil
}

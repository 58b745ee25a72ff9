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

// row is a settled run in some 60 bytes. Its fields are those that most runs have, as varints, then CBOR of whatever else is set: so a new
// field of a run needs no change here. Snapshots contain rows, so their encoding must not change without new rules.
type row struct {
	words   [6]uint64 // job, group, actor, origin, cause, digest
	count   int       // of targets
	fields  []byte
	targets []byte // packed; empty where a block has them apart
}

func (w *row) append(b []byte) []byte {
	for _, n := range w.words {
		b = binary.AppendUvarint(b, n)
	}
	b = binary.AppendUvarint(binary.AppendUvarint(b, uint64(w.count)), uint64(len(w.fields)))
	return append(append(b, w.fields...), w.targets...)
}

// split reads the parts of a row, which share b.
func (w *row) split(b []byte) (ok bool) {
	c := rowCoder{b: b}
	for i := range w.words {
		codeNumber(&c, &w.words[i])
	}
	codeNumber(&c, &w.count)
	w.fields = c.bytes(nil)
	w.targets = c.b
	return !c.bad
}

// appendRenumbered appends the row with the numbers that its words have in another lexicon.
func (w row) appendRenumbered(b []byte, from []listed, to *lexicon) []byte {
	targets := w.targets
	to.renumber(w.words[:], from)
	w.targets = nil
	if b = w.append(b); len(targets) == 0 {
		return b
	}
	return appendRenumbered(b, targets, w.count, from, to)
}

// nothingUnusual is the CBOR of a run in which nothing is set.
var nothingUnusual = must(encMode.Marshal(&run{}))

// appendRow appends a run's row without its targets.
func appendRow(b []byte, r *run, x *lexicon) []byte {
	w := row{count: int(r.size())}
	for i, text := range [...]string{r.Job, r.Group, r.Actor, r.Origin, r.Cause, string(r.Digest[:])} {
		w.words[i] = x.text(text)
	}
	c, rest := rowCoder{b: make([]byte, 0, 96), writing: true}, *r
	c.code(&rest)
	rest.Job, rest.Group, rest.Actor, rest.Origin, rest.Cause, rest.Digest = "", "", "", "", "", saltpeter.Digest{}
	rest.Num, rest.gen, rest.pages, rest.packed, rest.cursor = 0, 0, nil, nil, 0
	if !reflect.ValueOf(&rest).Elem().IsZero() {
		if unusual := must(encMode.Marshal(&rest)); !bytes.Equal(unusual, nothingUnusual) {
			c.b = append(c.b, unusual...)
		}
	}
	w.fields = c.b
	return w.append(b)
}

// read sets an empty run from the row, but for its number and its targets.
func (w *row) read(r *run, list []listed) error {
	if slices.Max(w.words[:]) >= uint64(len(list)) {
		return errPacked
	}
	text := func(i int) string { return list[w.words[i]].text.Value() }
	c := rowCoder{b: w.fields}
	r.Job = text(0)
	if c.code(r); c.bad {
		return errPacked
	}
	if id := r.ID; len(c.b) > 0 {
		if err := snapMode.Unmarshal(c.b, r); err != nil {
			return err
		}
		r.ID = id // CBOR has it even where it is empty, like the job and the digest
	}
	r.Job, r.Group, r.Actor, r.Origin, r.Cause = text(0), text(1), text(2), text(3), text(4)
	copy(r.Digest[:], text(5))
	return nil
}

// rowCoder reads or writes the fields of a row, by one list of them. Writing takes each field out of the run, so that the unusual ones are left.
type rowCoder struct {
	b            []byte
	writing, bad bool
}

func (c *rowCoder) code(r *run) {
	claimed := codeNumber(c, &r.ClaimedMillis)
	c.id(&r.ID, r.Job, claimed/1000)
	c.text(&r.Key)
	c.text(&r.Parent)
	c.instant(&r.Tick, claimed/1000-60) // it lies a little before the claim
	c.instant(&r.StartedMillis, claimed)
	c.instant(&r.EndedMillis, claimed)
	codeNumber(c, &r.State)
	for _, n := range [...]*int64{&r.HeartbeatMillis, &r.LostAfterMillis} {
		codeNumber(c, n)
	}
	for _, n := range [...]*uint64{&r.Term, &r.OutputKey, &r.Framing, &r.stored} {
		codeNumber(c, n)
	}
	for _, n := range [...]*int{&r.BatchSize, &r.Taken, &r.Down, &r.assumed} {
		codeNumber(c, n)
	}
	hasPack := r.InPack > 0
	c.flags(&r.AllTaken, &r.Followed, &r.Mourned, &r.OutputDropped, &hasPack, &r.OutputNotRestored)
	if hasPack || r.InPack > 0 { // read, or to be written
		codeNumber(c, &r.InPack)
	}
	c.counts(&r.Counts)
	c.batches(&r.Batches, claimed)
}

// codeNumber codes a number, and gives it.
func codeNumber[T ~uint8 | ~uint32 | ~int | ~int64 | ~uint64](c *rowCoder, field *T) T {
	if c.writing {
		v := *field
		c.b, *field = binary.AppendUvarint(c.b, uint64(v)), 0
		return v
	}
	if len(c.b) > 0 && c.b[0] < 0x80 { // as most are
		*field, c.b = T(c.b[0]), c.b[1:]
		return *field
	}
	v, size := binary.Uvarint(c.b)
	c.b, c.bad, *field = c.b[max(size, 0):], c.bad || size <= 0, T(v)
	return T(v)
}

// bytes codes bytes with their length. What it reads shares the row's memory.
func (c *rowCoder) bytes(b []byte) []byte {
	n := uint64(len(b))
	if codeNumber(c, &n); c.writing {
		c.b = append(c.b, b...)
		return nil
	}
	if n > uint64(len(c.b)) {
		c.bad = true
		return nil
	}
	b, c.b = c.b[:n:n], c.b[n:]
	return b
}

func (c *rowCoder) text(field *string) { *field = string(c.bytes([]byte(*field))) }

// instant codes a time by its distance from another.
func (c *rowCoder) instant(field *int64, from int64) {
	at := from
	v := step(&at, *field)
	codeNumber(c, &v)
	*field = unstep(&from, v)
}

// id codes a run's name, which is that of its job and a second near its claim unless it came from elsewhere.
func (c *rowCoder) id(field *string, job string, claimed int64) {
	var second int64
	if id := *field; c.writing {
		second, _ = strconv.ParseInt(id[strings.LastIndexByte(id, '_')+1:], 10, 64)
		if runID(job, second) != id {
			second = 0
		}
	}
	named := second != 0
	switch c.instant(&second, claimed-60); {
	case second != 0:
		*field = runID(job, second)
	case named:
		*field = ""
	default:
		c.text(field)
	}
}

func (c *rowCoder) flags(fields ...*bool) {
	var set uint64
	for i, field := range fields {
		set |= uint64(btoi(*field)) << i
	}
	codeNumber(c, &set)
	for i, field := range fields {
		*field = set>>i&1 != 0
	}
}

func (c *rowCoder) counts(counts *saltpeter.Counts) {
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

func (c *rowCoder) batches(field *[]saltpeter.RunBatch, claimed int64) {
	list, n := *field, uint64(len(*field))
	count := codeNumber(c, &n)
	*field = nil
	for i := uint64(0); i < count && !c.bad; i++ {
		var b saltpeter.RunBatch
		if c.writing {
			b = list[i]
		}
		millis := b.Millis
		c.instant(&b.Millis, claimed)
		launch := int64(b.Launch)
		c.instant(&launch, (millis+b.Millis)*1000) // one of the two is 0
		if b.Launch = saltpeter.LaunchID(launch); !c.writing {
			*field = append(*field, b)
		}
	}
}

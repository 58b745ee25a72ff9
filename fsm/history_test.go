package fsm

import (
	"bufio"
	"bytes"
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"unique"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/outlog"
	"github.com/syscollective/saltpeter/internal/spill"
)

// checkSameAnswers holds what a view says of its runs against a plain search in another, which has packed none.
func checkSameAnswers(t failer, got, plain *View) {
	t.Helper()
	all := plain.s.runs.all()
	slices.Reverse(all)
	filters := []saltpeter.RunFilter{{}, {Job: "a"}, {Machine: "m1"}, {Job: "b", Machine: "m2"}, {Machine: "nobody"}, {NotAllOK: true}, {Job: "a", NotAllOK: true},
		{Causes: []string{saltpeter.CauseManual, saltpeter.CauseRetry}}, {Jobs: func(name string) bool { return name > "a" }},
		{OutputDropped: true}, {Job: "a", OutputDropped: true},
		{State: func(s saltpeter.RunState) bool { return s == saltpeter.RunFailed }}}
	for _, r := range all {
		filters = append(filters, saltpeter.RunFilter{Before: r.Num}, saltpeter.RunFilter{Job: r.Job, Before: r.Num + 1},
			saltpeter.RunFilter{SinceMillis: r.ClaimedMillis}, saltpeter.RunFilter{UntilMillis: r.ClaimedMillis},
			saltpeter.RunFilter{Job: r.Job, Lowest: r.Num},
			saltpeter.RunFilter{Group: r.Group, Person: cmp.Or(r.KilledBy, r.Actor)})
		var notOK, want []string
		got.FindOutcomes(r.Num, func(s saltpeter.TargetState) bool { return s != saltpeter.OK }, func(machine string) { notOK = append(notOK, machine) })
		for i := range r.numTargets() {
			if target := r.exportTarget(i); target.State != saltpeter.OK {
				want = append(want, target.Machine)
			}
		}
		if !slices.Equal(notOK, want) {
			t.Fatalf("run %d is not ok on %v, want %v", r.Num, notOK, want)
		}
		found, _ := got.RunByID(r.ID)
		if found == nil || !reflect.DeepEqual(asWritten(found), asWritten(&r.Run)) {
			t.Fatalf("run %d is %+v, want %+v", r.Num, found, r.Run)
		}
		n := uint32(0)
		got.Outcomes(r.Num, func(i uint32, machine string, state saltpeter.TargetState) bool {
			if target, _ := got.FindTarget(r.Num, machine); i != n || target != r.exportTarget(i) || state != target.State {
				t.Fatalf("target %d of run %d is %s, %+v; want %+v", i, r.Num, state, target, r.exportTarget(n))
			}
			n++
			return true
		})
		if n != r.numTargets() {
			t.Fatalf("run %d has %d outcomes of %d", r.Num, n, r.numTargets())
		}
	}
	for _, f := range filters {
		var found, want []uint64
		got.FindRuns(f, func(r *saltpeter.Run, target *saltpeter.Target) bool {
			if f.Machine != "" && target.Machine != f.Machine {
				t.Fatalf("%+v gives the target %+v", f, target)
			}
			found = append(found, r.Num)
			return true
		})
		for _, r := range all {
			if _, has := r.findMachine(f.Machine); f.Passes(&r.Run) && (has || f.Machine == "") {
				want = append(want, r.Num)
			}
		}
		if !slices.Equal(found, want) {
			t.Fatalf("%+v finds %v, want %v", f, found, want)
		}
	}
}

// asWritten leaves out of a run what packing may change: the targets of batches, and whether an empty list is nil.
func asWritten(r *saltpeter.Run) string {
	c := run{Run: *r}
	c.setPackedTargets(nil)
	return fmt.Sprintf("%v %x", c.Counts, must(encMode.Marshal(c.Run)))
}

// fill gives every field that a snapshot has a value of its own.
func fill(v reflect.Value, next *int) {
	*next++
	switch v.Kind() {
	case reflect.Struct:
		for i := range v.NumField() {
			if v.Type().Field(i).IsExported() {
				fill(v.Field(i), next)
			}
		}
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		fill(v.Elem(), next)
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 2, 2))
		fallthrough
	case reflect.Array:
		for i := range v.Len() {
			fill(v.Index(i), next)
		}
	case reflect.Map:
		v.Set(reflect.ValueOf(map[string]string{"k": "v"}))
	case reflect.String:
		v.SetString(fmt.Sprint("text", *next))
	case reflect.Bool:
		v.SetBool(true)
	default:
		v.Set(reflect.ValueOf(*next).Convert(v.Type()))
	}
}

// TestRowsKeepEveryField also covers the fields that are added later.
func TestRowsKeepEveryField(t *testing.T) {
	for _, id := range []string{"", "j", "j_0", "j_007", "j_-5", "j_1795392000", "j_1", "other_1795392000", "j_99999999999999999999"} {
		r := &run{storedBytes: 7, assumedCount: 8}
		fill(reflect.ValueOf(r).Elem(), new(int))
		r.ID, r.Job = id, "j"
		r.setPackedTargets(nil)
		words := newStringTable()
		var w packedRow
		w.parse(appendRow(nil, r, words))
		got := new(run)
		err := w.decodeInto(got, words.list)
		if got.Num = r.Num; err != nil || !reflect.DeepEqual(got, r) {
			t.Errorf("%v\n got %+v\nwant %+v", err, got, r)
		}
	}
}

func TestPackedTargetsKeepEveryField(t *testing.T) {
	for _, size := range []int{1, 2, 600} {
		r, next := &run{}, 0
		r.ClaimedMillis, r.Batches = 5000, []saltpeter.RunBatch{{Millis: 7000}}
		list := make([]target, size)
		for i := range list {
			list[i] = target{machine: unique.Make(fmt.Sprint("m", i)), host: unique.Make(hostInfo{"b", "h", fmt.Sprint(i % 3)}), nonce: &saltpeter.Nonce{byte(i)}}
			fill(reflect.ValueOf(&list[i].targetStatus).Elem(), &next)
			list[i].State, list[i].Batch, list[i].Code = saltpeter.TargetState(i%14), int32(i%2-1), int32(i-3)
			list[i].StartedMillis = list[i].GrantedMillis - int64(i%3) // clocks go back
		}
		r.setTargets(list)
		h := newHistory(eagerPacking)
		packed := h.withSpilledTargets(r)
		for i := range list {
			if got := packed.targetAt(uint32(i)); !reflect.DeepEqual(*got, list[i]) {
				t.Fatalf("target %d of %d is %+v, want %+v", i, size, *got, list[i])
			}
		}
	}
}

// monthWorld has runs of all sizes under the newest rules, packed as nodes do, on a real shelf.
func monthWorld(t testing.TB, small int) *world {
	w := newWorld(t)
	w.m.state.runs.packingConfig = defaultPacking(must(spill.Open(filepath.Join(t.TempDir(), "shelf"))))
	w.unchecked = true
	w.do(&Rules4{})
	w.config(limits(func(*saltpeter.Settings) {}), testJob("large"), testJob("small"))
	var machines []string
	for i := range 20 {
		machines = append(machines, fmt.Sprint("web-", i))
	}
	for n := range small {
		if w.ended("small", n%7/6); n%100 != 0 {
			continue
		}
		w.now += 1000
		_, l := w.running("large", w.now/1000, machines...)
		for i := range machines {
			w.now += 3
			if w.ask(l, i, 1); i > 0 {
				w.say(refOf(l, i), 1, saltpeter.Update{Kind: saltpeter.UpdateResult, Seq: 1, Code: i / 19, Text: strings.Repeat("disk full", i/19)})
			}
		}
		w.plan(&EndTargets{Run: l.Run, Ends: []saltpeter.TargetEnd{{Target: 0, From: saltpeter.Granted, State: saltpeter.Lost}}})
	}
	return w
}

func TestALateResultReachesAPackedRun(t *testing.T) {
	w := monthWorld(t, 700)
	first := w.m.state.runs.findByID(fmt.Sprint("large_", t0+2))
	if _, loose := w.m.state.runs.unpacked.Get(first.Num); loose || w.m.state.runs.unpacked.Len() > 300 {
		t.Fatalf("the first large run is loose: %t; so are %d of %d", loose, w.m.state.runs.unpacked.Len(), w.m.state.runs.Len())
	}
	before, ref := w.m.View(), saltpeter.TargetRef{Run: first.Num}
	if got := before.LaunchedOn(first.Batches[0].Launch, "web-0"); len(got) != 1 || !got[0].Presumed || !got[0].Won {
		t.Fatalf("its lost machine is found as %+v", got)
	}
	w.say(ref, 1, saltpeter.Update{Kind: saltpeter.UpdateResult, Seq: 1})
	if got := w.target(ref); got.State != saltpeter.OK || !got.Replaced {
		t.Errorf("after its result: %+v", got)
	}
	if got, _ := before.Target(ref); got.State != saltpeter.Lost {
		t.Errorf("an older view has changed: %+v", got)
	}
	checkConsistent(t, w.m.state)
	plain, _, err := readSnapshot(bytes.NewReader(encodeState(t, w.m)), noPacking)
	if err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(stateBytes(t, plain), stateBytes(t, w.m.state)) {
		t.Error("the state that a snapshot gives is another")
	}
}

// TestPackedSnapshotsKeepTheirBytes pins the format of rows: the golden file must load for ever.
func TestPackedSnapshotsKeepTheirBytes(t *testing.T) {
	const file = "testdata/snapshot-rows.snap"
	w := monthWorld(t, 110)
	var got bytes.Buffer
	if err := (&snapshot{state: w.m.state}).write(&got); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(file); *update && errors.Is(err, os.ErrNotExist) {
		os.WriteFile(file, got.Bytes(), 0o644)
	}
	want := must(os.ReadFile(file))
	s, _, err := readSnapshot(bytes.NewReader(want), defaultPacking(nil))
	if err != nil {
		t.Fatal(err)
	}
	checkConsistent(t, s)
	checkSameTargets(t, w.m.state, s)
	if !bytes.Equal(got.Bytes(), want) {
		t.Errorf("a snapshot has %d bytes and other ones than before, which were %d", got.Len(), len(want))
	}
}

// FuzzRows: whatever a backup has for rows is refused, or can be read and written.
func FuzzRows(f *testing.F) {
	base := monthWorld(f, 3).m.state
	var rows rowsRecord
	var others [][]byte
	sr := recordsOf(stateBytes(f, base))
	for kind, body := sr.readRecord(); sr.err == nil; kind, body = sr.readRecord() {
		if kind == kindRows {
			snapshotDecMode.Unmarshal(body, &rows)
		} else {
			others = append(others, append([]byte{byte(kind)}, body...))
		}
	}
	for i := range rows.Rows {
		f.Add(i, byte(0xff))
		f.Add(i, rows.Rows[i]+1)
	}
	f.Fuzz(func(t *testing.T, at int, to byte) {
		changed := rowsRecord{Symbols: rows.Symbols, Rows: slices.Clone(rows.Rows)}
		changed.Rows[uint(at)%uint(len(changed.Rows))] = to
		b := newSnapshotLoader(eagerPacking)
		for _, record := range others {
			if err := b.addRecord(recordKind(record[0]), record[1:]); err != nil {
				t.Fatal(err)
			}
		}
		if b.addRecord(kindRows, must(encMode.Marshal(&changed))) == nil && b.finish() == nil {
			b.s.runs.all()
			stateBytes(t, b.s)
		}
	})
}

func TestOlderProgramsCanReadSnapshotsUntilRules4(t *testing.T) {
	w := newWorld(t)
	w.do(&Rules3{})
	w.config(saltpeter.DefaultSettings(), testJob("j"))
	w.ended("j", 0)
	kinds := func() (kinds []recordKind) {
		sr := recordsOf(stateBytes(t, w.m.state))
		for kind, _ := sr.readRecord(); sr.err == nil; kind, _ = sr.readRecord() {
			kinds = append(kinds, kind)
		}
		return kinds
	}
	if got := kinds(); slices.Contains(got, kindRows) || !slices.Contains(got, kindPage) || w.m.state.runs.blocks.Len() != 1 {
		t.Errorf("before: records %v of %d blocks", got, w.m.state.runs.blocks.Len())
	}
	w.do(&Rules4{})
	if got := kinds(); !slices.Contains(got, kindRows) || slices.Contains(got, kindPage) {
		t.Errorf("after: records %v", got)
	}
}

func TestLimitsThatNoFileSetsRiseWithRules4(t *testing.T) {
	w := newWorld(t)
	set := saltpeter.DefaultSettings()
	set.Written = []byte(`{"history_runs": 1000}`)
	w.config(set, testJob("j"))
	if got := w.m.View().HistoryLimits(); got.Targets != 1_000_000 || got.AgeMillis != 30*24*hour {
		t.Errorf("while an older node may be a member: %+v", got)
	}
	w.do(&Rules4{})
	want := HistoryLimits{AgeMillis: 35 * 24 * hour, Runs: 1000, Targets: 50_000_000, AllRuns: 2_000_000}
	restarted := New(Options{FS: outlog.NewLossy(1), Dir: "/d"})
	if err := restarted.Restore(io.NopCloser(bytes.NewReader(encodeState(t, w.m)))); err != nil {
		t.Fatal(err)
	}
	if got, again := w.m.View().HistoryLimits(), restarted.View().HistoryLimits(); got != want || again != want {
		t.Errorf("%+v, and after a restart %+v; want %+v", got, again, want)
	}
}

func recordsOf(b []byte) *snapshotReader {
	return &snapshotReader{r: bufio.NewReader(bytes.NewReader(b)), sum: sha256.New()}
}

// A settled run with more than mostRowTargets is stored in pages. If it is the oldest run, no rows precede it.
func TestSnapshotKeepsAnOldestRunThatIsTooLargeForARow(t *testing.T) {
	w := monthWorld(t, 0)
	w.ended("small", 0)
	w.now += 1000
	w.running("large", w.now/1000, "web-1")
	for range 300 {
		w.ended("small", 0)
	}
	oldest := w.m.state.mutRun(1)
	oldest.unpackTargets()
	targets := make([]target, maxRowTargets+1)
	for i := range targets {
		targets[i] = *oldest.targetAt(0)
	}
	oldest.pages, oldest.Counts = nil, saltpeter.Counts{}
	for page := range slices.Chunk(targets, pageSize) {
		oldest.addPage(page)
	}

	loaded, _, err := readSnapshot(bytes.NewReader(encodeState(t, w.m)), defaultPacking(nil))
	if err != nil {
		t.Fatal(err)
	}
	if counted, found := loaded.runs.Len(), len(loaded.runs.all()); counted != 302 || found != 302 {
		t.Errorf("%d runs are counted and %d found, want 302", counted, found)
	}
}

func TestFailedHistoryReadHaltsTheStore(t *testing.T) {
	path := filepath.Join(t.TempDir(), "history.tmp")
	file := must(os.Create(path)) // stays usable after the shelf has unlinked it
	defer file.Close()
	m := New(Options{FS: outlog.NewLossy(1), Dir: "/d", Shelf: must(spill.Open(path))})
	defer m.Close()
	if err := m.Restore(io.NopCloser(bytes.NewReader(encodeState(t, monthWorld(t, 1).m)))); err != nil {
		t.Fatal(err)
	}
	if err := file.Truncate(0); err != nil {
		t.Fatal(err)
	}
	func() {
		defer func() { _ = recover() }() // as an API handler does
		m.View().Runs(0, func(r *saltpeter.Run) bool {
			m.View().TargetsOf(r.Num, 0, func(saltpeter.Target) bool { return true })
			return true
		})
		t.Fatal("the history was read from an empty file")
	}()
	<-m.Halted()
	if err := m.Err(); !errors.Is(err, ErrHalted) || !errors.Is(err, io.EOF) {
		t.Errorf("halted with %v", err)
	}
}

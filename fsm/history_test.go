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

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/storage/spill"
	"github.com/syscollective/saltpeter/internal/test/crashfs"
)

// checkSameQueryResults checks that the run queries of got return the same results as a linear search in unpacked, a
// view of the same state in which no run is packed.
func checkSameQueryResults(t testingT, got, unpacked *View) {
	t.Helper()
	all := unpacked.s.runs.all()
	slices.Reverse(all)
	filters := []model.RunFilter{
		{},
		{Job: "a"},
		{Machine: "m1"},
		{Job: "b", Machine: "m2"},
		{Machine: "nobody"},
		{HasUnsuccessful: true},
		{Job: "a", HasUnsuccessful: true},
		{Causes: []string{model.CauseManual, model.CauseRetry}},
		{Jobs: func(name string) bool { return name > "a" }},
		{OutputDropped: true},
		{Job: "a", OutputDropped: true},
		{State: func(s model.RunState) bool { return s == model.RunFailed }},
	}
	for _, r := range all {
		filters = append(filters, model.RunFilter{BeforeNum: r.Num},
			model.RunFilter{Job: r.Job, BeforeNum: r.Num + 1},
			model.RunFilter{SinceMillis: r.ClaimedMillis}, model.RunFilter{UntilMillis: r.ClaimedMillis},
			model.RunFilter{Job: r.Job, MinNum: r.Num},
			model.RunFilter{ActiveSinceMillis: r.EndedMillis},
			model.RunFilter{Group: r.Group, Person: cmp.Or(r.KilledBy, r.Actor)})
		var notOK, want []string
		got.FindMachinesByState(r.Num, func(s model.TargetState) bool { return s != model.OK },
			func(machine string) { notOK = append(notOK, machine) })
		for i := range r.numTargets() {
			if target := r.exportTarget(i); target.State != model.OK {
				want = append(want, target.Machine)
			}
		}
		if !slices.Equal(notOK, want) {
			t.Fatalf("run %d is not ok on %v, want %v", r.Num, notOK, want)
		}
		found, _ := got.RunByID(r.ID)
		if found == nil || !reflect.DeepEqual(canonicalRun(found), canonicalRun(&r.Run)) {
			t.Fatalf("run %d is %+v, want %+v", r.Num, found, r.Run)
		}
		n := uint32(0)
		got.TargetStates(r.Num, func(i uint32, machine string, state model.TargetState) bool {
			target, _ := got.FindTarget(r.Num, machine)
			if i != n || !reflect.DeepEqual(target, r.exportTarget(i)) || state != target.State {
				t.Fatalf("target %d of run %d is %s, %+v; want %+v", i, r.Num, state, target, r.exportTarget(n))
			}
			n++
			return true
		})
		if n != r.numTargets() {
			t.Fatalf("run %d has %d outcomes, want %d", r.Num, n, r.numTargets())
		}
	}
	for _, f := range filters {
		var found, want []uint64
		got.FindRuns(f, func(r *model.Run, target *model.Target) bool {
			if f.Machine != "" && target.Machine != f.Machine {
				t.Fatalf("filter %+v returned a target of another machine: %+v", f, target)
			}
			found = append(found, r.Num)
			return true
		})
		for _, r := range all {
			if _, has := r.findMachine(f.Machine); f.Matches(&r.Run) && (has || f.Machine == "") {
				want = append(want, r.Num)
			}
		}
		if !slices.Equal(found, want) {
			t.Fatalf("filter %+v found %v, want %v", f, found, want)
		}
	}
}

// canonicalRun encodes a run for comparison. It omits what packing may change: the targets of each batch, and whether
// an empty list is nil.
func canonicalRun(r *model.Run) string {
	c := run{Run: *r}
	c.setEncodedTargets(nil)
	return fmt.Sprintf("%v %x", c.Counts, must(cborEncoder.Marshal(c.Run)))
}

// fillFields recursively sets every exported field of v to a nonzero value. It uses the counter next to make numbers
// and strings distinct.
func fillFields(v reflect.Value, next *int) {
	*next++
	switch v.Kind() {
	case reflect.Struct:
		for i := range v.NumField() {
			if v.Type().Field(i).IsExported() {
				fillFields(v.Field(i), next)
			}
		}
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		fillFields(v.Elem(), next)
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 2, 2))
		fallthrough
	case reflect.Array:
		for i := range v.Len() {
			fillFields(v.Index(i), next)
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

// TestPackedRowKeepsEveryField fills a run by reflection, so it also covers fields that are added later.
func TestPackedRowKeepsEveryField(t *testing.T) {
	for _, id := range []string{
		"", "j", "j_0", "j_007", "j_-5", "j_1795392000", "j_1", "other_1795392000", "j_99999999999999999999",
	} {
		r := &run{storedBytes: 7, assumedCount: 8}
		fillFields(reflect.ValueOf(r).Elem(), new(int))
		r.ID, r.Job = id, "j"
		r.setEncodedTargets(nil)
		symbols := newStringTable()
		var row encodedRun
		row.parse(appendEncodedRun(nil, r, symbols))
		got := new(run)
		err := row.decodeInto(got, symbols.list)
		got.Num = r.Num
		if err != nil || !reflect.DeepEqual(got, r) {
			t.Errorf("packed row round trip: err = %v\n got %+v\nwant %+v", err, got, r)
		}
	}
}

func TestPackedTargetsKeepEveryField(t *testing.T) {
	for _, size := range []int{1, 2, 600} {
		r, next := &run{}, 0
		r.ClaimedMillis, r.Batches = 5000, []model.RunBatch{{Millis: 7000}}
		list := make([]target, size)
		for i := range list {
			list[i] = target{
				machine: unique.Make(fmt.Sprint("m", i)),
				host:    unique.Make(hostInfo{"b", "h", fmt.Sprint(i % 3)}),
				nonce:   &model.Nonce{byte(i)},
			}
			fillFields(reflect.ValueOf(&list[i].targetStatus).Elem(), &next)
			list[i].State = model.TargetState(i % 14)
			list[i].Batch = int32(i%2 - 1)
			list[i].Code = int32(i - 3)

			// Clocks can go backward, so a start may precede its grant.
			list[i].StartedMillis = list[i].GrantedMillis - int64(i%3)
		}
		r.setTargets(list)
		runs := newRunHistory(eagerPacking)
		packed := runs.withTargetsMovedToDisk(r)
		for i := range list {
			if got := packed.targetAt(uint32(i)); !reflect.DeepEqual(*got, list[i]) {
				t.Fatalf("target %d of %d is %+v, want %+v", i, size, *got, list[i])
			}
		}
	}
}

// newHarnessWithHistory returns a harness with smallRuns runs on one machine, and one run on 20 machines for every
// 100 of them. It packs runs as in production, into a real spill file.
func newHarnessWithHistory(t testing.TB, smallRuns int) *harness {
	return newHarness(t).withHistory(smallRuns)
}

func (h *harness) withHistory(smallRuns int) *harness {
	t := h.t
	h.store.state.runs.runPackingConfig = defaultRunPackingConfig(must(spill.Open(filepath.Join(t.TempDir(), "shelf"))))
	h.skipChecks = true
	h.configure(settingsWithLimits(func(*model.Settings) {}), testJob("large"), testJob("small"))
	var machines []string
	for i := range 20 {
		machines = append(machines, fmt.Sprint("web-", i))
	}
	for n := range smallRuns {
		h.runToEnd("small", n%7/6)
		if n%100 != 0 {
			continue
		}
		h.now += 1000
		_, launch := h.launchRun("large", h.now/1000, machines...)
		for i := range machines {
			h.now += 3
			h.requestGrant(launch, i, 1)
			if i > 0 {
				h.report(targetRef(launch, i), 1, model.Update{
					Kind: model.UpdateResult, Seq: 1, Code: i / 19, Text: strings.Repeat("disk full", i/19),
				})
			}
		}
		h.applyAsLeader(&EndTargets{
			Run: launch.Run, Ends: []model.TargetEnd{{Target: 0, From: model.Granted, State: model.Lost}},
		})
	}
	return h
}

func TestLateResultUpdatesPackedRun(t *testing.T) {
	h := newHarnessWithHistory(t, 700)
	first := h.store.state.runs.findByID(fmt.Sprint("large_", t0+2))
	if _, isUnpacked := h.store.state.runs.unpacked.Get(first.Num); isUnpacked ||
		h.store.state.runs.unpacked.Len() > 300 {
		t.Fatalf("first large run unpacked = %t, %d of %d unpacked; want false and at most 300",
			isUnpacked, h.store.state.runs.unpacked.Len(), h.store.state.runs.Len())
	}

	before, ref := h.store.View(), model.TargetRef{Run: first.Num}
	if got := before.TargetsOfLaunchOnMachine(first.Batches[0].Launch, "web-0"); len(got) != 1 || !got[0].Assumed ||
		!got[0].HasGrantHolder {
		t.Fatalf("LaunchedOn = %+v, want one granted target with an assumed result", got)
	}

	h.report(ref, 1, resultUpdate(1, 0))
	if got := h.target(ref); got.State != model.OK || !got.AssumptionReplaced {
		t.Errorf("after the late result: target = %+v, want it replaced by ok", got)
	}
	if got, _ := before.Target(ref); got.State != model.Lost {
		t.Errorf("target in an earlier view = %+v, want it still lost", got)
	}
	checkConsistent(t, h.store.state)

	unpacked, _, err := readSnapshot(bytes.NewReader(snapshotBytes(t, h.store)), noPacking)
	if err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(stateBytes(t, unpacked), stateBytes(t, h.store.state)) {
		t.Error("the state read from the snapshot differs from the original")
	}
}

// TestPackedSnapshotFormatIsStable pins the format of packed rows. Every future version must be able to load the golden
// file.
func TestPackedSnapshotFormatIsStable(t *testing.T) {
	const file = "testdata/snapshot-rows.snap"
	h := newHarnessWithRules(t, &Rules4{}).withHistory(110)
	var got bytes.Buffer
	if err := (&snapshot{state: h.store.state}).write(&got); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(file); *updateGolden && errors.Is(err, os.ErrNotExist) {
		os.WriteFile(file, got.Bytes(), 0o644)
	}
	want := must(os.ReadFile(file))
	s, _, err := readSnapshot(bytes.NewReader(want), defaultRunPackingConfig(nil))
	if err != nil {
		t.Fatal(err)
	}
	checkConsistent(t, s)
	checkSameTargets(t, h.store.state, s)
	if !bytes.Equal(got.Bytes(), want) {
		t.Errorf("snapshot (%d bytes) differs from the golden snapshot (%d bytes)", got.Len(), len(want))
	}
}

// FuzzRows corrupts the packed rows of a snapshot. The loader must either reject them, or produce a state that can be
// read and written again.
func FuzzRows(f *testing.F) {
	base := newHarnessWithHistory(f, 3).store.state
	var rows encodedRunsRecord
	var others [][]byte
	reader := newRecordReader(stateBytes(f, base))
	for kind, body := reader.readRecord(); reader.err == nil; kind, body = reader.readRecord() {
		if kind == kindRows {
			snapshotDecoder.Unmarshal(body, &rows)
		} else {
			others = append(others, append([]byte{byte(kind)}, body...))
		}
	}
	for i := range rows.Rows {
		f.Add(i, byte(0xff))
		f.Add(i, rows.Rows[i]+1)
	}
	f.Fuzz(func(t *testing.T, at int, to byte) {
		changed := encodedRunsRecord{Symbols: rows.Symbols, Rows: slices.Clone(rows.Rows)}
		changed.Rows[uint(at)%uint(len(changed.Rows))] = to
		loader := newSnapshotLoader(eagerPacking)
		for _, record := range others {
			if err := loader.loadRecord(recordKind(record[0]), record[1:]); err != nil {
				t.Fatal(err)
			}
		}
		if loader.loadRecord(kindRows, must(cborEncoder.Marshal(&changed))) == nil && loader.finish() == nil {
			loader.s.runs.all()
			stateBytes(t, loader.s)
		}
	})
}

func TestSnapshotHasNoPackedRowsBeforeRules4(t *testing.T) {
	h := newHarnessWithRules(t, &Rules3{})
	h.configure(model.DefaultSettings(), testJob("j"))

	h.runToEnd("j", 0)
	kinds := func() (kinds []recordKind) {
		reader := newRecordReader(stateBytes(t, h.store.state))
		for kind, _ := reader.readRecord(); reader.err == nil; kind, _ = reader.readRecord() {
			kinds = append(kinds, kind)
		}
		return kinds
	}

	if got := kinds(); slices.Contains(got, kindRows) || !slices.Contains(got, kindPage) ||
		h.store.state.runs.blocks.Len() != 1 {
		t.Errorf("before Rules4: records = %v, %d blocks; want pages, no packed rows and 1 block",
			got, h.store.state.runs.blocks.Len())
	}

	h.apply(&Rules4{})
	if got := kinds(); !slices.Contains(got, kindRows) || slices.Contains(got, kindPage) {
		t.Errorf("under Rules4: records = %v, want packed rows and no pages", got)
	}
}

func TestDefaultHistoryLimitsRiseWithRules4(t *testing.T) {
	h := newHarnessWithRules(t, noRules)
	settings := model.DefaultSettings()
	settings.AsWritten = []byte(`{"history_runs": 1000}`)
	h.configure(settings, testJob("j"))
	if got := h.store.View().HistoryLimits(); got.Targets != 1_000_000 || got.AgeMillis != 30*24*hourMillis {
		t.Errorf("before Rules4: limits = %+v, want 1,000,000 targets and 30 days", got)
	}
	h.apply(&Rules4{})
	want := HistoryLimits{AgeMillis: 35 * 24 * hourMillis, RunsPerJob: 1000, Targets: 50_000_000, AllRuns: 2_000_000}
	restarted := New(Options{FS: crashfs.New(1), Dir: "/d"})
	if err := restarted.Restore(io.NopCloser(bytes.NewReader(snapshotBytes(t, h.store)))); err != nil {
		t.Fatal(err)
	}
	if got, again := h.store.View().HistoryLimits(), restarted.View().HistoryLimits(); got != want || again != want {
		t.Errorf("limits = %+v, after a restart %+v; want %+v", got, again, want)
	}
}

func newRecordReader(b []byte) *snapshotReader {
	return &snapshotReader{r: bufio.NewReader(bytes.NewReader(b)), sum: sha256.New()}
}

// A finished run with more than maxRowTargets targets is stored in pages. If it is the oldest run, no rows precede it
// in the snapshot.
func TestSnapshotKeepsOldestRunTooLargeForRow(t *testing.T) {
	h := newHarnessWithHistory(t, 0)
	h.runToEnd("small", 0)
	h.now += 1000
	h.launchRun("large", h.now/1000, "web-1")
	for range 300 {
		h.runToEnd("small", 0)
	}
	oldest := h.store.state.mutableRun(1)
	oldest.decodeTargetsInPlace()
	targets := make([]target, maxRowTargets+1)
	for i := range targets {
		targets[i] = *oldest.targetAt(0)
	}
	oldest.pages, oldest.Counts = nil, model.Counts{}
	for page := range slices.Chunk(targets, pageSize) {
		oldest.addTargetPage(page)
	}

	loaded, _, err := readSnapshot(bytes.NewReader(snapshotBytes(t, h.store)), defaultRunPackingConfig(nil))
	if err != nil {
		t.Fatal(err)
	}
	if counted, found := loaded.runs.Len(), len(loaded.runs.all()); counted != 302 || found != 302 {
		t.Errorf("%d runs are counted and %d found, want 302", counted, found)
	}
}

func TestFailedHistoryReadHaltsStore(t *testing.T) {
	path := filepath.Join(t.TempDir(), "history.tmp")
	file := must(os.Create(path)) // stays usable after spill.Open unlinks it
	defer file.Close()
	store := New(Options{FS: crashfs.New(1), Dir: "/d", SpillFile: must(spill.Open(path))})
	defer store.Close()
	snap := snapshotBytes(t, newHarnessWithHistory(t, 1).store)

	if err := store.Restore(io.NopCloser(bytes.NewReader(snap))); err != nil {
		t.Fatal(err)
	}
	if err := file.Truncate(0); err != nil {
		t.Fatal(err)
	}
	func() {
		defer func() { _ = recover() }() // as an API handler does
		store.View().Runs(0, func(r *model.Run) bool {
			store.View().TargetsOf(r.Num, 0, func(model.Target) bool { return true })
			return true
		})
		t.Fatal("the history was read from an empty file")
	}()

	<-store.Halted()
	if err := store.Err(); !errors.Is(err, ErrHalted) || !errors.Is(err, io.EOF) {
		t.Errorf("store.Err() = %v, want ErrHalted and io.EOF", err)
	}
}

package fsm

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/test/crashfs"
)

// splitPackParts splits a pack into parts of at most size bytes.
func splitPackParts(whole []OutputPackPart, size int) (parts []OutputPackPart) {
	for _, p := range whole {
		for data := range slices.Chunk(p.Data, size) {
			parts = append(parts,
				OutputPackPart{Run: p.Run, Key: p.Key, UnpackedBytes: p.UnpackedBytes, Part: len(parts), Data: data})
		}
	}
	if len(parts) > 0 {
		parts[len(parts)-1].Last = true
	}
	return parts
}

var machineOutput = strings.Repeat("all is well\n", 50)

// packFixture holds a finished run on ten machines that each printed machineOutput. The last machine is lost.
type packFixture struct {
	*harness
	first, lost model.TargetRef
}

func newPackFixture(t *testing.T, outputTotal int64) packFixture {
	h := newHarnessWithOutputTotal(t, outputTotal)
	var machines []string
	for i := range 10 {
		machines = append(machines, fmt.Sprint("m", i))
	}
	r, launch := h.launchRun("chatty", t0+1, machines...)
	for i := range machines {
		h.requestGrant(launch, i, 1)
		h.report(targetRef(launch, i), 1, outputUpdate(1, machineOutput))
		if i < 9 {
			h.report(targetRef(launch, i), 1, resultUpdate(2, 0))
		}
	}
	if parts, wait, err := h.store.BuildOutputPackParts(r.Num); parts != nil || !wait || err != nil {
		t.Fatalf("active run: got %d parts, wait = %t, err = %v; want no parts and wait", len(parts), wait, err)
	}
	h.applyAsLeader(&EndTargets{
		Run: r.Num, Ends: []model.TargetEnd{{Target: 9, From: model.Started, State: model.Lost}},
	})
	return packFixture{h, targetRef(launch, 0), targetRef(launch, 9)}
}

func (f packFixture) buildParts() []OutputPackPart {
	whole, _, err := f.store.BuildOutputPackParts(f.first.Run)
	if err != nil || len(whole) != 1 {
		f.t.Fatalf("got %d parts, err = %v; want 1 part", len(whole), err)
	}
	return splitPackParts(whole, 200)
}

func (f packFixture) applyParts(parts []OutputPackPart) {
	mustAccept(f.t, f.applyAsLeader(&PackOutput{Parts: parts}))
}

// retain applies a round of retention. The newest run keeps its output regardless, so another run comes first.
func (f packFixture) retain() {
	f.runWithOutput("chatty", 1, 1)
	f.apply(&Retain{})
}

func (f packFixture) reportLateOutput() {
	f.report(f.lost, 1, outputUpdate(2, "late"), resultUpdate(3, 0))
}

// assertOutput checks the output of the first and of the lost target, and the number of keys in the output store. It
// also checks that the replicated state counts exactly the store's live bytes.
func (f packFixture) assertOutput(keys int, first, lost string) {
	f.t.Helper()
	read := func(ref model.TargetRef) string {
		key, _ := f.store.View().OutputKey(ref)
		b := make([]byte, 1000)
		n, _ := f.store.Output().ReadAt(key, b, 0)
		return string(b[:n])
	}
	if a, b := read(f.first), read(f.lost); a != first || b != lost {
		f.t.Errorf("outputs of %d and %d bytes, want %d and %d", len(a), len(b), len(first), len(lost))
	}
	r, _ := f.store.state.runs.Get(f.first.Run)
	counted := int64(f.store.state.outputBytes + f.store.state.PackDraft.Bytes)
	// The sizes are not compared after a restore, because restored output has longer keys.
	if u := f.store.Output().Usage(); u.Keys != keys || (r.OutputKey == 0 && u.Live != counted) {
		f.t.Errorf("got %d keys, want %d; %d bytes are live, %d counted", u.Keys, keys, u.Live, counted)
	}
}

func (f packFixture) restoreFrom(parts []RestorePart) {
	for _, p := range parts {
		p.ID = "r"
		mustAccept(f.t, f.apply(&p))
	}
	mustAccept(f.t, f.apply(&Restore{ID: "r", Parts: len(parts), AllowOtherCluster: true}))
}

func TestPackedOutput(t *testing.T) {
	const largeTotal = 1 << 20
	tests := []struct {
		name  string
		total int64
		steps func(f packFixture)
	}{
		{"comes twice, then a lost machine sends more", largeTotal, func(f packFixture) {
			parts := f.buildParts()
			f.applyParts(parts[:2])
			f.applyParts(parts[1:2])
			f.applyParts(parts[2:])
			f.applyParts(parts)
			f.assertOutput(1, machineOutput, machineOutput)

			f.reportLateOutput()
			f.assertOutput(2, machineOutput, machineOutput+"late")
		}},
		{"is overtaken by late output", largeTotal, func(f packFixture) {
			parts := f.buildParts()
			f.applyParts(parts[:2])
			f.reportLateOutput()
			f.applyParts(parts[2:])
			f.assertOutput(11, machineOutput, machineOutput+"late")
			f.applyParts(f.buildParts())
			f.assertOutput(1, machineOutput, machineOutput+"late")
		}},
		{"lacks a part", largeTotal, func(f packFixture) {
			f.applyParts(slices.Delete(f.buildParts(), 1, 2))
			f.assertOutput(11, machineOutput, machineOutput)
		}},
		{"comes from a deposed leader", largeTotal, func(f packFixture) {
			env := f.envelope()
			env.Term, f.term = f.term, f.term+1
			mustReject(f.t, f.applyWith(env, &PackOutput{Parts: f.buildParts()}), model.CodeNoLeader)
			f.assertOutput(10, machineOutput, machineOutput)
		}},
		{"is overtaken by retention", 2000, func(f packFixture) {
			parts := f.buildParts()
			f.retain()
			f.applyParts(parts)
			f.assertOutput(1, "", "")
		}},
		{"counts with its packed size", 2000, func(f packFixture) {
			f.applyParts(f.buildParts())
			f.retain()
			f.assertOutput(2, machineOutput, machineOutput)
		}},
		{"is dropped", 100, func(f packFixture) {
			f.applyParts(f.buildParts())
			f.retain()
			f.reportLateOutput()
			f.assertOutput(2, "", "late")
		}},
		{"stays packed in a backup", largeTotal, func(f packFixture) {
			f.applyParts(f.buildParts())
			f.reportLateOutput()
			f.restoreFrom(backupParts(f.t, f.store, true))
			f.assertOutput(2, machineOutput, machineOutput+"late")
		}},
		{"is kept by the restore of an earlier backup without output", largeTotal, func(f packFixture) {
			saved := backupParts(f.t, f.store, false)
			f.applyParts(f.buildParts())
			f.restoreFrom(saved)
			f.assertOutput(1, machineOutput, machineOutput)
		}},
		{"is overtaken by a restore", largeTotal, func(f packFixture) {
			parts := f.buildParts()
			f.applyParts(parts[:2])
			f.restoreFrom(backupParts(f.t, f.store, true))
			f.applyParts(parts)
			f.assertOutput(10, machineOutput, machineOutput)
			f.applyParts(f.buildParts())
			f.assertOutput(1, machineOutput, machineOutput)
		}},
	}

	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			f := newPackFixture(t, test.total)
			test.steps(f)
			loaded := storeFromSnapshot(t, crashfs.New(1), "/d", snapshotBytes(t, f.store))
			if loaded.state.outputBytes != f.store.state.outputBytes ||
				loaded.SnapshotSize() != f.store.SnapshotSize() || loaded.SnapshotSize() == 0 {
				t.Errorf("a snapshot of %d bytes counts %d bytes of output, want %d and %d",
					loaded.SnapshotSize(), loaded.state.outputBytes, f.store.SnapshotSize(), f.store.state.outputBytes)
			}
		})
	}
}

func TestDiskSizeRaisesOnlyDefaultOutputTotal(t *testing.T) {
	defaultTotal := model.DefaultSettings().OutputTotal
	for _, c := range []struct {
		rules   Command
		written string
		want    int64
	}{
		{NewestRules(), `{}`, 3 * defaultTotal},
		{NewestRules(), `{"output_total":"2GiB"}`, defaultTotal},
		{&Rules3{}, `{}`, defaultTotal},
	} {
		h, settings := newHarnessWithRules(t, noRules), model.DefaultSettings()
		settings.AsWritten = []byte(c.written)
		h.apply(c.rules)
		h.configure(settings)

		if s := h.store.state; s.outputLimitFor(&Retain{MaxOutputBytes: 3 * defaultTotal}) != c.want ||
			s.outputLimitFor(&Retain{MaxOutputBytes: 5}) != 5 {
			t.Errorf("%T with %s: output limit = %d, want only the default total raised",
				c.rules, c.written, s.outputLimitFor(&Retain{MaxOutputBytes: 3 * defaultTotal}))
		}
	}
}

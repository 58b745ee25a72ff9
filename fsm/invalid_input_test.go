package fsm

import (
	"bytes"
	"errors"
	"math"
	"reflect"
	"testing"

	"github.com/hashicorp/raft"
	"pgregory.net/rapid"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/storage/entry"
	"github.com/syscollective/saltpeter/internal/storage/outlog"
	"github.com/syscollective/saltpeter/internal/test/crashfs"
)

// newHarnessWithActiveRuns returns a harness with four runs at different stages: running, between batches, only
// claimed, and finished.
func newHarnessWithActiveRuns(t testing.TB) *harness { return newHarness(t).withActiveRuns() }

func (h *harness) withActiveRuns() *harness {
	a, b := testJob("a"), testJob("b")
	a.AllowOverlap, b.AllowOverlap = true, true
	b.Batch = model.Batch{Size: 1}
	h.configure(model.DefaultSettings(), a, b)
	r, launch := h.launchRun("a", t0+1, "m0", "m1", "m2", "m3")
	for i := range 3 {
		h.requestGrant(launch, i, 1)
	}
	h.report(targetRef(launch, 1), 1, outputUpdate(1, "x"))
	h.report(targetRef(launch, 2), 1, model.Update{Kind: model.UpdateStarted})
	h.applyAsLeader(&EndTargets{
		Run: r.Num, Ends: []model.TargetEnd{{Target: 2, From: model.Started, State: model.Lost}},
	})
	h.launchRun("b", t0+2, "m0", "m1")
	h.claim("a", t0+2)
	done, launch := h.launchRun("b", t0+3, "m1")
	h.requestGrant(launch, 0, 1)
	h.report(targetRef(launch, 0), 1, resultUpdate(1, 0))
	if h.run(done.Num).State != model.RunOK {
		h.t.Fatal("the fourth run is not ok")
	}
	return h
}

// Whatever values a command's fields have, applying it must not panic or leave an inconsistent state, and a snapshot of
// that state must load.
func TestApplySurvivesArbitraryCommands(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		h := newHarnessWithActiveRuns(t)
		sim := &simulation{t: rt}
		for range 6 {
			c := commandFactories[Code(1+sim.intn(int(NewestCode), "code"))]()
			sim.fillArbitrary(reflect.ValueOf(c).Elem(), 0)
			env := Envelope{
				Millis: pick(sim, "millis", h.now, h.now+1000, 0, math.MaxInt64, math.MinInt64),
				Term:   uint64(sim.intn(2, "term")),
				Actor:  "\xff",
			}
			h.applyWith(env, c)
			checkConsistent(rt, h.store.state)
		}
		snap := snapshotBytes(t, h.store)
		s, _, err := readSnapshot(bytes.NewReader(snap), eagerPacking)
		if err != nil {
			rt.Fatalf("read snapshot: %v", err)
		}
		if !bytes.Equal(stateBytes(rt, s), stateBytes(rt, h.store.state)) {
			rt.Fatalf("the state that was read is another")
		}
	})
}

// Updates are ignored if their numbers would overflow, or if the output store would reject their chunk.
func TestReportIgnoresOutOfRangeUpdates(t *testing.T) {
	tests := []struct {
		name   string
		update model.Update
	}{
		{"covers all numbers", model.Update{Kind: model.UpdateSkip, Seq: 1, SeqSpan: math.MaxUint64}},
		{"skips all bytes", model.Update{Kind: model.UpdateSkip, Seq: 1, SkippedBytes: math.MaxUint64}},
		{"too large", model.Update{Kind: model.UpdateOutput, Seq: 1, Data: make([]byte, outlog.MaxData+1)}},
		{"covers too many", model.Update{Kind: model.UpdateSkip, Seq: 1, SeqSpan: model.MaxSkipSpan + 1}},
		{"skips too many", model.Update{Kind: model.UpdateSkip, Seq: 1, SkippedBytes: model.MaxSkipped + 1}},
	}

	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			h := newHarness(t)
			h.configure(model.DefaultSettings(), testJob("j"))

			_, launch := h.launchRun("j", t0+1, "m")
			h.requestGrant(launch, 0, 1)
			if resp := h.report(targetRef(launch, 0), 1, test.update); resp.NextSeq != 1 || resp.Refused != "" {
				t.Fatalf("response = %+v, want Next = 1 and no refusal", resp)
			}

			for _, valid := range []model.Update{
				// Covers is ignored here, because it only applies to UpdateSkip.
				{Kind: model.UpdateOutput, Seq: 1, SeqSpan: 5, Data: []byte("x")},
				{Kind: model.UpdateSkip, Seq: 2, SeqSpan: model.MaxSkipSpan, SkippedBytes: model.MaxSkipped},
			} {
				h.report(targetRef(launch, 0), 1, valid)
			}
			if got := h.target(targetRef(launch, 0)); got.NextSeq != 2+model.MaxSkipSpan ||
				got.LeftOutBytes != model.MaxSkipped || got.StoredBytes != 1 {
				t.Fatalf("target = %+v, want the skip capped at MaxSkipSpan and MaxSkipped, 1 byte stored", got)
			}

			resp := h.report(targetRef(launch, 0), 1, model.Update{
				Kind: model.UpdateResult, Seq: 2 + model.MaxSkipSpan, Code: math.MaxInt64, Signal: 300,
			})
			if got := h.target(targetRef(launch, 0)); !resp.Done || got.Code != math.MaxInt32 || got.Signal != 255 ||
				got.State != model.Failed {
				t.Fatalf("target = %+v, want it failed with the code and signal clamped", got)
			}
		})
	}
}

// The state machine halts at an entry that it can't decode, reports the cause, and applies nothing further.
func TestMalformedEntryHaltsStore(t *testing.T) {
	good, err := Encode(Envelope{Millis: t0 * 1000}, &InitCluster{ClusterID: "c"})
	if err != nil {
		t.Fatal(err)
	}
	tests := []struct {
		name string
		data []byte
		want error
	}{
		{"no framing", []byte{99}, entry.ErrMalformed},
		{"unknown command", entry.AppendCommand(nil, []byte{200, 1, 0x80}), ErrUnknownCommand},
		{"unknown version", entry.AppendCommand(nil, append([]byte{1, 9}, good[2:]...)), ErrUnknownCommand},
		{"cut short", entry.AppendCommand(nil, good[:len(good)-1]), ErrHalted},
		{"good, then bad", entry.AppendCommand(entry.AppendCommand(nil, good), []byte{1}), ErrHalted},
	}

	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			var changed int
			store := New(Options{FS: crashfs.New(1), Dir: "/d", OnChange: func(Change) { changed++ }})
			got, _ := store.Apply(&raft.Log{Index: 1, Data: test.data}).(error)
			if !errors.Is(got, test.want) || !errors.Is(got, ErrHalted) || !errors.Is(store.Err(), ErrHalted) {
				t.Fatalf("Apply = %v, want the entry's error and a halted store", got)
			}
			select {
			case <-store.Halted():
			default:
				t.Fatal("Halted is not closed")
			}

			next := &raft.Log{Index: 2, Data: entry.AppendCommand(nil, good)}
			if err, _ := store.Apply(next).(error); !errors.Is(err, ErrHalted) {
				t.Fatalf("Apply after halting = %v, want ErrHalted", err)
			}
			if _, err := store.Snapshot(); !errors.Is(err, ErrHalted) || store.AppliedIndex() != 0 || changed != 0 {
				t.Fatalf("Snapshot = %v, index %d, %d changes; want ErrHalted, 0 and 0",
					err, store.AppliedIndex(), changed)
			}
			if err := store.Close(); err != nil {
				t.Fatal(err)
			}
		})
	}
}

// FuzzApply applies arbitrary bytes as a command.
func FuzzApply(f *testing.F) {
	for _, c := range goldenCommands() {
		b, err := Encode(Envelope{Millis: t0 * 1000}, c)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(b)
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		if _, c, err := Decode(b); err != nil || c.Code() == CodeCompactOutput {
			return
		}
		h := newHarnessWithActiveRuns(t)
		for range 2 {
			h.index++
			logEntry := &raft.Log{Index: h.index, Term: h.term, Data: entry.AppendCommand(nil, b)}
			if err, failed := h.store.Apply(logEntry).(error); failed {
				t.Fatalf("Apply failed: %v", err)
			}
			checkConsistent(t, h.store.state)
		}
		if _, _, err := readSnapshot(bytes.NewReader(snapshotBytes(t, h.store)), eagerPacking); err != nil {
			t.Fatal(err)
		}
	})
}

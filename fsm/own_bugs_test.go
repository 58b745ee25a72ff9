package fsm

import (
	"bytes"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/fxamacker/cbor/v2"
	"github.com/hashicorp/raft"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/storage/entry"
)

func TestPanicHaltsStoreAndNamesEntry(t *testing.T) {
	h := newHarness(t)
	h.store.state.jobs = nil
	encoded := must(Encode(h.envelope(), &MarkKnown{Job: "j"}))

	result := h.store.Apply(&raft.Log{Index: 77, Term: 1, Data: entry.AppendCommand(nil, encoded)})

	err, _ := result.(error)
	if !errors.Is(err, ErrHalted) || !strings.Contains(err.Error(), "saltpeter recover --before 77\ngoroutine") {
		t.Errorf("result = %v, want a halt with the way out and the stack", result)
	}
	if h.store.AppliedIndex() == 77 {
		t.Error("the entry counts as applied")
	}
}

func TestRepeatedLiftKeepsWindowThatWasSetSince(t *testing.T) {
	h := newHarness(t)
	set := &SetWindow{Window: model.Window{Scope: model.ScopeAll}}
	lift := &LiftWindow{Scope: model.ScopeAll}
	mustAccept(t, h.apply(set))
	first := h.applyWith(Envelope{Millis: h.now, CommandID: 7}, lift).(LiftWindowResult)
	mustAccept(t, h.apply(set))

	repeat := h.applyWith(Envelope{Millis: h.now, CommandID: 7}, lift)

	if encoded, _ := repeat.(cbor.RawMessage); !bytes.Equal(encoded, must(cborEncoder.Marshal(first))) {
		t.Errorf("the repeat returned %v, want the encoding of %+v", repeat, first)
	}
	if h.store.state.windows.activeForJob("j", "g", h.now) == nil {
		t.Error("the repeat has lifted the newer window")
	}
}

func TestOnlyRecentCommandsAreRemembered(t *testing.T) {
	h := newHarness(t)
	h.skipChecks = true

	for id := range uint64(maxRememberedCommands + 1) {
		h.applyWith(Envelope{Millis: h.now, CommandID: id + 1}, &Checkpoint{})
	}

	if got := h.store.state.Commands; len(got) != maxRememberedCommands || got[0].ID != 2 {
		t.Errorf("%d commands from %d on are remembered, want all but the first", len(got), got[0].ID)
	}
}

func TestHashSurvivesSnapshotAndShowsDifference(t *testing.T) {
	h := newReportingHarness(t, withOneRetry)
	h.runEverywhere(0, 1)
	original := must(h.store.View().Hash())

	reloaded := must(h.reloadedView(t).Hash())
	h.store.state.mutableJob("j").FailureStreak++
	changed := must((&View{h.store.state}).Hash())

	if !bytes.Equal(reloaded, original) || bytes.Equal(changed, original) {
		t.Errorf("hashes are %x, then %x after a snapshot and %x after a change", original, reloaded, changed)
	}
}

func TestQueuedRunIsWokenAfterItsJobAllowsOverlapAgain(t *testing.T) {
	h := newHarness(t)
	overlapping, replacing := testJob("j"), testJob("j")
	overlapping.AllowOverlap = true
	replacing.OverlapAction = model.QueueReplace
	h.configure(model.DefaultSettings(), overlapping)
	earlier := h.launchManually("j", nil, "m1")
	h.requestGrant(earlier, 0, 1)
	h.configure(model.DefaultSettings(), replacing)
	queued := h.resolveTo(h.startManually("j", nil), "m1")
	h.configure(model.DefaultSettings(), overlapping)
	var woken []uint64
	h.store.opts.OnChange = func(c Change) { woken = append(woken, c.Runs...) }

	h.report(targetRef(earlier, 0), 1, resultUpdate(1, 143))

	if !slices.Contains(woken, queued) {
		t.Errorf("runs %v were woken, want %d among them", woken, queued)
	}
}

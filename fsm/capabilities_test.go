package fsm

import (
	"errors"
	"strings"
	"testing"

	"github.com/hashicorp/raft"
	"github.com/syscollective/saltpeter/internal/entry"
)

func TestASnapshotFromANewerProgramIsRefused(t *testing.T) {
	w := newWorld(t)
	if got := w.m.View().Used(); got != BaseCode {
		t.Fatalf("used %d", got)
	}
	w.m.state.HighestCode = maxSupportedCode
	if s, _, err := readSnapshot(strings.NewReader(string(encodeState(t, w.m))), eagerPacking); err != nil || s.HighestCode != maxSupportedCode {
		t.Fatalf("the newest known: %v", err)
	}
	w.m.state.HighestCode = maxSupportedCode + 1
	if _, _, err := readSnapshot(strings.NewReader(string(encodeState(t, w.m))), eagerPacking); !errors.Is(err, ErrNewer) || !errors.Is(err, ErrSnapshot) {
		t.Fatalf("one above: %v", err)
	}
}

// Members that know what the backup's cluster had used take it: one that refused it would go on with another record.
func TestABackupFromANewerProgramHalts(t *testing.T) {
	w := newWorld(t)
	w.m.state.HighestCode = maxSupportedCode + 1
	parts := w.save(false)
	w.m.state.HighestCode = 0
	for _, p := range parts {
		p.ID = "r"
		mustDone(t, w.do(&p))
	}
	b, err := Encode(w.env(), &Restore{ID: "r", Parts: len(parts)})
	if err != nil {
		t.Fatal(err)
	}
	got, _ := w.m.Apply(&raft.Log{Index: w.index + 1, Data: entry.Append(nil, b)}).(error)
	if !errors.Is(got, ErrHalted) || !errors.Is(got, ErrNewer) || !errors.Is(w.m.Err(), ErrHalted) {
		t.Errorf("%v", got)
	}
}

func TestKnowledge(t *testing.T) {
	if k := Known(); !k.Covers(maxSupportedCode) || k.Covers(maxSupportedCode+1) {
		t.Errorf("%+v", k)
	}
	if k := (Capabilities{}); !k.Covers(BaseCode) || k.Covers(BaseCode+1) {
		t.Error("who says nothing knows the base")
	}
	rec := NodeRecord{Commands: 33, Envelope: 1, Snapshot: 1}
	if k := rec.Knowledge(); !k.Covers(33) || k.Covers(34) {
		t.Errorf("%+v", k)
	}
}

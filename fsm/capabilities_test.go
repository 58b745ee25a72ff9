package fsm

import (
	"errors"
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/syscollective/saltpeter/internal/storage/entry"
)

func TestReadSnapshotRejectsNewerVersion(t *testing.T) {
	h := newHarnessWithRules(t, noRules)
	if got := h.store.View().HighestUsedCode(); got != BaseCode {
		t.Fatalf("HighestUsedCode() = %d, want BaseCode", got)
	}
	h.store.state.HighestCode = NewestCode
	s, _, err := readSnapshot(strings.NewReader(string(snapshotBytes(t, h.store))), eagerPacking)
	if err != nil || s.HighestCode != NewestCode {
		t.Fatalf("snapshot with the highest supported code was not read correctly: %v", err)
	}
	h.store.state.HighestCode = NewestCode + 1
	_, _, err = readSnapshot(strings.NewReader(string(snapshotBytes(t, h.store))), eagerPacking)
	if !errors.Is(err, ErrNewer) || !errors.Is(err, ErrSnapshot) {
		t.Fatalf("snapshot with a newer code: err = %v, want ErrNewer and ErrSnapshot", err)
	}
}

// A node must halt on a backup from a newer version, rather than reject it. Newer members restore the backup, so a node
// that rejected it would continue with a different state.
func TestRestoreHaltsOnBackupFromNewerVersion(t *testing.T) {
	h := newHarness(t)
	h.store.state.HighestCode = NewestCode + 1
	parts := h.takeBackup(false)
	h.store.state.HighestCode = 0
	for _, p := range parts {
		p.ID = "r"
		mustAccept(t, h.apply(&p))
	}
	b, err := Encode(h.envelope(), &Restore{ID: "r", Parts: len(parts)})
	if err != nil {
		t.Fatal(err)
	}
	got, _ := h.store.Apply(&raft.Log{Index: h.index + 1, Data: entry.AppendCommand(nil, b)}).(error)
	if !errors.Is(got, ErrHalted) || !errors.Is(got, ErrNewer) || !errors.Is(h.store.Err(), ErrHalted) {
		t.Errorf("Restore = %v, want ErrNewer and a halted store", got)
	}
}

func TestCapabilitiesCovers(t *testing.T) {
	if caps := LocalCapabilities(); !caps.Supports(NewestCode) || caps.Supports(NewestCode+1) {
		t.Errorf("local capabilities = %+v, want support up to exactly NewestCode", caps)
	}
	if caps := (Capabilities{}); !caps.Supports(BaseCode) || caps.Supports(BaseCode+1) {
		t.Error("zero Capabilities do not support codes up to exactly BaseCode")
	}
	rec := NodeRecord{MaxCommandCode: 33, MaxEnvelopeVersion: 1, MaxSnapshotVersion: 1}
	if caps := rec.Capabilities(); !caps.Supports(33) || caps.Supports(34) {
		t.Errorf("capabilities = %+v, want support up to exactly code 33", caps)
	}
}

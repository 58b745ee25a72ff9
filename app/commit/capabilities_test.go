package commit

import (
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/model"
)

func TestNewCommandRequiresSupportOnAllMembers(t *testing.T) {
	members := []cluster.Member{{ID: "1", Voter: true, Self: true}, {ID: "2", Voter: true}, {ID: "3"}}
	next := int(fsm.MinimumCode) + 1
	record := func(id, name string, commands int) fsm.NodeRecord {
		return fsm.NodeRecord{ID: id, Name: name, Version: "1." + id, MaxCommandCode: commands, MaxEnvelopeVersion: 1,
			MaxSnapshotVersion: 1}
	}
	for name, test := range map[string]struct {
		records []fsm.NodeRecord
		want    string
	}{
		"all know it": {[]fsm.NodeRecord{record("2", "sp-2", next), record("3", "sp-3", next+1)}, ""},
		"a voter's is older": {[]fsm.NodeRecord{record("2", "sp-2", next-1), record("3", "sp-3", next)},
			"node sp-2 (1.2) doesn't know"},
		"one without a vote": {[]fsm.NodeRecord{record("2", "sp-2", next), record("3", "sp-3", next-1)},
			"node sp-3 (1.3) doesn't know"},
		"a voter without a record": {[]fsm.NodeRecord{record("3", "sp-3", next)},
			"node 2 (version unknown) doesn't know"},
		"who is no member": {[]fsm.NodeRecord{
			record("2", "sp-2", next), record("3", "sp-3", next), record("4", "sp-4", 1),
		}, ""},
		"this node's own record": {[]fsm.NodeRecord{
			record("1", "sp-1", 1), record("2", "sp-2", next), record("3", "sp-3", next),
		}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			err := CheckMembersSupport(members, test.records, "1", fsm.Code(next), "a thing")
			if test.want == "" {
				if err != nil {
					t.Fatal(err)
				}
				return
			}
			if err == nil || !strings.Contains(err.Error(), test.want) || !errors.Is(err, ErrTooOld) ||
				model.CodeOf(err) != model.CodeConflict {
				t.Fatalf("error = %v, want ErrTooOld with %q", err, test.want)
			}
		})
	}
}

// An operator who searches for the error message must find the page about upgrades.
func TestTooOldErrorIsDocumented(t *testing.T) {
	page, err := os.ReadFile("../../docs/upgrade.md")
	if err != nil {
		t.Fatal(err)
	}
	message := newNodeTooOldError("sp-3", "1.3.2", CommandName(fsm.CodeRules10)).Error()
	if !strings.Contains(string(page), message) {
		t.Errorf("docs/upgrade.md lacks: %s", message)
	}
}

func TestVersionInfoRoundTrip(t *testing.T) {
	if got := DecodeVersionInfo(EncodeVersionInfo()); got != LocalVersionInfo() ||
		got.Capabilities != fsm.LocalCapabilities() {
		t.Errorf("round trip = %+v, want the local version info", got)
	}
	for _, b := range [][]byte{nil, {}, []byte("garbage"), {0xa1, 0x01}} {
		if got := DecodeVersionInfo(b); got != (VersionInfo{}) || !got.Capabilities.Supports(fsm.BaseCode) ||
			got.Capabilities.Supports(fsm.BaseCode+1) {
			t.Errorf("DecodeVersionInfo(%q) = %+v, want zero, supporting only BaseCode", b, got)
		}
	}
}

// Node names may begin with a dash.
func TestTooOldErrorProtectsTheNameInItsHint(t *testing.T) {
	e, _ := errors.AsType[*model.Error](newNodeTooOldError("-old", "1.0", "shadow"))
	if want := "spctl cluster remove -- -old"; !strings.HasSuffix(e.Hint, want) {
		t.Errorf("hint = %q, want it to end with %q", e.Hint, want)
	}
}

package fsm

import (
	"math"

	"github.com/fxamacker/cbor/v2"
	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/outlog"
)

// snapMode reads snapshots: unlike a command, a record has no limit to its lists but its own size.
var snapMode = must(cbor.DecOptions{
	DupMapKey: cbor.DupMapKeyEnforcedAPF, MaxArrayElements: math.MaxInt32, MaxNestedLevels: 16, UTF8: cbor.UTF8DecodeInvalid,
}.DecMode())

// The records of a snapshot, format version 1: the state's own types, each with what it keeps elsewhere. Fields are keyed by number: later
// ones may be added, none may change its meaning, and no number of one that is gone comes again (of head 6, of jobs 7, of runs 24).

type head struct {
	header
	configDraft
	Revision packedRevision      `cbor:"8,keyasint"`
	Windows  []*saltpeter.Window `cbor:"12,keyasint,omitempty"`
	Overfull []string            `cbor:"13,keyasint,omitempty"`
	Outputs  outlog.Manifest     `cbor:"14,keyasint"`
	Events   outlog.Manifest     `cbor:"15,keyasint"`
	Tokens   []saltpeter.Token   `cbor:"21,keyasint,omitempty"`
	Restored packedRestore       `cbor:"24,keyasint,omitzero"`
}

type packedRevision struct {
	saltpeter.Revision
	Settings []byte `cbor:"6,keyasint,omitempty"` // JSON
}

// packedRestore is the newest restore, and what has come of another.
type packedRestore struct {
	_ struct{} `cbor:",toarray"`
	lastRestore
	Draft  string
	Next   int
	Millis int64
	Keys   [][2]uint64 // run of the backup and its output's key, by run
}

type packedJob struct {
	job
	Skips []saltpeter.Skip `cbor:"13,keyasint,omitempty"`
	Owed  []debt           `cbor:"19,keyasint,omitempty"`
}

type packedRun struct {
	run
	targetDraft
}

type packedPage struct {
	_       struct{} `cbor:",toarray"`
	Run     uint64
	Targets []packedTarget
}

type packedTarget struct {
	_       struct{} `cbor:",toarray"`
	Machine string
	progress
	BootID  string
	Host    string
	Version string
	Nonce   []byte
}

func packHead(s *state, outputs, events outlog.Manifest) *head {
	h := &head{header: s.header, Revision: packedRevision{*s.revision, s.settings}, Windows: s.windows.list, Overfull: s.overfull.Keys(),
		Outputs: outputs, Events: events, Tokens: s.tokens.Values(), Restored: packedRestore{lastRestore: s.restored}}
	if s.configDraft != nil {
		h.configDraft = *s.configDraft
	}
	if d := s.restoring; d != nil {
		h.Restored.Draft, h.Restored.Next, h.Restored.Millis = d.id, d.next, d.millis
		d.keys.Scan(func(num, key uint64) bool {
			h.Restored.Keys = append(h.Restored.Keys, [2]uint64{num, key})
			return true
		})
	}
	return h
}

func packRun(r *run) *packedRun {
	p := &packedRun{run: *r}
	if r.draft != nil {
		p.targetDraft = *r.draft
	}
	return p
}

func packPage(num uint64, p *page) *packedPage {
	out := &packedPage{Run: num, Targets: make([]packedTarget, len(p.targets))}
	for i := range p.targets {
		t := &p.targets[i]
		seen := t.sight.Value()
		out.Targets[i] = packedTarget{Machine: t.machine.Value(), progress: t.progress, BootID: seen.bootID, Host: seen.host, Version: seen.version}
		if t.nonce != nil {
			out.Targets[i].Nonce = t.nonce[:]
		}
	}
	return out
}

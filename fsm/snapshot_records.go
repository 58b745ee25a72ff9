package fsm

import (
	"math"

	"github.com/fxamacker/cbor/v2"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/storage/outlog"
)

// This file defines the records of snapshot format version 1. Most embed a type of the state, and add related data that
// the state keeps elsewhere.
//
// Fields are identified by their CBOR numbers, which a record shares with the types that it embeds. New fields may be
// added, but a number must never change its meaning or be reused. The retired numbers are 6 in snapshotHeaderRecord, 7
// in jobRecord and 24 in runRecord.

// snapshotDecoder decodes snapshot records. It allows arrays of practically any length, because the size limit on a
// record already bounds them.
var snapshotDecoder = must(cbor.DecOptions{
	DupMapKey:        cbor.DupMapKeyEnforcedAPF,
	MaxArrayElements: math.MaxInt32,
	MaxNestedLevels:  16,
	UTF8:             cbor.UTF8DecodeInvalid,
}.DecMode())

// snapshotHeaderRecord is the first record of a snapshot. It holds the cluster-wide part of the state.
type snapshotHeaderRecord struct {
	clusterMetadata
	partialConfigUpload
	Revision revisionRecord      `cbor:"8,keyasint"`
	Windows  []*model.Window     `cbor:"12,keyasint,omitempty"`
	Overfull []string            `cbor:"13,keyasint,omitempty"` // jobs with more runs than history_runs
	Outputs  outlog.Manifest     `cbor:"14,keyasint"`           // the files of the output store
	Events   outlog.Manifest     `cbor:"15,keyasint"`           // the files of the change feed
	Tokens   []model.Token       `cbor:"21,keyasint,omitempty"`
	Restored restoreStatusRecord `cbor:"24,keyasint,omitzero"`
}

// revisionRecord holds the active revision of the configuration, with its settings.
type revisionRecord struct {
	model.Revision
	Settings []byte `cbor:"6,keyasint,omitempty"` // JSON
}

// restoreStatusRecord holds the result of the last completed restore, and the progress of an unfinished one.
type restoreStatusRecord struct {
	_ struct{} `cbor:",toarray"`
	lastRestoreResult
	// DraftID, NextPart and Millis describe the upload of a backup that is in progress (see partialRestoreUpload).
	// NextPart is 0 if there is none.
	DraftID  string
	NextPart int
	Millis   int64
	// Keys holds a pair {run number, key in the output store} for each run in that backup, sorted by run number.
	Keys [][2]uint64
}

func newSnapshotHeaderRecord(s *state, outputs, events outlog.Manifest) *snapshotHeaderRecord {
	h := &snapshotHeaderRecord{
		clusterMetadata: s.clusterMetadata,
		Revision:        revisionRecord{*s.revision, s.settingsJSON},
		Windows:         s.windows.list,
		Overfull:        s.overfullJobs.Keys(),
		Outputs:         outputs,
		Events:          events,
		Tokens:          s.tokens.Values(),
		Restored:        restoreStatusRecord{lastRestoreResult: s.lastRestore},
	}
	if s.configDraft != nil {
		h.partialConfigUpload = *s.configDraft
	}
	if draft := s.restoreDraft; draft != nil {
		h.Restored.DraftID = draft.id
		h.Restored.NextPart = draft.nextPart
		h.Restored.Millis = draft.lastPartMillis
		draft.outputKeys.Scan(func(num, key uint64) bool {
			h.Restored.Keys = append(h.Restored.Keys, [2]uint64{num, key})
			return true
		})
	}
	return h
}

type jobRecord struct {
	job
	Skips        []model.Skip  `cbor:"13,keyasint,omitempty"`
	OpenFailures []openFailure `cbor:"19,keyasint,omitempty"`
	// BlockingRuns holds the BlockingRun fields of Skips, by index. A skip's own encoding does not include that field.
	BlockingRuns map[int]string `cbor:"21,keyasint,omitempty"`
	// Awaited lists the unreachable machines that the job waits for (see catch_up.go).
	Awaited []machineAwaitingCatchUp `cbor:"23,keyasint,omitempty"`
	// SkippedPlannedStarts holds the PlannedStart fields of Skips, by index, for the same reason as BlockingRuns.
	SkippedPlannedStarts map[int]string `cbor:"26,keyasint,omitempty"`
}

func (s *state) newJobRecord(j *job) *jobRecord {
	record := &jobRecord{
		job:                  *j,
		Skips:                j.skipHistory(),
		OpenFailures:         s.openFailuresOf(j.Name),
		Awaited:              s.machinesAwaitingCatchUp(j.Name),
		BlockingRuns:         map[int]string{},
		SkippedPlannedStarts: map[int]string{},
	}
	for i, skip := range record.Skips {
		if skip.BlockingRun != "" {
			record.BlockingRuns[i] = skip.BlockingRun
		}
		if skip.PlannedStart != "" {
			record.SkippedPlannedStarts[i] = skip.PlannedStart
		}
	}
	return record
}

// runRecord holds a run without its targets. If the run is still receiving its list of machines, the record holds the
// parts received so far.
type runRecord struct {
	run
	partialMachineList
}

func newRunRecord(r *run) *runRecord {
	record := &runRecord{run: *r}
	if r.draft != nil { // the list of machines is still incomplete
		record.partialMachineList = *r.draft
	}
	return record
}

// targetPageRecord holds up to pageSize targets of the run in the preceding runRecord.
type targetPageRecord struct {
	_       struct{} `cbor:",toarray"`
	Run     uint64
	Targets []targetRecord
}

type targetRecord struct {
	_       struct{} `cbor:",toarray"`
	Machine string
	targetStatus
	BootID  string
	Host    string
	Version string
	Nonce   []byte
}

func newTargetPageRecord(num uint64, p *targetPage) *targetPageRecord {
	record := &targetPageRecord{Run: num, Targets: make([]targetRecord, len(p.targets))}
	for i := range p.targets {
		t := &p.targets[i]
		info := t.host.Value()
		record.Targets[i] = targetRecord{
			Machine:      t.machineName(),
			targetStatus: t.targetStatus,
			BootID:       info.bootID,
			Host:         info.host,
			Version:      info.version,
		}
		if t.nonce != nil {
			record.Targets[i].Nonce = t.nonce[:]
		}
	}
	return record
}

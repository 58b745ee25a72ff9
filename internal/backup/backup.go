// Package backup implements the file format for saving and restoring a cluster. [Writer] writes a backup, and [Read]
// reads and verifies one.
//
// The package only handles the container. It treats the snapshot of the replicated state as opaque bytes, which it
// splits into parts that are small enough for a Raft log entry. It starts no goroutines and holds at most one part in
// memory.
//
// A file consists of a magic string, a format version and a sequence of parts. Each part has a length (unsigned
// varint), a kind (1 byte) and a body. The first part is the description, and the last part holds the totals. The file
// ends with the 32-byte SHA-256 of everything before it, so any truncation, change or extension is detected. Old format
// versions must stay readable forever (see testdata).
package backup

import (
	"errors"
	"fmt"

	"github.com/fxamacker/cbor/v2"
)

const (
	magic         = "saltpeter backup\n"
	formatVersion = 1
	// PartSize is the approximate number of bytes of snapshot or output in one part.
	PartSize = 96 << 10
	// MaxPartSize is the maximum size of a part, in bytes.
	MaxPartSize  = 240 << 10
	checksumSize = 32
)

// Errors returned when reading a backup.
var (
	// ErrDamaged is wrapped by every error about a truncated or modified file.
	ErrDamaged = errors.New("the backup is damaged")
	// ErrNotBackup means that the file is not a Saltpeter backup.
	ErrNotBackup = errors.New("not a Saltpeter backup")
	// ErrNewerFormat means that the file's format is newer than this version supports.
	ErrNewerFormat = errors.New("the backup's format is newer than this program")
)

// PartKind is the type of a part (section) of a backup file. The values are stored in backup files and the Raft log, so
// existing values must never change.
type PartKind byte

// The kinds of parts.
const (
	KindEnd      PartKind = 0 // the totals
	KindMetadata PartKind = 1 // the description
	KindSnapshot PartKind = 2 // a chunk of the snapshot of the replicated state
	KindOutput   PartKind = 3 // frames of output; see DecodeFrames
)

// Metadata describes a backup. Times are in Unix milliseconds.
type Metadata struct {
	Cluster string `cbor:"1,keyasint" json:"cluster"`           // the cluster's UUID
	Epoch   uint64 `cbor:"2,keyasint" json:"epoch"`             // the cluster's epoch
	Index   uint64 `cbor:"3,keyasint" json:"index"`             // last Raft index in the snapshot
	Term    uint64 `cbor:"4,keyasint" json:"term"`              // Raft term at the time of the backup
	Created int64  `cbor:"5,keyasint" json:"created_ms"`        // by the clock of the saving node
	Node    string `cbor:"6,keyasint,omitempty" json:"node"`    // name of the saving node
	Program string `cbor:"7,keyasint,omitempty" json:"program"` // version of the saving node
	Jobs    int    `cbor:"8,keyasint" json:"jobs"`              // number of active jobs
	Runs    int    `cbor:"9,keyasint" json:"runs"`
	Targets int    `cbor:"10,keyasint" json:"targets"`
	Output  bool   `cbor:"11,keyasint,omitempty" json:"with_output"`
}

// Totals summarizes the contents of a backup file.
type Totals struct {
	Parts  int    `cbor:"1,keyasint" json:"parts"`  // snapshot and output parts
	Record uint64 `cbor:"2,keyasint" json:"record"` // bytes of the snapshot
	Frames uint64 `cbor:"3,keyasint" json:"frames"` // frames of output
	Output uint64 `cbor:"4,keyasint" json:"output"` // bytes of output
	SHA256 string `cbor:"-" json:"sha256"`          // hex checksum of the file, excluding the checksum itself
}

// Frame is a numbered chunk of a target's output, as stored in the replicated state. A frame whose Skip field is true
// has no data, and instead records how many bytes were omitted.
type Frame struct {
	_        struct{} `cbor:",toarray"`
	Run      uint64
	Target   uint32
	Seq      uint64
	AtMillis uint64
	Skip     bool
	Skipped  uint64
	Data     []byte
}

// DecodeFrames decodes the body of a KindOutput part.
func DecodeFrames(body []byte) ([]Frame, error) {
	var frames []Frame
	if err := decMode.Unmarshal(body, &frames); err != nil {
		return nil, fmt.Errorf("%w: output: %w", ErrDamaged, err)
	}
	return frames, nil
}

// decMode is the CBOR decoding mode for backups. Its limits keep a malicious file from causing huge allocations. Valid
// files stay within the limits, because each part has at most MaxPartSize bytes.
var decMode = mustDecMode(cbor.DecOptions{
	DupMapKey:        cbor.DupMapKeyEnforcedAPF,
	MaxArrayElements: MaxPartSize,
	MaxMapPairs:      1 << 10,
	MaxNestedLevels:  8,
	UTF8:             cbor.UTF8DecodeInvalid,
})

// mustDecMode returns the CBOR decoding mode for the given options, and panics if they are invalid. The options are
// constant, so a mistake in them fails every test.
func mustDecMode(o cbor.DecOptions) cbor.DecMode {
	m, err := o.DecMode()
	if err != nil {
		panic(err)
	}
	return m
}

// Package backup implements the file format for saving and restoring a cluster. [Writer] writes a backup, and [Read]
// reads and verifies one.
//
// The package only handles the container. It treats the snapshot of the replicated state as opaque bytes, which it
// splits into parts that are small enough for a Raft log entry. It starts no goroutines and holds at most one part in
// memory.
//
// A file has this layout:
//
//	magic string, format version
//	one part with the Metadata
//	any number of parts with snapshot bytes or command output
//	one part with the Totals
//	the 32-byte SHA-256 of everything above
//
// Each part has a length (unsigned varint), a kind (1 byte) and a body. The checksum detects any truncation, change or
// extension. Old format versions must stay readable forever (see testdata).
package backup

import (
	"errors"
	"fmt"

	"github.com/fxamacker/cbor/v2"
)

const (
	magic         = "saltpeter backup\n"
	formatVersion = 1
	checksumSize  = 32
	// PartSize is the usual size of one part (section) of a backup file, in bytes.
	PartSize = 96 << 10
	// MaxPartSize is the maximum size of one part (section) of a backup file, in bytes.
	MaxPartSize = 240 << 10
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
	// KindEnd marks the last part of a backup file, which holds the Totals.
	KindEnd PartKind = 0
	// KindMetadata marks the first part of a backup file, which holds the Metadata.
	KindMetadata PartKind = 1
	// KindSnapshot marks a part of a backup file that holds a chunk of the state machine's snapshot.
	KindSnapshot PartKind = 2
	// KindOutput marks a part of a backup file that holds command output. DecodeFrames decodes it.
	KindOutput PartKind = 3
)

// Metadata describes a backup. Times are in Unix milliseconds.
type Metadata struct {
	Cluster        string `cbor:"1,keyasint" json:"cluster"`           // the cluster's UUID
	Epoch          uint64 `cbor:"2,keyasint" json:"epoch"`             // advances with each restore or recovery
	Index          uint64 `cbor:"3,keyasint" json:"index"`             // last Raft index in the snapshot
	Term           uint64 `cbor:"4,keyasint" json:"term"`              // Raft term at the time of the backup
	Created        int64  `cbor:"5,keyasint" json:"created_ms"`        // time of the backup, by the saving node's clock
	Node           string `cbor:"6,keyasint,omitempty" json:"node"`    // name of the saving node
	ProgramVersion string `cbor:"7,keyasint,omitempty" json:"program"` // Saltpeter version of the saving node
	Jobs           int    `cbor:"8,keyasint" json:"jobs"`              // number of active jobs
	Runs           int    `cbor:"9,keyasint" json:"runs"`
	Targets        int    `cbor:"10,keyasint" json:"targets"`
	WithOutput     bool   `cbor:"11,keyasint,omitempty" json:"with_output"`
}

// Totals summarizes the contents of a backup file.
type Totals struct {
	Parts         int    `cbor:"1,keyasint" json:"parts"`  // number of snapshot parts and output parts
	SnapshotBytes uint64 `cbor:"2,keyasint" json:"record"` // size of the snapshot in bytes
	Frames        uint64 `cbor:"3,keyasint" json:"frames"` // number of output frames
	OutputBytes   uint64 `cbor:"4,keyasint" json:"output"` // size of the output in bytes
	SHA256        string `cbor:"-" json:"sha256"`          // hex checksum of the file, excluding the checksum itself
}

// Frame is a numbered chunk of a command's output on one machine. If Skip is true, the frame has no data. It then marks
// a gap in the output, and Skipped is the number of omitted bytes.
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

// decMode is the CBOR decoding mode for backups. Its limits keep a malicious file from causing huge allocations.
var decMode = mustDecMode(cbor.DecOptions{
	DupMapKey:        cbor.DupMapKeyEnforcedAPF,
	MaxArrayElements: MaxPartSize, // a valid part can't have more elements than bytes
	MaxMapPairs:      1 << 10,
	MaxNestedLevels:  8,
	UTF8:             cbor.UTF8DecodeInvalid,
})

// mustDecMode returns the CBOR decoding mode for the given options. It panics if they are invalid.
func mustDecMode(o cbor.DecOptions) cbor.DecMode {
	m, err := o.DecMode()
	if err != nil {
		panic(err)
	}
	return m
}

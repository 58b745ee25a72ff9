package outlog

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
)

var (
	// ErrFailed means that a write or a sync failed. The Store or Feed then rejects all changes until the process
	// restarts, because the contents of its files are unknown. The returned error also wraps the cause.
	ErrFailed = errors.New("output store failed")
	// ErrCorrupt means that a segment file is damaged. errors.Is matches it with every *CorruptError.
	ErrCorrupt = errors.New("output segment corrupt")
	// ErrMismatch means that a segment is absent or differs from its description in the manifest (list of segments).
	ErrMismatch = errors.New("output segments differ from the manifest")
	// ErrSegmentsMissing means that this node was restored from a snapshot and does not have all segments yet. The
	// caller should try another node.
	ErrSegmentsMissing = errors.New("output not on this node yet")
	// ErrNoOutput means that the key has no output, because none was appended or it was dropped.
	ErrNoOutput = errors.New("no such output")
	// ErrSegmentDropped means that a Feed has dropped the requested segment.
	ErrSegmentDropped = errors.New("output segment gone")
	// ErrStale means that a call refers to an outdated state. Either the segment has since been compacted, or the whole
	// store has been restored from a snapshot.
	ErrStale = errors.New("output segment superseded")
	// ErrBadManifest means that a manifest is unreadable or inconsistent.
	ErrBadManifest = errors.New("bad output manifest")
	// ErrTooLarge means that a frame has more than MaxData bytes.
	ErrTooLarge = errors.New("output frame too large")
	// ErrBadKind means that a frame is not a valid Data or Skip frame. An example is a Skip frame that has data.
	ErrBadKind = errors.New("bad output frame kind")
)

var (
	errTruncated = errors.New("frame cut short")
	errChecksum  = errors.New("checksum differs")
	errFormat    = errors.New("frame malformed")
)

// CorruptError reports where a segment file is damaged. errors.Is matches it with ErrCorrupt.
type CorruptError struct {
	Segment uint64
	Offset  int64 // byte offset of the frame in the segment file
	Err     error
}

func (e *CorruptError) Error() string {
	return fmt.Sprintf("output segment %d corrupt at byte %d: %v", e.Segment, e.Offset, e.Err)
}

// Unwrap returns ErrCorrupt and the cause.
func (e *CorruptError) Unwrap() []error { return []error{ErrCorrupt, e.Err} }

// IsDamage reports whether err means that a file is absent or has the wrong contents. It returns false for
// other errors, such as a failing disk.
func IsDamage(err error) bool {
	return errors.Is(err, fs.ErrNotExist) || errors.Is(err, ErrMismatch) || errors.Is(err, ErrCorrupt) ||
		errors.Is(err, io.ErrUnexpectedEOF)
}

func segmentMismatchError(segNo uint64, err error) error {
	return fmt.Errorf("segment %d: %w: %w", segNo, ErrMismatch, err)
}

// ignoreErr returns nil if err matches expected, and err otherwise.
func ignoreErr(expected, err error) error {
	if errors.Is(err, expected) {
		return nil
	}
	return err
}

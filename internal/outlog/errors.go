package outlog

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
)

var (
	// ErrFailed means that a write or a sync failed. It is returned together with the cause. The failure is permanent
	// for the Store or Feed, because the contents of the disk are unknown until the process restarts and reopens the
	// files.
	ErrFailed = errors.New("output store failed")
	// ErrCorrupt matches every *CorruptError in errors.Is.
	ErrCorrupt = errors.New("output segment corrupt")
	// ErrMismatch means that a segment listed in this node's own manifest is absent from the disk or has different
	// contents.
	ErrMismatch = errors.New("output segments differ from the manifest")
	// ErrSegmentsMissing means that this node was restored from a snapshot and does not have all segments yet. The
	// caller should try another node.
	ErrSegmentsMissing = errors.New("output not on this node yet")
	// ErrNoOutput means that the key has no output, because none was appended or it was dropped.
	ErrNoOutput = errors.New("no such output")
	// ErrSegmentDropped means that a Feed has dropped the requested segment.
	ErrSegmentDropped = errors.New("output segment gone")
	// ErrStale means that an argument is out of date, because the segment has since been compacted or the whole store
	// has been restored.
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

// CorruptError reports the position at which a segment's bytes differ from what was written. It matches ErrCorrupt.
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

// isMissingOrCorrupt reports whether err means that the expected data is absent or wrong, as opposed to a disk error.
func isMissingOrCorrupt(err error) bool {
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

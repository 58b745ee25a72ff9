package sinks

import (
	"crypto/sha256"
	"encoding/base64"
	"errors"

	"github.com/syscollective/saltpeter/internal/model"
)

var (
	// ErrOutputGone means that the run and its output were deleted to stay within the history limits.
	ErrOutputGone = errors.New("output gone")
	// ErrOutputPending means that this node does not have a command's output yet. This happens after the node has
	// received a Raft snapshot, while it fetches the output from other nodes.
	ErrOutputPending = errors.New("output not on this node yet")
)

// EventFeed gives LogFiles access to the change feed, the cluster's ordered log of events. After a restart, the newest
// events may be missing until the Raft log has been replayed.
type EventFeed interface {
	// Events calls yield for each event in order, until yield returns false. The from argument is the sequence number
	// of the first event. If that event was dropped, Events starts at the oldest remaining one. Events that are added
	// during the call are not included.
	Events(from uint64, yield func(model.Event) bool) error
	// Bounds returns the sequence number of the oldest event in the feed, and the number that the next event will have.
	Bounds() (first, next uint64)
	// Changed returns a channel that is closed when events may have been added since the call.
	Changed() <-chan struct{}
}

// OutputStore gives access to the stored output of commands. Its methods can fail with ErrOutputGone, ErrOutputPending
// or a disk error.
type OutputStore interface {
	// ReadOutput reads a target's output into p, starting at offset off, like io.ReaderAt. It returns io.EOF at the end
	// of the output. A target that exists but never stored any output counts as empty.
	ReadOutput(ref model.TargetRef, off int64, p []byte) (int, error)
	// Gaps returns, in order, the positions where bytes were omitted because of the job's output limit.
	Gaps(ref model.TargetRef) ([]model.OutputGap, error)
}

// Record is an event from the change feed, together with its encoded bytes. Those bytes are the same on every node.
type Record struct {
	model.Event
	Encoded []byte
}

// ID returns an identifier for the event that is the same on every node and in every delivery.
func (r *Record) ID(cluster string) string {
	// The sequence number can't serve as the ID, because it may be reused after a cluster recovery.
	h := sha256.New()
	h.Write([]byte(cluster))
	h.Write([]byte{0}) // separates the two parts
	h.Write(r.Encoded)
	return base64.RawURLEncoding.EncodeToString(h.Sum(nil))
}

// RecordFeed is the part of the change feed that a Reader needs.
type RecordFeed interface {
	// Records calls yield for each event in order, until yield returns false. The from argument is the sequence number
	// of the first event. If that event was dropped, Records starts at the oldest remaining one.
	//
	// Record.Encoded is valid only during the call to yield.
	Records(from uint64, yield func(Record) bool) error
	// Changed returns a channel that is closed when new events may be available.
	Changed() <-chan struct{}
}

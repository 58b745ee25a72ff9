package saltclient

import (
	"errors"
	"reflect"
	"slices"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/syscollective/saltpeter/internal/model"
)

// This file defines the messages with which one node uses the Salt master of another node. They are encoded as CBOR.
// The two nodes may run different versions, so existing field numbers, request kinds and error classes must not change.

// remoteRequestKind identifies the operation of a remoteRequest. The values are sent between nodes, so only append new
// ones.
type remoteRequestKind byte

const (
	kindResolve remoteRequestKind = iota + 1
	kindPublish
	kindPing
	kindReturns
	kindKey
	kindHealth
	// kindClock asks the other node for its monotonic time. The sender needs that time to convert a deadline to the
	// other node's clock.
	kindClock
	kindKeyStatuses
	kindFingerprints
	// kindPingReplies asks for the replies to a kindPing request that is still open.
	kindPingReplies
)

// remoteRequest is a request from a RemoteMaster to another node. Kind determines which fields are used.
type remoteRequest struct {
	Kind remoteRequestKind `cbor:"1,keyasint"`
	// Timeout is how long the sender waits. Zero means no limit.
	Timeout time.Duration    `cbor:"2,keyasint,omitempty"`
	Term    uint64           `cbor:"3,keyasint,omitempty"` // the sender's Raft term, for a publish
	Target  TargetExpression `cbor:"4,keyasint,omitzero"`
	Publish *Publication     `cbor:"5,keyasint,omitempty"`
	Minions []string         `cbor:"6,keyasint,omitempty"`
	ID      model.LaunchID   `cbor:"7,keyasint,omitempty"`
	Output  int              `cbor:"8,keyasint,omitempty"` // output limit for the minions' results, in bytes
	// Offset is how many bytes of the first minion's output the sender has already received in earlier responses.
	// For kindPingReplies, it is the number of replies.
	Offset int `cbor:"9,keyasint,omitempty"`
	// Deadline is the latest time to publish, as an offset on the receiver's monotonic clock (see clockOrigin).
	Deadline time.Duration `cbor:"10,keyasint,omitempty"`
	// Most and Quiet are for a ping. Most says that Minions has most of the minions that match the ping's filter. Quiet
	// ends the ping once no reply has arrived for that long.
	Most  bool          `cbor:"11,keyasint,omitempty"`
	Quiet time.Duration `cbor:"12,keyasint,omitempty"`
	// KnownState identifies the key fingerprints that the sender already has, so that the response can omit them.
	KnownState string `cbor:"13,keyasint,omitempty"`
	// PingID is a random number that connects kindPingReplies to its kindPing request.
	PingID uint64 `cbor:"14,keyasint,omitempty"`
}

// remoteResponse is the response to a remoteRequest.
type remoteResponse struct {
	Class   byte          `cbor:"1,keyasint,omitempty"` // 1 + index into wireErrorClasses; 0 means success
	Error   string        `cbor:"2,keyasint,omitempty"`
	Minions []string      `cbor:"3,keyasint,omitempty"`
	Missing []string      `cbor:"4,keyasint,omitempty"`
	Returns []Return      `cbor:"5,keyasint,omitempty"`
	Key     []byte        `cbor:"6,keyasint,omitempty"`
	Health  *Health       `cbor:"7,keyasint,omitempty"`
	More    bool          `cbor:"8,keyasint,omitempty"` // more returns follow, or the rest of the last one
	Clock   time.Duration `cbor:"9,keyasint,omitempty"` // time since the responder's clockOrigin

	KeyStatuses  map[string]KeyStatus `cbor:"10,keyasint,omitempty"`
	Fingerprints *KeyFingerprints     `cbor:"11,keyasint,omitempty"`
	NoPillar     []string             `cbor:"12,keyasint,omitempty"`
	Expanded     []string             `cbor:"13,keyasint,omitempty"`
}

// wireErrorClasses lists the errors that a response from another node can wrap. A response identifies its error by the
// position in this list, so only append new ones.
var wireErrorClasses = []error{ErrOutcomeUnknown, ErrUnreachable, ErrDenied, ErrInvalidExpression, ErrNoKey}

// encodeError stores err in the response. An error that wraps none of wireErrorClasses is sent as ErrOutcomeUnknown.
func (resp *remoteResponse) encodeError(err error) {
	index := slices.IndexFunc(wireErrorClasses, func(class error) bool { return errors.Is(err, class) })
	if index < 0 {
		index = slices.Index(wireErrorClasses, ErrOutcomeUnknown)
	}
	resp.Error = err.Error()
	resp.Class = byte(index) + 1
}

// decodeError returns the error that the other node reported, or nil if the request succeeded.
func (resp *remoteResponse) decodeError() error {
	if resp.Class == 0 {
		return nil
	}
	class := ErrOutcomeUnknown // for a class that this version does not know
	if index := int(resp.Class) - 1; index < len(wireErrorClasses) {
		class = wireErrorClasses[index]
	}
	return &remoteError{class: class, text: resp.Error}
}

// remoteError is an error reported by another node. It wraps the same sentinel error as the original, such as
// ErrDenied.
type remoteError struct {
	class error
	text  string
}

func (e *remoteError) Error() string { return e.text }

func (e *remoteError) Unwrap() error { return e.class }

var (
	// cborEncoder encodes messages between nodes, and preserves times exactly. Its options are constant and valid, so
	// creating it can't fail.
	cborEncoder, _ = cbor.EncOptions{Time: cbor.TimeRFC3339Nano}.EncMode()
	// cborDecoder decodes messages between nodes. Its options are constant and valid, so creating it can't fail.
	cborDecoder, _ = cbor.DecOptions{
		DefaultMapType: reflect.TypeFor[map[string]any](), // nested maps must remain encodable as JSON
		UTF8:           cbor.UTF8DecodeInvalid,            // long output may be split in the middle of a character
	}.DecMode()
)

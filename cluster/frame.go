package cluster

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync/atomic"
)

// Nodes exchange requests and responses as frames. A frame has this layout, with sizes in bytes and big-endian numbers:
//
//	length (4) | type (1) | priority (1) | kind (1) | id (8) | payload
//
// The length counts everything after the length field. A response has the same id as its request. Its payload starts
// with a status byte, followed by the handler's result or the details of an error.

// MaxPayload is the maximum size in bytes of the request or response payload of a Call.
const MaxPayload = 1 << 20

// frameType identifies the purpose of a frame.
type frameType uint8

const (
	// frameCall marks a request that the leader passes to its Config.Handler.
	frameCall frameType = 1 + iota
	// frameBarrier asks the leader to commit a barrier entry and return its index.
	frameBarrier
	// frameLogPosition asks the receiver for its Raft term and last log index.
	frameLogPosition
	// frameCancel cancels the earlier request that has the same id.
	frameCancel
	// frameResponse answers the request that has the same id.
	frameResponse
	// framePing keeps an idle connection alive. The server responds with a ping of its own.
	framePing
	// framePeerCall is a request for the Config.PeerHandler of any node, leader or not.
	framePeerCall
	// frameJoin carries a JoinRequest, encoded as JSON.
	frameJoin
)

// kindWithWriteTime is the kind of every frameLogPosition. Without it, release d37ddb10 omits the time of a write.
const kindWithWriteTime = 1

const (
	// frameHeaderSize is the size in bytes of a frame without its payload.
	frameHeaderSize = lengthFieldSize + 3 + 8
	// lengthFieldSize is the size in bytes of the first field of a frame, which holds the length of the rest.
	lengthFieldSize = 4
	// minFrameLength is the value of the length field in a frame without a payload.
	minFrameLength = frameHeaderSize - lengthFieldSize
	// maxFrameLength is the largest valid value of a frame's length field. It includes one extra byte for the status of
	// a response.
	maxFrameLength = minFrameLength + MaxPayload + 1
)

var errMalformedFrame = errors.New("malformed frame")

// frame is one message between two nodes, such as a request, a response or a ping.
type frame struct {
	typ     frameType
	prio    Priority
	kind    byte // the application's request type, which is passed to the handler
	id      uint64
	payload []byte
	// callState lets the caller withdraw a queued request. The frame is sent only if the state can still be changed
	// from stateQueued to stateSent. If callState is nil, the frame is always sent.
	callState *atomic.Int32
}

// appendTo appends the encoded frame to dst.
func (f *frame) appendTo(dst []byte) []byte {
	dst = binary.BigEndian.AppendUint32(dst, uint32(minFrameLength+len(f.payload)))
	dst = append(dst, byte(f.typ), byte(f.prio), f.kind)
	dst = binary.BigEndian.AppendUint64(dst, f.id)
	return append(dst, f.payload...)
}

// readFrame reads one frame. It returns io.EOF only at a frame boundary. An error that wraps errMalformedFrame means
// that the peer violated the protocol.
func readFrame(r *bufio.Reader) (*frame, error) {
	var header [frameHeaderSize]byte
	if _, err := io.ReadFull(r, header[:lengthFieldSize]); err != nil {
		return nil, err
	}
	length := binary.BigEndian.Uint32(header[:lengthFieldSize])
	if length < minFrameLength || length > maxFrameLength {
		return nil, fmt.Errorf("%w: length %d", errMalformedFrame, length)
	}

	if _, err := io.ReadFull(r, header[lengthFieldSize:]); err != nil {
		return nil, asUnexpectedEOF(err)
	}
	f := &frame{
		typ:  frameType(header[4]),
		prio: Priority(header[5]),
		kind: header[6],
		id:   binary.BigEndian.Uint64(header[7:]),
	}
	knownType := f.typ >= frameCall && f.typ <= frameJoin
	if !knownType || f.prio >= numPriorities {
		return nil, fmt.Errorf("%w: type %d, priority %d", errMalformedFrame, f.typ, f.prio)
	}

	f.payload = make([]byte, length-minFrameLength)
	if _, err := io.ReadFull(r, f.payload); err != nil {
		return nil, asUnexpectedEOF(err)
	}
	return f, nil
}

func asUnexpectedEOF(err error) error {
	if errors.Is(err, io.EOF) {
		return io.ErrUnexpectedEOF
	}
	return err
}

// Status codes, sent as the first byte of a response payload.
const (
	statusOK byte = iota
	statusNotLeader
	statusUnknown
	statusClosed
	statusTooLarge
	// statusHandlerError is the status for an error that has no status of its own. The error's text follows it.
	statusHandlerError
)

// encodeResponse encodes a handler's result or error as a response payload.
func encodeResponse(body []byte, err error) []byte {
	var notLeader *NotLeaderError
	switch {
	case err == nil && len(body) > MaxPayload:
		return append([]byte{statusUnknown}, "answer too large"...)
	case err == nil:
		return append([]byte{statusOK}, body...)
	case errors.Is(err, ErrUnknown):
		return append([]byte{statusUnknown}, truncateErrorText(err.Error())...)
	case errors.As(err, &notLeader):
		return append([]byte{statusNotLeader}, notLeader.LeaderID+"\x00"+notLeader.LeaderAddr...)
	case errors.Is(err, ErrNotLeader):
		return []byte{statusNotLeader}
	case errors.Is(err, ErrClosed):
		return []byte{statusClosed}
	case errors.Is(err, ErrTooLarge):
		return append([]byte{statusTooLarge}, truncateErrorText(err.Error())...)
	default:
		return append([]byte{statusHandlerError}, truncateErrorText(err.Error())...)
	}
}

// maxErrorTextBytes limits the length of an error message in a response.
const maxErrorTextBytes = 4096

func truncateErrorText(text string) string { return text[:min(len(text), maxErrorTextBytes)] }

// decodeResponse is the inverse of encodeResponse.
func decodeResponse(payload []byte) ([]byte, error) {
	if len(payload) == 0 {
		return nil, wrapAsUnknownOutcome(fmt.Errorf("%w: empty answer", errMalformedFrame))
	}
	body := payload[1:]
	switch payload[0] {
	case statusOK:
		return body, nil
	case statusNotLeader:
		id, addr, _ := strings.Cut(string(body), "\x00")
		return nil, &NotLeaderError{LeaderID: id, LeaderAddr: addr}
	case statusClosed:
		return nil, ErrClosed
	case statusTooLarge:
		return nil, fmt.Errorf("%w (reported by the leader): %s", ErrTooLarge, body)
	case statusHandlerError:
		return nil, &remoteHandlerError{Text: string(body)}
	default: // statusUnknown, or a status that this version does not know
		return nil, fmt.Errorf("%w (reported by the leader): %s", ErrUnknown, body)
	}
}

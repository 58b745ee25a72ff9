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

// MaxPayload is the maximum size in bytes of the request or response payload of a Call.
const MaxPayload = 1 << 20

// frameType identifies the purpose of a frame.
type frameType uint8

const (
	frameCall        frameType = 1 + iota // request for the leader's Handler
	frameBarrier                          // request to commit a barrier and return its index
	frameLogPosition                      // request for the receiver's term and last log index
	frameCancel                           // cancels the request with the same id
	frameResponse                         // response; the payload is a status byte followed by the body
	framePing                             // keepalive; the server responds with a ping
	framePeerCall                         // request for the PeerHandler of the receiver, leader or not
	frameJoin                             // a JoinRequest
)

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

// frame is one message on a link or join connection.
type frame struct {
	typ     frameType
	prio    Priority
	kind    byte
	id      uint64
	payload []byte
	// callState points to the state of the call that sent this frame. The writer sends the frame only if it can change
	// the state from stateQueued to stateSent. If callState is nil, the frame is always sent.
	callState *atomic.Int32
}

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
	statusHandlerError // any other error from the handler, followed by its text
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
	default:
		return nil, fmt.Errorf("%w (reported by the leader): %s", ErrUnknown, body)
	}
}
